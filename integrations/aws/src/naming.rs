//! The names of AWS Cloud Map: `web.tutorial` for a service, `task-1.web.tutorial` for the target of an SRV record.
//!
//! Each DNS namespace is a hosted zone whose scope is the id of the namespace, because several may have the same
//! name. So the key of `web.tutorial` is `web.ns-t7e7zfqbjoubhvaz`, and that of the service `.` is the id alone.
//! `model::cloud_map` has the records of an instance, and `data_hosts` the names that SDKs need for discovery.
//! `adoption` has what a server tells its agents.
//!
//! Source: AWS Cloud Map API Reference, `DnsConfig`, `DnsRecord` and `RegisterInstance`.

pub(crate) mod adoption;
mod data_hosts;

use catalog::assessment::policy;
use catalog::why::{Cause, Family};
use catalog::{IfCached, Interest, NodeKey, Offer, Touched, View, Watch};
use data_hosts::DataHosts;
use dns::Soa;
use dns::{Apex, Audience, BadDomain};
use dns::{
    Entry, Lookup, Renewal, ResponseRules, RowInput, Rows, Scheme, Selection, Srv, Subject, Ttl,
};
use dnswire::Name;
use model::cloud_map::{
    Membership, Namespace, NamespaceKind, Record, RecordData, RecordType, Routing,
    SRV_PRIORITY_AND_WEIGHT, Service,
};
use model::{Folded, Instance, Tenant};
use net::Network;
use rutter_core::NameServers;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

const TENANT: Tenant = Tenant::DEFAULT;

/// The rules of Route 53: as many records as fit, and TC if there are more.
const RULES: ResponseRules = ResponseRules {
    sets_tc: Some(true),
    limits_small: false,
    udp_size: 4096,
    ..ResponseRules::CONSUL
};

/// The settings of Cloud Map's names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CloudMapDns {
    /// The most records of a MULTIVALUE service in a response; default 8, and 0 for all that fit.
    pub multivalue_max: u32,
    /// The networks of each VPC, by its id.
    pub vpcs: BTreeMap<String, Vec<Network>>,
    /// Whether all clients are in a VPC that `vpcs` does not have, or none. By default they are while `vpcs` is empty.
    pub unmapped_vpcs_are_open: bool,
    /// The names in NS and SOA records.
    pub name_servers: NameServers,
    /// The addresses of the name servers whose names are in a zone.
    pub listeners: Vec<IpAddr>,
    /// Their addresses in public zones, if those are published on a listener of their own.
    pub public_listeners: Vec<IpAddr>,
    /// The host names and addresses by which clients reach the API. Each has a name with `data-` before it.
    pub api_hosts: Vec<String>,
    /// The addresses of the API, for those of these host names that cannot be resolved.
    pub api_addresses: Vec<IpAddr>,
}

impl Default for CloudMapDns {
    fn default() -> CloudMapDns {
        CloudMapDns {
            multivalue_max: 8,
            vpcs: BTreeMap::new(),
            unmapped_vpcs_are_open: true,
            name_servers: NameServers::default(),
            listeners: Vec::new(),
            public_listeners: Vec::new(),
            api_hosts: Vec::new(),
            api_addresses: Vec::new(),
        }
    }
}

impl CloudMapDns {
    /// The naming schemes, to add to [`Config::schemes`](dns::Config::schemes).
    pub fn schemes(self) -> Result<[Arc<dyn Scheme>; 2], BadDomain> {
        self.schemes_for(None)
    }

    /// The schemes for these zones, or else for the namespaces in the catalog.
    fn schemes_for(
        self,
        zones: Option<Vec<HostedZone>>,
    ) -> Result<[Arc<dyn Scheme>; 2], BadDomain> {
        // Invalid names of servers are reported now, because zones are made later.
        self.apex("example", None)?;

        let adopted = zones.map(|zones| self.apexes(zones));
        Ok([Arc::new(DataHosts::new(&self)?), Arc::new(Namespaces { settings: self, adopted })])
    }

    /// The zones of the DNS namespaces, the oldest first.
    fn hosted_zones(&self, view: &View) -> Vec<HostedZone> {
        let Ok(directory) = view.cloud_map(TENANT) else { return Vec::new() };
        let mut namespaces: Vec<_> = directory.namespaces().collect();
        namespaces.sort_by_key(|row| row.created);

        let zones = namespaces.into_iter().filter_map(|namespace| {
            Some(HostedZone {
                soa_ttl: namespace.zone.as_ref()?.soa_ttl,
                id: namespace.id.to_string(),
                domain: namespace.domain(),
                audience: self.audience(namespace),
            })
        });
        zones.collect()
    }

    /// A private namespace may have a name that is not a domain name; it has no apex then.
    fn apexes(&self, zones: Vec<HostedZone>) -> Vec<Apex> {
        let apexes =
            zones.into_iter().filter_map(|HostedZone { id, domain, soa_ttl, audience }| {
                let is_published =
                    audience == Audience::Public && !self.public_listeners.is_empty();
                let listeners = if is_published { &self.public_listeners } else { &self.listeners };

                let apex = self.apex_at(&domain, soa_ttl, listeners).ok()?;
                Some(apex.scoped(&id).hosted(audience))
            });
        apexes.collect()
    }

    /// The apex of a zone, without scope and audience.
    pub(crate) fn apex(&self, domain: &str, soa_ttl: Option<u32>) -> Result<Apex, BadDomain> {
        self.apex_at(domain, soa_ttl, &self.listeners)
    }

    /// The apex of a zone whose name servers have these addresses.
    fn apex_at(
        &self,
        domain: &str,
        soa_ttl: Option<u32>,
        listeners: &[IpAddr],
    ) -> Result<Apex, BadDomain> {
        let [refresh, retry, expire] = NameServers::SOA_TIMES;
        let min_ttl = soa_ttl.unwrap_or(NameServers::NEGATIVE_TTL);
        let apex = Apex::with_room(domain, Soa { refresh, retry, expire, min_ttl }, 0)?;
        apex.with_servers(&self.name_servers.of(domain), NameServers::TTL, listeners)
    }

    pub(crate) fn audience(&self, namespace: &Namespace) -> Audience {
        if namespace.kind == NamespaceKind::Public {
            return Audience::Public;
        }
        let mapped = || namespace.vpcs().iter().map(|vpc| self.vpcs.get(vpc.id.as_str()));
        Audience::Private {
            networks: mapped().flatten().flatten().copied().collect(),
            is_open: self.unmapped_vpcs_are_open && mapped().any(|networks| networks.is_none()),
        }
    }
}

/// The zone of a namespace. Servers send it to their agents, so its field names must stay.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct HostedZone {
    /// The id of the namespace.
    id: String,
    domain: String,
    soa_ttl: Option<u32>,
    #[serde(with = "adoption::DescribedAudience")]
    audience: Audience,
}

/// The scheme of the namespaces.
#[derive(Debug)]
struct Namespaces {
    settings: CloudMapDns,
    /// The zones that the servers have listed, so that a client agent knows them without caching any row.
    adopted: Option<Vec<Apex>>,
}

impl Scheme for Namespaces {
    fn zones(&self, view: &View) -> Vec<Apex> {
        match &self.adopted {
            Some(apexes) => apexes.clone(),
            None => self.settings.apexes(self.settings.hosted_zones(view)),
        }
    }

    fn zones_depend_on(&self) -> Option<Interest> {
        self.adopted.is_none().then_some(Interest::CloudMap(TENANT))
    }

    fn rows_depend_on(&self) -> Interest {
        Interest::CloudMap(TENANT)
    }

    fn look_up<'n>(&self, name: &'n Name, before: usize, _: u16) -> Lookup<'n> {
        Lookup::rows(name.joined(0, before))
    }

    /// Which records an instance has depends on its service, so it has all three keys, with or without a row.
    fn rows(&self, of: Subject<'_>, rows: &mut Rows<'_>) {
        let Subject::Instance(_, instance) = of else { return };
        let Some(names) = instance.cloud_map.as_deref().filter(|it| !it.instance.is_empty()) else {
            return;
        };
        let key = |below: &str| match below {
            "" => Folded::new(&names.namespace),
            _ => Folded::new(&format!("{below}.{}", names.namespace)),
        };
        let owner = key(&names.owner());
        let target = key(&names.target());
        rows.put_if(owner.clone(), |input| Member::of(input.view, instance, names)?.host(input));
        rows.put_if(owner, |input| Member::of(input.view, instance, names)?.service(input));
        rows.put_if(target, |input| Member::of(input.view, instance, names)?.target(input));
    }

    fn has_same_rows_as(&self, previous: &dyn Scheme) -> bool {
        previous.downcast::<Namespaces>().is_some_and(|it| it.settings == self.settings)
    }

    fn ttl(&self, view: &View, key: &Folded) -> Ttl {
        let Some((service, is_own)) = deciding(view, key) else { return 0.into() };
        let of = |kind| service.dns.as_ref().and_then(|dns| dns.ttl(kind)).unwrap_or(0);
        let srv = of(RecordType::Srv);
        let alias = of(RecordType::Cname);
        match is_own {
            true => Ttl { v4: of(RecordType::A), v6: of(RecordType::Aaaa), srv, alias },
            false => srv.into(),
        }
    }

    fn selection(&self, view: &View, key: &Folded) -> Selection {
        let service = deciding(view, key).filter(|(_, is_own)| *is_own);
        match service.and_then(|(service, _)| service.dns.as_ref()).map(|dns| dns.routing) {
            None => Selection::All,
            Some(Routing::Weighted) => Selection::Weighted,
            Some(Routing::Multivalue) => match self.settings.multivalue_max {
                0 => Selection::Multivalue(u32::MAX),
                most => Selection::Multivalue(most),
            },
        }
    }

    fn response_rules(&self) -> ResponseRules {
        RULES
    }

    fn renewal(&self, touched: &Touched) -> Renewal {
        match touched.keys().any(|key| *key == Watch::Namespaces(TENANT)) {
            true => Renewal::Zones,
            false => Renewal::Nothing,
        }
    }

    /// The instances of a service are on a node of its own.
    fn watches(&self, view: &View, key: &Folded) -> Vec<Watch> {
        let nodes = services(view, key).map(|(service, _)| NodeKey::new(TENANT, &service.node()));
        nodes.map(Watch::Node).chain([Watch::CloudMapServices(TENANT)]).collect()
    }

    fn offers<'v>(
        &self,
        view: &'v View,
        key: &Folded,
        on: Option<&str>,
    ) -> Option<IfCached<Vec<Offer<'v>>>> {
        let offers = || {
            view.cloud_map(TENANT)?;
            let mut nodes: Vec<_> =
                services(view, key).map(|(service, _)| service.node()).collect();
            nodes.retain(|node| on.is_none_or(|on| Folded::same(node.as_str(), on)));
            nodes.sort_by_key(|node| node.fold());
            let mut offers = Vec::new();
            for key in nodes.iter().map(|node| NodeKey::new(TENANT, node)) {
                let Some(node) = view.node(&key)?.value else { continue };
                let instances = view.instances_on(&key)?.into_iter();
                offers.extend(instances.map(|instance| Offer { node, instance }));
            }
            Ok(offers)
        };
        Some(offers())
    }
}

/// The services whose instances may have rows under a key, each with whether the key is its own name. That one
/// comes first, then those with SRV records whose targets may have the name, the longest first.
fn services<'v>(view: &'v View, key: &Folded) -> impl Iterator<Item = (&'v Service, bool)> {
    let (below, id) = key.as_str().rsplit_once('.').unwrap_or(("", key.as_str()));
    let directory = view.cloud_map(TENANT).ok();
    let namespace = directory.and_then(|directory| directory.namespace(id));
    let parents = below.match_indices('.').map(|(at, _)| &below[at + 1..]);
    let names = std::iter::once(below).chain(parents).filter(|name| !name.is_empty()).chain(["."]);
    names.enumerate().filter_map(move |(nth, name)| {
        let service: &Service = directory?.service_named(namespace?, name)?;
        let has_rows =
            if nth == 0 { service.dns.is_some() } else { service.has_record(RecordType::Srv) };
        has_rows.then_some((service, nth == 0))
    })
}

/// The service that decides the TTLs and the routing policy under a key.
fn deciding<'v>(view: &'v View, key: &Folded) -> Option<(&'v Service, bool)> {
    let directory = view.cloud_map(TENANT).ok()?;
    services(view, key).find(|(service, _)| directory.revision(&service.id).instances > 0)
}

/// An instance of a service that has DNS records.
struct Member<'v> {
    names: &'v Membership,
    namespace: &'v Namespace,
    service: &'v Service,
    records: Vec<Record<'v>>,
}

impl<'v> Member<'v> {
    fn of(view: &'v View, instance: &'v Instance, names: &'v Membership) -> Option<Member<'v>> {
        let directory = view.cloud_map(TENANT).ok()?;
        let service = directory.service(instance.node.as_str())?;
        let records = service.dns.as_ref()?.records_of(instance);
        let namespace = directory.namespace(&names.namespace)?;
        Some(Member { names, namespace, service, records })
    }

    /// Its addresses, its alias or its CNAME, under the name of the service.
    fn host(&self, input: &RowInput<'_>) -> Option<Entry<'static>> {
        let kinds = [RecordType::A, RecordType::Aaaa, RecordType::Cname];
        if !kinds.into_iter().any(|kind| self.service.has_record(kind)) {
            return None;
        }
        let any = [IpAddr::V4(Ipv4Addr::UNSPECIFIED), IpAddr::V6(Ipv6Addr::UNSPECIFIED)];
        let mut addresses = Vec::new();
        let mut name = None;
        for Record { kind, data, .. } in &self.records {
            match *data {
                RecordData::Address(ip) => addresses.push(ip),
                RecordData::Alias(_) => {
                    addresses.push(any[usize::from(*kind == RecordType::Aaaa)]);
                    name = Some(*data);
                }
                RecordData::Cname(_) => name = Some(*data),
                RecordData::Port(_) | RecordData::TargetAddress(_) => {}
            }
        }
        let entry = match name {
            Some(RecordData::Alias(host)) => Entry::addresses_of(host, &addresses),
            // A name with an SOA record cannot have a CNAME (RFC 1034 §3.6.2).
            Some(RecordData::Cname(host)) if self.names.service.as_str() == "." => {
                Entry::addresses_of(host, &any)
            }
            Some(RecordData::Cname(host)) => Entry::alias(host),
            _ => (!addresses.is_empty()).then(|| Entry::addresses(&addresses)),
        };
        let entry = entry.unwrap_or_else(|| Entry::missing(Cause::Address(Family::Any)));
        Some(entry.served(input.served_by(policy::of_cloud_map(self.service))))
    }

    /// Its SRV record.
    fn service(&self, input: &RowInput<'_>) -> Option<Entry<'static>> {
        if !self.service.has_record(RecordType::Srv) {
            return None;
        }
        let port = self.records.iter().find_map(|record| match record.data {
            RecordData::Port(port) => Some(port),
            _ => None,
        });
        let apex = Apex::with_room(&self.namespace.domain(), Soa::default(), 0).ok()?;
        let (priority, weight) = SRV_PRIORITY_AND_WEIGHT;
        let entry = match port.zip(apex.below(&self.names.target())) {
            Some((port, target)) => {
                Entry::service(&Srv { priority, weight, port, target }, &self.target_addresses())
            }
            None => Entry::missing(Cause::Address(Family::Service)),
        };
        Some(entry.served(input.served_by(policy::of_cloud_map(self.service))))
    }

    /// The addresses of the target of its SRV record. A client that has the record needs them whatever the health.
    fn target(&self, input: &RowInput<'_>) -> Option<Entry<'static>> {
        let addresses = Some(self.target_addresses()).filter(|all| !all.is_empty())?;
        Some(Entry::addresses(&addresses).served(input.served_by(policy::CLOUD_MAP_UNCHECKED)))
    }

    fn target_addresses(&self) -> Vec<IpAddr> {
        let address = |record: &Record<'_>| match record.data {
            RecordData::TargetAddress(ip) => Some(ip),
            _ => None,
        };
        self.records.iter().filter_map(address).collect()
    }
}
