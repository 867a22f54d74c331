//! On a server: changes that are collected once, and sent to many agents.
//!
//! No two agents are alike, because each has its own node and its own token. Two observations let them share anyway:
//!
//! - Only the interests that a change concerns decide which rows it has; see [`Interests::concerned_by`].
//! - Permissions make no difference among the agents that may read all of these rows.
//!
//! So the rows are collected without regard to permissions, and [`SharedChanges::admit`] tests each row for each agent, with
//! the rule that filters all other changes. An agent that fails the test gets changes of its own. Decision 0043.

use super::readable::Readable;
use super::{Changes, Omitted, Visibility};
use crate::tables::Before;
use crate::{Interest, Interests, View};

/// The unfiltered changes of some interests between two views.
#[derive(Debug)]
pub struct SharedChanges {
    changes: Changes,
}

impl View {
    /// The changes of `concerned` since an earlier view, for agents that may also have other interests. Returns `None`
    /// if they depend on those.
    pub fn shared_changes(&self, earlier: &View, concerned: &[Interest]) -> Option<SharedChanges> {
        let interests = Interests::from_iter(concerned.iter().cloned());
        // The entries of the history are rewritten for each agent's permissions.
        if !self.follows(earlier) || interests.cover(&Interest::History) {
            return None;
        }

        let mut changes = self.collect(earlier.position(), Some(earlier), &interests, &[], false);

        // An agent that needs an ACL object has a topic for it, with which `concerned_by` fails.
        changes.rows.retain(|row| !matches!(row, Before::Acl(..)));

        // A row that has only left these interests must stay at an agent that needs it for another interest.
        let has_left = |row: &Before| !row.exists() && self.state().row_now(row).exists();
        if changes.rows.iter().any(has_left) {
            return None;
        }

        Some(SharedChanges { changes })
    }
}

impl SharedChanges {
    /// The changes, whose items may be sent only to the agents that [`SharedChanges::admit`] accepts.
    pub fn unfiltered(&self) -> &Changes {
        &self.changes
    }

    /// The encoded head of these changes for one agent; `None` unless it may receive every row as it is.
    ///
    /// The views are those between which the changes were collected. The agent's visibility must be the same in both,
    /// and must pass [`Visibility::may_share`].
    pub fn admit(
        &self,
        earlier: &View,
        view: &View,
        held: &Interests,
        to: &Visibility,
    ) -> Option<Vec<u8>> {
        let now = Readable { to, state: view.state(), interests: held };
        let then = Readable { state: earlier.state(), ..now };

        let is_shown = |row: &Before| {
            if row.exists() {
                now.shown(row).as_ref() == Some(row)
            } else {
                // A removal reveals the key, so the agent must have been allowed to read the row.
                then.row(&then.state.row_now(row))
            }
        };
        let Changes { rows, names, .. } = &self.changes;
        if !rows.iter().all(is_shown) || !names.iter().all(|(key, _)| now.service(key)) {
            return None;
        }

        // Nothing was left out, so each interest stays as complete as it was.
        let omitted = to.is_filtered().then(|| Omitted {
            hides_unlisted_keys: to.hides_unlisted_keys(),
            ..Omitted::default()
        });
        Some(crate::format::encode_head_for(&self.changes, to.fingerprint(), omitted.as_ref()))
    }
}

impl Visibility {
    /// Whether testing the changed rows of this interest is enough to decide what the agent gets.
    ///
    /// It is not if instances may be hidden, because they decide about other rows. For example, a node is only sent
    /// together with an instance on it that the agent may read.
    pub fn may_share(&self, interest: &Interest) -> bool {
        match interest {
            Interest::Key(_)
            | Interest::Kv(_)
            | Interest::Session(..)
            | Interest::Sessions(_)
            | Interest::Queries(_)
            | Interest::Query(..)
            | Interest::ConfigEntries(_)
            | Interest::Authority => true,
            Interest::Service(key) => self.reads_registry() || self.reads_service(key),
            Interest::Nodes(_)
            | Interest::Node(_)
            | Interest::Services(_)
            | Interest::ServiceNames(_)
            | Interest::Checks(_)
            | Interest::Registry(_)
            | Interest::Address(..)
            | Interest::Owner(..)
            | Interest::Coordinates(_) => self.reads_registry(),
            Interest::CloudMap(_)
            | Interest::Secrets(_)
            | Interest::History
            | Interest::Everything => false,
        }
    }
}
