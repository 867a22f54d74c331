//! Notices when the machine is too busy for the product to keep its bounds.

use std::time::{Duration, Instant};

use anyhow::Result;
use blackbox::wait::let_pass;
use nix::time::{ClockId, clock_gettime};

use crate::background::repeat;
use crate::chronicle::Chronicle;
use crate::diary::Diary;

/// A day with a longer stall is not judged. Servers begin an election after one second of silence.
pub const LONGEST_STALL: Duration = Duration::from_secs(1);

/// `cluster.md`: "A round trip between servers must be shorter than a heartbeat."
const HEARTBEAT: Duration = Duration::from_millis(100);

/// So many stalls of a heartbeat explain why a cluster has not got ready. The probe runs about 180 times in that wait.
pub const STALLS_OF_A_STARVED_DAWN: usize = 20;

/// The scheduler prefers a thread that has just slept, so the probe must also work for a while to feel the load.
const WORK: Duration = Duration::from_millis(5);

const PAUSE: Duration = Duration::from_millis(500);

/// Whether the machine delayed a quarter of the probes by a heartbeat, and the servers kept losing their leader.
///
/// The manual promises no deadline on such a machine. Elections without stalls are the product's own fault.
pub fn has_unsettled_the_servers(chronicle: &Chronicle) -> bool {
    const MANY_ELECTIONS: usize = 3;

    let watched = chronicle.watched;
    let stalls = chronicle.stalls.iter().filter(|at| watched.contains(**at)).count();
    let elections = chronicle.store.terms.values().filter(|at| watched.contains(**at)).count();

    elections >= MANY_ELECTIONS && PAUSE * stalls as u32 > (watched.to - watched.from) / 4
}

/// Records for the rest of the day how late a small, regular piece of work gets done.
pub fn watch(diary: &Diary) -> Result<()> {
    repeat(Duration::ZERO, || {
        let began = Instant::now();
        let_pass(PAUSE);
        work()?;

        let stall = began.elapsed().saturating_sub(PAUSE + WORK);
        let mut chronicle = diary.chronicle();
        chronicle.longest_stall = chronicle.longest_stall.max(stall);
        if stall > HEARTBEAT {
            chronicle.stalls.push(diary.now());
        }
        Ok(())
    })
}

fn work() -> Result<()> {
    let used = || clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).map(Duration::from);

    let goal = used()? + WORK;
    while used()? < goal {}
    Ok(())
}
