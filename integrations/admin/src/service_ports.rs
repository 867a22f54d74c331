//! `/v1/rutter/service-ports/SERVICE`: the fixed port at which proxies offer a service.
//!
//! This is the older view of the routes of ports. It is by service, assigns free ports, and never takes a port from another
//! service. The writes are those of `routes`.

pub mod range;

use super::routes::rights;
use super::weights::{steer, writable_service};
use api::{PortProtocol, PortReservation, ServicePort};
use catalog::routes::{Change, StoredRoute};
use catalog::steering::{self, MAX_SERVICES};
use catalog::{Authorizer, IfCached, ServiceKey, View};
use http::StatusCode;
use model::route::{Route, RouteName};
use model::{Folded, Index, Tenant};
use rutter_core::Consistency;
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use std::collections::BTreeSet;
use std::num::NonZeroU16;
use std::ops::RangeInclusive;
use std::sync::Arc;
use tokio::sync::{Mutex, OwnedMutexGuard};

/// The ports that the cluster assigns. Marathon's service ports and the ports of sidecars are below them by default, and the
/// ports of Kubernetes' nodes and of Mesos' tasks are above them.
const ASSIGNED: RangeInclusive<u16> = 22_000..=29_999;

/// How often a request tries again after another writer has changed what it has read.
pub(crate) const ATTEMPTS: usize = 20;

/// Lets one request at a time choose a port.
#[derive(Default)]
struct Turn(Arc<Mutex<()>>);

/// Waits until no other request to this server chooses a port.
pub(crate) async fn take_turn(call: &Call) -> OwnedMutexGuard<()> {
    Arc::clone(&call.state(Turn::default).0).lock_owned().await
}

/// `GET`: the ports of a service, or without a name those of all services.
pub async fn list(call: Call) -> Result<Answer, Problem> {
    let permissions = call.authorizer();
    let tenant = permissions.tenant();
    let name = call.name();

    let render = |view: &View| {
        let routes = if name.is_empty() {
            view.routes(tenant)?
        } else {
            view.routes_of_service(&ServiceKey::new(tenant, &name.as_str().into()))?
        };

        let mut rows = Vec::new();
        for StoredRoute { route, .. } in ports_among(routes) {
            if !route.is_hidden() && permissions.service_read(route.service.as_str()) {
                rows.extend(route.name.port().map(|port| ServicePort {
                    service: route.service.fold().to_string(),
                    port: port.get(),
                    protocol: protocol_of(&route),
                }));
            }
        }
        Ok(Answer::json(&rows))
    };
    call.evaluate_current(render).await
}

/// The routes of ports, by service. The first of each service is the one that counts as its service port.
fn ports_among(mut routes: Vec<StoredRoute>) -> Vec<StoredRoute> {
    routes.retain(|stored| stored.route.name.port().is_some());
    routes.sort_by_cached_key(|stored| (stored.route.service.fold(), !stored.is_service_port));
    routes
}

/// `PUT`: reserves `port`, or a free port for 0. A service that has the port keeps it with its tag and options, but can
/// change its `protocol`.
pub async fn reserve(call: Call) -> Result<Answer, Problem> {
    let service = writable_service(&call)?;
    let given = call.query.first("port").unwrap_or("0");
    let requested: u16 = given
        .parse()
        .map_err(|_| Problem::Bad(format!("the port {given:?} is not a number from 0 to 65535")))?;
    let requested = NonZeroU16::new(requested);
    let requested_protocol = call.query.given("protocol").map(parse_protocol).transpose()?;

    let key = ServiceKey::new(Tenant::DEFAULT, &service.as_str().into());
    let _turn = take_turn(&call).await;

    for _ in 0..ATTEMPTS {
        let view = call.here().reader.current(Consistency::Default).await?;
        let own = call.evaluate(view.clone(), |view| Ok(view.routes_of_service(&key)?)).await?;
        let before = held_route(&service, ports_among(own), requested)?;

        let port = match (before.as_ref().and_then(|it| it.route.name.port()), requested) {
            (Some(held), _) => held,
            (None, Some(port)) => admit(&call, &view, &key.service, port)?,
            (None, None) => {
                let view = view.clone();
                let allowed = allowed_ports(&call);
                let search = tokio::task::spawn_blocking(move || assign(&view, allowed));
                let Ok(found) = search.await else { continue };
                found?
            }
        };

        let name = RouteName::Port(port);
        let mut route = match &before {
            Some(before) => before.route.clone(),
            None => Route::new(name.clone(), service.as_str().into()),
        };
        let protocol = requested_protocol.unwrap_or(protocol_of(&route));
        route.options.is_http = protocol == PortProtocol::Http;

        let is_new = before.is_none();
        if before.as_ref().is_none_or(|before| before.route != route) {
            let unchanged = before.map_or(Index(0), |before| before.modified);
            let command =
                rights::command(&call, &view, &name, Change::Set(route, Some(unchanged)))?;
            if !call.write(call.here(), &call.authorizer(), vec![command], "").await? {
                continue;
            }
        }
        return Ok(Answer::json(&PortReservation { service, port: port.get(), protocol, is_new }));
    }

    Err(conflict(format!(
        "no port could be reserved; at most {MAX_SERVICES} services can have a port or weights"
    )))
}

/// The route among those of a service that a reservation means; `None` if it needs a new one.
fn held_route(
    service: &str,
    own: Vec<StoredRoute>,
    requested: Option<NonZeroU16>,
) -> Result<Option<StoredRoute>, Problem> {
    let is_meant = |it: &&StoredRoute| requested.is_none() || it.route.name.port() == requested;
    if let Some(held) = own.iter().find(is_meant) {
        return Ok(Some(held.clone()));
    }

    match own.iter().find(|it| it.is_service_port).and_then(|it| it.route.name.port()) {
        Some(port) => Err(conflict(format!(
            "{service} has the service port {port} already; release that port first"
        ))),
        None => Ok(None),
    }
}

/// `DELETE`: releases the plain service port.
pub async fn release(call: Call) -> Result<Answer, Problem> {
    let service = writable_service(&call)?;
    let key = ServiceKey::new(Tenant::DEFAULT, &service.as_str().into());
    let own = call.evaluate_current(|view| Ok(view.routes_of_service(&key)?)).await?;

    // A repeated request must not remove one port after another, so any other route has to be named.
    if let Some(first) = ports_among(own).first().filter(|first| !first.is_service_port) {
        let name = &first.route.name;
        return Err(conflict(format!(
            "{service} has the route {name} in place of a service port; remove it with `rutter route remove {name}`"
        )));
    }

    Ok(Answer::json(&steer(&call, &service, steering::Change::SetPort(None)).await?))
}

fn parse_protocol(given: &str) -> Result<PortProtocol, Problem> {
    given
        .parse()
        .map_err(|advice| Problem::Bad(format!("the protocol {given:?} is unknown; {advice}")))
}

fn protocol_of(route: &Route) -> PortProtocol {
    if route.options.is_http { PortProtocol::Http } else { PortProtocol::Tcp }
}

fn allowed_ports(call: &Call) -> Option<RangeInclusive<u16>> {
    call.context.sinks.as_ref()?.service_port_range()
}

/// Checks that the operator allows proxies to open a port.
pub(crate) fn check_range(call: &Call, port: NonZeroU16) -> Result<(), Problem> {
    match allowed_ports(call) {
        Some(range) if !range.contains(&port.get()) => Err(conflict(format!(
            "the service port {port} is outside the range from {} to {} that the servers' block service_ports allows; \
             with 0, `rutter services port` assigns a free port",
            range.start(),
            range.end()
        ))),
        _ => Ok(()),
    }
}

/// Finds a free port. Within the operator's range it prefers [`ASSIGNED`], which other systems leave alone.
fn assign(view: &View, allowed: Option<RangeInclusive<u16>>) -> Result<NonZeroU16, Problem> {
    let range = allowed.unwrap_or(ASSIGNED);
    let preferred = ASSIGNED.filter(|port| range.contains(port));
    let used = used_ports(view)?;

    let mut candidates = preferred.chain(range.clone());
    let free = candidates.find(|port| !used.contains(&i64::from(*port)));

    free.and_then(NonZeroU16::new).ok_or_else(|| {
        conflict(format!(
            "all ports from {} to {} are in use; release a port, or allow more in the servers' block service_ports",
            range.start(),
            range.end()
        ))
    })
}

/// The ports of routes and labels, and those at which instances listen, which a proxy on the same machine could not open.
fn used_ports(view: &View) -> IfCached<BTreeSet<i64>> {
    let routes = view.routes(Tenant::DEFAULT)?.into_iter().map(|stored| stored.route.name);
    let names = routes.chain(view.recently_labelled_names(Tenant::DEFAULT)?);
    let mut used = BTreeSet::from_iter(names.filter_map(|name| Some(name.port()?.get().into())));

    for row in view.services(Tenant::DEFAULT)?.value {
        used.insert(row.port);
        used.extend(row.ports.iter().map(|port| port.number));
    }
    Ok(used)
}

/// Checks that a service may have the port that it has named.
fn admit(
    call: &Call,
    view: &View,
    service: &Folded,
    port: NonZeroU16,
) -> Result<NonZeroU16, Problem> {
    check_range(call, port)?;

    let name = RouteName::Port(port);
    let routed = view.route(Tenant::DEFAULT, &name)?.map(|stored| stored.route.service.fold());
    let mut users = routed.into_iter().chain(view.labelled(Tenant::DEFAULT, &name)?);

    match users.find(|user| user != service) {
        None => Ok(port),
        Some(user) => Err(conflict(format!(
            "the service port {port} belongs to {}; with 0, the cluster assigns a free port",
            describe_user(&user, &call.authorizer())
        ))),
    }
}

fn describe_user(service: &Folded, permissions: &Authorizer) -> String {
    if permissions.service_read(service.as_str()) {
        format!("the service {service}")
    } else {
        "a service that the token may not read".to_owned()
    }
}

fn conflict(cause: String) -> Problem {
    Problem::Own { status: StatusCode::CONFLICT, code: "PortConflict", text: cause }
}
