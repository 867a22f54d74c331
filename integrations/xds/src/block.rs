//! The block `xds`, and the server that it starts.

use crate::catalogs::Catalogs;
use crate::hub::Hub;
use crate::topics::{Preference, Topics};
use futures_util::future::join_all;
use gocompat::settings::{Diagnostic, Key};
use gocompat::tree::Tree;
use integration::{Block, Extension, OwnPorts, Port, Served, Setup, block};
use net::connections::Connections;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

const PORT: Key =
    Key::whole("port", "the port; 0 selects a free one, -1 disables it", 8502, -1, 65_535);
const LISTENER: Key = Key::text_or(
    "listener",
    "its addresses, separated by spaces; if it is not set, those of the agent's HTTP port",
    "",
);
const TLS: Key = Key::truth("tls", "whether it has the TLS of HTTPS", false);
const CONNECTIONS_PER_CLIENT: Key = Key::whole(
    "connections_per_client",
    "the most connections from one address; gRPC has one for each target",
    5000,
    1,
    1_000_000,
);

/// The keys of the block.
pub const KEYS: &[Key] = &[PORT, LISTENER, TLS, CONNECTIONS_PER_CLIENT];

/// Declares the configuration block `xds`. An agent with this block keeps a copy of the config entries, because they
/// define the timeouts and retries of services.
pub const BLOCK: Block = Block {
    name: "xds",
    read,
    domain: |_| None,
    cluster_keys: &[],
    fixed: KEYS,
    holds: &[catalog::Interest::ConfigEntries(model::Tenant::DEFAULT)],
};

#[derive(Clone)]
struct Config {
    /// `None` if the port is disabled.
    port: Option<u16>,
    addresses: Option<Vec<IpAddr>>,
    has_tls: bool,
    connections_per_client: usize,
}

/// Parses the block, and stores its `Config` in `blocks`, where `extension` finds it.
fn read(tree: Tree, blocks: &mut http::Extensions) -> Result<(), Vec<Diagnostic>> {
    let (_, config) =
        block::read(BLOCK.name, block::members(BLOCK.name, tree)?, KEYS, |settings, errors| {
            Config {
                port: settings.whole(&PORT).try_into().ok(),
                addresses: errors.addresses(settings, LISTENER),
                has_tls: settings.truth(&TLS),
                connections_per_client: settings
                    .whole(&CONNECTIONS_PER_CLIENT)
                    .try_into()
                    .unwrap_or(usize::MAX),
            }
        })?;

    blocks.insert(config);
    Ok(())
}

struct Xds {
    config: Config,
    /// The preference for availability zones at the start. A reload passes later values directly to the hub.
    initial_preference: Option<Preference>,
    /// Set when the ports are served.
    hub: OnceLock<Arc<Hub>>,
}

/// The xDS server, or `None` if the configuration has no block `xds`.
pub fn extension(setup: &Setup) -> Option<Box<dyn Extension>> {
    Some(Box::new(Xds {
        config: setup.blocks.get::<Config>()?.clone(),
        initial_preference: Preference::of(&setup.dns),
        hub: OnceLock::new(),
    }))
}

impl Extension for Xds {
    fn uses_tls(&self) -> bool {
        self.config.has_tls
    }

    fn ports(&self, setup: &Setup) -> Vec<Port> {
        vec![Port {
            addresses: setup.listeners(self.config.addresses.as_ref(), self.config.port),
            block: BLOCK.name.to_owned(),
            keys: &[PORT.name, LISTENER.name],
            dialects: Vec::new(),
            banner: None,
        }]
    }

    fn serve(&self, own: OwnPorts) -> std::io::Result<Option<Served>> {
        let catalogs =
            Catalogs { datacenters: own.datacenters.clone(), access: own.access.clone() };
        let topics = Topics::new(catalogs, own.dns, self.initial_preference.clone());
        let hub = Arc::clone(self.hub.get_or_init(|| Arc::new(Hub::new(topics))));
        hub.register(own.registry);

        let tls = if self.config.has_tls { own.tls.clone() } else { net::tls::Tls::default() };
        let per_client = Connections::new(self.config.connections_per_client, usize::MAX);
        let limits = net::http2::Limits { own: per_client, shared: own.connections };
        let serve = |socket: std::net::TcpListener| {
            socket.set_nonblocking(true)?;
            Ok(net::http2::serve(socket.try_into()?, tls.clone(), limits.clone(), Arc::clone(&hub)))
        };
        let servers = own.sockets.into_iter().map(serve).collect::<std::io::Result<Vec<_>>>()?;

        let maintained = Arc::clone(&hub);
        let task = async move {
            tokio::join!(join_all(servers), maintained.maintain());
        };
        Ok(Some((Box::pin(task), hub)))
    }

    fn reconfigure(&self, setup: &Setup) {
        if let Some(hub) = self.hub.get() {
            hub.reconfigure(Preference::of(&setup.dns));
        }
    }
}
