//! Publishes the members: at once in a small datacenter, and in a large one at a pace and on another thread.
//!
//! Most readers look at all members when they are woken, so the pause grows with their number.

use super::Shell;
use crate::Status;
use crate::publisher::Changes;
use algorithms::sync::lock;
use std::sync::Arc;
use std::time::Duration;

/// The pause after a publication, for each member: half a second with 10,000.
const MEMBER_PAUSE: Duration = Duration::from_micros(50);

const LONGEST_PAUSE: Duration = Duration::from_secs(2);

impl Shell {
    /// Publishes all changes now. The caller does not hold the lock of the protocol.
    pub(crate) fn publish(&self) {
        // Held throughout, so that the latest members are published last.
        let mut publisher = lock(&self.publisher);
        let mut changes = Changes::new();
        let mut is_new = false;
        loop {
            let mut protocol = self.lock();
            if protocol.take_is_new() {
                changes = Changes::new();
                is_new = true;
            }
            if protocol.take_changes(&mut changes) {
                break;
            }
            drop(protocol);
            // The lock is not fair.
            std::thread::yield_now();
        }
        for (name, listed) in &mut changes {
            if let Some(listed) = listed.as_mut()
                && self.admit(name, listed.profile.id).is_err()
            {
                listed.status = Status::Left;
            }
        }
        match is_new {
            true => publisher.replace(&self.members, &changes),
            false => publisher.publish(&self.members, changes),
        }
    }

    /// The same on another thread.
    pub(super) async fn publish_aside(self: &Arc<Self>) {
        let node = Arc::clone(self);
        let _unless_stopped = self.runtime.spawn_blocking(move || node.publish()).await;
    }

    /// For ever: publishes the changes in a large datacenter.
    pub(super) async fn publish_at_a_pace(self: &Arc<Self>) {
        loop {
            self.has_changes.notified().await;
            self.publish_aside().await;
            let members = u32::try_from(self.members.borrow().len()).unwrap_or(u32::MAX);
            tokio::time::sleep((MEMBER_PAUSE * members).min(LONGEST_PAUSE)).await;
        }
    }
}
