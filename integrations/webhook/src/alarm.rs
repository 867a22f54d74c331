//! Decides when a fault of a service deserves an alert, and when that fault is over: pure.
//!
//! A fixed delay cannot do that for a crash loop. It hides a loop that is faster than the delay, and reports each round of a
//! slower loop. So repeated failures add up, and a recovery waits for longer than the service has recently stayed up.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Failures that are further apart than this are unrelated.
pub const MEMORY: Duration = Duration::from_secs(3600);

/// The most outages, and the most crashes, that are remembered. A further one replaces the oldest.
const MAX_REMEMBERED: usize = 64;

/// So many crashes, or so many outages, are a loop. An outage is weaker evidence, because every start is one.
const CRASHES_OF_A_LOOP: usize = 2;
const OUTAGES_OF_A_LOOP: usize = 3;

/// The number of a loop's latest rounds from which its period is estimated.
const RECENT_ROUNDS: usize = 4;

/// A service that crashes so soon after its start is expected to do that again.
const SHORT_UPTIME: Duration = Duration::from_secs(600);

/// After a crash, a recovery waits for at least this multiple of the delay.
const DELAYS_AFTER_CRASH: u32 = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    Raised,
    /// It is too early for an alert, and also for a recovery.
    Undecided,
    Clear,
}

/// The recent past of one kind of fault of one service.
pub struct Alarm {
    delay: Duration,
    failing_since: Option<Instant>,
    /// When the last outage ended, or when the service was first seen.
    up_since: Instant,
    outages: VecDeque<Failure>,
    crashes: VecDeque<Failure>,
    /// Whether a crash was seen as it happened. Crashes before this node's start have been reported already.
    has_new_crash: bool,
}

struct Failure {
    began: Instant,
    /// `None` until the service is well again.
    ended: Option<Instant>,
    /// How long the service had been well before.
    uptime: Duration,
}

impl Alarm {
    pub fn new(delay: Duration, now: Instant) -> Alarm {
        Alarm {
            delay,
            failing_since: None,
            up_since: now,
            outages: VecDeque::new(),
            crashes: VecDeque::new(),
            has_new_crash: false,
        }
    }

    /// Records the present state. The crashes that have led to it must be recorded first.
    pub fn observe(&mut self, is_failing: bool, now: Instant) {
        if is_failing && self.failing_since.is_none() {
            self.failing_since = Some(now);
            remember(&mut self.outages, now, now - self.up_since);
        } else if !is_failing && self.failing_since.is_some() {
            self.failing_since = None;
            self.up_since = now;
        }

        if !is_failing {
            for failure in self.outages.iter_mut().chain(&mut self.crashes) {
                failure.ended.get_or_insert(now);
            }
        }
    }

    pub fn record_crash(&mut self, now: Instant) {
        let uptime = match self.crashes.back().filter(|last| now - last.began <= MEMORY) {
            Some(last) => now - last.ended.unwrap_or(now),
            None => {
                let uptime = self.failing_since.unwrap_or(now) - self.up_since;
                if uptime <= SHORT_UPTIME { uptime } else { Duration::ZERO }
            }
        };

        remember(&mut self.crashes, now, uptime);
        self.has_new_crash = true;
    }

    /// Records a crash from before this node's start, so that a restart does not end the alert of a loop.
    pub fn recall_crash(&mut self, time: Instant) {
        self.record_crash(time);
        self.observe(false, time);
        self.has_new_crash = false;
    }

    /// Keeps the short outages of a rollout from adding up to a loop.
    pub fn excuse_outages(&mut self) {
        self.outages.clear();
    }

    pub fn verdict(&self, now: Instant) -> Verdict {
        let has_lasted = self.failing_since.is_some_and(|since| now >= since + self.delay);
        let is_settled = self.failing_since.is_none() && now >= self.up_since + self.delay;

        if has_lasted || self.keeps_crashing(now) || self.keeps_failing(now) {
            Verdict::Raised
        } else if is_settled && !self.may_crash_again(now) {
            Verdict::Clear
        } else {
            Verdict::Undecided
        }
    }

    /// Describes the loop, if there is one.
    pub fn repetition(&self, now: Instant) -> Option<String> {
        let (failures, noun) = if self.keeps_crashing(now) {
            (&self.crashes, "crashes")
        } else if self.keeps_failing(now) {
            (&self.outages, "outages")
        } else {
            return None;
        };

        let seconds = (now - failures.front()?.began).as_secs().max(1);
        Some(format!("{} {noun} in the last {seconds} s", failures.len()))
    }

    fn keeps_crashing(&self, now: Instant) -> bool {
        self.has_new_crash
            && self.crashes.len() >= CRASHES_OF_A_LOOP
            && now >= self.crashes[0].began + self.delay
            && self.may_crash_again(now)
    }

    fn may_crash_again(&self, now: Instant) -> bool {
        let Some(last) = self.crashes.back() else { return false };

        let longest = recent_uptimes(&self.crashes)[0];
        let probation = self.probation(longest).max(self.delay * DELAYS_AFTER_CRASH);
        last.ended.is_none_or(|ended| now < ended + probation)
    }

    fn keeps_failing(&self, now: Instant) -> bool {
        // Without a delay, the operator has asked for every outage.
        if self.outages.len() < OUTAGES_OF_A_LOOP || self.delay.is_zero() {
            return false;
        }

        // One long outage must not turn every later hiccup into an alert.
        let share =
            |outage: &Failure| (outage.ended.unwrap_or(now) - outage.began).min(self.delay / 2);
        let downtime: Duration = self.outages.iter().map(share).sum();
        if downtime < self.delay && self.outages.len() < MAX_REMEMBERED {
            return false;
        }

        // The longest uptime may be from before the loop.
        let second_longest = recent_uptimes(&self.outages)[1];
        self.failing_since.is_some() || now < self.up_since + self.probation(second_longest)
    }

    /// How long a service must stay well if it has failed after this uptime. The rounds of a loop vary in length.
    fn probation(&self, uptime: Duration) -> Duration {
        self.delay + uptime * 3 / 2
    }
}

fn remember(failures: &mut VecDeque<Failure>, began: Instant, uptime: Duration) {
    // A failure stays as long as the next one is near, so that even a slow loop reaches its count.
    if failures.back().is_some_and(|last| began - last.began > MEMORY) {
        failures.clear();
    }
    if failures.len() == MAX_REMEMBERED {
        failures.pop_front();
    }

    failures.push_back(Failure { began, ended: None, uptime });
}

/// The uptimes before the latest rounds, longest first. Instances that crash together count as one round.
fn recent_uptimes(failures: &VecDeque<Failure>) -> [Duration; RECENT_ROUNDS] {
    let mut latest = failures.iter().rev().map(|it| it.uptime).filter(|uptime| !uptime.is_zero());
    let mut uptimes = std::array::from_fn(|_| latest.next().unwrap_or_default());

    uptimes.sort_unstable_by(|one, other| other.cmp(one));
    uptimes
}

#[cfg(test)]
mod tests {
    use super::Verdict::{Clear, Raised, Undecided};
    use super::*;

    /// What is sent with a delay of 30 s for a service that is up and down for so many seconds 20 times, and then stays up.
    fn messages(up: u64, down: u64, at_each_end: fn(&mut Alarm, Instant)) -> Vec<Verdict> {
        let start = Instant::now();
        let mut alarm = Alarm::new(Duration::from_secs(30), start);
        let mut sent = Vec::new();

        let period = up + down;
        for second in 0..22 * period + 200 {
            let now = start + Duration::from_secs(second);
            let is_looping = second < 20 * period;
            if is_looping && second % period == up {
                at_each_end(&mut alarm, now);
            }
            alarm.observe(is_looping && second % period >= up, now);

            let verdict = alarm.verdict(now);
            if verdict != Undecided && verdict != *sent.last().unwrap_or(&Clear) {
                sent.push(verdict);
            }
        }
        sent
    }

    #[test]
    fn a_crash_loop_gives_one_alert_and_one_recovery_whatever_its_period() {
        for up in [0, 1, 10, 29, 31, 121, 600] {
            for down in [1, 10, 29, 31, 300] {
                assert_eq!(messages(up, down, Alarm::record_crash), [Raised, Clear], "{up} {down}");
            }
        }
        assert_eq!(messages(3500, 5, Alarm::record_crash), [Raised, Clear]);
    }

    #[test]
    fn short_outages_add_up_unless_they_are_planned() {
        for up in [1, 29, 31, 600] {
            for down in [2, 10, 29] {
                assert_eq!(messages(up, down, |_, _| ()), [Raised, Clear], "{up} {down}");
                assert_eq!(
                    messages(up, down, |alarm, _| alarm.excuse_outages()),
                    [],
                    "{up} {down}"
                );
            }
        }
    }

    #[test]
    fn a_loop_that_the_first_outage_does_not_foretell_is_recognised_soon() {
        assert_eq!(messages(900, 60, Alarm::record_crash), [Raised, Clear].repeat(2));
        assert_eq!(messages(60, 60, |_, _| ()), [Raised, Clear].repeat(3));
    }

    #[test]
    fn crashes_before_a_restart_neither_raise_nor_end_an_alert() {
        let start = Instant::now();
        let at = |second| start + Duration::from_secs(second);
        let mut alarm = Alarm::new(Duration::from_secs(30), at(310));

        alarm.recall_crash(at(0));
        alarm.recall_crash(at(300));

        assert_eq!([alarm.verdict(at(600)), alarm.verdict(at(900))], [Undecided, Clear]);
    }
}
