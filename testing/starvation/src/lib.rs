//! Notices when the machine is too busy for the product to keep its timers.
//!
//! A probe sleeps, works a little, and measures how much longer that took than on an idle machine. The test runner and the
//! bad days both use it. The crate has no dependencies, because `cargo xtask` waits for its build.

use std::fmt;
use std::ops::Range;
use std::sync::mpsc::{self, TryRecvError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant, SystemTime};

/// One longer stall is starvation. Servers begin an election after one second of silence.
pub const LONGEST_STALL: Duration = Duration::from_secs(1);

/// Frequent longer stalls are starvation. `cluster.md`: "A round trip between servers must be shorter than a heartbeat."
pub const HEARTBEAT: Duration = Duration::from_millis(100);

/// The scheduler prefers a thread that has just slept, so the probe must also work for a while to feel the load.
const WORK: Duration = Duration::from_millis(5);

const PAUSE: Duration = Duration::from_millis(500);

/// If two readings of the clock are further apart, the thread did not run in between.
const PREEMPTION: Duration = Duration::from_micros(100);

/// Probes the machine for about half a second, and returns the stall: the time for which the probe was kept waiting.
pub fn probe() -> Duration {
    let began = Instant::now();
    std::thread::sleep(PAUSE);
    work();

    began.elapsed().saturating_sub(PAUSE + WORK)
}

fn work() {
    let mut worked = Duration::ZERO;
    let mut before = Instant::now();

    while worked < WORK {
        let now = Instant::now();
        if now - before < PREEMPTION {
            worked += now - before;
        }
        before = now;
    }
}

/// Whether so many stalls of a [`HEARTBEAT`] affect more than a quarter of the probes in this time.
pub fn are_frequent(stalls: usize, time: Duration) -> bool {
    PAUSE * stalls as u32 > time / 4
}

/// Probes the machine in the background until it is finished or dropped.
pub struct Watch {
    is_wanted: mpsc::Sender<()>,
    thread: JoinHandle<Record>,
}

impl Watch {
    /// Starts the first probe.
    pub fn start() -> Watch {
        let (is_wanted, wanted) = mpsc::channel();

        let thread = std::thread::spawn(move || {
            let mut record = Record::default();
            loop {
                let began = SystemTime::now();
                let stall = probe();
                record.add(began, stall);

                if wanted.try_recv() == Err(TryRecvError::Disconnected) {
                    return record;
                }
            }
        });
        Watch { is_wanted, thread }
    }

    /// Waits for the end of the current probe, so that the record covers all time until now.
    pub fn finish(self) -> Record {
        drop(self.is_wanted);
        self.thread.join().expect("a probe does not panic")
    }
}

/// The probes of a [`Watch`]. Their times are those of the wall clock, which the reports of other programs use too.
#[derive(Debug, Default)]
pub struct Record(Vec<Probe>);

#[derive(Debug)]
struct Probe {
    time: Range<SystemTime>,
    stall: Duration,
}

impl Record {
    fn add(&mut self, began: SystemTime, stall: Duration) {
        self.0.push(Probe { time: began..began + PAUSE + WORK + stall, stall });
    }

    /// Judges the probes that overlap this time.
    pub fn verdict(&self, time: &Range<SystemTime>) -> Verdict {
        let mut verdict = Verdict::default();

        for probe in &self.0 {
            if probe.time.start <= time.end && time.start <= probe.time.end {
                verdict.probes += 1;
                verdict.stalls += usize::from(probe.stall > HEARTBEAT);
                verdict.longest_stall = verdict.longest_stall.max(probe.stall);
            }
        }
        verdict
    }
}

/// Whether the machine was starved for a time. Its text is one line, with the evidence.
#[derive(Debug, Default)]
pub struct Verdict {
    probes: usize,
    /// How many probes waited for longer than a heartbeat.
    stalls: usize,
    longest_stall: Duration,
}

impl Verdict {
    fn is_starved(&self) -> bool {
        self.longest_stall > LONGEST_STALL || are_frequent(self.stalls, PAUSE * self.probes as u32)
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = if self.is_starved() { "starved" } else { "not starved" };
        let Verdict { probes, stalls, longest_stall } = self;

        write!(
            f,
            "The machine was {state}: {stalls} of {probes} probes waited over {} ms for a processor, the slowest {} ms.",
            HEARTBEAT.as_millis(),
            longest_stall.as_millis()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(second)
    }

    /// A record with a probe every two seconds.
    fn record(stalls_ms: &[u64]) -> Record {
        let mut record = Record::default();
        for (nth, stall) in (0..).zip(stalls_ms) {
            record.add(at(2 * nth), Duration::from_millis(*stall));
        }
        record
    }

    #[test]
    fn one_long_stall_or_many_short_ones_are_starvation() {
        for (stalls_ms, is_starved) in [
            ([100, 100, 100, 100], false),
            ([0, 1000, 0, 0], false),
            ([0, 1001, 0, 0], true),
            ([0, 101, 101, 0], true),
        ] {
            let verdict = record(&stalls_ms).verdict(&(at(0)..at(8)));
            assert_eq!(verdict.is_starved(), is_starved, "{stalls_ms:?}");
        }
    }

    #[test]
    fn only_the_probes_that_overlap_the_time_count() {
        let record = record(&[1200, 3, 7, 1200]);

        assert_eq!(
            record.verdict(&(at(2)..at(5))).to_string(),
            "The machine was not starved: 0 of 2 probes waited over 100 ms for a processor, the slowest 7 ms."
        );
        assert!(record.verdict(&(at(1)..at(1))).is_starved());
    }

    #[test]
    fn even_the_shortest_watch_has_a_probe() {
        let began = SystemTime::now();

        let record = Watch::start().finish();

        assert_ne!(record.verdict(&(began..SystemTime::now())).probes, 0);
    }
}
