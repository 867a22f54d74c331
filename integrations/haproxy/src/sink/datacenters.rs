//! The apps of several datacenters. Each is taken from the first in which one of its tasks gets traffic.

use crate::settings::DATACENTERS;
use catalog::assessment::Reason;
use catalog::{IfCached, Interest, View};
use gocompat::settings::Settings;
use marathon_lb::Options;
use marathon_lb::app::{App, Condition, Task};
use marathon_lb::apps::Apps;
use model::{Folded, Tenant, Text};
use rutter_core::Finding;
use sinks::outside::{Follows, Need, Needs, Outside};
use std::collections::HashSet;
use std::sync::Arc;

/// A datacenter, without a name if it is the own one, and its rows.
pub type Place = (Option<String>, Arc<View>);

/// The datacenters of a sink.
pub struct Datacenters {
    /// In the order of preference; `None` is the own one.
    names: Vec<Option<String>>,
    /// Follows the rows of the other datacenters.
    pub follows: Follows,
}

impl Datacenters {
    /// Requests nothing yet.
    pub fn new(settings: &Settings, outside: &Outside) -> Datacenters {
        let names = settings
            .texts(&DATACENTERS)
            .iter()
            .map(|name| (!outside.is_own(name)).then(|| name.to_lowercase()));
        let names = Some(Vec::from_iter(names)).filter(|it| !it.is_empty()).unwrap_or(vec![None]);
        Datacenters { names, follows: Follows::new(outside.clone()) }
    }

    /// Whether the sink follows no other datacenter.
    pub fn is_only_own(&self) -> bool {
        self.names == [None]
    }

    /// Their rows; the last known ones of those that do not respond come last. Only the first call waits for them.
    pub async fn views(&mut self, own: &Arc<View>) -> Result<Vec<Place>, Finding> {
        let need = |name: &String| {
            (Need::Rows(name.clone()), [Interest::Registry(Tenant::DEFAULT)].into())
        };
        let found =
            self.follows.fetch(&Needs::from_iter(self.names.iter().flatten().map(need))).await;
        let known = |name: &Option<String>| found.get(&Need::Rows(name.clone()?));
        let view = |name: &Option<String>| {
            if name.is_none() { Some(own) } else { known(name)?.view.as_ref() }
        };
        let mut places = Vec::from_iter(
            self.names.iter().filter_map(|name| Some((name.clone(), Arc::clone(view(name)?)))),
        );
        places.sort_by_key(|(name, _)| known(name).is_some_and(|it| it.error.is_some()));
        match self.follows.diagnostics().pop() {
            Some(diagnostic) if places.is_empty() => Err(diagnostic),
            _ => Ok(places),
        }
    }
}

/// The name of a node in another datacenter, where it may be the same as that of one here.
pub fn distant(node: &Folded, datacenter: &str) -> Folded {
    Folded::new(&format!("{}@{datacenter}", node.as_str()))
}

/// The apps of all these.
pub fn apps(places: &[Place], options: &Options) -> IfCached<Apps> {
    let mut all = Apps::default();
    let mut without_agent = HashSet::new();

    for (distance, (name, view)) in places.iter().enumerate() {
        let Apps { mut apps, diagnostics } = marathon_lb::apps::apps(view, options)?;
        if places.len() > 1 {
            let last_resorts = apps.iter().filter(|app| has_no_living_agent(app, view));
            without_agent.extend(last_resorts.map(|app| (app.id.clone(), distance)));
        }
        if let Some(name) = name {
            apps.iter_mut().for_each(|app| move_away(app, name));
        }
        all.apps.extend(apps.into_iter().map(|app| App { distance, ..app }));
        all.diagnostics.extend(diagnostics);
    }

    let rank = |app: &App| {
        let is_idle = app.tasks.iter().all(|task| task.condition != Condition::Ready);
        (is_idle, without_agent.contains(&(app.id.clone(), app.distance)))
    };
    all.apps.sort_by(|one, other| one.id.cmp(&other.id).then_with(|| rank(one).cmp(&rank(other))));

    // All sources of the chosen datacenter keep their app with that id.
    let mut chosen: Option<(Text, usize)> = None;
    all.apps.retain(|app| {
        chosen.take_if(|(id, _)| *id != app.id);
        let (_, distance) = chosen.get_or_insert_with(|| (app.id.clone(), app.distance));
        *distance == app.distance
    });

    Ok(all)
}

/// Whether the tasks that get traffic are only a last resort, which must not keep clients from a healthy datacenter.
fn has_no_living_agent(app: &App, view: &View) -> bool {
    let is_down = |task: &Task| {
        let row = view.instance(&task.instance).ok().flatten();
        row.is_some_and(|row| view.assess(Tenant::DEFAULT, row).has(Reason::AgentDown))
    };

    app.tasks.iter().filter(|task| task.condition == Condition::Ready).all(is_down)
}

/// Gives the rows of an app the names that they have as rows of another datacenter.
fn move_away(app: &mut App, datacenter: &str) {
    let of_tasks = app.tasks.iter_mut().map(|task| &mut task.instance);
    let of_variants = app.variants.iter_mut().flat_map(|variant| &mut variant.instances);

    for instance in of_tasks.chain(of_variants) {
        instance.node = distant(&instance.node, datacenter);
    }
}
