//! `PUT /v1/rutter/reset-time`: sets the time of the log to that of the servers' clocks.

use catalog::Command;
use model::Timestamp;
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use rutter_http::read::time_text;

/// Writes the entry, whose time the leader fills in, and returns the new time.
pub async fn reset_time(call: Call) -> Result<Answer, Problem> {
    let permissions = call.authorizer();
    Problem::unless(permissions.operator_write(), "operator:write", "")?;
    let catalog = call.requested_datacenter()?;
    call.write(catalog, &permissions, vec![Command::SetTime(Timestamp(0))], "").await?;
    Ok(Answer::json(&api::ClusterTime { time: time_text(catalog.reader.view().time()) }))
}
