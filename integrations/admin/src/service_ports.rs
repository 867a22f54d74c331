//! `/v1/rutter/service-ports/SERVICE`: the fixed port at which proxies offer a service.
//!
//! The catalog ensures that no two services reserve one port. The ports of Marathon's apps and of labels are searched here,
//! because that search is too long for the log's thread.

pub mod range;

use super::weights::{steer, writable_service};
use api::{PortProtocol, PortReservation, ServicePort};
use catalog::steering::{Change, MAX_SERVICES, Steering};
use catalog::{Authorizer, IfCached, ServiceKey, View};
use http::StatusCode;
use model::{Folded, Tenant, is_haproxy_label};
use rutter_core::Consistency;
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;
use std::ops::RangeInclusive;

/// The ports that the cluster assigns. Marathon's service ports and the ports of sidecars are below them by default, and the
/// ports of Kubernetes' nodes and of Mesos' tasks are above them.
const ASSIGNED: RangeInclusive<u16> = 22_000..=29_999;

/// How often a request tries again after another server has given its port away.
const ATTEMPTS: usize = 20;

/// Lets one request at a time search the catalog.
#[derive(Default)]
struct SearchTurn(tokio::sync::Mutex<()>);

/// The ports that other services have.
struct UsedPorts {
    /// The service that has each service port.
    owners: BTreeMap<u16, Folded>,
    /// The ports at which instances listen. A proxy on the same machine could not open them.
    of_instances: BTreeSet<i64>,
}

/// `GET`: the port of a service, or without a name those of all services.
pub async fn list(call: Call) -> Result<Answer, Problem> {
    let view = call.here().reader.current(Consistency::Default).await?;
    let permissions = call.authorizer();
    let only = Folded::new(&call.name());

    let render = |view: &View| {
        let mut rows = Vec::new();
        for (service, steering) in view.all_steering(permissions.tenant())? {
            let is_requested = only.is_empty() || *service == only;
            if is_requested && permissions.service_read(service.as_str()) {
                rows.extend(steering.port.map(|port| ServicePort {
                    service: service.to_string(),
                    port: port.get(),
                    protocol: protocol_of(steering),
                }));
            }
        }
        Ok(Answer::json(&rows))
    };
    call.evaluate(view, render).await
}

/// `PUT`: reserves `port`, or a free port for 0. A service that has a port keeps it, but can change its `protocol`.
pub async fn reserve(call: Call) -> Result<Answer, Problem> {
    let service = writable_service(&call)?;
    let given = call.query.first("port").unwrap_or("0");
    let requested: u16 = given
        .parse()
        .map_err(|_| Problem::Bad(format!("the port {given:?} is not a number from 0 to 65535")))?;
    let requested_protocol = call.query.given("protocol").map(parse_protocol).transpose()?;

    let key = ServiceKey::new(Tenant::DEFAULT, &service.as_str().into());
    let allowed = call.context.sinks.as_ref().and_then(|sinks| sinks.service_port_range());
    let turn = call.state(SearchTurn::default);
    let _turn = turn.0.lock().await;

    for _ in 0..ATTEMPTS {
        let view = call.here().reader.current(Consistency::Default).await?;
        let before = call
            .evaluate(view.clone(), |view| Ok(view.steering(&key)?.cloned().unwrap_or_default()))
            .await?;

        let port = match before.port {
            Some(port) if requested == 0 || requested == port.get() => port,
            Some(port) => {
                return Err(conflict(format!(
                    "{service} has the service port {port} already; release that port first"
                )));
            }
            None => {
                let except = key.service.clone();
                let search = tokio::task::spawn_blocking(move || used_ports(&view, &except));
                let Ok(Ok(used)) = search.await else { continue };

                match NonZeroU16::new(requested) {
                    Some(port) => admit(port, &used, allowed.clone(), &call.authorizer())?,
                    None => assign(&used, allowed.clone())?,
                }
            }
        };

        let protocol = requested_protocol.unwrap_or(protocol_of(&before));
        let change = match protocol {
            PortProtocol::Tcp => Change::SetPort(Some(port)),
            PortProtocol::Http => Change::SetHttpPort(port),
        };

        let is_new = before.port.is_none();
        let is_unchanged = !is_new && protocol == protocol_of(&before);
        if is_unchanged || steer(&call, &service, change).await? {
            return Ok(Answer::json(&PortReservation {
                service,
                port: port.get(),
                protocol,
                is_new,
            }));
        }
    }

    Err(conflict(format!(
        "no port could be reserved; at most {MAX_SERVICES} services can have a port or weights"
    )))
}

/// `DELETE`: releases the port.
pub async fn release(call: Call) -> Result<Answer, Problem> {
    let service = writable_service(&call)?;

    Ok(Answer::json(&steer(&call, &service, Change::SetPort(None)).await?))
}

fn parse_protocol(given: &str) -> Result<PortProtocol, Problem> {
    given
        .parse()
        .map_err(|advice| Problem::Bad(format!("the protocol {given:?} is unknown; {advice}")))
}

fn protocol_of(steering: &Steering) -> PortProtocol {
    if steering.is_http { PortProtocol::Http } else { PortProtocol::Tcp }
}

/// Finds a free port. Within the operator's range it prefers [`ASSIGNED`], which other systems leave alone.
fn assign(used: &UsedPorts, allowed: Option<RangeInclusive<u16>>) -> Result<NonZeroU16, Problem> {
    let range = allowed.unwrap_or(ASSIGNED);
    let preferred = ASSIGNED.filter(|port| range.contains(port));

    let mut candidates = preferred.chain(range.clone());
    let free = candidates.find(|port| {
        !used.owners.contains_key(port) && !used.of_instances.contains(&i64::from(*port))
    });

    free.and_then(NonZeroU16::new).ok_or_else(|| {
        conflict(format!(
            "all ports from {} to {} are in use; release a port, or allow more in the servers' block service_ports",
            range.start(),
            range.end()
        ))
    })
}

/// Checks that a service may have the port that it has named.
fn admit(
    port: NonZeroU16,
    used: &UsedPorts,
    allowed: Option<RangeInclusive<u16>>,
    permissions: &Authorizer,
) -> Result<NonZeroU16, Problem> {
    if let Some(range) = allowed.filter(|range| !range.contains(&port.get())) {
        return Err(conflict(format!(
            "the service port {port} is outside the range from {} to {} that the servers' block service_ports allows; \
             with 0, the cluster assigns a free port",
            range.start(),
            range.end()
        )));
    }

    let user = match used.owners.get(&port.get()) {
        None => return Ok(port),
        Some(user) if permissions.service_read(user.as_str()) => format!("the service {user}"),
        Some(_) => "a service that the token may not read".to_owned(),
    };
    Err(conflict(format!(
        "the service port {port} belongs to {user}; with 0, the cluster assigns a free port"
    )))
}

/// The ports of all services and apps except one.
fn used_ports(view: &View, except: &Folded) -> IfCached<UsedPorts> {
    let mut owners = BTreeMap::new();
    let mut of_instances = BTreeSet::new();
    let mut add = |port: u16, service: &str| {
        if !Folded::same(service, except.as_str()) {
            owners.entry(port).or_insert_with(|| Folded::new(service));
        }
    };

    for (service, steering) in view.all_steering(Tenant::DEFAULT)? {
        if let Some(port) = steering.port {
            add(port.get(), service.as_str());
        }
    }

    for row in view.apps(Tenant::DEFAULT)? {
        let labelled = row.labels.iter().filter_map(|(name, value)| port_of_label(name, value));
        for port in row.app.service_ports.iter().copied().chain(labelled) {
            add(port, row.service.as_str());
        }
    }

    for row in view.services(Tenant::DEFAULT)?.value {
        of_instances.insert(row.port);
        of_instances.extend(row.ports.iter().map(|port| port.number));

        let meta = row.meta.iter().flatten().map(|(name, value)| (name.as_str(), value.as_str()));
        let labels = meta.chain(row.tags.iter().filter_map(|tag| tag.split_once('=')));
        for port in labels.filter_map(|(name, value)| port_of_label(name, value)) {
            add(port, row.service.as_str());
        }
    }

    Ok(UsedPorts { owners, of_instances })
}

/// The port in a label such as `HAPROXY_0_PORT`.
fn port_of_label(name: &str, value: &str) -> Option<u16> {
    let (_, last_word) = name.trim().rsplit_once('_')?;
    if !is_haproxy_label(name.trim()) || !last_word.eq_ignore_ascii_case("PORT") {
        return None;
    }

    value.trim().parse().ok()
}

fn conflict(cause: String) -> Problem {
    Problem::Own { status: StatusCode::CONFLICT, code: "PortConflict", text: cause }
}
