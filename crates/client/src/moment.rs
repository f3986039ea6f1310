//! When a publish was sent, and whether the cluster still remembers it.

use std::time::Duration;

use halley_env::Clock;

/// For how long a publish may be sent again after an attempt that may have stored it. The cluster remembers keys and numbers
/// for ten minutes; whoever comes later would store it twice.
pub(crate) const REMEMBERED: Duration = Duration::from_secs(9 * 60);

/// By both clocks: the monotonic one stands still while a machine sleeps, and the time of day may be set back.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Moment {
    pub(crate) monotonic: Duration,
    wall_ms: u64,
}

impl Moment {
    pub(crate) fn now(clock: &dyn Clock) -> Self {
        Self {
            monotonic: clock.monotonic(),
            wall_ms: clock.wall_ms(),
        }
    }

    /// How much longer what was sent at this moment may be sent again.
    pub(crate) fn remembered_for(self, clock: &dyn Clock) -> Duration {
        let awake = clock.monotonic().saturating_sub(self.monotonic);
        let wall = Duration::from_millis(clock.wall_ms().saturating_sub(self.wall_ms));
        REMEMBERED.saturating_sub(awake.max(wall))
    }
}
