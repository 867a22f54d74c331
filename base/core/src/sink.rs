//! Sinks, which make something outside match the catalog, such as the configuration of a proxy.
//!
//! A sink gets the newest view after each change of the keys that it watches. It is not called for every view, so it must
//! compare the view with what it has applied, not with the previous view.

use crate::{BoxFuture, Finding, HostAtEdge, Job, Position};
use catalog::{InstanceKey, ServiceKey, Token, View, Watch};
use model::Index;
use model::route::{Host, RouteName};
use std::any::Any;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Something outside that follows the catalog.
pub trait Sink: Send {
    /// The keys whose changes matter to it. They may be others after each view.
    fn watches(&self) -> Vec<Watch>;

    /// Whether it fetches the rows that it reads on a client agent, and checks its token's permissions for them.
    /// Otherwise each view has all nodes, instances and checks that its token may read.
    fn fetches_rows(&self) -> bool {
        false
    }

    /// Whether what it has applied stays in effect while the agent is down. Its first view then waits for the leader,
    /// because the rows on this node's disk can be older than what it has applied before.
    fn outlives_agent(&self) -> bool {
        true
    }

    /// Whether its first view waits until every source has been read, however long that takes. A sink needs this if it would
    /// otherwise remove the instances of that source from its target.
    fn needs_all_sources(&self) -> bool {
        true
    }

    /// Called once, before the first view: the catalog may not be complete yet. A sink that controls a program can start
    /// it in its last state. Returns what is wrong.
    fn begin(&mut self) -> BoxFuture<'_, Vec<Finding>> {
        Box::pin(std::future::ready(Vec::new()))
    }

    /// The index of the last view that has changed its target, also under an earlier agent; `None` if that is unknown. The
    /// sink gets no older view unless the leader confirms it. Called every few seconds while the sink waits for that.
    fn applied_index(&mut self) -> BoxFuture<'_, Option<Index>> {
        Box::pin(std::future::ready(None))
    }

    /// Makes the outside match the view. Never called twice at once.
    ///
    /// What takes long must go on in the background, so that the next view does not wait for it; [`Sink::changed`]
    /// resolves when it is done.
    fn apply<'a>(&'a mut self, view: &'a Arc<View>) -> BoxFuture<'a, Applied>;

    /// When the outside will use what was last applied, if it takes its time and confirms nothing.
    fn takes_effect_at(&self) -> Option<Instant> {
        None
    }

    /// Called before a view that shows other rows because the sink's permissions have changed, which its indexes do not say.
    fn permissions_changed(&mut self) {}

    /// Resolves when the sink must be applied again although the catalog has not changed. Dropping the future and
    /// calling again must not lose such a change.
    fn changed(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::pending())
    }

    /// The part that writes, if all nodes with the same block update the same thing. It then runs only under a lease.
    fn writer(&self) -> Option<Arc<dyn Job>> {
        None
    }

    /// Access to the sink for others, while it runs.
    fn access(&self) -> Arc<dyn SinkAccess>;
}

/// The result of applying a view.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Applied {
    /// Whether the outside matches the view now. Otherwise a part is still being applied, or failed.
    pub is_complete: bool,
    /// What is wrong: with the rows that cannot be applied, or with the outside.
    pub diagnostics: Vec<Finding>,
}

/// What others can request from a running sink.
///
/// An integration that needs more from its own sink downcasts this to its own type.
pub trait SinkAccess: Any + Send + Sync {
    /// The number of connections that the outside has open to an instance; `None` if it does not use the instance.
    fn connections(&self, instance: InstanceKey) -> BoxFuture<'_, Result<Option<u64>, Finding>>;

    /// Whether clients reach services through the sink's target, so that they miss each service that the sink cannot read.
    fn is_proxy(&self) -> bool {
        false
    }

    /// The services whose instances a sink that is no proxy hands to a program on this host, such as nginx.
    ///
    /// Rollouts on other hosts wait for it.
    fn listed_services(&self) -> ListedServices {
        ListedServices::default()
    }

    /// Whether this proxy opens the service ports.
    fn serves_service_ports(&self) -> bool {
        self.is_proxy()
    }

    /// Whether this proxy serves the routes of host names.
    fn is_load_balancer(&self) -> bool {
        false
    }

    /// Where a load balancer listens for the requests to host names.
    fn host_addresses(&self) -> Vec<std::net::SocketAddr> {
        Vec::new()
    }

    /// The groups of load balancers to which it belongs; `*` stands for all.
    fn groups(&self) -> Vec<String> {
        Vec::new()
    }

    /// The policy by which the sink selects instances, if its settings can choose another than the default.
    fn policy(&self) -> Option<catalog::assessment::Policy> {
        None
    }

    /// What the outside itself says of these instances of the own datacenter, or of the named one. Blocks for a second at most.
    ///
    /// An instance that asks to be published and is refused gets a state for which [`AtEdge::is_refusal`] holds. An
    /// instance that is not meant for this sink gets no state.
    fn explain(
        &self,
        _instances: &BTreeSet<InstanceKey>,
        _datacenter: Option<&str>,
    ) -> Vec<(InstanceKey, AtEdge)> {
        Vec::new()
    }

    /// What the proxy does at this moment for these routes, or for all routes if `names` is `None`. Does not block.
    ///
    /// It lists a route only once that route is in effect, and leaves out those that are not meant for this proxy.
    fn routes(&self, _names: Option<&[RouteName]>) -> Vec<RouteAtEdge> {
        Vec::new()
    }

    /// What the load balancer does at this moment for the HTTPS and the challenges of these hosts. Does not block.
    fn hosts(&self, _hosts: &[Host]) -> Vec<HostAtEdge> {
        Vec::new()
    }

    /// The requests that a load balancer has seen. Does not block.
    fn traffic(&self, _selection: &crate::traffic::Selection) -> Vec<crate::traffic::RouteTraffic> {
        Vec::new()
    }

    /// Called after each change of the node's sinks, also for a sink that has just ended, but not when the node stops.
    ///
    /// A sink that has ended deletes the secrets on its disk, unless one of those `running` takes them over. Does not block.
    fn note_sinks(&self, _running: &[Arc<dyn SinkAccess>]) {}

    /// Why this load balancer cannot get the password files of routes, as the rest of a sentence that begins with it.
    fn password_obstacle(&self) -> Option<String> {
        None
    }

    /// Whether this is a new load balancer that does not present all its certificates yet.
    fn awaits_certificates(&self) -> bool {
        false
    }

    /// Answers a request to `/v1/rutter/sinks/KIND/NAME/PAGE`; `None` if there is no such page.
    fn page<'a>(&'a self, page: &'a str) -> BoxFuture<'a, Option<Result<Page, Finding>>>;

    /// The prefix of the keys that a page shows, if it shows any.
    fn keys_of_page(&self, _page: &str) -> Option<&'static str> {
        None
    }
}

/// The services whose instances the target of a sink may list. The default has none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ListedServices {
    /// Only these.
    Only(BTreeSet<ServiceKey>),
    /// Any service.
    Any,
}

impl Default for ListedServices {
    fn default() -> ListedServices {
        ListedServices::Only(BTreeSet::new())
    }
}

impl ListedServices {
    /// Adds the services whose instances a reader of these keys sees.
    pub fn add(&mut self, watches: &[Watch]) {
        for watch in watches {
            match (watch, &mut *self) {
                (Watch::Service(key), ListedServices::Only(services)) => {
                    services.insert(key.clone());
                }
                (Watch::Services(_) | Watch::Checks(_) | Watch::Node(_), _) => {
                    *self = ListedServices::Any;
                }
                _ => {}
            }
        }
    }

    /// Whether the target lists no instances at all.
    pub fn is_empty(&self) -> bool {
        matches!(self, ListedServices::Only(services) if services.is_empty())
    }

    /// Whether the target may list the instances of this service.
    pub fn contains(&self, service: &ServiceKey) -> bool {
        match self {
            ListedServices::Only(services) => services.contains(service),
            ListedServices::Any => true,
        }
    }
}

/// The state of an instance in a proxy.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AtEdge {
    /// Its name there; empty if it has none.
    pub server: String,
    /// Whether it gets new connections.
    pub is_served: bool,
    /// The proxy's word for its state, such as `DOWN`.
    pub state: String,
    /// The proxy's last check of it; empty if there was none.
    pub last_check: String,
    /// What the sink reports about its app.
    pub diagnostics: Vec<String>,
}

impl AtEdge {
    /// Whether the proxy refuses to publish the instance, or has closed all its ports. The diagnostics say why.
    pub fn is_refusal(&self) -> bool {
        self.server.is_empty() && !self.is_served
    }
}

/// A route as one proxy serves it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RouteAtEdge {
    /// Its name.
    pub name: RouteName,
    /// The version of the route that this state is about: the index of the entry that wrote it.
    pub modified: Index,
    /// Where its traffic ends.
    pub state: RouteState,
    /// Whether a load balancer keeps the route's port from the network. Other proxies do not report it.
    pub is_loopback_only: bool,
}

/// Where the traffic of a route ends at one proxy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RouteState {
    /// New connections go to so many instances. With none, a host answers 503 and a port refuses connections.
    Serving(usize),
    /// The proxy's token may not read the route's service, so the name leads to no instance.
    Unreadable,
    /// The proxy cannot serve the route. The reason names no other service, because every reader of the route sees it.
    Refused(String),
}

/// The answer of a sink to a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Page {
    /// Plain text.
    Text(String),
    /// JSON.
    Json(String),
}

/// The state of a sink, for operators.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct SinkReport {
    /// The kind of sink, such as `haproxy`.
    pub kind: &'static str,
    /// The name, unique among sinks of this kind.
    pub name: String,
    /// The index up to which the outside matches the catalog; `None` before the first time.
    pub index: Option<Index>,
    /// How long the outside has been behind the catalog; `None` if it matches.
    pub behind: Option<Duration>,
    /// The current errors, by cause.
    pub diagnostics: Vec<Finding>,
}

/// A sink that [is a proxy](SinkAccess::is_proxy), and the token with which it reads the catalog at the moment.
pub struct ProxyToken {
    /// The sink's name as `KIND/NAME`.
    pub sink: String,
    /// The token of the sink's block, or else the agent's default token.
    pub token: Token,
}

/// The sinks of this process.
pub trait Sinks: Send + Sync {
    /// The state of each sink, by kind and name.
    fn reports(&self) -> Vec<SinkReport>;

    /// How far each sink has applied the catalog, with its name as `KIND/NAME`.
    fn positions(&self) -> Vec<(String, Arc<Position>)>;

    /// The tokens of the sinks that are proxies.
    fn proxy_tokens(&self) -> Vec<ProxyToken>;

    /// The running sink with this kind and name.
    fn find(&self, kind: &str, name: &str) -> Option<Arc<dyn SinkAccess>>;

    /// Whether sinks are configured, and wait for their start. They have no reports until then.
    fn are_pending(&self) -> bool {
        false
    }

    /// The service ports that this node's configuration allows; `None` if it sets no limit.
    fn service_port_range(&self) -> Option<std::ops::RangeInclusive<u16>> {
        None
    }
}
