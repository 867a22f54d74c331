//! Takes from labels the hosts and ports that routes of the catalog have.
//!
//! The app keeps everything else, so one route never costs it another host. Among the labels it also remains the holder,
//! and gets the name back when the route is removed.

use super::Routed;
use crate::diagnostic::EdgeDiagnostic;
use crate::route::{LabelRoute, label_host};
use model::route::Host;
use model::{Folded, Text};
use sinks::ports::Owners;
use std::collections::HashMap;

pub const CAUSE: &str = "name belongs to a route";

/// The names that routes have, whether or not this load balancer serves them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Taken {
    /// Those with a route for the whole host, sorted. The route of a path leaves the rest with the labels.
    pub hosts: Vec<Host>,
    /// With the service of the route.
    pub ports: HashMap<u16, Folded>,
}

impl Routed {
    pub(super) fn yield_to_routes(&mut self, taken: &Taken, owners: &Owners) {
        for route in &mut self.routes {
            let service = Text::new(owners.service_of(route.app_name()));
            let mut messages = taken.remove_hosts(route);
            messages.extend(taken.close_port(route, &service));
            if route.is_vacant {
                continue;
            }

            for message in messages {
                let diagnostic = EdgeDiagnostic::of_app(route.app_name(), CAUSE, message);
                self.diagnostics.push(diagnostic.about_service(&service));
            }
        }
    }
}

/// The message for a label whose host belongs to a route.
pub fn lost_host(route: &LabelRoute, host: &str) -> String {
    format!(
        "label {}: {} belongs to a route, which outranks labels; remove it from the label, or see `rutter route list`",
        route.label("VHOST"),
        host.escape_debug()
    )
}

impl Taken {
    /// Returns a message for each host that the route loses.
    fn remove_hosts(&self, route: &mut LabelRoute) -> Vec<String> {
        let is_taken =
            |name: &str| self.hosts.binary_search_by_key(&label_host(name), Host::as_str).is_ok();
        let mut messages = Vec::from_iter(
            route.host_names().filter(|it| is_taken(it)).map(|it| lost_host(route, it)),
        );
        if messages.is_empty() {
            return messages;
        }

        route.remove_hosts(is_taken);

        // These labels go on protecting the host, so nobody must be advised to remove it from them.
        if route.auth.is_some() || !route.allowed_networks.is_empty() {
            messages.clear();
        }
        messages
    }

    /// Returns a message if the route loses its port.
    fn close_port(&self, route: &mut LabelRoute, service: &str) -> Option<String> {
        let port = route.port;
        let owner = self.ports.get(&port)?;

        route.close_port();
        // The service's own route may lead to these instances.
        route.is_port_denied = !Folded::same(owner.as_str(), service);

        Some(format!(
            "port {port} belongs to a route, which outranks labels; set {} to another one, or see `rutter route list`",
            route.label("PORT")
        ))
    }
}
