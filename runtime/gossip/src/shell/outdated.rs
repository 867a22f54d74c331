//! Refuses the states of outdated nodes, and reports these nodes. [`crate::outdated`] has the rule.

use super::Shell;
use crate::member::Status;
use crate::notice::{Notice, NoticeKind};
use crate::outdated::Outdated;
use crate::protocol::Offer;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// With which nodes this one has exchanged states since its start.
#[derive(Debug, Default)]
pub(super) struct Encounters {
    has_met_supported: AtomicBool,
    has_called_outdated: AtomicBool,
}

impl Encounters {
    /// Whether this node ignores probes, because it has found only an outdated cluster.
    ///
    /// A node that it has called takes it for a member, and its probes would draw it into that cluster after all.
    pub(super) fn stays_apart(&self) -> bool {
        self.has_called_outdated.load(Relaxed) && !self.has_met_supported.load(Relaxed)
    }
}

impl Shell {
    /// Checks the version of a node that has sent its state.
    pub(super) fn admit_version(&self, offer: &Offer<'_>) -> Result<(), Outdated> {
        let Some((profile, run)) = offer.sender() else { return Ok(()) };

        let Some(outdated) = Outdated::of_profile(&self.options, profile, run) else {
            self.encounters.has_met_supported.store(true, Relaxed);
            return Ok(());
        };

        let reason = outdated.to_string();
        if self.rejections.is_new(run.address, &reason) {
            tracing::error!(reason, "a node is refused for its version");
        }
        self.notices.add(outdated.clone().notice(), None);
        Err(outdated)
    }

    /// Checks the version of a node that has responded with its state.
    pub(super) fn admit_version_of_callee(&self, offer: &Offer<'_>) -> Result<(), Outdated> {
        self.admit_version(offer)
            .inspect_err(|_| self.encounters.has_called_outdated.store(true, Relaxed))
    }

    /// Adds the living members that are outdated. A member is judged by its present version, not by an earlier refusal.
    pub(super) fn add_outdated_members(&self, notices: &mut Vec<Notice>) {
        let members = Arc::clone(&self.members.borrow());

        let is_living = |name: &str| {
            members.iter().any(|member| member.name == name && member.status == Status::Alive)
        };
        notices.retain(|it| !(matches!(it.kind, NoticeKind::Outdated(_)) && is_living(&it.node)));

        let outdated = members.iter().filter_map(|it| Outdated::of_member(&self.options, it));
        notices.extend(outdated.map(Outdated::notice));
    }
}
