//! The sink's block in the configuration file.

use crate::connection::{self, Connection};
use consul_api::HealthFilter;
use gocompat::settings::{Key, Settings};
use model::Folded;
use std::collections::BTreeSet;
use std::time::Duration;

const NAMESPACE: Key = Key::text_or(
    "namespace",
    "where the Services are, instead of the namespace of the context or the Pod",
    "",
);
const SERVICES: Key =
    Key::texts_or("services", "the services; without any, all except `consul`", &[]);
const FILTER: Key = Key::text_or(
    "filter",
    "an expression that instances must match, with the fields of `/v1/health/service`",
    "",
);
const SKIP_SOURCES: Key =
    Key::texts_or("skip_sources", "further sources whose instances are left out", &[]);
const PREFIX: Key = Key::text_or("prefix", "the start of the names of the Services", "");
const TYPE: Key = Key::text_or("type", "`ClusterIP`, `Headless` or `ExternalName`", "ClusterIP");
const PORT: Key = Key::whole(
    "port",
    "the first port of all Services, or 0 for that of their instances",
    0,
    0,
    65_535,
);
const DELETE_AFTER: Key = Key::duration(
    "delete_after",
    "how long a Service keeps its cluster IP after its last instance has gone",
    Duration::from_secs(86_400),
    Duration::ZERO,
    Duration::from_secs(365 * 86_400),
);
const ADOPT_CONSUL_K8S: Key = Key::truth(
    "adopt_consul_k8s",
    "whether Services that consul-k8s has written are taken over",
    false,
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
    NAMESPACE,
    SERVICES,
    FILTER,
    SKIP_SOURCES,
    PREFIX,
    TYPE,
    PORT,
    DELETE_AFTER,
    ADOPT_CONSUL_K8S,
    sinks::permissions::TOKEN,
];

/// The type of the Services.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Type {
    ClusterIp,
    Headless,
    /// An alias of the service's name in our DNS, without slices.
    ExternalName,
}

/// The settings of a sink.
pub struct Config {
    pub connection: Connection,
    pub namespace: Option<String>,
    pub services: BTreeSet<Folded>,
    pub filter: Option<HealthFilter>,
    pub skipped_sources: Vec<String>,
    pub prefix: String,
    pub kind: Type,
    pub port: Option<u16>,
    pub delete_after: Duration,
    pub adopts_consul_k8s: bool,
}

impl Config {
    /// The settings, and what is wrong with them.
    pub fn read(settings: &Settings) -> (Config, Vec<String>) {
        let mut errors = Vec::new();
        let get = |key: &Key| Some(settings.text(key)).filter(|it| !it.trim().is_empty());

        let kind = match settings.text(&TYPE).to_ascii_lowercase().as_str() {
            "clusterip" => Type::ClusterIp,
            "headless" => Type::Headless,
            "externalname" => Type::ExternalName,
            _ => {
                errors.push("type must be ClusterIP, Headless or ExternalName".to_owned());
                Type::ClusterIp
            }
        };

        let filter = match get(&FILTER).map(HealthFilter::compile).transpose() {
            Ok(filter) => filter,
            Err(why) => {
                errors.push(format!("filter: {why}"));
                None
            }
        };
        if get(&NAMESPACE).is_some_and(|it| !crate::is_label(it)) {
            errors.push("namespace may only have small letters, digits and `-`".to_owned());
        }

        // The `a` stands for the shortest name of a service.
        let prefix = settings.text(&PREFIX).to_ascii_lowercase();
        if !is_service_name(&format!("{prefix}a")) {
            errors.push(
                "prefix must begin with a letter, and may only have letters, digits and `-`"
                    .to_owned(),
            );
        }

        let config = Config {
            connection: Connection::read(settings, &mut errors),
            namespace: get(&NAMESPACE).map(str::to_owned),
            services: settings.texts(&SERVICES).iter().map(|it| Folded::new(it)).collect(),
            filter,
            skipped_sources: settings.texts(&SKIP_SOURCES).to_vec(),
            prefix,
            kind,
            port: settings.whole(&PORT).try_into().ok().filter(|it| *it > 0),
            delete_after: settings.duration(&DELETE_AFTER),
            adopts_consul_k8s: settings.truth(&ADOPT_CONSUL_K8S),
        };
        (config, errors)
    }

    /// The service that the block would export under this name, if it had instances.
    pub fn service_behind(&self, name: &str) -> Option<Folded> {
        let service = Folded::new(name.strip_prefix(&self.prefix)?);

        (self.services.is_empty() || self.services.contains(&service)).then_some(service)
    }
}

/// Whether a Service can have this name (RFC 1035).
pub fn is_service_name(text: &str) -> bool {
    crate::is_label(text) && text.starts_with(|sign: char| sign.is_ascii_lowercase())
}
