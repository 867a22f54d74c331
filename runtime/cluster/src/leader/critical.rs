//! Deregisters instances that have been critical for too long, if no agent or source does it.
//!
//! | owner of the instance | deregistered by |
//! |---|---|
//! | an agent or a source (a reconciler) | its owner, which would otherwise register it again |
//! | an agent whose node has failed, with a check that has `DeregisterCriticalServiceAfter` | the leader, here: all its checks count as critical |
//! | `http` (`catalog/register`), with a check that has `DeregisterCriticalServiceAfter` | the leader, here |
//!
//! The time is measured on the leader's monotonic clock, from when this leader first saw the check
//! critical. A new leader starts again from zero, so an instance may stay longer than configured, but
//! never shorter. Changes of nodes with such a check are examined at most once a second; a recovery
//! shorter than that may be missed.
//!
//! Source: Consul, "Health check configuration", `deregister_critical_service_after`; the minimum and the
//! period are those of Consul's agent. Consul's own leader leaves such rows to `consul-esm`.

use catalog::why::LIVENESS;
use catalog::{CheckKey, IfCached, InstanceKey, NodeKey, View, Watch};
use model::{Check, CheckId, InstanceId, NodeName, Owner, Row, Status, Tenant};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How often the failing checks are scanned.
pub(crate) const PERIOD: Duration = Duration::from_secs(30);

/// The minimum time between two examinations of the critical checks when their nodes change.
pub(crate) const PAUSE: Duration = Duration::from_secs(1);

/// The minimum time that an instance may stay critical; lower settings are raised to it.
const MIN_LIMIT: Duration = Duration::from_secs(60);

/// The critical checks, and since when each is critical.
#[derive(Debug, Default)]
pub(crate) struct Critical {
    since: BTreeMap<CheckKey, Instant>,
}

/// An instance to deregister.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Overdue {
    /// The owner of its row; the removal must be written as this owner.
    pub owner: Owner,
    /// Its node.
    pub node: NodeName,
    /// Its id.
    pub instance: InstanceId,
}

impl Critical {
    /// Scans the failing checks and returns the instances to deregister, sorted by owner.
    pub fn scan(&mut self, view: &View, now: Instant) -> BTreeSet<Overdue> {
        let Ok(checks) = candidates(view) else { return BTreeSet::new() };

        let mut since = BTreeMap::new();
        let mut overdue = BTreeSet::new();
        for row in checks {
            let Ok(Some((limit, owner))) = limit_of(view, row) else { continue };
            let key = NodeKey::new(Tenant::DEFAULT, &row.node).check(&row.id);
            let from = self.since.get(&key).copied().unwrap_or(now);
            since.insert(key, from);

            if now.saturating_duration_since(from) >= limit {
                let node = row.node.clone();
                let instance = row.instance.clone();
                overdue.insert(Overdue { owner, node, instance });
            }
        }

        // Checks that are no longer critical are forgotten.
        self.since = since;
        overdue
    }

    /// Removes the checks that are no longer critical, so that their time starts again from zero.
    pub fn forget_recovered(&mut self, view: &View) {
        self.since.retain(|key, _| {
            let row = view.check(key).ok().flatten();
            row.is_some_and(|row| matches!(limit_of(view, row), Ok(Some(_))))
        });
    }

    /// The nodes of the critical checks, to be watched for changes.
    pub fn watches(&self) -> BTreeSet<Watch> {
        self.since.keys().map(|key| Watch::Node(key.node_key())).collect()
    }
}

/// The checks that can count as critical: the failing ones, and all checks of a failed node. Some may be repeated.
fn candidates(view: &View) -> IfCached<Vec<&Arc<Row<Check>>>> {
    let mut candidates = Vec::new();

    for row in view.failing_checks(Tenant::DEFAULT)? {
        candidates.push(row);

        if model::Folded::same(row.id.as_str(), LIVENESS) {
            candidates.extend(view.checks_on(&NodeKey::new(Tenant::DEFAULT, &row.node))?.value);
        }
    }

    Ok(candidates)
}

/// How long the instance of this check may stay critical, and its owner. `None` if the check has no
/// limit or is not critical, or if the owner of the check or of the instance is a reconciler that still runs.
fn limit_of(view: &View, row: &Row<Check>) -> IfCached<Option<(Duration, Owner)>> {
    let definition = row.definition.as_deref();
    let limit =
        definition.and_then(|definition| definition.deregister_critical_service_after.positive());
    let Some(limit) = limit else { return Ok(None) };

    let node = NodeKey::new(Tenant::DEFAULT, &row.node);
    let liveness = view.check(&node.check(&CheckId::from(LIVENESS)))?;
    let has_node_failed = liveness.is_some_and(|check| check.status == Status::Critical);
    let is_failed_agent = |owner: &Owner| has_node_failed && *owner == Owner::agent(&node.node);

    // A reconciler deregisters its own instances, unless it is the agent of a failed node.
    let is_critical = row.status == Status::Critical && !row.owner.reconciles();
    if row.instance.is_empty() || !(is_critical || is_failed_agent(&row.owner)) {
        return Ok(None);
    }

    let key: InstanceKey = node.instance(&row.instance);
    let owner = view.instance(&key)?.map(|instance| instance.owner.clone());
    let owner = owner.filter(|owner| !owner.reconciles() || is_failed_agent(owner));
    Ok(owner.map(|owner| (limit.max(MIN_LIMIT), owner)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::{Acl, Claim, Command, Entry, apply};
    use model::{CheckDefinition, Index, Instance as Row, Nanos, Node, Timestamp};

    /// A catalog to which entries are applied one by one.
    struct Rows {
        view: View,
        now: Instant,
    }

    impl Rows {
        fn new() -> Rows {
            let mut rows = Rows { view: View::new(Acl::Off), now: Instant::now() };
            rows.write("http", Command::PutNode(Node { name: "n".into(), ..Node::default() }));
            rows
        }

        fn write(&mut self, owner: &str, command: Command) {
            let owner = Owner::new(owner);
            let claim = if owner.reconciles() { Claim::Reconcile } else { Claim::Explicit };
            let entry = Entry { owner, claim, ..Entry::new(Timestamp(1), vec![command]) };
            let index = Index(self.view.index().0 + 1);
            self.view = apply(&self.view, [(index, entry)]).view;
        }

        fn instance(&mut self, owner: &str, id: &str) {
            let row =
                Row { node: "n".into(), id: id.into(), service: "s".into(), ..Row::default() };
            self.write(owner, Command::PutInstance(Box::new(row)));
        }

        /// Writes a check `c-ID` of the instance, which may stay critical for `limit` seconds.
        fn check(&mut self, owner: &str, id: &str, status: &str, limit: i64) {
            let definition = CheckDefinition {
                deregister_critical_service_after: Nanos::seconds(limit),
                ..CheckDefinition::default()
            };
            let row = Check {
                node: "n".into(),
                id: format!("c-{id}").as_str().into(),
                instance: id.into(),
                status: Status::parse(status),
                definition: Some(Box::new(definition)),
                ..Check::default()
            };
            self.write(owner, Command::PutCheck(Box::new(row)));
        }

        /// Scans the checks `after` seconds later; returns the owner and id of each instance to
        /// deregister.
        fn scan(&mut self, critical: &mut Critical, after: u64) -> Vec<String> {
            self.now += Duration::from_secs(after);
            let overdue = critical.scan(&self.view, self.now);
            overdue.into_iter().map(|row| format!("{} {}", row.owner, row.instance)).collect()
        }
    }

    #[test]
    fn instances_without_a_reconciler_are_deregistered_after_their_limit_but_not_within_a_minute() {
        let mut rows = Rows::new();
        let mut critical = Critical::default();
        for (id, limit) in [("long", 300), ("never", 0), ("short", 1)] {
            rows.instance("http", id);
            rows.check("http", id, "critical", limit);
        }
        rows.check("http", "", "critical", 1);
        assert!(rows.scan(&mut critical, 0).is_empty());
        assert!(rows.scan(&mut critical, 59).is_empty());
        assert_eq!(rows.scan(&mut critical, 1), ["http short"]);
        assert_eq!(rows.scan(&mut critical, 240), ["http long", "http short"]);
    }

    #[test]
    fn instances_and_checks_of_reconcilers_are_ignored() {
        let mut rows = Rows::new();
        let mut critical = Critical::default();
        rows.instance("agent/n", "a");
        rows.check("agent/n", "a", "critical", 60);
        rows.instance("source/marathon/main", "b");
        rows.check("http", "b", "critical", 60);
        rows.instance("http", "c");
        rows.check("agent/n", "c", "critical", 60);
        rows.instance("http", "taken");
        rows.check("http", "taken", "critical", 60);
        assert!(rows.scan(&mut critical, 0).is_empty());
        rows.instance("agent/n", "taken");
        assert!(rows.scan(&mut critical, 600).is_empty());
        assert!(critical.watches().is_empty());
    }

    #[test]
    fn instances_of_an_agent_are_deregistered_when_its_node_has_failed_for_their_limit() {
        let mut rows = Rows::new();
        let mut critical = Critical::default();
        let node = |rows: &mut Rows, status| {
            let check = crate::member_rows::liveness(&"n".into(), status);
            rows.write(Owner::leader().as_str(), Command::PutCheck(Box::new(check)));
        };
        for (owner, id, limit) in [("agent/n", "a", 90), ("agent/n", "never", 0), ("http", "h", 90)]
        {
            rows.instance(owner, id);
            rows.check(owner, id, "passing", limit);
        }
        node(&mut rows, Status::Critical);
        assert!(rows.scan(&mut critical, 0).is_empty() && rows.scan(&mut critical, 89).is_empty());
        node(&mut rows, Status::Passing);
        critical.forget_recovered(&rows.view);
        node(&mut rows, Status::Critical);
        assert!(rows.scan(&mut critical, 1).is_empty(), "it was back in between");
        assert_eq!(rows.scan(&mut critical, 90), ["agent/n a"]);
    }

    #[test]
    fn a_recovery_between_two_scans_restarts_the_time() {
        let mut rows = Rows::new();
        let mut critical = Critical::default();
        rows.instance("http", "a");
        rows.check("http", "a", "critical", 60);
        rows.scan(&mut critical, 0);
        assert_eq!(critical.watches().len(), 1);
        rows.check("http", "a", "passing", 60);
        critical.forget_recovered(&rows.view);
        assert!(critical.watches().is_empty());
        rows.check("http", "a", "critical", 60);
        assert!(rows.scan(&mut critical, 30).is_empty());
        assert!(rows.scan(&mut critical, 59).is_empty());
        assert_eq!(rows.scan(&mut critical, 1), ["http a"]);
    }

    #[test]
    fn a_new_leader_restarts_the_time() {
        let mut rows = Rows::new();
        let mut old = Critical::default();
        rows.instance("http", "a");
        rows.check("http", "a", "critical", 60);
        rows.scan(&mut old, 0);
        let mut new = Critical::default();
        assert!(rows.scan(&mut new, 59).is_empty());
        assert!(rows.scan(&mut new, 59).is_empty());
        assert_eq!(rows.scan(&mut new, 1), ["http a"]);
    }

    /// Random histories: no instance is deregistered before its limit or while a reconciler owns
    /// it, and every other one is soon after its limit.
    #[test]
    fn exactly_the_instances_over_their_limit_are_deregistered_at_any_time() {
        for seed in testkit::scheduled::seeds(1..41, 400) {
            history(seed);
        }
    }

    fn history(seed: u64) {
        const LIMIT: u64 = 90;
        let mut random = testkit::rng::Rng::new(seed);
        let mut rows = Rows::new();
        let mut critical = Critical::default();
        // Since when each instance is critical without a reconciler, in seconds.
        let mut since: [Option<u64>; 3] = [None; 3];
        for id in ["0", "1", "2"] {
            rows.instance("http", id);
        }
        let start = rows.now;
        for second in 0..2_000 {
            rows.now = start + Duration::from_secs(second);
            if random.below(40) == 0 {
                let at = random.below(3) as usize;
                let id = at.to_string();
                let owner = ["http", "http", "agent/n"][random.below(3) as usize];
                let status =
                    ["passing", "critical", "critical", "critical"][random.below(4) as usize];
                rows.write("http", Command::RemoveInstance("n".into(), id.as_str().into()));
                critical.forget_recovered(&rows.view);
                rows.instance(owner, &id);
                rows.check(owner, &id, status, LIMIT as i64);
                since[at] = (status == "critical" && owner == "http").then_some(second);
            }
            if second % PERIOD.as_secs() != 0 {
                continue;
            }
            let overdue = rows.scan(&mut critical, 0);
            for (at, since) in since.iter_mut().enumerate() {
                let lasted = since.map_or(0, |since| second - since);
                if overdue.contains(&format!("http {at}")) {
                    assert!(lasted >= LIMIT, "seed {seed}: {at} deregistered after {lasted} s");
                    let gone = at.to_string().as_str().into();
                    rows.write("http", Command::RemoveInstance("n".into(), gone));
                    *since = None;
                } else {
                    let latest = LIMIT + 2 * PERIOD.as_secs();
                    assert!(lasted < latest, "seed {seed}: {at} still registered after {lasted} s");
                }
            }
        }
    }
}
