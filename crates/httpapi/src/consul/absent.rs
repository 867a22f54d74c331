//! Endpoints of Consul that this version does not support.
//!
//! Nothing can be stored behind them. So lists are empty and single objects are not found, as in a new Consul
//! cluster. Everything else gets a 501: clients print its text and do not mistake it for a missing object
//! (404), and Go's retrying client repeats all other 5xx. The errors for the mesh are those of a Consul
//! without `connect`.

use super::catalog::empty_list;
use crate::answer::Answer;
use crate::call::Call;
use crate::problem::{Problem, Stop};
use crate::read::{ReadInput, ReadOutput};
use http::header::{ALLOW, HeaderValue};
use lang::quote;
use model::Index;

/// The response to all that is not supported.
pub async fn unsupported(call: Call) -> Result<Answer, Problem> {
    let path = call.request.head.uri.path();
    Err(Problem::Unsupported(format!("{path} is not supported by this version")))
}

/// The response to requests that need the mesh's certificates.
pub async fn no_mesh(_: Call) -> Result<Answer, Problem> {
    Err(Problem::invalid("Connect must be enabled in order to use this endpoint"))
}

/// Lists that are always empty: peerings, prepared queries, intentions, exported services.
pub fn none(_: &ReadInput) -> Result<ReadOutput, Stop> {
    Ok(empty_list(Index(1), Vec::new()))
}

/// `GET /v1/internal/ui/exported-services`: there are no peers.
pub fn exported_to_peer(input: &ReadInput) -> Result<ReadOutput, Stop> {
    match input.call.query.given("peer") {
        Some(_) => none(input),
        None => Err(Problem::invalid("must provide PeerName").into()),
    }
}

/// `GET /v1/query/…`: there are no prepared queries.
pub async fn query(call: Call) -> Result<Answer, Problem> {
    call.access()?;
    Err(Problem::Absent("Query not found".to_owned()))
}

/// `OPTIONS /v1/query/…`, for which Consul returns an object.
pub async fn query_methods(call: Call) -> Result<Answer, Problem> {
    let name = call.name();
    let reads = name.ends_with("/execute") || name.ends_with("/explain");
    let methods = if reads { "OPTIONS,GET" } else { "OPTIONS,GET,PUT,DELETE" };
    let answer = Answer::json(&serde_json::json!({}));
    Ok(answer.with(ALLOW, HeaderValue::from_static(methods)))
}

/// The kinds of configuration entries.
const KINDS: [&str; 19] = [
    "api-gateway",
    "bound-api-gateway",
    "control-plane-request-limit",
    "exported-services",
    "file-system-certificate",
    "http-route",
    "ingress-gateway",
    "inline-certificate",
    "jwt-provider",
    "mesh",
    "proxy-defaults",
    "sameness-group",
    "service-defaults",
    "service-intentions",
    "service-resolver",
    "service-router",
    "service-splitter",
    "tcp-route",
    "terminating-gateway",
];

/// `GET /v1/config/:kind` and `:kind/:name`: there are no configuration entries.
pub fn config(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let name = input.call.name();
    let (kind, entry) = match name.split_once('/') {
        Some((kind, entry)) => (kind, Some(entry)),
        None => (name.as_str(), None),
    };
    if !kind.is_empty() && !KINDS.contains(&kind) {
        return Err(Problem::invalid(format!("invalid config entry kind: {kind}")).into());
    }
    match entry {
        None => none(input),
        Some(entry) => {
            let (kind, entry) = (quote(kind), quote(entry));
            let text = format!("Config entry not found for {kind} / {entry}");
            Err(Problem::Absent(text).into())
        }
    }
}
