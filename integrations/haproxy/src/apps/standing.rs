//! Whether an instance gets traffic.
//!
//! Any instance that is killed or in maintenance leaves: only its open connections go on. One that an operator drains
//! gets no new connections. A task gets them only as the app's last resort if its Mesos agent is drained, or if the
//! agent of rutter on its node has died.
//!
//! Otherwise health decides, unless `health_check` is off:
//!
//! | | gets traffic |
//! |---|---|
//! | task of Marathon | if all results of its health checks are good; `any_alive`: if one is. The checks of its node do not count, because an unreachable task usually goes on |
//! | other instance | if neither its own checks nor those of its node are critical, as in DNS; `any_alive`: if one of its own is not |
//! | either, while flap damping withholds it or its source is stale | never |

use super::super::app::Condition;
use super::super::settings::Options;
use catalog::ageing::is_stale_check;
use catalog::damping::is_damping;
use catalog::drain;
use catalog::unconfirmed::is_unconfirmed;
use catalog::why::{is_agent_down, is_maintenance};
use model::{Check, Folded, Instance, Phase, Row, Status};
use std::sync::Arc;

/// Whether an instance gets traffic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// It is not in the configuration.
    Out,
    /// It is in the configuration.
    In(Condition),
    /// It gets new connections only if no other instance of the app does.
    Yielding,
    /// Only its open connections go on.
    Leaving,
}

/// The checks of a node and its instances. One list for each node is found faster than one for each instance.
#[derive(Debug, Clone, Default)]
pub struct NodeChecks<'v> {
    is_in_maintenance: bool,
    is_agent_down: bool,
    /// Whether any other check of the node is critical.
    is_critical: bool,
    /// The checks of its instances, sorted by the folded id of the instance.
    instance_checks: Vec<&'v Arc<Row<Check>>>,
}

impl<'v> NodeChecks<'v> {
    /// Summarizes the node's own checks, and indexes those of its instances. `checks` are all checks on the node.
    pub fn of(mut checks: Vec<&'v Arc<Row<Check>>>) -> NodeChecks<'v> {
        let mut node = NodeChecks::default();
        for check in &checks {
            if is_agent_down(check) {
                node.is_agent_down = true;
            } else if check.instance.is_empty() && check.status == Status::Critical {
                node.is_in_maintenance |= is_maintenance(check);
                node.is_critical = true;
            }
        }

        checks.retain(|check| !check.instance.is_empty());
        checks.sort_by(|one, other| Folded::order(one.instance.as_str(), other.instance.as_str()));
        node.instance_checks = checks;

        node
    }

    fn of_instance(&self, row: &Instance) -> &[&'v Arc<Row<Check>>] {
        let order = |check: &Row<Check>| Folded::order(check.instance.as_str(), row.id.as_str());
        let start = self.instance_checks.partition_point(|check| order(check).is_lt());

        // An instance has few checks, so their end is found by a scan.
        let rest = &self.instance_checks[start..];
        let end = rest.iter().position(|check| order(check).is_ne()).unwrap_or(rest.len());
        &rest[..end]
    }
}

/// A summary of the checks of one instance.
#[derive(Debug, Default)]
struct OwnChecks {
    is_in_maintenance: bool,
    is_drained: bool,
    /// Whether flap damping withholds it, or its source is stale.
    is_withheld: bool,
    /// Whether its node had failed, and its source has not confirmed it since.
    is_unconfirmed: bool,
    /// How many results of health checks are good.
    good: usize,
    /// How many results of health checks are critical.
    bad: usize,
    /// Whether a check says that the task is unhealthy for a reason other than its health checks.
    is_unhealthy: bool,
}

impl OwnChecks {
    fn add(&mut self, instance: &Instance, check: &Row<Check>, is_marathon_task: bool) {
        let is_critical = check.status == Status::Critical;
        // Such as `marathon:TASK:readiness`. The phase itself is read from the row.
        let kind = check.id.as_str().strip_prefix(instance.id.as_str()).unwrap_or_default();

        if drain::is_drain(check) {
            self.is_drained = true;
        } else if is_damping(check) || is_stale_check(check) {
            self.is_withheld = true;
        } else if is_unconfirmed(check) {
            self.is_unconfirmed = true;
        } else if is_maintenance(check) {
            self.is_in_maintenance |= is_critical;
        } else if is_marathon_task && matches!(kind, ":readiness" | ":phase") {
            self.is_unhealthy |= is_critical;
        } else if is_critical {
            self.bad += 1;
        } else {
            self.good += 1;
        }
    }

    fn is_healthy(&self, options: &Options) -> bool {
        let has_enough_good = self.bad == 0 || (options.any_alive && self.good > 0);
        has_enough_good && !self.is_withheld
    }
}

/// Whether an instance gets traffic. `other` is the row that Mesos has for the same task.
pub fn of(
    row: &Row<Instance>,
    other: Option<&Arc<Row<Instance>>>,
    node: &NodeChecks<'_>,
    options: &Options,
) -> Standing {
    let is_marathon_task = super::marathon_app(row).is_some();
    let mut own = OwnChecks::default();
    for check in node.of_instance(row) {
        own.add(row, check, is_marathon_task);
    }

    let mut is_killed = row.phase == Phase::Killing;
    let mut yields = row.phase == Phase::Draining;

    // Mesos lists the same task, and knows more about its agent.
    if let Some(other) = other {
        is_killed |= other.phase == Phase::Killing;
        yields |= other.phase == Phase::Draining;
        for check in node.of_instance(other) {
            own.is_drained |= drain::is_drain(check);
            own.is_in_maintenance |= check.status == Status::Critical && is_maintenance(check);
        }
    }

    // A task of Mesos does not depend on the agent of rutter, unlike an instance that this agent checks.
    let outlives_agent = row.is_task();
    let has_lost_agent = node.is_agent_down || own.is_unconfirmed;
    if has_lost_agent && outlives_agent && options.health_check {
        yields = true;
    }
    let fails_with_node = node.is_critical || (has_lost_agent && !outlives_agent);

    let is_healthy = if !options.health_check {
        true
    } else if !is_marathon_task {
        !fails_with_node && own.is_healthy(options)
    } else if row.phase == Phase::Unhealthy {
        // Only `any_alive` can excuse this phase, and only if a failed health check explains it. If all health checks
        // succeed, the task's deployment waits for it, or one of them has just failed.
        own.bad > 0 && own.is_healthy(options) && !own.is_unhealthy
    } else {
        own.is_healthy(options)
    };

    // Leaving comes before health, so that an instance that fails its checks as it shuts down keeps its connections.
    if row.phase == Phase::Staging {
        Standing::Out
    } else if is_killed || node.is_in_maintenance || own.is_in_maintenance {
        Standing::Leaving
    } else if !is_healthy {
        Standing::Out
    } else if own.is_drained {
        Standing::In(Condition::Draining)
    } else if yields {
        Standing::Yielding
    } else {
        Standing::In(Condition::Ready)
    }
}
