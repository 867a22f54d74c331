//! Tasks of Marathon that only Mesos lists so far.
//!
//! Mesos can report a new task a moment before Marathon does. The task has the labels of its app, so as a service of its own
//! it would compete with that app for its ports and hosts.

use super::own_labels;
use catalog::View;
use model::{Instance, Mesos, Tenant, TextMap};
use std::cell::OnceCell;
use std::collections::HashMap;

/// The apps of all Marathons. They are indexed at the first question, which most views never get.
pub(super) struct KnownApps<'v> {
    view: &'v View,
    labels_by_id: OnceCell<HashMap<&'v str, Vec<&'v TextMap>>>,
}

impl<'v> KnownApps<'v> {
    pub fn of(view: &'v View) -> KnownApps<'v> {
        KnownApps { view, labels_by_id: OnceCell::new() }
    }

    /// Whether a row of Mesos is a task of one of the apps. The labels must agree too, because a Marathon that no source
    /// reads may have an app with the same id.
    pub fn will_list(&self, row: &Instance) -> bool {
        let Some(Mesos::Task(task)) = row.mesos.as_deref() else { return false };
        if task.app.is_some() || row.steered.service_port.is_some() {
            return false;
        }

        let Some(id) = app_of_task(&task.id) else { return false };
        let namesakes = self.labels_by_id.get_or_init(|| self.index()).get(id.as_str());

        namesakes.into_iter().flatten().any(|labels| {
            own_labels(row)
                .all(|(name, value)| labels.get(name).is_some_and(|own| own.as_str() == value))
        })
    }

    fn index(&self) -> HashMap<&'v str, Vec<&'v TextMap>> {
        let mut index: HashMap<_, Vec<_>> = HashMap::new();

        for row in self.view.apps(Tenant::DEFAULT).into_iter().flatten() {
            index.entry(row.app.id.as_str()).or_default().push(&row.labels);
        }
        index
    }
}

/// Marathon names a task of `/shop/web` either `shop_web.instance-UUID._app.1` or `shop_web.UUID`.
fn app_of_task(task: &str) -> Option<String> {
    let (path, _) = task.rsplit_once(".instance-").or_else(|| task.rsplit_once('.'))?;

    Some(format!("/{}", path.replace('_', "/")))
}
