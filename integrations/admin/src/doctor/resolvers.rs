//! What works with `dig`, but fails behind some resolvers and C libraries.
//!
//! These are notes, because rutter cannot know which resolvers its clients use.

use catalog::{Offer, View};
use reconcile::doctor::{about_row, is_host_name};
use rutter_core::{Finding, FindingKind, NameQuestion, Names};

/// The default of `max-records-per-type`, since BIND 9.18.28.
const MOST_FOR_BIND: usize = 100;

/// The types that have one record for each instance, with their numbers.
const TYPES: [(&str, u16); 3] = [("A", 1), ("AAAA", 28), ("SRV", 33)];

/// An agent that programs use as their name server must resolve all names.
pub fn of_port(names: &dyn Names) -> Option<Finding> {
    const TEXT: &str = "DNS is on port 53 and has no recursors, so it refuses all other names; programs with musl or \
        behind systemd-resolved may then fail to resolve these";

    names.refuses_names_on_port_53().then(|| FindingKind::Recursors.finding(TEXT))
}

/// The C library and dnsmasq do not follow a CNAME record that comes without the addresses of its target.
pub fn of_host_name(names: &dyn Names, Offer { node, instance }: &Offer<'_>) -> Option<Finding> {
    let host = if instance.address.is_empty() { &node.address } else { &instance.address };
    if !is_host_name(host) || names.resolves(host) {
        return None;
    }

    let text = format!(
        "its address is the host name {host}, and DNS has no recursors for that; programs that query this agent directly, \
         or through dnsmasq or systemd-resolved, get no address"
    );
    Some(about_row(FindingKind::HostName.finding(text), instance))
}

/// BIND answers SERVFAIL instead of caching a large set of records.
pub fn of_set(names: &dyn Names, view: &View, name: &str, instances: usize) -> Option<Finding> {
    if instances <= MOST_FOR_BIND {
        return None;
    }

    TYPES.into_iter().find_map(|(type_name, qtype)| {
        let question =
            NameQuestion { name, qtype, edns: None, tcp: true, passing: false, on: None, client: None };
        let records = names.explain(view, &question)?.records;

        let text = format!(
            "over TCP it has {records} {type_name} records, and BIND answers SERVFAIL for more than {MOST_FOR_BIND}"
        );
        (records > MOST_FOR_BIND).then(|| FindingKind::RecordSet.finding(text))
    })
}
