//! The routes of ports, service ports included, with the instances that each of them selects. Pure.
//!
//! A route's group only says which load balancers open the port to the network, so this proxy serves the port regardless.

use crate::endpoints::Endpoint;
use catalog::routes::StoredRoute;
use catalog::{NodeKey, Offer, ServiceKey, ServiceMark, View};
use model::route::Route;
use model::{Folded, Tenant};
use sinks::ports::PortRoutes;
use std::collections::BTreeMap;
use std::sync::Arc;

const TENANT: Tenant = Tenant::DEFAULT;

/// Follows the routes of ports. A new view costs as much as the routes and their changed services.
#[derive(Default)]
pub struct RoutedPorts {
    routes: PortRoutes,
    selections: BTreeMap<u16, Selection>,
}

/// A route that this proxy is to serve, with its instances.
pub struct Selection {
    pub stored: StoredRoute,
    /// By address. A hidden route has none.
    pub endpoints: Arc<[Endpoint]>,
    /// The indexes at which the service was read.
    mark: Option<ServiceMark>,
}

impl RoutedPorts {
    /// Reads what differs from the view before. Returns whether a route or one of its endpoints has changed.
    pub fn follow(&mut self, view: &Arc<View>) -> bool {
        let mut has_changed = self.routes.follow(view);
        let mut before = std::mem::take(&mut self.selections);

        for (&port, stored) in self.routes.by_port() {
            let mark = view.service_mark(&ServiceKey::new(TENANT, &stored.route.service)).ok();

            let selection = match before.remove(&port) {
                Some(known) if known.stored == *stored && known.mark == mark => known,
                known => {
                    let endpoints = select(view, &stored.route, port);
                    has_changed |= known.is_none_or(|known| known.endpoints != endpoints);
                    Selection { stored: stored.clone(), endpoints, mark }
                }
            };
            self.selections.insert(port, selection);
        }

        has_changed
    }

    /// What this proxy is to serve at each port.
    pub fn selections(&self) -> &BTreeMap<u16, Selection> {
        &self.selections
    }
}

fn select(view: &View, route: &Route, port: u16) -> Arc<[Endpoint]> {
    let offers = view.service(&ServiceKey::new(TENANT, &route.service)).unwrap_or_default();
    let selected = offers.iter().filter(|offer| route.selects(offer.instance));

    let mut endpoints: Vec<Endpoint> =
        selected.filter_map(|offer| endpoint(view, route, offer, port)).collect();
    endpoints.sort_by_key(|endpoint| (endpoint.address, endpoint.standing));
    endpoints.dedup_by_key(|endpoint| endpoint.address);
    endpoints.into()
}

fn endpoint(view: &View, route: &Route, offer: &Offer, port: u16) -> Option<Endpoint> {
    let Some(name) = &route.options.target_port else {
        return Endpoint::behind_port(view, offer, port);
    };

    Endpoint::at_named_port(view, offer, offer.instance.named_port(name.as_str())?)
}

/// The present state of an endpoint that a port has led to; `None` if its instance has ended or moved.
pub fn refresh(view: &View, port: u16, old: &Endpoint) -> Option<Endpoint> {
    let key = NodeKey::new(TENANT, &old.instance.node).instance(&old.instance.id);
    let offer = view.offer(TENANT, view.instance(&key).ok()??)?;
    if !Folded::same(offer.instance.service.as_str(), old.instance.service.as_str()) {
        return None;
    }

    // The route may have selected any of the instance's ports at the time.
    let default = Endpoint::behind_port(view, &offer, port);
    let named = offer.instance.ports.iter();
    let named = named.filter_map(|own| Endpoint::at_named_port(view, &offer, own));

    default.into_iter().chain(named).find(|new| new.address == old.address)
}
