//! What is remembered of earlier configurations. Others save it as JSON.

mod saved;

use super::super::app::{App, Definition};
use super::{Routed, Used};
use model::Text;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The most refused definitions that are remembered of an app.
const MAX_REFUSED: usize = 8;

/// The most apps without tasks that are remembered.
const MAX_ABSENT: usize = 1_000;

/// The last good definition of each app, and the definitions that were refused.
///
/// Without it, HAProxy is configured from the current definitions alone. So a file that cannot be read is no reason to
/// stop: start with an empty memory.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Memory {
    apps: BTreeMap<Text, Remembered>,
}

/// What is remembered of an app.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
struct Remembered {
    /// The source of an app of Marathon.
    #[serde(skip_serializing_if = "Option::is_none")]
    source: Option<Text>,
    /// See [`App::variant_of`].
    #[serde(skip_serializing_if = "Option::is_none")]
    variant_of: Option<Text>,
    /// Whether the catalog has it with or without tasks. It is forgotten as soon as the catalog no longer has it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_defined: bool,
    /// The last definition that HAProxy has run with.
    #[serde(with = "saved::definition")]
    good: Option<Arc<Definition>>,
    /// The indexes of its ports that HAProxy has loaded, with or without tasks.
    loaded: BTreeSet<usize>,
    /// The ports that were chosen for it. The name is that of the saved files.
    held: Chosen,
    /// The refused definitions, the newest last.
    refused: Vec<Refused>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
struct Chosen {
    /// By the index of the app's port.
    assigned: BTreeMap<usize, u16>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Refused {
    #[serde(with = "saved::definition")]
    definition: Option<Arc<Definition>>,
    reason: String,
}

impl Memory {
    /// HAProxy runs with these routes.
    pub fn accept(&mut self, routed: &Routed) {
        let mut before = std::mem::take(&mut self.apps);
        for used in &routed.used {
            let mut app = before.remove(&used.app).unwrap_or_default();

            if let Some(source) = &used.source {
                let is_other_app =
                    app.source.as_deref().is_some_and(|known| known != source.as_str());
                if is_other_app {
                    app = Remembered::default();
                }
                app.source.get_or_insert_with(|| source.text().clone());
                app.is_defined = used.is_defined;
            }

            // HAProxy has not seen the definition of an app without tasks.
            if used.is_shown {
                app.good = Some(Arc::clone(&used.definition));
            }
            app.variant_of.clone_from(&used.variant_of);
            app.held.assigned.clone_from(&used.assigned);
            self.apps.insert(used.app.clone(), app);
        }

        for id in routed.left_out.union(&routed.vacant) {
            let Some(mut app) = before.remove(id) else { continue };

            // A vacant route needs the ports that were chosen for it.
            if !routed.vacant.contains(id) {
                app.held.assigned.clear();
            }
            self.apps.insert(id.clone(), app);
        }

        for (id, app) in &mut self.apps {
            app.loaded = routed.routes_of(id).iter().map(|route| route.index).collect();
        }
    }

    /// The source of the app that has this id.
    pub fn source_of(&self, app: &str) -> Option<&str> {
        self.apps.get(app)?.source.as_deref()
    }

    /// Whether any app has the name of its source in its id.
    pub fn has_renamed_apps(&self) -> bool {
        self.apps.keys().any(|id| id.contains('@'))
    }

    /// HAProxy or the renderer refuses the definition that these routes have for an app. Until it changes, the last
    /// good one is used, or the app is left out. Determine the routes again after this.
    pub fn refuse(&mut self, routed: &Routed, app: &str, reason: &str) {
        // A vacant route is nobody's loss. If the app's other routes are at fault, the next search finds them.
        if routed.vacant.contains(app) {
            return self.forget_vacancies(app);
        }

        let Some(used) = routed.used_by(app) else { return };
        let definition = &used.definition;
        let app = self.apps.entry(used.app.clone()).or_default();
        if app.good.as_ref() == Some(definition) {
            app.good = None;
        }
        app.refused.retain(|refused| refused.definition.as_ref() != Some(definition));
        app.refused
            .push(Refused { definition: Some(Arc::clone(definition)), reason: reason.to_owned() });
        if app.refused.len() > MAX_REFUSED {
            app.refused.remove(0);
        }
    }

    /// Leaves the vacant routes of an app out of the next configuration.
    pub fn forget_vacancies(&mut self, app: &str) {
        if let Some(app) = self.apps.get_mut(app) {
            app.loaded.clear();
        }
    }

    /// Leaves all vacant routes out of the next configuration.
    pub fn forget_all_vacancies(&mut self) {
        self.apps.values_mut().for_each(|app| app.loaded.clear());
    }

    /// Gives every refused definition another chance, for example because an operator requests a reload.
    pub fn forget_refusals(&mut self) {
        self.apps.values_mut().for_each(|app| app.refused.clear());
    }

    /// The same for these apps.
    pub fn forget_refusals_of(&mut self, apps: &BTreeSet<Text>) {
        self.apps
            .iter_mut()
            .filter(|(id, _)| apps.contains(*id))
            .for_each(|(_, app)| app.refused.clear());
    }

    /// The apps with a refused definition.
    pub fn refused_apps(&self) -> BTreeSet<Text> {
        self.apps
            .iter()
            .filter(|(_, app)| !app.refused.is_empty())
            .map(|(id, _)| id.clone())
            .collect()
    }

    /// Whether HAProxy serves an app with the definition that these routes have for it.
    pub fn is_good(&self, routed: &Routed, app: &Text) -> bool {
        let is_same = |used: &Used| self.good(app) == Some(&used.definition);

        routed.used_by(app).is_some_and(is_same) && !routed.vacant.contains(app)
    }

    /// Why a definition of an app was refused.
    pub(super) fn refusal(&self, app: &str, definition: &Arc<Definition>) -> Option<&str> {
        let refused = &self.apps.get(app)?.refused;
        let refused =
            refused.iter().find(|refused| refused.definition.as_ref() == Some(definition));
        refused.map(|refused| refused.reason.as_str())
    }

    pub(super) fn good(&self, app: &str) -> Option<&Arc<Definition>> {
        self.apps.get(app)?.good.as_ref()
    }

    /// The definition with which the running HAProxy has an app.
    pub(super) fn served(&self, app: &str) -> Option<&Arc<Definition>> {
        self.apps.get(app).filter(|app| !app.loaded.is_empty())?.good.as_ref()
    }

    /// The ports that were chosen for an app.
    pub(super) fn assigned(&self, app: &str) -> &BTreeMap<usize, u16> {
        const NONE: &BTreeMap<usize, u16> = &BTreeMap::new();

        self.apps.get(app).map_or(NONE, |app| &app.held.assigned)
    }

    /// The apps that HAProxy has loaded, each with the indexes of those ports.
    pub(super) fn loaded(&self) -> impl Iterator<Item = (&Text, &BTreeSet<usize>)> {
        self.apps.iter().map(|(id, app)| (id, &app.loaded))
    }

    /// An app that the catalog no longer has, with its last good definition. `None` if its absence means its deletion.
    pub(super) fn as_absent(&self, id: &Text) -> Option<App> {
        let app = self.apps.get(id).filter(|app| !app.is_defined)?;
        let definition = Arc::clone(app.good.as_ref()?);

        Some(App {
            id: id.clone(),
            definition,
            variant_of: app.variant_of.clone(),
            ..App::default()
        })
    }

    /// The apps that are known, but not among these, and may only lack tasks. A variant ends with its tasks.
    pub(super) fn absent(&self, apps: &[App]) -> Vec<App> {
        let listed: BTreeSet<&Text> = apps.iter().map(|app| &app.id).collect();
        let absent = self.apps.keys().filter(|id| !listed.contains(id));
        let absent = absent.filter_map(|id| self.as_absent(id));

        let mut absent: Vec<App> = absent.filter(|app| app.variant_of.is_none()).collect();
        absent.sort_by(|one, other| other.definition.version.cmp(&one.definition.version));
        absent.truncate(MAX_ABSENT);
        absent
    }
}
