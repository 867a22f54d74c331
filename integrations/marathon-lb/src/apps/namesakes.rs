//! Gives apps of several Marathons that have the same id an id of their own.
//!
//! The id names an app's backends and selects it at the port for app ids. One app keeps the plain id, and the others get
//! their source's name after it: `/web@team`. An app keeps the id that it has for as long as it exists.

use crate::Options;
use crate::app::App;
use crate::routes::{Memory, is_for_router};

/// Renames apps until all have different ids. They are sorted by id before and afterwards.
pub fn rename(apps: &mut [App], options: &Options, memory: &Memory) {
    let has_namesakes = apps.windows(2).any(|pair| pair[0].id == pair[1].id);
    if !has_namesakes && !memory.has_renamed_apps() {
        return;
    }

    for namesakes in apps.chunk_by_mut(|one, other| one.id == other.id) {
        // An app for other routers must not take the id from one that this router publishes.
        if namesakes.len() > 1 {
            namesakes.sort_by_cached_key(|app| {
                let has_id =
                    memory.source_of(&app.id) == app.source.as_ref().map(|source| source.as_str());
                (!is_for_router(app, options), !has_id, app.since)
            });
        }

        let mut is_free = true;
        for app in namesakes {
            let Some(source) = &app.source else { continue };
            let long_id = model::App::id_in_source(&app.id, source);

            if is_free && memory.source_of(&long_id).is_none() {
                is_free = false;
            } else {
                app.id = long_id;
            }
        }
    }

    apps.sort_by(|one, other| one.id.cmp(&other.id));
}
