//! `GET /v1/rutter/entry-points/SERVICE`: every name and port under which clients reach a service.
//!
//! This module knows no protocol. It gives the instances that the token may read to DNS and to the integrations, which add
//! their own entry points.

use crate::response::of_view;
use api::{EntryPoint, EntryPointList};
use catalog::routes::StoredRoute;
use catalog::{Interest, ServiceKey};
use consul_api::catalog::may_read;
use model::ServiceName;
use rutter_core::{EntryKind, EntryPoints};
use rutter_http::problem::{Problem, Stop};
use rutter_http::read::{ReadInput, ReadOutput};

/// Lists the entry points of a service. A service without instances has none.
pub fn entry_points(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let ReadInput { call, view, .. } = input;
    let name = call.name();
    if name.is_empty() {
        return Err(Problem::bad("Missing service name").into());
    }
    Problem::unless(input.auth.service_read(&name), "service:read", &name)?;

    // A client agent gets the addresses of virtual IPs with the registry. Without a server, it lists what it has cached.
    if call.here().reader.contact().has_leader {
        view.require(Interest::Registry(input.tenant()))?;
    }
    let service = ServiceKey::new(input.tenant(), &ServiceName::new(name.as_str()));
    let mut offers = view.service(&service)?;
    offers.retain(|offer| may_read(input, offer));

    let mut found = EntryPoints::default();
    if let Some(names) = call.names() {
        names.add_entry_points(view, &offers, &mut found);
    }
    for integration in integration::all() {
        (integration.add_entry_points)(view, &offers, &mut found);
    }
    if !offers.is_empty() {
        // The other entry points are still worth listing at a client agent that cannot fetch the routes.
        let routes = view.routes_of_service(&service).unwrap_or_default();
        add_routes(&routes, &mut found);

        let datacenter = call.remote.as_ref().map(|remote| remote.name.as_str());
        for protocol in call.context.subscribers.iter() {
            protocol.add_entry_points(&service, datacenter, &mut found);
        }
    }

    Ok(of_view(input, &response(&found)))
}

/// The proxies list the plain service port themselves.
fn add_routes(routes: &[StoredRoute], found: &mut EntryPoints) {
    for StoredRoute { route, .. } in routes.iter().filter(|stored| !stored.is_service_port) {
        let note = match &route.tag {
            Some(tag) => format!("route to the tag {tag}"),
            None => "route".to_owned(),
        };

        match route.name.port() {
            Some(port) => found.add(EntryKind::ServicePort, port.to_string(), &note),
            None => found.add(EntryKind::VirtualHost, route.name.to_string(), &note),
        }
    }
}

fn response(found: &EntryPoints) -> EntryPointList {
    let rows = found.iter().map(|(entry, ports)| EntryPoint {
        kind: api_kind(entry.kind),
        address: entry.address.clone(),
        ports: ports.iter().copied().collect(),
        note: entry.note.clone(),
    });

    EntryPointList { rows: rows.collect(), is_truncated: found.is_truncated() }
}

fn api_kind(kind: EntryKind) -> api::EntryKind {
    match kind {
        EntryKind::Dns => api::EntryKind::Dns,
        EntryKind::ServicePort => api::EntryKind::ServicePort,
        EntryKind::VirtualIp => api::EntryKind::VirtualIp,
        EntryKind::VirtualHost => api::EntryKind::VirtualHost,
        EntryKind::Xds => api::EntryKind::Xds,
    }
}
