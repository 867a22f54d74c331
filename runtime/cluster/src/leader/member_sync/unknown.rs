//! The nodes that are registered as members, but that gossip does not know.

use super::Expected;
use super::compare::reporting_agent;
use crate::liveness::Reports;
use crate::member_rows::{SERVERS, is_member, is_passing, is_server};
use catalog::{IfCached, ServiceKey, View};
use gossip::{MIN_RETAINED, RECONNECT_TIME, RETENTION_LIMIT};
use model::{Folded, NodeName, Owner, ServiceName, Tenant};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// How long a registered node may be unknown to gossip before it counts as failed. After a restart
/// of all servers, the members need time to join again.
pub(super) const UNKNOWN_FOR: Duration = Duration::from_secs(30);

/// What a leader remembers about these nodes.
#[derive(Debug, Default)]
pub(super) struct UnknownNodes {
    missing: BTreeMap<Folded, Missing>,
    /// Nodes that were members during this leader's term. Gossip has forgotten those that are missing now.
    pub seen: BTreeSet<Folded>,
    /// Whether no client agent was in contact at the last comparison.
    was_cut_off: bool,
}

#[derive(Debug, Clone, Copy)]
enum Missing {
    /// Only gossip misses it.
    Reporting,
    Unheard {
        since: Instant,
        fails_at: Instant,
    },
}

/// What a comparison is based on.
#[derive(Clone, Copy)]
pub(super) struct Census<'c> {
    /// The names of all members.
    pub known: &'c BTreeSet<Folded>,
    pub reports: &'c Reports,
    pub forgotten_after: Duration,
    pub now: Instant,
}

impl UnknownNodes {
    /// Adds the unknown nodes that do not report either: first as failed, later as gone. Returns when to look again.
    pub fn add_to(
        &mut self,
        expected: &mut Expected,
        census: Census<'_>,
        view: &View,
    ) -> IfCached<Option<Instant>> {
        let Census { known, reports, forgotten_after, now } = census;
        let registered = registered_besides(known, view)?;
        self.missing.retain(|name, _| registered.contains_key(name));

        let served_agents = registered.values().filter(|name| is_served_agent(name, view)).count();
        let is_cut_off = !reports.has_agents && served_agents >= MIN_RETAINED;
        if self.was_cut_off && !is_cut_off {
            // The first agent that is back must not condemn the others.
            self.postpone_failures(now + RECONNECT_TIME);
        }
        self.was_cut_off = is_cut_off;

        let mut deadlines = Vec::new();
        for (key, name) in registered {
            let Missing::Unheard { since, mut fails_at } = self.update(&key, census) else {
                expected.agents.extend(reporting_agent(&reports.without_gossip[&key], view)?);
                continue;
            };
            if is_cut_off && is_served_agent(&name, view) {
                fails_at = since + RETENTION_LIMIT;
            }

            if now >= since + forgotten_after || self.seen.contains(&key) {
                expected.gone.push(name);
            } else if now < fails_at {
                deadlines.push(fails_at);
            } else if is_passing(&name, view)? {
                expected.failed.push(name);
            }
            deadlines.push(now + UNKNOWN_FOR);
        }

        self.seen.extend(known.iter().cloned());
        self.seen.retain(|name| known.contains(name) || self.missing.contains_key(name));
        Ok(deadlines.into_iter().min())
    }

    /// Notes whether an unknown node reports, and returns its state.
    fn update(&mut self, name: &Folded, Census { reports, now, .. }: Census<'_>) -> Missing {
        let report = reports.without_gossip.get(name);
        if report.is_some_and(|report| report.is_lasting) {
            // Gossip has reaped a living node, so its time until removal begins only with its real failure.
            self.seen.remove(name);
        }

        let state = match self.missing.get(name) {
            _ if report.is_some() => Missing::Reporting,
            Some(Missing::Reporting) => {
                Missing::Unheard { since: now, fails_at: now + RECONNECT_TIME }
            }
            Some(unheard) => *unheard,
            None => Missing::Unheard { since: now, fails_at: now + UNKNOWN_FOR },
        };

        self.missing.insert(name.clone(), state);
        state
    }

    fn postpone_failures(&mut self, until: Instant) {
        for missing in self.missing.values_mut() {
            if let Missing::Unheard { fails_at, .. } = missing {
                *fails_at = until.max(*fails_at);
            }
        }
    }
}

fn is_served_agent(name: &NodeName, view: &View) -> bool {
    is_passing(name, view) == Ok(true) && is_server(name, view) == Ok(false)
}

/// The nodes that a leader has registered, except the `known` ones.
fn registered_besides(
    known: &BTreeSet<Folded>,
    view: &View,
) -> IfCached<BTreeMap<Folded, NodeName>> {
    let servers = ServiceKey::new(Tenant::DEFAULT, &ServiceName::from(SERVERS));
    let servers = view.service(&servers)?.into_iter();
    let servers = servers.filter(|offer| offer.instance.owner == Owner::leader());

    let others = view.nodes(Tenant::DEFAULT)?.value.into_iter();
    let others = others.filter(|row| !row.owner.is_source() && is_member(view, &row.name));

    Ok(servers
        .map(|offer| offer.node)
        .chain(others)
        .map(|row| (row.name.fold(), row.name.clone()))
        .filter(|(name, _)| !known.contains(name))
        .collect())
}
