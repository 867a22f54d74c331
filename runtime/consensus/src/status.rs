//! The state of a running server, for operators.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;

use crate::engine::{Host, Running};
use crate::handle::{Server, Status};
use crate::types::{LogId, StoredMembership, term_of};

/// A count and the total duration.
fn totals(times: &AtomicU64, microseconds: &AtomicU64) -> (u64, Duration) {
    (times.load(Relaxed), Duration::from_micros(microseconds.load(Relaxed)))
}

impl<H: Host> Running<H> {
    pub(crate) fn members(&self) -> Arc<StoredMembership> {
        self.raft.server_metrics().borrow_watched().membership_config.clone()
    }

    /// Whether the log has entries. It may just have received the first ones if this is false.
    pub(crate) fn has_log(&self) -> bool {
        self.members().log_id().is_some()
    }

    pub(crate) fn status(&self) -> Status {
        let data = self.raft.data_metrics().borrow_watched().clone();
        let server = self.leadership.borrow().clone();
        let members = self.members();
        let log = self.log.figures();
        let (queued, queued_bytes) = self.queue.held();
        // The engine publishes its metrics slightly later than the state machine.
        let applied = self.shared.applied();
        let index = |id: &Option<LogId>| id.as_ref().map_or(0, |id| id.index);
        let term = |id: &Option<LogId>| id.as_ref().map_or(0, term_of);
        let server_of = |id| {
            let address = members.get_node(&id).map(|node| node.addr.clone());
            Server { id, address: address.unwrap_or_default() }
        };
        let identity = self.identity.get();
        let is_member = !identity.is_waiting || members.log_id().is_some();
        Status {
            node_id: self.node,
            cluster_id: is_member.then_some(identity.cluster),
            former_cluster: identity.former,
            former_address: self.former_address.get().filter(|it| !it.is_empty()).cloned(),
            format: identity.format,
            is_leader: server.is_leader,
            term: server.term,
            voters: members.voter_ids().map(server_of).collect(),
            learners: members.membership().non_write_voter_ids().map(server_of).collect(),
            is_removed: self.shared.is_removed(),
            last_log_index: index(&data.last_log).max(applied),
            last_log_term: term(&data.last_log),
            commit_index: index(&data.local_committed).max(applied),
            applied_index: applied,
            last_snapshot_index: index(&data.snapshot),
            last_snapshot_term: term(&data.snapshot),
            first_log_index: data.purged.map_or(0, |id| id.index + 1),
            log_bytes: log.bytes,
            log_syncs: log.syncs,
            slow_sync: self.log.slow_sync(),
            snapshot_error: self.shared.snapshot_error(),
            appends: totals(&self.shared.counts.appends, &self.shared.counts.append_us),
            snapshots: totals(&self.shared.counts.snapshots, &self.shared.counts.snapshot_us),
            queued,
            queued_bytes,
            refused: self.queue.refused(),
        }
    }
}
