//! A node keeps two times, and a single wrong clock in the cluster affects neither of them
//! (invariant 3).
//!
//! **The time of day** is the median of the servers' wall clocks (`agreement`, `comparison`). Tokens and certificates
//! are judged by it.
//!
//! **The time of the log** is what the leader gives its entries. It advances with the monotonic clock and is slewed
//! towards the time of day by at most one part in [`SLEW`]. So clocks that all jump forward by a day end no lock-delay
//! early, and ones that jump back extend none. It is never behind the time of the catalog. Otherwise the catalog would
//! take new writes for repeated ones whose outcome was dropped, and reject them.
//!
//! Decision 0038.

mod agreement;
pub(crate) mod comparison;

use agreement::{Agreement, Offset, TOLERANCE_MS};
use algorithms::sync::lock;
use consensus::planted::{self, Bug};
use model::Timestamp;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tokio::sync::watch;

/// The time of the log is adjusted by at most one second in this many.
const SLEW: u32 = 20;

/// How long a server that needs the time waits for the first comparison with the others.
pub(crate) const COMPARISON_WAIT: Duration = Duration::from_secs(2);

/// The clocks of the machine. The simulation has its own.
pub(crate) trait Time: Send + Sync {
    /// The wall clock's time since 1970; it may jump.
    fn wall(&self) -> Duration;

    /// The time since any fixed moment; it never decreases.
    fn monotonic(&self) -> Duration;
}

/// The clock of one node.
pub(crate) struct Clock {
    machine: Arc<dyn Time>,
    reading: Mutex<Reading>,
    /// The earliest and the latest time of day that the other clocks allow, as [`Offset`]s.
    earliest: AtomicI64,
    latest: AtomicI64,
    trust: watch::Sender<Trust>,
    /// On a client agent: whether the wall clock differed from the server's at the last response.
    is_wrong: watch::Sender<bool>,
}

/// How well the time of day is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Trust {
    /// Too few servers have responded since the start. The time of the log goes on from the catalog's.
    Unknown,
    /// The servers' clocks differ, and there is no majority for one time.
    Guessed,
    /// The time of day is reliable. From now on the time of the log is only slewed towards it, and
    /// no longer jumps to it.
    Settled,
}

/// The last time of the log that was returned, and when.
#[derive(Debug, Clone, Copy)]
struct Reading {
    time: Duration,
    read_at: Duration,
    /// The time of the newest view.
    catalog: Duration,
}

impl Clock {
    /// A clock that starts at the wall clock's time.
    pub fn new() -> Clock {
        Clock::reading(Arc::new(Machine { started: Instant::now() }))
    }

    /// A clock that reads the machine's time from this source.
    pub fn reading(machine: Arc<dyn Time>) -> Clock {
        let reading =
            Reading { time: machine.wall(), read_at: machine.monotonic(), catalog: Duration::ZERO };

        Clock {
            machine,
            is_wrong: watch::Sender::new(false),
            reading: reading.into(),
            earliest: Offset::MIN.into(),
            latest: Offset::MAX.into(),
            trust: watch::Sender::new(Trust::Settled),
        }
    }

    /// The time of the log. It is at least that of the newest view, and decreases only if that does.
    pub fn now(&self) -> Timestamp {
        timestamp(self.advanced().time)
    }

    /// The time of day.
    pub fn time_of_day(&self) -> Timestamp {
        timestamp(self.corrected(self.machine.monotonic()))
    }

    /// The time on this machine's wall clock.
    pub fn wall(&self) -> Timestamp {
        timestamp(self.machine.wall())
    }

    /// The time since a fixed moment.
    pub fn monotonic(&self) -> Duration {
        self.machine.monotonic()
    }

    /// Whether the time of day rests on enough clocks.
    pub fn is_known(&self) -> bool {
        *self.trust.borrow() != Trust::Unknown
    }

    /// Waits until the time of day rests on enough clocks.
    pub async fn known(&self) {
        // This cannot fail, because `self` owns the sender.
        let _ = self.trust.subscribe().wait_for(|trust| *trust != Trust::Unknown).await;
    }

    /// Keeps the time of the log from falling behind the catalog's time. Called before a view of
    /// the catalog is published.
    pub fn follow(&self, catalog: Timestamp) {
        let mut reading = self.advanced();
        let time = Duration::from_millis(catalog.0);
        let previous = std::mem::replace(&mut reading.catalog, time);

        if time < previous {
            // The catalog's time has been set back, so the time of the log must go back too.
            drop(reading);
            self.begin_again(catalog);
        } else if !planted::is(Bug::SlowClock) {
            reading.time = reading.time.max(time);
        }
    }

    /// Restarts the time of the log after an operator has set it: from the catalog's time, or from
    /// the time of day if that is known and later.
    pub fn begin_again(&self, catalog: Timestamp) {
        let mut reading = self.advanced();
        reading.catalog = Duration::from_millis(catalog.0);

        let day = self.is_known().then(|| self.corrected(reading.read_at));
        reading.time = reading.catalog.max(day.unwrap_or_default());
    }

    /// On a client agent: uses the median of its wall clock and these two times of its server from now on.
    pub fn follow_server(&self, time_of_day: Timestamp, log_time: Timestamp) {
        let one = self.offset(time_of_day);
        let other = self.offset(log_time);
        self.earliest.store(one.min(other), Relaxed);
        self.latest.store(one.max(other), Relaxed);

        let is_wrong = self.wall().0.abs_diff(self.time_of_day().0) >= TOLERANCE_MS;
        self.is_wrong
            .send_if_modified(|was_wrong| std::mem::replace(was_wrong, is_wrong) != is_wrong);
    }

    /// On a client agent: whether its wall clock is wrong, and the changes of that.
    pub fn is_wrong(&self) -> watch::Receiver<bool> {
        self.is_wrong.subscribe()
    }

    /// Stops relying on the wall clock until it has been compared with the other servers' clocks.
    fn doubt(&self) {
        self.trust.send_replace(Trust::Unknown);

        let mut reading = self.advanced();
        reading.time = reading.catalog;
    }

    /// Applies the result of a comparison with the other servers' clocks.
    fn agree(&self, Agreement { earliest, latest, is_certain }: Agreement) {
        self.earliest.store(earliest, Relaxed);
        self.latest.store(latest, Relaxed);

        if !self.is_settled() {
            let mut reading = self.advanced();
            reading.time = reading.time.max(self.corrected(reading.read_at));
            self.trust.send_replace(if is_certain { Trust::Settled } else { Trust::Guessed });
        }
    }

    fn is_settled(&self) -> bool {
        *self.trust.borrow() == Trust::Settled
    }

    /// By how many milliseconds `time` is ahead of the monotonic clock now.
    fn offset(&self, time: Timestamp) -> Offset {
        time.0.cast_signed().saturating_sub(milliseconds(self.machine.monotonic()))
    }

    /// The time of day: the wall clock or, if that is clearly outside the range that the other
    /// clocks allow, the nearest end of the range.
    fn corrected(&self, monotonic: Duration) -> Duration {
        let wall = self.machine.wall();
        let base = milliseconds(monotonic);
        let own = milliseconds(wall) - base;
        let allowed = own.max(self.earliest.load(Relaxed)).min(self.latest.load(Relaxed));

        if allowed.abs_diff(own) < TOLERANCE_MS {
            wall
        } else {
            Duration::from_millis(allowed.saturating_add(base).try_into().unwrap_or(0))
        }
    }

    /// Advances the time of the log to the present, slewing it towards the time of day. Returns it locked.
    fn advanced(&self) -> MutexGuard<'_, Reading> {
        let mut reading = lock(&self.reading);
        let now = self.machine.monotonic();

        let elapsed = now.saturating_sub(reading.read_at);
        let steady = reading.time + elapsed;
        let slew = elapsed / SLEW;
        // A wall clock that nobody has confirmed must not pull it ahead.
        let fastest = if self.is_known() { steady + slew } else { steady };

        reading.time = self.corrected(now).clamp(steady - slew, fastest);
        reading.read_at = now;
        reading
    }
}

fn timestamp(since_epoch: Duration) -> Timestamp {
    Timestamp(milliseconds(since_epoch).unsigned_abs())
}

fn milliseconds(time: Duration) -> i64 {
    time.as_millis().try_into().unwrap_or(i64::MAX)
}

/// The real clocks.
struct Machine {
    started: Instant,
}

impl Time for Machine {
    /// Zero if the clock is set to a year before 1970.
    fn wall(&self) -> Duration {
        SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
    }

    fn monotonic(&self) -> Duration {
        self.started.elapsed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 86_400_000;

    /// The wall clock and the monotonic one, in milliseconds.
    impl Time for Mutex<(u64, u64)> {
        fn wall(&self) -> Duration {
            Duration::from_millis(self.lock().unwrap().0)
        }

        fn monotonic(&self) -> Duration {
            Duration::from_millis(self.lock().unwrap().1)
        }
    }

    /// A clock that was started at day 10, and whose machine now has these times.
    fn later(wall: u64, elapsed: u64) -> Clock {
        let machine = Arc::new(Mutex::new((10 * DAY, 0)));
        let clock = Clock::reading(machine.clone());
        *machine.lock().unwrap() = (wall, elapsed);
        clock
    }

    #[test]
    fn a_jump_of_the_wall_clock_is_slewed() {
        assert_eq!(later(10 * DAY + 20_000, 20_000).now().0, 10 * DAY + 20_000);
        assert_eq!(later(11 * DAY, 20_000).now().0, 10 * DAY + 21_000);
        assert_eq!(later(9 * DAY, 20_000).now().0, 10 * DAY + 19_000);
        assert_eq!(later(9 * DAY, 0).now().0, 10 * DAY);
    }

    #[test]
    fn a_clock_is_never_behind_the_catalog_and_goes_back_with_it() {
        let clock = later(10 * DAY, 0);
        clock.follow(Timestamp(40 * DAY));
        assert_eq!(clock.now().0, 40 * DAY);
        clock.follow(Timestamp(10 * DAY - 5));
        assert_eq!(clock.now().0, 10 * DAY);
    }

    #[test]
    fn an_agent_corrects_its_clock_only_if_both_times_of_its_server_differ_from_it() {
        for (server, expected) in [([3, 3], 3), ([30, 30], 30), ([30, 10], 10), ([3, 10], 10)] {
            let clock = later(10 * DAY, 0);
            let [time_of_day, log_time] = server.map(|day| Timestamp(day * DAY));
            clock.follow_server(time_of_day, log_time);
            assert_eq!(clock.time_of_day().0, expected * DAY, "{server:?}");
        }
    }
}
