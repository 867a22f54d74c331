//! How many healthy instances a service needs.
//!
//! An instance states that in its metadata, which every way of registering can carry. The leader copies the newest statement
//! into a row of its own, so that it outlives the instances. Readers use only these rows. Decision 0056.

use crate::keys::{InstanceKey, NodeKey};
use crate::state::State;
use crate::tables::Before;
use crate::tables::history::PastRow;
use crate::{Command, ServiceKey, View};
use model::{Folded, Index, Instance, Row, Tenant};
use std::collections::{BTreeMap, BTreeSet};

/// The key in an instance's metadata. Its value is a whole number, and 0 withdraws an earlier statement.
pub const META_KEY: &str = "rutter_min_healthy";

/// The most services with a minimum. The statements of further services have no effect.
pub const MAX_SERVICES: usize = 50_000;

/// How many rows a scan of the instances reads in the time of one lookup. After a bulk write, the scan is cheaper.
const ROWS_PER_LOOKUP: usize = 8;

/// A number that an instance or an operator has stated.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Minimum {
    /// The number of healthy instances; 0 if the minimum is withdrawn.
    pub count: u32,
    /// When it was stated. It overrides all statements up to this index.
    pub stated_at: Index,
}

/// Writes or removes the minimum of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetMinimum {
    /// The service.
    pub service: Folded,
    /// The new row; `None` removes the row.
    pub minimum: Option<Minimum>,
    /// If set, the row must have been last changed at this index, where 0 means never.
    pub unchanged: Option<Index>,
}

impl Minimum {
    /// The command that stores it, whatever the service has now.
    pub fn command(self, service: Folded) -> Command {
        set(service, Some(self), None)
    }
}

fn set(service: Folded, minimum: Option<Minimum>, unchanged: Option<Index>) -> Command {
    Command::SetMinimum(Box::new(SetMinimum { service, minimum, unchanged }))
}

/// What an instance states. The error is a value that is no whole number.
pub fn stated_by(instance: &Instance) -> Option<Result<u32, &str>> {
    let value = instance.meta.as_ref()?.get(META_KEY)?.as_str();

    Some(value.trim().parse().map_err(|_| value))
}

/// On a server: the commands that store what instances have stated after the index `since`.
///
/// Each has a condition, so it never replaces what an operator has stated after this view.
pub fn adoptions(view: &View, since: Index) -> Vec<Command> {
    let stored = &view.state().minimums;
    let mut commands = Vec::new();
    let mut additions = Vec::new();

    for (service, new) in newest_statements(view, since) {
        let key = ServiceKey { tenant: Tenant::DEFAULT, service };
        let row = stored.get(&key);
        let old = row.map(|row| row.claim).unwrap_or_default();
        if new.stated_at <= old.stated_at || new.count == old.count {
            continue;
        }

        match row {
            Some(row) => commands.push(set(key.service, Some(new), Some(row.modified))),
            None => additions.push(set(key.service, Some(new), Some(Index(0)))),
        }
    }

    commands.extend(additions.into_iter().take(MAX_SERVICES.saturating_sub(stored.len())));
    commands
}

/// On a server: the commands that remove the rows of withdrawn minimums.
///
/// Such a row must stay while an instance or the history has an older statement, which a new leader would adopt again.
pub fn removals(view: &View) -> Vec<Command> {
    let mut withdrawn = Vec::from_iter(&view.state().minimums);
    withdrawn.retain(|(key, row)| key.tenant == Tenant::DEFAULT && row.count == 0);

    if !withdrawn.is_empty() {
        let stated = newest_statements(view, Index(0));
        withdrawn.retain(|(key, _)| !stated.contains_key(&key.service));
    }

    withdrawn
        .into_iter()
        .map(|(key, row)| set(key.service.clone(), None, Some(row.modified)))
        .collect()
}

/// The newest statement of each service. An instance that is written again with the same number states nothing new.
fn newest_statements(view: &View, since: Index) -> BTreeMap<Folded, Minimum> {
    let state = view.state();
    let mut newest = BTreeMap::new();

    // The history also has the instances that came and went since, such as a program that crashes as it starts.
    let stating = stating_instances(state, since);
    let mut later_versions = BTreeMap::new();
    for (index, entry) in state.history.entries.range(Index(since.0 + 1)..).rev() {
        for row in entry.rows.iter().rev() {
            let PastRow::Row(Before::Instance(key, before)) = row else { continue };
            if !stating.contains(key) {
                continue;
            }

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

/// Includes each instance that has changed after `since`, and has stated something in any version since then. Few do.
fn stating_instances(state: &State, since: Index) -> BTreeSet<InstanceKey> {
    let states = |row: &Row<Instance>| stated_by(row).is_some();
    let mut stating = BTreeSet::new();

    let mut changed = Vec::new();
    for row in state.entries_after(since).flat_map(|(_, entry)| &entry.rows) {
        match row {
            PastRow::Row(Before::Instance(key, Some(before))) if states(before) => {
                stating.insert(key.clone());
            }
            PastRow::Row(Before::Instance(key, _)) => changed.push(key),
            _ => {}
        }
    }

    if changed.len() * ROWS_PER_LOOKUP > state.instances.len() {
        let rows = state.instances.of(Tenant::DEFAULT).filter(|row| states(row));
        stating.extend(rows.map(|row| NodeKey::new(Tenant::DEFAULT, &row.node).instance(&row.id)));
    } else {
        changed.retain(|key| state.instance(key).is_some_and(|row| states(row)));
        stating.extend(changed.into_iter().cloned());
    }
    stating
}

fn add_statement(newest: &mut BTreeMap<Folded, Minimum>, row: &Row<Instance>, index: Index) {
    let Some(Ok(count)) = stated_by(row) else { return };

    let known = newest.entry(row.service.fold()).or_default();
    if index > known.stated_at {
        *known = Minimum { count, stated_at: index };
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
                        let minimum = Minimum { count: count.parse().unwrap(), stated_at: index };
                        minimum.command(Folded::new("web"))
                    }
                    (id, count) => register(id, count, index),
                });
            }

            rig.run(removals(&rig.view));
            rig.run(adoptions(&rig.view, Index(0)));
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
    fn a_single_change_among_many_instances_is_found_without_a_scan() {
        let mut rig = Rig::new();
        rig.does(put_node("n1", 0, "10.0.0.1"));
        for number in 0..2 * ROWS_PER_LOOKUP {
            rig.does(register(&format!("old-{number}"), "many", Index(0)));
        }

        let since = rig.view.index();
        rig.does(register("new", "4", since));
        rig.run(adoptions(&rig.view, since));

        assert_eq!(rig.view.min_healthy(&service_key("web")), Ok(4));
    }

    #[test]
    fn a_withdrawn_minimum_leaves_nothing_behind() {
        assert!(after("a=3, remove=a set=0, history=0").state().minimums.is_empty());
    }
}
