//! Sessions whose clients publish: that is a sign of life.
//!
//! Invariant: one that has ended may for [`PARTING_MS`] more. What its client published before it left may come behind that, and
//! from Faye's it does.

use halley_shard::Revision;

use crate::{
    Name, Refused, Sessions,
    limits::{GLANCE_TIME, PARTING_MS},
    sessions::{Kept, Record},
};

impl Sessions {
    /// Whose a session is that publishes.
    ///
    /// # Errors
    /// [`Refused`]
    pub async fn publisher(&self, name: &Name) -> Result<Vec<u8>, Refused> {
        let kept = self.kept(name.id)?;
        let record = self.read_record(&kept, name.id, Revision::ZERO).await?;
        let record = self.made_sure(&kept, name, record).await?;
        self.note_life(&kept, name, &record)?;
        Ok(record
            .session
            .map(|one| one.who.clone())
            .unwrap_or_default())
    }

    /// Whether a session may publish where it does not matter whose it is: unless this node soon finds that it is over.
    pub async fn may_publish(&self, name: &Name) -> bool {
        let looking = async {
            let kept = self.kept(name.id)?;
            if kept.seats.is_taken(name.id) {
                // Whoever waits here would have been told of its end.
                return Ok(());
            }
            let mut record = self.read_record(&kept, name.id, Revision::ZERO).await?;
            if self.is_old(name) {
                record = self.made_sure(&kept, name, record).await?;
            }
            self.note_life(&kept, name, &record)
        };
        tokio::select! {
            biased;
            looked = looking => looked != Err(Refused::Unknown),
            () = self.env().clock.sleep(GLANCE_TIME) => true,
        }
    }

    fn note_life(&self, kept: &Kept, name: &Name, record: &Record) -> Result<(), Refused> {
        match record.sign_of_life(self.own_age_ms(name)) {
            Ok(Some(change)) => kept.changes.tell(name.id, &change),
            Err(ended) if record.idle_ms >= PARTING_MS => return Err(ended),
            Ok(None) | Err(_) => {}
        }
        Ok(())
    }
}
