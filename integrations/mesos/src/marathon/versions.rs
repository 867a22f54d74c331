//! Looks up the definitions of tasks that were started before their app's last change.
//!
//! During a deployment, `/v2/apps` has the old tasks, but only the new definition. Marathon checks each task by the
//! version that started it, and serves that version at `/v2/apps/ID/versions/V`.
//!
//! Source: Marathon, `MarathonHealthCheckManager.reconcile`, `AppVersionsResource`.

use super::app::{Apps, OldVersion};
use super::definition::Definition;
use super::read::MAX_RESPONSE;
use super::types::{self, explained};
use futures_util::StreamExt;
use gocompat::url::path_escape;
use model::Text;
use rutter_core::Finding;
use sources::deadline::Deadline;
use sources::upstream::Upstream;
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
}

/// Adds its version to each old task, unless the task is among those whose definition is `settled`.
pub async fn look_up(
    upstream: &Upstream,
    list: &mut Apps,
    settled: &BTreeSet<Text>,
    deadline: &Deadline,
) {
    let mut missing = BTreeSet::new();
    for (position, app) in list.apps.iter().enumerate() {
        let old = app.tasks.iter().filter(|task| task.is_older_than(&app.definition));

        for task in old.filter(|task| !settled.contains(&task.id)) {
            missing.insert(MissingVersion {
                position,
                app: app.id.clone(),
                version: task.version.clone(),
            });
        }
    }

    let one = |missing: MissingVersion| async move {
        (request(upstream, &missing, deadline).await, missing)
    };
    let mut lookups = futures_util::stream::iter(missing).map(one).buffer_unordered(MAX_LOOKUPS);

    while let Some((result, MissingVersion { position, app: id, version })) = lookups.next().await {
        let app = &mut list.apps[position];

        match result {
            Ok(found) => {
                let tasks = app.tasks.iter_mut().filter(|task| task.version == version);
                tasks.for_each(|task| task.old_version = found.clone());
            }
            Err(why) => app.diagnostics.push(Finding::bad_input(
                "earlier version cannot be read",
                format!("app {}: {why}; the next read tries again", id.escape_debug()),
            )),
        }
    }
}

async fn request(
    upstream: &Upstream,
    missing: &MissingVersion,
    deadline: &Deadline,
) -> Result<OldVersion, String> {
    let app = path_escape(missing.app.trim_start_matches('/'));
    let path = format!("/v2/apps/{app}/versions/{}", path_escape(&missing.version));

    let (url, body) = match upstream.read(&path, MAX_RESPONSE, deadline).await {
        Ok(response) => response,
        Err(error) if error.is_not_found() => return Ok(OldVersion::Forgotten),
        Err(error) => return Err(error.to_string()),
    };

    let app: types::App =
        serde_json::from_slice(&body).map_err(|error| format!("{url}: {}", explained(&error)))?;
    if app.id != missing.app.as_str() {
        return Err(format!("{url}: the response is not that app"));
    }

    // What is wrong with it was reported while it was the current version.
    Ok(OldVersion::Found(Arc::new(Definition::of(&app, &mut Vec::new()))))
}
