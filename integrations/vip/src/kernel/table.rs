//! The layout of the table. Each part with a 4 has a counterpart for IPv6.
//!
//! ```text
//! chain prerouting, output   ip daddr . meta l4proto . th dport vmap @fronts4
//!                            ip daddr @addresses4 dnat to ip daddr
//! chain tcp-11.0.0.1-80      counter name tcp-11.0.0.1-80 dnat to numgen inc mod 2 map { 0 : 10.0.0.1 . 8080, … }
//!                            dnat to 10.0.0.1:8080
//! chain postrouting          ct status dnat oif != lo ct original ip daddr @addresses4 masquerade fully-random
//! chain input                ct state new ct status ! dnat jump refuse
//! chain refuse               ip daddr @addresses4 meta l4proto tcp reject with tcp reset      (and UDP)
//! ```
//!
//! A flow without a target is translated to its own destination. That hides it from later rules for all local
//! addresses, such as Docker's published ports. Its local route then leads it to `input`. A rejection in a `nat` chain
//! does not work: the reset does not reach every client.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use super::batch::{Batch, Element, Set, Type};
use super::rule::{Expression, Family};
use super::{PROTOCOLS, protocol_number};
use crate::plan::{self, Front, Target};
use sinks::netlink::octets;

const PREROUTING_HOOK: u32 = 0;
const INPUT_HOOK: u32 = 1;
const OUTPUT_HOOK: u32 = 3;
const POSTROUTING_HOOK: u32 = 4;
/// The first translation of a flow wins, so ours precede `dstnat` and `srcnat`, where Docker has its rules.
const BEFORE_DESTINATION_NAT: i32 = -101;
const BEFORE_SOURCE_NAT: i32 = 99;
const BEFORE_FILTER: i32 = -1;

/// The names of the sets of one family.
struct Sets {
    family: Family,
    addresses: &'static str,
    fronts: &'static str,
}

static SETS: [Sets; 2] = [
    Sets { family: Family::V4, addresses: "addresses4", fronts: "fronts4" },
    Sets { family: Family::V6, addresses: "addresses6", fronts: "fronts6" },
];

/// Adds the table without fronts and addresses.
pub(super) fn create(batch: &mut Batch<'_>) {
    use Expression::{DestinationIn, Dispatch, IsFamily, IsNew, IsProtocol, IsTranslated};
    use Expression::{KeepDestination, LeavesNode, Masquerade, OriginalDestinationIn, Reject};
    batch.add_table();
    batch.add_base_chain("prerouting", "nat", PREROUTING_HOOK, BEFORE_DESTINATION_NAT);
    batch.add_base_chain("output", "nat", OUTPUT_HOOK, BEFORE_DESTINATION_NAT);
    batch.add_base_chain("postrouting", "nat", POSTROUTING_HOOK, BEFORE_SOURCE_NAT);
    batch.add_base_chain("input", "filter", INPUT_HOOK, BEFORE_FILTER);
    batch.add_chain("refuse");
    batch.add_rule("input", &[IsNew, IsTranslated(false), Expression::Jump("refuse")]);
    for Sets { family, addresses, fronts } in &SETS {
        let front = family.address.then(Type::PROTOCOL).then(Type::PORT);
        batch.add_set(addresses, family.address, None);
        batch.add_set(fronts, front, Some(Type::VERDICT));
        let addresses = Set::Named(addresses);
        let fronts = Set::Named(fronts);
        let is_family = IsFamily(family);
        let is_ours = DestinationIn(family, addresses);
        for chain in ["prerouting", "output"] {
            batch.add_rule(chain, &[is_family, Dispatch(family, fronts)]);
            batch.add_rule(chain, &[is_family, is_ours, KeepDestination(family)]);
        }
        for protocol in PROTOCOLS {
            batch.add_rule("refuse", &[is_family, is_ours, IsProtocol(protocol), Reject(protocol)]);
        }
        let was_ours = OriginalDestinationIn(family, addresses);
        batch.add_rule("postrouting", &[IsTranslated(true), LeavesNode, was_ours, Masquerade]);
    }
}

pub(super) fn change_addresses(
    batch: &mut Batch<'_>,
    before: &BTreeSet<IpAddr>,
    after: &BTreeSet<IpAddr>,
) {
    for sets in &SETS {
        let only_in = |one: &BTreeSet<IpAddr>, other| -> Vec<Element> {
            let ours = one.difference(other).filter(|ip| sets_of(**ip).addresses == sets.addresses);
            ours.map(|address| Element::Key(octets(*address))).collect()
        };
        batch.delete_elements(Set::Named(sets.addresses), &only_in(before, after));
        batch.add_elements(Set::Named(sets.addresses), &only_in(after, before));
    }
}

/// Adds a front whose counter starts at `count`.
pub(super) fn add_front(batch: &mut Batch<'_>, front: Front, targets: &[Target], count: u64) {
    let name = name_of(front);
    batch.add_counter(&name, count);
    batch.add_chain(&name);
    fill_chain(batch, front, &round(front, targets));
    let map = Set::Named(sets_of(front.address.ip()).fronts);
    batch.add_elements(map, &[Element::Jump { key: key_of(front), chain: name }]);
}

/// Starts a new round, unless the change does not affect new flows.
pub(super) fn change_front(
    batch: &mut Batch<'_>,
    front: Front,
    before: &[Target],
    after: &[Target],
) {
    let next = round(front, after);
    if next != round(front, before) {
        batch.flush_chain(&name_of(front));
        fill_chain(batch, front, &next);
    }
}

pub(super) fn delete_front(batch: &mut Batch<'_>, front: Front) {
    let name = name_of(front);
    let map = Set::Named(sets_of(front.address.ip()).fronts);
    batch.delete_elements(map, &[Element::Key(key_of(front))]);
    batch.delete_chain(&name);
    batch.delete_counter(&name);
}

/// The inverse of [`name_of`].
pub(super) fn front_named(name: &str) -> Option<Front> {
    let (protocol, rest) = name.split_once('-')?;
    let (address, port) = rest.split_once('-')?;
    let protocol = PROTOCOLS.into_iter().find(|known| known.to_string() == protocol)?;
    let address = SocketAddr::new(address.replace('_', ":").parse().ok()?, port.parse().ok()?);
    Some(Front { address, protocol })
}

/// The name of the chain and of the counter of a front. `nft` cannot parse a name with a colon.
fn name_of(Front { address, protocol }: Front) -> String {
    format!("{protocol}-{}-{}", address.ip(), address.port()).replace(':', "_")
}

fn sets_of(address: IpAddr) -> &'static Sets {
    &SETS[usize::from(address.is_ipv6())]
}

/// The targets of consecutive new flows.
fn round(front: Front, targets: &[Target]) -> Vec<SocketAddr> {
    let is_eligible =
        |target: &Target| target.weight > 0 && target.address.is_ipv4() == front.address.is_ipv4();
    let has_near = targets.iter().any(|target| is_eligible(target) && target.is_near);
    let slots = plan::slots(targets, |target| is_eligible(target) && target.is_near == has_near);
    slots.into_iter().map(|at| targets[at].address).collect()
}

fn fill_chain(batch: &mut Batch<'_>, front: Front, round: &[SocketAddr]) {
    use Expression::{Count, IsProtocol, Translate, TranslateTo};
    let name = name_of(front);
    let protocol = front.protocol;
    let Some(first) = round.first() else { return };
    let family = &sets_of(front.address.ip()).family;
    let value = |target: &SocketAddr| [&octets(target.ip()), &padded_port(*target)[..]].concat();
    let values = round.iter().map(value).collect();
    let targets = batch.add_array(family.address.then(Type::PORT), values);
    let translate = Translate { family, targets, size: round.len() as u32 };
    // Without the protocol, `nft` could not load its own listing of a rule that translates ports.
    batch.add_rule(&name, &[IsProtocol(protocol), Count(&name), translate]);
    // A packet that is in the rule above while a transaction replaces it finds the map empty.
    batch.add_rule(&name, &[IsProtocol(protocol), TranslateTo(family, *first)]);
}

fn key_of(Front { address, protocol }: Front) -> Vec<u8> {
    let protocol = [protocol_number(protocol), 0, 0, 0];
    [&octets(address.ip())[..], &protocol, &padded_port(address)].concat()
}

fn padded_port(address: SocketAddr) -> [u8; 4] {
    let [high, low] = address.port().to_be_bytes();
    [high, low, 0, 0]
}
