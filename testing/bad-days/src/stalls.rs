//! Records the stalls of a day, and tells when they explain what went wrong.

use std::time::Duration;

use anyhow::Result;
use starvation::HEARTBEAT;

use crate::background::repeat;
use crate::chronicle::Chronicle;
use crate::diary::Diary;

/// So many stalls of a heartbeat explain why a cluster has not got ready. The probe runs about 180 times in that wait.
pub const STALLS_OF_A_STARVED_DAWN: usize = 20;

/// Whether the machine delayed a quarter of the probes by a heartbeat, and the servers kept losing their leader.
///
/// The manual promises no deadline on such a machine. Elections without stalls are the product's own fault.
pub fn has_unsettled_the_servers(chronicle: &Chronicle) -> bool {
    const MANY_ELECTIONS: usize = 3;

    let watched = chronicle.watched;
    let stalls = chronicle.stalls.iter().filter(|at| watched.contains(**at)).count();
    let elections = chronicle.store.terms.values().filter(|at| watched.contains(**at)).count();

    elections >= MANY_ELECTIONS && starvation::are_frequent(stalls, watched.to - watched.from)
}

/// Records for the rest of the day how late a small, regular piece of work gets done.
pub fn watch(diary: &Diary) -> Result<()> {
    repeat(Duration::ZERO, || {
        let stall = starvation::probe();

        let mut chronicle = diary.chronicle();
        chronicle.longest_stall = chronicle.longest_stall.max(stall);
        if stall > HEARTBEAT {
            chronicle.stalls.push(diary.now());
        }
        Ok(())
    })
}
