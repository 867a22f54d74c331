//! Tells each server which blocks the other servers have for the whole cluster. Decision 0107.
//!
//! Backups and new servers get the blocks of all servers, so it does not matter which server they come from. The blocks
//! contain secrets, so they are neither in the log nor in a response: they go only to an address that the Raft log records
//! for a server.

use crate::log::all;
use crate::network::{Handler, Kind, Messenger};
use crate::protocol::servers::{ClusterSettings, SettingsOffer};
use algorithms::Backoff;
use algorithms::sync::lock;
use bytes::Bytes;
use consensus::{Consensus, Server};
use futures_util::future::join_all;
use prost::Message;
use rutter_core::{BoxFuture, Finding, FindingKind, Reporter};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::timeout;
use tracing::debug;

/// The most bytes of all blocks. They must fit into the response to an invitation, and into a backup's `meta.json`.
const MAX_BYTES: usize = 256 << 10;

/// How long another server may take to accept the settings.
const CALL_LIMIT: Duration = Duration::from_secs(4);

/// How often the settings are sent although nothing has changed.
const PERIOD: Duration = Duration::from_secs(30);

const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), PERIOD);

/// How long a difference may last while an operator changes one server after the other.
const LASTING: Duration = Duration::from_secs(20);

/// The settings of this server and of the others. Clones share them.
#[derive(Clone)]
pub(crate) struct SettingsExchange {
    consensus: Consensus,
    messenger: Option<Arc<dyn Messenger>>,
    known: Arc<Mutex<Known>>,
    /// Notified when another server needs this server's settings.
    wanted: Arc<Notify>,
    differences: Arc<Reporter>,
}

#[derive(Default)]
struct Known {
    node: String,
    /// `None` until the process has read its configuration.
    own: Option<ClusterSettings>,
    /// By the IDs of the senders. The offer of a failed server stays until that server is removed.
    others: BTreeMap<u64, SettingsOffer>,
}

impl SettingsExchange {
    pub fn new(
        node: String,
        consensus: Consensus,
        messenger: Option<Arc<dyn Messenger>>,
    ) -> SettingsExchange {
        SettingsExchange {
            consensus,
            messenger,
            known: Arc::new(Mutex::new(Known { node, ..Known::default() })),
            wanted: Arc::default(),
            differences: Arc::new(Reporter::after(LASTING)),
        }
    }

    /// Sets this server's settings, at its start and after a reload.
    pub fn set_own(&self, settings: ClusterSettings) {
        lock(&self.known).own = Some(settings);
        self.wanted.notify_one();
    }

    /// The blocks of all servers. Where they differ, this server's block is taken.
    pub fn of_cluster(&self) -> ClusterSettings {
        self.forget_removed();
        lock(&self.known).union()
    }

    /// Sends this server's settings to the others for ever.
    pub async fn maintain(self) {
        let mut backoff = BACKOFF;

        loop {
            self.forget_removed();
            self.differences.set(lock(&self.known).differences());

            let status = self.consensus.status();
            let others = all(&status).filter(|server| server.id != status.node_id);
            let accepted = join_all(others.map(|server| self.send_to(server.clone()))).await;

            // A new server is no member of the log at first, and must not wait a whole period once it is.
            let is_member = all(&status).any(|server| server.id == status.node_id);
            let mut wait = backoff.next_wait();
            if is_member && !accepted.contains(&false) {
                backoff.reset();
                wait = PERIOD;
            }
            let _has_timed_out = timeout(wait, self.wanted.notified()).await;
        }
    }

    fn forget_removed(&self) {
        let status = self.consensus.status();

        lock(&self.known).others.retain(|id, _| all(&status).any(|server| server.id == *id));
    }

    /// Returns whether the server has accepted the settings. One of 0.3 never does.
    async fn send_to(&self, server: Server) -> bool {
        let offer = lock(&self.known).offer(self.consensus.status().node_id, server.id);
        let (Some(offer), Some(messenger)) = (offer, &self.messenger) else { return false };

        let call = messenger.call(server.clone(), Kind::Settings, offer.encode_to_vec().into());
        match timeout(CALL_LIMIT, call).await {
            Ok(Ok(response)) => !response.is_empty(),
            failed => {
                debug!(server = server.address, result = ?failed, "settings not sent");
                false
            }
        }
    }

    /// Returns whether the sender is a server of the log, whose settings count.
    fn accept(&self, offer: SettingsOffer) -> bool {
        if !all(&self.consensus.status()).any(|server| server.id == offer.by) {
            return false;
        }

        if offer.wants_yours {
            self.wanted.notify_one();
        }

        let mut known = lock(&self.known);
        known.others.insert(offer.by, offer);
        self.differences.set(known.differences());
        true
    }
}

impl Handler for SettingsExchange {
    fn answer(&self, _: Kind, request: Bytes) -> BoxFuture<'static, Bytes> {
        let is_accepted = SettingsOffer::decode(request).is_ok_and(|offer| self.accept(offer));
        let response = if is_accepted { Bytes::from_static(&[1]) } else { Bytes::new() };

        Box::pin(std::future::ready(response))
    }
}

impl Known {
    fn offer(&self, by: u64, to: u64) -> Option<SettingsOffer> {
        Some(SettingsOffer {
            by,
            node: self.node.clone(),
            settings: self.own.clone()?,
            wants_yours: !self.others.contains_key(&to),
        })
    }

    fn union(&self) -> ClusterSettings {
        let own = self.own.iter().map(|settings| (&self.node, settings));
        let others = self.others.values().map(|offer| (&offer.node, &offer.settings));

        let mut union = ClusterSettings::default();
        for (node, settings) in own.chain(others) {
            union.left_behind.extend(settings.left_behind.iter().map(|it| format!("{node}: {it}")));

            for (header, lines) in &settings.blocks {
                if union.blocks.contains_key(header) {
                    continue;
                }

                if union.encoded_len() + header.len() + lines.len() <= MAX_BYTES {
                    union.blocks.insert(header.clone(), lines.clone());
                } else {
                    union.left_behind.push(format!("{node}: {header} (too large)"));
                }
            }
        }
        union
    }

    /// A finding for each block that this server lacks, or has with other values. It shows no value, which may be a secret.
    fn differences(&self) -> Vec<Finding> {
        let Some(own) = &self.own else { return Vec::new() };

        let mut findings = BTreeMap::new();
        for SettingsOffer { node, settings, .. } in self.others.values() {
            for (header, theirs) in &settings.blocks {
                let detail = match own.blocks.get(header) {
                    None => format!("it lacks the block {header}, which {node} has"),
                    Some(ours) if ours == theirs => continue,
                    Some(ours) => format!(
                        "its block {header} differs from the block of {node} in {}",
                        differing_keys(ours, theirs)
                    ),
                };
                findings
                    .entry(header)
                    .or_insert_with(|| FindingKind::SettingsDiffer.finding(detail));
            }
        }
        findings.into_values().collect()
    }
}

/// Each line of a block begins with its key.
fn differing_keys(ours: &str, theirs: &str) -> String {
    let ours = BTreeSet::from_iter(ours.lines());
    let theirs = BTreeSet::from_iter(theirs.lines());

    let lines = ours.symmetric_difference(&theirs);
    let keys = BTreeSet::from_iter(lines.filter_map(|line| line.split_whitespace().next()));
    Vec::from_iter(keys).join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(blocks: &[(&str, &str)], left_behind: &[&str]) -> ClusterSettings {
        ClusterSettings {
            blocks: blocks
                .iter()
                .map(|(header, lines)| (header.to_string(), lines.to_string()))
                .collect(),
            left_behind: left_behind.iter().map(ToString::to_string).collect(),
        }
    }

    fn known(own: ClusterSettings, other: ClusterSettings) -> Known {
        let offer =
            SettingsOffer { by: 2, node: "s2".to_owned(), settings: other, wants_yours: false };

        Known { node: "s1".to_owned(), own: Some(own), others: [(2, offer)].into() }
    }

    #[test]
    fn the_cluster_has_the_blocks_of_all_servers_as_far_as_they_fit() {
        let large = "x".repeat(MAX_BYTES);
        let known = known(
            settings(&[("a", "ttl = 1")], &["watches"]),
            settings(&[("a", "ttl = 2"), ("b", &large), ("c", "")], &[]),
        );

        let expected =
            settings(&[("a", "ttl = 1"), ("c", "")], &["s1: watches", "s2: b (too large)"]);
        assert_eq!(known.union(), expected);
    }

    #[test]
    fn a_difference_names_its_keys_but_no_value() {
        let known = known(
            settings(&[("a", "ttl = 1\ntoken = \"x\""), ("same", "ttl = 1"), ("own", "")], &[]),
            settings(
                &[("a", "ttl = 1\ntoken = \"y\"\nport = 1"), ("same", "ttl = 1"), ("b", "")],
                &[],
            ),
        );

        let details = Vec::from_iter(known.differences().into_iter().map(|it| it.detail));
        let expected = [
            "its block a differs from the block of s2 in port, token",
            "it lacks the block b, which s2 has",
        ];
        assert_eq!(details, expected);
    }
}
