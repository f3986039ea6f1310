//! Rights of a request that is answered within a time. What the hook takes counts as a part of that time.
//!
//! Invariant: a request that is allowed has about a tenth of its time left, or more.

use std::time::Duration;

use halley_wire::{Code, Rejection};

use crate::access::Access;

/// One part in so many of a request's time is kept for its work.
const KEPT_PART: u32 = 10;

/// How long the rights of a request that has `time` are waited for.
pub(crate) fn for_rights(time: Duration) -> Duration {
    time.saturating_sub(time / KEPT_PART)
}

impl Access {
    /// What `asking` for the rights of a request comes to, and what is left then of the request's `time`.
    ///
    /// # Errors
    /// Those of `asking`; `overloaded` where it takes nine tenths of the time.
    pub async fn within<T>(
        &self,
        time: Duration,
        asking: impl Future<Output = Result<T, Rejection>>,
    ) -> Result<(T, Duration), Rejection> {
        let began = self.now();
        let allowed = self.at_most(for_rights(time), asking).await?;
        Ok((allowed, self.left_of(time, began)))
    }

    /// What `asking` comes to, unless it has to `wait` longer.
    pub(crate) async fn at_most<T>(
        &self,
        wait: Duration,
        asking: impl Future<Output = Result<T, Rejection>>,
    ) -> Result<T, Rejection> {
        // Most rights are known at once, and need no timer.
        let over = async {
            match self.env() {
                Some(env) => env.clock.sleep(wait).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            answer = asking => answer,
            () = over => {
                let ms = wait.as_millis();
                let detail = format!("nobody has said whether this is allowed in the {ms} ms that its request had for that");
                Err(Rejection::new(Code::Overloaded, detail))
            }
        }
    }

    /// What is left now of a `time` that `began` then.
    pub(crate) fn left_of(&self, time: Duration, began: Duration) -> Duration {
        time.saturating_sub(self.now().saturating_sub(began))
    }
}
