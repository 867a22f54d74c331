//! The keys for how HAProxy passes requests on, and whom it trusts.
//!
//! The keys' defaults are the safe values. The commands that replace other programs have no keys, and behave as
//! Marathon-LB does (decision 0040).

use super::Surroundings;
use crate::version::Version;
use gocompat::settings::{Key, Settings};
use marathon_lb::Trusted;
use std::collections::BTreeMap;
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);
const WEEK: Duration = Duration::from_secs(7 * 86_400);

pub const REUSE_CONNECTIONS: Key = Key::truth(
    "reuse_connections",
    "whether HAProxy keeps its HTTP connections to tasks open for further requests",
    true,
);
pub const STREAM_RESPONSES: Key = Key::truth(
    "stream_responses",
    "whether each part of a response is passed on at once, instead of up to 200 ms later",
    true,
);
pub const LOG_REQUESTS: Key = Key::truth(
    "log_requests",
    "whether each HTTP request is logged to `/dev/log`, instead of only the failed requests",
    false,
);
pub const DUAL_STACK: Key = Key::truth(
    "dual_stack",
    "whether the address `*` and the default of `service_port_address` stand for IPv6 as well as IPv4",
    true,
);
pub const TRUSTED_PROXIES: Key = Key::texts_or(
    "trusted_proxies",
    "the networks from which `Forwarded`, `X-Forwarded-…` and `X-Real-IP` headers are passed on; `*` trusts every client",
    &[],
);
pub const PROXY_PROTOCOL: Key = Key::truth(
    "proxy_protocol",
    "whether `trusted_proxies` begin their connections to the ports for HTTP and HTTPS with the PROXY protocol",
    false,
);
pub const TRUSTED_SERVICES: Key = Key::texts_or(
    "trusted_services",
    "the services and apps whose labels may contain HAProxy's syntax or file paths; `*` trusts all",
    &[],
);

// A server is deleted two minutes after its last use, when no request may wait for it any more (`runtime/removals.rs`).
// The limits of the next two keys keep the queue and four attempts to connect within that time.
pub const TIMEOUT_CONNECT: Key = Key::duration(
    "timeout_connect",
    "how long HAProxy waits for a task to accept a connection",
    Duration::from_secs(3),
    Duration::from_millis(100),
    Duration::from_secs(10),
);
pub const TIMEOUT_QUEUE: Key = Key::duration(
    "timeout_queue",
    "how long a request waits for a task that has a free connection",
    Duration::from_secs(30),
    SECOND,
    Duration::from_secs(60),
);
pub const TIMEOUT_CLIENT: Key = Key::duration(
    "timeout_client",
    "how long a client may be silent while HAProxy expects it to send or read",
    Duration::from_secs(600),
    SECOND,
    WEEK,
);
pub const TIMEOUT_SERVER: Key = Key::duration(
    "timeout_server",
    "how long a task may be silent before or during its response",
    Duration::from_secs(600),
    SECOND,
    WEEK,
);
pub const TIMEOUT_TUNNEL: Key = Key::duration(
    "timeout_tunnel",
    "how long a WebSocket, a stream of gRPC or a connection in mode `tcp` may be idle",
    Duration::from_secs(3600),
    SECOND,
    WEEK,
);
pub const TIMEOUT_REQUEST: Key = Key::duration(
    "timeout_request",
    "how long a client may take to send the headers of a request",
    Duration::from_secs(15),
    SECOND,
    WEEK,
);
pub const TIMEOUT_KEEP_ALIVE: Key = Key::duration(
    "timeout_keep_alive",
    "how long a client's connection stays open between two requests",
    Duration::from_secs(10),
    SECOND,
    WEEK,
);

/// The keys of the timeouts, by the name in HAProxy's directive `timeout NAME`.
const TIMEOUTS: [(&str, Key); 7] = [
    ("connect", TIMEOUT_CONNECT),
    ("queue", TIMEOUT_QUEUE),
    ("client", TIMEOUT_CLIENT),
    ("server", TIMEOUT_SERVER),
    ("tunnel", TIMEOUT_TUNNEL),
    ("http-request", TIMEOUT_REQUEST),
    ("http-keep-alive", TIMEOUT_KEEP_ALIVE),
];

/// The first version that offers HTTP/2 unless a `bind` line says otherwise.
const DEFAULT_HTTP2: Version = Version::new(2, 8);

/// The first version in which a request can be given a new connection to its instance.
const SAFE_HTTP2: Version = Version::new(3, 0);

/// Whether clients get HTTP/2.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Http2 {
    /// The templates and HAProxy decide.
    #[default]
    AsTemplates,
    /// No, because this HAProxy would make a client repeat a POST that has broken its instance.
    Withheld,
    Offered,
}

/// The values of the keys in this file. Its `Default` is not that of the keys, but the behaviour of Marathon-LB.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Traffic {
    pub reuses_connections: bool,
    pub streams_responses: bool,
    pub logs_only_failures: bool,
    /// False on a machine without IPv6, whatever the key says.
    pub is_dual_stack: bool,
    /// Whether `[::1]` can be opened. A container can lack that address although its kernel has IPv6.
    pub has_ipv6_loopback: bool,
    pub trusted_proxies: Trusted,
    pub accepts_proxy_protocol: bool,
    pub http2: Http2,
    /// The timeouts of the built-in head, by their names in `TIMEOUTS`. The others stay as the template has them.
    pub timeouts: BTreeMap<&'static str, Duration>,
}

impl Traffic {
    pub fn new(settings: &Settings, machine: &Surroundings) -> Traffic {
        Traffic {
            reuses_connections: settings.truth(&REUSE_CONNECTIONS),
            streams_responses: settings.truth(&STREAM_RESPONSES),
            logs_only_failures: !settings.truth(&LOG_REQUESTS),
            is_dual_stack: machine.has_ipv6 && settings.truth(&DUAL_STACK),
            has_ipv6_loopback: machine.has_ipv6_loopback,
            trusted_proxies: Trusted::new(settings.texts(&TRUSTED_PROXIES)),
            accepts_proxy_protocol: settings.truth(&PROXY_PROTOCOL),
            timeouts: TIMEOUTS.map(|(name, key)| (name, settings.duration(&key))).into(),
            http2: match machine.haproxy {
                Some(version) if version >= SAFE_HTTP2 => Http2::Offered,
                Some(version) if version >= DEFAULT_HTTP2 => Http2::Withheld,
                Some(_) | None => Http2::AsTemplates,
            },
        }
    }

    /// The timeout `name`, raised to that of a WebSocket.
    pub fn stream_timeout(&self, name: &str) -> Duration {
        let timeouts = [name, "tunnel"].into_iter().filter_map(|name| self.timeouts.get(name));

        timeouts.copied().max().unwrap_or_default()
    }

    /// Whether the operator has named proxies that pass requests on to this load balancer.
    pub fn has_proxy_in_front(&self) -> bool {
        matches!(&self.trusted_proxies, Trusted::Only(networks) if !networks.is_empty())
    }
}
