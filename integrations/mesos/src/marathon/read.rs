//! The reads of Marathon's API.

use super::api::{Api, Document};
use super::app::{self, Apps};
use super::known::{Scope, is_below};
use super::types::{Part, explained};
use super::{pods, versions};
use futures_util::StreamExt;
use gocompat::url::{path_escape, query_escape};
use model::Text;
use rutter_core::{Finding, FindingKind};
use serde::Deserialize;
use sources::deadline::Deadline;
use sources::upstream::UpstreamError;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::time::timeout;

/// The largest response that is read. A task has about a kilobyte.
pub const MAX_RESPONSE: usize = 256 << 20;

/// The parts of apps that are only returned on request.
pub const EMBED: &str = "embed=apps.tasks&embed=apps.readiness";

/// The framework's name if Marathon does not return it.
pub const DEFAULT_FRAMEWORK: &str = "marathon";

/// The most apps that are looked up at once.
const MAX_LOOKUPS: usize = 8;
/// If at least so many apps and most of all lack tasks at once, or none is listed, Marathon may have lost its state, or this
/// source its permissions. A lookup fails in the same way then, so it confirms nothing.
const MANY_APPS: usize = 5;

/// What is known before a read, and decides what is looked up after it.
#[derive(Debug, Default)]
pub struct Expected {
    /// The ids of the tasks that each app is known to have; empty unless all apps are read.
    pub apps: BTreeMap<Text, Vec<Text>>,
    /// The ids of the tasks whose own definition is known.
    pub settled: BTreeSet<Text>,
}

/// What was read, completely.
#[derive(Debug)]
pub enum Found {
    /// How Marathon is configured.
    Framework {
        /// The framework's name.
        name: String,
        /// What the operator should change.
        advice: Option<Finding>,
    },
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
    features: Option<Part<Vec<String>>>,
}

impl Config {
    fn found(self) -> Found {
        let advice = self.advice();
        let name = self.framework_name.filter(|name| !name.is_empty());

        Found::Framework { name: name.unwrap_or_else(|| DEFAULT_FRAMEWORK.to_owned()), advice }
    }

    /// Advises the feature `task_killing`, if this Marathon lists its features and lacks it.
    fn advice(&self) -> Option<Finding> {
        let features = self.features.as_ref()?.0.as_ref().ok()?;
        if features.iter().any(|feature| feature == "task_killing") {
            return None;
        }

        let detail = "Marathon runs without the feature task_killing, so a task that an operator kills gets traffic \
                      until it has ended";
        let advice = FindingKind::Advice.finding(detail);
        Some(advice.with_remedy("add task_killing to Marathon's flag --enable_features"))
    }
}

/// Reads what the scope covers; an error if that is not possible completely.
pub async fn read(
    api: Arc<dyn Api>,
    scope: Scope,
    expected: Expected,
    deadline: Deadline,
) -> Result<Found, Finding> {
    let mut found = request(&*api, scope, &deadline).await?;

    if let Found::Apps(apps) = &mut found {
        // The loss guard decides about those that are not looked up in time.
        let _ = timeout(deadline.limit(), look_up(&*api, apps, &expected.apps, &deadline)).await;

        // The next read repeats what is not looked up in time.
        let lookups = versions::look_up(&*api, apps, &expected.settled, &deadline);
        let _ = timeout(deadline.limit(), lookups).await;
    }

    Ok(found)
}

/// Reads each app by itself that is missing in a list, or that lacks tasks there which it should have.
async fn look_up(
    api: &dyn Api,
    list: &mut Apps,
    expected: &BTreeMap<Text, Vec<Text>>,
    deadline: &Deadline,
) {
    let listed: BTreeMap<&Text, &app::App> = list.apps.iter().map(|app| (&app.id, app)).collect();
    let lacks = |app: &app::App, tasks: &[Text]| {
        let has: BTreeSet<&Text> = app.tasks.iter().map(|task| &task.id).collect();
        app.unread.is_empty()
            && has.len() < app.desired_tasks
            && tasks.iter().any(|id| !has.contains(id))
    };
    let doubtful = expected.iter().filter(|(id, tasks)| {
        listed.get(id).map_or(!list.unread.contains(*id), |app| lacks(app, tasks))
    });
    let doubtful: Vec<Text> = doubtful.map(|(id, _)| id.clone()).collect();
    let confirms =
        !listed.is_empty() && (doubtful.len() < MANY_APPS || doubtful.len() * 2 <= expected.len());
    let one = |id: Text| async move { (request(api, Scope::App(id.clone()), deadline).await, id) };
    let mut lookups = futures_util::stream::iter(doubtful).map(one).buffer_unordered(MAX_LOOKUPS);
    while let Some((found, id)) = lookups.next().await {
        match found {
            Ok(Found::Apps(found)) => {
                list.apps.retain(|app| app.id != id);
                list.apps.extend(found.apps.into_iter().map(|app| app::App {
                    desired_tasks: if confirms { 0 } else { usize::MAX },
                    ..app
                }));
            }
            Ok(Found::NoApp) if confirms => drop(list.deleted.insert(id)),
            _ => {}
        }
    }
}

async fn request(api: &dyn Api, scope: Scope, deadline: &Deadline) -> Result<Found, Finding> {
    let path = match &scope {
        Scope::Info => "/v2/info".to_owned(),
        Scope::App(id) => format!("/v2/apps/{}?{EMBED}", path_escape(id.trim_start_matches('/'))),
        // The filter accepts a part of the id.
        Scope::Group(group) => format!("/v2/apps?id={}&{EMBED}", query_escape(group)),
        Scope::All => format!("/v2/apps?{EMBED}"),
        Scope::Pods => "/v2/pods/::status".to_owned(),
    };
    let Document { url, body } = match api.get(&path, deadline).await {
        Ok(response) => response,
        Err(error) => return without_response(&scope, error),
    };

    let parsed = tokio::task::spawn_blocking(move || parse(&scope, &body)).await;
    parsed.expect("parsing does not panic").map_err(|error| {
        Finding::failure("response cannot be read", format!("{url}: {}", explained(&error)))
    })
}

/// What an error says about the objects. Versions before 1.4 have no pods, and the framework's name may be hidden.
fn without_response(scope: &Scope, error: UpstreamError) -> Result<Found, Finding> {
    match scope {
        Scope::App(_) if error.is_not_found() => Ok(Found::NoApp),
        Scope::Pods if error.is_not_found() => Ok(Found::Apps(Apps::default())),
        Scope::Info if error.is_refusal() => Ok(Config::default().found()),
        _ => Err(error.into()),
    }
}

fn parse(scope: &Scope, body: &[u8]) -> Result<Found, serde_json::Error> {
    Ok(match scope {
        Scope::Info => serde_json::from_slice::<Info>(body)?.marathon_config.found(),
        Scope::App(_) => Found::Apps(Apps {
            apps: vec![app::App { desired_tasks: 0, ..app::single(body)? }],
            ..Apps::default()
        }),
        Scope::Group(group) => {
            let mut apps = app::many(body)?;
            apps.apps.retain(|app| is_below(&app.id, group));
            Found::Apps(apps)
        }
        Scope::All => Found::Apps(app::many(body)?),
        Scope::Pods => Found::Apps(pods::many(body)?),
    })
}
