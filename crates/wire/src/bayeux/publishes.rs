//! Events that clients publish, and which of several are published once more.
//!
//! Invariant: each message stands for itself: one that is refused for good, or whose number cannot be remembered, holds up none
//! behind it; and those of a channel keep their order.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
};

use halley_shard::SessionId;

use super::{Asked, Message, answers::passes};
use crate::{Code, Rejection, answer::ResultForm, publish::PublishForm};

/// How often what was left out behind a refusal is published again: each time one more of a channel may be refused.
const ROUNDS_MAX: usize = 8;

/// An event, or why its message has none.
type Form = Result<PublishForm, Rejection>;

/// Events that were published together, until it is known what became of each.
#[derive(Debug)]
pub struct Publishes {
    forms: Vec<Form>,
    stored: Vec<ResultForm>,
    /// The places of those that are published again just now.
    again: Vec<usize>,
    rounds: usize,
}

impl Message {
    /// What it publishes. A client that `repeats` sends again what has no answer, with the same number: that is its key.
    ///
    /// # Errors
    /// It has no data.
    pub fn form(&self, session: SessionId, repeats: bool) -> Form {
        let Asked::Publish { data: Some(data) } = &self.asked else {
            return Err(Rejection::new(Code::BodyInvalid, "the message has no data"));
        };
        let key = Some(self.id_text()).filter(|id| repeats && !id.is_empty());
        Ok(PublishForm {
            channel: self.channel.clone(),
            data: data.clone(),
            producer: key.map(|_| format!("bayeux {session:?}")),
            key: key.map(str::to_owned),
            ..PublishForm::default()
        })
    }
}

impl Publishes {
    /// These were published once, and that became of each.
    #[must_use]
    pub fn new(forms: Vec<Form>, stored: Vec<ResultForm>) -> Self {
        Self {
            forms,
            stored,
            again: Vec::new(),
            rounds: 0,
        }
    }

    /// Those that are to be published again now, if any are.
    pub fn again(&mut self) -> Option<Vec<Form>> {
        self.rounds += 1;
        if self.rounds > ROUNDS_MAX {
            return None;
        }
        self.again = crowded(&self.stored, &self.forms);
        for place in &self.again {
            if let Ok(form) = &mut self.forms[*place] {
                (form.key, form.producer) = (None, None);
            }
        }
        if self.again.is_empty() {
            self.again = left_out(&self.stored, &self.forms);
        }
        let forms = self.again.iter().map(|place| self.forms[*place].clone());
        (!self.again.is_empty()).then(|| forms.collect())
    }

    /// What became of those.
    pub fn note(&mut self, stored: impl IntoIterator<Item = ResultForm>) {
        for (place, stored) in take(&mut self.again).into_iter().zip(stored) {
            self.stored[place] = stored;
        }
    }

    /// What became of each in the end.
    pub fn outcomes(self) -> impl Iterator<Item = Result<(), Rejection>> {
        self.stored.into_iter().map(|one| one.outcome.map(drop))
    }
}

/// The places of those that were left out behind a refusal in the same channel that will not pass. Behind one that will, they
/// would come before it.
fn left_out(stored: &[ResultForm], forms: &[Form]) -> Vec<usize> {
    let mut channels = BTreeMap::new();
    let places = refused(stored, forms).filter(|(_, form, rejection)| {
        let is_left_out = rejection.code == Code::Aborted;
        let last = channels.entry(&form.channel).or_insert(true);
        if !is_left_out {
            *last &= !passes(rejection);
        }
        is_left_out && *last
    });
    places.map(|(place, ..)| place).collect()
}

/// Whether an event was refused because its shard has no room for its key, which therefore is not there. After any other overload it
/// may have been stored before, and only its key would tell.
#[must_use]
pub fn lacks_room_for_key(rejection: &Rejection) -> bool {
    rejection.code == Code::Overloaded && rejection.detail.contains("idempotency keys")
}

/// The places of those that there is no room for to remember their numbers, and of what was left out behind them in
/// the same channel.
fn crowded(stored: &[ResultForm], forms: &[Form]) -> Vec<usize> {
    let mut channels = BTreeSet::new();
    let places = refused(stored, forms).filter(|(_, form, rejection)| match rejection.code {
        _ if form.key.is_none() => false,
        _ if lacks_room_for_key(rejection) => {
            channels.insert(&form.channel);
            true
        }
        Code::Aborted => channels.contains(&form.channel),
        _ => false,
    });
    places.map(|(place, ..)| place).collect()
}

/// What was to be published and is not stored: its place, and why not.
fn refused<'a>(
    stored: &'a [ResultForm],
    forms: &'a [Form],
) -> impl Iterator<Item = (usize, &'a PublishForm, &'a Rejection)> {
    let each = stored.iter().zip(forms).enumerate();
    each.filter_map(|(place, (stored, form))| {
        Some((place, form.as_ref().ok()?, stored.outcome.as_ref().err()?))
    })
}

#[cfg(test)]
mod tests;
