//! The findings that client agents have sent to this server. They are kept in memory only, because agents repeat them.
//!
//! Agents are not trusted, so the bounds are applied again here, and each finding is attributed to its sender.

use crate::protocol::findings::REFRESH_PERIOD;
use rutter_core::{Finding, bounded};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// A list outlasts two lost refreshes.
const LIFETIME: Duration = REFRESH_PERIOD.saturating_mul(4);

/// From this many agents with findings on, only the worst finding of each further agent is kept.
const MAX_COMPLETE_LISTS: usize = 512;

/// The most findings that a server passes on, so that those of all servers fit into one message.
const MAX_LISTED: usize = 1000;

/// The latest list of each agent that has findings, by the name of its node.
#[derive(Default)]
pub(super) struct Reported(BTreeMap<String, AgentList>);

struct AgentList {
    findings: Vec<Finding>,
    received: Instant,
}

impl Reported {
    /// Replaces the findings of an agent.
    pub fn replace(&mut self, node: &str, mut findings: Vec<Finding>, now: Instant) {
        self.0.remove(node);

        findings.retain(|finding| finding.kind.is_shared());
        if findings.is_empty() || self.0.len() >= gossip::MEMBERS_MAX {
            return;
        }

        let mut findings = bounded(findings);
        findings.sort_by_key(|finding| finding.severity);
        if self.0.len() >= MAX_COMPLETE_LISTS {
            findings.truncate(1);
        }

        self.0.insert(node.to_owned(), AgentList { findings, received: now });
    }

    /// Whether no agent has findings.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The findings of the agents for which `is_present` holds. Drops the lists that have expired.
    pub fn list(&mut self, is_present: impl Fn(&str) -> bool, now: Instant) -> Vec<Finding> {
        self.0.retain(|_, list| now - list.received < LIFETIME);

        // The kinds take turns, so that a fault of the whole fleet does not hide another fault of one agent.
        let mut turns = BTreeMap::new();
        let mut ranked = Vec::new();
        for (node, list) in self.0.iter().filter(|(node, _)| is_present(node)) {
            for finding in &list.findings {
                let turn = turns.entry((finding.kind, finding.severity)).or_insert(0);
                *turn += 1;
                ranked.push((*turn, node, finding));
            }
        }

        ranked.sort_by_key(|(turn, ..)| *turn);
        ranked.truncate(MAX_LISTED);
        ranked.into_iter().map(|(_, node, finding)| finding.clone().published_by(node)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rutter_core::{FindingKind, MAX_FINDINGS_OF_NODE};

    fn failures(count: usize) -> Vec<Finding> {
        (0..count).map(|n| FindingKind::Failing.about("another-node", n.to_string())).collect()
    }

    #[test]
    fn an_agent_reports_only_about_itself_and_within_its_bound() {
        let now = Instant::now();
        let mut reported = Reported::default();

        reported.replace("a1", failures(500), now);

        let listed = reported.list(|_| true, now);
        assert_eq!(listed.len(), MAX_FINDINGS_OF_NODE);
        assert!(listed.iter().all(|it| it.subject.node == "a1" && it.detail.starts_with("a1: ")));
    }

    #[test]
    fn findings_end_with_an_empty_list_with_their_node_or_with_time() {
        let now = Instant::now();
        let mut reported = Reported::default();
        for node in ["repaired", "gone", "mute"] {
            reported.replace(node, failures(1), now);
        }

        reported.replace("repaired", Vec::new(), now);

        let listed = reported.list(|node| node != "gone", now + REFRESH_PERIOD);
        assert_eq!(Vec::from_iter(listed.iter().map(|it| &it.subject.node)), ["mute"]);
        assert_eq!(reported.list(|_| true, now + LIFETIME), []);
    }

    #[test]
    fn a_fault_of_the_fleet_is_bounded_and_hides_no_other() {
        let now = Instant::now();
        let mut reported = Reported::default();
        for node in 0..2000 {
            reported.replace(&format!("a{node}"), failures(3), now);
        }
        reported.replace("z", vec![FindingKind::BadInput.finding("rare")], now);

        let listed = reported.list(|_| true, now);

        assert_eq!(listed.len(), MAX_LISTED);
        assert!(listed.iter().any(|finding| finding.detail == "z: rare"));
    }
}
