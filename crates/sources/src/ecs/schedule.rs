//! Decides when ECS is read, and how much of it.
//!
//! | | without events | while events arrive |
//! |---|---|---|
//! | the list of tasks | `interval` | `push_interval` |
//! | all their descriptions | each time | each tenth time |
//! | the services | `services_interval` | five times as seldom |
//!
//! With more than [`FULL_SPEED_TASKS`], the times for tasks grow in proportion, so that the rate of calls does not.

use super::settings::Intervals;
use std::time::Duration;

/// The most tasks that are read at the configured interval.
const FULL_SPEED_TASKS: usize = 5_000;
/// While events arrive, each poll with this number describes all tasks, since events about health can be lost too.
const FULL_POLL_EVERY: u32 = 10;
const SERVICES_FACTOR: u32 = 5;
/// How long events count as arriving after the last message or empty response of the queue.
const PUSH_LASTS: Duration = Duration::from_secs(300);

/// The times of the last reads, on a monotonic clock.
#[derive(Debug)]
pub struct Schedule {
    intervals: Intervals,
    /// When the last poll began, unless it failed.
    tasks_at: Option<Duration>,
    services_at: Option<Duration>,
    polls_since_full: u32,
    pushed_at: Option<Duration>,
}

/// What a poll reads beside the list of tasks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Poll {
    /// When it begins.
    pub at: Duration,
    pub has_services: bool,
    /// Whether all tasks are described, or only those that are new or changing.
    pub is_full: bool,
}

impl Schedule {
    /// Nothing was read yet.
    pub fn new(intervals: Intervals) -> Schedule {
        Schedule {
            intervals,
            tasks_at: None,
            services_at: None,
            polls_since_full: 0,
            pushed_at: None,
        }
    }

    /// Records that the way of events works.
    pub fn push_works(&mut self, now: Duration) {
        self.pushed_at = Some(now);
    }

    /// Records that the queue cannot be read.
    pub fn push_fails(&mut self) {
        self.pushed_at = None;
    }

    /// The time from one call of [`Schedule::due`] to the next, with this number of tasks.
    pub fn tick(&self, tasks: usize) -> Duration {
        stretched(self.intervals.tasks, tasks)
    }

    /// The poll that is due now, if any.
    pub fn due(&self, now: Duration, tasks: usize) -> Option<Poll> {
        let has_push = self.pushed_at.is_some_and(|at| now.saturating_sub(at) < PUSH_LASTS);
        // Ticks are never exact, and one that comes a little early must not be skipped.
        let slack = self.tick(tasks) / 2;
        let is_over =
            |since: Option<Duration>, every| since.is_none_or(|at| now + slack >= at + every);
        if has_push && !is_over(self.tasks_at, stretched(self.intervals.tasks_with_push, tasks)) {
            return None;
        }
        let factor = if has_push { SERVICES_FACTOR } else { 1 };
        Some(Poll {
            at: now,
            has_services: is_over(self.services_at, self.intervals.services * factor),
            is_full: !has_push || self.polls_since_full + 1 >= FULL_POLL_EVERY,
        })
    }

    /// Records a poll. If its tasks or services could not be read, the next tick repeats that.
    pub fn done(&mut self, poll: Poll, is_complete: bool) {
        self.tasks_at = is_complete.then_some(poll.at);
        if is_complete {
            self.polls_since_full = if poll.is_full { 0 } else { self.polls_since_full + 1 };
        }
        if is_complete && poll.has_services {
            self.services_at = Some(poll.at);
        }
    }
}

fn stretched(interval: Duration, tasks: usize) -> Duration {
    interval.mul_f64((tasks as f64 / FULL_SPEED_TASKS as f64).max(1.0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ecs::settings::tests::read;

    const MINUTE: Duration = Duration::from_secs(60);

    /// The calls in the ten minutes after the first poll, for 100 services with the default intervals.
    fn calls(tasks: usize, has_push: bool) -> usize {
        let mut schedule = Schedule::new(read("").0.intervals);
        let (mut now, mut calls) = (Duration::ZERO, 0);
        while now <= MINUTE * 10 {
            if has_push {
                schedule.push_works(now);
            }
            if let Some(poll) = schedule.due(now, tasks) {
                schedule.done(poll, true);
                let pages = tasks.div_ceil(100) * if poll.is_full { 2 } else { 1 };
                calls +=
                    if now.is_zero() { 0 } else { pages + 11 * usize::from(poll.has_services) };
            }
            now += schedule.tick(tasks);
        }
        calls
    }

    #[test]
    fn t12_the_calls_of_ten_minutes_stay_within_their_limits() {
        assert_eq!(calls(5_000, false), 60 * 100 + 10 * 11);
        assert_eq!(calls(10_000, false), calls(5_000, false));
        assert_eq!(calls(5_000, true), 10 * 50 + 50 + 2 * 11);
    }

    #[test]
    fn polls_are_frequent_again_when_events_end_or_a_poll_fails() {
        let mut schedule = Schedule::new(read("").0.intervals);
        let soon = Duration::from_secs(10);
        schedule.push_works(Duration::ZERO);
        let first = schedule.due(Duration::ZERO, 1).unwrap();
        schedule.done(first, false);
        assert!(schedule.due(soon, 1).unwrap().has_services);
        schedule.done(first, true);
        assert_eq!(schedule.due(soon, 1), None);
        assert!(!schedule.due(MINUTE, 1).unwrap().is_full);
        assert!(schedule.due(PUSH_LASTS, 1).unwrap().is_full);
        schedule.push_fails();
        assert_eq!(
            schedule.due(soon, 1),
            Some(Poll { at: soon, has_services: false, is_full: true })
        );
    }
}
