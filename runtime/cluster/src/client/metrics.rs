//! The metrics of a client agent.

use super::ClientState;
use crate::member_counts::{encode_gossip, encode_last_contact, encode_members};
use crate::metrics::{encode_gauges, encode_rows, on_scrape};
use catalog::Holdings;
use gossip::Gossip;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The counters of a client agent.
#[derive(Debug, Default)]
pub(super) struct Metrics {
    /// Rows that servers have sent.
    pub rows: Counter,
    /// How often the agent began to follow a server.
    pub servers: Counter,
    /// The size of the rows at the last request.
    pub bytes: AtomicU64,
    forwarded: Counter,
    failed: Counter,
}

impl Metrics {
    pub fn count_write(&self, has_succeeded: bool) {
        self.forwarded.inc();
        if !has_succeeded {
            self.failed.inc();
        }
    }
}

pub(super) fn register(registry: &mut Registry, shared: &Arc<ClientState>, gossip: &Gossip) {
    let Metrics { rows, servers, forwarded, failed, .. } = &shared.metrics;
    for (name, help, counter) in [
        ("replica_rows_received", "Rows that servers have sent to this agent", rows),
        ("replica_server_changes", "How often this agent began to follow a server", servers),
        ("proposals_forwarded", "Proposals that this agent sent to a server", forwarded),
        (
            "proposals_failed",
            "Proposals that were not written, or whose outcome is unknown",
            failed,
        ),
    ] {
        registry.register(name, help, counter.clone());
    }

    let shared = Arc::clone(shared);
    let gossip = gossip.clone();
    on_scrape(registry, move |encoder| encode_sizes(encoder, &shared, &gossip));
}

/// Encodes the metrics that are read when they are scraped.
fn encode_sizes(
    encoder: &mut DescriptorEncoder<'_>,
    shared: &ClientState,
    gossip: &Gossip,
) -> fmt::Result {
    let view = shared.published.view.load();
    let contact = shared.link.contact.borrow().clone();
    let interests = match view.holdings() {
        Holdings::Only(interests) => interests.len(),
        Holdings::Everything => 0,
    };

    encode_rows(encoder, &view)?;
    let gauges = [
        ("log_index", "The index of the newest entry in this agent's cache", view.index().0),
        ("replica_interests", "Services, keys and lists in use on this agent", interests as u64),
        (
            "replica_bytes",
            "The estimated memory of this agent's cache",
            shared.metrics.bytes.load(Relaxed),
        ),
        ("replica_connected", "1 while a server responds", contact.server.is_some().into()),
    ];
    encode_gauges(encoder, &gauges)?;

    encode_members(encoder, &gossip.members().borrow())?;
    encode_last_contact(encoder, contact.age())?;
    encode_gossip(encoder, gossip.counts())
}
