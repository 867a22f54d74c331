//! Recognises the views that change nothing for HAProxy, without reading all routes and instances. Pure.
//!
//! Most services have neither a route nor a label, and their instances come and go all day.

use catalog::names::ChangedSites;
use catalog::{ServiceKey, View};
use marathon_lb::apps::own_labels;
use model::Tenant;

/// Whether only the instances of services without routes and labels have changed.
pub fn is_irrelevant(before: &View, now: &View) -> bool {
    let Some(changed) = now.changed_sites(Tenant::DEFAULT, before) else { return false };

    changed.roots.is_empty() && has_same_apps(before, now, &changed)
}

/// Whether the apps with labels and their tasks are the same in two views that differ by `changed`.
pub fn has_same_apps(before: &View, now: &View, changed: &ChangedSites) -> bool {
    let is_app = |service| may_be_app(before, service) || may_be_app(now, service);

    now.has_apps_of(before) && !changed.services.iter().any(is_app)
}

fn may_be_app(view: &View, service: &ServiceKey) -> bool {
    let Ok(rows) = view.stored_of(service) else { return true };

    rows.iter().any(|row| {
        row.task().is_some()
            || row.steered.service_port.is_some()
            || own_labels(row).next().is_some()
    })
}
