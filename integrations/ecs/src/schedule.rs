//! Decides how often the tasks of a cluster are read, and how many of them are described.
//!
//! Events may be lost, and there are none about health. So they save only the descriptions of running tasks without a
//! health check, which are then read at each `push_interval`.
//!
//! With more than [`FULL_SPEED_TASKS`], the times grow in proportion, so that the rate of calls does not.

use super::settings::Intervals;
use std::time::Duration;

/// The most tasks that are read at the configured interval.
const FULL_SPEED_TASKS: usize = 5_000;
/// How long events count as arriving after the last message or empty response of the queue.
const PUSH_LASTS: Duration = Duration::from_secs(300);

/// The intervals of a source. Times are those of a monotonic clock.
#[derive(Debug)]
pub struct Schedule {
    intervals: Intervals,
    pushed_at: Option<Duration>,
}

impl Schedule {
    /// No event has arrived yet.
    pub fn new(intervals: Intervals) -> Schedule {
        Schedule { intervals, pushed_at: None }
    }

    /// Records that the way of events works.
    pub fn push_works(&mut self, now: Duration) {
        self.pushed_at = Some(now);
    }

    /// Records that the queue cannot be read.
    pub fn push_fails(&mut self) {
        self.pushed_at = None;
    }

    /// The time from one poll to the next, with this number of tasks in all clusters.
    pub fn interval(&self, tasks: usize) -> Duration {
        stretched(self.intervals.tasks, tasks)
    }

    /// Whether a poll describes all tasks, if the last one that did began at `last`.
    pub fn is_full(&self, last: Duration, now: Duration, tasks: usize) -> bool {
        let has_push = self.pushed_at.is_some_and(|at| now.saturating_sub(at) < PUSH_LASTS);
        // Polls are never exact, and one that comes a little early must count.
        !has_push
            || now + self.interval(tasks) / 2
                >= last + stretched(self.intervals.tasks_with_push, tasks)
    }
}

fn stretched(interval: Duration, tasks: usize) -> Duration {
    interval.mul_f64((tasks as f64 / FULL_SPEED_TASKS as f64).max(1.0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::tests::read;

    /// The calls for tasks without health checks in ten minutes, in the first seconds of which events arrive.
    fn calls(tasks: usize, push_s: u64) -> usize {
        let mut schedule = Schedule::new(read("").0.intervals);
        let mut now = Duration::ZERO;
        let mut last = Duration::ZERO;
        let mut calls = 0;
        while now.as_secs() < 600 {
            if now.as_secs() < push_s {
                schedule.push_works(now);
            }
            now += schedule.interval(tasks);
            if schedule.is_full(last, now, tasks) {
                last = now;
            }
            calls += tasks.div_ceil(100) * if last == now { 2 } else { 1 };
        }
        calls
    }

    #[test]
    fn the_calls_of_ten_minutes_stay_within_their_limits() {
        assert_eq!(calls(5_000, 0), 60 * 100);
        assert_eq!(calls(10_000, 0), calls(5_000, 0));
        assert_eq!(calls(5_000, 600), 60 * 50 + 10 * 50);
        assert_eq!(calls(5_000, 1), 60 * 50 + 5 * 50 + 30 * 50);
    }
}
