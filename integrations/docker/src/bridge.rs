//! The block `containers`: what the agent offers to containers at the address of Docker's default bridge.
//!
//! Containers of every network reach that address, because it belongs to their host. Decision 0023.

use crate::self_registration::Translator;
use crate::token_file;
use gocompat::settings::{Diagnostic, Key};
use gocompat::tree::Tree;
use integration::{Block, Bridge, ConfigError, Extension, Parts, Setup, block};
use rutter_core::{BoxFuture, Lifecycle};
use serde::Deserialize;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::block_in_place;
use tracing::info;

const BRIDGE: Key = Key::text_or(
    "bridge",
    "the interface at whose IPv4 address the agent listens, instead of Docker's default bridge",
    "",
);
const HTTP_PORT: Key =
    Key::whole("http_port", "the port of the API there; -1 disables it", 8500, -1, 65_535);
const DNS_PORT: Key =
    Key::whole("dns_port", "the port of DNS there; -1 disables it", 53, -1, 65_535);

const KEYS: &[Key] = &[BRIDGE, HTTP_PORT, DNS_PORT];

pub const BLOCK: Block = Block {
    name: "containers",
    read,
    domain: |_| None,
    cluster_keys: &[],
    fixed: KEYS,
    holds: &[],
};

const DAEMON_CONFIG: &str = "/etc/docker/daemon.json";
const DEFAULT_BRIDGE: &str = "docker0";
const DEFAULT_ADDRESS: Ipv4Addr = Ipv4Addr::new(172, 17, 0, 1);

/// How often the agent looks whether the bridge has another address than it has expected.
const WATCH_PERIOD: Duration = Duration::from_secs(2);

#[derive(Clone)]
struct Config {
    bridge: Option<String>,
    http_port: Option<u16>,
    dns_port: Option<u16>,
}

fn read(tree: Tree, blocks: &mut http::Extensions) -> Result<(), Vec<Diagnostic>> {
    let body = block::members(BLOCK.name, tree)?;
    let (_, config) = block::read(BLOCK.name, body, KEYS, |settings, _| Config {
        bridge: Some(settings.text(&BRIDGE).to_owned()).filter(|name| !name.is_empty()),
        http_port: settings.whole(&HTTP_PORT).try_into().ok(),
        dns_port: settings.whole(&DNS_PORT).try_into().ok(),
    })?;

    blocks.insert(config);
    Ok(())
}

/// What the daemon's configuration says about its default bridge.
#[derive(Default, Deserialize)]
#[serde(default)]
struct DaemonConfig {
    bridge: Option<String>,
    /// The bridge's address, with the length of its prefix.
    bip: Option<String>,
}

impl DaemonConfig {
    fn read() -> DaemonConfig {
        let bytes = std::fs::read(DAEMON_CONFIG).unwrap_or_default();
        serde_json::from_slice(&bytes).unwrap_or_default()
    }

    fn address(&self) -> Option<Ipv4Addr> {
        self.bip.as_ref()?.split('/').next()?.parse().ok()
    }
}

struct ForContainers {
    config: Config,
    interface: String,
    /// The address of the interface at the start, or the address that it will probably get.
    address: Ipv4Addr,
    translator: Arc<Translator>,
}

/// `None` if the configuration has no block `containers`.
pub fn extension(setup: &Setup) -> Option<Box<dyn Extension>> {
    let config = setup.blocks.get::<Config>()?.clone();
    let daemon = DaemonConfig::read();

    let named = config.bridge.as_ref().or(daemon.bridge.as_ref()).filter(|name| !name.is_empty());
    let interface = named.map_or(DEFAULT_BRIDGE, String::as_str).to_owned();
    let address = address_of(&interface).or(daemon.address()).unwrap_or(DEFAULT_ADDRESS);

    let translator = Arc::new(Translator::new(setup));
    Some(Box::new(ForContainers { config, interface, address, translator }))
}

fn address_of(interface: &str) -> Option<Ipv4Addr> {
    net::host::interface_address(interface).ok().flatten()
}

impl Extension for ForContainers {
    fn check(&self, _setup: &Setup) -> Result<(), ConfigError> {
        // Nobody could tell the containers which port was chosen.
        if [self.config.http_port, self.config.dns_port].contains(&Some(0)) {
            return Err(ConfigError("a port cannot be 0; use -1 to disable it".to_owned()));
        }
        Ok(())
    }

    fn bridge(&self) -> Option<Bridge> {
        Some(Bridge {
            address: self.address.into(),
            http_port: self.config.http_port,
            dns_port: self.config.dns_port,
            containers: Arc::<Translator>::clone(&self.translator),
        })
    }

    /// A container that asks the agent for names asks it for all names, so the agent needs recursors.
    fn add_names(&self, setup: &Setup, dns: &mut dns::Config) -> Result<(), dns::BadDomain> {
        // All ports share the recursors, and one that other machines reach must not become an open resolver.
        let is_private = setup.dns_addresses.iter().all(IpAddr::is_loopback);
        if self.config.dns_port.is_none() || !is_private || !dns.recursors.servers.is_empty() {
            return Ok(());
        }

        let text = std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
        let mut servers = net::ResolvConf::parse(&text).servers;
        servers.retain(|server| *server != self.address);
        if setup.dns_port == Some(53) {
            servers.retain(|server| !setup.dns_addresses.contains(server));
        }

        dns.recursors.servers = servers.into_iter().map(|ip| SocketAddr::new(ip, 53)).collect();
        Ok(())
    }

    fn start(&self, _setup: &Setup, parts: Parts) -> Option<BoxFuture<'static, ()>> {
        let token = token_file::maintain(parts.agent.data.clone(), parts.tokens.clone());
        let bridge = follow(self.interface.clone(), self.address, Arc::clone(parts.lifecycle));

        Some(Box::pin(async {
            tokio::join!(token, bridge);
        }))
    }

    fn reconfigure(&self, setup: &Setup) {
        self.translator.reconfigure(setup);
    }
}

/// Restarts the agent in place when the bridge has another address than its sockets. The sockets need no help if the
/// bridge only comes late, or goes and returns.
async fn follow(interface: String, bound: Ipv4Addr, lifecycle: Arc<dyn Lifecycle>) {
    /// A restart is refused while the configuration is invalid, and each refusal is logged.
    const RETRY_PERIOD: Duration = Duration::from_secs(60);

    loop {
        tokio::time::sleep(WATCH_PERIOD).await;

        let present = block_in_place(|| address_of(&interface));
        if let Some(address) = present.filter(|address| *address != bound) {
            info!(interface, from = %bound, to = %address, "the bridge has another address, so the agent restarts");
            let _logged = lifecycle.restart().await;
            tokio::time::sleep(RETRY_PERIOD).await;
        }
    }
}
