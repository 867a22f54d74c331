//! `GET /v1/rutter/ready` and `/v1/rutter/ready/dns`: probes for load balancers and Kubernetes.
//!
//! There are two because the API needs a leader, while DNS must go on without one. A probe cannot carry a secret, so
//! neither needs a token, and their responses name nothing of the catalog.

use catalog::{Interest, ServiceKey};
use http::StatusCode;
use model::Tenant;
use rutter_core::{Absence, NameQuestion};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use std::time::Duration;

/// The service of the servers, which every cluster has.
const SERVICE: &str = "consul";

/// The type of DNS records with IPv4 addresses.
const A: u16 = 1;

/// How long a client agent may take to fetch that service. Probes often time out after a second.
const FETCH_LIMIT: Duration = Duration::from_millis(500);

const INCOMPLETE: &str = "this node has not received the catalog yet";

/// 200 if this node has the catalog and a leader, as a server a vote, and as a new load balancer its certificates;
/// otherwise 503 with the cause.
pub async fn api(call: Call) -> Result<Answer, Problem> {
    let reader = &call.here().reader;
    if reader.leadership().leader.is_none() {
        return Ok(not_ready("this node knows no leader"));
    }
    if !reader.is_complete() {
        return Ok(not_ready(INCOMPLETE));
    }

    // A rolling restart goes on to the next server when this one is ready, and then needs its vote for a majority.
    if call.context.identity.server && !has_vote(&call) {
        return Ok(not_ready("this server has no vote yet"));
    }

    // Only a sink that has started can tell whether it waits for certificates.
    if call.context.sinks.as_ref().is_some_and(|sinks| sinks.are_pending()) {
        return Ok(not_ready("this node has not started its sinks yet"));
    }
    if awaits_certificates(&call) {
        return Ok(not_ready("this new load balancer does not have its certificates yet"));
    }

    Ok(ready())
}

fn awaits_certificates(call: &Call) -> bool {
    let Some(sinks) = &call.context.sinks else { return false };
    let mut running = sinks.reports().into_iter().filter_map(|it| sinks.find(it.kind, &it.name));

    running.any(|sink| sink.awaits_certificates())
}

fn has_vote(call: &Call) -> bool {
    let Some(membership) = call.membership() else { return true };
    if call.here().reader.leadership().is_leader {
        return true;
    }

    let own_id = call.context.identity.node_id.to_string();
    membership.servers().iter().any(|server| server.id == own_id && server.has_vote)
}

/// 200 if this node has the rows and the token with which DNS answers; otherwise 503 with the cause.
pub async fn dns(call: Call) -> Result<Answer, Problem> {
    let reader = &call.here().reader;
    let Some(names) = call.names() else { return Ok(not_ready("this node serves no DNS")) };

    let service = Interest::Service(ServiceKey::new(Tenant::DEFAULT, &SERVICE.into()));
    let view = match reader.hold(service, FETCH_LIMIT).await {
        Ok(view) if reader.is_complete() => view,
        _ => return Ok(not_ready(INCOMPLETE)),
    };

    let name = names.of_service(SERVICE, None).unwrap_or_default();
    let question = NameQuestion {
        name: &name,
        qtype: A,
        edns: None,
        tcp: false,
        passing: false,
        on: None,
        client: None,
    };

    // An empty answer is no fault, because the token may be meant for other services only.
    Ok(match names.explain(&view, &question).and_then(|answer| answer.absence) {
        Some(Absence::UnknownToken) => not_ready("the token of DNS does not exist"),
        Some(Absence::Unreachable) => not_ready(INCOMPLETE),
        _ => ready(),
    })
}

fn ready() -> Answer {
    Answer::text(StatusCode::OK, "ready")
}

fn not_ready(cause: &'static str) -> Answer {
    Answer::text(StatusCode::SERVICE_UNAVAILABLE, cause)
}
