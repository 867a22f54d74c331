//! Compares the apps of a set with those in the catalog. Pure.
//!
//! An app that a set lacks is removed at once. So a source keeps publishing an app until it is sure of its deletion.

use catalog::{Command, IfCached, View};
use model::{DefinedApp, Owner, Tenant, Text};
use rutter_core::{Item, Set};

/// The commands that make the source's apps match a set. If the catalog has an `earlier` set, only its changes count.
pub(super) fn changes(
    view: &View,
    source: &Owner,
    earlier: Option<&Set>,
    set: &Set,
) -> IfCached<Vec<Command>> {
    let mut commands = Vec::new();
    let mut compare = |id: &Text, item: Option<&Item>| {
        let desired = item.and_then(|item| item.app.as_deref());
        let stored = view.app(Tenant::DEFAULT, source, id)?.map(|row| &row.claim);

        if desired != stored {
            commands.push(match desired {
                Some(app) => Command::PutApp(Box::new(DefinedApp::clone(app))),
                None => Command::RemoveApp(id.clone()),
            });
        }
        Ok(())
    };

    let has_app = |item: Option<&Item>| item.is_some_and(|item| item.app.is_some());
    for (id, old, new) in set.changes(earlier.unwrap_or(&Set::default())) {
        if has_app(old) || has_app(new) {
            compare(id, new)?;
        }
    }

    if earlier.is_none() {
        let stored = view.apps_of(Tenant::DEFAULT, source)?;
        for id in stored.map(|row| &row.app.id).filter(|id| !has_app(set.item(id))) {
            compare(id, None)?;
        }
    }

    Ok(commands)
}
