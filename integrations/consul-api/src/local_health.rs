//! `/v1/agent/health/service/`: the health of this node's own instances.
//!
//! Load balancers and systemd units evaluate only the status: 200, 429 or 503, or 404 if it is not registered
//! here. Source: Consul, "Service HTTP API", local service health; recorded answers.

use super::types::{AgentService, LocalCheck};
use super::{local_rows, permissions};
use catalog::assessment::NodeDependence;
use catalog::assessment::{CheckRole, is_maintenance_for_consul};
use http::header::{ACCEPT, HeaderName, HeaderValue};
use http::{HeaderMap, StatusCode};
use model::{Check, Instance, InstanceId, Owner, Status, Tenant};
use rutter_http::answer::{Answer, Content, json};
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use serde::Serialize;

/// The combined status of the checks of an instance and its node; the worst is the greatest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Aggregate {
    Passing,
    Warning,
    Critical,
    Maintenance,
}

impl Aggregate {
    fn of(checks: &[Check]) -> Aggregate {
        let each = checks.iter().map(|check| match check.status {
            _ if is_maintenance_for_consul(check) => Aggregate::Maintenance,
            Status::Passing => Aggregate::Passing,
            Status::Warning => Aggregate::Warning,
            Status::Critical | Status::Other(_) => Aggregate::Critical,
        });
        each.max().unwrap_or(Aggregate::Passing)
    }

    fn word(self) -> &'static str {
        match self {
            Aggregate::Passing => "passing",
            Aggregate::Warning => "warning",
            Aggregate::Critical => "critical",
            Aggregate::Maintenance => "maintenance",
        }
    }

    fn code(self) -> StatusCode {
        match self {
            Aggregate::Passing => StatusCode::OK,
            Aggregate::Warning => StatusCode::TOO_MANY_REQUESTS,
            Aggregate::Critical | Aggregate::Maintenance => StatusCode::SERVICE_UNAVAILABLE,
        }
    }
}

/// An instance with the checks that apply to it.
struct InstanceHealth {
    instance: Instance,
    checks: Vec<Check>,
    aggregate: Aggregate,
}

impl InstanceHealth {
    fn of(call: &Call, instance: Instance) -> InstanceHealth {
        let registrar = &call.context.registrar;
        let mut checks = registrar.checks_of(&InstanceId::default());
        checks.extend(local_rows::checks_of(call, &instance.id));

        for order in orders_in_catalog(call, &instance) {
            checks.retain(|check| check.id.fold() != order.id.fold());
            checks.push(order);
        }

        if instance.is_agentless() {
            checks.retain(|check| {
                !check.instance.is_empty() || NodeDependence::Independent.includes(check)
            });
        }

        let aggregate = Aggregate::of(&checks);
        InstanceHealth { instance, checks, aggregate }
    }

    fn shape<'s>(&'s self, call: &'s Call) -> Shape<'s> {
        let datacenter = &call.context.identity.datacenter;
        Shape {
            aggregated_status: self.aggregate.word(),
            service: Some(AgentService { instance: &self.instance, datacenter, hash: None }),
            checks: Some(self.checks.iter().map(LocalCheck).collect()),
        }
    }
}

/// The drain and the maintenance of an instance that operators have written to the catalog and not to this agent.
///
/// It reads only cached rows, because a load balancer's probe must not wait for servers.
fn orders_in_catalog(call: &Call, instance: &Instance) -> Vec<Check> {
    let view = call.here().reader.view();
    let node = local_rows::node(call);
    let key = node.instance(&instance.id);

    let maintenance = view.node_checks(&node).chain(view.instance_checks(&key)).filter(|row| {
        row.owner == Owner::http()
            && matches!(CheckRole::of(row), CheckRole::NodeMaintenance | CheckRole::Maintenance)
    });
    let drain = view.draining(Tenant::DEFAULT, instance);

    maintenance.chain(drain).map(|row| row.claim.clone()).collect()
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Shape<'s> {
    aggregated_status: &'static str,
    service: Option<AgentService<'s>>,
    checks: Option<Vec<LocalCheck<'s>>>,
}

/// `GET id/:id`.
pub async fn by_id(call: Call) -> Result<Answer, Problem> {
    let id = call.name();
    if id.is_empty() {
        return Err(Problem::invalid("Missing serviceID"));
    }
    let Some(instance) = permissions::instance_to_read(&call, &id)? else {
        let absent = Shape { aggregated_status: "critical", service: None, checks: None };
        let reason = format!("ServiceId {id} not found");
        return Ok(answer(&call, StatusCode::NOT_FOUND, &reason, &absent));
    };
    let health = InstanceHealth::of(&call, instance);
    let is = health.aggregate;
    Ok(answer(&call, is.code(), is.word(), &health.shape(&call)))
}

/// `GET name/:name`: the instances of a service. The worst one determines the status.
pub async fn by_name(call: Call) -> Result<Answer, Problem> {
    let name = call.name();
    if name.is_empty() {
        return Err(Problem::invalid("Missing service Name"));
    }
    Problem::unless(call.authorizer().service_read(&name), "service:read", &name)?;
    let instances = local_rows::instances(&call, Some(&name)).into_iter();
    let all_health: Vec<InstanceHealth> =
        instances.map(|is| InstanceHealth::of(&call, is)).collect();
    let Some(worst) = all_health.iter().map(|health| health.aggregate).max() else {
        let none: [Shape<'_>; 0] = [];
        let reason = format!("ServiceName {name} Not Found");
        return Ok(answer(&call, StatusCode::NOT_FOUND, &reason, &none[..]));
    };
    let shapes: Vec<Shape<'_>> = all_health.iter().map(|health| health.shape(&call)).collect();
    Ok(answer(&call, worst.code(), worst.word(), &shapes))
}

/// The reason as text if the client requests text, otherwise the JSON. A header has the reason in both cases.
fn answer<T: Serialize + ?Sized>(call: &Call, code: StatusCode, reason: &str, shape: &T) -> Answer {
    let content = match wants_text(call.query.given("format"), &call.request.head.headers) {
        true => Content::Typed("text/plain", reason.to_owned().into()),
        false => Content::Json(json(shape)),
    };
    let answer = Answer::new(code, content);
    // An id may contain characters that a header cannot.
    match HeaderValue::from_str(reason) {
        Ok(reason) => answer.with(HeaderName::from_static("x-consul-reason"), reason),
        Err(_) => answer,
    }
}

fn wants_text(format: Option<&str>, headers: &HeaderMap) -> bool {
    let accept = headers.get(ACCEPT).and_then(|accept| accept.to_str().ok());
    accept.is_some_and(|accept| accept.starts_with("text/plain")) || format == Some("text")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(checks: &[(&str, Status)], word: &str, code: u16) {
        let check = |(id, status): &(&str, Status)| Check {
            id: (*id).into(),
            status: status.clone(),
            ..Check::default()
        };
        let is = Aggregate::of(&checks.iter().map(check).collect::<Vec<_>>());
        assert_eq!((is.word(), is.code().as_u16()), (word, code), "{checks:?}");
    }

    #[test]
    fn the_worst_check_counts_and_maintenance_before_all() {
        use Status::{Critical, Other, Passing, Warning};
        check(&[], "passing", 200);
        check(&[("a", Passing)], "passing", 200);
        check(&[("a", Passing), ("b", Warning)], "warning", 429);
        check(&[("a", Critical), ("b", Warning)], "critical", 503);
        check(&[("a", Other(Box::new("odd".into())))], "critical", 503);
        check(&[("a", Critical), ("_node_maintenance", Critical)], "maintenance", 503);
        check(&[("_service_maintenance:web", Critical), ("a", Passing)], "maintenance", 503);
        check(&[("_node_maintenance_of_mine", Passing)], "passing", 200);
    }
}
