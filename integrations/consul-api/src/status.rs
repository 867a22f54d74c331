//! `/v1/status/`: the leader and the servers. No permissions are required.
//!
//! Source: Consul, "Status HTTP API"

use super::members;
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;

/// `GET leader`: the leader's address; empty if there is none.
pub async fn leader(call: Call) -> Result<Answer, Problem> {
    let leadership = call.access()?.reader.leadership();
    Ok(Answer::json(&leadership.leader.unwrap_or_default()))
}

/// `GET peers`: the addresses of the servers of the log.
pub async fn peers(call: Call) -> Result<Answer, Problem> {
    call.access()?;
    let servers = members::servers_for(&call).into_iter();
    Ok(Answer::json(&servers.map(|server| server.address).collect::<Vec<_>>()))
}
