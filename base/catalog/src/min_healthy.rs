//! How many healthy instances a service needs.
//!
//! An instance states that in its metadata, which every way of registering can carry. The leader copies the newest statement
//! into a config entry, so that it outlives the instances. Readers use only these entries. Decision 0074.

use crate::tables::Before;
use crate::tables::history::PastRow;
use crate::{Command, ConfigEntryKey, IfCached, ServiceKey, View};
use gocompat::json::{Json, parse};
use model::{ConfigEntry, Folded, Index, Instance, Row, Tenant};
use std::collections::BTreeMap;

/// The key in an instance's metadata. Its value is a whole number, and 0 withdraws an earlier statement.
pub const META_KEY: &str = "rutter_min_healthy";

/// The kind of the config entries, which Consul's API neither accepts nor lists. Because it begins with `service-`, servers
/// of all versions protect an entry with the permissions of its service.
pub const KIND: &str = "service-rutter-min-healthy";

/// The most services with a minimum. The statements of further services have no effect.
pub const MAX_SERVICES: usize = 50_000;

/// A number that an instance or an operator has stated.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Statement {
    /// The number of healthy instances; 0 if the minimum is withdrawn.
    pub count: u32,
    /// When it was stated. It overrides all statements up to this index.
    pub index: Index,
}

impl Statement {
    /// The config entry that stores it.
    pub fn entry(self, service: &str) -> Box<ConfigEntry> {
        let body = format!(r#"{{"MinHealthy":"{}","StatedAt":"{}"}}"#, self.count, self.index.0);

        Box::new(ConfigEntry { kind: KIND.into(), name: service.into(), body: body.into() })
    }

    /// An entry that cannot be read states nothing.
    fn of_entry(entry: &ConfigEntry) -> Statement {
        let mut statement = Statement::default();
        let Ok(Json::Object(members)) = &parse(entry.body.as_bytes()) else { return statement };

        for (name, value) in members {
            let Json::String(number) = value else { continue };
            match &name[..] {
                "MinHealthy" => statement.count = number.parse().unwrap_or_default(),
                "StatedAt" => statement.index = Index(number.parse().unwrap_or_default()),
                _ => {}
            }
        }
        statement
    }
}

/// What an instance states. The error is a value that is no whole number.
pub fn stated_by(instance: &Instance) -> Option<Result<u32, &str>> {
    let value = instance.meta.as_ref()?.get(META_KEY)?.as_str();

    Some(value.trim().parse().map_err(|_| value))
}

impl View {
    /// The number of healthy instances that a service needs; 0 if it states none.
    pub fn min_healthy(&self, key: &ServiceKey) -> IfCached<u32> {
        let key = ConfigEntryKey::new(key.tenant, KIND, key.service.as_str());

        Ok(self.config_entry(&key)?.value.map_or(0, |row| Statement::of_entry(row).count))
    }

    /// The services that state a minimum, whether or not they have instances. Permissions are not checked.
    pub fn all_min_healthy(&self, tenant: Tenant) -> IfCached<impl Iterator<Item = (&str, u32)>> {
        let rows = self.config_entries(tenant, KIND)?.value.into_iter();
        let counts = rows.map(|row| (row.name.as_str(), Statement::of_entry(row).count));

        Ok(counts.filter(|(_, count)| *count > 0))
    }
}

/// The commands that store what instances have stated after the index `since`.
///
/// Each has a condition, so it never replaces what an operator has stated after this view.
pub fn adoptions(view: &View, since: Index) -> IfCached<Vec<Command>> {
    let mut commands = Vec::new();
    let mut additions = Vec::new();

    for (service, new) in newest_statements(view, since) {
        let key = ConfigEntryKey::new(Tenant::DEFAULT, KIND, service.as_str());
        let row = view.config_entry(&key)?.value;
        let old = row.map(|row| Statement::of_entry(row)).unwrap_or_default();
        if new.index <= old.index || new.count == old.count {
            continue;
        }

        let entry = new.entry(service.as_str());
        match row {
            Some(row) => commands.push(Command::PutConfigEntry(entry, Some(row.modified))),
            None => additions.push(Command::PutConfigEntry(entry, Some(Index(0)))),
        }
    }

    if !additions.is_empty() {
        let stored = view.config_entries(Tenant::DEFAULT, KIND)?.value.len();
        commands.extend(additions.into_iter().take(MAX_SERVICES.saturating_sub(stored)));
    }
    Ok(commands)
}

/// The commands that remove the entries of withdrawn minimums.
///
/// Such an entry must stay while an instance or the history has an older statement, which a new leader would adopt again.
pub fn removals(view: &View) -> IfCached<Vec<Command>> {
    let mut withdrawn = view.config_entries(Tenant::DEFAULT, KIND)?.value;
    withdrawn.retain(|row| Statement::of_entry(row).count == 0);

    if !withdrawn.is_empty() {
        let stated = newest_statements(view, Index(0));
        withdrawn.retain(|row| !stated.contains_key(&Folded::new(&row.name)));
    }

    let commands = withdrawn.into_iter().map(|row| Command::RemoveConfigEntry {
        kind: KIND.into(),
        name: row.name.clone(),
        unchanged: Some(row.modified),
    });
    Ok(commands.collect())
}

/// The newest statement of each service. An instance that is written again with the same number states nothing new.
fn newest_statements(view: &View, since: Index) -> BTreeMap<Folded, Statement> {
    let state = view.state();
    let mut newest = BTreeMap::new();

    // The history also has the instances that came and went since, such as a program that crashes as it starts.
    let mut later_versions = BTreeMap::new();
    for (index, entry) in state.history.entries.range(Index(since.0 + 1)..).rev() {
        for row in entry.rows.iter().rev() {
            let PastRow::Row(Before::Instance(key, before)) = row else { continue };
            let after = later_versions.insert(key, before.as_ref());
            let Some(after) = after.unwrap_or_else(|| state.instance(key)) else { continue };

            let is_repeated = before.as_ref().is_some_and(|before| {
                before.service == after.service && stated_by(before) == stated_by(after)
            });
            if key.tenant == Tenant::DEFAULT && !is_repeated {
                add_statement(&mut newest, after, *index);
            }
        }
    }

    if since < state.window().oldest {
        for row in state.instances.of(Tenant::DEFAULT) {
            add_statement(&mut newest, row, row.created);
        }
    }
    newest
}

fn add_statement(newest: &mut BTreeMap<Folded, Statement>, row: &Row<Instance>, index: Index) {
    let Some(Ok(count)) = stated_by(row) else { return };

    let known = newest.entry(row.service.fold()).or_default();
    if index > known.index {
        *known = Statement { count, index };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::HistoryLimits;
    use crate::tables::rig::{Rig, put_node, service_key};
    use model::Text;

    fn register(id: &str, count: &str, revision: Index) -> Command {
        let meta = [(META_KEY, count), ("revision", &revision.to_string())];

        Command::PutInstance(Box::new(Instance {
            node: "n1".into(),
            id: id.into(),
            service: "Web".into(),
            meta: Some(
                meta.iter().map(|(key, value)| (Text::new(key), Text::new(value))).collect(),
            ),
            ..Instance::default()
        }))
    }

    /// `a=3` registers an instance, `remove=a` removes it, and `set=2` is an operator's statement. At each comma and at the
    /// end, a new leader does its duty.
    fn after(steps: &str) -> View {
        let mut rig = Rig::new();
        rig.does(put_node("n1", 0, "10.0.0.1"));

        for term in steps.split(", ") {
            for step in term.split(' ') {
                let index = rig.view.index();
                rig.does(match step.split_once('=').unwrap() {
                    ("remove", id) => Command::RemoveInstance("n1".into(), id.into()),
                    ("history", entries) => Command::SetHistoryLimits(HistoryLimits {
                        entries: entries.parse().unwrap(),
                        ..HistoryLimits::default()
                    }),
                    ("set", count) => {
                        let statement = Statement { count: count.parse().unwrap(), index };
                        Command::PutConfigEntry(statement.entry("web"), None)
                    }
                    (id, count) => register(id, count, index),
                });
            }

            rig.run(removals(&rig.view).unwrap());
            rig.run(adoptions(&rig.view, Index(0)).unwrap());
        }
        rig.view
    }

    #[test]
    fn the_newest_statement_counts_and_outlives_its_instance() {
        for (steps, expected) in [
            ("a=3", 3),
            ("a=3 remove=a", 3),
            ("a=3 history=0", 3),
            ("a=3, remove=a history=0", 3),
            ("a=3, b=2", 2),
            ("a=3, a=2", 2),
            ("a=3, b=2, a=3", 2),
            ("a=3, b=2, remove=b history=0", 2),
            ("a=3, b=many", 3),
            ("a=3, b=0", 0),
            ("a=3 set=5", 5),
            ("a=3, set=0, history=0", 0),
            ("a=3, remove=a set=0", 0),
            ("a=3, set=0, b=3", 3),
        ] {
            assert_eq!(after(steps).min_healthy(&service_key("web")), Ok(expected), "{steps}");
        }
    }

    #[test]
    fn a_withdrawn_minimum_leaves_nothing_behind() {
        assert!(after("a=3, remove=a set=0, history=0").state().config_entries.is_empty());
    }
}
