//! What is known of an app: a Marathon app, or a Consul service whose tags or metadata have the same labels.

use catalog::InstanceKey;
use model::{AppCheck, Index, Owner, Text, TextMap};
use std::net::SocketAddr;
use std::sync::Arc;

/// An app with the tasks that may get traffic; there may be none.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct App {
    /// The absolute path of a Marathon app such as `/shop/web`, or the name of a service in lower case.
    pub id: Text,
    /// What its tasks have in common.
    pub definition: Arc<Definition>,
    /// The index at which the oldest of its rows was created.
    pub since: Index,
    /// The position of its datacenter among those of the sink. Of two new apps, the nearer one gets a port or host.
    pub distance: usize,
    /// The source of an app of Marathon; `None` for a service, and for an app that was not read from the catalog.
    pub source: Option<Owner>,
    /// Whether the catalog has it with or without tasks, so that its absence means its deletion.
    pub is_defined: bool,
    /// Whether it is scaled to zero tasks. Any other new app gets a port or host before it does.
    pub is_suspended: bool,
    /// Its tasks, in the order of their rows.
    pub tasks: Vec<Task>,
}

/// What the tasks of an app have in common.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Definition {
    /// Whether it is a service, or an app.
    pub kind: Kind,
    /// When it changed last; of two apps that want the same port, the older one gets it. Empty for a service.
    pub version: Text,
    /// The labels whose names begin with `HAPROXY_`, with these names in capitals.
    pub labels: TextMap,
    /// Its service ports by index; 0 for one that has none of its own.
    pub service_ports: Vec<u16>,
    /// Its health checks; a service has none, because HAProxy only connects to its instances.
    pub checks: Vec<AppCheck>,
}

/// What an app is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Kind {
    /// An app of Marathon.
    #[default]
    App,
    /// A service whose instances have the labels.
    Service,
}

/// A task that may get traffic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Task {
    /// Its row in the catalog.
    pub instance: InstanceKey,
    /// The index at which its row was created.
    pub since: Index,
    /// Its host.
    pub host: Text,
    /// Where it is reached, by the index of the service port; `None` for a port that it does not have.
    pub endpoints: Vec<Option<SocketAddr>>,
    /// Its condition.
    pub condition: Condition,
    /// Its share of the requests; `None` unless an operator has set a weight for a task of its app.
    pub weight: Option<u16>,
}

/// Whether a task gets new connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Condition {
    /// Yes.
    #[default]
    Ready,
    /// No: an operator drains it, or another task replaces it. It stays in the configuration, disabled.
    Draining,
    /// No: it is being killed. It is not in the configuration; a running HAProxy finishes its connections.
    Leaving,
}
