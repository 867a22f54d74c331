//! The configuration of the DNS face, after defaults were applied.

use crate::adopted::Adopted;
use crate::naming::Scheme;
use model::Text;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

/// Settings of the DNS face.
///
/// Source: Consul, "DNS configuration" (`dns_config`, `domain`, `alt_domain`).
#[derive(Debug, Clone)]
pub struct Config {
    /// The zone served; default `consul.`, with or without the last dot.
    pub domain: String,
    /// A second name of the same zone; none by default. Responses use the name of the query.
    pub alt_domain: Option<String>,
    /// The name of this datacenter, which is a label in targets; default `dc1`.
    pub datacenter: String,
    /// The name of this node, which `_agent` stands for in prepared queries; empty by default.
    pub node: String,
    /// The availability zone of this node; none by default.
    pub availability_zone: Option<Text>,
    /// The token whose permissions all clients have.
    pub token: catalog::Token,
    /// How long resolvers may cache records of nodes; default 0 s. A longer TTL delays changes.
    pub node_ttl: Duration,
    /// The same for services, by name, `prefix*` or `*`; empty by default, which means 0 s.
    pub service_ttl: BTreeMap<String, Duration>,
    /// Withhold instances with the status warning, too; default false.
    pub only_passing: bool,
    /// Which instances of a service come first; by default none.
    pub prefer: Prefer,
    /// How many healthy near instances are enough to do without the others; default 1. With less, few instances
    /// may get all the load of a zone; with more, more traffic leaves it.
    pub prefer_min_instances: NonZeroU32,
    /// The most A or AAAA records of a service in a response; default 0: unlimited.
    pub a_record_limit: usize,
    /// The most records over UDP without EDNS; default 3, at most 8.
    pub udp_answer_limit: usize,
    /// Set TC if records did not fit, so that clients retry over TCP. Default true, unlike in Consul;
    /// without it, clients take a random subset for all instances.
    pub enable_truncate: bool,
    /// Write all owner names without compression; default false. Responses grow, so fewer records fit.
    pub disable_compression: bool,
    /// Add the nodes' metadata as TXT records; default true. Responses grow with it.
    pub enable_additional_node_meta_txt: bool,
    /// Whether the rows of other datacenters have their addresses for the WAN.
    pub translates_wan: bool,
    /// Whether this is such a datacenter.
    pub is_translated: bool,
    /// How long this node may be without contact with the leader and still respond by itself; unlimited by
    /// default. Beyond it, and always with zero, the leader confirms each response, and without one queries fail.
    pub max_stale: Option<Duration>,
    /// The fields of the SOA record.
    pub soa: Soa,
    /// Naming schemes other than Consul's, each with its own zones; none by default. If several schemes
    /// have a zone of the same name, the first one serves it.
    pub schemes: Vec<Arc<dyn Scheme>>,
    /// The schemes that a client agent has adopted from its servers; none by default.
    pub adopted: Adopted,
    /// Resolvers for names outside our zones; none by default, so such names are REFUSED.
    pub recursors: Recursors,
    /// Number of threads for UDP; default 0: one per CPU, at most four.
    pub threads: usize,
    /// Limits outside the hot path.
    pub limits: Limits,
}

/// Which instances of a service are near.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Prefer {
    /// None: all instances are equal.
    #[default]
    None,
    /// Those in the availability zone of this node, if it has one.
    AvailabilityZone,
}

/// Resolvers for names outside our zones.
///
/// Source: Consul, `recursors`, `recursor_timeout`, `recursor_strategy`; Mesos-DNS, `zoneResolvers`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recursors {
    /// Resolvers for all names.
    pub servers: Vec<SocketAddr>,
    /// Resolvers for the names in single zones. The longest matching zone applies; if its list is empty, its names
    /// are REFUSED.
    pub zones: BTreeMap<String, Vec<SocketAddr>>,
    /// How long to wait for each resolver; default 2 s. Less fails for names that a resolver has to look up far
    /// away, more delays the query of the next one.
    pub timeout: Duration,
    /// The order in which they are queried.
    pub strategy: Strategy,
}

/// The order in which resolvers are queried.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Strategy {
    /// In the order of the list.
    #[default]
    Sequential,
    /// In a new random order for each query.
    Random,
}

/// The fields of the SOA record, in seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Soa {
    /// Refresh; default 3600.
    pub refresh: u32,
    /// Retry; default 600.
    pub retry: u32,
    /// Expire; default 86400.
    pub expire: u32,
    /// The TTL of the record and of negative responses; default 0.
    pub min_ttl: u32,
}

/// Limits outside the hot path.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// The most open TCP connections; default 1024. Further ones are closed and counted.
    pub tcp_connections: usize,
    /// The most from one client address; default 128, so that idle clients do not block others.
    /// Increase it if many clients share an address.
    pub tcp_connections_per_client: usize,
    /// How long a TCP connection may be idle, or take to accept a response; default 10 s.
    pub tcp_idle: Duration,
    /// The most queries that wait for the slow path, and the most that it handles at a time; default 1024.
    /// Further ones are dropped and counted; the client retries.
    pub slow_questions: usize,
    /// How long to wait for rows that are not held here; default 2 s, then SERVFAIL.
    pub hold: Duration,
    /// The most queries that wait for recursors; default 4096. Further ones get SERVFAIL and are counted.
    pub waiting_for_recursors: usize,
    /// The most of one client address; default 1024. Increase it if many clients share an address.
    pub waiting_per_client: usize,
    /// The most queries that are sent to recursors at a time, each of which needs a socket; default 512. Others wait.
    pub sent_to_recursors: usize,
    /// The most memory for responses of recursors, in bytes; default 16 MiB. The oldest unused ones are dropped.
    pub recursor_cache_bytes: usize,
}

impl Default for Config {
    fn default() -> Config {
        Config {
            domain: "consul.".to_owned(),
            alt_domain: None,
            datacenter: "dc1".to_owned(),
            node: String::new(),
            availability_zone: None,
            token: catalog::Token::default(),
            node_ttl: Duration::ZERO,
            service_ttl: BTreeMap::new(),
            only_passing: false,
            prefer: Prefer::None,
            prefer_min_instances: NonZeroU32::MIN,
            a_record_limit: 0,
            udp_answer_limit: 3,
            enable_truncate: true,
            disable_compression: false,
            enable_additional_node_meta_txt: true,
            translates_wan: false,
            is_translated: false,
            max_stale: None,
            soa: Soa::default(),
            schemes: Vec::new(),
            adopted: Adopted::default(),
            recursors: Recursors::default(),
            threads: 0,
            limits: Limits::default(),
        }
    }
}

impl Default for Recursors {
    fn default() -> Recursors {
        Recursors {
            servers: Vec::new(),
            zones: BTreeMap::new(),
            timeout: Duration::from_secs(2),
            strategy: Strategy::default(),
        }
    }
}

impl Default for Soa {
    fn default() -> Soa {
        Soa { refresh: 3600, retry: 600, expire: 86400, min_ttl: 0 }
    }
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            tcp_connections: 1024,
            tcp_connections_per_client: 128,
            tcp_idle: Duration::from_secs(10),
            slow_questions: 1024,
            hold: Duration::from_secs(2),
            waiting_for_recursors: 4096,
            waiting_per_client: 1024,
            sent_to_recursors: 512,
            recursor_cache_bytes: 16 << 20,
        }
    }
}

impl Config {
    /// The availability zone that is preferred among the instances of a datacenter. Only in this node's own: in
    /// another one, a zone of the same name is not near.
    pub(crate) fn preferred_zone(&self, datacenter: &str) -> Option<&Text> {
        let applies = self.prefer == Prefer::AvailabilityZone
            && datacenter.eq_ignore_ascii_case(&self.datacenter);
        if applies { self.availability_zone.as_ref() } else { None }
    }

    /// The TTL of a service: by its exact name, else by the longest matching prefix, else by `*`, else 0.
    pub(crate) fn service_ttl(&self, service: &str) -> u32 {
        let exact = self.service_ttl.iter().find(|(name, _)| name.eq_ignore_ascii_case(service));
        let fits = |pattern: &str| {
            let prefix = pattern.strip_suffix('*')?;
            let start = service.get(..prefix.len())?;
            start.eq_ignore_ascii_case(prefix).then_some(prefix.len())
        };
        let longest = || {
            let fitting =
                self.service_ttl.iter().filter_map(|(name, ttl)| Some((fits(name)?, ttl)));
            fitting.max_by_key(|(length, _)| *length).map(|(_, ttl)| ttl)
        };
        seconds(exact.map(|(_, ttl)| ttl).or_else(longest).copied().unwrap_or_default())
    }
}

/// Whole seconds, for a TTL.
pub(crate) fn seconds(duration: Duration) -> u32 {
    u32::try_from(duration.as_secs()).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_zone_is_preferred_in_another_datacenter() {
        let prefer = Prefer::AvailabilityZone;
        let availability_zone = Some(Text::new("a"));
        let config = Config { prefer, availability_zone, ..Config::default() };
        assert_eq!(config.preferred_zone("DC1"), Some(&Text::new("a")));
        assert_eq!(config.preferred_zone("dc2"), None);
    }

    #[test]
    fn the_longest_pattern_decides_a_ttl() {
        let ttl = [("*", 5), ("web", 20), ("db*", 30), ("db-ma*", 40)];
        let service_ttl = ttl.map(|(name, ttl)| (name.to_owned(), Duration::from_secs(ttl))).into();
        let config = Config { service_ttl, ..Config::default() };
        for (service, expected) in
            [("web", 20), ("WEB", 20), ("webx", 5), ("db", 30), ("DB-master", 40), ("", 5)]
        {
            assert_eq!(config.service_ttl(service), expected, "{service}");
        }
        assert_eq!(Config::default().service_ttl("web"), 0);
    }
}
