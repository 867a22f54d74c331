//! Time in which this process ran.
//!
//! A process that is stopped or gets no CPU for seconds finds all its timers expired, before it has read the responses
//! that arrived meanwhile. It must not conclude that others are dead. So the time beyond a tolerance does not count, and
//! all time limits move by it.

use super::Time;
use std::time::Duration;

/// How late a timer may be handled before the delay counts as a stall.
const TOLERANCE: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub(super) struct Clock {
    /// The last time that the shell gave.
    real: Time,
    /// The part of it in which this process ran.
    awake: Time,
}

impl Clock {
    /// The time for all time limits.
    pub(super) fn now(&self) -> Time {
        self.awake
    }

    /// The last time that the shell gave, which includes stalls.
    pub(super) fn last_real(&self) -> Time {
        self.real
    }

    /// Sets the time. `due` is when the next timer was to be handled. Returns whether the process has stalled.
    pub(super) fn advance(&mut self, real: Time, due: Option<Time>) -> bool {
        let passed = real.saturating_sub(self.real);
        let expected = match due {
            Some(due) => due.saturating_sub(self.awake) + TOLERANCE,
            None => passed,
        };
        self.real = self.real.max(real);
        self.awake += passed.min(expected);
        passed > expected
    }

    /// The shell's time at which it is `awake`, if there is no stall.
    pub(super) fn real(&self, awake: Time) -> Time {
        self.real + awake.saturating_sub(self.awake)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_does_not_count() {
        let ms = Duration::from_millis;
        let mut clock = Clock::default();
        assert!(!clock.advance(ms(100), Some(ms(200))));
        assert!(!clock.advance(ms(300), Some(ms(200))), "a little late");
        assert_eq!(clock.now(), ms(300));
        assert!(clock.advance(ms(60_000), Some(ms(400))));
        assert_eq!(clock.now(), ms(650));
        assert_eq!(clock.real(ms(700)), ms(60_050));
        assert!(!clock.advance(ms(70_000), None), "nothing was due");
    }
}
