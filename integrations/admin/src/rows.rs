//! `GET /v1/rutter/rows?interest=HEX&interest=…`: rows of the catalog, in the format in which a client agent gets them.
//!
//! `rutter template` renders from them, so that a template reads the environment and the files of its caller, and never
//! those of the agent. The rows are filtered, so it also names its reads with `require=HEX`, to learn whether one is denied.

use catalog::acl::{Access, Resource};
use catalog::format::{decode_interest, encode_changes};
use catalog::{Authorizer, Interest, Interests, Position, View};
use http::{HeaderName, HeaderValue, StatusCode};
use rutter_core::Consistency;
use rutter_http::answer::{Answer, Content};
use rutter_http::blocked::{Data, reject_if};
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use std::time::Duration;

/// How long a client agent waits for rows that it does not hold.
const FETCH_LIMIT: Duration = Duration::from_secs(10);

/// Returns the rows of the interests, all at one index. With `identity` it returns only the headers, and needs no leader.
pub async fn rows(call: Call) -> Result<Answer, Problem> {
    call.requested_datacenter()?;
    let permissions = call.authorizer();
    let reads = |resource| permissions.allows_any(resource, Access::Read);
    Problem::unless(
        reads(Resource::Service) || reads(Resource::Node) || reads(Resource::Key),
        "service:read",
        "",
    )?;

    for required in call.query.all("require") {
        if let Some(missing) = permissions.lacks_for(&interest(required)?) {
            return Err(missing.into());
        }
    }

    if call.query.has("identity") {
        return Ok(with_identity(&call, Answer::empty()));
    }

    let requested = requested(&call)?;
    for one in &requested {
        must_read(&call, &permissions, one)?;
    }
    let reader = &call.here().reader;
    let mut view = reader.current(Consistency::Default).await.map_err(Problem::Read)?;
    let missing =
        |view: &View| requested.iter().find(|one| view.require((*one).clone()).is_err()).cloned();
    // A sweep may hide what was fetched before.
    for _ in 0..=2 * requested.len() {
        let Some(one) = missing(&view) else { break };
        view = reader.hold(one, FETCH_LIMIT).await.map_err(Problem::Read)?;
    }
    if let Some(one) = missing(&view) {
        return Err(Problem::Read(rutter_core::ReadError::NotCached(one)));
    }
    let changes = move || {
        view.visible_to(&permissions).changes(
            Position::default(),
            None,
            &Interests::default(),
            &requested,
        )
    };
    let bytes = tokio::task::spawn_blocking(move || encode_changes(&changes())).await;
    let bytes = bytes.map_err(|_| Problem::Read(rutter_core::ReadError::Stopped))?;

    let content = Content::Typed("application/octet-stream", bytes.into());
    Ok(with_identity(&call, Answer::new(StatusCode::OK, content)))
}

/// Adds what templates and commands must know of the agent. `agent/self` needs the right to read its whole configuration.
fn with_identity(call: &Call, mut answer: Answer) -> Answer {
    let own = &call.context.identity;
    let address = call.address_of_client_host().to_string();

    for (name, value) in [
        ("x-rutter-node", own.node_name.as_str()),
        ("x-rutter-datacenter", &own.datacenter),
        ("x-rutter-address", &address),
    ] {
        if let Ok(value) = HeaderValue::from_str(value) {
            answer = answer.with(HeaderName::from_static(name), value);
        }
    }
    answer
}

/// Applies the guards of the rows' own endpoints.
fn must_read(call: &Call, permissions: &Authorizer, interest: &Interest) -> Result<(), Problem> {
    let blocked = |data| call.context.settings.blocked(data);
    reject_if(match interest {
        Interest::Key(row) => blocked(Data::Keys).has(row.key.as_bytes()),
        Interest::Kv(row) => blocked(Data::Keys).has_below(row.key.as_bytes()),
        Interest::Service(key) => blocked(Data::Services).has(key.service.as_str()),
        Interest::Services(_) | Interest::ServiceNames(_) => blocked(Data::Services).has_below(""),
        Interest::Nodes(_) => blocked(Data::Nodes).has_below(""),
        Interest::Coordinates(_) => call.context.settings.blocks(b"/v1/coordinate/nodes"),
        _ => blocked(Data::Services).has_below("") || blocked(Data::Nodes).has_below(""),
    })?;

    match permissions.refusal_of(interest) {
        Some(missing) => Err(missing.into()),
        None => Ok(()),
    }
}

/// The interests of a request.
pub fn requested(call: &Call) -> Result<Vec<Interest>, Problem> {
    call.query.all("interest").map(interest).collect()
}

fn interest(digits: &str) -> Result<Interest, Problem> {
    match hex::decode(digits).ok().and_then(|bytes| decode_interest(&bytes)) {
        Some(
            known @ (Interest::Nodes(_)
            | Interest::Node(_)
            | Interest::Services(_)
            | Interest::ServiceNames(_)
            | Interest::Service(_)
            | Interest::Registry(_)
            | Interest::Key(_)
            | Interest::Kv(_)
            | Interest::Coordinates(_)),
        ) => Ok(known),
        _ => {
            Err(Problem::bad("unknown interest; use the `rutter` program of this agent's version"))
        }
    }
}
