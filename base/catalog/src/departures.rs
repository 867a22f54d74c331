//! Which failed machines need no attention: the client agents of a group, such as an autoscaling group.
//!
//! A machine belongs to a group if its invitation could be used several times. Only servers hold the admissions, so a
//! client agent's view knows no such machine.

use crate::{Health, IfCached, NodeKey, ServiceKey, View};
use model::acl::{Admission, InvitationId, InvitedRole, Kind};
use model::{Folded, Tenant};
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

const TENANT: Tenant = Tenant::DEFAULT;

/// Tells the machines of groups from those that were invited one by one.
pub struct Groups<'v> {
    view: &'v View,
    /// How many admissions name each invitation. It is counted only if an invitation has been forgotten.
    uses: OnceCell<BTreeMap<u64, usize>>,
}

impl<'v> Groups<'v> {
    /// The groups in a view.
    pub fn of(view: &'v View) -> Groups<'v> {
        Groups { view, uses: OnceCell::new() }
    }

    /// The admission of a node, if the node is a client agent from a reusable invitation.
    pub fn member(&self, node: &str) -> Option<&'v Admission> {
        let admission = self.view.acl(TENANT).admission(node)?;
        let is_member = admission.grant.role == InvitedRole::Agent
            && admission.end.is_none()
            && (admission.is_ephemeral || self.is_reusable(admission.invitation));

        is_member.then_some(admission)
    }

    fn is_reusable(&self, id: InvitationId) -> bool {
        if let Some(invitation) = self.view.acl(TENANT).invitation(id) {
            return invitation.max_uses != Some(1);
        }

        // A used-up invitation is forgotten long before its machines are.
        let uses = self.uses.get_or_init(|| {
            let mut uses = BTreeMap::new();
            for admission in admissions(self.view) {
                *uses.entry(admission.invitation.0).or_default() += 1;
            }
            uses
        });
        id != InvitationId::default() && uses.get(&id.0).is_some_and(|count| *count > 1)
    }
}

/// The `failed` nodes that belong to a group, and whose services have their minimum on other nodes.
pub fn harmless<'n>(view: &View, failed: &[&'n str]) -> IfCached<Vec<&'n str>> {
    let groups = Groups::of(view);
    let mut survivors = Survivors {
        view,
        failed: failed.iter().map(|node| Folded::new(node)).collect(),
        services: BTreeMap::new(),
        has_load_balancer: None,
    };

    let mut harmless = Vec::new();
    for node in failed {
        if let Some(admission) = groups.member(node)
            && survivors.replace(admission)?
        {
            harmless.push(*node);
        }
    }
    Ok(harmless)
}

fn admissions(view: &View) -> impl Iterator<Item = &Admission> {
    view.acl(TENANT).all(Kind::Admission).filter_map(|row| row.admission())
}

/// What the nodes that have not failed provide. Each verdict is kept, because a group's machines have the same services.
struct Survivors<'v> {
    view: &'v View,
    failed: BTreeSet<Folded>,
    services: BTreeMap<ServiceKey, bool>,
    has_load_balancer: Option<bool>,
}

impl Survivors<'_> {
    /// Whether they do all the work of a failed machine.
    fn replace(&mut self, machine: &Admission) -> IfCached<bool> {
        let node = NodeKey::new(TENANT, &machine.name.as_str().into());
        let instances = self.view.instances_on(&node)?;
        let mut services =
            Vec::from_iter(instances.iter().map(|it| ServiceKey::new(TENANT, &it.service)));

        // A grant alone does not say that the service should run, but a minimum does.
        for granted in &machine.grant.services {
            let service = ServiceKey::new(TENANT, &granted.as_str().into());
            if self.view.min_healthy(&service)? > 0 {
                services.push(service);
            }
        }

        for service in services {
            if !self.have_minimum(service)? {
                return Ok(false);
            }
        }
        Ok(!machine.grant.is_load_balancer || self.include_load_balancer())
    }

    fn have_minimum(&mut self, service: ServiceKey) -> IfCached<bool> {
        if let Some(verdict) = self.services.get(&service) {
            return Ok(*verdict);
        }

        let mut missing = self.view.min_healthy(&service)?.max(1);
        for offer in self.view.service(&service)? {
            // The leader marks the instances of a node a moment after gossip has declared it failed.
            if !self.failed.contains(&offer.instance.node.fold())
                && self.view.health(TENANT, offer.instance) != Health::Critical
            {
                missing = missing.saturating_sub(1);
            }
        }

        self.services.insert(service, missing == 0);
        Ok(missing == 0)
    }

    /// A load balancer registers no service, but the loss of the last one is an outage.
    fn include_load_balancer(&mut self) -> bool {
        *self.has_load_balancer.get_or_insert_with(|| {
            admissions(self.view).filter(|it| it.grant.is_load_balancer).any(|it| {
                let node = NodeKey::new(TENANT, &it.name.as_str().into());

                it.end.is_none()
                    && !self.failed.contains(&Folded::new(&it.name))
                    && matches!(self.view.node_row(&node), Ok(Some(_)))
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Command;
    use crate::acl::Change;
    use crate::min_healthy::Minimum;
    use crate::tables::rig::{Rig, put_check, put_instance, put_node};
    use model::Index;
    use model::acl::{Grant, Invitation, Object};

    const SINGLE: InvitationId = InvitationId(1);
    const FOR_THREE: InvitationId = InvitationId(2);
    const FORGOTTEN: InvitationId = InvitationId(3);

    fn create(rig: &mut Rig, object: Object) {
        rig.does(Command::Acl(Change::Create(object, None).into()));
    }

    /// The nodes `a1` to `a3` with this admission, each with an instance of `web`.
    fn group(admission: &Admission) -> Rig {
        let mut rig = Rig::new();
        for (id, uses) in [(SINGLE, 1), (FOR_THREE, 3)] {
            let invitation = Invitation { id, max_uses: Some(uses), ..Invitation::default() };
            create(&mut rig, Object::Invitation(invitation.into()));
        }

        for node in ["a1", "a2", "a3"] {
            rig.does(put_node(node, 0, "10.0.0.1"));
            rig.does(put_instance(node, "web", "web"));
            let admission = Admission { name: node.into(), ..admission.clone() };
            create(&mut rig, Object::Admission(admission.into()));
        }
        rig
    }

    fn ephemeral(grant: Grant) -> Admission {
        Admission { is_ephemeral: true, grant, ..Admission::default() }
    }

    fn minimum(service: &str, count: u32) -> Command {
        Minimum { count, stated_at: Index(0) }.command(Folded::new(service))
    }

    #[test]
    fn only_an_agent_from_a_reusable_invitation_may_depart() {
        let invited = |invitation| Admission { invitation, ..Admission::default() };

        for (case, admission, is_harmless) in [
            ("unlimited uses", ephemeral(Grant::default()), true),
            ("three uses", invited(FOR_THREE), true),
            ("several uses of a forgotten invitation", invited(FORGOTTEN), true),
            ("one use", invited(SINGLE), false),
            ("no invitation", Admission::default(), false),
            ("a server", ephemeral(Grant { role: InvitedRole::Server, ..Grant::default() }), false),
        ] {
            let found = harmless(&group(&admission).view, &["A1", "stranger"]).unwrap();
            assert_eq!(found, Vec::from_iter(is_harmless.then_some("A1")), "{case}");
        }
    }

    #[test]
    fn a_departure_is_harmless_while_other_machines_do_the_work() {
        for (case, change, failed, expected) in [
            ("one instance is left", None, "a1 a2", "a1 a2"),
            ("none is left", None, "a1 a2 a3", ""),
            ("the last is critical", Some(put_check("a3", "c", "web", "critical")), "a1 a2", ""),
            ("the minimum is met", Some(minimum("web", 2)), "a1", "a1"),
            ("the minimum is missed", Some(minimum("web", 2)), "a1 a2", ""),
            ("a service of one machine", Some(put_instance("a1", "db", "db")), "a1 a2", "a2"),
            ("a granted service is missing", Some(minimum("api", 1)), "a1", ""),
        ] {
            let mut rig =
                group(&ephemeral(Grant { services: vec!["api".into()], ..Grant::default() }));
            if let Some(change) = change {
                rig.does(change);
            }

            let found = harmless(&rig.view, &Vec::from_iter(failed.split(' '))).unwrap();
            assert_eq!(found.join(" "), expected, "{case}");
        }
    }

    #[test]
    fn the_last_load_balancer_may_not_depart() {
        let mut rig = group(&ephemeral(Grant { is_load_balancer: true, ..Grant::default() }));
        rig.does(put_node("other", 0, "10.0.0.2"));
        rig.does(put_instance("other", "web", "web"));

        assert_eq!(harmless(&rig.view, &["a1", "a2"]).unwrap(), ["a1", "a2"]);
        assert!(harmless(&rig.view, &["a1", "a2", "a3"]).unwrap().is_empty());
    }
}
