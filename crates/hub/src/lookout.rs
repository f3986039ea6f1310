//! One subscription for all who wait for the same: whoever asks again and again for what is new, as long polls do, need not
//! open one each time.
//!
//! Invariant: nothing that it reads lies between where a reader is and where the subscription is that it joins, and what it is
//! given lies behind both. Where that is not sure, it reads by itself.

use std::{
    collections::BTreeMap,
    future::poll_fn,
    ops::Deref,
    pin::pin,
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak},
    task::{Poll, ready},
};

use bytes::Bytes;
use halley_env::{Clock, Task};
use halley_shard::{Budget, Cursor, Interest, Retained as _, Revision, ShardId, Since};
use tokio::sync::Notify;

use crate::{
    Delivery, Hub, Sharer, SubscribeError, SubscribeRequest, Subscription,
    limits::{FORMS_MAX, WAVE_PATIENCE, WAVE_READERS},
};

/// A reader that waits with others.
#[derive(Debug)]
pub struct Lookout {
    post: Arc<Post>,
    /// Where it is, if not where its post begins.
    from: Option<Box<Cursor>>,
    _reads: Sharer,
}

/// What all of them were waiting for.
#[derive(Debug)]
pub struct News {
    deliveries: Vec<Delivery>,
    /// Behind them.
    cursor: Cursor,
    /// The first event of each shard.
    first: Vec<(ShardId, Revision)>,
    forms: Mutex<Vec<Form>>,
}

/// News as bytes.
#[derive(Debug)]
struct Form {
    name: &'static str,
    reader: Box<[u8]>,
    bytes: Bytes,
}

/// What one reader was given.
#[derive(Clone, Debug)]
pub enum Told {
    /// By its own subscription.
    Own(Vec<Delivery>),
    /// The same as others.
    Same(Arc<News>),
}

/// Where readers wait.
#[derive(Debug)]
struct Post {
    /// Since here its subscription has given nothing.
    from: Cursor,
    budget: Budget,
    subscription: Mutex<Subscription>,
    /// Where that was before it took anything; set while it is locked.
    before: OnceLock<Cursor>,
    /// Set once: nothing where each has to read by itself.
    news: OnceLock<Option<Arc<News>>>,
    came: Notify,
    watching: OnceLock<Task>,
}

/// All posts of a hub.
#[derive(Debug, Default)]
pub(crate) struct Posts(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    /// By what is read there.
    posts: BTreeMap<Vec<Interest>, Vec<Weak<Post>>>,
    /// With so many, those that are over are forgotten.
    full: usize,
}

impl Posts {
    fn lock(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn find(&self, interests: &[Interest], from: &Cursor, budget: Budget) -> Option<Arc<Post>> {
        let known = self.lock();
        let mut posts = known.posts.get(interests)?.iter().filter_map(Weak::upgrade);
        posts.find(|post| post.news.get().is_none() && post.has_room_for(from, budget))
    }

    pub(crate) fn separate(&self) {
        let known = self.lock();
        let posts = known.posts.values().flatten().filter_map(Weak::upgrade);
        let posts: Vec<_> = posts.collect();
        drop(known);
        for post in posts {
            post.tell(None);
            // Its task sees to the rest.
            post.subscription().signal().notify_one();
        }
    }

    fn add(&self, interests: Vec<Interest>, post: &Arc<Post>) {
        let Known { posts, full } = &mut *self.lock();
        if posts.len() >= *full {
            posts.retain(|_, posts| posts.iter().any(|post| post.strong_count() > 0));
            *full = 2 * posts.len() + 16;
        }
        let same = posts.entry(interests).or_default();
        same.retain(|post| post.strong_count() > 0);
        same.push(Arc::downgrade(post));
    }
}

impl Post {
    /// Whether whoever is at `from` has got everything that lies before this post's place, which has had nothing since.
    fn has_room_for(&self, from: &Cursor, budget: Budget) -> bool {
        let mut places = self.from.positions().iter();
        self.budget == budget
            && self.from.cluster() == from.cluster()
            && places.all(|(shard, place)| from.get(*shard) >= Some(*place))
    }

    fn subscription(&self) -> MutexGuard<'_, Subscription> {
        self.subscription
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// What has come: `None` while that is nothing, `Some(None)` where each has to read by itself.
    fn look(&self) -> Option<Option<News>> {
        let mut subscription = self.subscription();
        loop {
            let before = subscription.cursor();
            let news = match subscription.take(self.budget) {
                Ok(deliveries) if !deliveries.is_empty() => News::of(deliveries, &mut subscription),
                Ok(_) if subscription.is_idle() => return None,
                Ok(_) if !subscription.is_behind() => continue,
                Ok(_) | Err(_) => None,
            };
            let _set_once = self.before.set(before);
            return Some(news);
        }
    }

    fn tell(&self, news: Option<News>) {
        let _set_once = self.news.set(news.map(Arc::new));
        // Each wakes the next one when it has its answer: others that are ready wait behind a few, not behind all.
        for _ in 0..WAVE_READERS {
            self.came.notify_one();
        }
    }
}

impl Hub {
    /// Has whoever asks for what follows a cursor wait with others who do, if there are any.
    ///
    /// # Errors
    /// Its client reads too much.
    pub fn lookout(
        &self,
        request: &SubscribeRequest,
        budget: Budget,
    ) -> Result<Option<Lookout>, SubscribeError> {
        let Since::Cursor(from) = &request.since else {
            return Ok(None);
        };
        if request.unreadable || !from.is_plain() {
            return Ok(None);
        }
        let posts = self.shared().posts();
        let found = if request.interests.is_sorted_by(|one, next| one < next) {
            posts.find(&request.interests, from, budget)
        } else {
            let mut interests = request.interests.clone();
            interests.sort_unstable();
            interests.dedup();
            posts.find(&interests, from, budget)
        };
        let Some(post) = found else {
            return Ok(None);
        };
        Ok(Some(Lookout {
            from: (post.from != *from).then(|| Box::new(from.clone())),
            post,
            _reads: self.share(request.client)?,
        }))
    }
}

impl Subscription {
    /// Whether others may wait with it: it is idle, and there are others.
    #[must_use]
    pub fn is_in_company(&self) -> bool {
        self.is_idle() && self.company() > 1
    }

    /// Lets others wait with it; to be asked only of one that is [in company](Subscription::is_in_company).
    #[must_use]
    pub fn into_lookout(mut self, budget: Budget) -> Lookout {
        let here = self.cursor();
        self.into_lookout_since(&here, budget)
    }

    /// The same of one whose reader came from `begin`, and was given nothing since: whoever comes from there may wait with it,
    /// however far the log has got with what they do not read.
    #[must_use]
    pub fn into_lookout_since(mut self, begin: &Cursor, budget: Budget) -> Lookout {
        let mut from = self.cursor();
        for (shard, place) in begin.positions() {
            if begin.is_plain() && from.get(*shard) > Some(*place) {
                from.set(*shard, *place);
            }
        }
        let interests = self.interests();
        let counted = self.take_counted();
        let shared = Arc::clone(self.shared());
        let (subscription, presence) = self.uncounted();
        let post = Arc::new(Post {
            from,
            budget,
            subscription: Mutex::new(subscription),
            before: OnceLock::new(),
            news: OnceLock::new(),
            came: Notify::new(),
            watching: OnceLock::new(),
        });
        let watching = Box::pin(watch(
            Arc::downgrade(&post),
            Arc::clone(&shared.env().clock),
        ));
        // Ends with the last who waits.
        let _set_once = (post.watching).set(shared.env().spawn.spawn("lookout", watching));
        shared.posts().add(interests, &post);
        Lookout {
            post,
            from: None,
            _reads: Sharer::new(presence, counted),
        }
    }
}

/// Waits for the first deliveries of a post's subscription, which has given everything, and tells them to all.
async fn watch(post: Weak<Post>, clock: Arc<dyn Clock>) {
    loop {
        let Some(waiting) = post.upgrade().map(|post| post.subscription().news()) else {
            return;
        };
        waiting.await;
        let Some(post) = post.upgrade() else { return };
        if post.news.get().is_some() {
            break;
        }
        if let Some(news) = post.look() {
            post.tell(news);
            break;
        }
        tokio::task::consume_budget().await;
    }
    // Those who were woken may stand still, as while their sockets take nothing, and wake nobody.
    let mut readers = usize::MAX;
    while post.strong_count() < readers {
        readers = post.strong_count();
        clock.sleep(WAVE_PATIENCE).await;
    }
    if let Some(post) = post.upgrade() {
        post.came.notify_waiters();
    }
}

impl News {
    /// Nothing where a gap is among them, or still to be told: what is gone may differ from reader to reader.
    fn of(deliveries: Vec<Delivery>, subscription: &mut Subscription) -> Option<Self> {
        let cursor = subscription.cursor();
        let mut first: Vec<(ShardId, Revision)> = Vec::new();
        for delivery in &deliveries {
            let Delivery::Event { event, .. } = delivery else {
                return None;
            };
            let event = event.event();
            let shard = subscription.shard_of(event.channel());
            if first.iter().all(|(known, _)| *known != shard) {
                first.push((shard, event.revision()));
            }
        }
        cursor.is_plain().then_some(Self {
            deliveries,
            cursor,
            first,
            forms: Mutex::default(),
        })
    }

    /// Whether all of it lies behind `from`.
    fn follows(&self, from: &Cursor) -> bool {
        let is_behind = |(shard, revision): &(ShardId, Revision)| {
            from.get(*shard).is_some_and(|place| place < *revision)
        };
        let goes_on = |(shard, place): &(ShardId, Revision)| from.get(*shard) <= Some(*place);
        self.first.iter().all(is_behind) && self.cursor.positions().iter().all(goes_on)
    }

    /// All of it: events.
    #[must_use]
    pub fn deliveries(&self) -> &[Delivery] {
        &self.deliveries
    }

    /// The place behind all of it.
    #[must_use]
    pub fn cursor(&self) -> &Cursor {
        &self.cursor
    }

    /// All of it as bytes of the form `name`, made by the first who asks.
    pub fn form(&self, name: &'static str, make: impl FnOnce(&[Delivery]) -> Bytes) -> Bytes {
        self.form_for(name, &[], make)
    }

    /// The same where the form depends on something of the `reader` as well.
    pub fn form_for(
        &self,
        name: &'static str,
        reader: &[u8],
        make: impl FnOnce(&[Delivery]) -> Bytes,
    ) -> Bytes {
        let mut forms = self.forms.lock().unwrap_or_else(PoisonError::into_inner);
        let is_same = |form: &&Form| form.name == name && *form.reader == *reader;
        if let Some(form) = forms.iter().find(is_same) {
            return form.bytes.clone();
        }
        let bytes = make(&self.deliveries);
        if reader.is_empty() || forms.len() < FORMS_MAX {
            forms.push(Form {
                name,
                reader: reader.into(),
                bytes: bytes.clone(),
            });
        }
        bytes
    }
}

impl Lookout {
    /// Waits for what is new; nothing where this reader has to read by itself. Cancel-safe.
    pub fn news(&self) -> impl Future<Output = Option<Arc<News>>> + Send {
        // All that waits is small: an `async fn` would keep its argument twice.
        let lookout = self;
        async move {
            let post = &lookout.post;
            let mut came = pin!(post.came.notified());
            came.as_mut().enable();
            let news = poll_fn(move |cx| {
                loop {
                    // Whoever was woken for news takes that up: else another one would be woken in his place, beside the next.
                    let woken = came.as_mut().poll(cx);
                    if let Some(news) = post.news.get() {
                        return Poll::Ready(news);
                    }
                    ready!(woken);
                    came.set(post.came.notified());
                }
            });
            let news = news.await.clone();
            news.filter(|news| news.follows(lookout.begin()))
        }
    }

    /// Where its reader came from, in all the shards that it reads.
    #[must_use]
    pub fn begin(&self) -> &Cursor {
        self.from.as_deref().unwrap_or(&self.post.from)
    }

    /// Where its reader is by now, if it was told nothing: from [`Lookout::begin`] up to there is nothing that it reads. None where
    /// it has to find that out by itself.
    #[must_use]
    pub fn place(&self) -> Option<Cursor> {
        let mut subscription = self.post.subscription();
        let place = match self.post.before.get() {
            Some(before) => before.clone(),
            None if subscription.is_idle() => subscription.cursor(),
            None => return None,
        };
        let goes_on = |(shard, at): &(ShardId, Revision)| self.begin().get(*shard) <= Some(*at);
        (place.is_plain() && place.positions().iter().all(goes_on)).then_some(place)
    }
}

impl Drop for Lookout {
    fn drop(&mut self) {
        if self.post.news.get().is_some() {
            self.post.came.notify_one();
        }
    }
}

impl Default for Told {
    fn default() -> Self {
        Self::Own(Vec::new())
    }
}

impl Deref for Told {
    type Target = [Delivery];

    fn deref(&self) -> &[Delivery] {
        match self {
            Self::Own(deliveries) => deliveries,
            Self::Same(news) => &news.deliveries,
        }
    }
}
