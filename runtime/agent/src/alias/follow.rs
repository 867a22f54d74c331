//! Schedules the evaluation of alias checks. Pure.
//!
//! The caller evaluates those from [`Aliases::take_due_local`] immediately. Those from
//! [`Aliases::start_round`] are evaluated in one round at a time, however many rows of the catalog
//! change.

use super::Target;
use crate::time::Moment;
use algorithms::Backoff;
use model::{Folded, NodeName};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Every alias is evaluated at least this often.
const REFRESH: Duration = Duration::from_secs(60);
/// The shortest time between two rounds over the catalog, however often it changes.
const SPACING: Duration = Duration::from_millis(100);
/// The delay after a round failed; doubled after each further failure, up to [`REFRESH`].
const FIRST_RETRY: Duration = Duration::from_secs(1);

/// All alias checks of an agent.
#[derive(Debug, Default)]
pub struct Aliases {
    targets: BTreeMap<Folded, Target>,
    local: LocalAliases,
    catalog: CatalogAliases,
}

/// Aliases whose target is an instance of this agent.
#[derive(Debug, Default)]
struct LocalAliases {
    /// Pairs of target instance and alias.
    followers: BTreeSet<(Folded, Folded)>,
    due: BTreeMap<Folded, Moment>,
    timers: BTreeSet<(Moment, Folded)>,
}

/// Aliases whose target is in the catalog.
#[derive(Debug, Default)]
struct CatalogAliases {
    aliases: BTreeSet<Folded>,
    due: Option<Moment>,
    /// When the next round may start at the earliest.
    earliest: Moment,
    running: bool,
    failures: u32,
}

impl Aliases {
    /// Adds an alias or changes its target. It is evaluated immediately.
    pub fn watch(&mut self, id: &Folded, target: Target, now: Moment) {
        self.forget(id);
        if target.is_local() {
            self.local.followers.insert((target.instance.fold(), id.clone()));
            self.local.set(id, now);
        } else {
            self.catalog.aliases.insert(id.clone());
            self.catalog.schedule_round(now);
        }
        self.targets.insert(id.clone(), target);
    }

    /// Removes a check that was deleted or is no longer an alias.
    pub fn forget(&mut self, id: &Folded) {
        let Some(target) = self.targets.remove(id) else { return };
        self.local.followers.remove(&(target.instance.fold(), id.clone()));
        if let Some(due) = self.local.due.remove(id) {
            self.local.timers.remove(&(due, id.clone()));
        }
        self.catalog.aliases.remove(id);
    }

    /// Must be called when an instance of this agent was added, changed or removed, or one of its
    /// checks was.
    pub fn instance_changed(&mut self, instance: &Folded, now: Moment) {
        let first = (instance.clone(), Folded::default());
        let followers = self.local.followers.range(first..).take_while(|(of, _)| of == instance);
        let followers: Vec<Folded> = followers.map(|(_, alias)| alias.clone()).collect();
        followers.iter().for_each(|alias| self.local.set(alias, now));
    }

    /// Must be called when a row of a target's node changed in the catalog.
    pub fn catalog_changed(&mut self, now: Moment) {
        self.catalog.schedule_round(now);
    }

    /// When the next evaluation is due.
    pub fn next_due(&self) -> Option<Moment> {
        let local = self.local.timers.first().map(|(due, _)| *due);
        let catalog = if self.catalog.running { None } else { self.catalog.due };
        local.into_iter().chain(catalog).min()
    }

    /// The target of an alias.
    pub fn target(&self, id: &Folded) -> Option<&Target> {
        self.targets.get(id)
    }

    /// The aliases of this agent's instances that are due now.
    pub fn take_due_local(&mut self, now: Moment) -> Vec<Folded> {
        let due = self.local.timers.iter().take_while(|(due, _)| *due <= now);
        let due: Vec<Folded> = due.map(|(_, id)| id.clone()).collect();
        due.iter().for_each(|id| self.local.set(id, now + REFRESH));
        due
    }

    /// Starts a round over the aliases with targets in the catalog, if one is due.
    pub fn start_round(&mut self, now: Moment) -> Option<Vec<(Folded, Target)>> {
        self.catalog.due.take_if(|due| *due <= now && !self.catalog.running)?;
        if self.catalog.aliases.is_empty() {
            return None;
        }
        self.catalog.running = true;
        let aliases = self.catalog.aliases.iter();
        Some(aliases.map(|id| (id.clone(), self.targets[id].clone())).collect())
    }

    /// Ends the round. Returns whether both this round and the previous one failed.
    pub fn end_round(&mut self, failed: bool, now: Moment) -> bool {
        let catalog = &mut self.catalog;
        catalog.running = false;
        let again = catalog.failures > 0;
        catalog.failures = if failed { catalog.failures.saturating_add(1) } else { 0 };
        let pause = match catalog.failures {
            0 => SPACING,
            failures => Backoff::new(FIRST_RETRY, REFRESH).peek(failures - 1),
        };
        catalog.earliest = now + pause;
        let next = if failed { now + pause } else { now + REFRESH };
        catalog.due = Some(catalog.due.map_or(next, |due| due.max(catalog.earliest).min(next)));
        failed && again
    }

    /// Whether any alias has a target in the catalog.
    pub fn has_catalog_targets(&self) -> bool {
        !self.catalog.aliases.is_empty()
    }

    /// The nodes of all targets in the catalog.
    pub fn nodes(&self) -> BTreeMap<Folded, NodeName> {
        let targets = self.catalog.aliases.iter().map(|id| &self.targets[id].node);
        targets.map(|node| (node.fold(), node.clone())).collect()
    }
}

impl LocalAliases {
    fn set(&mut self, id: &Folded, due: Moment) {
        if let Some(old) = self.due.insert(id.clone(), due) {
            self.timers.remove(&(old, id.clone()));
        }
        self.timers.insert((due, id.clone()));
    }
}

impl CatalogAliases {
    fn schedule_round(&mut self, now: Moment) {
        let due = now.max(self.earliest);
        self.due = Some(self.due.map_or(due, |old| old.min(due)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Moment {
        Moment(Duration::from_millis(ms))
    }

    fn target(node: &str, instance: &str) -> Target {
        Target { node: node.into(), instance: instance.into() }
    }

    fn id(name: &str) -> Folded {
        Folded::new(name)
    }

    #[test]
    fn an_alias_of_a_local_instance_is_due_when_that_changes_and_every_minute() {
        let mut aliases = Aliases::default();
        aliases.watch(&id("a"), target("", "Web"), at(5));
        assert_eq!(aliases.next_due(), Some(at(5)));
        assert_eq!(aliases.take_due_local(at(5)), [id("a")]);
        assert_eq!(aliases.next_due(), Some(at(60_005)));
        aliases.instance_changed(&id("web2"), at(7));
        aliases.instance_changed(&id(""), at(7));
        assert!(aliases.take_due_local(at(7)).is_empty());
        aliases.instance_changed(&id("web"), at(8));
        aliases.instance_changed(&id("web"), at(9));
        assert_eq!(aliases.take_due_local(at(9)), [id("a")]);
        assert_eq!(aliases.take_due_local(at(60_009)), [id("a")]);
        aliases.forget(&id("a"));
        aliases.instance_changed(&id("web"), at(60_010));
        assert_eq!(aliases.next_due(), None);
    }

    #[test]
    fn an_alias_with_a_new_target_forgets_the_old_one() {
        let mut aliases = Aliases::default();
        aliases.watch(&id("a"), target("", "web"), at(0));
        aliases.watch(&id("a"), target("n2", "web"), at(0));
        assert!(aliases.take_due_local(at(0)).is_empty());
        assert_eq!(aliases.target(&id("a")), Some(&target("n2", "web")));
        assert_eq!(aliases.nodes().into_keys().collect::<Vec<_>>(), [id("n2")]);
        aliases.watch(&id("a"), target("", "db"), at(0));
        assert!(aliases.nodes().is_empty() && aliases.start_round(at(0)).is_none());
        assert_eq!(aliases.take_due_local(at(0)), [id("a")]);
    }

    #[test]
    fn aliases_of_the_catalog_are_evaluated_together_and_with_a_pause() {
        let mut aliases = Aliases::default();
        aliases.watch(&id("a"), target("n2", "web"), at(0));
        aliases.watch(&id("b"), target("N2", ""), at(0));
        assert_eq!(aliases.nodes().len(), 1);
        assert_eq!(aliases.start_round(at(0)).map(|round| round.len()), Some(2));
        aliases.catalog_changed(at(1));
        assert_eq!(aliases.start_round(at(1)), None, "one round at a time");
        assert_eq!(aliases.next_due(), None);
        assert!(!aliases.end_round(false, at(2)));
        assert_eq!(aliases.next_due(), Some(at(102)));
        assert!(aliases.start_round(at(101)).is_none() && aliases.start_round(at(102)).is_some());
        aliases.end_round(false, at(103));
        assert_eq!(aliases.next_due(), Some(at(60_103)));
        aliases.catalog_changed(at(900));
        assert_eq!(aliases.next_due(), Some(at(900)));
    }

    #[test]
    fn a_failed_round_is_retried_with_growing_delays() {
        let mut aliases = Aliases::default();
        aliases.watch(&id("a"), target("n2", "web"), at(0));
        let mut now = at(0);
        let mut waits = Vec::new();
        for round in 0..9 {
            assert!(aliases.start_round(now).is_some());
            assert_eq!(aliases.end_round(true, now), round > 0, "reported from the second on");
            let due = aliases.next_due().expect("a retry is due");
            waits.push(due.since(now).as_secs());
            now = due;
        }
        assert_eq!(waits, [1, 2, 4, 8, 16, 32, 60, 60, 60]);
        assert!(aliases.start_round(now).is_some());
        assert!(!aliases.end_round(false, now));
        assert_eq!(aliases.next_due(), Some(now + REFRESH));
    }
}
