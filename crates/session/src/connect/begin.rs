//! Where a client is when it asks for events: by its own number, by what the log has of it, or by what this node knows besides.

use halley_shard::{Interest, Places, Received, Revision, ShardId, Subscribed};

use super::Connecting;
use crate::{Refused, limits::LAG_MAX, reading::Place, seats::way, sessions::Record};

/// Where a client is.
#[derive(Clone, Debug, Default)]
pub(crate) struct Begin {
    /// There is nothing up to here that it has not got; none where that is not known.
    pub(crate) from: Option<Places>,
    /// Its next answer ends no earlier.
    pub(crate) until: Option<Places>,
    /// How far a node must be to go on from there; nothing where any may.
    pub(crate) as_of: Places,
    /// The cut of its number.
    pub(crate) cut: u64,
    pub(crate) again: bool,
    /// The log knows that, or it was given nothing.
    pub(crate) is_settled: bool,
    /// When the request came whose answer it had last, if it confirms nothing.
    pub(super) after: Received,
}

impl Begin {
    /// There was nothing for the client up to `place`.
    pub(crate) fn move_on(&mut self, place: &Place) {
        for places in [&mut self.from, &mut self.until].into_iter().flatten() {
            for (at, place) in places.iter_mut().zip(&place.each) {
                *at = place.unwrap_or_default().max(*at);
            }
        }
    }
}

impl Connecting {
    /// Behind what the log has to remember where a client is that confirms; nothing where it knows that already.
    pub(crate) fn forgets(&self, record: &Record) -> Option<Received> {
        let shown = self.shown.as_ref()?;
        let given = record.session.as_deref()?.given.as_ref();
        let is_known = given.is_some_and(|given| given.to == shown.places);
        (!is_known).then(|| given.map(|given| given.received).unwrap_or_default())
    }

    /// Where the client is.
    ///
    /// # Errors
    /// As [`Self::confirmed`].
    pub(crate) fn begin(&mut self, record: &Record) -> Result<Begin, Refused> {
        if self.asked.name.habits.acks {
            return Ok(match &self.shown {
                Some(shown) => Begin {
                    from: Some(shown.places.clone()),
                    until: Some(shown.places.clone()),
                    cut: shown.cut,
                    ..Begin::default()
                },
                // Of a number that is forgotten, by it or here, everything is told again from where it was last known to be: rather
                // that than nothing of what is gone.
                None => {
                    let noted = record.session.as_deref().and_then(|one| one.given.as_ref());
                    let known = noted.into_iter().chain(self.seated.was.as_deref());
                    let last = known.max_by_key(|given| way(given));
                    let from = last.map(|given| given.to.clone());
                    Begin {
                        until: from.clone(),
                        from,
                        again: self.asked.shown != 0,
                        ..Begin::default()
                    }
                }
            });
        }
        if self.is_numbered() {
            return Ok(self.begin_numbered(record));
        }
        let confirmed = self.confirmed(record)?;
        let quiet = self.quiet_since(record.last_given().unwrap_or_default());
        let Some(given) = record.given() else {
            return Ok(Begin {
                until: quiet.clone(),
                from: quiet,
                ..Begin::default()
            });
        };
        // What an older request was given since this one came, this one does not confirm.
        let is_later = given.received != confirmed;
        let again = self.is_same(given) || is_later || self.follows_a_failure(record);
        let is_settled = given.from == given.to;
        let to = quiet.filter(|_| !again);
        let to = to.unwrap_or_else(|| given.to.clone());
        Ok(Begin {
            is_settled,
            until: Some(to.clone()),
            from: Some(if again { given.from.clone() } else { to }),
            again,
            after: given.received,
            ..Begin::default()
        })
    }

    /// Up to where nothing followed the batch for the request `received` then, if this node knows that.
    pub(super) fn quiet_since(&self, received: Received) -> Option<Places> {
        let was = self.seated.was.as_deref();
        let was = was.filter(|was| was.received == received && !self.does_not_wait());
        was.map(|was| was.to.clone())
    }

    pub(super) fn does_not_wait(&self) -> bool {
        self.asked.is_alone && self.asked.wait.is_zero()
    }

    /// Whether the answer before this request did not arrive, of a client that keeps requests open otherwise.
    fn follows_a_failure(&self, record: &Record) -> bool {
        let holds = record.session.as_ref().is_some_and(|session| session.holds);
        holds && self.does_not_wait()
    }

    /// Whether its client reads a pattern and has come past a channel that is gone, on its way from where the log has it to `place`. Another
    /// node would begin there, and tell it of a gap, as nobody knows that channel's name any more.
    pub(super) fn has_passed_erased(&self, record: &Record, place: &Place) -> bool {
        let Some(session) = record.session.as_deref() else {
            return false;
        };
        let noted = session.given.as_ref().map_or(&[][..], |given| &given.to);
        let has_passed = |pattern: &Subscribed| {
            (0..).zip(&place.each).any(|(shard, at)| {
                let of = |places: &[Revision]| places.get(usize::from(shard)).copied();
                let erased = Some(self.sessions.hub().erased(ShardId::new(shard)));
                of(noted).max(of(&pattern.starts)) < erased && erased <= *at
            })
        };
        let is_pattern = |one: &&Subscribed| matches!(one.interest, Interest::Pattern(_));
        let mut patterns = session.subscriptions.iter().filter(is_pattern);
        patterns.any(has_passed)
    }
}

/// Whether so much lies between where the log has a client and where it is that reading it again would take long. Before its first
/// batch the log has it where the last of its subscriptions began.
pub(super) fn is_far(record: &Record, place: &Place) -> bool {
    let Some(session) = record.session.as_deref() else {
        return false;
    };
    let noted = session.given.as_ref().map(|given| &given.to);
    let noted = noted.filter(|places| !places.is_empty());
    let starts = session.subscriptions.iter().map(|one| &one.starts);
    let from = |shard: usize| match noted {
        Some(noted) => noted.get(shard),
        None => starts.clone().filter_map(|all| all.get(shard)).max(),
    };
    let is_far = |(shard, at): (usize, &Option<Revision>)| {
        let both = at.zip(from(shard));
        both.is_some_and(|(at, from)| at.get().saturating_sub(from.get()) > LAG_MAX)
    };
    place.each.iter().enumerate().any(is_far)
}
