//! `GET /v1/rutter/rows?interest=HEX&interest=…`: rows of the catalog, in the format in which a client agent gets them.
//!
//! `rutter template` renders from them, so that a template reads the environment and the files of its caller, and never
//! those of the agent.

use crate::answer::{Answer, Content};
use crate::call::Call;
use crate::problem::Problem;
use catalog::acl::{Access, Resource};
use catalog::format::{decode_interest, encode_changes};
use catalog::{Interest, Interests, Position, View};
use http::StatusCode;
use seams::Consistency;
use std::time::Duration;

/// How long a client agent waits for rows that it does not hold.
const FETCH_LIMIT: Duration = Duration::from_secs(10);

/// Returns the rows of the interests, all at one index.
pub async fn rows(call: Call) -> Result<Answer, Problem> {
    let rights = call.authorizer();
    let reads = |resource| rights.allows_any(resource, Access::Read);
    Problem::unless(
        reads(Resource::Service) || reads(Resource::Node) || reads(Resource::Key),
        "service:read",
        "",
    )?;
    let given = call.request.head.uri.query().unwrap_or_default().split('&');
    let given = given.filter_map(|pair| pair.strip_prefix("interest=")).map(interest);
    let wanted: Vec<Interest> = given.collect::<Result<_, _>>()?;
    for one in &wanted {
        if let Interest::Key(row) = one {
            let key = row.key.to_string();
            Problem::unless(rights.key_read(&key), "key:read", &key)?;
        }
    }
    let reader = &call.here().reader;
    let mut view = reader.current(Consistency::Default).await.map_err(Problem::Read)?;
    let missing =
        |view: &View| wanted.iter().find(|one| view.require((*one).clone()).is_err()).cloned();
    // A sweep may hide what was fetched before.
    for _ in 0..=2 * wanted.len() {
        let Some(one) = missing(&view) else { break };
        view = reader.hold(one, FETCH_LIMIT).await.map_err(Problem::Read)?;
    }
    if let Some(one) = missing(&view) {
        return Err(Problem::Read(seams::ReadError::NotHeld(one)));
    }
    let changes = move || {
        view.visible_to(&rights).changes(Position::default(), None, &Interests::default(), &wanted)
    };
    let bytes = tokio::task::spawn_blocking(move || encode_changes(&changes())).await;
    let bytes = bytes.map_err(|_| Problem::Read(seams::ReadError::Stopped))?;
    Ok(Answer::new(StatusCode::OK, Content::Typed("application/octet-stream", bytes.into())))
}

fn interest(digits: &str) -> Result<Interest, Problem> {
    let byte = |at| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok();
    let bytes: Option<Vec<u8>> = (0..digits.len()).step_by(2).map(byte).collect();
    match bytes.and_then(|bytes| decode_interest(&bytes)) {
        Some(
            known @ (Interest::Nodes(_)
            | Interest::Node(_)
            | Interest::Services(_)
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
