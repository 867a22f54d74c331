//! Which recursors a name goes to: those of the longest zone that it is in, else those for all names.

use super::recursor::Recursor;
use crate::config::{Recursors, Strategy};
use crate::zone::BadDomain;
use dnswire::Name;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The recursors that are configured.
#[derive(Debug, Default)]
pub(crate) struct Routes {
    /// Zones with their recursors, longest first.
    zones: Vec<(Zone, Vec<Arc<Recursor>>)>,
    recursors: Vec<Arc<Recursor>>,
    config: Recursors,
    /// The configured recursors that are this server itself.
    pub unused: Vec<SocketAddr>,
}

/// A zone's name: lower-cased, without the last dot.
#[derive(Debug)]
struct Zone {
    labels: usize,
    dotted: Box<[u8]>,
}

/// The recursors for one query, in order.
#[derive(Debug, Clone)]
pub(crate) struct Route {
    pub(super) recursors: Vec<Arc<Recursor>>,
    /// How long to wait for each of them.
    pub(super) timeout: Duration,
}

impl Routes {
    /// Reads the configuration. Recursors that are this server itself, at one of its `own` addresses, are left out
    /// with a warning.
    pub fn new(config: &Recursors, own: &[SocketAddr]) -> Result<Routes, BadDomain> {
        let host = net::host::addresses().unwrap_or_default();
        let mut known: BTreeMap<SocketAddr, Arc<Recursor>> = BTreeMap::new();
        let mut unused = Vec::new();
        let mut connect = |addresses: &[SocketAddr]| -> Vec<Arc<Recursor>> {
            let mut recursors: Vec<Arc<Recursor>> = Vec::new();
            for recursor in addresses {
                if is_own(*recursor, own, &host) {
                    tracing::warn!(%recursor, "dns recursor is this server itself and is not used");
                    unused.push(*recursor);
                    continue;
                }
                let new = || Arc::new(Recursor::new(*recursor));
                recursors.push(Arc::clone(known.entry(*recursor).or_insert_with(new)));
            }
            recursors
        };
        let mut zones = Vec::new();
        for (zone, addresses) in &config.zones {
            zones.push((Zone::parse(zone)?, connect(addresses)));
        }
        zones.sort_by_key(|(zone, _)| std::cmp::Reverse(zone.labels));
        let recursors = connect(&config.servers);
        Ok(Routes { zones, recursors, config: config.clone(), unused })
    }

    /// Keeps what is known about the recursors that the previous configuration has, too.
    pub fn keep_known(&mut self, before: &Routes) {
        let known: BTreeMap<SocketAddr, &Arc<Recursor>> =
            before.all().map(|recursor| (recursor.address, recursor)).collect();
        let lists = self.zones.iter_mut().map(|(_, recursors)| recursors);
        for recursor in lists.chain([&mut self.recursors]).flatten() {
            if let Some(known) = known.get(&recursor.address) {
                *recursor = Arc::clone(known);
            }
        }
    }

    /// Whether all names go to the same recursors.
    pub fn is_same(&self, other: &Routes) -> bool {
        self.config == other.config
    }

    /// Whether a name goes to the same recursors, in the same order.
    pub fn is_same_for(&self, name: &Name, other: &Routes) -> bool {
        let addresses = |recursors: &[Arc<Recursor>]| -> Vec<SocketAddr> {
            recursors.iter().map(|recursor| recursor.address).collect()
        };
        addresses(self.list(name)) == addresses(other.list(name))
    }

    /// All recursors, once for each list that has them.
    pub fn all(&self) -> impl Iterator<Item = &Arc<Recursor>> {
        self.zones.iter().flat_map(|(_, recursors)| recursors).chain(&self.recursors)
    }

    /// The recursors for a name as they are configured.
    fn list(&self, name: &Name) -> &Vec<Arc<Recursor>> {
        let zone = self.zones.iter().find(|(zone, _)| zone.has(name));
        zone.map_or(&self.recursors, |(_, recursors)| recursors)
    }

    /// Whether there are recursors for a name.
    pub fn has_recursors_for(&self, name: &Name) -> bool {
        !self.list(name).is_empty()
    }

    /// Whether there are recursors for the names that are in none of the listed zones.
    pub fn has_recursors_for_all(&self) -> bool {
        !self.recursors.is_empty() || self.zones.iter().any(|(zone, _)| zone.labels == 0)
    }

    /// Whether there are no recursors at all.
    pub fn is_empty(&self) -> bool {
        self.recursors.is_empty() && self.zones.iter().all(|(_, recursors)| recursors.is_empty())
    }

    /// The recursors for a name; `None` if there are none.
    pub fn find(&self, name: &Name) -> Option<Route> {
        let mut recursors = self.list(name).clone();
        if self.config.strategy == Strategy::Random {
            let random = RandomState::new();
            recursors.sort_by_cached_key(|recursor| random.hash_one(recursor.address));
        }
        let now = Instant::now();
        recursors.sort_by_cached_key(|recursor| recursor.is_avoided(now));
        (!recursors.is_empty()).then_some(Route { recursors, timeout: self.config.timeout })
    }

    /// Whether a query with this number was sent to see if it comes back.
    pub fn came_back(&self, number: u64) -> bool {
        self.all().any(|recursor| recursor.came_back(number))
    }
}

impl Route {
    /// The addresses of the recursors, in order.
    pub fn addresses(&self) -> impl Iterator<Item = SocketAddr> {
        self.recursors.iter().map(|recursor| recursor.address)
    }
}

impl Zone {
    fn parse(text: &str) -> Result<Zone, BadDomain> {
        let mut wire = Vec::new();
        let bad_domain = || BadDomain(text.to_owned());
        if !dnswire::to_wire(text.as_bytes(), &mut wire) {
            return Err(bad_domain());
        }

        let name = Name::parse(&wire).map_err(|_| bad_domain())?;
        Ok(Zone { labels: name.labels(), dotted: name.joined(0, name.labels()).into() })
    }

    fn has(&self, name: &Name) -> bool {
        name.labels()
            .checked_sub(self.labels)
            .is_some_and(|before| *name.joined(before, name.labels()) == *self.dotted)
    }
}

/// Whether an address is one of our `own`, given the addresses of this host.
fn is_own(address: SocketAddr, own: &[SocketAddr], host: &[IpAddr]) -> bool {
    let ip = address.ip().to_canonical();
    // A connection to the unspecified address goes to this host.
    let is_local = ip.is_loopback() || ip.is_unspecified() || host.contains(&ip);
    // In a container, Docker redirects this address to its own resolver before a wildcard socket gets the query.
    let is_local = is_local && address != SocketAddr::from(([127, 0, 0, 11], 53));
    own.iter().filter(|own| own.port() == address.port()).any(|own| {
        let own = own.ip().to_canonical();
        own == ip || own.is_unspecified() && is_local || own.is_loopback() && ip.is_unspecified()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn route(routes: &Routes, name: &str) -> Vec<u16> {
        let mut wire = Vec::new();
        assert!(dnswire::to_wire(name.as_bytes(), &mut wire));
        let route = routes.find(&Name::parse(&wire).expect("a name"));
        route.map_or(Vec::new(), |route| route.addresses().map(|at| at.port()).collect())
    }

    fn local(ports: &[u16]) -> Vec<SocketAddr> {
        ports.iter().map(|port| SocketAddr::from(([127, 0, 0, 1], *port))).collect()
    }

    #[test]
    fn the_longest_zone_that_a_name_is_in_has_its_recursors() {
        let zones =
            [("corp.example", vec![1]), ("Lab.Corp.example.", vec![2, 3]), ("none", vec![])];
        let zones = zones.map(|(zone, ports)| (zone.to_owned(), local(&ports)));
        let config =
            Recursors { servers: local(&[9]), zones: zones.into(), ..Recursors::default() };
        let routes = Routes::new(&config, &[]).expect("zones");
        for (name, expected) in [
            ("example", &[9][..]),
            ("corp.example", &[1]),
            ("xcorp.example", &[9]),
            ("a.CORP.example", &[1]),
            ("lab.corp.example", &[2, 3]),
            ("a.b.lab.corp.example", &[2, 3]),
            ("a.none", &[]),
        ] {
            assert_eq!(route(&routes, name), expected, "{name}");
        }
        let bad = Recursors { zones: [("a..b".to_owned(), local(&[1]))].into(), ..config };
        assert_eq!(Routes::new(&bad, &[]).expect_err("no name"), BadDomain("a..b".to_owned()));
    }

    #[test]
    fn this_server_is_not_its_own_recursor() {
        let host = ["10.0.0.1".parse().expect("an address")];
        let check = |address: &str, own: &str, expected: bool| {
            let parse = |text: &str| text.parse::<SocketAddr>().expect("an address");
            assert_eq!(is_own(parse(address), &[parse(own)], &host), expected, "{address} {own}");
        };
        check("127.0.0.1:53", "127.0.0.1:53", true);
        check("127.0.0.1:53", "127.0.0.1:8600", false);
        check("127.0.0.2:53", "127.0.0.1:53", false);
        check("127.0.0.53:53", "0.0.0.0:53", true);
        check("10.0.0.1:53", "[::]:53", true);
        check("10.0.0.2:53", "0.0.0.0:53", false);
        check("0.0.0.0:53", "127.0.0.1:53", true);
        check("[::ffff:10.0.0.1]:53", "10.0.0.1:53", true);
    }

    #[test]
    fn the_random_strategy_begins_with_any_of_them() {
        let config = Recursors {
            servers: local(&[1, 2, 3]),
            strategy: Strategy::Random,
            ..Recursors::default()
        };
        let routes = Routes::new(&config, &[]).expect("no zones");
        let begins = |port: u16| (0..1000).any(|_| route(&routes, "a.example")[0] == port);
        assert!([1, 2, 3].into_iter().all(begins));
    }
}
