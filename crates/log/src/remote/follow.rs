//! A shard followed over an upstream.
//!
//! Invariant: belongs to one cluster; ends, once and for good, with its stream or its cluster.

use std::{fmt, future::pending, pin::pin, sync::Arc};

use bytes::Bytes;
use halley_env::BoxFuture;
use halley_shard::{Interest, ShardId};

use super::{
    UpstreamFollow,
    link::{Call, Link},
};
use crate::{
    Cluster, FollowEnd, Following,
    follow::{Down, decode_down, encode_interest},
    limits,
};

/// The lower end's side of one follow stream, opened when it is first read.
#[derive(Debug)]
pub(super) struct RemoteFollowing {
    link: Arc<Link>,
    shard: ShardId,
    /// The cluster that is followed; the one known first when none was at the beginning.
    cluster: Option<Cluster>,
    /// What was said before the stream was open.
    queued: Vec<Bytes>,
    opening: Option<Opening>,
    open: Option<Open>,
}

/// A stream that is being opened.
struct Opening {
    call: Call,
    cluster: Cluster,
    stream: BoxFuture<'static, Result<Box<dyn UpstreamFollow>, FollowEnd>>,
}

#[derive(Debug)]
struct Open {
    call: Call,
    stream: Box<dyn UpstreamFollow>,
}

impl Opening {
    fn new(link: &Arc<Link>, upstream: usize, cluster: Cluster, shard: ShardId) -> Self {
        let (call, link) = (link.call(upstream), Arc::clone(link));
        let stream = async move {
            tokio::select! {
                biased;
                result = link.upstream(upstream).follow(cluster, shard) => result,
                () = link.env().clock.sleep(limits::OPEN_FOLLOW_MAX) => {
                    Err(FollowEnd::Lost("silence".into()))
                }
            }
        };
        Self {
            call,
            cluster,
            stream: Box::pin(stream),
        }
    }
}

impl fmt::Debug for Opening {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Opening")
            .field("upstream", &self.call.upstream)
            .finish_non_exhaustive()
    }
}

impl RemoteFollowing {
    pub(super) fn new(link: Arc<Link>, shard: ShardId) -> Self {
        let cluster = link.cluster();
        Self {
            link,
            shard,
            cluster,
            queued: Vec::new(),
            opening: None,
            open: None,
        }
    }

    async fn next_batch(&mut self) -> Result<Vec<Down>, FollowEnd> {
        let link = Arc::clone(&self.link);
        loop {
            let mut changed = pin!(link.changed());
            changed.as_mut().enable();
            self.check()?;
            if let Some(open) = &mut self.open {
                // Only where it has to be waited for: then its connection is the present one, however old the stream is.
                let renewing = async {
                    open.call = link.call(open.call.upstream);
                    pending().await
                };
                let bytes = tokio::select! {
                    biased;
                    () = changed => continue,
                    bytes = open.stream.next() => bytes,
                    never = renewing => never,
                };
                if bytes.is_ok() {
                    link.note_heard(open.call.upstream);
                }
                let (call, batch) = (open.call, bytes.and_then(|bytes| decode(&bytes)));
                return batch.inspect_err(|end| self.note(call, end));
            }
            if let (Some(upstream), Some(cluster)) = (link.up(), link.cluster()) {
                // Whoever follows comes back to it: it says meanwhile what else it wants.
                self.opening.take_if(|opening| {
                    (opening.call.upstream, opening.cluster) != (upstream, cluster)
                });
                self.opening
                    .get_or_insert_with(|| Opening::new(&link, upstream, cluster, self.shard));
            }
            // Also while no upstream is kept to: if it fails then, its follower is ready for the next one.
            let Some(opening) = &mut self.opening else {
                changed.await;
                continue;
            };
            let (call, cluster) = (opening.call, opening.cluster);
            let result = tokio::select! {
                biased;
                () = changed => continue,
                result = &mut opening.stream => result,
            };
            self.opening = None;
            let mut stream = result.inspect_err(|end| self.note(call, end))?;
            self.queued
                .drain(..)
                .for_each(|message| stream.send(message));
            self.cluster = Some(cluster);
            self.open = Some(Open { call, stream });
        }
    }

    fn check(&self) -> Result<(), FollowEnd> {
        if self.link.closed() {
            return Err(FollowEnd::Lost("the log was closed".into()));
        }
        // Only of the one that is kept to is it known whether it gets what is new.
        let elsewhere = |open: &Open| self.link.up().is_some_and(|up| up != open.call.upstream);
        if self.open.as_ref().is_some_and(elsewhere) {
            return Err(FollowEnd::Lost("another upstream is kept to".into()));
        }
        match (self.cluster, self.link.cluster()) {
            (Some(followed), Some(now)) if followed != now => Err(FollowEnd::Lost(
                "the upstream's history was replaced".into(),
            )),
            _ => Ok(()),
        }
    }

    fn note(&self, call: Call, end: &FollowEnd) {
        match end {
            FollowEnd::Behind => {}
            FollowEnd::Lost(why) => self.link.lost(call, why),
        }
    }
}

impl Following for RemoteFollowing {
    fn interest(&mut self, add: Vec<Interest>, remove: Vec<Interest>) {
        let message = encode_interest(&add, &remove);
        match &mut self.open {
            Some(open) => open.stream.send(message),
            None => self.queued.push(message),
        }
    }

    fn next(&mut self) -> BoxFuture<'_, Result<Vec<Down>, FollowEnd>> {
        Box::pin(self.next_batch())
    }
}

fn decode(bytes: &Bytes) -> Result<Vec<Down>, FollowEnd> {
    decode_down(bytes).map_err(|error| FollowEnd::Lost(error.to_string()))
}
