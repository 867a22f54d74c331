//! The proxies of all hosts, which a rollout asks whether they still use an instance, or already serve it.

use crate::{BoxFuture, MemberError};
use catalog::InstanceKey;
use model::Index;

/// A node that runs proxies, or may do so.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProxyHost {
    /// The name of the node.
    pub node: String,
    /// Whether its agent can be asked.
    pub reach: ProxyReach,
    /// Whether one of its proxies opens service ports.
    pub serves_service_ports: bool,
}

/// Whether the agent of a [`ProxyHost`] can be asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProxyReach {
    /// It is this agent.
    Local,
    /// It is another agent that is alive.
    Alive,
    /// It has failed or left. HAProxy and the kernel's rules may have outlived it.
    Down,
    /// Its version does not announce whether it runs proxies.
    Older,
}

/// The state of instances that a rollout waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProxyGoal {
    /// No proxy has a connection to them, or opens one.
    Unused,
    /// Every proxy that routes to them sends them new connections.
    Served,
}

/// A question to the proxies of a host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProxyQuestion {
    /// The state that the caller waits for.
    pub goal: ProxyGoal,
    /// The index that the proxies must have applied.
    pub index: Index,
    /// The instances.
    pub instances: Vec<InstanceKey>,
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
    /// It cannot be queried, for this reason.
    Unknown(String),
}

/// The proxies of this datacenter.
pub trait Proxies: Send + Sync {
    /// The hosts, as gossip knows them. This sends no message.
    fn hosts(&self) -> Vec<ProxyHost>;

    /// Asks one host, for a few seconds at most. An empty list means that all its proxies have reached the goal.
    fn ask<'a>(
        &'a self,
        host: &'a ProxyHost,
        question: &'a ProxyQuestion,
    ) -> BoxFuture<'a, Result<Vec<ProxyDelay>, MemberError>>;
}
