//! Service ports: the one plain route to a port that a service's instances carry in `steered`, and that its labels configure.
//!
//! Release 0.3 stores them with the settings of the service, and its proxies look for them there. So the leader moves them
//! into the table of routes only when no such node is left.

use super::{Change, Request, StoredRoute};
use crate::state::{State, Tx};
use crate::steering::{self, Steer, Steering};
use crate::{Reply, ServiceKey, View};
use model::route::{Options, Route, RouteName};
use model::{Index, Row, Tenant};
use std::num::NonZeroU16;

impl View {
    /// Whether a service port waits for [`Change::MoveServicePorts`].
    pub fn has_unmoved_service_ports(&self) -> bool {
        let state = self.state();

        !state.has_moved_service_ports() && state.steering.values().any(|row| row.port.is_some())
    }
}

impl StoredRoute {
    pub(crate) fn of_steering(key: &ServiceKey, row: &Row<Steering>) -> Option<StoredRoute> {
        let route = plain_route(key, row.port?, row.is_http);

        Some(StoredRoute { route, modified: row.modified, is_service_port: true, watch: None })
    }
}

impl State {
    pub(crate) fn has_moved_service_ports(&self) -> bool {
        self.tables.service_ports > Index(0)
    }

    /// The row of a service's port.
    pub(crate) fn moved_service_port(&self, key: &ServiceKey) -> Option<&Route> {
        self.routes.ports_of_service(key).find(|route| route.is_service_port)
    }

    pub(crate) fn unmoved_service_port(&self, key: &ServiceKey) -> Option<StoredRoute> {
        StoredRoute::of_steering(key, self.steering.get(key)?)
    }

    pub(super) fn unmoved_service_ports(
        &self,
        tenant: Tenant,
    ) -> impl Iterator<Item = StoredRoute> {
        let settings = (!self.has_moved_service_ports()).then_some(&self.steering);
        let own = settings.into_iter().flatten().filter(move |(key, _)| key.tenant == tenant);

        own.filter_map(|(key, row)| StoredRoute::of_steering(key, row))
    }

    /// The command for a request that sets or releases a service port.
    pub(crate) fn as_service_port(&self, tenant: Tenant, request: &Request) -> Option<Steer> {
        match &request.change {
            Change::Set(route, _) => {
                let port = route.name.port()?;
                let plain = Options { is_http: route.options.is_http, ..Options::default() };
                if route.tag.is_some() || route.options != plain {
                    return None;
                }

                // A service has one such port, which cannot take the place of another route.
                let key = ServiceKey::new(tenant, &route.service);
                let moved = self.moved_service_port(&key).and_then(|own| own.name.port());
                let fits = match moved.or_else(|| self.steering.get(&key)?.port) {
                    Some(own) => own == port,
                    None => self.is_free(tenant, &route.name),
                };
                let change = if plain.is_http {
                    steering::Change::SetHttpPort(port)
                } else {
                    steering::Change::SetPort(Some(port))
                };
                fits.then(|| Steer { service: route.service.clone(), change })
            }
            // That command needs the right to the service, which an operator may lack.
            Change::Remove(name) if !request.rights.is_operator => {
                let stored = self.route(tenant, name).filter(|stored| stored.is_service_port)?;
                let change = steering::Change::SetPort(None);
                Some(Steer { service: stored.route.service, change })
            }
            _ => None,
        }
    }
}

impl Tx<'_> {
    /// See [`Change::MoveServicePorts`]. No instance changes, and no limit applies, because no port is new.
    pub(crate) fn move_service_ports(&mut self) {
        let ports = Vec::from_iter(self.state.unmoved_service_ports(self.tenant));

        for StoredRoute { route, .. } in ports {
            self.forget_unmoved_port(&ServiceKey::new(self.tenant, &route.service));
            self.write_route(route.name.clone(), Some(Route { is_service_port: true, ..route }));
        }

        if !self.state.has_moved_service_ports() {
            self.state.tables.service_ports = self.index;
            self.routes_changed();
        }
    }

    /// Sets or releases a service port in the table of routes. The port has no other route.
    pub(crate) fn set_service_port(
        &mut self,
        key: &ServiceKey,
        port: Option<NonZeroU16>,
        is_http: bool,
    ) -> Reply {
        let old = self.state.moved_service_port(key).cloned();
        let new =
            port.map(|port| Route { is_service_port: true, ..plain_route(key, port, is_http) });

        if new == old {
            return Reply::Done;
        }
        let has_room = |route| self.state.routes.has_room_for(self.tenant, route);
        if old.is_none() && !new.as_ref().is_some_and(has_room) {
            return Reply::ConditionFailed;
        }

        if let Some(old) = old.filter(|old| old.name.port() != port) {
            self.write_route(old.name, None);
        }
        if let Some(new) = new {
            self.write_route(new.name.clone(), Some(new));
        }

        let settings = self.state.steering.get(key).map(|row| row.claim.clone());
        self.steer_instances(key, &settings.unwrap_or_default());
        Reply::Done
    }
}

fn plain_route(key: &ServiceKey, port: NonZeroU16, is_http: bool) -> Route {
    let mut route = Route::new(RouteName::Port(port), key.service.as_str().into());

    route.options.is_http = is_http;
    route
}
