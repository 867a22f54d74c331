//! The reads of Marathon's API.

use super::app::{self, Apps};
use super::known::{Scope, is_below};
use super::pods;
use super::shapes::explained;
use crate::upstream::{Upstream, UpstreamError};
use lang::url::{path_escape, query_escape};
use seams::Complaint;
use serde::Deserialize;

/// The largest response that is read. A task has about a kilobyte.
pub const LARGEST_RESPONSE: usize = 256 << 20;

/// The parts of apps that are only returned on request.
const EMBED: &str = "embed=apps.tasks&embed=apps.readiness";

/// The framework's name if Marathon does not return it.
const DEFAULT_FRAMEWORK: &str = "marathon";

/// What was read, completely.
#[derive(Debug)]
pub enum Found {
    /// The framework's name.
    Framework(String),
    /// Apps or pods.
    Apps(Apps),
    /// There is no app of this name. It may be a pod.
    NoApp,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Info {
    marathon_config: Config,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Config {
    framework_name: Option<String>,
}

/// Reads what the scope covers; an error if that is not possible completely.
pub async fn read(upstream: Upstream, scope: Scope) -> Result<Found, Complaint> {
    let path = match &scope {
        Scope::Info => "/v2/info".to_owned(),
        Scope::App(id) => format!("/v2/apps/{}?{EMBED}", path_escape(id.trim_start_matches('/'))),
        // The filter accepts a part of the id.
        Scope::Group(group) => format!("/v2/apps?id={}&{EMBED}", query_escape(group)),
        Scope::All => format!("/v2/apps?{EMBED}"),
        Scope::Pods => "/v2/pods/::status".to_owned(),
    };
    let mut response = match upstream.get(&path).await {
        Ok(response) => response,
        Err(error) => return without_response(&scope, error),
    };
    let body = response.body.read(LARGEST_RESPONSE).await.map_err(UpstreamError::from)?;
    let url = response.url.to_string();
    let parsed = tokio::task::spawn_blocking(move || parse(&scope, &body)).await;
    parsed.expect("parsing does not panic").map_err(|error| Complaint {
        cause: "response cannot be read",
        detail: format!("{url}: {}", explained(&error)),
    })
}

/// What an error says about the objects. Versions before 1.4 have no pods, and the framework's name may be hidden.
fn without_response(scope: &Scope, error: UpstreamError) -> Result<Found, Complaint> {
    match scope {
        Scope::App(_) if error.is_not_found() => Ok(Found::NoApp),
        Scope::Pods if error.is_not_found() => Ok(Found::Apps(Apps::default())),
        Scope::Info if error.is_refusal() => Ok(Found::Framework(DEFAULT_FRAMEWORK.to_owned())),
        _ => Err(error.into()),
    }
}

fn parse(scope: &Scope, body: &[u8]) -> Result<Found, serde_json::Error> {
    Ok(match scope {
        Scope::Info => {
            let Info { marathon_config: config } = serde_json::from_slice(body)?;
            let name = config.framework_name.filter(|name| !name.is_empty());
            Found::Framework(name.unwrap_or_else(|| DEFAULT_FRAMEWORK.to_owned()))
        }
        Scope::App(_) => Found::Apps(Apps { apps: vec![app::single(body)?], ..Apps::default() }),
        Scope::Group(group) => {
            let mut apps = app::many(body)?;
            apps.apps.retain(|app| is_below(&app.id, group));
            Found::Apps(apps)
        }
        Scope::All => Found::Apps(app::many(body)?),
        Scope::Pods => Found::Apps(pods::many(body)?),
    })
}
