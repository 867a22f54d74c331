//! What the leader knows about flapping instances, and the commands that make the catalog match it.
//!
//! All of it is derived from the catalog: suppressions from their checks, failures from the history. So a new leader
//! continues where the last one ended, and a write that fails is planned again at the next step.

use super::events::{self, Condition, Observed};
use super::mark::{self, is_damping};
use super::rule::{Event, Flaps, after};
use super::{Settings, share};
use crate::{
    Command, Condition as Is, Expectation, InstanceKey, NodeKey, Operation, RowName, ServiceKey,
    View,
};
use model::damping::{Mark, Suppression};
use model::{Check, Index, Instance, Row, Tenant, Timestamp};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The most instances whose failures are counted at a time. Further ones are not damped.
pub const MAX_TRACKED: usize = 10_000;

/// The least time between two writes of the check of one instance, however fast that flaps.
const UPDATE_PAUSE: Duration = Duration::from_secs(1);

/// The instances that have failed recently or are withheld.
#[derive(Debug)]
pub struct Damper {
    settings: Settings,
    /// The last entry that was read.
    index: Index,
    /// The time of the log then.
    time: Timestamp,
    tracked: BTreeMap<InstanceKey, Tracked>,
}

#[derive(Debug)]
struct Tracked {
    /// The instance when it was first tracked.
    row: Arc<Row<Instance>>,
    flaps: Flaps,
    /// Events up to this entry are included in the check of an earlier leader.
    known: Index,
    /// Whether the catalog may have its check.
    is_marked: bool,
    is_spared: bool,
    /// When its check may be updated again.
    next_update: Timestamp,
}

/// The result of a step.
#[derive(Debug, Default)]
pub struct Plan {
    /// What is to be written and logged.
    pub changes: Vec<Change>,
    /// When the next step is due if the catalog does not change; `None` if no instance is tracked.
    pub next: Option<Timestamp>,
    /// The number of flapping instances that are withheld once the changes are written.
    pub withheld: usize,
    /// The number of those that are not, because their service has too few stable ones.
    pub spared: usize,
}

/// A decision about an instance.
#[derive(Debug)]
pub struct Change {
    /// The instance.
    pub instance: Arc<Row<Instance>>,
    /// The decision.
    pub action: Action,
    /// Its command, to be written as the leader. All but a release are refused if the instance or its check
    /// has changed since the view.
    pub command: Option<Command>,
}

/// What happens to an instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// It is withheld from now on, after so many failures.
    Withhold(u32),
    /// Its check gets new numbers.
    Update,
    /// It flaps, but is not withheld, because its service has too few stable instances.
    Spare,
    /// It is no longer withheld.
    Release(Release),
}

/// Why an instance is no longer withheld.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Release {
    /// It was up for `stable_time`, or `max_time` has passed.
    Ended,
    /// Its service has too few stable instances.
    Needed,
    /// Damping was switched off for it.
    Disabled,
    /// It was registered with another service, address or port.
    Replaced,
}

/// An instance that is to be withheld if its service allows that.
struct Flapping<'v> {
    key: InstanceKey,
    row: &'v Arc<Row<Instance>>,
    check: Option<&'v Arc<Row<Check>>>,
    suppression: Suppression,
}

impl Damper {
    /// Continues the suppressions that a view has. The first step reads the whole history.
    pub fn new(settings: Settings, view: &View) -> Damper {
        let mut tracked = BTreeMap::new();
        for check in view.state().checks.of(Tenant::DEFAULT).filter(|check| is_damping(check)) {
            let key = NodeKey::new(Tenant::DEFAULT, &check.node).instance(&check.instance);
            let Some(row) = view.state().instance(&key) else { continue };
            let mark = check.damping();
            let flaps = Flaps::suppressed(mark.map(|mark| mark.suppression));
            let known = mark.map_or(Index(0), |mark| mark.index);
            tracked.insert(key, Tracked { flaps, known, is_marked: true, ..Tracked::new(row) });
        }
        Damper { settings, index: Index(0), time: view.time(), tracked }
    }

    /// Reads the entries since the last step, and compares the view with what is due at `now`, a time of the log.
    pub fn step(&mut self, view: &View, now: Timestamp) -> Plan {
        // An operator has set the time back.
        if view.time() < std::mem::replace(&mut self.time, view.time()) {
            *self = Damper::new(self.settings, view);
        }
        for observed in events::after(view, self.index, &self.settings) {
            self.observe(view, observed);
        }
        self.index = view.index();
        let mut plan = Plan::default();
        let mut services: BTreeMap<ServiceKey, Vec<Flapping>> = BTreeMap::new();
        let settings = &self.settings;
        self.tracked.retain(|key, tracked| {
            tracked.flaps.expire(now, settings);
            if let Some(one) = tracked.examine(view, now, key, settings, &mut plan) {
                let service = ServiceKey::new(key.tenant, &one.row.service);
                services.entry(service).or_default().push(one);
            }
            let end = tracked.flaps.end(settings);
            plan.wake_at(end);
            end.is_some() || tracked.is_marked
        });
        for (service, mut flapping) in services {
            // Those that are withheld stay so. If one has to be released, it is one that is up.
            flapping.sort_by_key(|Flapping { check, suppression, .. }| {
                (check.is_none(), suppression.up_since.is_some(), Reverse(suppression.failures))
            });
            let rows: Vec<&Instance> = flapping.iter().map(|one| &one.row.claim).collect();
            let granted = share::grant(view, &service, &rows, settings.max_percent);
            for (one, is_granted) in flapping.iter().zip(granted) {
                let Some(tracked) = self.tracked.get_mut(&one.key) else { continue };
                match is_granted {
                    true => tracked.withhold(one, view.index(), now, settings, &mut plan),
                    false => tracked.spare(one, &mut plan),
                }
            }
        }
        plan
    }

    fn observe(&mut self, view: &View, Observed { key, row, event, index, time }: Observed) {
        if !view.state().instance(&key).is_some_and(|present| is_same(present, &row)) {
            return;
        }
        let has_room = self.tracked.len() < MAX_TRACKED;
        let tracked = match event {
            Event::Failed if has_room => self.tracked.entry(key).or_insert(Tracked::new(&row)),
            // A write whose outcome was unknown may arrive after its suppression has ended.
            Event::Marked => self.tracked.entry(key).or_insert(Tracked::new(&row)),
            _ => match self.tracked.get_mut(&key) {
                Some(tracked) => tracked,
                None => return,
            },
        };
        if !is_same(&tracked.row, &row) {
            *tracked = Tracked { is_marked: tracked.is_marked, ..Tracked::new(&row) };
        }
        tracked.is_marked |= event == Event::Marked;
        if index > tracked.known {
            tracked.flaps.observe(event, time, &self.settings);
        }
    }
}

impl Tracked {
    fn new(row: &Arc<Row<Instance>>) -> Tracked {
        Tracked {
            row: Arc::clone(row),
            flaps: Flaps::default(),
            known: Index(0),
            is_marked: false,
            is_spared: false,
            next_update: Timestamp(0),
        }
    }

    /// Returns the instance if it is to be withheld, and otherwise plans the removal of its check.
    fn examine<'v>(
        &mut self,
        view: &'v View,
        now: Timestamp,
        key: &InstanceKey,
        settings: &Settings,
        plan: &mut Plan,
    ) -> Option<Flapping<'v>> {
        if self.flaps.suppression.is_none() && !self.is_marked {
            self.is_spared = false;
            return None;
        }
        let state = view.state();
        let Some(row) = state.instance(key) else {
            *self = Tracked::new(&self.row);
            return None;
        };
        let with_id = state.check(&key.node_key().check(&mark::check_id(&row.id)));
        let check = with_id.filter(|check| is_damping(check));
        self.is_marked = check.is_some();
        let reason = match &mut self.flaps.suppression {
            _ if !is_same(&self.row, row) => Release::Replaced,
            _ if state.served_instead(key.tenant, row).is_some() => Release::Replaced,
            // A check that a client has registered under that id is not the leader's to replace.
            _ if !settings.applies_to(row) || with_id.is_some() != check.is_some() => {
                Release::Disabled
            }
            None => Release::Ended,
            Some(suppression) => {
                // The history may have dropped the last change before it was read.
                let is_up = Condition::of(state, key).is_some_and(|it| it.is_up());
                suppression.up_since =
                    if is_up { suppression.up_since.or(Some(now)) } else { None };
                return Some(Flapping { key: key.clone(), row, check, suppression: *suppression });
            }
        };
        if reason != Release::Ended {
            self.flaps = Flaps::default();
        }
        plan.changes.extend(check.map(|check| release(row, check, reason)));
        None
    }

    fn withhold(
        &mut self,
        one: &Flapping,
        index: Index,
        now: Timestamp,
        settings: &Settings,
        plan: &mut Plan,
    ) {
        let Flapping { row, check, suppression, .. } = *one;
        plan.withheld += 1;
        self.is_marked = true;
        self.is_spared = false;
        let mark = Mark { suppression, end: settings.end(&suppression), index };
        let is_current = |check: &Check| {
            check.service_tags == row.tags
                && check.damping().is_some_and(|old| Mark { index, ..old } == mark)
        };
        let action = match check {
            None => Action::Withhold(suppression.failures),
            Some(check) if is_current(check) => return,
            Some(_) if now < self.next_update => return plan.wake_at(Some(self.next_update)),
            Some(_) => Action::Update,
        };
        self.next_update = after(now, UPDATE_PAUSE);
        let new = mark::check(mark, row, settings);
        // Without the conditions, an operator's release or a new registration in between would be overridden.
        let instance = RowName::Instance(row.node.clone(), row.id.clone());
        let old = RowName::Check(new.node.clone(), new.id.clone());
        let command = Command::Transact(vec![
            unchanged(instance, row.modified),
            Operation {
                does: Some(Box::new(Command::PutCheck(Box::new(new)))),
                ..unchanged(old, check.map_or(Index(0), |check| check.modified))
            },
        ]);
        plan.changes.push(Change { instance: Arc::clone(row), action, command: Some(command) });
    }

    fn spare(&mut self, one: &Flapping, plan: &mut Plan) {
        plan.spared += 1;
        let was_spared = std::mem::replace(&mut self.is_spared, true);
        if let Some(check) = one.check {
            plan.changes.push(release(one.row, check, Release::Needed));
        } else if !was_spared {
            let instance = Arc::clone(one.row);
            plan.changes.push(Change { instance, action: Action::Spare, command: None });
        }
    }
}

impl Plan {
    fn wake_at(&mut self, time: Option<Timestamp>) {
        self.next = self.next.into_iter().chain(time).min();
    }
}

/// Whether two versions of a row are the same endpoint. A new deployment under an old id does not inherit failures.
fn is_same(one: &Row<Instance>, other: &Row<Instance>) -> bool {
    (one.created, &one.service, &one.address, one.port)
        == (other.created, &other.service, &other.address, other.port)
}

fn release(row: &Arc<Row<Instance>>, check: &Check, reason: Release) -> Change {
    let command = Some(Command::RemoveCheck(check.node.clone(), check.id.clone()));
    Change { instance: Arc::clone(row), action: Action::Release(reason), command }
}

fn unchanged(row: RowName, since: Index) -> Operation {
    let expects = Some(Expectation { row, is: Is::Unchanged(since) });
    Operation { expects, ..Operation::default() }
}
