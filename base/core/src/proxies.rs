//! The proxies of all hosts, which a rollout asks whether they still use an instance, or already serve it.
//! They also tell what they do for a route. Templates that list instances, and subscribers, count as proxies in a rollout.

use crate::traffic::{self, RouteTraffic};
use crate::{BoxFuture, Finding, HostAtEdge, MemberError, RouteAtEdge};
use catalog::InstanceKey;
use model::Index;
use model::route::RouteName;
use std::net::SocketAddr;

/// A sink that serves host names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoadBalancer {
    /// The name of its node.
    pub node: String,
    /// Where other machines reach its ports for HTTP and HTTPS.
    pub addresses: Vec<SocketAddr>,
    /// Its groups; `*` stands for all.
    pub groups: Vec<String>,
}

/// The load balancers of this datacenter, as they announce themselves.
pub trait LoadBalancers: Send + Sync {
    /// Those whose agents have not left. This sends no message.
    fn all(&self) -> Vec<LoadBalancer>;

    /// Resolves when they differ from the `known` ones.
    fn changed<'a>(&'a self, known: &'a [LoadBalancer]) -> BoxFuture<'a, ()>;
}

/// A node that runs proxies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProxyHost {
    /// The name of the node.
    pub node: String,
    /// Whether its agent can be asked.
    pub reach: ProxyReach,
    /// Whether one of its proxies opens service ports.
    pub serves_service_ports: bool,
    /// Which routes its proxies can serve.
    pub route_support: RouteSupport,
}

/// Which routes the proxies of a [`ProxyHost`] can serve.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RouteSupport {
    /// At most the routes of ports.
    Ports,
    /// It runs a load balancer.
    HostsAndPorts,
}

/// Whether the agent of a [`ProxyHost`] can be asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProxyReach {
    /// It is this agent.
    Local,
    /// It is another agent that is alive.
    Alive,
    /// It has failed. HAProxy and the kernel's rules may have outlived it.
    Failed,
    /// It has left the cluster, which does not end HAProxy either.
    Left,
    /// It has failed or left, and its HAProxy does not answer either. Only [`Proxies::roster`] finds that out.
    Gone,
}

impl ProxyHost {
    /// Whether it runs a HAProxy, which goes on serving while its agent is down.
    pub fn is_load_balancer(&self) -> bool {
        self.route_support == RouteSupport::HostsAndPorts
    }
}

/// The state of instances that a rollout waits for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ProxyGoal {
    /// No proxy has a connection to them, or opens one.
    #[default]
    Unused,
    /// Every proxy that is meant to route to them sends them new connections.
    Served,
}

/// A question to the proxies of a host.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProxyQuestion {
    /// The state that the caller waits for.
    pub goal: ProxyGoal,
    /// The index that the proxies must have applied.
    pub index: Index,
    /// The instances.
    pub instances: Vec<InstanceKey>,
    /// The services whose findings the caller wants. If there are instances, these are their services.
    pub services: Vec<String>,
    /// The routes whose states the caller wants.
    pub routes: Vec<RouteName>,
    /// The traffic that the caller wants.
    pub traffic: Option<traffic::Selection>,
}

impl ProxyQuestion {
    /// Asks only for the findings about these services. The question names no instance, so nothing delays it.
    pub fn for_findings(services: Vec<String>) -> ProxyQuestion {
        ProxyQuestion { services, ..ProxyQuestion::default() }
    }

    /// Asks only for the states of these routes, which were written at `index` or before.
    pub fn for_routes(routes: Vec<RouteName>, index: Index) -> ProxyQuestion {
        ProxyQuestion { routes, index, ..ProxyQuestion::default() }
    }
}

/// What the proxies of one host say.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProxyAnswer {
    /// The proxies that have not reached the goal.
    pub delays: Vec<ProxyDelay>,
    /// With the goal `Served`: the best that one of them does for the instances. `None` if that is not known.
    pub routing: Option<Routing>,
    /// Their findings about the services of the question.
    pub findings: Vec<ProxyFinding>,
    /// If the question names routes: what each proxy does for them.
    pub routes: Vec<ProxyRoutes>,
    /// The traffic that the question selects. Two load balancers of the host can each list a route.
    pub traffic: Vec<RouteTraffic>,
}

/// What one proxy does for the routes of a question.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProxyRoutes {
    /// The sink, as `KIND/NAME`.
    pub sink: String,
    /// Whether it serves the routes of host names.
    pub is_load_balancer: bool,
    /// Whether it knows the passwords and networks of routes. One of release 0.3 does not.
    pub knows_protection: bool,
    /// See [`SinkAccess::password_obstacle`](crate::SinkAccess::password_obstacle).
    pub password_obstacle: Option<String>,
    /// The groups of load balancers to which it belongs; `*` stands for all.
    pub groups: Vec<String>,
    /// Whether it has applied the index of the question. If so, a route that it does not list is not meant for it.
    pub is_applied: bool,
    /// The routes that are in effect there.
    pub routes: Vec<RouteAtEdge>,
    /// The HTTPS of the hosts of those routes.
    pub hosts: Vec<HostAtEdge>,
}

/// What a proxy does for some instances, the least first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Routing {
    /// They are not meant for it, or it has not seen them yet.
    #[default]
    Absent,
    /// Its token may not read them, so it cannot tell whether they are meant for it.
    Unreadable,
    /// They are meant for it, but it sends them no connections. A [`ProxyDelay`] has the cause.
    Intended,
    /// It sends them connections.
    Served,
}

/// A proxy's finding about a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProxyFinding {
    /// The finding's cause, which is no constant once it has crossed the network. Unlike the detail, it names nothing.
    pub cause: String,
    /// The finding, with the sink and the service as its subject.
    pub finding: Finding,
}

/// Why one proxy has not reached the goal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProxyDelay {
    /// The sink, as `KIND/NAME`.
    pub sink: String,
    /// The cause.
    pub cause: DelayCause,
}

/// The cause of a [`ProxyDelay`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DelayCause {
    /// The proxy has not applied the index.
    Unapplied,
    /// It has so many connections to the instances.
    Connections(u64),
    /// It withholds an instance, for which it has this state.
    Withheld(String),
    /// An instance asks to be published, and the proxy refuses for these reasons. They can name other services.
    Refused(Vec<String>),
    /// It cannot be queried, for this reason.
    Unknown(String),
}

/// The proxies of this datacenter.
pub trait Proxies: Send + Sync {
    /// The hosts, as gossip knows them. This sends no message.
    fn hosts(&self) -> Vec<ProxyHost>;

    /// The hosts that a wait must ask: those of gossip and the load balancers in the machines' records, without the
    /// machines that were removed. This takes a few seconds at most.
    fn roster(&self) -> BoxFuture<'_, Vec<ProxyHost>>;

    /// Asks one host, for a few seconds at most.
    fn ask<'a>(
        &'a self,
        host: &'a ProxyHost,
        question: &'a ProxyQuestion,
    ) -> BoxFuture<'a, Result<ProxyAnswer, MemberError>>;
}
