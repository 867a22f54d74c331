//! What operators are shown about leases, and about sources that no node reads. Pure.

use super::board::{Entry, Moment};
use super::is_alive;
use catalog::ageing::Age;
use catalog::{Lease, View};
use model::{NodeName, Owner, Tenant};
use rutter_core::{HolderState, LeaseReport, sink_of};
use std::collections::BTreeMap;
use std::time::Duration;

/// A report for each lease that matters, and for each source whose own node is down.
pub(super) fn all(view: &View, entries: &BTreeMap<Owner, Entry>, now: Moment) -> Vec<LeaseReport> {
    let leases = view.leases(Tenant::DEFAULT);
    let of_leases =
        leases.filter_map(|(owner, lease)| of_lease(view, owner, lease, entries.get(owner), now));
    let of_nodes = view.sources(Tenant::DEFAULT).filter_map(|owner| of_node_source(view, owner));

    of_leases.chain(of_nodes).collect()
}

/// The report for one lease; `None` if the lease is vacant and has left nothing behind.
fn of_lease(
    view: &View,
    owner: &Owner,
    lease: &Lease,
    entry: Option<&Entry>,
    now: Moment,
) -> Option<LeaseReport> {
    // A failure is still reported while the lease moves to another node, until that node has a result of its own.
    let is_wanted = |entry: &&Entry| !lease.is_vacant() || entry.has_standby(now.instant);
    let failure = entry.filter(is_wanted).and_then(|entry| entry.failure.clone());

    let state = match entry {
        _ if let Some(failure) = failure => HolderState::Working(failure),
        _ if lease.is_vacant() => HolderState::Vacant,
        Some(entry) if entry.term.is_silent(now.instant) => HolderState::Silent,
        Some(entry) => HolderState::Working(entry.term.status.clone()),
        None if lease.holder.as_ref().is_some_and(|holder| is_alive(view, holder)) => {
            HolderState::Unreported
        }
        None => HolderState::Vacant,
    };

    // A lease stays in the catalog for ever, to fence off its last holder. It matters while it has left something behind.
    let in_catalog = instances_of(view, owner);
    let has_apps =
        || view.apps_of(Tenant::DEFAULT, owner).is_ok_and(|mut apps| apps.next().is_some());
    let is_abandoned_sink = sink_of(owner).is_some() && lease.holder.is_some();
    if state == HolderState::Vacant && in_catalog == 0 && !is_abandoned_sink && !has_apps() {
        return None;
    }

    let last_success = entry.and_then(|entry| entry.last_success);
    Some(LeaseReport {
        owner: owner.clone(),
        holder: lease.holder.clone(),
        state,
        since_success: last_success
            .map(|time| Duration::from_millis(now.time_of_day.0.saturating_sub(time.0))),
        in_catalog,
        has_aged: entry.is_some_and(|entry| entry.age == Some(Age::Stale)),
    })
}

/// A source that one node reads for itself has no lease. It is without a reader while that node is down.
fn of_node_source(view: &View, owner: &Owner) -> Option<LeaseReport> {
    let node = NodeName::new(owner.as_source()?.node?.as_str());

    (!is_alive(view, &node)).then(|| LeaseReport {
        owner: owner.clone(),
        holder: Some(node),
        state: HolderState::Vacant,
        since_success: None,
        in_catalog: instances_of(view, owner),
        has_aged: false,
    })
}

fn instances_of(view: &View, owner: &Owner) -> usize {
    view.owned(Tenant::DEFAULT, owner).map_or(0, |owned| owned.instances)
}
