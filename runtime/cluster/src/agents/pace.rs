//! Admits new agents at a steady rate, so that thousands of them arriving at once do not starve the Raft log.

use algorithms::sync::lock;
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::Instant;

/// The time between two agents, after the first [`BURST`].
const INTERVAL: Duration = Duration::from_millis(1);
const BURST: u32 = 100;

/// The longest wait, which is shorter than the time limit of the request.
const MAX_WAIT: Duration = Duration::from_secs(20);

/// A rate limiter. It stores the last time of admission that it has handed out.
#[derive(Default)]
pub(super) struct Pace(Mutex<Option<Instant>>);

impl Pace {
    /// Reserves the time at which the next agent is admitted, which may be in the past. Returns `None` if the agent
    /// would wait longer than `MAX_WAIT`.
    pub fn turn(&self, now: Instant) -> Option<Instant> {
        let mut last = lock(&self.0);

        // Turns that nobody has used stay available for a while, which allows the burst.
        let earliest = now.checked_sub(INTERVAL * BURST).unwrap_or(now);
        let turn = last.map_or(earliest, |last| last.max(earliest)) + INTERVAL;
        if turn > now + MAX_WAIT {
            return None;
        }

        *last = Some(turn);
        Some(turn)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_agents_do_not_wait_and_very_many_are_refused() {
        let pace = Pace::default();
        let now = Instant::now() + MAX_WAIT;
        let turns: Vec<_> = std::iter::from_fn(|| pace.turn(now)).collect();
        assert_eq!(turns.iter().filter(|turn| **turn <= now).count(), 100);
        assert_eq!(
            turns.iter().filter(|turn| **turn <= now + Duration::from_secs(1)).count(),
            1100
        );
        assert_eq!(turns.len(), 20_100);
        assert!(pace.turn(now + 2 * MAX_WAIT) < Some(now + 2 * MAX_WAIT));
    }
}
