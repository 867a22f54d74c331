//! The running containers, as far as they were inspected, and the set of their instances: pure.

use super::Rules;
use super::container::Container;
use super::instances::convert;
use model::{Folded, InstanceId, Text};
use seams::{Complaint, Listed, Set};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// How long an instance is reported as ended.
const ENDED_FOR: Duration = Duration::from_secs(600);
/// The most instances that are reported as ended. The loss guard decides about further ones.
const MAX_ENDED: usize = 10_000;

/// What is known of a daemon's containers.
#[derive(Default)]
pub struct Known {
    /// By id.
    containers: BTreeMap<String, Container>,
    /// Why the last inspection of a container failed, by id. What was known of it before stays.
    failures: BTreeMap<String, String>,
    /// The instances of the last set.
    listed: BTreeSet<InstanceId>,
    ended: BTreeMap<InstanceId, Instant>,
}

impl Known {
    /// The ids of all containers that run or could not be inspected.
    pub fn ids(&self) -> impl Iterator<Item = &String> {
        self.containers.keys().chain(self.failures.keys())
    }

    /// Notes what a container is now; `None` if it has ended. Returns whether that is a change.
    pub fn update(&mut self, id: &str, container: Option<Container>) -> bool {
        let container = container.filter(Container::is_running);
        let is_new = self.containers.get(id) != container.as_ref();
        match container {
            Some(container) => self.containers.insert(id.to_owned(), container),
            None => self.containers.remove(id),
        };
        self.failures.remove(id).is_some() || is_new
    }

    /// Notes that a container could not be inspected. Returns whether that is a change.
    pub fn fail(&mut self, id: &str, name: Option<&str>, why: &str) -> bool {
        let name = self.containers.get(id).map(|known| known.name.as_str()).or(name).unwrap_or(id);
        let detail = format!("container {name}: {why}");
        self.failures.insert(id.to_owned(), detail.clone()) != Some(detail)
    }

    /// The instances of all containers. Of two with the same id, that of the older container is taken.
    pub fn set(&mut self, rules: &Rules, now: Instant) -> Set {
        let cause = "container cannot be read";
        let failures =
            self.failures.values().map(|detail| Complaint { cause, detail: detail.clone() });
        let is_partial = self.failures.keys().any(|id| !self.containers.contains_key(id));
        let mut set = Set { complaints: failures.collect(), is_partial, ..Set::default() };
        let mut containers: Vec<&Container> = self.containers.values().collect();
        containers.sort_by_key(|container| container.created.trim_end_matches('Z'));
        let mut taken: BTreeMap<Folded, &str> = BTreeMap::new();
        for container in containers {
            let converted = convert(container, self.network_of(container), rules);
            set.complaints.extend(converted.complaints);
            for registration in converted.registrations {
                let id = &registration.instance.id;
                match taken.entry(id.fold()) {
                    Entry::Vacant(free) => {
                        free.insert(&container.name);
                        set.instances.push(Listed { host: Text::EMPTY, registration });
                    }
                    Entry::Occupied(first) => set.complaints.push(Complaint {
                        cause: "id is listed twice",
                        detail: format!(
                            "container {}: {id} is the id of container {}; give it another SERVICE_ID",
                            container.name,
                            first.get()
                        ),
                    }),
                }
            }
        }
        set.ended = self.note_ended(&set.instances, now);
        set
    }

    /// The container whose network namespace this one has.
    fn network_of<'k>(&'k self, container: &'k Container) -> &'k Container {
        let other =
            container.host_config.network_mode.strip_prefix("container:").and_then(|other| {
                let mut all = self.containers.values();
                self.containers.get(other).or_else(|| {
                    all.find(|known| known.name == other || known.id.starts_with(other))
                })
            });
        other.unwrap_or(container)
    }

    /// The instances that recent sets had. Each was removed because of what the daemon reported of its container, so
    /// the loss guard need not hold it.
    fn note_ended(&mut self, instances: &[Listed], now: Instant) -> BTreeSet<InstanceId> {
        let listed =
            instances.iter().map(|listed| listed.registration.instance.id.clone()).collect();
        let before = std::mem::replace(&mut self.listed, listed);
        self.ended.retain(|id, since| now < *since + ENDED_FOR && !self.listed.contains(id));
        let room = MAX_ENDED.saturating_sub(self.ended.len());
        self.ended.extend(before.difference(&self.listed).take(room).map(|id| (id.clone(), now)));
        self.ended.keys().cloned().collect()
    }
}
