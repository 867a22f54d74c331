//! The web sites that mishaps publish through HAProxy, and each request to them.
//!
//! The clients of the services take samples, in which a single lost request goes unnoticed. The instances of a site have
//! no agent and no check, and never fail, so hardly anything excuses a lost request.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Span;
use crate::cast::Website;

/// The record of the sites. It is empty on a day without a mishap of the load balancer.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Sites {
    pub origins: Vec<Origin>,
    pub visits: Vec<Visit>,
}

/// A way into a proxy that a label or a route declares.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Entrance {
    /// A host name at the shared port 80.
    Host(String),
    Port(u16),
}

impl Entrance {
    /// The name of the route for it.
    pub fn route_name(&self) -> String {
        match self {
            Entrance::Host(name) => name.clone(),
            Entrance::Port(port) => format!(":{port}"),
        }
    }
}

impl fmt::Display for Entrance {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Entrance::Host(name) => write!(formatter, "the host {name}"),
            Entrance::Port(port) => write!(formatter, "the port {port}"),
        }
    }
}

/// An instance of a site. It goes on responding after its deregistration, so that a proxy which still uses it is noticed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    pub website: Website,
    /// Its ID in the catalog, which is also the text of its page.
    pub id: String,
    /// What its labels declare.
    pub entrances: Vec<Entrance>,
    /// From the first try to register it to the confirmation.
    pub registration: Span,
    /// When the operator first tried to deregister it. A try that has failed may still have taken effect.
    pub leaving: Option<Duration>,
    /// When its deregistration was confirmed.
    pub deregistered: Option<Duration>,
}

/// One request through a proxy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Visit {
    pub entrance: Entrance,
    pub span: Span,
    /// The ID of the instance that has responded, or the error.
    pub page: Result<String, String>,
}
