//! When the suppression of one instance begins and ends: a count of failures in a sliding window.
//!
//! | state | event | next state |
//! |---|---|---|
//! | counting | a failure that is the `failures`th within `window` | suppressed |
//! | suppressed | up for `stable_time` without interruption | counting, from zero |
//! | suppressed | `max_time` has passed | counting, from zero |
//! | either | an operator releases it | counting, from zero |
//!
//! All times are those of the log, so every leader computes the same from the same events.

use super::Settings;
use model::Timestamp;
use model::damping::Suppression;
use std::collections::VecDeque;
use std::time::Duration;

/// What happened to an instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Event {
    /// It went down, and that counts.
    Failed,
    /// It went down for a reason that does not count.
    Left,
    /// It came up.
    Recovered,
    /// An operator removed the check that withheld it.
    Released,
    /// A leader wrote that check.
    Marked,
}

/// The recent failures of an instance.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Flaps {
    /// Those within the window, the oldest first; fewer than `failures`, and none during a suppression.
    recent: VecDeque<Timestamp>,
    pub suppression: Option<Suppression>,
}

impl Settings {
    /// When it ends unless the instance changes.
    pub(super) fn end(&self, of: &Suppression) -> Timestamp {
        let latest = self.latest(of);
        of.up_since.map_or(latest, |since| after(since, self.stable_time).min(latest))
    }

    /// When it ends in any case.
    pub(super) fn latest(&self, of: &Suppression) -> Timestamp {
        after(of.began, self.max_time)
    }
}

impl Flaps {
    /// Those of an instance that an earlier leader has suppressed.
    pub fn suppressed(suppression: Option<Suppression>) -> Flaps {
        Flaps { recent: VecDeque::new(), suppression }
    }

    /// Records an event. Times must not decrease.
    pub fn observe(&mut self, event: Event, time: Timestamp, settings: &Settings) {
        self.expire(time, settings);
        match (event, &mut self.suppression) {
            (Event::Released, _) => *self = Flaps::default(),
            (Event::Failed, None) => self.count(time, settings),
            (Event::Failed, Some(suppression)) => {
                suppression.failures = suppression.failures.saturating_add(1);
                suppression.up_since = None;
            }
            (Event::Left, Some(suppression)) => suppression.up_since = None,
            (Event::Recovered, Some(suppression)) => {
                suppression.up_since.get_or_insert(time);
            }
            (Event::Left | Event::Recovered, None) | (Event::Marked, _) => {}
        }
    }

    fn count(&mut self, time: Timestamp, settings: &Settings) {
        self.recent.push_back(time);
        if self.recent.len() >= settings.failures as usize {
            let failures = settings.failures;
            let first = self.recent[0];
            let suppression = Suppression { failures, first, began: time, up_since: None };
            *self = Flaps::suppressed(Some(suppression));
        }
    }

    /// Forgets the failures that no longer count, and a suppression that has ended.
    pub fn expire(&mut self, now: Timestamp, settings: &Settings) {
        self.recent.retain(|time| now < after(*time, settings.window));
        self.suppression.take_if(|suppression| settings.end(suppression) <= now);
    }

    /// When nothing is left of them unless the instance changes; `None` if nothing is left now.
    pub fn end(&self, settings: &Settings) -> Option<Timestamp> {
        let counted = self.recent.back().map(|last| after(*last, settings.window));
        self.suppression.map(|suppression| settings.end(&suppression)).or(counted)
    }
}

/// The time `delay` later.
pub(super) fn after(time: Timestamp, delay: Duration) -> Timestamp {
    Timestamp(time.0.saturating_add(u64::try_from(delay.as_millis()).unwrap_or(u64::MAX)))
}

#[cfg(test)]
mod tests {
    use super::Event::{Failed, Left, Recovered, Released};
    use super::*;

    /// With the default settings: the number of failures and the end of the suppression at `now`, all in seconds.
    #[track_caller]
    fn check(events: &[(u64, Event)], now: u64, expected: Option<(u32, u64)>) {
        let mut flaps = Flaps::default();
        let settings = Settings::OFF;
        for (second, event) in events {
            flaps.observe(*event, Timestamp(second * 1_000), &settings);
        }
        flaps.expire(Timestamp(now * 1_000), &settings);
        let found = flaps.suppression.map(|it| (it.failures, settings.end(&it).0 / 1_000));
        assert_eq!(found, expected);
    }

    /// Three failures, the last at 20 s, and these events.
    fn flapped(more: &[(u64, Event)]) -> Vec<(u64, Event)> {
        [&[(0, Failed), (10, Failed), (20, Failed)], more].concat()
    }

    #[test]
    fn three_failures_within_the_window_begin_a_suppression() {
        check(&[(0, Failed), (10, Failed)], 10, None);
        check(&flapped(&[]), 20, Some((3, 1_820)));
        check(&[(0, Failed), (10, Failed), (299, Failed)], 299, Some((3, 2_099)));
        check(&[(0, Failed), (10, Failed), (300, Failed)], 300, None);
        check(&[(0, Failed), (10, Failed), (300, Failed), (309, Failed)], 309, Some((3, 2_109)));
        check(&[(0, Failed), (10, Left), (20, Failed), (30, Recovered)], 30, None);
    }

    #[test]
    fn it_ends_when_the_instance_has_been_up_without_interruption() {
        check(&flapped(&[(30, Recovered)]), 149, Some((3, 150)));
        check(&flapped(&[(30, Recovered)]), 150, None);
        check(&flapped(&[(30, Recovered), (90, Recovered)]), 90, Some((3, 150)));
        check(&flapped(&[(30, Recovered), (149, Failed), (160, Recovered)]), 160, Some((4, 280)));
        check(&flapped(&[(30, Recovered), (149, Left), (160, Recovered)]), 160, Some((3, 280)));
        check(&flapped(&[]), 1_000, Some((3, 1_820)));
    }

    #[test]
    fn it_ends_after_the_longest_time_in_any_case() {
        check(&flapped(&[(1_800, Recovered)]), 1_819, Some((3, 1_820)));
        check(&flapped(&[(1_800, Recovered)]), 1_820, None);
        check(&flapped(&[]), 1_820, None);
    }

    #[test]
    fn the_count_begins_at_zero_after_its_end() {
        check(&flapped(&[(30, Recovered), (150, Failed), (151, Failed)]), 151, None);
        check(&flapped(&[(21, Released), (22, Failed), (23, Failed)]), 23, None);
        let again = [(21, Released), (22, Failed), (23, Failed), (24, Failed)];
        check(&flapped(&again), 24, Some((3, 1_824)));
    }
}
