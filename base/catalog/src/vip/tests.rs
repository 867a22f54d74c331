//! Addresses and endpoints as instances come and go.

use super::*;
use crate::tables::rig::{Rig, put_check, put_node};
use crate::{Command, Interest, Interests, Position, Replica};
use model::{Instance, Nanos, Tenant, Text};
use std::net::IpAddr;

const TENANT: Tenant = Tenant::DEFAULT;
const HOLD: Nanos = Nanos::seconds(3600);

fn range() -> Range {
    "11.0.0.1-11.0.0.2".parse().expect("a range")
}

fn rig() -> Rig {
    let mut rig = Rig::new();
    rig.does(put_node("n1", 0, "10.0.0.1"));
    rig
}

fn put(service: &str, port: i64, label: &str) -> Command {
    Command::PutInstance(Box::new(Instance {
        node: "n1".into(),
        id: port.to_string().as_str().into(),
        service: service.into(),
        port,
        meta: Some([(Text::new("VIP_0"), Text::new(label))].into_iter().collect()),
        ..Instance::default()
    }))
}

fn remove(port: i64) -> Command {
    Command::RemoveInstance("n1".into(), port.to_string().as_str().into())
}

/// The last byte of the address of each name.
fn assigned<const N: usize>(view: &crate::View, names: [&str; N]) -> [Option<u8>; N] {
    names.map(|name| match view.vip_address(TENANT, range(), &format!("{name}.consul").into())? {
        IpAddr::V4(ip) => Some(ip.octets()[3]),
        IpAddr::V6(_) => None,
    })
}

#[test]
fn a_name_keeps_its_address_without_instances_until_the_hold_has_ended() {
    let mut rig = rig();
    rig.does(put("z", 1, "z:80"));
    rig.does(put("a", 2, "a:80"));
    assert_eq!(assigned(&rig.view, ["z", "a"]), [None, None], "there is no range yet");
    rig.does(Command::PutVipRange(range(), HOLD));
    assert_eq!(assigned(&rig.view, ["z", "a"]), [Some(1), Some(2)], "in the order of the log");
    rig.run([remove(1), remove(2), put("new", 3, "new:80")]);
    rig.does(put("a", 4, "a:443"));
    assert_eq!(assigned(&rig.view, ["z", "a", "new"]), [Some(1), Some(2), None]);
    rig.now += 2 * 3_600_000;
    rig.does(put("new", 5, "new:80"));
    assert_eq!(assigned(&rig.view, ["z", "a", "new"]), [None, Some(2), Some(1)]);
}

#[test]
fn a_name_avoids_explicit_addresses_and_a_refused_entry_assigns_nothing() {
    let mut rig = rig();
    rig.does(Command::PutVipRange(range(), HOLD));
    let before = rig.view.state().vips.clone();
    rig.run([put("a", 1, "a:80"), put_check("unknown", "check", "", "passing")]);
    assert_eq!(rig.view.state().vips, before);
    rig.run([put("fixed", 2, "11.0.0.1:80"), put("a", 1, "a:80")]);
    assert_eq!(assigned(&rig.view, ["a"]), [Some(2)]);
}

#[test]
fn an_agent_that_holds_the_registry_has_the_addresses() {
    let mut rig = rig();
    let mut replica = Replica::default();
    rig.run([Command::PutVipRange(range(), HOLD), put("a", 1, "a:80")]);
    let desired = [Interest::Registry(TENANT)];
    let changes = rig.view.changes(Position::default(), None, &Interests::default(), &desired);
    replica.apply(changes, &desired);
    rig.does(put("b", 2, "b:80"));
    replica.apply(rig.view.changes(replica.position(), None, replica.interests(), &[]), &[]);
    assert_eq!(
        assigned(&replica.view(crate::Acl::Off, replica.interests().clone()), ["a", "b"]),
        [Some(1), Some(2)]
    );
}
