//! The nodes that are registered as members, but that gossip does not know.

use super::{Expected, SyncState};
use crate::leader::members::{SERVERS, is_member, is_passing};
use catalog::{IfCached, ServiceKey, View};
use model::{Folded, NodeName, Owner, ServiceName, Tenant};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// How long a registered node may be unknown to gossip before it counts as failed. After a restart
/// of all servers, the members need time to join again.
pub(super) const UNKNOWN_FOR: Duration = Duration::from_secs(30);

/// Adds the nodes that are registered as members but that gossip does not know: first as failed, later as gone.
pub(super) fn add_unknown(
    expected: &mut Expected,
    known: &BTreeSet<Folded>,
    view: &View,
    state: &mut SyncState,
    now: Instant,
    forgotten_after: Duration,
) -> IfCached<()> {
    let servers = ServiceKey::new(Tenant::DEFAULT, &ServiceName::from(SERVERS));
    let servers = view.service(&servers)?.into_iter();
    let servers = servers.filter(|offer| offer.instance.owner == Owner::leader());
    let others = view.nodes(Tenant::DEFAULT)?.value.into_iter();
    let others = others.filter(|row| !row.owner.is_source() && is_member(view, &row.name));
    let registered: BTreeMap<Folded, NodeName> = servers
        .map(|offer| offer.node)
        .chain(others)
        .map(|row| (row.name.fold(), row.name.clone()))
        .filter(|(name, _)| !known.contains(name))
        .collect();

    state.missing_since.retain(|name, _| registered.contains_key(name));
    for name in registered.into_values() {
        let since = *state.missing_since.entry(name.fold()).or_insert(now);
        let missing = now.saturating_duration_since(since);
        if missing >= forgotten_after || state.seen.contains(&name.fold()) {
            expected.gone.push(name);
        } else if missing >= UNKNOWN_FOR && is_passing(&name, view)? {
            expected.failed.push(name);
        }
    }

    state.seen.extend(known.iter().cloned());
    state.seen.retain(|name| known.contains(name) || state.missing_since.contains_key(name));
    Ok(())
}
