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
mod links;
pub mod login;
pub mod policy;
pub mod reads;
pub mod role;
mod scope;
mod shape;
pub mod templated;
pub mod token;

use super::params::Enterprise;
use crate::answer::Answer;
use crate::call::Call;
use crate::problem::Problem;
use http::StatusCode;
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

/// `GET /v1/acl/replication`: no datacenter copies the objects of another.
pub async fn replication(call: Call) -> Result<Answer, Problem> {
    const NEVER: &str = "0001-01-01T00:00:00Z";
    admit(&call)?;
    call.access()?;
    Ok(Answer::json(&json!({
        "Enabled": false,
        "Running": false,
        "SourceDatacenter": "",
        "ReplicationType": "",
        "ReplicatedIndex": 0,
        "ReplicatedRoleIndex": 0,
        "ReplicatedTokenIndex": 0,
        "LastSuccess": NEVER,
        "LastError": NEVER,
        "LastErrorMessage": "",
    })))
}
