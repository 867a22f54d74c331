//! `/v1/rutter/restart`: restarts this agent, and tells a client when the next start serves.

use consul_api::permissions::must_write_agent;
use http::StatusCode;
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;

/// `PUT`: begins the restart, and returns the ID of the start that ends.
pub async fn restart(call: Call) -> Result<Answer, Problem> {
    must_write_agent(&call)?;

    let lifecycle = &call.context.lifecycle;
    lifecycle.restart().await.map_err(|error| Problem::Invalid(error.to_string()))?;
    Ok(Answer::text(StatusCode::OK, lifecycle.start_id()))
}

/// `GET`: the ID of the start that serves this request.
pub async fn start_id(call: Call) -> Result<Answer, Problem> {
    call.must_read_agent()?;

    Ok(Answer::text(StatusCode::OK, call.context.lifecycle.start_id()))
}
