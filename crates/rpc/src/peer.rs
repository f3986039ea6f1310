//! The service that other nodes call: a shard's log, as bytes.

pub(crate) mod submissions;

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{
    FutureExt as _,
    future::Shared,
    stream::{self, BoxStream, StreamExt},
};
use halley_env::{BoxFuture, Env};
use halley_log::{Cluster, Following, LogError, ReadQuery, ShardLog, follow};
use halley_shard::{Revision, ShardId};
use tonic::{Request, Response, Status, Streaming};

use crate::{
    deadline,
    listening::Guests,
    peer_status,
    proto::peer::{self, peer_server},
    stand_in::{self, Reader},
};

/// Completes when the listener stops taking calls.
pub(crate) type Leave = Shared<BoxFuture<'static, ()>>;

/// The service over one node's log.
#[derive(Clone, Debug)]
pub(crate) struct Peer {
    log: Arc<dyn ShardLog>,
    deadline: Duration,
    guests: Arc<Guests>,
    leave: Leave,
    env: Arc<Env>,
}

impl Peer {
    pub(crate) fn new(
        log: Arc<dyn ShardLog>,
        deadline: Duration,
        guests: Arc<Guests>,
        leave: Leave,
        env: Env,
    ) -> Self {
        Self {
            log,
            deadline,
            guests,
            leave,
            env: Arc::new(env),
        }
    }

    fn cluster(&self) -> Result<Cluster, Status> {
        self.log.cluster().ok_or_else(peer_status::not_formed)
    }

    /// The shard asked for, if the asker is of this cluster.
    fn shard(&self, target: Option<peer::Target>) -> Result<ShardId, Status> {
        let target = target.ok_or_else(|| Status::invalid_argument("no target is named"))?;
        let cluster = self.cluster()?;
        if target.cluster != cluster.id.get() {
            return Err(peer_status::other_cluster());
        }
        let shard = u16::try_from(target.shard)
            .ok()
            .filter(|shard| *shard < cluster.shards.get());
        let shard = shard.ok_or_else(|| {
            Status::invalid_argument(format!(
                "shard {} of {}",
                target.shard,
                cluster.shards.get()
            ))
        })?;
        Ok(ShardId::new(shard))
    }

    fn deadline<T>(&self, request: &Request<T>) -> Duration {
        deadline::of(request, self.deadline)
    }
}

#[tonic::async_trait]
impl peer_server::Peer for Peer {
    type SubmitStream = BoxStream<'static, Result<peer::SubmitResponse, Status>>;
    type FollowStream = BoxStream<'static, Result<peer::FollowDown, Status>>;

    async fn hello(
        &self,
        request: Request<peer::HelloRequest>,
    ) -> Result<Response<peer::HelloResponse>, Status> {
        self.guests.admit(&request)?;
        let cluster = self.cluster()?;
        Ok(Response::new(peer::HelloResponse {
            cluster: cluster.id.get(),
            shards: u32::from(cluster.shards.get()),
        }))
    }

    async fn decided(
        &self,
        request: Request<peer::DecidedRequest>,
    ) -> Result<Response<peer::DecidedResponse>, Status> {
        self.guests.admit(&request)?;
        if request.into_inner().cluster != self.cluster()?.id.get() {
            return Err(peer_status::other_cluster());
        }
        Ok(Response::new(peer::DecidedResponse {
            feature_level: self.log.feature_level(),
            obstacle: self.log.obstacle().unwrap_or_default(),
            lag: self.log.lag().unwrap_or_default(),
        }))
    }

    async fn revoked(
        &self,
        request: Request<peer::RevokedRequest>,
    ) -> Result<Response<peer::RevokedResponse>, Status> {
        self.guests.admit(&request)?;
        let peer::RevokedRequest { cluster, known } = request.into_inner();
        if cluster != self.cluster()?.id.get() {
            return Err(peer_status::other_cluster());
        }
        // Whoever asks must be current, and is so through this node.
        self.log.keep_current();
        let is_current = self.log.is_current();
        let newer = self.log.revocations(known).now_or_never();
        Ok(Response::new(peer::RevokedResponse {
            current: is_current,
            revocations: newer.map_or_else(Bytes::new, |list| list.encode()),
        }))
    }

    async fn submit(
        &self,
        request: Request<Streaming<peer::SubmitRequest>>,
    ) -> Result<Response<Self::SubmitStream>, Status> {
        self.guests.admit(&request)?;
        Ok(Response::new(submissions::answers(
            self.clone(),
            request.into_inner().boxed(),
        )))
    }

    async fn read(
        &self,
        request: Request<peer::ReadRequest>,
    ) -> Result<Response<peer::ReadResponse>, Status> {
        self.guests.admit(&request)?;
        let deadline = self.deadline(&request);
        let request = request.into_inner();
        let shard = self.shard(request.target)?;
        let query = ReadQuery::decode(&request.query)
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        let at_least = Revision::new(request.at_least);
        let answer = self.log.read(shard, query, at_least, deadline).await;
        let answer = answer.map_err(|error| peer_status::of_log(&error))?;
        Ok(Response::new(peer::ReadResponse {
            answer: answer.encode(),
        }))
    }

    async fn barrier(
        &self,
        request: Request<peer::BarrierRequest>,
    ) -> Result<Response<peer::BarrierResponse>, Status> {
        self.guests.admit(&request)?;
        let deadline = self.deadline(&request);
        let shard = self.shard(request.into_inner().target)?;
        let revision = self.log.barrier(shard, deadline).await;
        let revision = revision.map_err(|error| peer_status::of_log(&error))?;
        Ok(Response::new(peer::BarrierResponse {
            revision: revision.get(),
        }))
    }

    async fn follow(
        &self,
        request: Request<Streaming<peer::FollowUp>>,
    ) -> Result<Response<Self::FollowStream>, Status> {
        self.guests.admit(&request)?;
        let mut ups = request.into_inner();
        let first = ups.message().await?;
        let first = first.ok_or_else(|| Status::invalid_argument("no shard is named"))?;
        let shard = self.shard(first.target)?;
        let mut following = self.log.follow(shard);
        take_interest(&mut *following, &first.message)?;
        // A follower that hangs up is only heard behind all that it has sent, and it reads nothing any more.
        let downs = stand_in::answers(&self.env, |reader| {
            let state = Some((following, ups, self.leave.clone(), reader));
            let downs = stream::unfold(state, |state| async move {
                let (mut following, mut ups, mut leave, reader) = state?;
                match next_down(&mut *following, &mut ups, &mut leave, &reader).await? {
                    Ok(down) => Some((Ok(down), Some((following, ups, leave, reader)))),
                    Err(status) => Some((Err(status), None)),
                }
            });
            downs.boxed()
        });
        Ok(Response::new(downs))
    }
}

/// The next message down, taking what comes up meanwhile; `None` once the follower has hung up.
async fn next_down(
    following: &mut dyn Following,
    ups: &mut Streaming<peer::FollowUp>,
    leave: &mut Leave,
    reader: &Reader,
) -> Option<Result<peer::FollowDown, Status>> {
    loop {
        let up = tokio::select! {
            biased;
            up = ups.message() => up,
            downs = reader.while_there(following.next()) => {
                return Some(match downs {
                    Ok(downs) => Ok(peer::FollowDown { message: follow::encode_down(&downs) }),
                    Err(end) => Err(peer_status::of_follow_end(&end)),
                });
            }
            // From now on this node would get nothing of a new leader, which cannot open its stream here.
            () = &mut *leave => return Some(Err(peer_status::of_log(&LogError::Draining))),
        };
        let taken = match up {
            Ok(Some(up)) => take_interest(following, &up.message),
            Ok(None) => return None,
            Err(status) => Err(status),
        };
        if let Err(status) = taken {
            return Some(Err(status));
        }
    }
}

fn take_interest(following: &mut dyn Following, message: &Bytes) -> Result<(), Status> {
    if message.is_empty() {
        return Ok(());
    }
    let (add, remove) = follow::decode_interest(message)
        .map_err(|error| Status::invalid_argument(error.to_string()))?;
    following.interest(add, remove);
    Ok(())
}
