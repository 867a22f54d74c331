//! The instances of a source that belong to services of Cloud Map.
//!
//! These types are only data. The [`Provisioner`](super::Provisioner) of a set turns them into commands and rows.

use model::cloud_map::{NamespaceKind, RecordType};
use model::{Phase, Text, TextMap};
use std::collections::BTreeMap;

/// The instances of a source in one service of Cloud Map.
#[derive(Debug, Clone, PartialEq)]
pub struct ServiceInstances {
    /// The service.
    pub service: ServiceRef,
    /// Its instances.
    pub instances: Vec<CloudMapInstance>,
}

/// A service with the instances that several items have in it.
#[derive(Debug)]
pub struct JoinedService<'s> {
    /// The service, as one of the items describes it.
    pub service: &'s ServiceRef,
    /// Its instances by id.
    pub members: BTreeMap<&'s Text, &'s CloudMapInstance>,
}

/// A service of Cloud Map.
#[derive(Debug, Clone, PartialEq)]
pub enum ServiceRef {
    /// The one with this id, which must exist.
    Id(Text),
    /// The one with these names. It and its namespace are created if they are missing and an instance is listed.
    Named(NamedService),
}

/// A service of Cloud Map by name, with the settings for its creation. Those of an existing one are not changed.
#[derive(Debug, Clone, PartialEq)]
pub struct NamedService {
    /// The name of its namespace.
    pub namespace: Text,
    /// The kind of that namespace.
    pub kind: NamespaceKind,
    /// Its name.
    pub name: Text,
    /// The types of its DNS records, each with its TTL in seconds.
    pub records: Vec<(RecordType, u32)>,
    /// Whether a DNS response has only one instance.
    pub is_weighted: bool,
    /// Whether the health of its instances counts.
    pub has_health: bool,
    /// The object of the source for which it is created.
    pub origin: Text,
}

/// An instance of a service of Cloud Map.
#[derive(Debug, Clone, PartialEq)]
pub struct CloudMapInstance {
    /// Its id in that service.
    pub id: Text,
    /// Its attributes, with its addresses and its port.
    pub attributes: TextMap,
    /// Its phase, which is also its health.
    pub phase: Phase,
}

impl ServiceRef {
    /// What is equal for two references to one service: an empty text and its id, or the names of its namespace and
    /// of itself.
    pub fn key(&self) -> (Text, Text) {
        match self {
            ServiceRef::Id(id) => (Text::EMPTY, id.clone()),
            ServiceRef::Named(named) => (named.namespace.clone(), named.name.clone()),
        }
    }
}

impl CloudMapInstance {
    /// Whether Cloud Map shows it.
    pub fn is_listed(&self) -> bool {
        !matches!(self.phase, Phase::Staging | Phase::Killing)
    }
}

/// The configured pattern for the name of a new service in Consul's API, with `{service}` and `{namespace}` in it.
#[derive(Clone)]
pub struct ConsulName(pub Text);
