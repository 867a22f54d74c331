//! The lines that are printed when an agent is ready: the rows of Consul's table, with the same names.
//!
//! Scripts search for `agent running!`, for a row by its name, and rutter's own tests for `ports:`.

use crate::extensions::BoundPort;
use crate::sockets::reachable;
use config::Config;
use config::steps::Step;
use std::io::Write;
use std::net::{IpAddr, SocketAddr};

/// The addresses that were bound.
pub struct Bound {
    /// The HTTP addresses, one for each client address.
    pub http: Vec<SocketAddr>,
    /// The addresses for HTTPS.
    pub https: Vec<SocketAddr>,
    /// The addresses for DNS over TLS.
    pub dns_tls: Vec<SocketAddr>,
    /// The DNS addresses for public zones.
    pub dns_public: Vec<SocketAddr>,
    /// The ports of the integrations.
    pub added: Vec<BoundPort>,
    /// The DNS addresses, one for each client address.
    pub dns: Vec<SocketAddr>,
    /// The address for other servers; `None` on a client agent.
    pub server: Option<SocketAddr>,
    /// The port for gossip.
    pub gossip_port: u16,
    /// The port for gossip between datacenters.
    pub wan_port: u16,
    /// Whether messages between members are encrypted.
    pub encrypted: bool,
}

impl Bound {
    /// The addresses of all TCP listeners. Gossip counts for all addresses, because only its ports are known here.
    pub fn listeners(&self) -> Vec<SocketAddr> {
        let mut all =
            [&self.http[..], &self.https, &self.dns, &self.dns_tls, &self.dns_public].concat();
        all.extend(self.server);
        all.extend(self.added.iter().flat_map(|added| &added.port.addresses));

        let wan_port = self.server.and(Some(self.wan_port));
        all.extend(
            wan_port
                .into_iter()
                .chain([self.gossip_port])
                .map(|port| SocketAddr::from(([0, 0, 0, 0], port))),
        );
        all
    }
}

/// Prints the table, and last the line from which programs read the ports.
pub fn print(config: &Config, bound: &Bound, invoked_as: &str) {
    say(&banner(config, bound, invoked_as == "consul"));
}

/// Writes to standard output. A closed pipe (`| head -1`) or a full disk does not end the agent.
pub fn say(text: &str) {
    let mut out = std::io::stdout().lock();
    let _ = out.write_all(text.as_bytes()).and_then(|()| out.flush());
}

fn banner(config: &Config, bound: &Bound, as_consul: bool) -> String {
    let mut text = String::new();
    if config.bootstrap {
        text += "==> WARNING: Bootstrap mode enabled! Do not enable unless necessary\n";
    }
    text += &format!("==> {} agent running!\n", if as_consul { "Consul" } else { "rutter" });
    for (name, value) in rows(config, bound, as_consul) {
        text += &format!("{name:>18}: {value}\n");
    }
    if as_consul {
        text += "\n==> Log data will now stream in as it occurs:\n\n";
    }
    for BoundPort { port, has_tls, .. } in &bound.added {
        let Some((banner, address)) = port.banner.zip(reachable(&port.addresses)) else { continue };
        let url = match has_tls {
            // The certificates of `rutter tls` and of the cluster's authority have this name, and not that address.
            true => format!("https://{address}").replace("[::1]", "localhost"),
            false => format!("http://{address}"),
        };
        text += &banner(&url);
    }
    let http = first(&bound.http);
    let dns = first(&bound.dns);
    text += &format!("ports: http={http} dns={dns} server={}", first(bound.server.as_slice()));
    text += &format!(" gossip={}", SocketAddr::new(config.members.gossip_bind, bound.gossip_port));
    for BoundPort { of, port, .. } in &bound.added {
        text.extend(of.block.as_ref().map(|block| optional(block.name, &port.addresses)));
    }
    if config.server && bound.wan_port != 0 {
        let bind = config.wan.bind.unwrap_or(config.bind);
        text += &format!(" wan={}", SocketAddr::new(bind, bound.wan_port));
    }
    text += &optional("dns_public", &bound.dns_public);
    text + &optional("https", &bound.https) + &optional("dns_tls", &bound.dns_tls) + "\n"
}

fn rows(config: &Config, bound: &Bound, as_consul: bool) -> Vec<(&'static str, String)> {
    let version = match as_consul {
        true => config::CONSUL_VERSION,
        false => env!("CARGO_PKG_VERSION"),
    };
    let clients: Vec<String> = config.http.iter().map(IpAddr::to_string).collect();
    let http = port(&bound.http);
    let https = port(&bound.https);
    let dns = port(&bound.dns);
    let tls = &config.tls;
    let has = |step| config.secured.has(step);
    let segment = if config.server { "<all>" } else { "" };
    let mut rows = vec![
        ("Version", format!("'{version}'")),
        ("Node ID", format!("'{}'", config.node_id)),
        ("Node name", format!("'{}'", config.node.name)),
        ("Datacenter", format!("'{}' (Segment: '{segment}')", config.datacenter)),
        ("Server", format!("{} (Bootstrap: {})", config.server, config.bootstrap)),
        (
            "Client Addr",
            format!("[{}] (HTTP: {http}, HTTPS: {https}, DNS: {dns})", clients.join(" ")),
        ),
        ("Cluster Addr", cluster(config, bound, as_consul)),
        (
            "Encrypt",
            format!(
                "Gossip: {}, TLS-Outgoing: {}, TLS-Incoming: {}, Auto-Encrypt-TLS: {}",
                bound.encrypted,
                tls.verifies_outgoing || has(Step::UseTls),
                tls.nodes.verifies_incoming || has(Step::RequireTls),
                tls.auto.requests || tls.auto.allows || has(Step::Certificates),
            ),
        ),
    ];
    if !as_consul {
        let kept = config.data.as_ref();
        let kept = kept.map_or("in memory".to_owned(), |dir| dir.display().to_string());
        rows.push(("Data", kept));
        rows.push(("Access", crate::access::summary(config).to_owned()));
    }
    rows
}

/// Invoked as `consul`, the table has Consul's ports, which scripts read.
fn cluster(config: &Config, bound: &Bound, as_consul: bool) -> String {
    let address = config.advertise;
    match as_consul {
        true => {
            let lan = bound.gossip_port;
            let wan = bound.wan_port;
            format!("{address} (LAN: {lan}, WAN: {wan})")
        }
        false => {
            let server = bound.server.map(|server| format!("server: {}, ", server.port()));
            format!("{address} ({}gossip: {})", server.unwrap_or_default(), bound.gossip_port)
        }
    }
}

/// The port as Consul prints it; -1 if there is none.
fn port(addresses: &[SocketAddr]) -> i32 {
    addresses.first().map_or(-1, |address| address.port().into())
}

/// A word of the line of ports that is left out if the port is off.
fn optional(name: &str, addresses: &[SocketAddr]) -> String {
    addresses.first().map(|address| format!(" {name}={address}")).unwrap_or_default()
}

fn first(addresses: &[SocketAddr]) -> String {
    addresses.first().map_or("off".to_owned(), SocketAddr::to_string)
}
