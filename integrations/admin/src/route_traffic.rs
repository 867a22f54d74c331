//! `GET /v1/rutter/route-traffic`: how the requests of routes have ended in the last minutes (decision 0106).
//!
//! Any agent asks the load balancers directly, so this works without servers. `metrics` has the same for Prometheus.

pub(crate) mod metrics;

use crate::proxies::shown_name;
use crate::routes::parse;
use catalog::acl::{Access, Resource};
use catalog::{Authorizer, View};
use rutter_core::traffic::{
    Counts, Ejection, FailureKind, InstanceTraffic, RouteTraffic, Selection, Survey,
};
use rutter_http::Context;
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;

/// The sums of all routes, or the details of the one in the parameter `route`.
pub async fn traffic(call: Call) -> Result<Answer, Problem> {
    let permissions = call.authorizer();
    call.must_be_known(&permissions)?;

    let name = call.query.given("route").map(parse).transpose()?;
    let has_details = name.is_some();
    let selection = name.map_or(Selection::Sums, |name| Selection::Named(vec![name]));
    let survey = readable(&call.context, &permissions, selection).await;

    let unanswered =
        survey.unanswered.iter().map(|node| shown_name(&permissions, node).to_owned()).collect();
    let view = call.here().reader.view();

    let routes = survey.summed().into_iter().map(
        |RouteTraffic { route, service, all, instances, .. }| api::RouteTraffic {
            route: route.to_string(),
            service: service.to_string(),
            recent: describe(&all.recent()),
            periods: if has_details {
                all.periods.iter().map(describe).collect()
            } else {
                Vec::new()
            },
            instances: instances
                .iter()
                .map(|it| describe_instance(it, &view, &permissions))
                .collect(),
        },
    );
    Ok(Answer::json(&api::Traffic { routes: routes.collect(), unanswered }))
}

/// Asks the load balancers, and keeps the services that the token may read.
pub(crate) async fn readable(
    context: &Context,
    permissions: &Authorizer,
    selection: Selection,
) -> Survey {
    // An anonymous request must not cause work on other machines.
    if !permissions.allows_any(Resource::Service, Access::Read) {
        return Survey::default();
    }
    let mut survey = survey(context, selection).await;

    for host in &mut survey.hosts {
        host.routes.retain(|traffic| permissions.service_read(traffic.service.as_str()));
    }
    survey
}

/// The same for all services.
pub(crate) async fn survey(context: &Context, selection: Selection) -> Survey {
    match context.lifecycle.proxies() {
        Some(proxies) => Survey::take(&*proxies, selection).await,
        None => Survey::default(),
    }
}

fn describe(counts: &Counts) -> api::RequestCounts {
    let by_kind = FailureKind::ALL.into_iter().filter(|kind| counts.failed_by(*kind) > 0);

    api::RequestCounts {
        requests: counts.tally().requests,
        failed: counts.failed(),
        failures: by_kind.map(|kind| (kind.word().to_owned(), counts.failed_by(kind))).collect(),
        response_millis: counts.response_time().as_millis() as u64,
    }
}

fn describe_instance(
    traffic: &InstanceTraffic,
    view: &View,
    permissions: &Authorizer,
) -> api::InstanceTraffic {
    let key = &traffic.key;
    let mut shown = api::InstanceTraffic {
        recent: describe(&traffic.recent),
        last_failure: traffic.last_failure.map(|failure| failure.to_string()).unwrap_or_default(),
        is_present: traffic.is_present,
        unanswered: if traffic.is_silent() { traffic.unanswered } else { 0 },
        ejection: traffic.ejection.map(|ejection| match ejection {
            Ejection::Failing => api::Ejection::Failing,
            Ejection::Hanging => api::Ejection::Hanging,
        }),
        ..api::InstanceTraffic::default()
    };

    if permissions.node_read(key.node.as_str()) {
        // A key is in lower case.
        let row = view.instance(key).ok().flatten();
        shown.id = row.map_or(key.id.to_string(), |row| row.id.to_string());
        shown.node = row.map_or(key.node.to_string(), |row| row.node.to_string());
    }
    shown
}
