//! Events that Bayeux's clients publish.

use halley_auth::Who;
use halley_session::Name;
use halley_wire::{
    bayeux::{Message, Publishes, Refusal, Told, lacks_room_for_key},
    publish::PublishForm,
};

use super::{Exchange, Wrong, caller_of};
use crate::endpoint::publish;

impl Exchange {
    pub(super) async fn publish(&self, message: &Message) -> Result<Told, Wrong> {
        let (who, name) = self.publisher_of(message).await?;
        if message.is_for_a_service() {
            return Ok(Told::default());
        }
        self.publishes.clone()?;
        let form = message.form(name.id, name.habits.repeats)?;
        let stored = publish::stored(&self.front, &who, form.clone()).await?;
        match stored.outcome {
            Err(rejection) if form.key.is_some() && lacks_room_for_key(&rejection) => {
                let (key, producer) = (None, None);
                let form = PublishForm {
                    key,
                    producer,
                    ..form
                };
                publish::stored(&self.front, &who, form).await?.outcome?
            }
            outcome => outcome?,
        };
        Ok(Told::default())
    }

    /// Publishes several at once, all of one session; what became of each. Nothing where each has to be tried by itself.
    pub(super) async fn publish_all(
        &self,
        messages: &[Message],
    ) -> Option<Vec<Result<Told, Wrong>>> {
        self.publishes.as_ref().ok()?;
        let (who, name) = self.publisher_of(&messages[0]).await.ok()?;
        let forms = messages.iter().filter(|one| !one.is_for_a_service());
        let forms: Vec<_> = forms
            .map(|one| one.form(name.id, name.habits.repeats))
            .collect();
        // Each message stands for itself: one that may not be published holds up none behind it, as those of no channel.
        let publish = |forms: Vec<_>| {
            let alone = forms.into_iter().map(|form| (String::new(), form));
            publish::stored_all(&self.front, &who, alone.collect())
        };
        let mut publishes = Publishes::new(forms.clone(), publish(forms).await.ok()?);
        while let Some(again) = publishes.again() {
            publishes.note(publish(again).await.into_iter().flatten());
        }
        let mut outcomes = publishes.outcomes();
        let told = messages.iter().map(|message| {
            if !message.is_for_a_service() {
                outcomes.next().expect("one for each that is stored")?;
            }
            Ok(Told::default())
        });
        Some(told.collect())
    }

    /// Who publishes, and in which session.
    async fn publisher_of(&self, message: &Message) -> Result<(Who, Name), Wrong> {
        let (mut who, name) = self.name_of(message).await?;
        let sessions = self.front.sessions();
        if !self.front.access().is_open() {
            let told = sessions.publisher(&name).await?;
            let shown = self.shown(message)?;
            who.caller = match caller_of(&self.front, &name, &told, &shown).await {
                // It has just ended, and keeps no later token.
                Err(Wrong(Refusal::Session)) => shown,
                caller => caller?,
            };
        } else if !sessions.may_publish(&name).await && !name.habits.repeats {
            // Faye's client keeps what it could not send, however long it was away, under the name that it had.
            return Err(Refusal::Session.into());
        }
        Ok((who, name))
    }
}
