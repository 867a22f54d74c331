//! The requests that get a withheld instance served again.
//!
//! Programs can send them unchanged. The text for people is in `remedy`.

use super::quoting::path_segment;
use super::remedy::is_external;
use api::RemedyRequest;
use catalog::why::Remedy;
use consul_api::catalog::datacenter;
use consul_api::types::{BareCheck, NO_PROXY, NodeService};
use model::{Check, Instance, Row};
use rutter_http::read::ReadInput;
use serde_json::{Value, json};

fn to_any_agent(path: &str, body: Value) -> RemedyRequest {
    to_agent("", path.to_owned(), body)
}

fn to_agent(node: &str, path: String, body: Value) -> RemedyRequest {
    RemedyRequest { method: "PUT".to_owned(), path, body, node: node.to_owned() }
}

/// The request of a remedy; `None` if no request can achieve it.
pub fn request(input: &ReadInput, remedy: &Remedy, row: &Row<Instance>) -> Option<RemedyRequest> {
    Some(match remedy {
        Remedy::Register(check) if is_external(check) => return None,
        Remedy::Register(check) => pass(input, check),
        Remedy::Deregister(check) | Remedy::EndDrain(check) | Remedy::Release(check) => to_any_agent(
            "/v1/catalog/deregister",
            json!({
                "Datacenter": datacenter(input),
                "Node": check.node.as_str(),
                "CheckID": check.id.as_str(),
            }),
        ),
        Remedy::Resume(check) => {
            let path = match check.instance.as_str() {
                "" => "/v1/agent/maintenance?enable=false".to_owned(),
                id => format!("/v1/agent/service/maintenance/{}?enable=false", path_segment(id)?),
            };
            to_agent(check.node.as_str(), path, Value::Null)
        }
        Remedy::Report(check) => {
            let path = format!("/v1/agent/check/pass/{}", path_segment(check.id.as_str())?);
            to_agent(check.node.as_str(), path, Value::Null)
        }
        Remedy::Tag { asked, .. } => tagged(input, row, asked)?,
        Remedy::Confirm(_)
        | Remedy::Follow { .. }
        | Remedy::Run(_)
        | Remedy::Restart
        | Remedy::Source
        // Only the owner knows the port's number.
        | Remedy::Port(_)
        | Remedy::Query
        | Remedy::Address(_)
        | Remedy::Resolve(_)
        | Remedy::HostName
        | Remedy::Far => return None,
    })
}

/// Registers the check again with the status `passing`.
fn pass(input: &ReadInput, row: &Row<Check>) -> RemedyRequest {
    let mut check = json!(BareCheck(row));
    check["Status"] = "passing".into();
    let stale = ["Output", "CreateIndex", "ModifyIndex", "ServiceName", "ServiceTags", "Node"];
    tidy(&mut check, &stale);
    let body = json!({
        "Datacenter": datacenter(input),
        "Node": row.node.as_str(),
        "SkipNodeUpdate": true,
        "Check": check,
    });
    to_any_agent("/v1/catalog/register", body)
}

/// Registers the instance again with an additional tag, through its owner.
fn tagged(input: &ReadInput, row: &Row<Instance>, tag: &str) -> Option<RemedyRequest> {
    let mut service = json!(NodeService(row));
    let tags = row.tags.iter().map(|own| own.as_str()).chain([tag]);
    service["Tags"] = tags.collect();
    tidy(&mut service, &["CreateIndex", "ModifyIndex", "PeerName"]);
    let node = row.node.as_str();
    if !row.owner.reconciles() {
        let body = json!({
            "Datacenter": datacenter(input),
            "Node": node,
            "SkipNodeUpdate": true,
            "Service": service,
        });
        return Some(to_any_agent("/v1/catalog/register", body));
    }
    if !row.owner.as_str().starts_with("agent/") {
        return None;
    }
    let name = service["Service"].take();
    tidy(&mut service, &["Service"]);
    service["Name"] = name;
    Some(to_agent(node, "/v1/agent/service/register".to_owned(), service))
}

/// Removes these members and those with default values, because people also read the JSON.
fn tidy(value: &mut Value, keys: &[&str]) {
    let Some(members) = value.as_object_mut() else { return };
    members.retain(|key, value| {
        let usual = match value {
            Value::Null | Value::Bool(false) => true,
            Value::String(text) => text.is_empty(),
            Value::Array(items) => items.is_empty(),
            Value::Object(members) => members.is_empty() || *value == no_proxy(),
            Value::Number(number) => number.as_i64() == Some(0),
            Value::Bool(true) => false,
        };
        !usual && !keys.contains(&key.as_str())
    });
}

/// The JSON of a service without a `Proxy` block.
fn no_proxy() -> Value {
    serde_json::from_str(NO_PROXY).unwrap_or_default()
}
