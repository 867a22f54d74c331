//! The tasks and services of one cluster, merged from polls and events.
//!
//! Events arrive late, twice or never, and ECS's reads lag behind its events. The `version` of a task orders both:
//!
//! | a task arrives | and is applied if |
//! |---|---|
//! | in an event | its version is higher than the known one |
//! | in a poll | its version is not lower: health changes without a new version |
//! | without a version | always |
//!
//! The version of a task that is gone is kept for a while, so that a late event does not bring it back.

use super::documents::{Descriptions, Service, Task, last_segment};
use super::task::{is_ending, is_stopped};
use model::Text;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The most tasks of a cluster, with those that are gone. Events about further ones are ignored.
pub const MAX_TASKS: usize = 100_000;
/// How long a task that is gone is remembered.
const REMEMBERED: Duration = Duration::from_secs(600);
/// How long after its event a task may still be missing in the list of tasks.
const LIST_LAG: Duration = Duration::from_secs(5);

/// A cluster. Times are those of a monotonic clock.
#[derive(Debug, Default)]
pub struct Cluster {
    /// Its name or ARN, for requests.
    pub reference: Text,
    /// Its ARN, as soon as a poll has returned a task.
    arn: Text,
    /// When its last complete poll began.
    pub read_at: Option<Duration>,
    /// By id.
    pub tasks: BTreeMap<Text, Tracked>,
    gone: BTreeMap<Text, Gone>,
    /// By name.
    pub services: BTreeMap<Text, Service>,
    /// Why the last poll could not read single tasks, by their id. They keep their last known state.
    pub unreadable_tasks: BTreeMap<Text, String>,
    /// Why the last read could not read single services, by their name.
    pub unreadable_services: BTreeMap<Text, String>,
    /// The ids of the tasks that changed since the last set.
    pub changed: BTreeSet<Text>,
}

/// A task that exists.
#[derive(Debug)]
pub struct Tracked {
    pub task: Task,
    /// Whether `DescribeTasks` has returned it, and so its tags.
    pub is_described: bool,
    /// Since when it has its `lastStatus`.
    pub since: Duration,
    /// When its last description was requested.
    described_at: Duration,
    /// When its last event was applied.
    event_at: Option<Duration>,
}

#[derive(Debug)]
struct Gone {
    version: i64,
    at: Duration,
    /// Whether ECS has reported its end; otherwise it is only missing in the list.
    has_ended: bool,
}

/// A complete poll.
#[derive(Debug, Default)]
pub struct Polled {
    /// The ARNs of all tasks that are meant to run.
    pub listed: Vec<Text>,
    /// Of listed tasks, and of those that were looked up because they are not.
    pub described: Descriptions<Task>,
}

impl Cluster {
    /// A cluster that was not read yet.
    pub fn new(reference: Text) -> Cluster {
        Cluster { reference, ..Cluster::default() }
    }

    /// Whether a listed task must be described although events report its changes: it is new, or its health can change.
    pub fn is_unsettled(&self, arn: &str, has_check: impl Fn(&Task) -> bool) -> bool {
        self.tasks.get(last_segment(arn)).is_none_or(|Tracked { task, is_described, .. }| {
            !is_described
                || self.unreadable_tasks.contains_key(task.id())
                || task.last_status != "RUNNING"
                || has_check(task)
                || task.health_status.ends_with("HEALTHY")
        })
    }

    /// Notes a task from before the start, which is looked up unless it is listed.
    pub fn had(&mut self, id: Text, now: Duration) {
        self.remove(id, 0, false, now);
    }

    /// The tasks that are missing in a list and whose end is not confirmed, by ARN or id.
    pub fn unlisted(&self, listed: &[Text]) -> Vec<Text> {
        let listed: BTreeSet<&str> = listed.iter().map(|arn| last_segment(arn)).collect();
        let known =
            self.tasks.values().filter(|it| !is_ending(&it.task)).map(|it| &it.task.task_arn);
        let lost = self.gone.iter().filter(|(_, gone)| !gone.has_ended).map(|(id, _)| id);
        known.chain(lost).filter(|arn| !listed.contains(last_segment(arn))).cloned().collect()
    }

    /// Applies a poll that began at this time.
    pub fn apply_poll(&mut self, polled: Polled, began: Duration) {
        self.gone.retain(|_, gone| began.saturating_sub(gone.at) < REMEMBERED);
        let listed: BTreeSet<&str> = polled.listed.iter().map(|arn| last_segment(arn)).collect();
        let mut present = BTreeSet::new();
        for task in polled.described.found {
            present.extend((!is_ending(&task)).then(|| Text::new(task.id())));
            self.apply_description(task, began);
        }
        let is_absent = |(id, tracked): &(&Text, &Tracked)| {
            let lag = if is_ending(&tracked.task) { Duration::ZERO } else { LIST_LAG };
            !listed.contains(id.as_str())
                && (!present.contains(*id) || is_ending(&tracked.task))
                && tracked.event_at.is_none_or(|at| at + lag <= began)
        };
        let absent = self.tasks.iter().filter(is_absent);
        let absent: Vec<_> = absent.map(|(id, is)| (id.clone(), is_ending(&is.task))).collect();
        for (id, has_ended) in absent {
            self.remove(id, 0, has_ended, began);
        }
        for arn in &polled.described.missing {
            // A task that an event has just reported is not missing, but new.
            let id = last_segment(arn);
            let event_at = self.tasks.get(id).and_then(|tracked| tracked.event_at);
            if event_at.is_none_or(|at| at + LIST_LAG <= began) {
                self.remove(id.into(), 0, true, began);
            }
        }

        self.unreadable_tasks = polled.described.unreadable;
        self.read_at = Some(began);
    }

    /// A service that is being deleted is no longer listed, but its tasks still need it.
    pub fn replace_services(&mut self, services: Descriptions<Service>) {
        let used: BTreeSet<&str> = self.tasks.values().filter_map(|is| is.task.service()).collect();
        self.services.retain(|name, service| {
            if services.unreadable.contains_key(name) {
                return true;
            }

            service.is_active = false;
            used.contains(name.as_str())
        });

        self.services
            .extend(services.found.into_iter().map(|service| (service.name.clone(), service)));
        self.unreadable_services = services.unreadable;
    }

    /// Applies a task that `DescribeTasks` has returned.
    pub fn apply_description(&mut self, task: Task, now: Duration) {
        let id = Text::new(task.id());
        if self.arn != task.cluster_arn && !task.cluster_arn.is_empty() {
            self.arn = task.cluster_arn.clone();
        }
        let is_overtaken = self
            .tasks
            .get(&id)
            .is_some_and(|it| now < it.described_at && task.version <= it.task.version);
        if is_overtaken || task.version > 0 && task.version < self.version(&id) {
            self.changed.insert(id.clone());
            if let Some(tracked) = self.tasks.get_mut(&id) {
                tracked.task.tags = task.tags;
                tracked.is_described = true;
            }
            return;
        }
        let event_at = self.tasks.get(&id).and_then(|tracked| tracked.event_at);
        self.put(Tracked { task, is_described: true, event_at, since: now, described_at: now });
    }

    /// Applies the task of an event. Returns false if it is old, or about another cluster with this name.
    pub fn apply_event(&mut self, mut task: Task, now: Duration) -> bool {
        let id = Text::new(task.id());
        let is_foreign = !self.arn.is_empty() && self.arn != task.cluster_arn;
        let is_old = task.version > 0 && task.version <= self.version(&id);
        let is_full = self.tasks.len() + self.gone.len() >= MAX_TASKS;
        if is_foreign || is_old || (is_full && !self.tasks.contains_key(&id)) {
            return false;
        }
        let mut is_described = false;
        if let Some(known) = self.tasks.get(&id) {
            is_described = known.is_described;
            inherit(&mut task, &known.task);
        }
        let described_at = Duration::ZERO;
        self.put(Tracked { task, is_described, event_at: Some(now), since: now, described_at });
        true
    }

    /// Whether ECS has reported the end of a task recently.
    pub fn has_ended(&self, id: &str) -> bool {
        self.gone.get(id).is_some_and(|gone| gone.has_ended)
    }

    fn version(&self, id: &Text) -> i64 {
        let of_task = self.tasks.get(id).map(|tracked| tracked.task.version);
        of_task.or(self.gone.get(id).map(|gone| gone.version)).unwrap_or(0)
    }

    /// Stores a task. `since` is the current time, and is set back if the task's status is unchanged.
    fn put(&mut self, mut tracked: Tracked) {
        let id = Text::new(tracked.task.id());
        if is_stopped(&tracked.task) {
            return self.remove(id, tracked.task.version, true, tracked.since);
        }
        let known =
            self.tasks.get(&id).filter(|it| it.task.last_status == tracked.task.last_status);
        tracked.since = known.map_or(tracked.since, |it| it.since);
        self.changed.insert(id.clone());
        self.gone.remove(&id);
        self.tasks.insert(id, tracked);
    }

    fn remove(&mut self, id: Text, version: i64, has_ended: bool, at: Duration) {
        let version = version.max(self.version(&id));
        self.tasks.remove(&id);
        self.changed.insert(id.clone());
        self.gone.insert(id, Gone { version, at, has_ended });
    }
}

/// Completes the task of an event with what events do not always have: tags and health.
fn inherit(task: &mut Task, known: &Task) {
    task.tags = known.tags.clone();
    let mut statuses = task.containers.iter().map(|one| &one.health_status);
    if !task.health_status.is_empty() || statuses.any(|status| !status.is_empty()) {
        return;
    }
    task.health_status = known.health_status.clone();
    for container in &mut task.containers {
        if let Some(before) = known.containers.iter().find(|one| one.name == container.name) {
            container.health_status = before.health_status.clone();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn task(version: i64, status: &str) -> Task {
        let task_arn = "task/c/1".into();
        let cluster_arn = "cluster/c".into();
        Task { task_arn, cluster_arn, version, last_status: status.into(), ..Task::default() }
    }

    /// Runs steps like `poll 2 RUNNING`, `event 3 STOPPED`, `absent`, `missing` and `wait`; returns the task's status.
    fn after(steps: &str) -> String {
        let mut cluster = Cluster::default();
        let mut now = Duration::ZERO;
        for step in steps.split(", ") {
            let mut polled = Polled { listed: vec!["task/c/1".into()], ..Polled::default() };
            now += Duration::from_secs(1);
            match step.split(' ').collect::<Vec<_>>()[..] {
                ["poll", version, status] => {
                    polled.described.found.push(task(version.parse().unwrap(), status));
                }
                ["unlisted", version, status] => {
                    polled.listed.clear();
                    polled.described.found.push(task(version.parse().unwrap(), status));
                }
                ["absent"] => polled.listed.clear(),
                ["missing"] => polled.described.missing = polled.listed.clone(),
                ["event", version, status] => {
                    cluster.apply_event(task(version.parse().unwrap(), status), now);
                    continue;
                }
                ["wait", seconds] => now += Duration::from_secs(seconds.parse().unwrap()),
                _ => panic!("{step}"),
            }
            cluster.apply_poll(polled, now);
        }
        match cluster.tasks.get("1") {
            Some(tracked) => tracked.task.last_status.to_string(),
            None => if cluster.has_ended("1") { "ended" } else { "absent" }.to_owned(),
        }
    }

    #[test]
    fn the_version_orders_events_and_polls() {
        for (steps, expected) in [
            ("poll 3 RUNNING, event 2 PENDING", "RUNNING"),
            ("poll 3 RUNNING, event 3 PENDING", "RUNNING"),
            ("poll 2 PENDING, event 3 RUNNING", "RUNNING"),
            ("event 3 RUNNING, poll 2 PENDING", "RUNNING"),
            ("event 3 PENDING, poll 3 RUNNING", "RUNNING"),
            ("event 3 PENDING, poll 0 RUNNING", "RUNNING"),
            ("event 5 STOPPED, event 3 RUNNING", "ended"),
            ("event 5 STOPPED, poll 3 RUNNING", "ended"),
            ("event 5 STOPPED, wait 600", "absent"),
            ("poll 3 RUNNING, absent", "absent"),
            ("poll 3 RUNNING, absent, event 3 RUNNING", "absent"),
            ("poll 3 RUNNING, absent, poll 3 RUNNING", "RUNNING"),
            ("poll 3 RUNNING, missing", "ended"),
            ("missing, poll 1 PENDING", "PENDING"),
            ("event 3 RUNNING, absent, missing", "RUNNING"),
            ("event 3 RUNNING, wait 5, absent", "absent"),
            ("event 4 STOPPING, absent", "ended"),
            ("poll 3 RUNNING, unlisted 3 RUNNING", "RUNNING"),
            ("poll 3 RUNNING, unlisted 4 STOPPING", "ended"),
            ("poll 3 RUNNING, absent, unlisted 5 STOPPED", "ended"),
        ] {
            assert_eq!(after(steps), expected, "{steps}");
        }
    }

    #[test]
    fn an_event_keeps_the_tags_and_the_health_that_it_does_not_have() {
        let mut cluster = Cluster::default();
        let tags = BTreeMap::from([("a".into(), "b".into())]);
        let described = Task { tags, health_status: "HEALTHY".into(), ..task(1, "RUNNING") };
        cluster.apply_description(described.clone(), Duration::ZERO);
        assert!(cluster.apply_event(task(2, "RUNNING"), Duration::ZERO));
        assert_eq!(cluster.tasks["1"].task, Task { version: 2, ..described });
        let of_another_account = Task { cluster_arn: "2:cluster/c".into(), ..task(3, "STOPPED") };
        assert!(!cluster.apply_event(of_another_account, Duration::ZERO));
    }
}
