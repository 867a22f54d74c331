//! `GET /v1/rutter/trend?service=NAME`: the numbers of a service's instances by health, over the history's window.
//!
//! The numbers are counted in the view, and then each change of the history is undone. A token sees the instances that
//! it may read.

use crate::response::of_view;
use api::{Trend, TrendPoint};
use catalog::same_task::common_id;
use catalog::timeline::Version;
use catalog::{Health, IfCached, Interest, NodeKey, ServiceKey};
use model::{Folded, Index, Phase, ServiceName};
use rutter_http::problem::{Problem, Stop};
use rutter_http::read::{ReadInput, ReadOutput};
use std::collections::BTreeMap;

/// With more points than three times this, the window is divided into so many intervals. Each keeps its worst, its best
/// and its last point, so that a short outage stays visible.
const INTERVALS: u64 = 200;

/// Instances or checks that are passing, warning and critical.
type Counts = [i64; 3];

/// An instance on a node. A task can have two rows, and counts once.
#[derive(Default)]
struct Tracked {
    /// The number of its rows in the service, and how many of them are not running.
    rows: i64,
    not_running: i64,
    is_agentless: bool,
    checks: Counts,
}

/// What a node contributes to the numbers.
#[derive(Default)]
struct OnNode {
    checks: Counts,
    instances: BTreeMap<Folded, Tracked>,
    /// The instances by the health of their own checks.
    by_own_health: Counts,
    /// The agentless instances, which are counted apart because the node's checks do not affect them.
    agentless: Counts,
}

impl OnNode {
    fn counts(&self) -> Counts {
        let mut counts = self.agentless;
        for (health, count) in self.by_own_health.into_iter().enumerate() {
            counts[health.max(worst(self.checks))] += count;
        }
        counts
    }

    fn change(&mut self, id: Folded, change: impl FnOnce(&mut Tracked)) {
        let instance = self.instances.entry(id).or_default();
        let mut count = |instance: &Tracked, sign| {
            let counts =
                if instance.is_agentless { &mut self.agentless } else { &mut self.by_own_health };
            if instance.not_running > 0 {
                counts[Health::Critical as usize] += sign;
            } else if instance.rows > 0 {
                counts[worst(instance.checks)] += sign;
            }
        };

        count(instance, -1);
        change(instance);
        count(instance, 1);
    }
}

fn worst(checks: Counts) -> usize {
    checks.iter().rposition(|count| *count > 0).unwrap_or(0)
}

/// The numbers of a service at some index.
struct Tally<'i, 'c> {
    input: &'i ReadInput<'c>,
    service: &'i ServiceKey,
    /// The nodes on which the service has had an instance.
    nodes: BTreeMap<Folded, OnNode>,
    total: Counts,
}

impl Tally<'_, '_> {
    /// Counts the present checks of a node, unless that was done or the token may not read it.
    fn track(&mut self, node: Folded) -> IfCached<()> {
        if self.nodes.contains_key(&node) || !self.input.auth.node_read(node.as_str()) {
            return Ok(());
        }
        self.nodes.insert(node.clone(), OnNode::default());
        for check in
            self.input.view.checks_on(&NodeKey { tenant: self.service.tenant, node })?.value
        {
            self.count(&Version::Check(check.clone()), 1);
        }
        Ok(())
    }

    fn is_of_service(&self, version: &Version) -> bool {
        version.service().is_some_and(|name| Folded::same(name, self.service.service.as_str()))
    }

    /// Adds a row, or with the sign -1 removes it.
    fn count(&mut self, version: &Version, sign: i64) {
        let name = match version {
            Version::Check(row) => &row.node,
            Version::Instance(row) if self.is_of_service(version) => &row.node,
            _ => return,
        };
        let Some(node) = self.nodes.get_mut(&name.fold()) else { return };
        let before = node.counts();
        match version {
            Version::Check(row) if row.instance.is_empty() => {
                node.checks[Health::of(row) as usize] += sign;
            }
            Version::Check(row) => {
                let health = Health::of(row) as usize;
                node.change(common_id(&row.instance), |it| it.checks[health] += sign);
            }
            Version::Instance(row) => {
                node.change(common_id(&row.id), |it| {
                    it.rows += sign;
                    if row.phase != Phase::Running {
                        it.not_running += sign;
                    }
                    it.is_agentless = row.is_agentless();
                });
            }
            _ => {}
        }
        for ((total, after), before) in self.total.iter_mut().zip(node.counts()).zip(before) {
            *total += after - before;
        }
    }
}

/// Returns the points after the index `since`; without it, those of the whole window.
pub fn trend(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let view = input.view;
    let query = &input.call.query;
    let tenant = input.tenant();
    let name = query.given("service").ok_or_else(|| Problem::bad("Missing service"))?;
    Problem::unless(input.auth.service_read(name), "service:read", name)?;
    let since = query.given("since").map_or(Ok(0), str::parse);
    let since = Index(since.map_err(|_| Problem::bad("Invalid since: it must be an index"))?);
    view.require(Interest::Registry(tenant))?;
    let service = &ServiceKey::new(tenant, &ServiceName::new(name));
    // The changes of a service lack those of its nodes while it has no instance there.
    let changes = Vec::from_iter(view.changes_near(service, since)?);
    let mut tally = Tally { input, service, nodes: BTreeMap::new(), total: [0; 3] };
    for row in view.stored_of(service)? {
        tally.track(row.node.fold())?;
        tally.count(&Version::Instance(row.clone()), 1);

        if let Some(check) = view.unconfirmed_check(tenant, row) {
            tally.count(&Version::Check(check.clone()), 1);
        }
    }
    for version in changes.iter().filter_map(|change| change.before.as_ref()) {
        match version {
            Version::Instance(row) if tally.is_of_service(version) => {
                tally.track(row.node.fold())?;
            }
            _ => {}
        }
    }
    let mut points = Vec::new();
    for entry in changes.chunk_by(|one, other| one.index == other.index) {
        let after = tally.total;
        for change in entry {
            change.after.iter().for_each(|version| tally.count(version, -1));
            change.before.iter().for_each(|version| tally.count(version, 1));
        }
        if tally.total != after {
            points.push(TrendPoint(entry[0].entry.time.0, entry[0].index.0, after));
        }
    }
    let began = view.history().next().map_or(view.time(), |(_, entry)| entry.time);
    points.push(TrendPoint(began.0, since.max(view.state().window().oldest).0, tally.total));
    points.reverse();
    let trend = Trend { index: view.index().0, time: view.time().0, rows: thinned(points) };
    Ok(of_view(input, &trend))
}

fn thinned(points: Vec<TrendPoint>) -> Vec<TrendPoint> {
    let [first, later @ .., last] = &points[..] else { return points };
    if later.len() as u64 <= 3 * INTERVALS {
        return points;
    }
    let width = last.0.saturating_sub(first.0) / INTERVALS + 1;
    let interval = |point: &TrendPoint| point.0.saturating_sub(first.0) / width;
    let healthy = |point: &&TrendPoint| point.2[0] + point.2[1];
    let mut kept = vec![*first];
    for part in points[1..].chunk_by(|one, other| interval(one) == interval(other)) {
        let extremes = [part.iter().min_by_key(healthy), part.iter().max_by_key(healthy)];
        kept.extend(extremes.into_iter().chain([part.last()]).flatten());
    }
    kept.sort_by_key(|point| point.1);
    kept.dedup();
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_outage_is_kept_among_many_points() {
        let healthy = |at| if at == 4_321 { 0 } else { 5 + at as i64 % 2 };
        let all = Vec::from_iter((0..10_000).map(|at| TrendPoint(at * 7, at, [healthy(at), 0, 0])));
        let kept = thinned(all.clone());
        assert!(kept.len() as u64 <= 3 * INTERVALS + 1, "{} points", kept.len());
        assert!([0, 4_321, 9_999].iter().all(|at| kept.contains(&all[*at])));
        assert!(kept.is_sorted_by_key(|point| point.0));
    }
}
