//! The parts of nftables rules. Source: `linux/netfilter/nf_tables.h`; `nft --debug=netlink` prints the same steps.
//!
//! Attributes are given by number, in the order of the enumeration that the comment above each function names.

use std::net::SocketAddr;

use super::batch::{COUNTER, ITEM, Set, Type, VALUE, encode_jump};
use super::protocol_number;
use crate::plan::Protocol;
use sinks::netlink::{IPV4, IPV6, Request, octets};

/// `NFT_REG32_00`. Each register has four bytes, and a longer value continues in the next.
const REGISTER: u32 = 8;
const VERDICT_REGISTER: u32 = 0;

const META_OUTPUT_INTERFACE: u32 = 5;
const META_FAMILY: u32 = 15;
const META_PROTOCOL: u32 = 16;
const NETWORK_HEADER: u32 = 1;
const TRANSPORT_HEADER: u32 = 2;
const FLOW_STATE: u32 = 0;
const NEW_BIT: u32 = 0x8;
const FLOW_STATUS: u32 = 2;
const DESTINATION_NAT_BIT: u32 = 0x20;
const EQUAL: u32 = 0;
const NOT_EQUAL: u32 = 1;
const LOOPBACK_INDEX: u32 = 1;

/// What differs between IPv4 and IPv6.
#[derive(Debug)]
pub(super) struct Family {
    number: u8,
    pub(super) address: Type,
    /// Where the destination is in the IP header.
    destination_offset: u32,
    /// `NFT_CT_DST_IP` or `NFT_CT_DST_IP6`.
    destination_key: u32,
}

/// A match or statement, described in the syntax of `nft`.
#[derive(Debug, Clone, Copy)]
pub(super) enum Expression<'a> {
    /// `meta nfproto ipv4`
    IsFamily(&'a Family),
    /// `meta l4proto tcp`
    IsProtocol(Protocol),
    /// `ip daddr @set`
    DestinationIn(&'a Family, Set),
    /// `ct original ip daddr @set`
    OriginalDestinationIn(&'a Family, Set),
    /// `ct state new`
    IsNew,
    /// `ct status dnat`, or `ct status ! dnat`
    IsTranslated(bool),
    /// `oif != lo`
    LeavesNode,
    /// `ip daddr . meta l4proto . th dport vmap @map`
    Dispatch(&'a Family, Set),
    /// `counter name NAME`
    Count(&'a str),
    /// `dnat ip to numgen inc mod SIZE map { … }`
    Translate { family: &'a Family, targets: Set, size: u32 },
    /// `dnat ip to ADDRESS:PORT`
    TranslateTo(&'a Family, SocketAddr),
    /// `dnat ip to ip daddr`
    KeepDestination(&'a Family),
    /// `jump CHAIN`
    Jump(&'a str),
    /// `reject with tcp reset`, or for UDP `reject with icmpx port-unreachable`
    Reject(Protocol),
    /// `masquerade fully-random`
    Masquerade,
}

impl Family {
    pub(super) const V4: Self = Self {
        number: IPV4,
        address: Type::IPV4_ADDRESS,
        destination_offset: 16,
        destination_key: 20,
    };
    pub(super) const V6: Self = Self {
        number: IPV6,
        address: Type::IPV6_ADDRESS,
        destination_offset: 24,
        destination_key: 22,
    };

    /// The first register after an address.
    fn next_register(&self) -> u32 {
        REGISTER + self.address.bytes / 4
    }

    fn load_destination(&self, out: &mut Request) {
        load_payload(out, REGISTER, NETWORK_HEADER, self.destination_offset, self.address.bytes);
    }
}

impl Expression<'_> {
    pub(super) fn encode(self, out: &mut Request) {
        match self {
            Self::IsFamily(family) => compare_meta(out, META_FAMILY, EQUAL, &[family.number]),
            Self::IsProtocol(protocol) => {
                compare_meta(out, META_PROTOCOL, EQUAL, &[protocol_number(protocol)]);
            }
            Self::DestinationIn(family, set) => {
                family.load_destination(out);
                look_up(out, set, None);
            }
            Self::OriginalDestinationIn(family, set) => {
                load_original(out, family.destination_key);
                look_up(out, set, None);
            }
            Self::IsNew => test_flow(out, FLOW_STATE, NEW_BIT, true),
            Self::IsTranslated(is_set) => test_flow(out, FLOW_STATUS, DESTINATION_NAT_BIT, is_set),
            Self::LeavesNode => {
                compare_meta(out, META_OUTPUT_INTERFACE, NOT_EQUAL, &LOOPBACK_INDEX.to_ne_bytes());
            }
            Self::Dispatch(family, map) => {
                family.load_destination(out);
                load_meta(out, family.next_register(), META_PROTOCOL);
                load_payload(out, family.next_register() + 1, TRANSPORT_HEADER, 2, 2);
                look_up(out, map, Some(VERDICT_REGISTER));
            }
            Self::Count(name) => count(out, name),
            Self::Translate { family, targets, size } => {
                load_next_number(out, size);
                look_up(out, targets, Some(REGISTER));
                translate(out, family, Some(family.next_register()));
            }
            Self::TranslateTo(family, target) => {
                load_value(out, REGISTER, &octets(target.ip()));
                load_value(out, family.next_register(), &target.port().to_be_bytes());
                translate(out, family, Some(family.next_register()));
            }
            Self::KeepDestination(family) => {
                family.load_destination(out);
                translate(out, family, None);
            }
            Self::Jump(chain) => jump(out, chain),
            Self::Reject(protocol) => reject(out, protocol),
            Self::Masquerade => masquerade(out),
        }
    }
}

/// `nft_expr_attributes`.
fn step(out: &mut Request, name: &str, fill: impl FnOnce(&mut Request)) {
    out.nested(ITEM, |out| _ = out.text(1, name).nested(2, fill));
}

/// `nft_immediate_attributes`.
fn load_value(out: &mut Request, register: u32, value: &[u8]) {
    step(out, "immediate", |out| {
        out.number(1, register).nested(2, |out| _ = out.bytes(VALUE, value));
    });
}

/// `nft_meta_attributes`.
fn load_meta(out: &mut Request, register: u32, key: u32) {
    step(out, "meta", |out| _ = out.number(1, register).number(2, key));
}

/// `nft_payload_attributes`.
fn load_payload(out: &mut Request, register: u32, header: u32, offset: u32, bytes: u32) {
    step(out, "payload", |out| {
        out.number(1, register).number(2, header).number(3, offset).number(4, bytes);
    });
}

/// `nft_ct_attributes`.
fn load_original(out: &mut Request, key: u32) {
    const ORIGINAL: u8 = 0;
    step(out, "ct", |out| _ = out.number(1, REGISTER).number(2, key).bytes(3, &[ORIGINAL]));
}

/// `nft_ng_attributes`.
fn load_next_number(out: &mut Request, modulus: u32) {
    const INCREMENTAL: u32 = 0;
    step(out, "numgen", |out| {
        out.number(1, REGISTER).number(2, modulus).number(3, INCREMENTAL);
    });
}

/// `nft_cmp_attributes`.
fn compare(out: &mut Request, operator: u32, value: &[u8]) {
    step(out, "cmp", |out| {
        out.number(1, REGISTER).number(2, operator).nested(3, |out| _ = out.bytes(VALUE, value));
    });
}

fn compare_meta(out: &mut Request, key: u32, operator: u32, value: &[u8]) {
    load_meta(out, REGISTER, key);
    compare(out, operator, value);
}

/// `nft_ct_attributes` and `nft_bitwise_attributes`.
fn test_flow(out: &mut Request, key: u32, bit: u32, is_set: bool) {
    step(out, "ct", |out| _ = out.number(1, REGISTER).number(2, key));
    step(out, "bitwise", |out| {
        out.number(1, REGISTER).number(2, REGISTER).number(3, 4);
        out.nested(4, |mask| _ = mask.bytes(VALUE, &bit.to_ne_bytes()));
        out.nested(5, |xor| _ = xor.bytes(VALUE, &[0; 4]));
    });
    compare(out, if is_set { NOT_EQUAL } else { EQUAL }, &[0; 4]);
}

/// `nft_lookup_attributes`.
fn look_up(out: &mut Request, set: Set, result_register: Option<u32>) {
    step(out, "lookup", |out| {
        set.encode(out, 1, 4);
        out.number(2, REGISTER);
        if let Some(register) = result_register {
            out.number(3, register);
        }
    });
}

/// `nft_immediate_attributes`.
fn jump(out: &mut Request, chain: &str) {
    step(out, "immediate", |out| {
        out.number(1, VERDICT_REGISTER).nested(2, |out| encode_jump(out, chain));
    });
}

/// `nft_objref_attributes`.
fn count(out: &mut Request, name: &str) {
    step(out, "objref", |out| _ = out.number(1, COUNTER).text(2, name));
}

/// `nft_nat_attributes`.
fn translate(out: &mut Request, family: &Family, port_register: Option<u32>) {
    const DESTINATION: u32 = 1;
    step(out, "nat", |out| {
        out.number(1, DESTINATION).number(2, family.number.into());
        out.number(3, REGISTER);
        if let Some(register) = port_register {
            out.number(5, register);
        }
    });
}

/// `nft_reject_attributes`.
fn reject(out: &mut Request, protocol: Protocol) {
    const TCP_RESET: u32 = 1;
    const ICMP_OF_FAMILY: u32 = 2;
    const PORT_UNREACHABLE: u8 = 1;
    step(out, "reject", |out| match protocol {
        Protocol::Tcp => _ = out.number(1, TCP_RESET),
        Protocol::Udp => _ = out.number(1, ICMP_OF_FAMILY).bytes(2, &[PORT_UNREACHABLE]),
    });
}

/// `nft_masq_attributes`.
fn masquerade(out: &mut Request) {
    const FULLY_RANDOM: u32 = 0x10;
    step(out, "masq", |out| _ = out.number(1, FULLY_RANDOM));
}
