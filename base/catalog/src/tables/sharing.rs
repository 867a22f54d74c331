//! Lets a new row share memory with the rows that exist. Its content stays the same.
//!
//! Instances and checks repeat the names of their node and their service. The checks of a service also tend to have the
//! same id, name and settings on all its nodes.

use super::Before;
use super::sorted::SortKey;
use crate::state::State;
use crate::{CheckKey, ServiceKey};
use model::{Check, Instance, Row, Tenant};
use std::sync::Arc;

/// How many instances of a service are searched for one with the same details or the same app.
const SIBLINGS: usize = 16;

impl State {
    /// Shares what an instance has in common with the others of its service.
    pub(crate) fn share_with_siblings(&self, service: &ServiceKey, instance: &mut Instance) {
        let siblings = || self.instances_of_service(service).take(SIBLINGS);
        if let Some(sibling) = siblings().next() {
            instance.share(sibling);
        }
        if instance.locality.is_some() {
            // The first sibling may be in another zone.
            siblings().for_each(|row| instance.details.share(&row.details));

            if instance.details.unshared().is_some() {
                self.share_with_neighbours(service.tenant, instance);
            }
        }
        if instance.app().is_some() {
            // The first siblings may be of another source, or of another version of the app.
            let _ = siblings().filter_map(|row| row.app()).any(|known| instance.share_app(known));
        }
    }

    /// Lets the first instance of a service in its zone share with other services. Those of an orchestrator mostly
    /// have the same few zones, ports and keys of metadata.
    ///
    /// The search begins on the instance's own node. If that node has few instances, it goes on to the following nodes.
    fn share_with_neighbours(&self, tenant: Tenant, instance: &mut Instance) {
        let node = instance.node.clone();
        let neighbours = self.instances.from(tenant, SortKey([node.as_str(), "", ""]));

        for neighbour in neighbours.take(SIBLINGS) {
            instance.share(neighbour);
        }
    }

    /// Shares what a row from a snapshot or from a server has in common with others, unless it has clones.
    pub(super) fn share(&self, row: &mut Before) {
        match row {
            Before::Instance(key, Some(row)) => {
                if let (Some(row), Some(node)) =
                    (Arc::get_mut(row), self.nodes.get(&key.node_key()))
                {
                    row.claim.node.share_with(&node.name);
                }
            }
            Before::Check(key, Some(row)) => {
                let Some(Row { claim: check, .. }) = Arc::get_mut(row) else { return };
                let node = key.node_key();
                if let Some(instance) = self.instance(&node.instance(&check.instance)) {
                    share_instance(check, instance);
                } else if let Some(node) = self.nodes.get(&node) {
                    check.node.share_with(&node.name);
                }
                if let Some(similar) = self.check_of_sibling(key, check) {
                    check.share(similar);
                }
            }
            _ => {}
        }
    }

    /// The check with the same id on the first node of its service, or else a check of the first instance there.
    pub(super) fn check_of_sibling(
        &self,
        key: &CheckKey,
        check: &Check,
    ) -> Option<&Arc<Row<Check>>> {
        let service = ServiceKey::new(key.tenant, &check.service);
        let first = self.instances_of_service(&service).next()?;
        let same = self.check(&CheckKey { node: first.node.fold(), ..key.clone() });
        same.or_else(|| {
            self.checks_of_instance(key.tenant, first.node.as_str(), first.id.as_str()).next()
        })
    }
}

fn share_instance(check: &mut Check, instance: &Instance) {
    check.node.share_with(&instance.node);
    check.instance.share(instance.id.text());
    check.service.share_with(&instance.service);
    if check.service_tags == instance.tags {
        check.service_tags = Arc::clone(&instance.tags);
    }
}

#[cfg(test)]
mod tests {
    use crate::Command;
    use crate::format::{read_snapshot, write_snapshot};
    use crate::state::State;
    use crate::tables::rig::{Rig, put_check, put_instance, put_node};
    use model::{Locality, Tenant};
    use std::collections::BTreeSet;

    /// The number of allocations for the names of nodes, the names of services and the ids of checks.
    fn allocations(state: &State) -> [usize; 3] {
        let instances = || state.instances.of(Tenant::DEFAULT);
        let checks = || state.checks.of(Tenant::DEFAULT);
        let nodes = instances().map(|it| it.node.text()).chain(checks().map(|it| it.node.text()));
        let services =
            instances().map(|it| it.service.text()).chain(checks().map(|it| it.service.text()));
        [nodes.collect(), services.collect(), checks().map(|it| it.id.text()).collect()].map(
            |texts: Vec<_>| {
                texts.into_iter().map(std::ptr::from_ref).collect::<BTreeSet<_>>().len()
            },
        )
    }

    #[test]
    fn different_services_of_a_node_share_equal_localities() {
        let mut rig = Rig::new();
        rig.does(put_node("n1", 0, "10.0.0.1"));
        for (service, zone) in [("db", "a"), ("shop", "b"), ("web", "a")] {
            let mut command = put_instance("n1", service, service);
            let Command::PutInstance(instance) = &mut command else { panic!("{command:?}") };
            let locality = Locality { availability_zone: zone.into(), ..Locality::default() };
            instance.locality = Some(Box::new(locality));
            rig.does(command);
        }

        let instances = rig.view.state().instances.of(Tenant::DEFAULT);
        let details = BTreeSet::from_iter(instances.map(|it| std::ptr::from_ref(&*it.details)));
        assert_eq!(details.len(), 2);
    }

    #[test]
    fn rows_share_their_names_also_after_a_snapshot() {
        let mut rig = Rig::new();
        for node in ["n1", "n2", "n3"] {
            rig.does(put_node(node, 0, "10.0.0.1"));
            rig.does(put_instance(node, "web", "web"));
            rig.does(put_check(node, "service:web", "web", "passing"));
        }
        rig.does(put_check("n1", "service:web", "web", "warning"));
        assert_eq!(allocations(rig.view.state()), [3, 1, 1]);
        let mut bytes = Vec::new();
        write_snapshot(&rig.view, &mut bytes).expect("written");
        let loaded = read_snapshot(&mut &bytes[..]).expect("read");
        assert_eq!(allocations(&loaded), [3, 1, 1]);
    }
}
