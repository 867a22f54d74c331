//! Hosted zones: those that clients of an API create, and that may exist only for some networks.
//!
//! They are searched after the configured zones, so they cannot take a name from those and cost their queries
//! nothing. Of several zones with the same name, a client gets the first that it sees:
//!
//! | order | zone |
//! |---|---|
//! | 1 | private, with a network that contains the client; the smallest network first |
//! | 2 | private and open to all clients |
//! | 3 | public |

use super::{Apex, Zone, ZoneMatch};
use dnswire::Name;
use net::Network;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The clients for which a hosted zone exists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Audience {
    /// All, unless they see a private zone of the same name.
    Public,
    /// Those in some networks.
    Private {
        /// The networks.
        networks: Vec<Network>,
        /// Whether all other clients see it, too.
        is_open: bool,
    },
}

/// The client of a query, as far as it decides which hosted zones exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Viewer {
    /// A client, with its address if that is known.
    Client(Option<IpAddr>),
    /// A client that gets the zone with this index, and otherwise the zones of the address.
    Inside(usize, Option<IpAddr>),
    /// One who sees all zones.
    Operator,
    /// A client of a public listener, for which only the public zones exist.
    Outside,
}

/// What a listener serves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reach {
    /// All zones and the recursors.
    Internal,
    /// Only the public zones.
    Public,
}

impl Reach {
    /// The viewer for a client of such a listener.
    pub fn viewer(self, client: Option<IpAddr>) -> Viewer {
        match self {
            Reach::Internal => Viewer::Client(client),
            Reach::Public => Viewer::Outside,
        }
    }
}

impl Viewer {
    /// Whether it is the client of a public listener.
    pub fn is_outside(&self) -> bool {
        matches!(self, Viewer::Outside)
    }
}

/// A zone for one group of clients.
#[derive(Debug, Clone, Copy)]
struct Access {
    /// The index of the zone.
    zone: usize,
    clients: Clients,
}

/// A group of clients, in the order in which their zones are tried.
#[derive(Debug, Clone, Copy)]
enum Clients {
    Of(Network),
    AllOfPrivate,
    /// No further clients of a private zone: only operators and the zone's own viewer.
    Nobody,
    AllOfPublic,
}

/// For each number of labels: names, each with zones in the order in which they are tried.
type ByName = BTreeMap<usize, BTreeMap<Box<[u8]>, Vec<Access>>>;

/// All hosted zones.
#[derive(Debug, Default)]
pub(super) struct HostedZones {
    zones: Box<[Zone]>,
    by_apex: ByName,
    /// The zones below each name.
    by_parent: ByName,
}

impl HostedZones {
    /// Of zones that rank equally for a client, it gets the first.
    pub fn new(zones: Vec<Zone>) -> HostedZones {
        let mut all = Vec::new();
        for (zone, Zone { apex, .. }) in zones.iter().enumerate() {
            let groups = apex.audience.iter().flat_map(Audience::groups);
            all.extend(groups.map(|clients| Access { zone, clients }));
        }
        all.sort_by_key(|access| access.clients.rank());
        let mut by_apex = ByName::new();
        let mut by_parent = ByName::new();
        let add = |to: &mut ByName, (labels, name), access| {
            to.entry(labels).or_default().entry(name).or_default().push(access);
        };
        for access in all {
            let apex = &zones[access.zone].apex;
            add(&mut by_apex, (apex.labels, apex.dotted.clone()), access);
            apex.parents().for_each(|parent| add(&mut by_parent, parent, access));
        }
        HostedZones { zones: zones.into(), by_apex, by_parent }
    }

    /// The most specific zone of a name that a client sees.
    #[inline(never)]
    pub fn find(&self, name: &Name, viewer: &Viewer) -> ZoneMatch<'_> {
        for (labels, apexes) in self.by_apex.iter().rev() {
            let Some(before) = name.labels().checked_sub(*labels) else { continue };
            let Some(zones) = apexes.get(name.joined(before, name.labels())) else { continue };
            let own = match viewer {
                Viewer::Inside(own, _) => zones.iter().find(|access| access.zone == *own),
                _ => None,
            };
            if let Some(access) = own.or_else(|| zones.iter().find(|it| it.admits(viewer))) {
                return ZoneMatch::Inside(&self.zones[access.zone], before);
            }
        }
        ZoneMatch::Foreign
    }

    /// Whether a client sees a zone below `name`.
    pub fn has_apex_below(&self, name: &Name, viewer: &Viewer) -> bool {
        let names = self.by_parent.get(&name.labels());
        let zones = names.and_then(|names| names.get(name.joined(0, name.labels())));
        zones.is_some_and(|zones| zones.iter().any(|access| access.admits(viewer)))
    }

    /// The viewer in the first network of the zone with this scope.
    pub fn inside_of(&self, scope: &[u8]) -> Option<Viewer> {
        let at = self.apexes().position(|apex| apex.scope.as_deref() == Some(scope))?;
        Some(Viewer::Inside(at, networks(&self.zones[at].apex).first().map(Network::address)))
    }

    /// Whether an address is in a network of any zone.
    pub fn is_in_a_network(&self, address: IpAddr) -> bool {
        self.apexes().flat_map(networks).any(|network| network.contains(address))
    }

    pub fn public(&self) -> impl Iterator<Item = &Zone> {
        self.zones.iter().filter(|zone| zone.apex.audience == Some(Audience::Public))
    }

    pub fn apexes(&self) -> impl Iterator<Item = &Apex> {
        self.zones.iter().map(|zone| &zone.apex)
    }
}

impl Audience {
    /// Whether it contains no client at all.
    pub fn is_empty(&self) -> bool {
        matches!(self, Audience::Private { networks, is_open: false } if networks.is_empty())
    }

    /// Compares zones of the same name, given in the order of their scheme. For each zone that loses all its clients to
    /// other zones, the result has the index of one of those.
    pub fn hidden_by(audiences: &[Audience]) -> Vec<Option<usize>> {
        let mut all = Vec::new();
        for (zone, audience) in audiences.iter().enumerate() {
            all.extend(audience.groups().into_iter().map(|clients| Access { zone, clients }));
        }
        all.sort_by_key(|access| access.clients.rank());

        // The choice changes only at the edge of a network, so the clients there stand for all others.
        let mut clients =
            BTreeSet::from([Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()]);
        for access in &all {
            if let Clients::Of(network) = access.clients {
                clients.extend(edges(network));
            }
        }

        let mut hidden_by = vec![None; audiences.len()];
        let mut visible = BTreeSet::new();
        for client in clients {
            let mut admitting =
                all.iter().filter(|access| access.admits(&Viewer::Client(Some(client))));
            let Some(winner) = admitting.next() else { continue };

            visible.insert(winner.zone);
            for loser in admitting {
                hidden_by[loser.zone] = Some(winner.zone);
            }
        }

        for zone in visible {
            hidden_by[zone] = None;
        }
        hidden_by
    }

    fn groups(&self) -> Vec<Clients> {
        let Audience::Private { networks, is_open } = self else {
            return vec![Clients::AllOfPublic];
        };
        let others = if *is_open { Clients::AllOfPrivate } else { Clients::Nobody };
        networks.iter().copied().map(Clients::Of).chain([others]).collect()
    }
}

impl Clients {
    fn rank(self) -> (u8, Reverse<u32>) {
        match self {
            Clients::Of(network) => (0, Reverse(network.prefix())),
            Clients::AllOfPrivate => (1, Reverse(0)),
            Clients::Nobody => (2, Reverse(0)),
            Clients::AllOfPublic => (3, Reverse(0)),
        }
    }
}

impl Access {
    fn admits(&self, viewer: &Viewer) -> bool {
        let address = match *viewer {
            Viewer::Operator => return true,
            Viewer::Outside => return matches!(self.clients, Clients::AllOfPublic),
            Viewer::Inside(zone, _) if zone == self.zone => return true,
            Viewer::Client(address) | Viewer::Inside(_, address) => address,
        };
        match self.clients {
            Clients::Of(network) => address.is_some_and(|ip| network.contains(ip)),
            Clients::AllOfPrivate | Clients::AllOfPublic => true,
            Clients::Nobody => false,
        }
    }
}

fn networks(apex: &Apex) -> &[Network] {
    match &apex.audience {
        Some(Audience::Private { networks, .. }) => networks,
        _ => &[],
    }
}

/// The first address of a network, and the first address after it.
fn edges(network: Network) -> [IpAddr; 2] {
    match network.address() {
        IpAddr::V4(address) => {
            let host_bits = u32::MAX.unbounded_shr(network.prefix());
            let first = address.to_bits() & !host_bits;
            [first, (first | host_bits).wrapping_add(1)]
                .map(|bits| Ipv4Addr::from_bits(bits).into())
        }
        IpAddr::V6(address) => {
            let host_bits = u128::MAX.unbounded_shr(network.prefix());
            let first = address.to_bits() & !host_bits;
            [first, (first | host_bits).wrapping_add(1)]
                .map(|bits| Ipv6Addr::from_bits(bits).into())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn audience(text: &str) -> Audience {
        if text == "public" {
            return Audience::Public;
        }

        let networks = text.split(' ').filter_map(|word| word.parse().ok()).collect();
        Audience::Private { networks, is_open: text.contains("open") }
    }

    #[test]
    fn a_zone_is_hidden_only_if_all_its_clients_get_another() {
        for (zones, expected) in [
            (["open", "open"], [None, Some(0)]),
            (["public", "public"], [None, Some(0)]),
            (["public", "open"], [Some(1), None]),
            (["public", "10.0.0.0/8"], [None, None]),
            (["open", "open 10.0.0.1/32"], [None, None]),
            (["10.0.0.0/8", "10.1.2.3/8"], [None, Some(0)]),
            (["10.0.0.0/8", "10.0.0.0/9"], [None, None]),
            (["10.0.0.0/8", "10.0.0.0/9 10.128.0.0/9"], [Some(1), None]),
            (["fd00::/16", "fd00::/17"], [None, None]),
            (["open", "0.0.0.0/0 ::/0"], [Some(1), None]),
        ] {
            assert_eq!(Audience::hidden_by(&zones.map(audience)), expected, "{zones:?}");
        }
    }
}
