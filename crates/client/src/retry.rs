//! Trying again: how long, how often, and where.

use std::time::Duration;

use halley_env::Env;
use tonic::{Request, Response, Status};

use crate::{
    ClientConfig, ClientError,
    endpoints::{Broker, Cluster, Endpoints, Route, Stubs},
    error::Harm,
    moment::Moment,
};

/// Time that the answer to an attempt may take longer than the attempt itself.
const RETURN: Duration = Duration::from_millis(250);

/// What all calls of a client share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) endpoints: Endpoints,
    pub(crate) config: ClientConfig,
    /// For how long nobody may be reachable; until the deadline without it.
    pub(crate) unreachable_for: Option<Duration>,
    pub(crate) env: Env,
}

/// What is known of the endpoints that were tried for something.
#[derive(Debug, Default)]
pub(crate) struct Tried {
    /// Somebody was reached.
    pub(crate) reached: bool,
    /// Why the last node that answered sent the caller elsewhere.
    sent_on: Option<ClientError>,
}

impl Tried {
    /// An attempt has gone well.
    pub(crate) fn note_success(&mut self) {
        (self.reached, self.sent_on) = (true, None);
    }

    /// An attempt has failed. What a node has said before counts on while `any_answers`.
    pub(crate) fn note_failure(&mut self, error: &ClientError, any_answers: bool) {
        let is_unreachable = matches!(error, ClientError::Unreachable { .. });
        self.reached |= !is_unreachable;
        if !(is_unreachable && any_answers) {
            let sends_on = error.is_of_this_endpoint() && !error.is_unreachable();
            self.sent_on = sends_on.then(|| error.clone());
        }
    }

    /// Why something was not done whose last attempt has failed so. That is not "nobody can be reached" where a node has said why it
    /// cannot serve, as does the one that a lost majority leaves.
    pub(crate) fn cause(&self, last: ClientError) -> ClientError {
        match last {
            ClientError::Unreachable { .. } => self.sent_on.clone().unwrap_or(last),
            _ => last,
        }
    }
}

/// What a caller still may do within its deadline.
#[derive(Debug)]
pub(crate) struct Attempts<'a> {
    shared: &'a Shared,
    began: Duration,
    failures: u32,
    harm: Harm,
    tried: Tried,
    /// An attempt has ended without an answer, or with the broker's word that it does not know: whatever comes now,
    /// the outcome may be that attempt's. When the first such attempt began.
    unknown: Option<Moment>,
    /// When the newest attempt began.
    newest: Moment,
    /// Before the next attempt the cluster would forget what one may have done.
    pub(crate) is_forgotten: bool,
}

impl Shared {
    /// `count` random 64-bit words as hexadecimal digits.
    pub(crate) fn random_hex(&self, count: usize) -> String {
        (0..count)
            .map(|_| format!("{:016x}", self.env.rng.next_u64()))
            .collect()
    }

    /// A jittered delay after `failures` failures in a row: up to the first bound doubled each time, at least a
    /// tenth of it.
    pub(crate) fn backoff(&self, failures: u32) -> Duration {
        let doubled = self
            .config
            .backoff_first
            .saturating_mul(1 << failures.min(16));
        let bound = doubled.min(self.config.backoff_last).as_millis();
        let bound = u64::try_from(bound).unwrap_or(u64::MAX).max(10);
        Duration::from_millis(bound / 10 + self.env.rng.below(bound - bound / 10))
    }

    /// How long to go on after so many failures in a row: until the deadline where somebody was `reached`. Otherwise every
    /// endpoint is tried once, and then it depends on what was asked for, and on whether waiting can help.
    pub(crate) fn patience(&self, reached: bool, failures: u32) -> Duration {
        let deadline = self.config.deadline;
        if reached || failures + 1 < self.endpoints.count() {
            return deadline;
        }
        match self.unreachable_for {
            None => deadline,
            Some(_) if self.endpoints.are_all_wrong() => Duration::ZERO,
            Some(within) => within.min(deadline),
        }
    }

    /// Leaves the endpoint that `failed` has led to, or the node behind the only one.
    pub(crate) fn move_on(&self, failed: Route) {
        let now = self.env.clock.monotonic();
        self.endpoints.move_on(failed, now);
    }

    /// Attempts at something that a caller may ask for again with this `harm`.
    pub(crate) fn attempts(&self, harm: Harm) -> Attempts<'_> {
        Attempts {
            shared: self,
            began: self.env.clock.monotonic(),
            failures: 0,
            harm,
            tried: Tried::default(),
            unknown: None,
            is_forgotten: false,
            newest: Moment::now(self.env.clock.as_ref()),
        }
    }

    /// Calls until there is an answer that time will not change, or the deadline has passed.
    pub(crate) async fn call<M, T, F, A>(
        &self,
        harm: Harm,
        message: M,
        call: F,
    ) -> Result<T, ClientError>
    where
        M: Clone,
        F: Fn(Broker, Request<M>) -> A,
        A: Future<Output = Result<Response<T>, Status>>,
    {
        self.call_any(harm, message, |stubs, request| call(stubs.broker, request))
            .await
    }

    /// The same of the cluster service.
    pub(crate) async fn call_cluster<M, T, F, A>(
        &self,
        harm: Harm,
        message: M,
        call: F,
    ) -> Result<T, ClientError>
    where
        M: Clone,
        F: Fn(Cluster, Request<M>) -> A,
        A: Future<Output = Result<Response<T>, Status>>,
    {
        self.call_any(harm, message, |stubs, request| call(stubs.cluster, request))
            .await
    }

    async fn call_any<M, T, F, A>(&self, harm: Harm, message: M, call: F) -> Result<T, ClientError>
    where
        M: Clone,
        F: Fn(Stubs, Request<M>) -> A,
        A: Future<Output = Result<Response<T>, Status>>,
    {
        let mut attempts = self.attempts(harm);
        loop {
            match attempts.once_any(message.clone(), &call).await {
                Ok(answer) => return Ok(answer),
                Err(error) => attempts.after(error).await?,
            }
        }
    }
}

impl Attempts<'_> {
    fn elapsed(&self) -> Duration {
        self.shared.env.clock.monotonic().saturating_sub(self.began)
    }

    fn left(&self) -> Duration {
        self.shared.config.deadline.saturating_sub(self.elapsed())
    }

    /// One attempt at the endpoint in use.
    pub(crate) async fn once<M, T, F, A>(&self, message: M, call: F) -> Result<T, ClientError>
    where
        F: Fn(Broker, Request<M>) -> A,
        A: Future<Output = Result<Response<T>, Status>>,
    {
        self.once_any(message, |stubs, request| call(stubs.broker, request))
            .await
    }

    async fn once_any<M, T, F, A>(&self, message: M, call: F) -> Result<T, ClientError>
    where
        F: Fn(Stubs, Request<M>) -> A,
        A: Future<Output = Result<Response<T>, Status>>,
    {
        let within = self.left().min(self.shared.config.attempt);
        let (route, client) = self.shared.endpoints.current();
        let listener = client.listener.clone();
        let mut request = Request::new(message);
        request.set_timeout(within);
        let answer = tokio::select! {
            answer = call(client, request) => answer.map_err(|status| listener.error_of(&status)),
            () = self.shared.env.clock.sleep(within + RETURN) => {
                let detail = format!("none within {} ms", within.as_millis());
                Err(listener.silent(ClientError::no_answer(detail)))
            }
        };
        match &answer {
            Ok(_) => listener.is_well(),
            Err(error) if error.is_of_this_endpoint() => self.shared.move_on(route),
            Err(_) => {}
        }
        answer.map(Response::into_inner)
    }

    /// The newest attempt, or an earlier one, may have done some of it.
    pub(crate) fn note_unknown(&mut self) {
        self.unknown.get_or_insert(self.newest);
    }

    /// Waits before the next attempt.
    ///
    /// # Errors
    /// What to tell the caller, when there is to be none.
    pub(crate) async fn after(&mut self, error: ClientError) -> Result<(), ClientError> {
        if error.is_unknown() {
            self.note_unknown();
        }
        let any_answers = self.shared.endpoints.any_answers();
        self.tried.note_failure(&error, any_answers);
        self.is_forgotten = self.is_forgotten_after(Duration::ZERO);
        if !error.is_retryable() {
            return Err(self.last(error));
        }
        if self.elapsed() >= self.shared.patience(self.tried.reached, self.failures) {
            return Err(self.last(error));
        }
        // The other endpoints are tried at once.
        let round = self.shared.endpoints.count();
        let pause = if error.is_of_this_endpoint() && self.failures + 1 < round {
            Duration::ZERO
        } else {
            self.shared
                .backoff(self.failures / round)
                .max(error.retry().unwrap_or_default())
        };
        self.failures += 1;
        self.is_forgotten = self.is_forgotten_after(pause);
        if pause >= self.left() || self.is_forgotten {
            return Err(self.last(error));
        }
        self.shared.env.clock.sleep(pause).await;
        // The process may have been stopped meanwhile.
        self.is_forgotten = self.is_forgotten_after(Duration::ZERO);
        if self.is_forgotten {
            return Err(self.last(error));
        }
        self.newest = Moment::now(self.shared.env.clock.as_ref());
        Ok(())
    }

    /// Whether the cluster may no longer know, after `pause`, what an attempt has done.
    fn is_forgotten_after(&self, pause: Duration) -> bool {
        let clock = self.shared.env.clock.as_ref();
        (self.unknown).is_some_and(|sent| sent.remembered_for(clock) <= pause)
    }

    /// The last error, as far as it is the whole truth.
    fn last(&self, error: ClientError) -> ClientError {
        if self.unknown.is_some() {
            error.after_unknown(self.harm.given(self.is_forgotten))
        } else {
            self.tried.cause(error)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::moment::REMEMBERED;

    fn refused(code: &str) -> ClientError {
        ClientError::Refused {
            code: code.to_owned(),
            detail: String::new(),
            retry: None,
        }
    }

    fn unreachable() -> ClientError {
        ClientError::Unreachable {
            detail: String::new(),
        }
    }

    fn shared(deadline: Duration) -> Shared {
        let config = ClientConfig {
            deadline,
            ..ClientConfig::default()
        };
        let endpoints = vec!["127.0.0.1:1".to_owned()];
        Shared {
            endpoints: Endpoints::new(endpoints, &config).expect("an address"),
            config,
            unreachable_for: None,
            env: Env::system(),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn nothing_is_sent_again_after_a_pause_in_which_the_cluster_forgets_it() {
        let shared = shared(REMEMBERED * 10);
        let quota = ClientError::Refused {
            code: "rate_limited".to_owned(),
            detail: String::new(),
            retry: Some(REMEMBERED),
        };
        let mut attempts = shared.attempts(Harm::OnceForgotten);
        for error in [quota.clone(), refused("unknown_outcome")] {
            assert_eq!(attempts.after(error).await, Ok(()));
        }
        let before = attempts.elapsed();
        assert!(attempts.after(quota).await.is_err_and(|it| it.is_unknown()));
        assert_eq!(attempts.elapsed(), before, "it does not wait in vain");
    }

    #[tokio::test(start_paused = true)]
    async fn nothing_is_sent_again_by_a_process_that_was_stopped_for_as_long() {
        for deadline in [ClientConfig::default().deadline, REMEMBERED * 10] {
            let shared = shared(deadline);
            let mut attempts = shared.attempts(Harm::Twice);
            let pausing = attempts.after(refused("unknown_outcome"));
            let (told, ()) = tokio::join!(biased; pausing, tokio::time::advance(REMEMBERED));
            assert!(told.is_err_and(|it| it.is_unknown()), "{deadline:?}");
        }
    }

    /// What is told in the end, without any time for another attempt.
    async fn told<const N: usize>(harm: Harm, errors: [ClientError; N]) -> String {
        let shared = shared(Duration::ZERO);
        let mut attempts = shared.attempts(harm);
        let mut last = None;
        for error in errors {
            last = attempts.after(error).await.err();
        }
        last.expect("no time is left").code().to_owned()
    }

    #[tokio::test]
    async fn the_last_word_does_not_deny_what_an_earlier_attempt_may_have_done() {
        for first in [ClientError::no_answer("none"), refused("unknown_outcome")] {
            let after = |harm, error| told(harm, [first.clone(), error]);
            for harm in [Harm::None, Harm::OnceForgotten, Harm::Twice] {
                assert_eq!(after(harm, unreachable()).await, "unknown_outcome");
            }
            for code in ["overloaded", "no_leader", "forbidden"] {
                assert_eq!(
                    after(Harm::Twice, refused(code)).await,
                    "unknown_outcome",
                    "{code}"
                );
                assert_eq!(after(Harm::None, refused(code)).await, code);
                assert_eq!(after(Harm::OnceForgotten, refused(code)).await, code);
            }
            assert_eq!(
                after(Harm::Twice, refused("body_invalid")).await,
                "body_invalid"
            );
        }
        for harm in [Harm::None, Harm::OnceForgotten, Harm::Twice] {
            let before = refused("overloaded");
            assert_eq!(
                told(harm, [before.clone(), refused("no_leader")]).await,
                "no_leader"
            );
            assert_eq!(told(harm, [before, unreachable()]).await, "unreachable");
        }
    }

    #[tokio::test]
    async fn no_leader_is_told_in_the_place_of_unreachable_only_where_nothing_may_be_done() {
        for harm in [Harm::None, Harm::OnceForgotten, Harm::Twice] {
            let refusal = [refused("no_leader"), unreachable()];
            assert_eq!(told(harm, refusal).await, "no_leader");
            let unknown = ClientError::no_answer("none");
            let behind_it = [unknown, refused("no_leader"), unreachable()];
            assert_eq!(told(harm, behind_it).await, "unknown_outcome");
        }
    }

    #[test]
    fn what_a_node_has_said_counts_while_any_answers() {
        let error = |code| match code {
            "unreachable" => ClientError::Unreachable {
                detail: String::new(),
            },
            "unknown_outcome" => ClientError::no_answer(""),
            code => refused(code),
        };
        let nobody = "unreachable";
        for (any_answers, failures, told) in [
            (true, &["no_leader", nobody, nobody][..], "no_leader"),
            (true, &[nobody, "draining", nobody], "draining"),
            (false, &["no_leader", nobody], nobody),
            (true, &["no_leader", "unknown_outcome", nobody], nobody),
            (true, &["no_leader", "forbidden"], "forbidden"),
            // Who says so is asked again.
            (true, &["overloaded", nobody], nobody),
        ] {
            let mut tried = Tried::default();
            for failure in failures {
                tried.note_failure(&error(failure), any_answers);
            }
            let last = error(failures[failures.len() - 1]);
            assert_eq!(tried.cause(last).code(), told, "{failures:?}");
        }
    }
}
