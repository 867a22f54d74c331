//! The configuration block of the source. Its defaults match consul-k8s's Helm chart, so that services keep their names.

use crate::connection::{self, Connection};
use gocompat::settings::{Key, Settings};
use model::{NodeName, Text};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const NAMESPACES: Key = Key::texts_or(
    "namespaces",
    "the namespaces that are read, each by itself; `*` reads all at once",
    &["*"],
);
const DENY_NAMESPACES: Key = Key::texts_or(
    "deny_namespaces",
    "those that are left out in any case",
    &["kube-system", "kube-public"],
);
const DEFAULT_SYNC: Key = Key::truth(
    "default_sync",
    "whether a Service without the annotation `service-sync` is registered",
    true,
);
const CLUSTER_IP: Key =
    Key::truth("cluster_ip", "whether Services of the type ClusterIP are registered", true);
const LOAD_BALANCER_ENDPOINTS: Key = Key::truth(
    "load_balancer_endpoints",
    "whether a LoadBalancer has its endpoints as instances, instead of its addresses",
    false,
);
const NODE_PORT_ADDRESS: Key = Key::text_or(
    "node_port_address",
    "the address of a Node for NodePort: `ExternalFirst`, `ExternalOnly` or `InternalOnly`",
    "ExternalFirst",
);
const PREFIX: Key = Key::text_or("prefix", "the start of the names of services", "");
const ADD_NAMESPACE: Key = Key::truth("add_namespace", "whether they end with `-NAMESPACE`", true);
const SERVICE_NAMES: Key = Key::texts_by_name(
    "service_names",
    "for each namespace, or `*` for all, the names that its Services may take; `*` at the end of a name matches any rest; \
     if it is not set, any name that no other namespace serves",
);
const TAG: Key = Key::text_or("tag", "the tag of all instances; empty for none", "k8s");
const NODE: Key = Key::text_or("node", "the node of all instances", "k8s-sync");
const INTERVAL: Key = Key::duration(
    "interval",
    "how often a short request confirms that the API server responds",
    Duration::from_secs(10),
    Duration::from_secs(1),
    Duration::from_secs(3600),
);
pub(super) const STALE_AFTER: Key = Key::duration(
    "stale_after",
    "how long a namespace may be unreadable before its instances are critical, or 0 for ever",
    Duration::ZERO,
    Duration::ZERO,
    Duration::from_secs(86_400),
);

/// The keys of the block.
pub const KEYS: &[Key] = &[
    connection::KUBECONFIG,
    connection::CONTEXT,
    connection::URL,
    connection::CA_FILE,
    connection::TOKEN_FILE,
    connection::CERT_FILE,
    connection::KEY_FILE,
    NAMESPACES,
    DENY_NAMESPACES,
    DEFAULT_SYNC,
    CLUSTER_IP,
    LOAD_BALANCER_ENDPOINTS,
    NODE_PORT_ADDRESS,
    PREFIX,
    ADD_NAMESPACE,
    SERVICE_NAMES,
    TAG,
    NODE,
    INTERVAL,
    STALE_AFTER,
    sources::tokens::TOKEN,
];

/// The most namespaces that may be listed by name. Each needs three connections: two watches and a periodic request.
const MAX_NAMESPACES: usize = 500;

/// A part of the cluster that is read with its own requests, and can fail independently of the other parts.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    AllNamespaces,
    Namespace(Text),
    Nodes,
}

/// Which address of a Node is used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeAddress {
    ExternalFirst,
    ExternalOnly,
    InternalOnly,
}

/// The settings of a source.
#[derive(Debug, Clone)]
pub struct Config {
    /// The name of the source, with which the ids of its instances begin.
    pub name: String,
    pub connection: Connection,
    /// The namespaces to read. `Part::Nodes` is never in here, because Nodes are read only while a Service needs them.
    pub parts: BTreeSet<Part>,
    /// The namespaces that are left out.
    pub denied: Vec<String>,
    pub syncs_by_default: bool,
    pub syncs_cluster_ip: bool,
    /// Whether the instances of a LoadBalancer are its endpoints instead of its addresses.
    pub uses_balanced_endpoints: bool,
    pub node_address: NodeAddress,
    pub prefix: String,
    pub adds_namespace: bool,
    /// The patterns of the names that each namespace may use. Without any, a name belongs to the namespace that serves it.
    service_names: BTreeMap<String, Vec<String>>,
    pub tag: Text,
    pub node: NodeName,
    pub interval: Duration,
    pub stale_after: Option<Duration>,
}

impl Config {
    /// The settings, and what is wrong with them.
    pub fn read(name: &str, settings: &Settings) -> (Config, Vec<String>) {
        let mut errors = Vec::new();
        let node_address = match settings.text(&NODE_PORT_ADDRESS).to_ascii_lowercase().as_str() {
            "externalfirst" => NodeAddress::ExternalFirst,
            "externalonly" => NodeAddress::ExternalOnly,
            "internalonly" => NodeAddress::InternalOnly,
            _ => {
                errors.push(
                    "node_port_address must be ExternalFirst, ExternalOnly or InternalOnly"
                        .to_owned(),
                );
                NodeAddress::ExternalFirst
            }
        };

        let config = Config {
            name: name.to_owned(),
            connection: Connection::read(settings, &mut errors),
            parts: parts(settings, &mut errors),
            denied: settings.texts(&DENY_NAMESPACES).to_vec(),
            syncs_by_default: settings.truth(&DEFAULT_SYNC),
            syncs_cluster_ip: settings.truth(&CLUSTER_IP),
            uses_balanced_endpoints: settings.truth(&LOAD_BALANCER_ENDPOINTS),
            node_address,
            prefix: settings.text(&PREFIX).to_owned(),
            adds_namespace: settings.truth(&ADD_NAMESPACE),
            service_names: service_names(settings, &mut errors),
            tag: settings.text(&TAG).into(),
            node: settings.text(&NODE).trim().into(),
            interval: settings.duration(&INTERVAL),
            stale_after: Some(settings.duration(&STALE_AFTER)).filter(|it| !it.is_zero()),
        };

        if config.node.is_empty() {
            errors.push("node must not be empty".to_owned());
        }
        if config.stale_after.is_some_and(|it| it < 2 * config.interval) {
            errors.push("stale_after must be 0, or at least twice the interval".to_owned());
        }
        (config, errors)
    }

    /// Whether the Services of a namespace may take this name in the catalog.
    pub fn allows_name(&self, namespace: &str, name: &str) -> bool {
        if self.service_names.is_empty() {
            return true;
        }

        let name = name.to_lowercase();
        let lists = [namespace, "*"].into_iter().filter_map(|key| self.service_names.get(key));

        lists.flatten().any(|pattern| match pattern.strip_suffix('*') {
            Some(start) => name.starts_with(start),
            None => name == *pattern,
        })
    }

    /// Whether the user has chosen that a Service with an allowed name may share it with other namespaces.
    pub fn shares_name(&self, is_derived: bool) -> bool {
        !self.service_names.is_empty() || (is_derived && !self.adds_namespace)
    }

    /// The part through which a namespace is read.
    pub fn part_of(&self, namespace: &Text) -> Part {
        match self.parts.contains(&Part::AllNamespaces) {
            true => Part::AllNamespaces,
            false => Part::Namespace(namespace.clone()),
        }
    }
}

fn service_names(settings: &Settings, errors: &mut Vec<String>) -> BTreeMap<String, Vec<String>> {
    let mut by_namespace = settings.texts_by_name(&SERVICE_NAMES).clone();

    for (namespace, patterns) in &mut by_namespace {
        if namespace != "*" && !crate::is_label(namespace) {
            errors.push(format!("service_names: {namespace:?} is neither a namespace nor \"*\""));
        }

        for pattern in patterns {
            if pattern.strip_suffix('*').unwrap_or(pattern).contains('*') {
                errors.push(format!("service_names: {pattern:?} may have `*` only at its end"));
            }

            // DNS ignores case, so `Vault` would join `vault`.
            *pattern = pattern.to_lowercase();
        }
    }

    by_namespace
}

/// Reads which namespaces to follow, and adds what is wrong with them to `errors`.
fn parts(settings: &Settings, errors: &mut Vec<String>) -> BTreeSet<Part> {
    let named = settings.texts(&NAMESPACES);
    let denied = settings.texts(&DENY_NAMESPACES);
    let invalid =
        named.iter().filter(|it| *it != "*").chain(denied).filter(|it| !crate::is_label(it));
    errors.extend(invalid.map(|it| {
        format!("{it:?} cannot be a namespace, which has small letters, digits and `-`")
    }));

    if named.iter().any(|it| it == "*") {
        return [Part::AllNamespaces].into();
    }

    let allowed = named.iter().filter(|it| !denied.contains(it));
    let parts: BTreeSet<_> = allowed.map(|it| Part::Namespace(it.as_str().into())).collect();
    if !(1..=MAX_NAMESPACES).contains(&parts.len()) {
        errors.push(format!(
            "namespaces must have \"*\", or 1 to {MAX_NAMESPACES} that are not in deny_namespaces"
        ));
    }
    parts
}

impl Part {
    /// Its name in reports.
    pub fn name(&self) -> Text {
        match self {
            Part::AllNamespaces => "all namespaces".into(),
            Part::Namespace(name) => format!("namespace {name}").into(),
            Part::Nodes => "nodes".into(),
        }
    }
}
