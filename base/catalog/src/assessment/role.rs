//! What a check means. This is the one place that derives a role from a check's id.
//!
//! Users choose the ids of their checks freely, so a similar id is never enough. A role needs the exact id, the instance or
//! node that this id names, and the owner that writes such checks.

use crate::same_task::lone;
use crate::unconfirmed::Doubt;
use crate::why::is_agent_down;
use crate::{IfCached, NodeKey, View, ageing, damping, drain};
use model::{Check, CheckId, Folded, Instance, InstanceId, Owner, Row, Status, Tenant};

const NODE_MAINTENANCE: &str = "_node_maintenance";
const MAINTENANCE_PREFIX: &str = "_service_maintenance:";

/// The owners that report phases as checks. In other sources, such as files, users can choose the ids of checks.
const ORCHESTRATORS: [&str; 3] = ["source/marathon/", "source/mesos/", "source/ecs/"];

/// What the leader appends to the id of its check while a user's check has that id.
const ESCAPE: char = '_';

/// The meaning of a check. Only [`CheckRole::Health`] and [`CheckRole::Phase`] can have another status than critical.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CheckRole {
    /// An ordinary health check of an instance or a node.
    Health,
    /// An operator has put the node into maintenance.
    NodeMaintenance,
    /// An operator has put the instance into maintenance.
    Maintenance,
    /// An operator has drained the instance.
    Drain,
    /// The leader withholds the instance because it flaps.
    Flapping,
    /// The leader withholds the instance because nobody has read its source for `stale_after`.
    SourceStale,
    /// The leader withholds the instance until its source confirms that it has survived the failure of its node.
    Unconfirmed(Doubt),
    /// Only Mesos lists the task, although a Marathon source knows its app. The view derives this check.
    UnconfirmedByMarathon,
    /// The node's agent has died.
    AgentDown,
    /// The task's readiness check has not succeeded.
    NotReady,
    /// A source repeats the phase of a task for Consul's clients, which read only checks.
    Phase,
}

impl CheckRole {
    /// Finds the role of a check.
    pub fn of(check: &Row<Check>) -> CheckRole {
        let is_critical = check.status == Status::Critical;

        match suffix(check) {
            Some(":phase") if is_orchestrator(&check.owner) => CheckRole::Phase,
            _ if !is_critical => CheckRole::Health,
            Some(":readiness") if is_orchestrator(&check.owner) => CheckRole::NotReady,
            Some(lone::SUFFIX) if is_orchestrator(&check.owner) => CheckRole::UnconfirmedByMarathon,
            _ if check.instance.is_empty() => CheckRole::of_node(check),
            _ if check.owner == Owner::leader() => CheckRole::of_leader(check),
            _ if is_named(check, MAINTENANCE_PREFIX) => CheckRole::Maintenance,
            // A drain is written through the HTTP API, and never by an agent or a source.
            _ if is_named(check, drain::PREFIX) && !check.owner.reconciles() => CheckRole::Drain,
            _ => CheckRole::Health,
        }
    }

    /// Consul reserves these ids, and an import copies such checks, so their owner does not matter.
    fn of_node(check: &Check) -> CheckRole {
        if check.id.as_str() == NODE_MAINTENANCE {
            CheckRole::NodeMaintenance
        } else if is_agent_down(check) {
            CheckRole::AgentDown
        } else {
            CheckRole::Health
        }
    }

    fn of_leader(check: &Check) -> CheckRole {
        if is_named(check, damping::PREFIX) {
            return CheckRole::Flapping;
        }

        let suffix = suffix(check).unwrap_or_default().trim_end_matches(ESCAPE);
        if suffix == ageing::SUFFIX {
            return CheckRole::SourceStale;
        }

        let doubt = Doubt::ALL.into_iter().find(|doubt| doubt.suffix() == suffix);
        doubt.map_or(CheckRole::Health, CheckRole::Unconfirmed)
    }

    /// The name for programs.
    pub fn name(self) -> &'static str {
        match self {
            CheckRole::Health => "health",
            CheckRole::NodeMaintenance => "node_maintenance",
            CheckRole::Maintenance => "maintenance",
            CheckRole::Drain => "drain",
            CheckRole::Flapping => "flapping",
            CheckRole::SourceStale => "source_stale",
            CheckRole::Unconfirmed(_) => "unconfirmed",
            CheckRole::UnconfirmedByMarathon => "unconfirmed_by_marathon",
            CheckRole::AgentDown => "agent_down",
            CheckRole::NotReady => "not_ready",
            CheckRole::Phase => "phase",
        }
    }
}

fn is_orchestrator(owner: &Owner) -> bool {
    ORCHESTRATORS.iter().any(|prefix| owner.as_str().starts_with(prefix))
}

/// What follows the id of its instance in the id of a check.
fn suffix(check: &Check) -> Option<&str> {
    check.id.as_str().strip_prefix(check.instance.as_str())
}

/// Whether the id of a check is this prefix, followed by the id of its own instance.
fn is_named(check: &Check, prefix: &str) -> bool {
    let named = check.id.as_str().strip_prefix(prefix);
    named.is_some_and(|id| Folded::same(id, check.instance.as_str()))
}

/// Whether a check that is not stored yet has the id that drains its instance or puts it into maintenance.
pub(crate) fn has_withdrawal_id(check: &Check) -> bool {
    is_named(check, drain::PREFIX) || is_named(check, MAINTENANCE_PREFIX)
}

/// The id of the check that puts an instance into maintenance, or for `None` a node.
pub fn maintenance_check_id(instance: Option<&InstanceId>) -> CheckId {
    match instance {
        Some(instance) => CheckId::new(format!("{MAINTENANCE_PREFIX}{instance}")),
        None => CheckId::from(NODE_MAINTENANCE),
    }
}

/// Whether Consul's own programs take a check for maintenance. They look only at the start of its id.
///
/// Use this only to imitate them, as for `HealthChecks.AggregatedStatus` of the Go client. Otherwise use [`CheckRole`].
pub fn is_maintenance_for_consul(check: &Check) -> bool {
    let id = check.id.as_str();
    id == NODE_MAINTENANCE || id.starts_with(MAINTENANCE_PREFIX)
}

/// The id under which the leader can add a check to an instance without replacing a check of another owner.
pub(crate) fn id_for_leader(view: &View, instance: &Instance, suffix: &str) -> IfCached<CheckId> {
    let node = NodeKey::new(Tenant::DEFAULT, &instance.node);
    let mut id = CheckId::new(format!("{}{suffix}", instance.id));

    while view.check(&node.check(&id))?.is_some_and(|check| check.owner != Owner::leader()) {
        id = CheckId::new(format!("{id}{ESCAPE}"));
    }

    Ok(id)
}
