//! Plans the ports: those of routes, and then the service ports of Marathon's apps that no route has taken.
//!
//! A switch replaces all targets of a front in one step. The instances that a route no longer selects stay among the
//! targets without weight, so that their connections go on. A route that closes connections leaves them out.

use super::{Planned, Planner};
use crate::endpoints::{Endpoint, Standing};
use crate::plan::{Front, Protocol, Target};
use crate::port_routes::{self, Selection};
use crate::service_ports;
use catalog::routes::StoredRoute;
use rutter_core::{RouteAtEdge, RouteState};
use sinks::ports::Denial;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tracing::debug;

/// A route that is meant for this proxy.
#[derive(Debug, Clone)]
pub struct PlannedRoute {
    pub stored: StoredRoute,
    /// Where its traffic ends, provided that the port can be opened.
    pub state: RouteState,
}

impl PlannedRoute {
    /// Its report, with the state that the datapath has achieved.
    pub fn at_edge(&self, state: RouteState) -> RouteAtEdge {
        RouteAtEdge {
            name: self.stored.route.name.clone(),
            modified: self.stored.modified,
            state,
            is_loopback_only: false,
        }
    }
}

impl Planned {
    /// The fronts whose routes have their own limit for idle connections.
    pub fn idle_timeouts(&self) -> impl Iterator<Item = (Front, Duration)> {
        self.routes
            .iter()
            .filter_map(|(front, it)| Some((*front, it.stored.route.options.timeout?)))
    }

    /// Whether a front resets the connections to each instance that its route does not select.
    pub(super) fn closes_connections(&self, front: &Front) -> bool {
        self.routes.get(front).is_some_and(|it| it.stored.route.options.closes_connections)
    }
}

impl Planner {
    pub(super) fn add_ports(&mut self, planned: &mut Planned) {
        let Some(ip) = self.options.service_ports else { return };

        for (port, selection) in self.routed.selections() {
            let front = front_at(ip, *port);
            let state = self.add_route(planned, front, selection);
            planned.routes.insert(front, PlannedRoute { stored: selection.stored.clone(), state });
        }

        self.add_ports_of_apps(planned, ip);
    }

    /// Whether an instance that only keeps its connections has ended, or has changed in another way.
    pub(super) fn has_outdated_former(&self) -> bool {
        self.planned.served.iter().any(|(front, served)| {
            served.former.iter().any(|old| {
                port_routes::refresh(&self.view, front.address.port(), old).as_ref() != Some(old)
            })
        })
    }

    fn add_route(&self, planned: &mut Planned, front: Front, selection: &Selection) -> RouteState {
        let route = &selection.stored.route;

        // A route outranks a label that asks for a virtual IP at the same address.
        planned.served.remove(&front);

        if route.is_hidden() {
            debug!(route = %route.name, "a port stays closed, because the token may not read its service");
            return RouteState::Unreadable;
        }
        if let Some(denial) = self.machine_ports.denial_of_route(front.address) {
            debug!(route = %route.name, ?denial, "a port stays closed");
            return refuse(planned, front.address.port(), selection, &denial);
        }

        let mut served = self.serve(front, None, &selection.endpoints);
        let serving = served.targets.iter().filter(|target| target.weight > 0).count();

        if !route.options.closes_connections {
            served.former = self.former_endpoints(front, &selection.endpoints);

            let living = served.former.iter().filter(|former| !self.is_dead(former));
            let weightless = living.map(|former| Target::weightless(former.address));
            served.targets = served.targets.iter().copied().chain(weightless).collect();
        } else if route.tag.is_some() && serving > 0 {
            // A failed primary cannot give up its tag, and must lose its clients to its successor all the same.
            let has_failed = |target: &Target| {
                let mut failed =
                    selection.endpoints.iter().filter(|it| it.standing == Standing::Unhealthy);
                failed.any(|it| it.address == target.address)
            };
            served.targets = served.targets.iter().copied().filter(|it| !has_failed(it)).collect();
        }

        if !served.endpoints.is_empty() || !served.former.is_empty() {
            planned.served.insert(front, served);
        }
        RouteState::Serving(serving)
    }

    /// The instances to which a front has led, and which still run although they are not selected now.
    fn former_endpoints(&self, front: Front, selected: &[Endpoint]) -> Vec<Endpoint> {
        let Some(before) = self.planned.served.get(&front) else { return Vec::new() };

        let mut dropped = BTreeSet::from_iter(before.targets.iter().map(|target| target.address));
        for endpoint in selected {
            dropped.remove(&endpoint.address);
        }

        before
            .connected()
            .filter(|old| dropped.contains(&old.address))
            .filter_map(|old| port_routes::refresh(&self.view, front.address.port(), old))
            .collect()
    }

    fn add_ports_of_apps(&mut self, planned: &mut Planned, ip: IpAddr) {
        let before = std::mem::take(&mut self.owners);
        let distribution =
            service_ports::distribute(&self.view, &self.table, &before, ip, &self.machine_ports);
        planned.diagnostics.extend(distribution.diagnostics);
        planned.refused_endpoints.extend(distribution.refused_endpoints);

        for (port, given) in distribution.given {
            // The route decides also for the apps of its own service, or they would undo its tag.
            if self.routed.selections().contains_key(&port) {
                continue;
            }

            if !given.endpoints.is_empty() {
                let front = front_at(ip, port);
                planned.served.insert(front, self.serve(front, None, &given.endpoints.into()));
            }
            self.owners.insert(port, given.owner);
        }
    }
}

fn front_at(ip: IpAddr, port: u16) -> Front {
    Front { address: SocketAddr::new(ip, port), protocol: Protocol::Tcp }
}

/// Reports that this machine does not leave a port to its route.
fn refuse(planned: &mut Planned, port: u16, selection: &Selection, denial: &Denial) -> RouteState {
    let route = &selection.stored.route;
    let service = route.service.as_str();

    let mut finding = denial.finding(port).about_service(service);
    finding.detail = format!("app {service}: {}", finding.detail);
    if !selection.endpoints.is_empty() {
        planned.diagnostics.push(finding.clone());
    }

    // Clients then reach the service without a proxy. That cannot follow a tag: the local instance may be a replica.
    if route.tag.is_none() && service_ports::is_held_by(denial, service) {
        return RouteState::Serving(1);
    }

    let refused = selection.endpoints.iter().map(|it| (it.clone(), finding.detail.clone()));
    planned.refused_endpoints.extend(refused);
    RouteState::Refused(denial.reason_without_names(port))
}
