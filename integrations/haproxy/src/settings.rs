//! The keys of the block. Those that Marathon-LB has as flags have the same meaning.

mod check;
mod options;
pub mod traffic;

pub use check::check;
pub use options::{Options, Runtime, Surroundings, router_options};
pub use traffic::{Http2, Traffic};

use gocompat::settings::{Key, Settings};
use std::time::Duration;

pub const GROUPS: Key = Key::texts(
    "groups",
    "the groups of this router; an app is published if its label `HAPROXY_GROUP` has one of them, `*` publishes all",
);
pub const DATACENTERS: Key = Key::texts_or(
    "datacenters",
    "the datacenters whose apps are published, instead of the agent's own datacenter; each app is taken from the first datacenter in which it has a healthy task",
    &[],
);
pub const CONFIG: Key = Key::text_or(
    "config",
    "the path of the HAProxy configuration file that rutter writes",
    DEFAULT_CONFIG,
);
pub const HEALTH_CHECK: Key = Key::truth(
    "health_check",
    "whether a task gets traffic only while its health checks succeed",
    true,
);
pub const ANY_ALIVE: Key = Key::truth(
    "any_alive",
    "whether a task with several health checks gets traffic while at least one check succeeds",
    false,
);
pub const STRICT: Key = Key::truth(
    "strict",
    "whether a port is published only if its label `HAPROXY_{n}_ENABLED` is true",
    false,
);
pub const HAPROXY_MAP: Key =
    Key::truth("haproxy_map", "whether hosts are looked up in map files instead of rules", false);
pub const BIND_HTTP_HTTPS: Key =
    Key::truth("bind_http_https", "whether the shared ports 80 and 443 are opened", true);
pub const GROUP_HTTPS_BY_VHOST: Key = Key::truth(
    "group_https_by_vhost",
    "whether each host has its own certificate and options on port 443",
    false,
);
pub const SSL_CERTS: Key = Key::texts_or(
    "ssl_certs",
    "the certificates for port 443; each entry is a file that contains a certificate and its private key, or a directory of such files",
    &[DEFAULT_CERTIFICATE],
);
pub const KEEP_EMPTY: Key = Key::truth(
    "keep_empty",
    "whether the port of an app without tasks stays open and answers 503",
    false,
);
pub const CHECKS: Key = Key::truth(
    "checks",
    "whether HAProxy checks the tasks itself, so that it notices a dead host while the agent is down",
    true,
);
pub const CHECK_HOST: Key = Key::truth(
    "check_host",
    "whether HAProxy's checks send the app's first host name in the `Host` header, instead of the task's address",
    false,
);
pub const ADMIN_ALLOW: Key = Key::texts_or(
    "admin_allow",
    "the networks that may read the configuration and signal a reload on port 9090",
    &["127.0.0.0/8", "::1"],
);
pub const HTTP_BIND: Key =
    Key::text_or("http_bind", "the address and port that all apps share for HTTP", "*:80");
pub const HTTPS_BIND: Key =
    Key::text_or("https_bind", "the address and port that all apps share for HTTPS", "*:443");
pub const APPID_BIND: Key = Key::text_or(
    "appid_bind",
    "the address and port at which HAProxy routes requests by their `X-Marathon-App-Id` header",
    "127.0.0.1:9091",
);
pub const ADMIN_BIND: Key = Key::text_or(
    "admin_bind",
    "the address and port at which HAProxy serves its statistics",
    "127.0.0.1:9090",
);
pub const SERVICE_PORT_ADDRESS: Key = Key::text_or(
    "service_port_address",
    "the address of the service ports and routes to ports that no group publishes; `0.0.0.0` opens all of them to the network",
    LOOPBACK,
);
pub const RUNTIME: Key = Key::text_or(
    "runtime",
    "how tasks change without a reload: `dynamic` servers, `slots`, or `none`",
    "dynamic",
);
pub const MAXCONN: Key = Key::whole(
    "maxconn",
    "the maximum number of concurrent connections; rutter lowers it if the limit of open files is too low",
    DEFAULT_MAXCONN,
    10,
    10_000_000,
);
pub const MIN_SERV_PORT_IP_PER_TASK: Key = Key::whole(
    "min_serv_port_ip_per_task",
    "the first port for apps whose tasks have their own addresses and no service port; 0 for none",
    10_050,
    0,
    65_535,
);
pub const MAX_SERV_PORT_IP_PER_TASK: Key = Key::whole(
    "max_serv_port_ip_per_task",
    "the last port of the range that begins at `min_serv_port_ip_per_task`",
    10_100,
    0,
    65_535,
);
pub const TEMPLATES: Key = Key::text_or(
    "templates",
    "a directory with files such as `HAPROXY_HEAD`, which replace the built-in templates",
    "",
);
pub const PROGRAM: Key =
    Key::text_or("program", "the name or path of the HAProxy program", "haproxy");
pub const START: Key = Key::truth(
    "start",
    "whether rutter starts HAProxy if it is not already running with this configuration file",
    true,
);
pub const RUN_DIR: Key = Key::text_or(
    "run_dir",
    "the directory for HAProxy's sockets and process id; by default, each configuration file gets its own directory in `/run/rutter`",
    "",
);
pub const HARD_STOP_AFTER: Key = Key::duration(
    "hard_stop_after",
    "how long an old HAProxy worker may keep its connections open after a reload",
    Duration::from_secs(86_400),
    Duration::from_secs(1),
    Duration::from_secs(7 * 86_400),
);
pub const RELOAD_INTERVAL: Key = Key::duration(
    "reload_interval",
    "the shortest time between two reloads",
    Duration::from_secs(1),
    Duration::from_millis(100),
    Duration::from_secs(3600),
);

/// The default of [`CONFIG`].
pub const DEFAULT_CONFIG: &str = "/etc/haproxy/haproxy.cfg";
/// The default of [`SERVICE_PORT_ADDRESS`].
pub const LOOPBACK: &str = "127.0.0.1";
/// The default of [`SSL_CERTS`].
pub const DEFAULT_CERTIFICATE: &str = "/etc/ssl/cert.pem";

/// The default of [`MAXCONN`].
const DEFAULT_MAXCONN: i64 = 50_000;

/// All keys.
pub const KEYS: &[Key] = &[
    GROUPS,
    DATACENTERS,
    CONFIG,
    HEALTH_CHECK,
    ANY_ALIVE,
    STRICT,
    HAPROXY_MAP,
    BIND_HTTP_HTTPS,
    GROUP_HTTPS_BY_VHOST,
    SSL_CERTS,
    KEEP_EMPTY,
    CHECKS,
    CHECK_HOST,
    traffic::TRUSTED_PROXIES,
    traffic::PROXY_PROTOCOL,
    traffic::TRUSTED_SERVICES,
    traffic::REUSE_CONNECTIONS,
    traffic::STREAM_RESPONSES,
    traffic::LOG_REQUESTS,
    traffic::TIMEOUT_CONNECT,
    traffic::TIMEOUT_QUEUE,
    traffic::TIMEOUT_CLIENT,
    traffic::TIMEOUT_SERVER,
    traffic::TIMEOUT_TUNNEL,
    traffic::TIMEOUT_REQUEST,
    traffic::TIMEOUT_KEEP_ALIVE,
    traffic::DUAL_STACK,
    ADMIN_ALLOW,
    HTTP_BIND,
    HTTPS_BIND,
    APPID_BIND,
    ADMIN_BIND,
    SERVICE_PORT_ADDRESS,
    RUNTIME,
    MAXCONN,
    MIN_SERV_PORT_IP_PER_TASK,
    MAX_SERV_PORT_IP_PER_TASK,
    TEMPLATES,
    PROGRAM,
    START,
    RUN_DIR,
    HARD_STOP_AFTER,
    RELOAD_INTERVAL,
    sinks::permissions::TOKEN,
];

/// The keys whose values two sinks cannot share: the files that they write, and the ports that they open.
pub fn exclusive(settings: &Settings) -> Vec<Key> {
    let mut keys = vec![CONFIG, RUN_DIR, ADMIN_BIND, APPID_BIND];
    if settings.truth(&BIND_HTTP_HTTPS) {
        keys.extend([HTTP_BIND, HTTPS_BIND]);
    }
    keys
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_manual_has_all_keys() {
        let page = include_str!("../../../docs/manual/sink-haproxy.md");

        for row in super::KEYS.iter().map(|key| key.row()) {
            assert!(page.lines().any(|line| line == row), "the manual lacks\n{row}");
        }
    }
}
