//! One running copy of a service.

use crate::cloud_map::Membership;
use crate::{
    App, Fields, InstanceId, Mesos, MesosTask, NamedPort, NodeName, Rare, ServiceName, Text,
    TextMap,
};
use std::collections::BTreeMap;
use std::num::NonZeroU16;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

/// The tagged address by which a server marks an agentless instance.
const AGENTLESS: &str = "rutter_agentless";

/// An instance of a service; its key is (tenant, node, id).
///
/// Source: Consul, "Service HTTP API", register entity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Instance {
    /// The node it runs on.
    pub node: NodeName,
    /// The id, unique on the node without regard to case.
    pub id: InstanceId,
    /// The service it offers.
    pub service: ServiceName,
    /// Tags in the order given; shared with the instance's checks.
    pub tags: Arc<[Text]>,
    /// An IP address or host name; empty means the node's.
    pub address: Text,
    /// The port as given (Consul accepts -1 and 65536 too); 0 for none. Of several named ports, the
    /// default one.
    pub port: i64,
    /// Key and value pairs; `None` if not set.
    pub meta: Option<TextMap>,
    /// Rarely set fields; [`Deref`] makes them readable as fields of the instance.
    pub details: Rare<InstanceDetails>,
}

/// The fields that few instances set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InstanceDetails {
    /// Consul's kind (`""`, `connect-proxy` …), unchecked.
    pub kind: Text,
    /// Addresses by tag; `None` if not set.
    pub tagged_addresses: Option<BTreeMap<Text, ServiceAddress>>,
    /// A unix socket's path instead of a port.
    pub socket_path: Text,
    /// The weights of its registration. Readers use [`Instance::served_weights`].
    pub weights: Weights,
    /// Whether other writers than the owner may change the tags in the catalog.
    pub enable_tag_override: bool,
    /// Where it runs.
    pub locality: Option<Box<Locality>>,
    /// Consul's `Proxy` block, returned as it was sent; `None` if not set.
    pub proxy: Option<Opaque>,
    /// Consul's `Connect` block, returned as it was sent; `None` if not set.
    pub connect: Option<Opaque>,
    /// The lifecycle phase of the source's task; DNS and some HTTP APIs filter by it.
    pub phase: Phase,
    /// Its names in AWS Cloud Map, if it belongs to a service there.
    pub cloud_map: Option<Box<Membership>>,
    /// Its named ports, in the order given; `Instance::name_ports` sets them.
    pub ports: Vec<NamedPort>,
    /// What it is in a Mesos cluster, if it belongs to one.
    pub mesos: Option<Arc<Mesos>>,
    /// What an operator has set for it. Only the catalog fills this in, whatever a registration says.
    pub steered: Steered,
    /// The accessor ID of the token that has last registered it through the API. A node's own tokens are not recorded at
    /// its client agent, where the node tells as much.
    pub author: Option<uuid::Uuid>,
}

/// The settings of a service that apply to one of its instances (decision 0056).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Steered {
    /// The weight that replaces the registered one.
    pub weight: Option<NonZeroU16>,
    /// The fixed port at which proxies offer its service.
    pub service_port: Option<NonZeroU16>,
    /// Whether that port carries HTTP, so that a proxy may balance requests instead of connections.
    pub is_http: bool,
}

impl Steered {
    /// Nothing is set.
    pub const NONE: Steered = Steered { weight: None, service_port: None, is_http: false };
}

impl Fields for InstanceDetails {
    const NONE: &'static InstanceDetails = &InstanceDetails {
        kind: Text::EMPTY,
        tagged_addresses: None,
        socket_path: Text::EMPTY,
        weights: Weights::ONE,
        enable_tag_override: false,
        locality: None,
        proxy: None,
        connect: None,
        phase: Phase::Running,
        cloud_map: None,
        ports: Vec::new(),
        mesos: None,
        steered: Steered::NONE,
        author: None,
    };
}

impl Default for InstanceDetails {
    fn default() -> InstanceDetails {
        InstanceDetails::NONE.clone()
    }
}

impl Instance {
    /// Records who has registered it. An instance without an author or other rare fields needs no memory for them.
    pub fn set_author(&mut self, author: Option<uuid::Uuid>) {
        if self.author != author {
            self.author = author;
        }
    }

    /// Whether readers cannot tell both apart, because at most their authors differ.
    pub fn looks_like(&self, other: &Instance) -> bool {
        if self.author == other.author {
            return self == other;
        }

        let mut same_author = other.clone();
        same_author.set_author(self.author);
        *self == same_author
    }

    /// Shares the memory of fields that are equal in another instance of the service, such as tags.
    pub fn share(&mut self, sibling: &Instance) {
        self.service.share_with(&sibling.service);
        self.id.share(sibling.id.text());
        if !self.tags.is_empty() && self.tags == sibling.tags {
            self.tags = Arc::clone(&sibling.tags);
        }
        if let (Some(meta), Some(known)) = (&mut self.meta, &sibling.meta) {
            meta.share(known);
        }
        self.details.share(&sibling.details);
    }

    /// The weights that clients get. An operator's weight keeps the registered proportion between the two.
    #[inline]
    pub fn served_weights(&self) -> Weights {
        let Some(weight) = self.steered.weight else { return self.weights };

        let passing = i64::from(weight.get());
        let scaled = passing.saturating_mul(self.weights.warning) / self.weights.passing.max(1);
        let warning = if self.weights.warning > 0 { scaled.clamp(1, passing) } else { 0 };
        Weights { passing, warning }
    }

    /// Sets what an operator has set, without copying details that stay the same.
    pub fn steer(&mut self, steered: Steered) {
        if self.steered != steered {
            self.steered = steered;
            self.details.shrink();
        }
    }

    /// Whether both are the same apart from what an operator has set.
    #[inline]
    pub fn is_registered_as(&self, other: &Instance) -> bool {
        if self.steered == other.steered {
            return self == other;
        }

        let mut alike = other.clone();
        alike.steer(self.steered);
        *self == alike
    }

    /// Whether it runs on another machine than its node, which is only the server that lists it (decision 0000).
    #[inline]
    pub fn is_agentless(&self) -> bool {
        self.tagged_addresses.iter().flatten().any(|(tag, _)| tag.as_str() == AGENTLESS)
    }

    /// Adds or removes the mark that [`Instance::is_agentless`] reads.
    pub fn set_agentless(&mut self, is_agentless: bool) {
        if is_agentless {
            let address = ServiceAddress { address: self.address.clone(), port: self.port };
            self.tagged_addresses.get_or_insert_default().insert(Text::new(AGENTLESS), address);
        } else if self.is_agentless() {
            let mut others = self.tagged_addresses.take().unwrap_or_default();
            others.remove(&Text::new(AGENTLESS));
            self.tagged_addresses = Some(others).filter(|others| !others.is_empty());
            self.details.shrink();
        }
    }

    /// What is known about the task of Mesos that this instance is.
    #[inline]
    pub fn task(&self) -> Option<&MesosTask> {
        match self.mesos.as_deref()? {
            Mesos::Task(task) => Some(task),
            _ => None,
        }
    }

    /// Whether this instance is a task of Mesos.
    #[inline]
    pub fn is_task(&self) -> bool {
        self.task().is_some()
    }

    /// The app of Marathon that this is a task of.
    pub fn app(&self) -> Option<&Arc<App>> {
        self.task()?.app.as_ref()
    }

    /// Takes `known` as its app if both are equal, so that they share one allocation; returns whether they are equal.
    pub fn share_app(&mut self, known: &Arc<App>) -> bool {
        let is_equal = self.app() == Some(known);
        if is_equal {
            // What a clone of this instance has too is left as it is.
            let details = self.details.unshared();
            let mesos = details.and_then(|details| Arc::get_mut(details.mesos.as_mut()?));
            if let Some(Mesos::Task(task)) = mesos {
                task.app = Some(Arc::clone(known));
            }
        }
        is_equal
    }
}

impl Deref for Instance {
    type Target = InstanceDetails;

    fn deref(&self) -> &InstanceDetails {
        &self.details
    }
}

impl DerefMut for Instance {
    fn deref_mut(&mut self) -> &mut InstanceDetails {
        &mut self.details
    }
}

/// No tags.
pub fn empty_tags() -> Arc<[Text]> {
    Arc::default()
}

impl Default for Instance {
    fn default() -> Instance {
        Instance {
            node: NodeName::default(),
            id: InstanceId::default(),
            service: ServiceName::default(),
            tags: empty_tags(),
            address: Text::default(),
            port: 0,
            meta: None,
            details: Rare::NONE,
        }
    }
}

/// A tagged address of a service.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ServiceAddress {
    /// An IP address or host name.
    pub address: Text,
    /// The port as given.
    pub port: i64,
}

/// The weight of an instance in SRV records, by its health.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Weights {
    /// While passing.
    pub passing: i64,
    /// While warning.
    pub warning: i64,
}

impl Weights {
    /// The default.
    pub const ONE: Weights = Weights { passing: 1, warning: 1 };
}

impl Default for Weights {
    fn default() -> Weights {
        Weights::ONE
    }
}

/// The location of a node or instance: a cloud's region and an availability zone in it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Locality {
    /// The region.
    pub region: Text,
    /// The availability zone.
    pub availability_zone: Text,
}

/// A JSON object as canonical text (sorted keys, no whitespace). It is stored and returned, but never
/// interpreted.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Opaque(pub Arc<str>);

/// The lifecycle phase of a source's task. Instances registered with an agent are always running.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub enum Phase {
    /// Being prepared, not started.
    Staging,
    /// Started.
    #[default]
    Running,
    /// Started, and its own health checks fail.
    Unhealthy,
    /// Its host cannot be reached.
    Unreachable,
    /// Shutting down in order: no new connections.
    Draining,
    /// Being killed.
    Killing,
}
