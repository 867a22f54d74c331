//! The rows that a scheme adds: a key, and the records of one subject under it.

use crate::encoded::{Addresses, Draft, NodeFacts, RecordKinds, Target, port_drafts, tag_hashes};
use crate::zone::Labels;
use catalog::assessment::{Policy, Treatment};
use catalog::why::{self, Cause};
use catalog::{Health, View};
use foldhash::quality::RandomState;
use model::{Folded, Instance, NamedPort, Node, Tenant, Text};
use rutter_core::RecordData;
use std::collections::BTreeMap;
use std::hash::BuildHasher;
use std::net::IpAddr;
use std::sync::Arc;

/// What a scheme makes rows from.
#[derive(Debug, Clone, Copy)]
pub enum Subject<'s> {
    /// An instance on its node.
    Instance(&'s Node, &'s Instance),
    /// A node itself.
    Node(&'s Node),
    /// Neither: all rows that come from other tables. They are rebuilt only for
    /// [`Renewal::Rows`](super::Renewal::Rows).
    Catalog(&'s View),
}

/// The rows of one subject.
#[derive(Debug)]
pub struct Rows<'s> {
    /// `None` if only the keys are needed.
    input: Option<&'s RowInput<'s>>,
    only: Option<&'s Folded>,
    found: Vec<(Folded, Option<Draft>)>,
}

impl<'s> Rows<'s> {
    /// Collects only the keys.
    pub(crate) fn keys() -> Rows<'s> {
        Rows { input: None, only: None, found: Vec::new() }
    }

    /// Collects the rows, under all keys or under this one.
    pub(crate) fn at(input: &'s RowInput<'s>, only: Option<&'s Folded>) -> Rows<'s> {
        Rows { input: Some(input), only, found: Vec::new() }
    }

    /// Adds an entry under a key, which may have several. `entry` is called only if the records are needed.
    pub fn put<'e>(&mut self, key: Folded, entry: impl FnOnce(&RowInput<'_>) -> Entry<'e>) {
        if self.only.is_none_or(|only| *only == key) {
            self.found.push((key, self.input.map(|input| entry(input).draft(input))));
        }
    }

    /// The same for an entry that depends on other tables, and may not exist now.
    pub fn put_if<'e>(
        &mut self,
        key: Folded,
        entry: impl FnOnce(&RowInput<'_>) -> Option<Entry<'e>>,
    ) {
        if self.only.is_none_or(|only| *only == key) {
            let draft = self.input.and_then(|input| Some(entry(input)?.draft(input)));
            self.found.push((key, draft));
        }
    }

    /// The keys, each with a row if it has one.
    pub(crate) fn into_found(self) -> impl Iterator<Item = (Folded, Option<Draft>)> {
        self.found.into_iter()
    }

    /// The keys, perhaps with repetitions.
    pub(crate) fn into_keys(self) -> impl Iterator<Item = Folded> {
        self.found.into_iter().map(|(key, _)| key)
    }

    /// The rows, with their keys.
    pub(crate) fn into_drafts(self) -> impl Iterator<Item = (Folded, Draft)> {
        self.found.into_iter().filter_map(|(key, draft)| Some((key, draft?)))
    }
}

/// The input for entries, besides the subject.
#[derive(Debug)]
pub struct RowInput<'s> {
    /// The catalog view.
    pub view: &'s View,
    pub(crate) node: &'s Arc<NodeFacts>,
    pub(crate) hasher: &'s RandomState,
    /// The instance and its health, or why it is withheld. `None` for nodes and the catalog, which are always
    /// served.
    pub(crate) judged: Option<(&'s Instance, Result<Health, Box<Cause>>)>,
}

impl RowInput<'_> {
    /// The instance's health: the worst status of its own and its node's checks.
    pub fn health(&self) -> Health {
        match &self.judged {
            None => Health::Passing,
            Some((_, Ok(health))) => *health,
            Some((_, Err(_))) => Health::Critical,
        }
    }

    /// The first reason for which the instance is withheld; `None` if it is healthy and runs.
    pub fn cause(&self) -> Option<&Cause> {
        self.judged.as_ref().and_then(|(_, verdict)| verdict.as_ref().err().map(|cause| &**cause))
    }

    /// When the subject's records are served under a policy, which must serve at least what Consul's names serve.
    pub fn served_by(&self, policy: Policy) -> Served {
        // Most instances are healthy, and need no assessment.
        let Some((instance, Err(_))) = &self.judged else { return Served::Always };

        match policy.treat(self.view.assess(Tenant::DEFAULT, instance)) {
            Treatment::Serve => Served::Always,
            Treatment::LastResort => Served::HealthyFirst,
            Treatment::Drain | Treatment::Omit => Served::Healthy,
        }
    }
}

/// A record in a listing of a zone.
#[derive(Debug, Clone)]
pub struct Listed {
    /// The absolute name, with the last dot.
    pub name: String,
    /// The data.
    pub data: RecordData,
    /// When it is served.
    pub served: Served,
}

/// When an instance is served.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Served {
    /// While it is healthy.
    #[default]
    Healthy,
    /// While it is healthy, or while no instance under the key is.
    HealthyFirst,
    /// Always.
    Always,
}

/// The records of one subject under one key.
#[derive(Debug)]
pub struct Entry<'e> {
    pub(crate) addresses: Addresses,
    pub(crate) kinds: RecordKinds,
    pub(crate) target: Target,
    /// SRV data: priority, weight, port and target.
    pub(crate) srv: Vec<u8>,
    pub(crate) tags: &'e [Text],
    pub(crate) ports: &'e [NamedPort],
    pub(crate) served: Served,
    pub(crate) is_near: bool,
    pub(crate) missing: Option<Cause>,
}

/// The data of an SRV record.
#[derive(Debug, Clone)]
pub struct Srv {
    /// The priority; clients try lower values first.
    pub priority: u16,
    /// The relative weight among targets of the same priority.
    pub weight: u16,
    /// The port.
    pub port: u16,
    /// The target: a name below the apex that has the address.
    pub target: Labels,
}

impl<'e> Entry<'e> {
    /// An A or AAAA record.
    pub fn address(ip: IpAddr) -> Entry<'e> {
        Entry::new(Addresses::from(ip), RecordKinds::Addresses, Target::Nothing, Vec::new())
    }

    /// An A record for the first IPv4 address, and an AAAA record for the first IPv6 address.
    pub fn addresses(ips: &[IpAddr]) -> Entry<'e> {
        let addresses = Addresses::first_of_each_family(ips);
        Entry::new(addresses, RecordKinds::Addresses, Target::Nothing, Vec::new())
    }

    /// The addresses that `host` has when the name is queried, in a zone with a scope; `None` if `host` is not a
    /// domain name.
    ///
    /// It has the families of `otherwise`. These addresses are returned if neither our zones nor recursors are
    /// responsible for `host`, unless they are unspecified.
    pub fn addresses_of(host: &str, otherwise: &[IpAddr]) -> Option<Entry<'e>> {
        let mut srv = vec![0; 6];
        let addresses = Addresses::first_of_each_family(otherwise);
        dnswire::to_wire(host.as_bytes(), &mut srv)
            .then(|| Entry::new(addresses, RecordKinds::Addresses, Target::Alias, srv))
    }

    /// A CNAME record; `None` if `host` is not a domain name.
    pub fn alias(host: &str) -> Option<Entry<'e>> {
        let addresses = Addresses::new(host, None, None);
        let srv = [&[0; 6], addresses.host.as_deref()?].concat();
        Some(Entry::new(addresses, RecordKinds::Addresses, Target::Host, srv))
    }

    /// An SRV record, with an address of each family as glue, if the target has one.
    pub fn service(srv: &Srv, addresses: &[IpAddr]) -> Entry<'e> {
        let addresses = Addresses::first_of_each_family(addresses);
        let numbers = [srv.priority, srv.weight, srv.port].map(u16::to_be_bytes);
        let data = [numbers.as_flattened(), &srv.target.0].concat();
        Entry::new(addresses, RecordKinds::Srv, Target::Labels, data)
    }

    /// No record, for this reason. Responses and explanations have it.
    pub fn missing(cause: Cause) -> Entry<'e> {
        let none = Addresses::first_of_each_family(&[]);
        let entry = Entry::new(none, RecordKinds::Addresses, Target::Nothing, Vec::new());
        Entry { missing: Some(cause), ..entry }
    }

    fn new(addresses: Addresses, kinds: RecordKinds, target: Target, srv: Vec<u8>) -> Entry<'e> {
        let served = Served::Healthy;
        let missing = None;
        Entry {
            addresses,
            kinds,
            target,
            srv,
            tags: &[],
            ports: &[],
            served,
            is_near: false,
            missing,
        }
    }

    /// Sets when the entry is served.
    pub fn served(self, served: Served) -> Entry<'e> {
        Entry { served, ..self }
    }

    fn draft(self, input: &RowInput<'_>) -> Draft {
        // The targets of other schemes are whole names, so that the node makes no difference.
        let node = (self.target != Target::Labels).then_some(&input.node.key);
        let identity = |srv: &[u8]| match srv.get(4..) {
            Some(data) => input.hasher.hash_one((node, data)),
            None => 0,
        };
        let own = identity(&self.srv);
        let mut draft = Draft::new(input.node, &self.addresses, self.target, self.srv);
        draft.row.kinds = self.kinds;
        draft.row.identity = own;
        draft.row.is_near = self.is_near;
        draft.tags = tag_hashes(input.hasher, self.tags, !self.ports.is_empty());
        let Some((instance, verdict)) = &input.judged else { return draft };
        draft.row.id = instance.id.fold();
        draft.weigh(instance, input.health());
        draft.ports = port_drafts(self.ports, &draft, identity);
        let served = self.served;
        if let Some(missing) = self.missing {
            let cause = match verdict {
                Err(cause) if served == Served::Healthy => cause,
                _ => &missing,
            };
            draft.withhold(why::sentence(instance, cause).as_bytes());
            draft.missing = Some(Box::new(missing));
            return draft;
        }
        if let (Err(cause), false) = (verdict, served == Served::Always) {
            let fallback = (served == Served::HealthyFirst)
                .then(|| Draft { ports: BTreeMap::new(), ..draft.clone() });
            draft.withhold(why::sentence(instance, cause).as_bytes());
            draft.ports.extend(fallback.map(|fallback| (Folded::default(), fallback)));
        }
        draft
    }
}
