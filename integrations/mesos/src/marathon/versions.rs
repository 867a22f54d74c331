//! Looks up the definitions of tasks that were started with another version of their app or pod.
//!
//! During a deployment, `/v2/apps` has the old tasks, but only the new definition. Marathon checks each task by the
//! version that started it, and serves that version at `/v2/apps/ID/versions/V` or `/v2/pods/ID::versions/V`.
//!
//! Source: Marathon, `MarathonHealthCheckManager.reconcile`, `AppVersionsResource`.

use super::api::{Api, Document};
use super::app::{Apps, OldVersion, Task, VersionMatch};
use super::definition::Definition;
use super::pods::{self, Containers};
use super::types::{self, explained};
use futures_util::StreamExt;
use gocompat::url::path_escape;
use model::Text;
use rutter_core::Finding;
use sources::deadline::Deadline;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The most versions that are looked up at once.
const MAX_LOOKUPS: usize = 8;

/// A version of one of the apps in a response.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct MissingVersion {
    position: usize,
    app: Text,
    version: Text,
    is_pod: bool,
}

/// What Marathon has of a version.
enum Version {
    App(Arc<Definition>),
    Pod(Containers),
    Forgotten,
}

impl Version {
    fn of_task(&self, task: &Task) -> OldVersion {
        let definition = match self {
            Version::App(definition) => Some(definition),
            Version::Pod(containers) => task.name.as_ref().and_then(|name| containers.get(name)),
            Version::Forgotten => None,
        };

        definition.cloned().map_or(OldVersion::Forgotten, OldVersion::Found)
    }
}

/// Adds its version to each old task, unless the task is among those whose definition is `settled`.
pub async fn look_up(
    api: &dyn Api,
    list: &mut Apps,
    settled: &BTreeSet<Text>,
    deadline: &Deadline,
) {
    let mut missing = BTreeSet::new();
    for (position, app) in list.apps.iter().enumerate() {
        let old = app.tasks.iter().filter(|task| task.version_match != VersionMatch::Present);

        for task in old.filter(|task| !settled.contains(&task.id)) {
            missing.insert(MissingVersion {
                position,
                app: app.id.clone(),
                version: task.version.clone(),
                is_pod: task.definition.is_some(),
            });
        }
    }

    let one =
        |missing: MissingVersion| async move { (request(api, &missing, deadline).await, missing) };
    let mut lookups = futures_util::stream::iter(missing).map(one).buffer_unordered(MAX_LOOKUPS);

    while let Some((result, MissingVersion { position, app: id, version, .. })) =
        lookups.next().await
    {
        let app = &mut list.apps[position];

        match result {
            Ok(found) => {
                let tasks = app.tasks.iter_mut().filter(|task| task.version == version);
                tasks.for_each(|task| task.old_version = found.of_task(task));
            }
            Err(why) => app.diagnostics.push(Finding::bad_input(
                "earlier version cannot be read",
                format!("app {}: {why}; the next read tries again", id.escape_debug()),
            )),
        }
    }
}

async fn request(
    api: &dyn Api,
    missing: &MissingVersion,
    deadline: &Deadline,
) -> Result<Version, String> {
    let id = path_escape(missing.app.trim_start_matches('/'));
    let version = path_escape(&missing.version);
    let path = if missing.is_pod {
        format!("/v2/pods/{id}::versions/{version}")
    } else {
        format!("/v2/apps/{id}/versions/{version}")
    };

    let Document { url, body } = match api.get(&path, deadline).await {
        Ok(response) => response,
        Err(error) if error.is_not_found() => return Ok(Version::Forgotten),
        Err(error) => return Err(error.to_string()),
    };

    let parsed = parse(missing, &body).map_err(|error| format!("{url}: {}", explained(&error)))?;
    parsed.ok_or_else(|| format!("{url}: the response is not that app"))
}

/// `None` if the response has another id.
fn parse(missing: &MissingVersion, body: &[u8]) -> Result<Option<Version>, serde_json::Error> {
    if missing.is_pod {
        return Ok(pods::version(&missing.app, body)?.map(Version::Pod));
    }

    let app: types::App = serde_json::from_slice(body)?;
    // What is wrong with it was reported while it was the current version.
    let definition = Arc::new(Definition::of(&app, &mut Vec::new()));
    Ok((app.id == missing.app.as_str()).then_some(Version::App(definition)))
}
