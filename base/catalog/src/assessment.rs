//! Decides whether an instance gets traffic, for all protocols and sinks.
//!
//! 1. [`CheckRole`] says what a check means.
//! 2. [`View::assess`] turns the checks and the phase of an instance into a set of [`Reason`]s.
//! 3. The [`Policy`] of a protocol or sink turns these reasons into a [`Treatment`].
//!
//! The loss guard and weights are not part of this, because they decide whether an instance exists and which share it
//! gets. Decision 0034.

mod node_checks;
pub mod policy;
mod reason;
pub(crate) mod role;
#[cfg(test)]
mod tests;

pub use node_checks::NodeDependence;
pub use policy::{Decision, Policy, Treatment};
pub use reason::Reason;
pub use role::{CheckRole, is_maintenance_for_consul, maintenance_check_id};

use crate::{Health, State, View};
use model::{Check, Instance, NodeName, Phase, Row, Tenant};
use std::sync::Arc;

/// What runs an instance. A task does not depend on rutter's agent, so some policies treat it differently.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Workload {
    /// Anything but a task of Mesos.
    #[default]
    Other,
    /// A task of Mesos that belongs to no known app.
    MesosTask,
    /// A task of an app of Marathon.
    MarathonTask,
}

impl Workload {
    /// Classifies an instance.
    pub fn of(instance: &Instance) -> Workload {
        match instance.task() {
            None => Workload::Other,
            Some(task) if task.app.is_some() => Workload::MarathonTask,
            Some(_) => Workload::MesosTask,
        }
    }

    fn is_task(self) -> bool {
        self != Workload::Other
    }
}

/// All reasons against sending traffic to an instance. A healthy, running instance has none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Assessment {
    /// One bit for each [`Reason`].
    reasons: u32,
    workload: Workload,
    has_warning: bool,
}

impl Assessment {
    /// Whether this reason applies.
    pub fn has(self, reason: Reason) -> bool {
        self.reasons & reason.bit() != 0
    }

    /// The reasons, in order of precedence.
    pub fn reasons(self) -> impl Iterator<Item = Reason> {
        Reason::ALL.iter().copied().filter(move |reason| self.has(*reason))
    }

    /// Whether an operator has drained the instance, or has put it or its node into maintenance.
    pub fn is_withdrawn(self) -> bool {
        self.has(Reason::Drained)
            || self.has(Reason::Maintenance)
            || self.has(Reason::NodeMaintenance)
    }

    /// Whether any check warns, so that the instance's weight for warnings applies.
    pub fn has_warning(self) -> bool {
        self.has_warning
    }

    /// The reasons that these checks of a node give to its instances.
    fn of_node<'v>(checks: impl Iterator<Item = &'v Arc<Row<Check>>>) -> Assessment {
        let mut assessment = Assessment::default();

        let results = assessment.add_checks(checks);
        if results.has_critical {
            assessment.add(Reason::NodeCritical);
        }
        if results.has_warning {
            assessment.add(Reason::NodeWarning);
        }

        assessment
    }

    fn add(&mut self, reason: Reason) {
        self.reasons |= reason.bit();
    }

    /// Adds the reasons of the checks whose role alone decides. The meaning of the rest depends on their subject, so they
    /// are returned as a summary.
    fn add_checks<'v>(&mut self, checks: impl Iterator<Item = &'v Arc<Row<Check>>>) -> Results {
        let mut results = Results::default();

        for check in checks {
            let health = Health::of(check);
            self.has_warning |= health == Health::Warning;

            match CheckRole::of(check) {
                CheckRole::NodeMaintenance => self.add(Reason::NodeMaintenance),
                CheckRole::Maintenance => self.add(Reason::Maintenance),
                CheckRole::Drain => self.add(Reason::Drained),
                CheckRole::Flapping => self.add(Reason::Flapping),
                CheckRole::SourceStale => self.add(Reason::SourceStale),
                CheckRole::Unconfirmed(_) => self.add(Reason::Unconfirmed),
                CheckRole::UnconfirmedByMarathon => self.add(Reason::UnconfirmedByMarathon),
                CheckRole::AgentDown => self.add(Reason::AgentDown),
                CheckRole::NotReady => self.add(Reason::NotReady),
                CheckRole::Phase => results.is_phase_critical |= health == Health::Critical,
                CheckRole::Health => match health {
                    Health::Passing => results.has_passing = true,
                    Health::Warning => results.has_warning = true,
                    Health::Critical => results.has_critical = true,
                },
            }
        }

        results
    }

    /// Adds what the instance's own row says.
    fn add_own_row(&mut self, phase: Phase, results: Results) {
        if results.has_warning {
            self.add(Reason::Warning);
        }
        if results.has_critical && (results.has_passing || results.has_warning) {
            self.add(Reason::PartlyCritical);
        } else if results.has_critical {
            self.add(Reason::Critical);
        }

        match phase {
            Phase::Running => {}
            // The phase only repeats the failed health check. A policy that excuses that check must excuse the phase too.
            Phase::Unhealthy if results.has_critical && !results.is_phase_critical => {}
            Phase::Unhealthy => self.add(Reason::NotReady),
            Phase::Staging => self.add(Reason::Staging),
            Phase::Unreachable => self.add(Reason::Unreachable),
            Phase::Draining => self.add(Reason::HostDraining),
            Phase::Killing => self.add(Reason::Killing),
        }

        // A source has no other cause to fail a task that runs and is healthy.
        if results.is_phase_critical && matches!(phase, Phase::Running | Phase::Draining) {
            self.add(Reason::NoAddress);
        }
    }

    /// Adds what Mesos says about a task that Marathon lists too.
    fn add_mesos_row(&mut self, phase: Phase, results: Results) {
        if results.has_warning {
            self.add(Reason::Warning);
        }

        // Mesos knows more about the agent, and learns first of a kill. Marathon knows more about the task's health.
        match phase {
            Phase::Unreachable => self.add(Reason::Unreachable),
            Phase::Killing => self.add(Reason::Killing),
            Phase::Draining => self.add(Reason::DrainingInMesos),
            Phase::Staging | Phase::Running | Phase::Unhealthy => {}
        }

        let is_explained = matches!(phase, Phase::Unreachable | Phase::Killing);
        if results.has_critical || (results.is_phase_critical && !is_explained) {
            self.add(Reason::UnhealthyInMesos);
        }
    }
}

/// A summary of the health checks of one node or instance.
#[derive(Debug, Clone, Copy, Default)]
struct Results {
    has_passing: bool,
    has_warning: bool,
    has_critical: bool,
    /// Whether the check with the role [`CheckRole::Phase`] is critical.
    is_phase_critical: bool,
}

/// Assesses many instances of one node, and reads the node's checks only once.
#[derive(Debug, Clone, Copy)]
pub struct NodeAssessor<'v> {
    state: &'v State,
    tenant: Tenant,
    /// Nearly all checks pass. If all on this node do, none of them has to be read.
    has_failing_check: bool,
    of_node: Assessment,
}

impl NodeAssessor<'_> {
    /// Assesses an instance of this node.
    pub fn assess(&self, instance: &Instance) -> Assessment {
        let of_node = if self.has_failing_check && instance.is_agentless() {
            Assessment::of_node(self.state.node_checks_for(self.tenant, instance))
        } else {
            self.of_node
        };
        let mut assessment = Assessment { workload: Workload::of(instance), ..of_node };

        let results = self.add_checks_of(instance, &mut assessment);
        assessment.add_own_row(instance.phase, results);

        if self.state.lone_tasks.check_of(self.tenant, instance).is_some() {
            assessment.add(Reason::UnconfirmedByMarathon);
        } else if let Some(row) = self.state.withheld_for(self.tenant, instance) {
            let results = self.add_checks_of(row, &mut assessment);
            assessment.add_mesos_row(row.phase, results);
        }

        assessment
    }

    fn add_checks_of(&self, row: &Instance, assessment: &mut Assessment) -> Results {
        if !self.has_failing_check {
            return Results::default();
        }

        let checks = self.state.checks_of_instance(self.tenant, row.node.as_str(), row.id.as_str());
        assessment.add_checks(checks)
    }
}

impl View {
    /// Assesses an instance. For a task that Marathon and Mesos both list, both rows count.
    pub fn assess(&self, tenant: Tenant, instance: &Instance) -> Assessment {
        self.state().assess(tenant, instance)
    }

    /// Prepares the assessment of many instances of one node.
    pub fn assessor(&self, tenant: Tenant, node: &NodeName) -> NodeAssessor<'_> {
        self.state().assessor(tenant, node)
    }
}

impl State {
    pub(crate) fn assess(&self, tenant: Tenant, instance: &Instance) -> Assessment {
        self.assessor(tenant, &instance.node).assess(instance)
    }

    fn assessor(&self, tenant: Tenant, node: &NodeName) -> NodeAssessor<'_> {
        let has_failing_check = self.has_failing_check_on(tenant, node.as_str());
        let of_node = if has_failing_check {
            Assessment::of_node(self.checks_of_instance(tenant, node.as_str(), ""))
        } else {
            Assessment::default()
        };

        NodeAssessor { state: self, tenant, has_failing_check, of_node }
    }
}
