//! No acknowledged write is lost: every read that begins after the acknowledgement has its key.

use super::{Finding, Rule, TROUBLED_BOUND};
use crate::cast::Node;
use crate::chronicle::{Chronicle, Span, Trouble};

/// The first read that lacks an acknowledged write.
pub(super) fn finding(chronicle: &Chronicle) -> Option<Finding> {
    let store = &chronicle.store;

    store.listings.iter().find_map(|listing| {
        let lost = store.writes.iter().find(|write| {
            write.error.is_none()
                && write.span.to < listing.span.from
                && !listing.keys.contains(&write.key)
                && !may_be_undone(chronicle, write.span, listing.span)
        })?;

        let detail = format!(
            "{} acknowledged key {} at {:.1?}, and a read at {} lacks it",
            lost.node, lost.key, lost.span.to, listing.node
        );
        Some(Finding::of_cluster(Rule::WritesLast, listing.span.to, detail))
    })
}

/// Whether the manual allows that a later request does not see an acknowledged write.
pub(super) fn may_be_undone(chronicle: &Chronicle, write: Span, request: Span) -> bool {
    // Such a write is in the backup, and on every server.
    if write.to < chronicle.backup {
        return false;
    }

    may_go_back(chronicle, Span { from: write.from, to: request.to })
}

/// Whether the catalog may have gone back to an earlier state in this period.
pub(super) fn may_go_back(chronicle: &Chronicle, period: Span) -> bool {
    let mut entries = chronicle.troubles.iter().filter(|entry| entry.span.overlaps(period));

    entries.any(|entry| match entry.trouble {
        // `cluster.md`: such a server votes without writes that it had acknowledged, so a second failure can lose them.
        Trouble::RolledBack(server) if server.is_server() => {
            let until_caught_up = Span { from: period.from, to: entry.span.to + TROUBLED_BOUND };

            chronicle.troubles_during(until_caught_up).any(|trouble| {
                Node::SERVERS.into_iter().any(|other| other != server && trouble.separates(other))
            })
        }
        trouble => trouble.is_rewind(),
    })
}
