//! Readers that ask again and again, at either of two nodes, and wait with whoever waits for the same.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, Ordering::SeqCst},
    task::{Context, Poll, Wake, Waker},
};

use halley_env::{BoxFuture, Rng};

use super::*;
use crate::{Lookout, limits::WAVE_READERS};
use script::Seeded;

const NAMES: [&str; 4] = ["/a", "/b", "/p/x", "/p/y"];
const READERS: u64 = 12;
const SHORT: Duration = Duration::from_millis(300);

/// What came for `lookout` in time, if it was told.
async fn news(lookout: &Lookout) -> Option<(Vec<Delivery>, Cursor)> {
    let news = tokio::time::timeout(SHORT, lookout.news()).await.ok()??;
    Some((news.deliveries().to_vec(), news.cursor().clone()))
}

/// Asks once, as a long poll does; whether it waited with others.
async fn ask(hub: &Hub, interests: &[Interest], from: &Cursor) -> (Vec<Delivery>, Cursor, bool) {
    let request = request(interests, Since::Cursor(from.clone()));
    let mut lookout = hub.lookout(&request, ALL).unwrap();
    if lookout.is_none() {
        let mut own = hub.subscribe(request.clone()).await.unwrap();
        let given = own.take(ALL).unwrap();
        if !given.is_empty() {
            return (given, own.cursor(), false);
        }
        let is_in_company = own.is_in_company();
        lookout = is_in_company.then(|| own.into_lookout_since(from, ALL));
    }
    if let Some(lookout) = lookout
        && let Some((given, cursor)) = news(&lookout).await
    {
        return (given, cursor, true);
    }
    let mut own = hub.subscribe(request).await.unwrap();
    let given = tokio::time::timeout(SHORT, own.next(ALL)).await;
    (
        given.map_or(Vec::new(), Result::unwrap),
        own.cursor(),
        false,
    )
}

async fn reader(hubs: &[Hub; 2], source: &Source, seed: u64, mut from: Cursor) -> usize {
    let rng = Seeded::new(seed);
    let interests = match seed % 3 {
        0 => vec![channel("/a")],
        1 => vec![pattern("/p/*"), channel("/a")],
        _ => vec![pattern("/**")],
    };
    let mut seen: BTreeMap<String, u64> = BTreeMap::new();
    let (mut together, mut quiet) = (0, 0);
    for step in 0.. {
        if step > 60 && quiet > 3 {
            break;
        }
        let hub = &hubs[usize::try_from(rng.below(2)).unwrap()];
        let (given, cursor, shared) = ask(hub, &interests, &from).await;
        together += usize::from(shared);
        quiet = if given.is_empty() { quiet + 1 } else { 0 };
        from = cursor;
        for delivery in &given {
            let Delivery::Event { event, .. } = delivery else {
                panic!("nothing is gone: {delivery:?}");
            };
            let event = event.event();
            let (name, offset) = (event.channel().as_str(), event.offset().get());
            let last = seen.insert(name.to_owned(), offset).unwrap_or(0);
            assert_eq!(offset, last + 1, "seed {seed}: {name}");
        }
        tokio::time::sleep(Duration::from_millis(rng.below(40))).await;
    }
    for name in NAMES {
        let reads = interests.iter().any(
            |interest| matches!(channel(name), Interest::Channel(name) if interest.matches(&name)),
        );
        let expected = if reads { source.last_offset(name) } else { 0 };
        assert_eq!(
            seen.get(name).copied().unwrap_or(0),
            expected,
            "seed {seed}: {name}"
        );
    }
    together
}

#[tokio::test(start_paused = true)]
async fn whoever_waits_with_others_is_told_everything_once() {
    let mut together = 0;
    for seed in 0..30 {
        let source = Source::new(1, 1 + u16::try_from(seed % 3).unwrap());
        let links = [Link::to(&source), Link::to(&source)];
        let hubs = [hub(&links[0]), hub(&links[1])];
        let all = [pattern("/**")];
        let begin = subscribe(&hubs[0], &all, Since::Latest).await.cursor();
        let publishing = async {
            let rng = Seeded::new(seed);
            for _ in 0..80 {
                links[1].hold_back(rng.below(4) == 0);
                source.publish(NAMES[usize::try_from(rng.below(4)).unwrap()]);
                tokio::time::sleep(Duration::from_millis(rng.below(120))).await;
            }
            links[1].hold_back(false);
        };
        let readers = (0..READERS)
            .map(|reader| self::reader(&hubs, &source, seed * READERS + reader, begin.clone()));
        let (_, counts) = tokio::join!(publishing, futures_util::future::join_all(readers));
        together += counts.iter().sum::<usize>();
    }
    assert!(
        together > 1_000,
        "{together} answers were the same for several"
    );
}

/// Whether somebody was woken.
#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, SeqCst);
    }
}

#[tokio::test(start_paused = true)]
async fn whoever_has_its_answer_wakes_one_other() {
    let source = Source::new(1, 1);
    let hub = hub(&Link::to(&source));
    let interests = [channel("/a")];
    let _warm = subscribe(&hub, &interests, Since::Latest).await;
    let mut first = subscribe(&hub, &interests, Since::Latest).await;
    assert!(first.take(ALL).unwrap().is_empty());
    let request = request(&interests, Since::Cursor(first.cursor()));
    let mut all = vec![first.into_lookout(ALL)];
    all.extend((0..100).map(|_| hub.lookout(&request, ALL).unwrap().expect("others wait")));
    let waiting = all.into_iter().map(|lookout| {
        let news: BoxFuture<'_, bool> = Box::pin(async move { lookout.news().await.is_some() });
        (news, Arc::<Woken>::default())
    });
    let mut waiting: Vec<_> = waiting.collect();
    let poll = |(news, woken): &mut (BoxFuture<'_, bool>, Arc<Woken>)| {
        let waker = Arc::clone(woken).into();
        news.as_mut().poll(&mut Context::from_waker(&waker))
    };
    assert!(waiting.iter_mut().all(|one| poll(one).is_pending()));
    source.publish("/a");
    while !waiting.is_empty() {
        tokio::time::sleep(Duration::from_millis(1)).await;
        let woken = |(_, woken): &(_, Arc<Woken>)| woken.0.load(SeqCst);
        let count = waiting.iter().filter(|one| woken(one)).count();
        assert!(count <= WAVE_READERS, "{count}");
        if let Some(next) = waiting.iter().position(woken) {
            assert_eq!(poll(&mut waiting.swap_remove(next)), Poll::Ready(true));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn nobody_waits_behind_those_who_stand_still() {
    for is_separated in [false, true] {
        let source = Source::new(1, 1);
        let hub = hub(&Link::to(&source));
        let interests = [channel("/a")];
        let _warm = subscribe(&hub, &interests, Since::Latest).await;
        let mut first = subscribe(&hub, &interests, Since::Latest).await;
        assert!(first.take(ALL).unwrap().is_empty());
        let request = request(&interests, Since::Cursor(first.cursor()));
        let last = first.into_lookout(ALL);
        let other = |_| hub.lookout(&request, ALL).unwrap().expect("others wait");
        let others: Vec<_> = (0..4 * WAVE_READERS).map(other).collect();
        let mut stand: Vec<_> = others.iter().map(|one| Box::pin(one.news())).collect();
        let mut nobody = Context::from_waker(Waker::noop());
        assert!((stand.iter_mut()).all(|one| one.as_mut().poll(&mut nobody).is_pending()));
        let waits = tokio::spawn(async move { last.news().await.is_some() });
        tokio::time::sleep(SHORT).await;
        match is_separated {
            true => hub.separate(),
            false => drop(source.publish("/a")),
        }
        let told = tokio::time::timeout(SHORT, waits).await;
        assert_eq!(told.expect("it is woken").unwrap(), !is_separated);
    }
}

#[tokio::test(start_paused = true)]
async fn others_are_woken_though_the_first_of_them_goes() {
    let source = Source::new(1, 1);
    let hub = hub(&Link::to(&source));
    let interests = [channel("/a")];
    let _warm = subscribe(&hub, &interests, Since::Latest).await;
    let mut first = subscribe(&hub, &interests, Since::Latest).await;
    assert!(first.take(ALL).unwrap().is_empty());
    let request = request(&interests, Since::Cursor(first.cursor()));
    let mut all = vec![first.into_lookout(ALL)];
    for _ in 0..100 {
        all.push(hub.lookout(&request, ALL).unwrap().expect("others wait"));
    }
    let waiting = all
        .into_iter()
        .enumerate()
        .map(|(index, lookout)| async move {
            // Every third is given up before anything comes.
            match index % 3 {
                0 => tokio::time::timeout(SHORT, lookout.news()).await.is_err(),
                _ => lookout.news().await.is_some(),
            }
        });
    let publishing = async {
        tokio::time::sleep(2 * SHORT).await;
        source.publish("/a");
    };
    let (_, told) = tokio::join!(publishing, futures_util::future::join_all(waiting));
    assert!(told.into_iter().all(|told| told));
    assert!(
        hub.lookout(&request, ALL).unwrap().is_none(),
        "nobody waits any more"
    );
}

#[tokio::test(start_paused = true)]
async fn what_nobody_of_them_reads_keeps_no_readers_apart() {
    let source = Source::new(1, 1);
    let hub = hub(&Link::to(&source));
    let interests = [channel("/a")];
    let mut warm = subscribe(&hub, &interests, Since::Latest).await;
    source.publish("/a");
    assert_eq!(warm.next(ALL).await.unwrap().len(), 1);
    let begin = warm.cursor();
    let request = request(&interests, Since::Cursor(begin.clone()));
    let mut all = Vec::new();
    for _ in 0..3 {
        // The log goes on meanwhile.
        let mut quiet = subscribe(&hub, &[channel("/b")], Since::Latest).await;
        source.publish("/b");
        assert_eq!(quiet.next(ALL).await.unwrap().len(), 1);
        let found = hub.lookout(&request, ALL).unwrap();
        assert_eq!(found.is_some(), !all.is_empty());
        all.push(match found {
            Some(lookout) => lookout,
            None => {
                let mut own = hub.subscribe(request.clone()).await.unwrap();
                assert!(own.take(ALL).unwrap().is_empty() && own.cursor() != begin);
                own.into_lookout_since(&begin, ALL)
            }
        });
    }
    source.publish("/a");
    for lookout in &all {
        let (given, _) = news(lookout).await.expect("it came for all");
        assert_eq!(given.len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn who_waited_in_vain_is_told_of_nothing_that_others_deleted() {
    let source = Source::new(1, 1);
    let [here, there] = [(); 2].map(|()| hub(&Link::to(&source)));
    let interests = [pattern("/p/*")];
    let _other = subscribe(&here, &interests, Since::Latest).await;
    let mut own = subscribe(&here, &interests, Since::Latest).await;
    assert!(own.take(ALL).unwrap().is_empty());
    let begin = own.cursor();
    let lookout = own.into_lookout_since(&begin, ALL);
    source.publish("/b");
    source.erase("/b");
    settle().await;
    // From where it came, a node that has not followed this cannot tell whose channel that was.
    let mut anew = subscribe(&there, &interests, Since::Cursor(begin)).await;
    assert_eq!(words(&read(&mut anew, 1).await), ["/p/*> Unknown"]);
    let place = lookout.place().expect("nothing has come");
    let mut anew = subscribe(&there, &interests, Since::Cursor(place)).await;
    assert_eq!(words(&anew.take(ALL).unwrap()), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_place_of_some_shards_is_one_of_all_while_its_reader_waits() {
    let source = Source::new(1, 2);
    let hub = hub(&Link::to(&source));
    let [one, other] = [0, 1].map(|shard| source.name_in(shard, "/a"));
    let interests = [channel(&one), channel(&other)];
    source.publish(&other);
    source.erase(&other);
    let _other = subscribe(&hub, &interests, Since::Latest).await;
    let published = source.publish(&one);
    settle().await;
    let came = Cursor::single(hub.log().cluster().unwrap().id, ShardId::new(0), published);
    let mut own = subscribe(&hub, &interests, Since::Cursor(came.clone())).await;
    assert!(own.take(ALL).unwrap().is_empty());
    let lookout = own.into_lookout_since(&came, ALL);
    // It comes with a gap, which each is told by itself.
    source.publish(&other);
    assert!(news(&lookout).await.is_none());
    let place = lookout.place().expect("nothing was told");
    for from in [&place, lookout.begin()] {
        let mut anew = subscribe(&hub, &interests, Since::Cursor(from.clone())).await;
        let told = words(&anew.take(ALL).unwrap());
        assert_eq!(told.last(), Some(&format!("{other}:2")), "{told:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_gives_up_just_then_is_before_what_it_was_not_told() {
    let source = Source::new(1, 1);
    let hub = hub(&Link::to(&source));
    let interests = [channel("/a")];
    let _other = subscribe(&hub, &interests, Since::Latest).await;
    for _ in 0..300 {
        let mut own = subscribe(&hub, &interests, Since::Latest).await;
        assert!(own.take(ALL).unwrap().is_empty());
        let begin = own.cursor();
        let lookout = Arc::new(own.into_lookout_since(&begin, ALL));
        let looking = tokio::task::spawn_blocking({
            let lookout = Arc::clone(&lookout);
            move || {
                let places = std::iter::repeat_with(|| lookout.place());
                let until_told = places.take_while(|_| Arc::strong_count(&lookout) > 1);
                until_told.flatten().last()
            }
        });
        let published = source.publish("/a");
        assert!(lookout.news().await.is_some());
        drop(lookout);
        let place = looking.await.unwrap();
        let at = place.and_then(|place| place.get(ShardId::new(0)));
        assert!(at < Some(published), "{at:?} of {published}");
    }
}
