//! `POST /v1/agent/connect/authorize`: whether the intentions allow a connection from the owner of a certificate.
//!
//! The caller has verified the certificate. As in Consul, the trust domain of its SPIFFE id is not compared.

use super::built_in;
use super::settings::member;
use crate::config::validate::text;
use crate::intentions;
use crate::mesh_guards;
use percent_encoding::percent_decode_str;
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use serde_json::{Map, Value, json};

/// The service in `spiffe://HOST[/ap/PARTITION]/ns/NAMESPACE/dc/DC/svc/NAME`.
fn service_of(uri: &str) -> Option<String> {
    let segments: Vec<&str> = uri.strip_prefix("spiffe://")?.split('/').collect();
    match segments[..] {
        [_, "ns", _, "dc", _, "svc", name] | [_, "ap", _, "ns", _, "dc", _, "svc", name]
            if !name.is_empty() =>
        {
            Some(percent_decode_str(name).decode_utf8().ok()?.into_owned())
        }
        _ => None,
    }
}

/// The handler.
pub async fn authorize(mut call: Call) -> Result<Answer, Problem> {
    built_in(&call)?;
    let body: Map<String, Value> = serde_json::from_slice(&call.body().await?)
        .map_err(|error| Problem::Bad(format!("Request decode failed: {error}")))?;
    let given = |name| member(&body, name).and_then(Value::as_str);
    let target = given("Target").ok_or_else(|| Problem::bad("Target service must be specified"))?;
    let source = given("ClientCertURI").and_then(service_of);
    let source =
        source.ok_or_else(|| Problem::bad("ClientCertURI not a valid Connect identifier"))?;
    Problem::unless(call.authorizer().service_write(target), "service:write", target)?;
    built_in(&call)?.authority().await?;
    let deciding = intentions::deciding(&call, call.here().reader.view(), "", &source, target);
    let guards = mesh_guards::of(&call);
    let (is_allowed, reason) = match deciding.await? {
        _ if guards.lacks_intentions => {
            (false, "Invalid intentions in config_entries.bootstrap of a server".to_owned())
        }
        Some(it) => {
            let is_allowed = it["Action"] == "allow";
            let from = text(&it["SourceName"]);
            let to = text(&it["DestinationName"]);
            let (level, action) = match it["Permissions"].as_array().map_or(0, Vec::len) {
                0 => ("L4", format!("Action: {}", if is_allowed { "ALLOW" } else { "DENY" })),
                count => ("L7", format!("Permissions: {count}")),
            };
            let precedence = &it["Precedence"];
            (
                is_allowed,
                format!(
                    "Matched {level} intention: default/{from} => default/{to} (Precedence: {precedence}, {action})"
                ),
            )
        }
        None => {
            let by = guards.default_allows.map_or("ACLs", |_| "default_intention_policy");
            (
                mesh_guards::allows_by_default(guards, &call),
                format!("Default behavior configured by {by}"),
            )
        }
    };
    Ok(Answer::json(&json!({ "Authorized": is_allowed, "Reason": reason })))
}
