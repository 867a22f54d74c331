//! From the set that a source publishes to the rows that its owner wants: pure.

use crate::place::{Place, Places};
use model::{Folded, Mesos, Registration, Text};
use reconcile::{Desired, DesiredNode};
use rutter_core::{Finding, Listed};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;

/// The nodes with their instances, while a set is converted.
#[derive(Default)]
struct Nodes<'s> {
    /// Each with the position of each instance in its list, by folded id.
    filled: Vec<(DesiredNode, BTreeMap<Folded, usize>)>,
    /// The position of each node in that list, by folded name.
    by_name: BTreeMap<Folded, usize>,
    /// The same for each host, and the address of its instances: most instances share their host with others.
    by_host: HashMap<&'s str, (usize, Text)>,
}

impl<'s> Nodes<'s> {
    /// The node for a host, and the address of the instances there.
    fn at(&mut self, listed: &'s Listed, places: &Places) -> (usize, Text) {
        let host = listed.host.as_str();
        if let Some(known) = self.by_host.get(host) {
            return known.clone();
        }
        let Place { node: name, mut address, is_made } = match &listed.registration.instance.node {
            named if named.is_empty() || host.is_empty() => places.of(host),
            named => Place { node: named.clone(), address: host.into(), is_made: true },
        };
        // Clients may not be able to resolve the name, or get another address for it.
        if is_made && let Some(ip) = host_address(listed) {
            address = Text::from(ip.to_string());
        }
        let filled = &mut self.filled;
        let at = *self.by_name.entry(name.fold()).or_insert_with(|| {
            let address = if is_made { address.clone() } else { Text::EMPTY };
            filled.push((DesiredNode { name, address, ..DesiredNode::default() }, BTreeMap::new()));
            filled.len() - 1
        });
        self.by_host.insert(host, (at, address.clone()));
        (at, address)
    }
}

/// The address of an instance's host, if the source knows it.
fn host_address(listed: &Listed) -> Option<IpAddr> {
    let addresses = match listed.registration.instance.mesos.as_deref()? {
        Mesos::Task(task) => &task.host_addresses,
        Mesos::Agent(agent) => &agent.addresses,
        Mesos::Framework(framework) => &framework.addresses,
        Mesos::Master(master) => &master.addresses,
    };
    addresses.first().copied()
}

/// Puts each instance of a set on its node; the diagnostics are about ids that stand for two instances, of which
/// the first is taken.
pub fn desired_rows<'s>(
    places: &Places,
    instances: impl Iterator<Item = &'s Listed>,
) -> (Desired, Vec<Finding>) {
    let mut nodes = Nodes::default();
    let mut repeated = Vec::new();
    for listed in instances {
        let (at, address) = nodes.at(listed, places);
        let (node, by_id) = &mut nodes.filled[at];
        let Registration { mut instance, checks, .. } = listed.registration.clone();
        instance.node = node.name.clone();
        if instance.address.is_empty() {
            instance.address = address;
        }
        match by_id.entry(instance.id.fold()) {
            // The same line in two files is no mistake.
            Entry::Occupied(at) if node.instances[*at.get()] == instance => continue,
            Entry::Occupied(_) => {
                let id = instance.id.as_str();
                let on = node.name.as_str();
                repeated.push(Finding::bad_input(
                    "id is listed twice",
                    format!("instance {id} on {on}: the first is taken; give the other another id"),
                ));
                continue;
            }
            Entry::Vacant(free) => drop(free.insert(node.instances.len())),
        }
        let checks = checks.into_iter().map(|mut check| {
            check.node = node.name.clone();
            check.instance = instance.id.clone();
            check
        });
        node.checks.extend(checks);
        node.instances.push(instance);
    }
    let Nodes { mut filled, by_name, .. } = nodes;
    let nodes = by_name.into_values().map(|at| std::mem::take(&mut filled[at].0)).collect();
    (Desired { nodes }, repeated)
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{Instance, MesosAgent};

    #[test]
    fn a_host_that_is_known_by_name_has_the_address_that_the_source_knows() {
        let agent = |host: &str, addresses: &[&str]| {
            let addresses = addresses.iter().map(|ip| ip.parse().expect("an address")).collect();
            let facts = Mesos::Agent(MesosAgent { addresses, port: 5051 });
            let mut instance = Instance { id: host.into(), ..Instance::default() };
            instance.mesos = Some(facts.into());
            Listed {
                host: host.into(),
                registration: Registration { instance, checks: Vec::new(), token: None },
            }
        };
        let instances = [agent("db1.example.com", &["10.0.0.5"]), agent("gone.invalid", &[])];

        let (desired, _) =
            desired_rows(&Places::local(&crate::ThisNode::default()), instances.iter());
        let found = desired.nodes.iter().map(|node| {
            let name = node.name.as_str();
            let address = node.address.as_str();
            (name, address, node.instances[0].address.as_str())
        });
        let expected = [
            ("db1-example-com", "10.0.0.5", "10.0.0.5"),
            ("gone-invalid", "gone.invalid", "gone.invalid"),
        ];
        assert_eq!(found.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn of_two_instances_with_an_id_the_first_is_taken() {
        let listed = |host: &str, id: &str, port| {
            let instance =
                Instance { id: id.into(), service: "web".into(), port, ..Instance::default() };
            Listed {
                host: host.into(),
                registration: Registration { instance, checks: Vec::new(), token: None },
            }
        };
        let instances = [
            listed("10.0.0.5", "web", 80),
            listed("10.0.0.5", "web", 80),
            listed("10.0.0.5", "WEB", 81),
            listed("10.0.0.6", "web", 81),
        ];

        let (desired, repeated) =
            desired_rows(&Places::local(&crate::ThisNode::default()), instances.iter());
        let ports = desired.nodes.iter().map(|node| node.instances.iter().map(|is| is.port));
        assert_eq!(ports.map(Vec::from_iter).collect::<Vec<_>>(), [[80], [81]]);
        assert_eq!(repeated.len(), 1);
        assert!(repeated[0].detail.contains("instance WEB on ip-10-0-0-5"), "{repeated:?}");
    }
}
