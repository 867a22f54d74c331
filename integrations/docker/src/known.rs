//! The running containers, as far as they were inspected, and the set of their instances: pure.

use super::Rules;
use super::container::Container;
use super::instances::{Converted, convert, repository};
use model::{Folded, Instance, InstanceId, Text};
use rutter_core::{Finding, Item, Listed, Part, Set, Unread};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tracing::debug;

/// What is known of a daemon's containers. All maps are by the id of the container.
#[derive(Default)]
pub struct Known {
    containers: BTreeMap<String, Container>,
    /// The name of each container that could not be inspected, and why. What was known of it before stays.
    failures: BTreeMap<String, (String, Option<String>)>,
    converted: BTreeMap<String, Converted>,
    /// For each id of an instance, the containers that have it, the oldest first.
    claims: BTreeMap<Folded, BTreeSet<(String, String)>>,
    /// For each service that is named after an image, the number of instances of each such image.
    images: BTreeMap<Text, BTreeMap<String, usize>>,
    /// The containers that changed since the last set, and those that use the network of another.
    changed: BTreeSet<String>,
    joined: BTreeSet<String>,
    /// The instances from before the start, until all containers are known.
    pub earlier: Vec<InstanceId>,
    set: Set,
}

impl Known {
    /// The ids of all containers that run or could not be inspected.
    pub fn ids(&self) -> impl Iterator<Item = &String> {
        self.containers.keys().chain(self.failures.keys())
    }

    /// Whether a container runs, as far as is known.
    pub fn has(&self, id: &str) -> bool {
        self.containers.contains_key(id)
    }

    /// Notes what a container is now; `None` if it has ended. Returns whether that is a change.
    pub fn update(&mut self, id: &str, container: Option<Container>) -> bool {
        let container = container.filter(Container::is_running);
        let is_new = self.containers.get(id) != container.as_ref();
        if is_new {
            debug!(
                container = id,
                is_running = container.is_some(),
                "Docker container has changed"
            );
            self.release(id);
            self.containers.remove(id);
            self.joined.remove(id);
            if let Some(container) = container {
                if network_owner(&container).is_some() {
                    self.joined.insert(id.to_owned());
                }
                self.containers.insert(id.to_owned(), container);
            }
        }
        self.failures.remove(id).is_some() || is_new
    }

    /// Notes that a container could not be inspected, or without an error that it was not yet. Returns whether that is a change.
    pub fn fail(&mut self, id: &str, name: Option<&str>, why: Option<String>) -> bool {
        let name = self.containers.get(id).map(|known| known.name.as_str()).or(name).unwrap_or(id);
        let before = self.failures.remove(id).and_then(|(_, why)| why);
        let is_new = why.is_some() && why != before;
        self.failures.insert(id.to_owned(), (name.to_owned(), why.or(before)));
        is_new
    }

    /// The instances of all containers. `now` is the time since the start.
    pub fn set(&mut self, rules: &Rules, now: Duration) -> Set {
        self.joined.clone().iter().for_each(|id| self.release(id));
        self.changed.clone().iter().for_each(|id| self.claim(id, rules));

        let changed = std::mem::take(&mut self.changed);
        // Each is missing only because of what the daemon has reported of its container.
        let old =
            changed.iter().filter_map(|id| self.set.item(&id.as_str().into())).flat_map(Item::ids);
        let old: Vec<_> = old.collect();
        self.set.ended.extend(old);
        for id in changed {
            self.set.put(&id.as_str().into(), self.item(&id));
        }

        self.report_failures(rules);
        if !self.set.is_partial() {
            self.set.ended.extend(self.earlier.drain(..));
        }
        self.set.ended.expire(now);
        self.set.clone()
    }

    /// Withdraws the claims of a container, which is converted again for the next set.
    fn release(&mut self, id: &str) {
        self.changed.insert(id.to_owned());
        let Some(converted) = self.converted.remove(id) else { return };
        for key in converted.registrations.iter().map(|it| it.instance.id.fold()) {
            let mut others = self.claims.remove(&key).unwrap_or_default();
            others.retain(|(_, other)| other != id);
            self.changed.extend(others.iter().map(|(_, other)| other.clone()));
            self.claims.extend((!others.is_empty()).then_some((key, others)));
        }

        let image = repository(&self.containers[id]).to_owned();
        converted.named_by_image.iter().for_each(|service| self.count_image(service, &image, -1));
    }

    /// Converts a container unless that is done already, and claims the ids of its instances.
    fn claim(&mut self, id: &str, rules: &Rules) {
        let Some(container) = self.containers.get(id) else { return };
        if self.converted.contains_key(id) {
            return;
        }

        let converted = convert(container, self.network_of(container), rules);
        debug!(
            container = id,
            name = container.name,
            instances = converted.registrations.len(),
            "Docker container is converted"
        );

        let image = repository(container).to_owned();
        for registration in &converted.registrations {
            let all = self.claims.entry(registration.instance.id.fold()).or_default();
            self.changed.extend(all.iter().map(|(_, other)| other.clone()));
            all.insert((container.created.trim_end_matches('Z').to_owned(), id.to_owned()));
        }

        converted.named_by_image.iter().for_each(|service| self.count_image(service, &image, 1));
        self.converted.insert(id.to_owned(), converted);
    }

    /// Counts an instance that is named after its image, and reports the service if it has several images.
    fn count_image(&mut self, service: &Text, image: &str, step: isize) {
        let mut images = self.images.remove(service).unwrap_or_default();
        let count = images.remove(image).unwrap_or(0).saturating_add_signed(step);
        images.extend((count > 0).then(|| (image.to_owned(), count)));

        let fault = (images.len() > 1).then(|| {
            let names = Vec::from_iter(images.keys().map(String::as_str)).join(" and ");
            let detail = format!(
                "service {service}: the images {names} have this one name; set SERVICE_NAME"
            );
            (service.clone(), Finding::bad_input("several things have one name", detail))
        });
        self.set.put(
            &format!("service {service}").into(),
            Item { faults: fault.into_iter().collect(), ..Item::default() },
        );
        self.images.extend((!images.is_empty()).then(|| (service.clone(), images)));
    }

    /// The instances of a container. Of two with the same id, that of the older container is taken.
    fn item(&self, id: &str) -> Item {
        let Some(Converted { registrations, diagnostics, fault, .. }) = self.converted.get(id)
        else {
            return Item::default();
        };
        let mut item = Item {
            diagnostics: diagnostics.clone(),
            faults: fault.iter().cloned().collect(),
            ..Item::default()
        };

        for registration in registrations.iter().cloned() {
            let claimed = &registration.instance.id;
            match self.claims[&claimed.fold()].first().filter(|(_, first)| first != id) {
                None => item.instances.push(Listed { host: Text::EMPTY, registration }),
                Some((_, first)) => {
                    let name = &self.containers[id].name;
                    let first = &self.containers[first].name;
                    let detail = format!(
                        "container {name}: {claimed} is the id of container {first}; give it another SERVICE_ID"
                    );
                    item.diagnostics.push(Finding::bad_input("id is listed twice", detail));
                }
            }
        }
        item
    }

    fn report_failures(&mut self, rules: &Rules) {
        self.set.parts.clear();
        self.set.notes.clear();

        for (id, (name, error)) in &self.failures {
            let unread = (!self.has(id))
                .then(|| Unread::new([format!("{}:{name}", rules.node).into()], may_be_of));
            let diagnostic = |why| {
                Finding::bad_input("container cannot be read", format!("container {name}: {why}"))
            };
            self.set.notes.extend(error.as_ref().map(diagnostic));
            self.set
                .parts
                .insert(format!("container {name}").into(), Part { error: error.clone(), unread });
        }
    }

    /// The container whose network namespace this one has.
    fn network_of<'k>(&'k self, container: &'k Container) -> &'k Container {
        let other = network_owner(container).and_then(|other| {
            let mut all = self.containers.values();
            self.containers
                .get(other)
                .or_else(|| all.find(|known| known.name == other || known.id.starts_with(other)))
        });
        other.unwrap_or(container)
    }
}

fn network_owner(container: &Container) -> Option<&str> {
    container.host_config.network_mode.strip_prefix("container:")
}

/// Whether an instance may be that of a container `NODE:NAME`. An id that was set names no container.
fn may_be_of(containers: &BTreeSet<Text>, row: &Instance) -> bool {
    let id = row.id.as_str().trim_end_matches(":udp");
    let container = id
        .rsplit_once(':')
        .map(|(it, _)| it)
        .filter(|it| it.split_once(':').is_some_and(|(node, _)| node == row.node.as_str()));
    container.is_none_or(|it| containers.contains(it))
}
