//! Adds the routes of the catalog to the plan of the labels, from which they take their hosts and ports.
//!
//! The app keeps everything else, so one route never costs it another host. Among the labels it also remains the holder,
//! and gets the name back when the route is removed.

use super::Routed;
use super::stored::{Placement, Stored};
use crate::diagnostic::EdgeDiagnostic;
use crate::route::{Route, label_host};
use model::route::RouteName;
use model::{Folded, Text};
use sinks::ports::Owners;
use std::collections::{HashMap, HashSet};

const CAUSE: &str = "name belongs to a route";

/// The names that routes have, whether or not this load balancer serves them.
#[derive(Default)]
struct Taken<'a> {
    hosts: HashSet<&'a str>,
    /// With the service of the route.
    ports: HashMap<u16, &'a Folded>,
}

impl Routed {
    /// Adds the backends of the catalog's routes, and removes their names from the apps.
    pub fn add_stored(&mut self, stored: &Stored, owners: &Owners) {
        let mut taken = Taken::default();
        for placed in stored.routes.iter().filter(|it| it.placement != Placement::ServicePort) {
            match &placed.name {
                RouteName::Host(host, _) => drop(taken.hosts.insert(host.as_str())),
                RouteName::Port(port) => drop(taken.ports.insert(port.get(), &placed.service)),
            }
        }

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

        self.routes.extend_from_slice(&stored.backends);
        self.routes.sort_by(|one, other| one.app.cmp(&other.app));
    }

    /// The same routes with these newer lanes; `None` if the same keys lead to them as before.
    pub fn switched_to(&self, lanes: &[Route]) -> Option<Routed> {
        let is_switched = |new: &Route| {
            let old = self.routes_of(&new.app).iter().find(|old| old.backend == new.backend);
            old.is_some_and(|old| old.lookup_keys() != new.lookup_keys())
        };
        if !lanes.iter().any(is_switched) {
            return None;
        }

        let newer: HashMap<&str, &Route> =
            lanes.iter().map(|it| (it.backend.as_str(), it)).collect();
        let mut routed = self.clone();
        for route in &mut routed.routes {
            if let Some(new) = newer.get(route.backend.as_str()) {
                route.clone_from(new);
            }
        }
        Some(routed)
    }
}

impl Taken<'_> {
    /// Returns a message for each host that the route loses.
    fn remove_hosts(&self, route: &mut Route) -> Vec<String> {
        let is_taken = |name: &str| self.hosts.contains(label_host(name));
        let message = |host: &str| {
            format!(
                "label {}: {} belongs to a route, which outranks labels; remove it from the label, or see `rutter route list`",
                route.label("VHOST"),
                host.escape_debug()
            )
        };
        let messages = Vec::from_iter(route.host_names().filter(|it| is_taken(it)).map(message));
        if messages.is_empty() {
            return messages;
        }

        route.remove_hosts(is_taken);
        messages
    }

    /// Returns a message if the route loses its port.
    fn close_port(&self, route: &mut Route, service: &str) -> Option<String> {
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
