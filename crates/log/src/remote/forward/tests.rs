//! What is sent again of a packet, and what each of its commands is told.

use std::{
    collections::VecDeque,
    future::{pending, ready},
    sync::{Arc, Mutex},
};

use halley_env::{Clock, Env};
use halley_shard::{
    ChannelName, ClusterId, Command, Content, Publication, Refusal, Revision, ShardCount,
};

use super::*;
use crate::{
    FollowEnd, RemoteLog, ShardLog as _, Upstream, UpstreamFollow,
    remote::{Decisions, UpstreamStanding},
    route::Minter,
};

type Answer = Result<Bytes, UpstreamError>;

const SHARD: ShardId = ShardId::new(0);
const FULL: LogError = LogError::Overloaded {
    what: "proposals",
    value: 1,
    limit: 1,
};

/// Gives commands its answers in turn; once they are used up, it has no room.
#[derive(Debug, Default)]
struct Scripted {
    answers: Mutex<VecDeque<Answer>>,
    /// The commands of each attempt, a letter each.
    packets: Mutex<Vec<String>>,
    /// That of the last attempt.
    patience: Mutex<Option<Patience>>,
    was_left: Mutex<bool>,
    /// Questions wait behind commands, and are not answered in time.
    has_full_line: bool,
}

impl Scripted {
    async fn tell<T: Default>(&self) -> Result<T, UpstreamError> {
        match self.has_full_line {
            true => pending().await,
            false => Ok(T::default()),
        }
    }
}

impl Upstream for Scripted {
    fn standing(
        &self,
        _: Cluster,
        _: Duration,
    ) -> BoxFuture<'_, Result<UpstreamStanding, UpstreamError>> {
        Box::pin(self.tell())
    }

    fn decisions(
        &self,
        _: Cluster,
        _: u64,
        _: Duration,
    ) -> BoxFuture<'_, Result<Decisions, UpstreamError>> {
        Box::pin(self.tell())
    }

    fn note_left(&self) {
        *self.was_left.lock().unwrap() = true;
    }

    fn hello(&self, _: Duration) -> BoxFuture<'_, Result<Cluster, UpstreamError>> {
        Box::pin(ready(Ok(Cluster {
            id: ClusterId::new(1),
            shards: ShardCount::new(1).unwrap(),
        })))
    }

    fn submit(&self, _: Cluster, _: ShardId, _: Bytes, _: Duration) -> BoxFuture<'_, Answer> {
        let answer = self.answers.lock().unwrap().pop_front();
        Box::pin(ready(answer.unwrap_or(Err(FULL.into()))))
    }

    fn submit_all<'a>(
        &'a self,
        cluster: Cluster,
        shard: ShardId,
        commands: Vec<Bytes>,
        patience: Patience,
        _: &'a dyn Clock,
    ) -> BoxFuture<'a, Vec<Answer>> {
        let letters = String::from_utf8_lossy(&commands.concat()).into_owned();
        *self.patience.lock().unwrap() = Some(patience);
        self.packets.lock().unwrap().push(letters);
        let each = |command| self.submit(cluster, shard, command, patience.attempt);
        Box::pin(join_all(commands.into_iter().map(each)))
    }

    fn read(
        &self,
        _: Cluster,
        _: ShardId,
        _: Bytes,
        _: Revision,
        _: Duration,
    ) -> BoxFuture<'_, Answer> {
        Box::pin(pending())
    }

    fn barrier(
        &self,
        _: Cluster,
        _: ShardId,
        _: Duration,
    ) -> BoxFuture<'_, Result<Revision, UpstreamError>> {
        Box::pin(pending())
    }

    fn follow(
        &self,
        _: Cluster,
        _: ShardId,
    ) -> BoxFuture<'_, Result<Box<dyn UpstreamFollow>, FollowEnd>> {
        Box::pin(pending())
    }
}

fn done() -> Bytes {
    codec::encode_reply(&Reply::Done)
}

fn lost() -> UpstreamError {
    UpstreamError::NoAnswer("lost".into())
}

/// What becomes of a command for each of the `letters`, and which packets were sent for that.
async fn forwarded(letters: &str, answers: Vec<Answer>) -> (Results, Vec<String>) {
    let upstream = Arc::new(Scripted {
        answers: Mutex::new(answers.into()),
        ..Scripted::default()
    });
    let env = Env::system();
    let log = RemoteLog::new(vec![upstream.clone()], env.clone());
    let commands = letters.bytes().map(|letter| vec![letter].into()).collect();
    let deadline = Duration::from_secs(1);
    let results = log.submit_all(SHARD, commands, deadline, &env).await;
    let packets = upstream.packets.lock().unwrap().clone();
    (results, packets)
}

#[tokio::test(start_paused = true)]
async fn a_packet_that_was_lost_is_sent_again_as_a_whole() {
    let answers = [vec![Err(lost()); 3], vec![Ok(done()); 3]].concat();
    let (results, packets) = forwarded("abc", answers).await;
    assert_eq!(results, vec![Ok(Reply::Done); 3]);
    assert_eq!(packets, ["abc", "abc"]);
}

#[tokio::test(start_paused = true)]
async fn only_what_has_no_answer_is_sent_again() {
    let mut answers = vec![Ok(done()), Err(lost()), Err(lost()), Err(FULL.into())];
    answers.extend([Ok(done()), Ok(done())]);
    let (mut results, packets) = forwarded("abcd", answers).await;
    assert_eq!(results.pop(), Some(Err(FULL)));
    assert_eq!(results, vec![Ok(Reply::Done); 3]);
    assert_eq!(packets, ["abcd", "bc"]);
}

#[tokio::test(start_paused = true)]
async fn what_may_be_stored_is_not_refused_after_its_packet_was_divided() {
    let (results, _) = forwarded("ab", vec![Err(lost()), Err(lost()), Ok(done())]).await;
    assert_eq!(results, [Ok(Reply::Done), Err(LogError::UnknownOutcome)]);
}

#[tokio::test(start_paused = true)]
async fn a_silent_upstream_is_left_only_for_another() {
    for count in [1, 2] {
        let upstreams: Vec<Arc<Scripted>> = (0..count).map(|_| Arc::default()).collect();
        upstreams[0].answers.lock().unwrap().push_back(Err(lost()));
        let all = upstreams.iter().map(|one| Arc::clone(one) as _);
        let log = RemoteLog::new(all.collect(), Env::system());
        let _unknown = log.submit(SHARD, "a".into(), Duration::from_secs(1)).await;
        assert!(log.is_connected());
        assert_eq!(*upstreams[0].was_left.lock().unwrap(), count == 2);
    }
}

#[tokio::test(start_paused = true)]
async fn no_commands_have_no_results() {
    assert_eq!(forwarded("", Vec::new()).await.0, []);
}

#[tokio::test(start_paused = true)]
async fn commands_may_queue_until_their_deadline_and_only_publishes_are_refused_earlier() {
    let (upstream, env) = (Arc::<Scripted>::default(), Env::system());
    let log = RemoteLog::new(vec![upstream.clone()], env.clone());
    let stamp = Minter::new().mint(SHARD, env.rng.as_ref());
    let publish = codec::encode_command(&Command::Publish {
        stamp,
        publications: Vec::new(),
    });
    let sessions = codec::encode_sessions(&stamp, &[]);
    let (attempt, queued) = (limits::ATTEMPT_MAX, Duration::from_secs(30));
    for (command, unsent) in [(publish, limits::UNSENT_MAX), (sessions, queued)] {
        assert_eq!(log.submit(SHARD, command, queued).await, Err(FULL));
        let given = *upstream.patience.lock().unwrap();
        assert_eq!(
            given,
            Some(Patience {
                attempt,
                queued,
                unsent
            })
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_refusal_for_now_says_nothing_of_a_copy_that_had_no_answer() {
    let (sequence, previous) = (2, 1);
    let (what, value, limit) = ("publish streams remembered by the shard", 1, 1);
    for refusal in [
        Refusal::OutOfSequence { sequence, previous },
        Refusal::Overloaded { what, value, limit },
    ] {
        let reply = Reply::Refused(refusal);
        let refused = || Ok(codec::encode_reply(&reply));
        let mut answers = vec![refused(), Err(lost()), Err(lost())];
        answers.extend([refused(), Err(lost()), refused()]);
        let (results, packets) = forwarded("abc", answers).await;
        let unknown = Err(LogError::UnknownOutcome);
        assert_eq!(results, [Ok(reply), unknown.clone(), unknown]);
        assert_eq!(packets, ["abc", "bc", "c"]);
    }
}

#[tokio::test(start_paused = true)]
async fn publishes_that_find_no_leader_wait_up_to_a_bound_unless_they_may_be_stored() {
    let no_leader = LogError::NoLeader { shard: SHARD };
    let (upstream, env) = (Arc::<Scripted>::default(), Env::system());
    let log = RemoteLog::new(vec![upstream.clone()], env.clone());
    let publication = Publication {
        channel: ChannelName::parse("/a").unwrap(),
        content: Content {
            data: vec![b'1'; 1_000_000].into(),
            ..Content::default()
        },
        key: None,
    };
    let publish = codec::encode_command(&Command::Publish {
        stamp: Minter::new().mint(SHARD, env.rng.as_ref()),
        publications: vec![publication],
    });
    for (error, waiting) in [(no_leader, 33), (LogError::UnknownOutcome, 40)] {
        *upstream.answers.lock().unwrap() = vec![Err(error.clone().into()); 1_000].into();
        let submit = |_| log.submit(SHARD, publish.clone(), Duration::from_millis(50));
        let results = join_all((0..40).map(submit)).await;
        let errors = results.into_iter().map(Result::unwrap_err);
        let waited: Vec<_> = errors.filter(|it| !it.is_of_the_moment()).collect();
        assert_eq!(waited, vec![error; waiting]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_upstream_that_answers_publishes_is_not_left_for_late_decisions() {
    let upstream = Arc::new(Scripted {
        answers: Mutex::new(vec![Ok(done()); 20].into()),
        has_full_line: true,
        ..Scripted::default()
    });
    let log = RemoteLog::new(vec![upstream, Arc::new(Scripted::default())], Env::system());
    log.keep_current();
    let second = Duration::from_secs(1);
    for _ in 0..20 {
        assert_eq!(log.submit(SHARD, "a".into(), second).await, Ok(Reply::Done));
        tokio::time::sleep(second).await;
        assert_eq!(log.link.up(), Some(0));
    }
}

#[tokio::test(start_paused = true)]
async fn the_answers_of_another_do_not_keep_an_edge_with_a_silent_upstream() {
    let scripted = |answer, has_full_line| {
        Arc::new(Scripted {
            answers: Mutex::new(vec![answer; 20].into()),
            has_full_line,
            ..Scripted::default()
        }) as _
    };
    let silent = scripted(Err(UpstreamError::NoAnswer("silence".into())), true);
    let log = RemoteLog::new(vec![silent, scripted(Ok(done()), false)], Env::system());
    let short = Duration::from_millis(500);
    for _ in 0..20 {
        assert_eq!(log.submit(SHARD, "a".into(), short).await, Ok(Reply::Done));
        tokio::time::sleep(short).await;
    }
    assert_eq!(log.link.up(), Some(1));
}
