//! Two short naming schemes.

use catalog::{KvRowKey, ServiceKey, Touched, View, Watch};
use dns::{Apex, Entry, Lookup, Renewal, Rows, Scheme, Served, Soa, Srv, Subject, Ttl};
use dnswire::Name;
use model::{Folded, Tenant};
use std::sync::Arc;

/// Names instances by their ids, and nodes by their racks.
///
/// | name | refers to |
/// |---|---|
/// | `ID.ids` | the address of the instance |
/// | `_PORT._tcp.ID.ids` | its port of that name |
/// | `RACK.rack.ids` | the nodes with this rack in their metadata |
#[derive(Debug)]
pub struct Ids(Apex);

pub fn ids() -> Arc<dyn Scheme> {
    Arc::new(Ids(Apex::new("ids", Soa { min_ttl: 9, ..Soa::default() }).expect("a name")))
}

impl Scheme for Ids {
    fn zones(&self, _: &View) -> Vec<Apex> {
        vec![self.0.clone()]
    }

    fn look_up<'n>(&self, name: &'n Name, before: usize, _: u16) -> Lookup<'n> {
        Lookup::rows(name.joined(0, before))
    }

    fn rows(&self, of: Subject<'_>, rows: &mut Rows<'_>) {
        match of {
            Subject::Instance(node, instance) => {
                let own = instance.address.parse().or(node.address.parse());
                let Ok(ip) = own else { return };
                let id = instance.id.as_str();
                rows.put(Folded::new(id), |_| Entry::address(ip));
                for port in &instance.ports {
                    let Some(target) = self.0.below(id) else { continue };
                    let srv = Srv { priority: 2, weight: 7, port: port.number as u16, target };
                    let name = format!("_{}._tcp.{id}", port.name);
                    rows.put(Folded::new(&name), |_| Entry::service(&srv, &[ip]));
                }
            }
            Subject::Node(node) => {
                let rack = node.meta.as_ref().and_then(|meta| meta.get("rack"));
                if let (Some(rack), Ok(ip)) = (rack, node.address.parse()) {
                    rows.put(Folded::new(&format!("{rack}.rack")), |_| Entry::address(ip));
                }
            }
            Subject::Catalog(_) => {}
        }
    }

    fn ttl(&self, _: &View, _: &Folded) -> Ttl {
        60.into()
    }
}

/// Adds a zone for each instance of the service `space`, named by the instance's id.
///
/// | name | refers to |
/// |---|---|
/// | `SERVICE.SPACE` | the service's healthy instances with the tag `SPACE`, or all if none is healthy |
/// | `NAME.SPACE` | the address in the value of the key `NAME.SPACE` |
#[derive(Debug)]
pub struct Spaces;

fn space() -> ServiceKey {
    ServiceKey { tenant: Tenant::DEFAULT, service: Folded::new("space") }
}

impl Scheme for Spaces {
    fn zones(&self, view: &View) -> Vec<Apex> {
        let spaces = view.service(&space()).unwrap_or_default().into_iter();
        spaces
            .filter_map(|space| Apex::new(space.instance.id.as_str(), Soa::default()).ok())
            .collect()
    }

    fn look_up<'n>(&self, name: &'n Name, _: usize, _: u16) -> Lookup<'n> {
        Lookup::rows(name.joined(0, name.labels()))
    }

    fn rows(&self, of: Subject<'_>, rows: &mut Rows<'_>) {
        match of {
            Subject::Instance(node, instance) => {
                for space in &*instance.tags {
                    let name = Folded::new(&format!("{}.{space}", instance.service));
                    let address = [&instance.address, &node.address];
                    let address = address.into_iter().find(|address| !address.is_empty());
                    let Some(address) = address else { continue };
                    let entry = match address.parse() {
                        Ok(ip) => Some(Entry::address(ip)),
                        Err(_) => Entry::alias(address),
                    };
                    if let Some(entry) = entry {
                        rows.put(name, |_| entry.served(Served::HealthyFirst));
                    }
                }
            }
            Subject::Node(_) => {}
            Subject::Catalog(view) => {
                let all = KvRowKey::new(Tenant::DEFAULT, b"");
                for (key, row) in view.kv_list(&all).map(|rows| rows.value).unwrap_or_default() {
                    let ip = std::str::from_utf8(&row.value).ok().and_then(|ip| ip.parse().ok());
                    if let Some(ip) = ip {
                        rows.put(Folded::new(&key.to_string()), |_| Entry::address(ip));
                    }
                }
            }
        }
    }

    fn ttl(&self, _: &View, _: &Folded) -> Ttl {
        Ttl { v4: 10, v6: 20, srv: 30, alias: 40 }
    }

    fn renewal(&self, touched: &Touched) -> Renewal {
        if touched.keys().any(|key| matches!(key, Watch::Kv(_))) {
            return Renewal::Rows;
        }
        match touched.services().any(|key| *key == space()) {
            true => Renewal::Zones,
            false => Renewal::Nothing,
        }
    }
}
