//! `POST /v1/sources/ecs/NAME/events`: an event of EventBridge for a source.
//!
//! The sender is AWS, which has no token but the source's own secret. An API destination sends it in a header. SNS can
//! only send it as the password of basic authentication, and does so after a 401 that requests it. Both repeat an event
//! after a 503.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::header::{AUTHORIZATION, WWW_AUTHENTICATE};
use http::{HeaderMap, HeaderValue, StatusCode};
use rutter_core::EventError;
use rutter_http::act;
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::dialect::{Class::Write, Route, Verb::Post};
use rutter_http::problem::Problem;

/// The endpoints on the agent's port.
pub const ROUTES: &[Route] =
    &[Route::new("/v1/sources/ecs/", Write, &[(Post, act!(receive))]).open()];

const SECRET: &str = "x-rutter-secret";

/// Passes the event to the source. A 200 means that the source has it, not yet the catalog.
pub async fn receive(mut call: Call) -> Result<Answer, Problem> {
    let path = call.name();
    let Some(name) = path.strip_suffix("/events") else {
        return Err(Problem::Absent("events are sent to /v1/sources/ecs/NAME/events".to_owned()));
    };
    let sources = call.context.sources.as_ref().ok_or(EventError::NoSource);
    let inbox = sources.and_then(|sources| sources.inbox("ecs", name));
    let secret = secret(&call.request.head.headers).unwrap_or_default();
    let inbox = match inbox.and_then(|inbox| inbox.authorize(&secret).map(|()| inbox)) {
        Ok(inbox) => inbox,
        Err(error) => return Ok(refusal(name, &error)),
    };
    let event = call.body().await?;
    Ok(inbox.deliver(&event).map_or_else(|error| refusal(name, &error), |()| Answer::empty()))
}

fn secret(headers: &HeaderMap) -> Option<Vec<u8>> {
    if let Some(secret) = headers.get(SECRET) {
        return Some(secret.as_bytes().to_vec());
    }
    let (scheme, encoded) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }

    let login = STANDARD.decode(encoded).ok()?;
    let colon = login.iter().position(|byte| *byte == b':')?;
    Some(login[colon + 1..].to_vec())
}

fn refusal(name: &str, error: &EventError) -> Answer {
    let status = match error {
        EventError::NoSource => StatusCode::NOT_FOUND,
        EventError::Disabled(_) => StatusCode::FORBIDDEN,
        EventError::RunsOn(_) | EventError::NotRunning => StatusCode::SERVICE_UNAVAILABLE,
        EventError::WrongSecret => StatusCode::UNAUTHORIZED,
        EventError::Malformed(_) => StatusCode::BAD_REQUEST,
    };
    let answer = Answer::text(status, format!("source \"ecs\" {name:?}: {error}"));
    match error {
        EventError::WrongSecret => {
            answer.with(WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"rutter\""))
        }
        _ => answer,
    }
}
