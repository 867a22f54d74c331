//! `GET /v1/rutter/service-metrics`: the instances of each service by status, and the traffic of its routes, in the text
//! format of Prometheus.
//!
//! They are not among the agent's own metrics, because those are not filtered by what a token may read.

use crate::route_traffic;
use api::ServiceCounts;
use catalog::acl::{Access, Resource};
use catalog::departures::Groups;
use catalog::why::LIVENESS;
use catalog::{Authorizer, Health, IfCached, Interest, NodeKey, View};
use http::StatusCode;
use model::{Folded, Instance, Tenant};
use rutter_core::Consistency;
use rutter_core::traffic::Selection;
use rutter_http::answer::{Answer, Content};
use rutter_http::call::Call;
use rutter_http::problem::{Problem, Stop};
use rutter_http::read::{Body, ReadOutput};
use std::collections::{BTreeMap, HashMap};
use std::fmt::{self, Write};

/// The most services in a response. Each has three to five series.
const MAX_SERVICES: usize = 20_000;

const STATUSES: [&str; 3] = ["passing", "warning", "critical"];

/// Fails without a leader, so that old counts do not pass for current ones.
pub async fn service_metrics(call: Call) -> Result<Answer, Problem> {
    let view = call.access()?.reader.current(Consistency::Default).await?;
    let permissions = call.authorizer();
    call.must_be_known(&permissions)?;

    // Only the load balancers of this datacenter can be asked.
    let mut of_routes = String::new();
    if call.remote.is_none() {
        let survey = route_traffic::readable(&call.context, &permissions, Selection::Sums).await;
        route_traffic::metrics::write(&mut of_routes, survey, &permissions)
            .expect("a string takes any text");
    }

    let evaluate = |view: &View| -> Result<ReadOutput, Stop> {
        view.require(Interest::Registry(permissions.tenant()))?;
        view.require(Interest::ConfigEntries(permissions.tenant()))?;

        let services = count(view, &permissions)?;
        let departed = count_departed(view, &permissions)?;
        let text = render(services, &departed, MAX_SERVICES).expect("a string takes any text");
        Ok(ReadOutput {
            body: Body::Raw((text + &of_routes).into()),
            index: view.index(),
            watches: Vec::new(),
            filtered: false,
        })
    };

    let Body::Raw(text) = call.search(view, || None, evaluate).await?.body else {
        unreachable!("`evaluate` returns raw bytes")
    };
    Ok(Answer::new(
        StatusCode::OK,
        Content::Typed("text/plain; version=0.0.4; charset=utf-8", text),
    ))
}

/// The worst status of the failing checks, by node and instance ID. A node's own checks have the empty ID.
///
/// `View::health` searches three trees for each instance on a node with a failure. That is too slow for a whole
/// registry during an outage.
struct Failures(HashMap<Folded, HashMap<Folded, Health>>);

impl Failures {
    fn of(view: &View, tenant: Tenant) -> IfCached<Failures> {
        let mut failures = Failures(HashMap::new());

        for check in view.failing_checks(tenant)? {
            let of_node = failures.0.entry(check.node.fold()).or_default();
            let worst = of_node.entry(check.instance.fold()).or_insert(Health::Passing);
            *worst = Health::of(check).max(*worst);
        }

        Ok(failures)
    }

    fn health(&self, instance: &Instance) -> Health {
        let Some(of_node) = self.0.get(&instance.node.fold()) else { return Health::Passing };

        let worst = of_node.get(&Folded::default()).max(of_node.get(&instance.id.fold()));
        worst.copied().unwrap_or(Health::Passing)
    }
}

/// Counts the instances that a token may read. A service that states a minimum is listed even without any.
pub(crate) fn count(view: &View, permissions: &Authorizer) -> IfCached<Vec<ServiceCounts>> {
    let tenant = permissions.tenant();
    let failures = Failures::of(view, tenant)?;

    let mut services: Vec<ServiceCounts> = Vec::new();
    for row in view.services(tenant)?.value {
        if !permissions.instance_read(row) {
            continue;
        }

        // The shortcut knows only the checks of the node and of the row itself.
        let is_plain = !row.is_agentless() && !row.is_task();
        let health = if is_plain { failures.health(row) } else { view.health(tenant, row) };

        // The instances of a service follow each other.
        let name = row.service.as_str();
        let known = services.pop_if(|last| Folded::same(&last.name, name));
        let mut service = known.unwrap_or_else(|| without_instances(name));
        match health {
            Health::Passing => service.passing += 1,
            Health::Warning => service.warning += 1,
            Health::Critical => service.critical += 1,
        }
        services.push(service);
    }

    add_minimums(&mut services, view, permissions);
    Ok(services)
}

/// Counts the instances on the failed machines of groups, by service. They stay critical for days, and harm nobody.
fn count_departed(view: &View, permissions: &Authorizer) -> IfCached<BTreeMap<Folded, u64>> {
    let tenant = permissions.tenant();
    let groups = Groups::of(view);
    let mut counts = BTreeMap::new();

    for check in view.failing_checks(tenant)? {
        let has_failed = check.id.as_str() == LIVENESS && Health::of(check) == Health::Critical;
        if !has_failed || groups.member(check.node.as_str()).is_none() {
            continue;
        }

        for instance in view.instances_on(&NodeKey::new(tenant, &check.node))? {
            if permissions.instance_read(instance) {
                *counts.entry(instance.service.fold()).or_default() += 1;
            }
        }
    }

    Ok(counts)
}

fn without_instances(name: &str) -> ServiceCounts {
    ServiceCounts { name: name.to_owned(), ..ServiceCounts::default() }
}

fn add_minimums(services: &mut Vec<ServiceCounts>, view: &View, permissions: &Authorizer) {
    // Such a token sees no instance, which does not mean that there is none.
    if !permissions.allows_any(Resource::Node, Access::Read) {
        return;
    }

    // Without a leader, a client agent counts the instances that it holds even if it lacks the minimums.
    let all = view.all_min_healthy(permissions.tenant()).into_iter().flatten();
    let readable = all.filter(|(name, _)| permissions.service_read(name));
    let mut minimums: BTreeMap<_, _> =
        readable.map(|(name, count)| (Folded::new(name), u64::from(count))).collect();

    for service in services.iter_mut() {
        service.min_healthy = minimums.remove(&Folded::new(&service.name)).unwrap_or_default();
    }
    for (name, min_healthy) in minimums {
        services.push(ServiceCounts { min_healthy, ..without_instances(name.as_str()) });
    }
}

pub(crate) fn label_value(text: &str) -> String {
    text.replace('\\', r"\\").replace('"', r#"\""#).replace('\n', r"\n")
}

fn render(
    mut services: Vec<ServiceCounts>,
    departed: &BTreeMap<Folded, u64>,
    limit: usize,
) -> Result<String, fmt::Error> {
    // Beyond the limit, the services with the fewest healthy instances are kept, because alerts are about those.
    let omitted = services.len().saturating_sub(limit);
    if omitted > 0 {
        services.sort_by_key(|it| (!it.is_below_minimum(), it.passing + it.warning));
        services.truncate(limit);
    }

    let mut text = String::new();
    writeln!(
        text,
        "# HELP rutter_service_instances Instances of a service by the worst status of their checks."
    )?;
    writeln!(text, "# TYPE rutter_service_instances gauge")?;
    for service in &services {
        let name = label_value(&service.name);
        for (status, count) in
            STATUSES.iter().zip([service.passing, service.warning, service.critical])
        {
            writeln!(
                text,
                r#"rutter_service_instances{{service="{name}",status="{status}"}} {count}"#
            )?;
        }
    }

    writeln!(text, "# HELP rutter_service_min_healthy Healthy instances that a service needs.")?;
    writeln!(text, "# TYPE rutter_service_min_healthy gauge")?;
    for service in services.iter().filter(|service| service.min_healthy > 0) {
        let name = label_value(&service.name);
        writeln!(
            text,
            r#"rutter_service_min_healthy{{service="{name}"}} {}"#,
            service.min_healthy
        )?;
    }

    writeln!(
        text,
        "# HELP rutter_service_departed_instances Critical instances on failed machines from reusable invitations."
    )?;
    writeln!(text, "# TYPE rutter_service_departed_instances gauge")?;
    for service in &services {
        if let Some(count) = departed.get(&Folded::new(&service.name)) {
            let name = label_value(&service.name);
            writeln!(text, r#"rutter_service_departed_instances{{service="{name}"}} {count}"#)?;
        }
    }

    writeln!(
        text,
        "# HELP rutter_services_omitted Services that are left out because there are too many."
    )?;
    writeln!(text, "# TYPE rutter_services_omitted gauge")?;
    writeln!(text, "rutter_services_omitted {omitted}")?;

    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_keeps_a_service_that_is_down_and_its_name_stays_text() {
        let services = vec![
            ServiceCounts { passing: 1, ..without_instances("a") },
            ServiceCounts { critical: 2, ..without_instances("b\"\n\\") },
        ];
        let text = render(services, &BTreeMap::new(), 1).unwrap();

        let samples: Vec<&str> = text.lines().filter(|line| !line.starts_with('#')).collect();
        assert_eq!(
            samples[2..],
            [
                r#"rutter_service_instances{service="b\"\n\\",status="critical"} 2"#,
                "rutter_services_omitted 1"
            ]
        );
    }
}
