//! The description of a kind of sink, and a configured sink.

use crate::Metrics;
use crate::ports::{AllowedPorts, NodePorts};
use gocompat::settings::{Adapter, ConfigError, Key, Settings};
use rutter_core::Sink;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;

/// A kind of sink.
#[derive(Clone, Copy)]
pub struct SinkFactory {
    /// The first label of its block.
    pub kind: &'static str,
    /// What it updates, in a few words, for messages and the manual.
    pub about: &'static str,
    /// Whether the same block on several nodes is one sink, which one of them runs for the whole cluster.
    pub is_for_cluster: bool,
    /// The keys of its block.
    pub keys: &'static [Key],
    /// The rows that a client agent with such a block always holds.
    pub holds: &'static [catalog::Interest],
    /// Which of the agent's tokens it gets if its block names none.
    pub reader: rutter_core::Reader,
    /// Those whose values two sinks of this kind cannot share, such as the file that is written.
    pub exclusive: fn(&Settings) -> Vec<Key>,
    /// Whether those values are also compared as paths, and with those of other kinds.
    pub compares_paths: bool,
    /// Why there can be only one sink of this kind, if that is so.
    pub only_one: Option<&'static str>,
    /// Validates the values beyond the limits of the keys. Returns the errors.
    pub check: fn(&Settings) -> Vec<ConfigError>,
    /// Makes the sink; it does nothing until it is applied.
    pub open: fn(&str, &Settings, &Tools) -> Box<dyn Sink>,
}

/// What the program provides for its sinks.
#[derive(Clone, Default)]
pub struct Tools {
    /// Where this agent's HTTP API is reached from this machine; `None` if it is disabled.
    pub http: Option<SocketAddr>,
    /// The name of this node.
    pub node: model::NodeName,
    /// The address that it advertises.
    pub address: Option<std::net::IpAddr>,
    /// Writes the catalog.
    pub writer: Option<std::sync::Arc<dyn rutter_core::Writer>>,
    /// The other datacenters.
    pub datacenters: Option<rutter_core::Datacenters>,
    /// The certificate authority, unless another one is configured.
    pub certificates: Option<std::sync::Arc<dyn rutter_core::Certificates>>,
    /// The certificates of sites, for a load balancer; `None` if the program is no node of a cluster.
    pub site_certificates: Option<std::sync::Arc<dyn rutter_core::SiteCertificates>>,
    /// The agent's tokens.
    pub tokens: crate::Tokens,
    /// The sink, as `KIND/NAME`.
    pub label: String,
    /// For a sink with one writer: which node that is.
    pub runs_on: Option<tokio::sync::watch::Receiver<rutter_core::RunsOn>>,
    /// Whether this node is in maintenance.
    pub maintenance: Option<tokio::sync::watch::Receiver<bool>>,
    /// The proxies of all hosts, once the node runs. They own the sinks, so the reference is weak.
    pub proxies: std::sync::Arc<std::sync::OnceLock<std::sync::Weak<dyn rutter_core::Proxies>>>,
    /// The metrics of the sink.
    pub metrics: Metrics,
    /// What the sinks of one kind share, by its type.
    pub shared: http::Extensions,
    /// What proxies must know about the ports of this machine.
    pub ports: std::sync::Arc<NodePorts>,
}

impl Tools {
    /// The service ports that the operator allows; `None` if there is no limit.
    pub fn allowed_ports(&self) -> Option<std::ops::RangeInclusive<u16>> {
        self.shared.get::<AllowedPorts>().map(|allowed| allowed.0.clone())
    }
}

/// A sink as configured by its block.
pub type Configured = gocompat::settings::Configured<SinkFactory>;

/// Why these sinks cannot run side by side, as the errors of their configuration.
pub fn conflicts(sinks: &[Configured]) -> Vec<String> {
    let mut conflicts = shared_files(sinks);
    for (index, sink) in sinks.iter().enumerate() {
        let kind = sink.factory.kind;
        let name = &sink.name;
        for other in sinks[..index].iter().filter(|other| other.factory.kind == kind) {
            if let Some(why) = sink.factory.only_one {
                conflicts
                    .push(format!("sink {kind:?} {name:?}: {:?} {why}; remove one", other.name));
            }
            let keys = (other.factory.exclusive)(&other.settings);
            let own = (sink.factory.exclusive)(&sink.settings).into_iter();
            let values = own.filter(|key| keys.contains(key));
            let values = values.map(|key| (key, sink.settings.text(&key)));
            let shared = values
                .filter(|(key, value)| !value.is_empty() && *value == other.settings.text(key));
            conflicts.extend(shared.map(|(key, value)| {
                format!(
                    "sink {kind:?} {name:?}: {} {value:?} is also that of {:?}; give each its own",
                    key.name, other.name
                )
            }));
        }
    }
    conflicts
}

/// The files that two sinks write, as far as they differ in their kind or in how they spell the path.
fn shared_files(sinks: &[Configured]) -> Vec<String> {
    let mut writers: BTreeMap<&Path, (&Configured, &str)> = BTreeMap::new();
    let mut conflicts = Vec::new();
    for sink in sinks {
        for key in (sink.factory.exclusive)(&sink.settings) {
            let kind = sink.factory.kind;
            let value = sink.settings.text(&key);
            let (other, spelled) = *writers.entry(Path::new(value)).or_insert((sink, value));
            let compares = sink.factory.compares_paths || other.factory.compares_paths;
            let is_other = kind != other.factory.kind || spelled != value;
            if compares && is_other && value.contains('/') {
                conflicts.push(format!(
                    "sink {kind:?} {:?}: {} {value:?} is also that of {:?}; give each its own",
                    sink.name, key.name, other.name
                ));
            }
        }
    }
    conflicts
}

impl Adapter for SinkFactory {
    const BLOCK: &'static str = "sink";

    fn kind(&self) -> &'static str {
        self.kind
    }

    fn keys(&self) -> &'static [Key] {
        self.keys
    }

    fn check(&self, settings: &Settings) -> Vec<ConfigError> {
        (self.check)(settings)
    }
}
