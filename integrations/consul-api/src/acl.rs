//! `/v1/acl/`: manages tokens, policies, roles, auth methods and binding rules, and logs in and out.
//!
//! Without ACLs, all endpoints return 401 before they validate anything else. Clients interpret the status and the
//! text as "not enabled" and continue without tokens.
//!
//! A write is planned on a current view, which gives Consul's message for a name that is taken or an object that is
//! missing. The catalog checks the same conditions, and if one fails there, the write is planned again.
//!
//! Source: Consul, "ACL HTTP API"; story 32.

pub mod auth_method;
pub mod authorize;
pub mod binding_rule;
mod body;
pub mod bootstrap;
pub mod import;
mod links;
pub mod login;
pub mod policy;
mod primary;
pub mod reads;
pub mod role;
mod scope;
mod shape;
pub mod templated;
pub mod token;

use super::params::Enterprise;
use http::StatusCode;
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use serde_json::json;

/// Rejects the request if ACLs are disabled, or if it has parameters of Consul Enterprise.
fn admit(call: &Call) -> Result<(), Problem> {
    if call.here().reader.view().acl_settings().is_none() {
        return Err(Problem::Disabled("ACL"));
    }
    Enterprise::Both.guard()(&call.query, &call.request.head.headers)
}

/// 403 with this text.
fn forbidden(text: impl Into<String>) -> Problem {
    Problem::Own { status: StatusCode::FORBIDDEN, code: "", text: text.into() }
}

/// `GET /v1/acl/replication`: how far this datacenter has copied the objects of the primary one.
pub async fn replication(call: Call) -> Result<Answer, Problem> {
    const NEVER: &str = "0001-01-01T00:00:00Z";
    admit(&call)?;
    call.access()?;
    if call.remote.is_some() {
        return Err(Problem::bad(
            "the state of a datacenter's replication is known only to its own nodes",
        ));
    }
    let datacenters = &call.context.datacenters;
    let primary = &call.context.identity.primary_datacenter;
    let is_primary = primary.eq_ignore_ascii_case(datacenters.own());
    let wan = if is_primary { None } else { datacenters.wan() };
    let state = match wan {
        Some(wan) => wan.replication().await?,
        None => rutter_core::Replication::default(),
    };
    let time = |at: Option<std::time::SystemTime>| {
        at.and_then(|at| jiff::Timestamp::try_from(at).ok())
            .map_or(NEVER.to_owned(), |at| format!("{at:.0}"))
    };
    let index = state.success.map_or(0, |(index, _)| index.0);
    let (error, failed_at) = state.error.unzip();
    Ok(Answer::json(&json!({
        "Enabled": wan.is_some(),
        "Running": wan.is_some(),
        "SourceDatacenter": wan.map_or("", |_| primary),
        "ReplicationType": wan.map_or("", |_| "tokens"),
        "ReplicatedIndex": index,
        "ReplicatedRoleIndex": index,
        "ReplicatedTokenIndex": index,
        "LastSuccess": time(state.success.map(|(_, at)| at)),
        "LastError": time(failed_at),
        "LastErrorMessage": error.unwrap_or_default(),
    })))
}
