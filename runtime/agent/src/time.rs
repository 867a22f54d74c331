//! The agent's clocks: a monotonic one for timers, and wall-clock time for values that are kept
//! across restarts.

use std::ops::Add;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// A point in monotonic time, as the time since the agent started.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Moment(pub Duration);

impl Moment {
    /// Time since `earlier`; zero if that is in the future.
    pub fn since(self, earlier: Moment) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

impl Add<Duration> for Moment {
    type Output = Moment;

    fn add(self, delay: Duration) -> Moment {
        Moment(self.0.saturating_add(delay))
    }
}

/// Wall-clock time in milliseconds since 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct WallTime(pub u64);

impl WallTime {
    /// The current time.
    pub fn now() -> WallTime {
        WallTime::of(SystemTime::now())
    }

    /// A time of the system's clock.
    pub fn of(time: SystemTime) -> WallTime {
        let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
        WallTime(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
    }

    /// Time until `then`; `None` if that is not in the future.
    pub fn until(self, then: WallTime) -> Option<Duration> {
        then.0.checked_sub(self.0).filter(|ms| *ms > 0).map(Duration::from_millis)
    }
}

impl Add<Duration> for WallTime {
    type Output = WallTime;

    fn add(self, delay: Duration) -> WallTime {
        let ms = u64::try_from(delay.as_millis()).unwrap_or(u64::MAX);
        WallTime(self.0.saturating_add(ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_until_a_past_moment_is_none() {
        let now = WallTime(1_000);
        assert_eq!(now.until(now + Duration::from_secs(1)), Some(Duration::from_secs(1)));
        assert_eq!(now.until(now), None);
        assert_eq!(now.until(WallTime(1)), None);
    }
}
