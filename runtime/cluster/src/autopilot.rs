//! The configuration of autopilot that is in effect, and since when each server has been healthy.
//!
//! A configuration that an operator has stored in the catalog takes precedence over this server's own. The server's own
//! is never written to the log, because that would raise the version of the data format. The module `leader/servers`
//! acts on the configuration and on the servers' health.

use algorithms::sync::lock;
use catalog::AUTOPILOT_CREATED;
use model::{Autopilot, Index};
use rutter_core::{CatalogReader, Consistency, MembershipError};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};
use tokio::time::Instant;

/// The state of autopilot, which the leader's background task shares with the handlers of operators' requests.
pub(crate) struct Settings {
    reader: Arc<dyn CatalogReader>,
    /// From the server's configuration.
    configured: Autopilot,
    stability: Mutex<Stability>,
}

/// Since when each healthy server has been healthy, within this leader's term.
#[derive(Debug, Default)]
pub(crate) struct Stability(BTreeMap<u64, HealthySince>);

#[derive(Debug)]
struct HealthySince {
    /// Decides when the server is stable.
    monotonic: Instant,
    /// Shown to operators.
    wall: SystemTime,
}

impl Stability {
    /// Records which servers are healthy now. Any other server starts from zero when it becomes healthy again.
    pub fn observe(&mut self, healthy: &BTreeSet<u64>, now: Instant) {
        self.0.retain(|id, _| healthy.contains(id));
        for id in healthy {
            self.0
                .entry(*id)
                .or_insert_with(|| HealthySince { monotonic: now, wall: SystemTime::now() });
        }
    }

    /// The servers that have been healthy for this time.
    pub fn stable_for(&self, time: Duration, now: Instant) -> BTreeSet<u64> {
        let stable = self.0.iter().filter(|(_, since)| now.duration_since(since.monotonic) >= time);
        stable.map(|(id, _)| *id).collect()
    }

    /// Since when each server has been healthy, by the wall clock.
    pub fn since(&self) -> BTreeMap<u64, SystemTime> {
        self.0.iter().map(|(id, since)| (*id, since.wall)).collect()
    }
}

impl Settings {
    pub fn new(reader: Arc<dyn CatalogReader>, configured: Autopilot) -> Settings {
        Settings { reader, configured, stability: Mutex::default() }
    }

    /// What this server has observed when it led last.
    pub fn stability(&self) -> MutexGuard<'_, Stability> {
        lock(&self.stability)
    }

    /// The configuration and the index of its last change. Unless `is_stale` is set, this first waits until the leader
    /// confirms that this server has applied every acknowledged change.
    pub async fn read(&self, is_stale: bool) -> Result<(Autopilot, Index), MembershipError> {
        if !is_stale {
            let confirmed = self.reader.current(Consistency::Default).await;
            confirmed.map_err(|_| MembershipError::NoLeader)?;
        }

        Ok(self.now())
    }

    /// The configuration and the index of its last change, from this server's newest view.
    pub fn now(&self) -> (Autopilot, Index) {
        let view = self.reader.view();
        match view.autopilot() {
            Some(row) => (row.claim.clone(), row.modified),
            None => (self.configured.clone(), AUTOPILOT_CREATED),
        }
    }
}

/// Whether the voters that are alive are a majority without this server, as well as with it.
pub(crate) fn has_majority_without(
    voters: &[consensus::Server],
    id: u64,
    alive: &BTreeSet<u64>,
) -> bool {
    let remaining = voters.iter().filter(|voter| voter.id != id);

    is_majority_alive(voters.iter(), alive) && is_majority_alive(remaining, alive)
}

fn is_majority_alive<'s>(
    voters: impl Iterator<Item = &'s consensus::Server> + Clone,
    alive: &BTreeSet<u64>,
) -> bool {
    let responding = voters.clone().filter(|voter| alive.contains(&voter.id)).count();
    responding > voters.count() / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_of_a_server_begins_again_after_each_interruption() {
        let mut stability = Stability::default();
        let start = Instant::now();
        let mut at = |second, healthy: &[u64]| {
            let now = start + Duration::from_secs(second);
            stability.observe(&healthy.iter().copied().collect(), now);
            Vec::from_iter(stability.stable_for(Duration::from_secs(10), now))
        };
        assert!(at(0, &[1, 2]).is_empty() && at(8, &[1]).is_empty() && at(9, &[1, 2]).is_empty());
        assert_eq!(at(10, &[1, 2]), [1]);
        assert_eq!(at(19, &[1, 2]), [1, 2]);
        assert_eq!(at(20, &[2]), [2]);
    }
}
