//! The keys of `sink "vip"`.

use super::user;
use catalog::vip::{DEFAULT_HOLD, DEFAULT_RANGE, DEFAULT_RANGE_V6, Range};
use gocompat::settings::{Key, Settings};
use model::Nanos;
use net::Network;
use std::net::IpAddr;
use std::str::FromStr;
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);
const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);

const fn seconds(name: &'static str, about: &'static str, default: u64) -> Key {
    Key::duration(name, about, Duration::from_secs(default), SECOND, YEAR)
}

const DATAPATH: Key = Key::text_or(
    "datapath",
    "`kernel`, `user`, `auto` for the kernel if it may be used, or `none` for only the names",
    "auto",
);
const RANGE: Key = Key::text_or(
    "range",
    "the IPv4 addresses of names, as `ADDRESS/PREFIX` or `FIRST-LAST`; inside 127.0.0.0/8 no privileges are needed",
    DEFAULT_RANGE,
);
const RANGE_V6: Key = Key::text_or(
    "range_v6",
    "the IPv6 addresses of names; not used if empty, or if `range` is inside 127.0.0.0/8",
    DEFAULT_RANGE_V6,
);
const ADDRESS_HOLD: Key = Key::duration(
    "address_hold",
    "how long a name without instances keeps its address; less frees a small range sooner",
    DEFAULT_HOLD,
    Duration::ZERO,
    YEAR,
);
const EXPLICIT_RANGES: Key = Key::texts_or(
    "explicit_ranges",
    "the networks in which a label may name an address; any service can divert this node's connections to them",
    &[],
);
const PREFER: Key = Key::text_or(
    "prefer",
    "`node` or `availability_zone` uses the endpoints there while one of them is eligible; or `none`",
    "none",
);
const AVAILABILITY_ZONE: Key =
    Key::text_or("availability_zone", "the zone of this node, if the catalog has none for it", "");
const SERVICE_PORTS: Key = Key::truth(
    "service_ports",
    "whether the TCP service ports of services and of Marathon's apps are opened",
    false,
);
const SERVICE_PORT_ADDRESS: Key =
    Key::text_or("service_port_address", "the address at which they are opened", "127.0.0.1");
const DRAIN_TIMEOUT: Key = Key::duration(
    "drain_timeout",
    "how long TCP connections go on after an endpoint that was drained or stopped gracefully is removed",
    Duration::from_secs(60),
    Duration::ZERO,
    YEAR,
);
const ON_EXIT: Key = Key::text_or(
    "on_exit",
    "`keep` leaves the kernel's table and routes in place when the sink ends; or `remove`",
    "keep",
);
pub const CLUSTER_ID: Key =
    Key::text_or("cluster_id", "serves the zones below `ID.dcos.directory` too", "");
const ALGORITHM: Key = Key::text_or(
    "algorithm",
    "user space: `p2c-ewma` compares two endpoints by latency and connections, `p2c` by connections only",
    "p2c-ewma",
);
const SPILL_OVER: Key = Key::whole(
    "spill_over",
    "user space: with more open connections to each preferred endpoint, all endpoints are used",
    100,
    0,
    1_000_000,
);
const FAILURES: Key = Key::whole(
    "failures",
    "user space: after this many failed connections in a row an endpoint is left out; 0 for never",
    5,
    0,
    1_000,
);
const FAILURE_PAUSE: Key = seconds("failure_pause", "user space: how long it is left out", 30);
const CONNECT_TIMEOUT: Key = Key::duration(
    "connect_timeout",
    "user space: after this time without a connection, another endpoint is tried",
    Duration::from_secs(2),
    Duration::from_millis(10),
    Duration::from_secs(600),
);
const TCP_IDLE_TIMEOUT: Key = seconds(
    "tcp_idle_timeout",
    "user space: a connection without traffic for this time is reset",
    900,
);
const UDP_IDLE_TIMEOUT: Key =
    seconds("udp_idle_timeout", "user space: a UDP flow without traffic for this time ends", 300);
const MAX_CONNECTIONS: Key = Key::whole(
    "max_connections",
    "user space: further connections and flows are refused; each needs two open files",
    8192,
    1,
    10_000_000,
);
const THREADS: Key = Key::whole("threads", "user space: the threads that move data", 1, 1, 256);

pub const KEYS: &[Key] = &[
    DATAPATH,
    RANGE,
    RANGE_V6,
    ADDRESS_HOLD,
    EXPLICIT_RANGES,
    PREFER,
    AVAILABILITY_ZONE,
    SERVICE_PORTS,
    SERVICE_PORT_ADDRESS,
    DRAIN_TIMEOUT,
    ON_EXIT,
    CLUSTER_ID,
    ALGORITHM,
    SPILL_OVER,
    FAILURES,
    FAILURE_PAUSE,
    CONNECT_TIMEOUT,
    TCP_IDLE_TIMEOUT,
    UDP_IDLE_TIMEOUT,
    MAX_CONNECTIONS,
    THREADS,
    sinks::permissions::TOKEN,
];

/// Which datapath serves the addresses outside of 127.0.0.0/8.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Datapath {
    Auto,
    Kernel,
    User,
    None,
}

/// Which endpoints are near.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Prefer {
    None,
    Node,
    AvailabilityZone,
}

/// The values of a block.
#[derive(Debug, Clone)]
pub struct Options {
    pub datapath: Datapath,
    pub ranges: Vec<Range>,
    pub address_hold: Nanos,
    pub explicit_ranges: Vec<Network>,
    pub prefer: Prefer,
    pub availability_zone: String,
    /// Where service ports are opened, if they are.
    pub service_ports: Option<IpAddr>,
    pub drain_timeout: Duration,
    pub removes_on_exit: bool,
    pub user: user::Options,
}

/// Reads values, and collects the errors.
struct Reader<'s> {
    settings: &'s Settings,
    errors: Vec<String>,
}

impl Reader<'_> {
    /// The value of the word; the first one after an error.
    fn word<T: Copy>(&mut self, key: Key, words: &[(&str, T)]) -> T {
        let text = self.settings.text(&key);
        let found = words.iter().find(|(word, _)| word.eq_ignore_ascii_case(text.trim()));
        if found.is_none() {
            let all: Vec<&str> = words.iter().map(|(word, _)| *word).collect();
            self.errors.push(format!("{} = {text:?}: use one of {}", key.name, all.join(", ")));
        }
        found.unwrap_or(&words[0]).1
    }

    fn parse<T: FromStr<Err: std::fmt::Display>>(&mut self, key: Key, text: &str) -> Option<T> {
        text.trim().parse().map_err(|why| self.errors.push(format!("{}: {why}", key.name))).ok()
    }

    fn range(&mut self, key: Key, is_ipv4: bool) -> Option<Range> {
        let range: Range = self.parse(key, self.settings.text(&key))?;
        if range.first().is_ipv4() != is_ipv4 {
            self.errors
                .push("range must have IPv4 addresses, and range_v6 IPv6 addresses".to_owned());
        } else if range.first().is_loopback() != range.last().is_loopback() {
            self.errors
                .push(format!("{}: all or none of its addresses must be loopback", key.name));
        }
        Some(range)
    }

    fn user(&mut self) -> user::Options {
        let settings = self.settings;
        let whole = |key| u32::try_from(settings.whole(key)).unwrap_or(u32::MAX);
        user::Options {
            by_latency: self.word(ALGORITHM, &[("p2c-ewma", true), ("p2c", false)]),
            spill_over: whole(&SPILL_OVER),
            failures: whole(&FAILURES),
            failure_pause: settings.duration(&FAILURE_PAUSE),
            connect_timeout: settings.duration(&CONNECT_TIMEOUT),
            tcp_idle: settings.duration(&TCP_IDLE_TIMEOUT),
            udp_idle: settings.duration(&UDP_IDLE_TIMEOUT),
            most_connections: whole(&MAX_CONNECTIONS) as usize,
            threads: whole(&THREADS) as usize,
        }
    }
}

impl Options {
    /// Whether the names have loopback addresses, which need nothing from the kernel.
    pub fn is_loopback(&self) -> bool {
        self.ranges.iter().any(|range| range.first().is_loopback())
    }

    /// The values, and what is wrong with them.
    pub fn of(settings: &Settings) -> (Options, Vec<String>) {
        let mut reader = Reader { settings, errors: Vec::new() };
        let mut ranges = Vec::from_iter(reader.range(RANGE, true));
        let is_loopback = ranges.iter().any(|range| range.first().is_loopback());
        if !is_loopback && !settings.text(&RANGE_V6).is_empty() {
            ranges.extend(reader.range(RANGE_V6, false));
        }
        let id = settings.text(&CLUSTER_ID);
        if !model::LabelRules::Rfc1123.cut(id).eq_ignore_ascii_case(id) {
            reader
                .errors
                .push("cluster_id may only have up to 63 letters, digits and hyphens".to_owned());
        }
        let datapaths = [
            ("auto", Datapath::Auto),
            ("kernel", Datapath::Kernel),
            ("user", Datapath::User),
            ("none", Datapath::None),
        ];
        let distances = [
            ("none", Prefer::None),
            ("node", Prefer::Node),
            ("availability_zone", Prefer::AvailabilityZone),
        ];
        let explicit = settings.texts(&EXPLICIT_RANGES).iter();
        let address = reader.parse(SERVICE_PORT_ADDRESS, settings.text(&SERVICE_PORT_ADDRESS));
        let options = Options {
            datapath: reader.word(DATAPATH, &datapaths),
            ranges,
            address_hold: Nanos(settings.duration(&ADDRESS_HOLD).as_nanos() as i64),
            explicit_ranges: explicit
                .filter_map(|text| reader.parse(EXPLICIT_RANGES, text))
                .collect(),
            prefer: reader.word(PREFER, &distances),
            availability_zone: settings.text(&AVAILABILITY_ZONE).to_owned(),
            service_ports: if settings.truth(&SERVICE_PORTS) { address } else { None },
            drain_timeout: settings.duration(&DRAIN_TIMEOUT),
            removes_on_exit: reader.word(ON_EXIT, &[("keep", false), ("remove", true)]),
            user: reader.user(),
        };
        (options, reader.errors)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub fn read(block: &str) -> (Options, Vec<String>) {
        let tree = gocompat::hcl::parse(block).expect("valid HCL");
        Options::of(&Settings::read("sink", tree, KEYS).expect("known keys"))
    }

    #[test]
    fn a_wrong_value_is_reported_with_its_key() {
        assert_eq!(read("datapath = \"Kernel\"").1, [""; 0]);
        for (block, expected) in [
            (r#"datapath = "ipvs""#, "use one of auto, kernel, user, none"),
            (r#"range = "11.0.0.0""#, "range: \"11.0.0.0\" is not a range"),
            (r#"range = "fd00::/64""#, "range must have IPv4"),
            (r#"range = "126.0.0.0/7""#, "all or none"),
            (r#"explicit_ranges = ["x"]"#, "explicit_ranges: "),
            (r#"cluster_id = "a.b""#, "cluster_id may only"),
        ] {
            assert!(read(block).1.concat().contains(expected), "{block}");
        }
    }

    #[test]
    fn the_manual_has_each_key_with_its_default() {
        let page = include_str!("../../../docs/manual/configuration.md");
        for row in KEYS.iter().map(Key::row) {
            assert!(page.contains(&row), "configuration.md lacks {row}");
        }
    }
}
