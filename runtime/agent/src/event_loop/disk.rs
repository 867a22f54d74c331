//! What the agent does while its disk is full or read-only: it says so, and writes its whole state as soon as it can.

use super::EventLoop;
use crate::time::Moment;
use std::time::Duration;
use tracing::{info, warn};

/// How often the agent tries to replace a file that it cannot write.
const REWRITE_PERIOD: Duration = Duration::from_secs(3);

/// What the store has reported about the disk.
#[derive(Debug, Default)]
pub(super) struct DiskState {
    /// Why the file cannot be written. It may then lack changes that were applied.
    unwritable: Option<String>,
    /// Why the next write would fail.
    no_room: Option<String>,
    /// When to try to replace the file.
    pub rewrite_due: Option<Moment>,
}

impl EventLoop {
    pub(super) fn store_is_unwritable(&mut self, why: String) {
        warn!(
            error = why,
            "the agent cannot write its data directory; it refuses new registrations, and still withdraws instances"
        );

        self.disk.unwritable = Some(why);
        self.disk.rewrite_due = Some(self.now() + REWRITE_PERIOD);
        self.publish_disk_fault();
    }

    pub(super) fn store_is_writable(&mut self) {
        info!("the agent can write its data directory again");

        self.disk.unwritable = None;
        self.disk.rewrite_due = None;
        self.publish_disk_fault();
    }

    pub(super) fn room_changed(&mut self, no_room: Option<String>) {
        self.disk.no_room = no_room;
        self.publish_disk_fault();
    }

    /// Has the store replace a file that it cannot write. That is also tried before each change, so that the first
    /// registration after an operator has freed space succeeds.
    pub(super) fn rewrite_if_unwritable(&mut self) {
        if self.disk.unwritable.is_none() {
            return;
        }

        self.disk.rewrite_due = Some(self.now() + REWRITE_PERIOD);

        // The present state lacks the changes that are being stored, and would overwrite them.
        if self.storing.is_empty() {
            self.store.compact(&self.local.operations());
        }
    }

    fn publish_disk_fault(&self) {
        let fault = self.disk.unwritable.clone().or_else(|| self.disk.no_room.clone());
        self.outputs.standing.send_modify(|standing| standing.disk_fault = fault);
    }
}
