//! `halley.v1.Cluster`: an operator's questions and commands. Decodes, asks the seam, encodes; decides nothing.

use std::{pin::pin, sync::Arc, time::Duration};

use halley_auth::{Access, LEEWAY, Verb};
use halley_env::{Clock, Env};
use halley_log::{
    AdminError, ClusterAdmin, ClusterStatus, Group, Member, Progress, Standing,
    revocations::{Revocation, Revoked, SUBJECT_BYTES_MAX},
};
use halley_net::Drain;
use halley_shard::Cursor;
use halley_wire::{Code, Rejection, cursor};
use tonic::{Request, Response, Status};

use crate::{
    caller::caller,
    deadline,
    proto::v1::{self, cluster_server},
    status::{self, Refuser},
};

/// The service of one node.
#[derive(Clone, Debug)]
pub(crate) struct Cluster {
    admin: Option<Arc<dyn ClusterAdmin>>,
    access: Access,
    /// The most that a call may take.
    longest: Duration,
    clock: Arc<dyn Clock>,
    refuser: Refuser,
    stopping: Drain,
}

impl Cluster {
    /// The service over `admin`; without one it refuses every call.
    pub(crate) fn new(
        admin: Option<Arc<dyn ClusterAdmin>>,
        access: Access,
        longest: Duration,
        stopping: Drain,
        env: &Env,
    ) -> Self {
        let refuser = Refuser::new(Arc::clone(&env.rng));
        Self {
            admin,
            access,
            longest,
            clock: Arc::clone(&env.clock),
            refuser,
            stopping,
        }
    }

    /// Whom to ask on behalf of whoever sends `request`, if it may run the cluster; and the time that is left for that.
    async fn admin<T>(
        &self,
        request: &Request<T>,
    ) -> Result<(&dyn ClusterAdmin, Duration), Status> {
        let refused = |rejection| self.refuser.status(&rejection);
        let caller = caller(&self.access, request).map_err(refused)?;
        let time = deadline::of(request, self.longest);
        let allowed = self.access.allow_all(&caller, Verb::Manage);
        let ((), left) = self.access.within(time, allowed).await.map_err(refused)?;
        let admin = self.admin.as_deref().map(|admin| (admin, left));
        admin.ok_or_else(|| {
            let detail = "this node has no part in running a cluster; ask a replica";
            self.refuser
                .status(&Rejection::new(Code::Unsupported, detail))
        })
    }

    /// What a `change` comes to before the listener ends. After a connection that is cut, some clients repeat a call by themselves.
    async fn in_time<T>(
        &self,
        change: impl Future<Output = Result<T, AdminError>>,
    ) -> Result<T, AdminError> {
        let answer = self.stopping.in_time(pin!(change)).await;
        answer.unwrap_or(Err(AdminError::UnknownOutcome))
    }

    fn answer<T, A>(
        &self,
        answer: Result<T, AdminError>,
        form: impl FnOnce(T) -> A,
    ) -> Result<Response<A>, Status> {
        match answer {
            Ok(answer) => Ok(Response::new(form(answer))),
            Err(error) => Err(self.refuser.status(&status::of_admin(&error))),
        }
    }

    /// What is to be revoked, for as long as such tokens can be good.
    fn revocation(&self, asked: v1::ClusterRevokeRequest) -> Result<Revocation, Rejection> {
        let invalid = |detail: String| Rejection::new(Code::ParameterInvalid, detail);
        for (what, text) in [("token_id", &asked.token_id), ("subject", &asked.subject)] {
            let bytes = text.len();
            if bytes > SUBJECT_BYTES_MAX {
                let detail =
                    format!("{what} has {bytes} bytes, at most {SUBJECT_BYTES_MAX} are allowed");
                return Err(invalid(detail));
            }
        }
        let now = self.clock.wall_ms() / 1_000;
        let until = match asked.issued_until_s {
            0 => now,
            until if until > now + LEEWAY.as_secs() => {
                let detail = format!(
                    "issued_until_s is {until}, and it is {now} now: no later time is allowed"
                );
                return Err(invalid(detail));
            }
            until => until,
        };
        let revoked = match (asked.token_id, asked.subject, asked.issued_until_s) {
            (id, subject, 0) if !id.is_empty() && subject.is_empty() => Revoked::Token(id),
            (id, subject, _) if id.is_empty() && !subject.is_empty() => {
                Revoked::Subject(subject, until)
            }
            (id, subject, given) if id.is_empty() && subject.is_empty() && given > 0 => {
                Revoked::All(until)
            }
            _ => {
                let detail = "one is needed: token_id alone, subject, or issued_until_s alone";
                return Err(invalid(detail.to_owned()));
            }
        };
        let longest = self.access.lifetime_max() + LEEWAY * 2;
        Ok(Revocation {
            revoked,
            at: now,
            kept_until: now + longest.as_secs(),
        })
    }

    /// A text that must not be empty.
    fn given<'a>(&self, what: &str, text: &'a str) -> Result<&'a str, Status> {
        if text.is_empty() {
            let detail = format!("{what} is missing");
            let missing = Rejection::new(Code::ParameterInvalid, detail);
            return Err(self.refuser.status(&missing));
        }
        Ok(text)
    }
}

#[tonic::async_trait]
impl cluster_server::Cluster for Cluster {
    async fn status(
        &self,
        request: Request<v1::ClusterStatusRequest>,
    ) -> Result<Response<v1::ClusterStatus>, Status> {
        let (admin, deadline) = self.admin(&request).await?;
        let status = admin.status(deadline).await;
        self.answer(status, |status| v1::ClusterStatus {
            warnings: self.access.notice().into_iter().collect(),
            ..of_status(&status)
        })
    }

    async fn set(
        &self,
        request: Request<v1::ClusterSetRequest>,
    ) -> Result<Response<v1::ClusterSetResponse>, Status> {
        let (admin, deadline) = self.admin(&request).await?;
        let v1::ClusterSetRequest { key, value } = request.into_inner();
        // An empty value is one: that of a list without items.
        let key = self.given("key", &key)?;
        let set = self.in_time(admin.set(key, &value, deadline)).await;
        self.answer(set, |()| v1::ClusterSetResponse {})
    }

    async fn replace(
        &self,
        request: Request<v1::ClusterReplaceRequest>,
    ) -> Result<Response<v1::ClusterReplaceResponse>, Status> {
        let (admin, deadline) = self.admin(&request).await?;
        let asked = request.into_inner();
        let old = self.given("old_node", &asked.old_node)?;
        let new = self.given("new_node", &asked.new_node)?;
        let replaced = self.in_time(admin.replace(old, new, deadline)).await;
        self.answer(replaced, |()| v1::ClusterReplaceResponse {})
    }

    async fn finalize(
        &self,
        request: Request<v1::ClusterFinalizeRequest>,
    ) -> Result<Response<v1::ClusterFinalizeResponse>, Status> {
        let (admin, deadline) = self.admin(&request).await?;
        let finalized = self.in_time(admin.finalize(deadline)).await;
        self.answer(finalized, |feature_level| v1::ClusterFinalizeResponse {
            feature_level,
        })
    }

    async fn set_time_back(
        &self,
        request: Request<v1::ClusterSetTimeBackRequest>,
    ) -> Result<Response<v1::ClusterSetTimeBackResponse>, Status> {
        let (admin, deadline) = self.admin(&request).await?;
        let set = self.in_time(admin.set_time_back(deadline)).await;
        self.answer(set, |()| v1::ClusterSetTimeBackResponse {})
    }

    async fn revoke(
        &self,
        request: Request<v1::ClusterRevokeRequest>,
    ) -> Result<Response<v1::ClusterRevokeResponse>, Status> {
        let (admin, deadline) = self.admin(&request).await?;
        let revocation = self.revocation(request.into_inner());
        let revocation = revocation.map_err(|rejection| self.refuser.status(&rejection))?;
        let revoked = self.in_time(admin.revoke(revocation, deadline)).await;
        self.answer(revoked, |()| v1::ClusterRevokeResponse {})
    }
}

fn of_status(status: &ClusterStatus) -> v1::ClusterStatus {
    let id = |cluster: halley_log::Cluster| cursor::format(&Cursor::new(cluster.id, Vec::new()));
    let setting = |(key, value): &(String, String)| v1::ClusterSetting {
        key: key.clone(),
        value: value.clone(),
    };
    v1::ClusterStatus {
        cluster: status.cluster.map(id).unwrap_or_default(),
        shards: status
            .cluster
            .map_or(0, |cluster| cluster.shards.get().into()),
        answered_by: status.answered_by.clone(),
        feature_level: status.feature_level,
        settings: status.settings.iter().map(setting).collect(),
        members: status.members.iter().map(of_member).collect(),
        groups: status.groups.iter().map(of_group).collect(),
        notices: status.notices.clone(),
        warnings: Vec::new(),
    }
}

fn of_member(member: &Member) -> v1::ClusterMember {
    let standing = match member.standing {
        Standing::Voter => v1::ClusterStanding::Voter,
        Standing::Learner => v1::ClusterStanding::Learner,
        Standing::Retired => v1::ClusterStanding::Retired,
    };
    v1::ClusterMember {
        name: member.name.clone(),
        id: member.id_text(),
        standing: standing.into(),
        incarnation: member.incarnation,
        peer: member.peer.clone(),
        grpc: member.grpc.clone(),
        http: member.http.clone(),
        heard: member.heard,
        version: member.version.clone(),
    }
}

fn of_group(group: &Group) -> v1::ClusterGroup {
    let progress = |progress: &Progress| v1::ClusterProgress {
        node: progress.name.clone(),
        index: progress.index,
        lag: progress.lag,
    };
    v1::ClusterGroup {
        name: group.name.clone(),
        leader: group.leader.clone().unwrap_or_default(),
        term: group.term,
        committed: group.committed,
        progress: group.progress.iter().map(progress).collect(),
        leaderless_ms: group
            .leaderless
            .map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX)),
    }
}
