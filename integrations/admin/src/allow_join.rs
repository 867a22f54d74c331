//! `PUT /v1/rutter/allow-join`: lets other servers join a cluster that an older version has created.

use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;

/// Stores the permission in the data directory and begins to exchange messages with other members.
pub async fn allow_join(call: Call) -> Result<Answer, Problem> {
    Problem::unless(call.authorizer().operator_write(), "operator:write", "")?;
    match &call.context.membership {
        Some(membership) => membership.allow_joining().await?,
        None => return Err(Problem::invalid("this agent is always alone and cannot be joined")),
    }
    Ok(Answer::empty())
}
