//! `GET /v1/rutter/route-effect`: what services and routes lose when some instances go.
//!
//! `drain`, `maint`, `services deregister` and the web UI ask before they act. They go on whatever the answer is, because
//! an operator may have to take a site down.

use api::{ServiceLoss, Withdrawal};
use catalog::acl::{Access, Resource};
use catalog::names::effect::{Consequence, Departure, of_withdrawal};
use catalog::steering::Selector;
use catalog::{IfCached, NodeKey, ServiceKey, View};
use model::{Folded, Instance, Tenant};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::effect::{self, MAX_CONSEQUENCES};
use rutter_http::problem::Problem;
use std::collections::BTreeSet;

/// The parameters `service`, `node`, `id` and `tag` select the instances. One of the first two is needed.
pub async fn effect(call: Call) -> Result<Answer, Problem> {
    let permissions = call.authorizer();
    let may_know_routes =
        permissions.allows_any(Resource::Service, Access::Read) || permissions.operator_read();
    Problem::unless(may_know_routes, "service:read", "")?;

    let given = |name| Folded::new(call.query.given(name).unwrap_or_default());
    let service = given("service");
    let selector = Selector { id: given("id"), node: given("node"), tag: given("tag") };
    if service.is_empty() && selector.node.is_empty() {
        return Err(Problem::bad("Missing service or node"));
    }

    let tenant = permissions.tenant();
    call.evaluate_current(|view| {
        let mut services = BTreeSet::from([service.clone()]);
        if service.is_empty() {
            let node = NodeKey { tenant, node: selector.node.clone() };
            services = view.instances_on(&node)?.iter().map(|row| row.service.fold()).collect();
        }
        services.retain(|service| permissions.service_read(service.as_str()));

        let goes = |instance: &Instance| selector.matches(instance);
        let mut losses = losses(view, tenant, &services, goes)?;
        let omitted_services = losses.len().saturating_sub(MAX_CONSEQUENCES);
        losses.truncate(MAX_CONSEQUENCES);

        let lost = routes_without(view, tenant, services, goes)?;
        let effect = effect::describe(&lost, &permissions, |_| false);
        Ok(Answer::json(&Withdrawal { effect, services: losses, omitted_services }))
    })
    .await
}

/// The services that lose healthy instances, those with the fewest remaining first.
fn losses(
    view: &View,
    tenant: Tenant,
    services: &BTreeSet<Folded>,
    goes: impl Fn(&Instance) -> bool,
) -> IfCached<Vec<ServiceLoss>> {
    let mut losses = Vec::new();

    for service in services {
        let key = ServiceKey { tenant, service: service.clone() };
        let Departure { going, staying } = Departure::of(view, &key, &goes)?;

        if !going.is_empty() {
            losses.push(ServiceLoss {
                service: service.to_string(),
                lost: going.len(),
                remaining: staying.len(),
            });
        }
    }

    losses.sort_by_key(|loss| loss.remaining);
    Ok(losses)
}

/// The routes of these services that lose their last healthy instance if the selected instances go.
pub(crate) fn routes_without(
    view: &View,
    tenant: Tenant,
    services: BTreeSet<Folded>,
    goes: impl Fn(&Instance) -> bool,
) -> IfCached<Vec<Consequence>> {
    let mut lost = Vec::new();

    for service in services {
        lost.extend(of_withdrawal(view, &ServiceKey { tenant, service }, &goes)?);
    }
    Ok(lost)
}
