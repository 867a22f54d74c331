//! Shows how the requests of a route have ended in the last five minutes, for `why`, `route list` and a failed watch.

use crate::output::{columns, escaped};
use api::{Ejection, InstanceTraffic, RequestCounts, RouteTraffic, Traffic};
use client::{Client, Query};
use std::cmp::Reverse;
use std::time::Duration;
use tokio::time::timeout;

/// How long a command waits for the figures.
const LIMIT: Duration = Duration::from_secs(3);

/// The most instances in a table; JSON has all.
const MAX_INSTANCES: usize = 20;

/// The traffic of one route, or the sums of all. It only adds to other output, so any error gives `None`.
pub(crate) async fn fetch(client: &Client, route: Option<&str>) -> Option<Traffic> {
    let query = Query::new().with_some("route", route);
    let response =
        timeout(LIMIT, client.get_typed::<Traffic>("/v1/rutter/route-traffic", &query)).await;

    Some(response.ok()?.ok()?.body)
}

/// Says whose requests are missing.
pub(super) fn gap(traffic: &Traffic) -> Option<String> {
    let nodes = traffic.unanswered.join(", ");

    (!nodes.is_empty())
        .then(|| format!("the traffic lacks the load balancers that have not responded: {nodes}"))
}

/// The cell of a route in the list.
pub(super) fn cell(traffic: &RouteTraffic) -> String {
    let RequestCounts { requests, failed, .. } = traffic.recent;
    let mut text =
        if requests == 1 { "1 request".to_owned() } else { format!("{requests} requests") };

    if failed > 0 {
        text += &format!(", {} failed", share(&traffic.recent));
    }
    if !traffic.instances.is_empty() && traffic.instances.iter().all(|it| it.ejection.is_none()) {
        text += ", some hang";
    }
    match traffic.instances.iter().filter(|instance| instance.ejection.is_some()).count() {
        0 => text,
        ejected => format!("{text}, {ejected} ejected"),
    }
}

/// The figures of one route, with a table of its instances; empty without any.
pub(crate) fn text(traffic: &Traffic) -> String {
    let active = traffic.routes.iter().filter(|route| {
        route.recent.requests > 0
            || route.instances.iter().any(|it| it.ejection.is_some() || it.unanswered > 0)
    });

    let mut parts = Vec::from_iter(active.map(of_route));
    parts.extend(gap(traffic).map(|it| escaped(&it).into_owned()));
    parts.join("\n\n")
}

fn of_route(RouteTraffic { service, recent, instances, .. }: &RouteTraffic) -> String {
    let mut text = format!(
        "In the last 5 minutes, {} has had {} requests, of which {} failed; mean response time {}",
        escaped(service),
        recent.requests,
        failures(recent),
        response_time(recent)
    );
    if instances.is_empty() {
        return text;
    }

    // The instances with a problem must not be among those that are left out.
    let mut instances = Vec::from_iter(instances);
    instances
        .sort_by_key(|instance| Reverse((instance.ejection.is_some(), instance.recent.failed)));

    let head = ["Instance", "Node", "Requests", "Failed", "Time", "Last failure", "State"]
        .map(str::to_owned)
        .to_vec();
    let rows = Vec::from_iter(
        [head].into_iter().chain(instances.iter().take(MAX_INSTANCES).map(|it| row(it))),
    );
    for line in columns(&rows).lines() {
        text += &format!("\n  {line}");
    }

    if instances.len() > MAX_INSTANCES {
        text += &format!("\n  and {} more instances", instances.len() - MAX_INSTANCES);
    }
    text
}

fn row(instance: &InstanceTraffic) -> Vec<String> {
    let or_else =
        |text: &str, fallback: &str| if text.is_empty() { fallback } else { text }.to_owned();
    let state = match instance.ejection {
        Some(Ejection::Failing) => "ejected: fails",
        Some(Ejection::Hanging) => "ejected: hangs",
        None if instance.is_present => "in use",
        None => "not in use",
    };

    vec![
        or_else(&instance.id, "(hidden)"),
        or_else(&instance.node, "(hidden)"),
        instance.recent.requests.to_string(),
        failures(&instance.recent),
        response_time(&instance.recent),
        or_else(&instance.last_failure, "-"),
        match instance.unanswered {
            0 => state.to_owned(),
            count => format!("{state}, {count} unanswered"),
        },
    ]
}

/// Such as `12 (2.0 %: 10 5xx, 2 timeout)`.
fn failures(counts: &RequestCounts) -> String {
    if counts.failed == 0 {
        return "0".to_owned();
    }

    let kinds = Vec::from_iter(
        counts.failures.iter().map(|(kind, count)| format!("{count} {}", escaped(kind))),
    );
    format!("{} ({}: {})", counts.failed, share(counts), kinds.join(", "))
}

fn share(counts: &RequestCounts) -> String {
    match 100.0 * counts.failed as f64 / counts.requests.max(1) as f64 {
        ..0.1 => "<0.1 %".to_owned(),
        percent => format!("{percent:.1} %"),
    }
}

fn response_time(counts: &RequestCounts) -> String {
    match counts.response_millis {
        _ if counts.requests == 0 => "-".to_owned(),
        0 => "<1 ms".to_owned(),
        millis => format!("{millis} ms"),
    }
}
