//! `POST /v1/internal/acl/authorize`: whether the caller's own token has some permissions.

use super::super::json::{self, FieldPath};
use super::body::{self, Need};
use catalog::Authorizer;
use catalog::acl::{Access, Resource};
use gocompat::json::Json;
use gocompat::quote;
use model::Text;
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use serde_json::{Value, json};

/// The most permissions in one request.
const MAX_PERMISSIONS: usize = 64;

#[derive(Default)]
struct Right {
    resource: Text,
    /// The name of a key, a node or the like.
    segment: Text,
    access: Text,
}

fn decode(json: &Json) -> Result<Vec<Right>, Problem> {
    let at = FieldPath::root("ACLAuthorizationRequest");
    let right = |item| {
        let mut right = Right::default();
        json::members(item, "structs.ACLAuthorizationRequest", false, &mut |key, value| {
            match key {
                "resource" => at.text("Resource", value, &mut right.resource)?,
                "segment" => at.text("Segment", value, &mut right.segment)?,
                "access" => at.text("Access", value, &mut right.access)?,
                _ => return Ok(false),
            }
            Ok(true)
        })?;
        Ok(right)
    };
    let items = at.items("Requests", json, "[]structs.ACLAuthorizationRequest")?;
    items.unwrap_or_default().iter().map(right).collect()
}

/// The handler.
pub async fn authorize(mut call: Call) -> Result<Answer, Problem> {
    let permissions =
        body::read(&mut call, "Failed to decode request body", Need::Required, decode).await?;
    if permissions.len() > MAX_PERMISSIONS {
        return Err(Problem::Bad(format!(
            "Refusing to process more than {MAX_PERMISSIONS} authorizations at once"
        )));
    }
    call.requested_datacenter()?;
    let auth = call.authorizer();
    let decided: Result<Vec<Value>, Problem> =
        permissions.iter().map(|right| decide(&auth, right)).collect();
    Ok(Answer::json(&decided?))
}

fn decide(
    auth: &Authorizer,
    Right { resource: kind, segment, access }: &Right,
) -> Result<Value, Problem> {
    let unknown = || Problem::Bad(format!("Invalid ACL resource requested: {}", quote(kind)));
    let resource = Resource::named(kind).ok_or_else(unknown)?;
    let allows = match (access.to_ascii_lowercase().as_str(), resource) {
        ("read", _) => auth.allows(resource, segment, Access::Read),
        ("write", _) => auth.allows(resource, segment, Access::Write),
        ("list", Resource::Key) => auth.allows(resource, segment, Access::List),
        ("write-prefix", Resource::Key) => auth.key_write_prefix(segment),
        _ => {
            return Err(Problem::Bad(format!(
                "Invalid access level for {kind} resource: {access}"
            )));
        }
    };
    let mut decision = json!({ "Resource": &**kind, "Access": &**access, "Allow": allows });
    if !segment.is_empty() {
        decision["Segment"] = segment.as_str().into();
    }
    Ok(decision)
}
