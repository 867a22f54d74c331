//! What follows from the order of the events about one instance.
//!
//! Marathon sends `instance_changed_event` when the condition or the goal of an instance changes, but the event shows only
//! the condition. A new condition comes directly after the `status_update_event` that caused it. So "Running" without such
//! a cause means a new goal, and the only other goals are to stop. Without the feature `task_killing`, nothing else
//! reveals a kill before the task has ended.
//!
//! Source: Marathon, `InstanceChangedEventsGenerator`, `InstanceUpdater.changeGoal`, `PostToEventStreamStepImpl`.

use super::uuid;
use crate::marathon::events::Condition;
use model::Text;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// The longest time between the arrival of two events that Marathon has sent together.
const TOGETHER: Duration = Duration::from_secs(2);

/// If the stream was opened between two such events, the second arrives within this time.
const OPENING: Duration = Duration::from_millis(50);

/// How long the events about an instance are remembered.
const MEMORY: Duration = Duration::from_secs(60);

/// The most instances that are remembered.
const MAX_INSTANCES: usize = 100_000;

/// The recent events of one stream.
#[derive(Debug, Default)]
pub(super) struct Announcements {
    /// By the UUID of the instance.
    instances: BTreeMap<Text, Heard>,
    /// When the stream was opened, until its first event about an app.
    opened_at: Option<Instant>,
}

#[derive(Debug)]
struct Heard {
    at: Instant,
    condition: Option<Condition>,
    /// The last status update, unless a condition has followed it.
    status: Option<StatusUpdate>,
    /// Whether a kill was announced while no task of the instance was known.
    has_unmatched_kill: bool,
}

#[derive(Debug, Clone, Copy)]
struct StatusUpdate {
    at: Instant,
    is_about_health: bool,
}

impl Announcements {
    /// Begins with a new stream. Events before it were missed, so their order is unknown.
    pub fn open(&mut self, now: Instant) {
        self.instances.retain(|_, heard| heard.has_unmatched_kill);
        self.opened_at = Some(now);
    }

    /// Notes that the stream has brought an event about an app.
    pub fn note_event(&mut self) {
        self.opened_at = None;
    }

    /// Notes a `status_update_event`.
    pub fn note_status(&mut self, task: &str, now: Instant) {
        self.heard(task, now).status = Some(StatusUpdate { at: now, is_about_health: false });
    }

    /// Notes an `instance_health_changed_event`. Returns whether it repeats what Mesos has said in a status update.
    pub fn note_health(&mut self, instance: &str, now: Instant) -> bool {
        match &mut self.heard(instance, now).status {
            Some(status) if !status.is_about_health && now - status.at <= TOGETHER => {
                status.is_about_health = true;
                true
            }
            _ => false,
        }
    }

    /// Notes an `instance_changed_event`. Returns whether it announces a kill; in doubt it does not.
    pub fn note_condition(&mut self, instance: &str, condition: Condition, now: Instant) -> bool {
        let may_have_missed_cause = self.opened_at.is_some_and(|at| now - at <= OPENING);
        let heard = self.heard(instance, now);
        let previous = heard.condition.replace(condition);
        let cause = heard.status.take().filter(|status| now - status.at <= TOGETHER);

        if condition != Condition::Running {
            heard.has_unmatched_kill = false;
            return false;
        }

        match previous {
            Some(Condition::Running) => cause.is_none_or(|status| status.is_about_health),
            Some(Condition::Provisioned | Condition::Other) => false,
            None => cause.is_none() && !may_have_missed_cause,
        }
    }

    /// Remembers a kill for a later read. The tasks of a deleted app are listed again if the app is created again.
    pub fn keep_kill(&mut self, instance: &str, now: Instant) {
        self.heard(instance, now).has_unmatched_kill = true;
    }

    /// When the kill of a task was announced, if that was before the task became known.
    pub fn kept_kill(&self, task: &str) -> Option<Instant> {
        if self.instances.is_empty() {
            return None;
        }

        let heard = self.instances.get(key(task))?;
        heard.has_unmatched_kill.then_some(heard.at)
    }

    /// Forgets the instances without recent events.
    pub fn forget(&mut self, now: Instant) {
        self.instances.retain(|_, heard| now - heard.at < MEMORY);
    }

    fn heard(&mut self, id: &str, now: Instant) -> &mut Heard {
        if self.instances.len() >= MAX_INSTANCES && !self.instances.contains_key(key(id)) {
            self.instances.pop_first();
        }

        let nothing = Heard { at: now, condition: None, status: None, has_unmatched_kill: false };
        let heard = self.instances.entry(Text::new(key(id))).or_insert(nothing);
        heard.at = now;
        heard
    }
}

fn key(id: &str) -> &str {
    uuid(id).unwrap_or(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn running_announces_a_kill_only_without_another_cause() {
        for (before, is_kill) in [
            ("", true),
            ("status", false),
            ("status health", false),
            ("status health pause", true),
            ("status running", true),
            ("status running status health", true),
            // The events about an unreachable agent were dropped, and it has returned.
            ("status running pause status", false),
            ("status other", false),
            ("status other status pause", false),
            ("status running open", false),
            ("open pause", true),
        ] {
            let mut heard = Announcements::default();
            let mut now = Instant::now();
            for word in before.split_whitespace() {
                match word {
                    "status" => heard.note_status("a", now),
                    "health" => assert!(heard.note_health("a", now)),
                    "running" => assert!(!heard.note_condition("a", Condition::Running, now)),
                    "other" => assert!(!heard.note_condition("a", Condition::Other, now)),
                    "open" => heard.open(now),
                    _ => now += TOGETHER * 2,
                }
            }

            assert_eq!(heard.note_condition("a", Condition::Running, now), is_kill, "{before}");
        }
    }
}
