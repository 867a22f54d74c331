//! What a server tells its client agents, so that they serve the names of Cloud Map without a block. Decision 0093.
//!
//! The description lists the zones, because an agent must know them before it has fetched any row. It has nothing of the
//! APIs, whose settings include secrets.

use super::{CloudMapDns, HostedZone};
use crate::block::dns::reachable;
use catalog::View;
use dns::Audience;
use integration::{Schemes, Setup};
use net::Network;
use rutter_core::NameServers;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

const LOOPBACK: [&str; 2] = ["127.0.0.0/8", "::1/128"];

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Description {
    multivalue_max: u32,
    ns_names: Vec<String>,
    soa_mname: Option<String>,
    soa_rname: Option<String>,
    public_listeners: Vec<IpAddr>,
    api_hosts: Vec<String>,
    api_addresses: Vec<IpAddr>,
    /// The oldest first.
    zones: Vec<HostedZone>,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Audience", rename_all = "snake_case")]
pub(super) enum DescribedAudience {
    Public,
    Private {
        #[serde(serialize_with = "write_networks", deserialize_with = "read_networks")]
        networks: Vec<Network>,
        is_open: bool,
    },
}

fn write_networks<S: Serializer>(networks: &[Network], to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(networks.iter().map(|it| format!("{}/{}", it.address(), it.prefix())))
}

fn read_networks<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Network>, D::Error> {
    let texts = Vec::<String>::deserialize(from)?;
    texts.iter().map(|text| text.parse::<Network>().map_err(de::Error::custom)).collect()
}

/// Describes these settings, with the zones of the view if there is one.
pub fn describe(settings: &CloudMapDns, view: Option<&View>) -> Option<Value> {
    let zones = view.map(|view| settings.hosted_zones(view)).unwrap_or_default();
    let NameServers { names, primary, mailbox } = settings.name_servers.clone();

    let description = Description {
        multivalue_max: settings.multivalue_max,
        ns_names: names,
        soa_mname: primary,
        soa_rname: mailbox,
        public_listeners: settings.public_listeners.clone(),
        api_hosts: settings.api_hosts.clone(),
        api_addresses: settings.api_addresses.clone(),
        zones,
    };
    serde_json::to_value(description).ok()
}

/// The schemes for a server's description.
pub fn adopt(description: &Value, setup: &Setup) -> anyhow::Result<Schemes> {
    let description = Description::deserialize(description)?;

    let mut zones = description.zones;
    place_loopback(&mut zones, setup.advertise);

    let public_listeners = match &setup.dns_public_addresses[..] {
        [] => description.public_listeners,
        own => reachable(own, setup),
    };
    let settings = CloudMapDns {
        multivalue_max: description.multivalue_max,
        name_servers: NameServers {
            names: description.ns_names,
            primary: description.soa_mname,
            mailbox: description.soa_rname,
        },
        listeners: reachable(&setup.dns_addresses, setup),
        public_listeners,
        api_hosts: description.api_hosts,
        api_addresses: description.api_addresses,
        ..CloudMapDns::default()
    };
    Ok(settings.schemes_for(Some(zones))?.into())
}

/// Gives the clients on loopback the private zones of this machine's address, because they are its own programs.
///
/// A name is left alone if one of its zones already lists a part of loopback.
fn place_loopback(zones: &mut [HostedZone], own: IpAddr) {
    let mut by_domain: BTreeMap<&str, Vec<(usize, Network)>> = BTreeMap::new();
    for (at, zone) in zones.iter().enumerate() {
        if let Audience::Private { networks, .. } = &zone.audience {
            by_domain.entry(&zone.domain).or_default().extend(networks.iter().map(|it| (at, *it)));
        }
    }

    let mut chosen = Vec::new();
    for networks in by_domain.values() {
        if networks.iter().any(|(_, network)| has_loopback(*network)) {
            continue;
        }

        // As for any client, the smallest network decides, and then the oldest zone.
        let around = networks.iter().filter(|(_, network)| network.contains(own));
        let smallest = around.min_by_key(|(_, network)| std::cmp::Reverse(network.prefix()));
        chosen.extend(smallest.map(|(at, _)| *at));
    }

    for at in chosen {
        if let Audience::Private { networks, .. } = &mut zones[at].audience {
            networks.extend(LOOPBACK.iter().filter_map(|text| text.parse::<Network>().ok()));
        }
    }
}

fn has_loopback(network: Network) -> bool {
    network.address().is_loopback()
        || network.contains(Ipv4Addr::LOCALHOST.into())
        || network.contains(Ipv6Addr::LOCALHOST.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_sees_the_zone_that_the_address_of_the_machine_sees() {
        for (zones, expected) in [
            ([("a", "10.0.0.0/8"), ("b", "10.2.0.0/16")], [true, false]),
            ([("a", "10.0.0.0/8"), ("b", "10.1.0.0/16")], [true, true]),
            ([("a", "10.0.0.0/8"), ("a", "10.1.0.0/16")], [false, true]),
            ([("a", "10.1.0.0/16"), ("a", "10.1.0.0/16")], [true, false]),
            ([("a", "10.1.0.0/16"), ("a", "127.0.0.2/32")], [false, false]),
        ] {
            let mut placed = zones.map(|(domain, network)| HostedZone {
                id: String::new(),
                domain: domain.to_owned(),
                soa_ttl: None,
                audience: Audience::Private {
                    networks: vec![network.parse().unwrap()],
                    is_open: false,
                },
            });
            place_loopback(&mut placed, [10, 1, 0, 5].into());

            let seen = placed.map(|zone| match zone.audience {
                Audience::Private { networks, .. } => {
                    networks.iter().any(|it| it.contains([127, 0, 0, 1].into()))
                }
                Audience::Public => true,
            });
            assert_eq!(seen, expected, "{zones:?}");
        }
    }
}
