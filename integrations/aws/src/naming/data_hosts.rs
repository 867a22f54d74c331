//! `data-HOST` for each host name of the API.
//!
//! AWS's SDKs send DiscoverInstances to the host of their endpoint with `data-` before it, and some cannot be
//! configured otherwise. Each such name is a zone of its own, whose apex has the addresses of the host.

use super::{CloudMapDns, RULES};
use catalog::View;
use dns::{Apex, BadDomain};
use dns::{Entry, Lookup, ResponseRules, Rows, Scheme, Subject, Ttl};
use dnswire::Name;
use model::Folded;
use rutter_core::NameServers;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The scheme. The scope of a zone is its index.
#[derive(Debug, PartialEq)]
pub(super) struct DataHosts {
    hosts: Vec<(String, Apex)>,
    /// The addresses of the API, then an unspecified one of each family.
    otherwise: Vec<IpAddr>,
}

impl DataHosts {
    pub fn new(settings: &CloudMapDns) -> Result<DataHosts, BadDomain> {
        let zone = |(nth, host): (usize, &String)| {
            let host = host.trim_end_matches('.').to_ascii_lowercase();
            let apex = settings.apex(&format!("data-{host}"), None)?;
            Ok((host, apex.scoped(&nth.to_string())))
        };
        let hosts = settings.api_hosts.iter().enumerate().map(zone).collect::<Result<_, _>>()?;
        let any = [IpAddr::V4(Ipv4Addr::UNSPECIFIED), IpAddr::V6(Ipv6Addr::UNSPECIFIED)];
        Ok(DataHosts { hosts, otherwise: [&settings.api_addresses[..], &any].concat() })
    }

    fn entry(&self, host: &str) -> Option<Entry<'static>> {
        // Resolvers do not have these names (RFC 6761 §6.3).
        if host == "localhost" || host.ends_with(".localhost") {
            return Some(Entry::addresses(&[
                Ipv4Addr::LOCALHOST.into(),
                Ipv6Addr::LOCALHOST.into(),
            ]));
        }
        host.parse().ok().map(Entry::address).or_else(|| Entry::addresses_of(host, &self.otherwise))
    }
}

impl Scheme for DataHosts {
    fn zones(&self, _: &View) -> Vec<Apex> {
        self.hosts.iter().map(|(_, apex)| apex.clone()).collect()
    }

    fn look_up<'n>(&self, name: &'n Name, before: usize, _: u16) -> Lookup<'n> {
        Lookup::rows(name.joined(0, before))
    }

    fn rows(&self, of: Subject<'_>, rows: &mut Rows<'_>) {
        if let Subject::Catalog(_) = of {
            for (nth, (host, _)) in self.hosts.iter().enumerate() {
                rows.put_if(Folded::new(&nth.to_string()), |_| self.entry(host));
            }
        }
    }

    fn has_same_rows_as(&self, previous: &dyn Scheme) -> bool {
        previous.downcast() == Some(self)
    }

    fn ttl(&self, _: &View, _: &Folded) -> Ttl {
        NameServers::NEGATIVE_TTL.into()
    }

    fn response_rules(&self) -> ResponseRules {
        RULES
    }
}
