//! The routes that an operator sets, switches and removes, and what clients see of them.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Entrance, Span, Visit};
use crate::cast::Node;

/// The route of the mishap `failing-instance`.
pub const FAILING_HOST: &str = "kiosk.example";

/// The record of the routes. It is empty on a day without the mishaps `switch-routes` and `failing-instance`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Routes {
    /// In the order in which they were run.
    pub commands: Vec<RouteCommand>,
    pub visits: Vec<RouteVisit>,
    pub listings: Vec<RouteListing>,
}

/// A service and a tag to which a route can lead.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Target {
    Blue,
    Green,
    /// Another service than that of `Blue` and `Green`, with the same tag as `Blue`.
    Successor,
    /// A service without instances.
    Vacant,
}

impl Target {
    pub const ALL: [Target; 4] = [Target::Blue, Target::Green, Target::Successor, Target::Vacant];

    pub fn service(self) -> &'static str {
        match self {
            Target::Blue | Target::Green => "bazaar",
            Target::Successor => "market",
            Target::Vacant => "stall",
        }
    }

    pub fn tag(self) -> &'static str {
        if self == Target::Green { "green" } else { "blue" }
    }

    /// The ID of its only instance, which is also the text of that instance's page.
    pub fn instance(self) -> Option<&'static str> {
        match self {
            Target::Blue => Some("bazaar-blue"),
            Target::Green => Some("bazaar-green"),
            Target::Successor => Some("market-blue"),
            Target::Vacant => None,
        }
    }
}

/// One run of `rutter route set` or `rutter route remove`. A run that has failed may still take effect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteCommand {
    pub entrance: Entrance,
    /// `None` removes the route.
    pub target: Option<Target>,
    /// The server that got the request.
    pub server: Node,
    pub began: Duration,
    /// When the command succeeded.
    pub confirmed: Option<Duration>,
}

/// A request through the proxy of a node: HAProxy at the edge, and the TCP proxy at a worker.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteVisit {
    pub proxy: Node,
    pub visit: Visit,
}

/// A consistent read of all routes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteListing {
    pub span: Span,
    /// By the name of the route.
    pub targets: BTreeMap<String, Target>,
}
