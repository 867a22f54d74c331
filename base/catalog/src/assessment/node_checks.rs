//! Decides which checks of a node count for an instance that is listed on it.
//!
//! Usually all of them do. An agentless instance runs elsewhere, so the health of its server says nothing about it.

use super::CheckRole;
use crate::why::is_agent_down;
use crate::{State, View};
use model::{Check, Instance, Row, Status, Tenant};
use std::sync::Arc;

/// How much of its node's health an instance shares.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeDependence {
    /// It runs on the node, so all checks count.
    Full,
    /// It is agentless and has no health check. Only the server's failure counts, because nothing else could reveal
    /// that it was a container on that machine.
    Liveness,
    /// It is agentless and has a health check, which another server takes over if necessary.
    Independent,
}

impl NodeDependence {
    /// Whether a check of the node counts for the instance.
    ///
    /// Passing checks always do. They change no verdict, and clients expect `serfHealth` in the list.
    pub fn includes(self, check: &Check) -> bool {
        match self {
            NodeDependence::Full => true,
            NodeDependence::Liveness => check.status == Status::Passing || is_agent_down(check),
            NodeDependence::Independent => check.status == Status::Passing,
        }
    }
}

impl View {
    /// How much of its node's health an instance shares.
    pub fn node_dependence(&self, tenant: Tenant, instance: &Instance) -> NodeDependence {
        self.state().node_dependence(tenant, instance)
    }
}

impl State {
    fn node_dependence(&self, tenant: Tenant, instance: &Instance) -> NodeDependence {
        if !instance.is_agentless() {
            return NodeDependence::Full;
        }

        let mut own = self.checks_of_instance(tenant, instance.node.as_str(), instance.id.as_str());
        if own.any(|check| check.owner.reconciles() && CheckRole::of(check) == CheckRole::Health) {
            NodeDependence::Independent
        } else {
            NodeDependence::Liveness
        }
    }

    /// The checks of an instance's node that count for the instance.
    pub(crate) fn node_checks_for<'s>(
        &'s self,
        tenant: Tenant,
        instance: &Instance,
    ) -> impl Iterator<Item = &'s Arc<Row<Check>>> {
        let dependence = self.node_dependence(tenant, instance);
        let checks = self.checks_of_instance(tenant, instance.node.as_str(), "");

        checks.filter(move |check| dependence.includes(check))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::assessment::{Treatment, policy};
    use crate::tables::rig::{Rig, put_node};
    use crate::why::{Judge, Terms};
    use crate::{Command, Health};

    fn put_check(id: &str, instance: &str, status: Status) -> Command {
        let check = Check {
            node: "s1".into(),
            id: id.into(),
            instance: instance.into(),
            status,
            ..Check::default()
        };
        Command::PutCheck(Box::new(check))
    }

    #[test]
    fn every_reader_ignores_the_server_of_an_agentless_instance() {
        let cases = [
            ("_node_maintenance", Status::Critical, &["checked", "unchecked"][..]),
            ("disk", Status::Critical, &["checked", "unchecked"]),
            ("disk", Status::Warning, &["checked", "unchecked"]),
            ("serfHealth", Status::Critical, &["checked"]),
        ];

        for (node_check, status, served) in cases {
            let mut rig = Rig::new();
            rig.does(put_node("s1", 0, "10.0.0.1"));

            let ids = ["checked", "local", "unchecked", "failing"];
            for id in ids {
                let mut instance = Instance {
                    node: "s1".into(),
                    id: id.into(),
                    service: "web".into(),
                    ..Instance::default()
                };
                instance.set_agentless(id != "local");
                rig.reconciles("agent/s1", Command::PutInstance(Box::new(instance)));
            }
            rig.reconciles("agent/s1", put_check("up", "checked", Status::Passing));
            rig.reconciles("agent/s1", put_check("down", "failing", Status::Critical));
            rig.does(put_check(node_check, "", status));

            let terms = Terms { worst: Health::Passing, running: true, tags: Default::default() };
            let judge = Judge::new(terms, &rig.view, Tenant::DEFAULT);
            for id in ids {
                let instance = rig.instance("s1", id).unwrap();
                let assessment = rig.view.assess(Tenant::DEFAULT, instance);
                let verdicts = [
                    policy::DEFAULTS
                        .iter()
                        .all(|policy| policy.treat(assessment) == Treatment::Serve),
                    rig.view.health(Tenant::DEFAULT, instance) == Health::Passing,
                    judge.judge(instance).is_ok(),
                ];
                assert_eq!(verdicts, [served.contains(&id); 3], "{id} with {node_check}");
            }
        }
    }
}
