//! Naming schemes for zones other than Consul's. `tests/golden/schemes.txt` has dialogues with them.

use crate::sockets::{framed, own, serve, take};
use crate::world::{World, name_question};
use catalog::{Command, KvCondition, KvRowKey, KvWrite, ServiceKey, Touched, View, Watch};
use dns::{
    Apex, Channel, Config, Entry, Live, Lookup, Outcome, Renewal, Responder, Rows, Scheme, Served,
    Soa, Srv, Subject, Ttl,
};
use dnswire::Name;
use model::{Folded, KvKey, Tenant};
use seams::Names;
use serde_json::json;
use std::io::Write;
use std::sync::Arc;
use testkit::dns::{query, read};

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
                let (id, Ok(ip)) = (instance.id.as_str(), own) else { return };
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
                        rows.put(Folded::new(&key.to_text()), |_| Entry::address(ip));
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

#[test]
fn another_zone_is_served_over_udp_and_tcp_as_the_catalog_changes() {
    let world = World::new(Config { schemes: vec![ids()], ..Config::default() });
    let readers = own(&world);
    let running = serve(world, readers);
    let mut stream = running.connect();
    let question = query("_http._tcp.web-1.ids", "SRV");
    let mut both = || {
        let over_udp = running.udp(&question).expect("an answer");
        stream.write_all(&framed(&question)).expect("sent");
        assert_eq!(take(&mut stream).as_ref(), Some(&over_udp));
        (over_udp["rcode"].clone(), over_udp["answer"][0]["rdata"].clone())
    };
    assert_eq!(both().0, "NXDOMAIN");
    running.world.lines("node n1 10.0.0.1 | web web-1 n1:80 ports=http:80");
    assert_eq!(both().1, "2 7 80 web-1.ids.");
    running.world.lines("web web-1 n1:81 ports=http:81");
    assert_eq!(both().1, "2 7 81 web-1.ids.");
    running.world.lines("gone n1 web-1");
    assert_eq!(both().0, "NXDOMAIN");
}

#[test]
fn a_scheme_can_have_rows_from_other_tables() {
    let world = World::new(Config { schemes: vec![Arc::new(Spaces)], ..Config::default() });
    world.lines("node n1 10.0.0.1 | space vip n1:1 | web w n1:80 tags=vip");
    let mut responder = Responder::new(&world.config, &world.table).expect("a domain");
    let mut address_of = |name: &str| {
        let mut out = vec![0; 4096];
        match responder.round().answer(Channel::Udp, &query(name, "A"), &mut out) {
            Outcome::Reply(reply) => read(&out[..reply.length])["answer"][0]["rdata"].clone(),
            other => panic!("{name}: {other:?}"),
        }
    };
    assert_eq!([address_of("redis.vip"), address_of("web.vip")], [json!(null), json!("10.0.0.1")]);
    for address in ["11.0.0.1", "11.0.0.2"] {
        world.write(vec![Command::KvPut(KvWrite {
            key: KvKey::new(b"redis.vip"),
            value: address.as_bytes().into(),
            flags: 0,
            condition: KvCondition::Always,
        })]);
        assert_eq!([address_of("redis.vip"), address_of("web.vip")], [address, "10.0.0.1"]);
    }
}

#[test]
fn a_response_in_another_zone_is_explained_by_its_instances() {
    let schemes = vec![ids(), Arc::new(Spaces)];
    let world = World::new(Config { schemes, ..Config::default() });
    let live = Live::over(&world.config, &world.table).expect("a domain");
    let check = |name: &str, qtype: &str, code: &str, expected: &[(&str, &str)]| {
        let qtype = testkit::dns::qtype(qtype);
        let question = name_question(name, qtype);
        let view = world.catalog.access().reader.view();
        let explained = live.explain(&view, &question).expect("a name");
        let instances = explained.instances.iter().map(|(_, id, causes)| {
            let cause = causes.first.first().map_or("", |cause| cause.name());
            (id.as_str(), cause)
        });
        let instances: Vec<_> = instances.collect();
        assert_eq!((explained.code, &*instances), (code, expected), "{name}");
    };
    world.lines("node n1 10.0.0.1 | space vip n1:1 | web w1 n1:80 tags=vip critical");
    world.lines("web w2 n1:81 tags=vip | other w3 n1:82 tags=vip");
    check("w1.ids", "A", "NXDOMAIN", &[("w1", "check")]);
    check("w2.ids", "A", "NOERROR", &[("w2", "")]);
    check("w2.ids", "AAAA", "NOERROR", &[("w2", "address")]);
    check("nope.ids", "A", "NXDOMAIN", &[]);
    check("web.vip", "A", "NOERROR", &[("w1", "check"), ("w2", "")]);
    // If no instance is healthy, all are returned.
    world.lines("web w2 n1:81 tags=vip critical");
    check("web.vip", "A", "NOERROR", &[("w1", ""), ("w2", "")]);
}
