//! Everything that is known about the clusters of a source, and the set that follows from it.
//!
//! Each task is an item of the set. An event converts its task again, and a poll those of its cluster.

use super::cloud_map::CloudMap;
use super::cluster::{Cluster, Polled, Tracked};
use super::documents::{Descriptions, Service, Task, last_segment};
use super::instances;
use super::lookups::{Finder, Found, Lookup, Lookups, Unknown};
use super::mapping::{Mapper, origin};
use super::settings::Rules;
use super::task::is_ending;
use model::cloud_map::attribute;
use model::{Instance, InstanceId, Phase, Text};
use rutter_core::{Finding, Item, Part, Set, Unread};
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;
use std::time::Duration;

/// How long a task counts as waiting for its start or its health. The `startPeriod` of a check has at most 5 minutes.
const WAITING: Duration = Duration::from_secs(600);

/// The most tasks or services of a cluster that findings name for each cause.
const MAX_NAMED: usize = 10;

/// The state of a source. Times are those of a monotonic clock.
#[derive(Debug)]
pub struct Known {
    rules: Rules,
    region: Text,
    /// By name.
    pub clusters: BTreeMap<Text, Followed>,
    lookups: Lookups,
    /// What must be looked up.
    pub due: BTreeSet<Lookup>,
    /// The ids of the tasks from before the start, by the name of their cluster.
    earlier: BTreeMap<Text, Vec<Text>>,
    /// The ports of the tasks from before the start, by the key of their item, until that is made.
    earlier_ports: BTreeMap<Text, Vec<u16>>,
    /// Whether lookups were performed since the last set.
    has_results: bool,
    /// The provisioner of the set.
    cloud_map: Arc<CloudMap>,
    set: Set,
}

/// A cluster, with the state of its reads and of its items.
#[derive(Debug, Default)]
pub struct Followed {
    pub cluster: Cluster,
    /// The results of the last attempts to read its tasks and its services.
    reads: [Option<Result<(), Finding>>; 2],
    /// When its last successful poll ended.
    pub ended_at: Option<Duration>,
    /// Whether it was unreadable for longer than `stale_after`.
    is_stale: bool,
    /// Whether all its tasks are converted again.
    is_outdated: bool,
    needed: HashSet<Lookup>,
    /// The tasks that lack something, each with why and whether it has earlier rows.
    incomplete: BTreeMap<Text, (Unknown, bool)>,
    /// The tasks that wait for their start or their health, each with its target groups.
    waiting: BTreeMap<Text, Vec<Lookup>>,
}

/// The name of a cluster's part.
pub fn part(cluster: &str) -> Text {
    format!("cluster {cluster}").into()
}

impl Known {
    /// Nothing is known yet.
    pub fn new(rules: Rules, region: Text) -> Known {
        let (clusters, lookups, due, earlier, has_results) = Default::default();
        let cloud_map = Arc::new(CloudMap {
            region: region.clone(),
            vpc: rules.vpc.clone(),
            consul_name: rules.consul_name.clone(),
            origins: None,
        });
        let mut set = Set::default();
        set.provisioner = Some(cloud_map.clone());

        Known {
            rules,
            region,
            clusters,
            lookups,
            due,
            earlier,
            earlier_ports: BTreeMap::new(),
            has_results,
            cloud_map,
            set,
        }
    }

    /// Notes an instance from before the start.
    pub fn had(&mut self, row: &Instance) {
        if let Some(cluster) = cluster_of(row)
            && !is_of_balancer(row)
        {
            self.earlier.entry(cluster.clone()).or_default().push(row.id.as_str().into());

            let port = u16::try_from(row.port).ok().filter(|port| *port > 0);
            self.earlier_ports.entry(origin(cluster, row.id.as_str())).or_default().extend(port);
        }
    }

    /// Sets the clusters, by their names or ARNs. The tasks of others are forgotten.
    pub fn set_clusters(&mut self, references: &[Text], now: Duration) {
        let mut before = std::mem::take(&mut self.clusters);
        for reference in references {
            let name = last_segment(reference);
            let mut known = before.remove(name).unwrap_or_else(|| Followed {
                cluster: Cluster::new(reference.clone()),
                ..Followed::default()
            });
            for id in self.earlier.remove(name).unwrap_or_default() {
                known.cluster.had(id, now);
            }
            self.clusters.entry(name.into()).or_insert(known);
        }
        for (name, Followed { cluster, .. }) in before {
            for id in cluster.tasks.keys().chain(&cluster.changed) {
                self.set.put(&origin(&name, id), Item::default());
            }
        }
    }

    /// The number of tasks.
    pub fn tasks(&self) -> usize {
        self.clusters.values().map(|it| it.cluster.tasks.len()).sum()
    }

    /// Whether a first attempt to read something has not ended.
    pub fn is_pending(&self) -> bool {
        self.clusters.values().any(|it| {
            it.reads.contains(&None)
                || it.incomplete.values().any(|(why, _)| *why == Unknown::Pending)
        })
    }

    /// Why clusters cannot be read.
    pub fn failures(&self) -> impl Iterator<Item = &Finding> {
        self.clusters.values().filter_map(Followed::failure)
    }

    /// Those of the listed tasks of a cluster that must be described, and the tasks that must be looked up.
    pub fn to_describe(&self, cluster: &str, listed: &[Text], is_full: bool) -> [Vec<Text>; 2] {
        let Some(Followed { cluster, .. }) = self.clusters.get(cluster) else {
            return Default::default();
        };
        let has_check = |task: &Task| match self
            .lookups
            .get(&Lookup::Definition(task.task_definition_arn.clone()))
        {
            Ok(Found::Definition(is)) => is.containers.iter().any(|one| one.has_health_check),
            _ => true,
        };
        [
            listed
                .iter()
                .filter(|arn| is_full || cluster.is_unsettled(arn, has_check))
                .cloned()
                .collect(),
            cluster.unlisted(listed),
        ]
    }

    /// The ARNs of at most so many tasks of a cluster that wait, the newest first. Their target groups are due.
    pub fn waiting(&mut self, cluster: &str, most: usize, now: Duration) -> Vec<Text> {
        let Some(Followed { cluster, waiting, needed, .. }) = self.clusters.get(cluster) else {
            return Vec::new();
        };
        let poll = cluster.read_at.unwrap_or_default();
        let due = needed.iter().filter(|it| self.lookups.is_due(it, poll, now));
        self.due.extend(due.chain(waiting.values().flatten()).cloned());
        let mut tasks: Vec<&Tracked> = waiting
            .keys()
            .filter_map(|id| cluster.tasks.get(id))
            .filter(|it| now < it.since + WAITING)
            .collect();
        tasks.sort_by_key(|it| (it.task.last_status != "RUNNING", std::cmp::Reverse(it.since)));
        tasks.iter().take(most).map(|it| it.task.task_arn.clone()).collect()
    }

    /// Applies a poll of a cluster that began and ended at these times.
    pub fn apply_poll(
        &mut self,
        cluster: &str,
        polled: Result<Polled, Finding>,
        [began, ended]: [Duration; 2],
    ) {
        let Some(it) = self.clusters.get_mut(cluster) else { return };
        it.ended_at = polled.is_ok().then_some(ended).or(it.ended_at);
        it.reads[0] = Some(polled.map(|polled| it.cluster.apply_poll(polled, began)));
        it.is_stale = self
            .rules
            .stale_after
            .zip(it.cluster.read_at)
            .is_some_and(|(after, at)| at + after < began);
        it.is_outdated = true;
    }

    /// Applies a read of the services of a cluster.
    pub fn apply_services(
        &mut self,
        cluster: &str,
        services: Result<Descriptions<Service>, Finding>,
    ) {
        let Some(it) = self.clusters.get_mut(cluster) else { return };
        it.reads[1] = Some(services.map(|services| it.cluster.replace_services(services)));
        it.is_outdated = true;
    }

    /// Applies the task of an event; returns false if it is old or belongs to no cluster of this source.
    pub fn apply_event(&mut self, task: Task, now: Duration) -> bool {
        let is_here = task.cluster_arn.split(':').nth(3) == Some(&self.region);
        if !is_here {
            return false;
        }

        let known = self.clusters.get_mut(last_segment(&task.cluster_arn));
        known.is_some_and(|it| it.cluster.apply_event(task, now))
    }

    /// Applies a lookup that began at this time.
    pub fn record(&mut self, lookup: &Lookup, result: Result<Found, Finding>, at: Duration) {
        self.due.remove(lookup);
        self.has_results = true;
        if self.lookups.record(lookup.clone(), result, at) {
            self.clusters.values_mut().for_each(|it| it.is_outdated |= it.needed.contains(lookup));
        }
    }

    /// The set. `is_local` says whether the catalog has a service of Cloud Map with an id.
    pub fn set(&mut self, is_local: &dyn Fn(&str) -> bool, now: Duration) -> Set {
        let mut clusters = std::mem::take(&mut self.clusters);
        let mut is_polled = false;
        for (name, it) in clusters.iter_mut().filter(|(_, it)| !it.reads.contains(&None)) {
            let is_whole = std::mem::take(&mut it.is_outdated);
            if is_whole {
                it.needed.clear();
                it.cluster.changed.extend(it.cluster.tasks.keys().cloned());
            } else if self.has_results {
                it.cluster.changed.extend(it.incomplete.keys().cloned());
            }
            std::mem::take(&mut it.cluster.changed)
                .into_iter()
                .for_each(|id| self.convert(name, it, id, is_local, now));
            let poll = it.cluster.read_at.unwrap_or_default();
            if is_whole {
                let due = it.needed.iter().filter(|one| self.lookups.is_due(one, poll, now));
                self.due.extend(due.cloned());
            }
            is_polled |= is_whole;
        }
        self.set.parts = clusters.iter().map(|(name, it)| (part(name), it.part(name))).collect();
        if is_polled {
            self.lookups.keep(|lookup| clusters.values().any(|it| it.needed.contains(lookup)));
        }
        if std::mem::take(&mut self.has_results) || is_polled {
            self.set.notes =
                self.lookups.failures().cloned().collect::<BTreeSet<_>>().into_iter().collect();
            self.set.notes.extend(clusters.iter().flat_map(|(name, it)| it.findings(name)));
        }
        let prunes = self.rules.prunes_services
            && self.set.parts.values().all(|part| *part == Part::default());
        if is_polled || prunes && self.cloud_map.origins.is_none() {
            self.set_origins(prunes.then(|| Arc::new(origins(&clusters))));
        }
        self.clusters = clusters;
        self.set.ended.expire(now);
        self.set.clone()
    }

    /// Gives the set a new provisioner if the origins have changed. The sets that are already published keep theirs.
    fn set_origins(&mut self, origins: Option<Arc<BTreeSet<Text>>>) {
        if origins != self.cloud_map.origins {
            Arc::make_mut(&mut self.cloud_map).origins = origins;
            self.set.provisioner = Some(self.cloud_map.clone());
        }
    }

    /// The ports with which the task of an item was last listed.
    fn last_ports(&self, key: &Text) -> Vec<u16> {
        if let Some(earlier) = self.earlier_ports.get(key) {
            return earlier.clone();
        }

        let services = self.set.item(key).into_iter().flat_map(|item| &item.services);
        let members = services.flat_map(|of| &of.instances);
        members.filter_map(|member| member.attributes.get(attribute::PORT)?.parse().ok()).collect()
    }

    /// Makes the item of a task. While something that it needs is unknown, its rows stay.
    fn convert(
        &mut self,
        name: &Text,
        it: &mut Followed,
        id: Text,
        is_local: &dyn Fn(&str) -> bool,
        now: Duration,
    ) {
        let key = origin(name, &id);
        let mut item = Item::default();
        let mut finder = Finder::new(&self.lookups);
        it.incomplete.remove(&id);
        it.waiting.remove(&id);
        let Some(tracked) = it.cluster.tasks.get(&id) else {
            if it.cluster.has_ended(&id) {
                self.earlier_ports.remove(&key);
                self.set.ended.extend([InstanceId::new(id)]);
            }
            return self.set.put(&key, item);
        };
        let last_ports = self.last_ports(&key);
        let mut mapper = Mapper {
            last_ports: &last_ports,
            rules: &self.rules,
            region: &self.region,
            cluster: name,
            is_local,
            finder: &mut finder,
            item: &mut item,
        };
        match instances::rows(&mut mapper, &it.cluster, tracked) {
            Ok(rows) => {
                self.earlier_ports.remove(&key);
                // It was not lost if it belongs to no service any more.
                if rows.iter().flat_map(|row| &row.instances).all(|member| member.id != id) {
                    self.set.ended.extend([InstanceId::new(&id)]);
                }
                item.services = rows;
            }
            Err(why) => {
                item = self.set.item(&key).cloned().unwrap_or_default();
                it.incomplete.insert(id.clone(), (why, !item.services.is_empty()));
            }
        }
        for member in item.services.iter_mut().flat_map(|of| &mut of.instances) {
            if matches!(member.phase, Phase::Staging | Phase::Unhealthy)
                && now < tracked.since + WAITING
            {
                let groups = finder
                    .needed
                    .iter()
                    .filter(|it| member.is_listed() && matches!(it, Lookup::Targets(_)));
                it.waiting.insert(id.clone(), groups.cloned().collect());
            }
            if is_ending(&tracked.task) {
                member.phase = Phase::Killing;
            } else if it.is_stale && member.is_listed() {
                member.phase = Phase::Unhealthy;
            }
        }
        self.due.extend(finder.missing);
        it.needed.extend(finder.needed);
        self.set.put(&key, item);
    }
}

impl Followed {
    fn failure(&self) -> Option<&Finding> {
        self.reads.iter().flatten().find_map(|read| read.as_ref().err())
    }

    fn part(&self, name: &Text) -> Part {
        Part { error: self.failure().map(|it| it.detail.clone()), unread: self.unread(name) }
    }

    /// The instances that must stay in the catalog although the set may lack them.
    fn unread(&self, name: &Text) -> Option<Unread> {
        if self.cluster.read_at.is_none()
            || self.reads.contains(&None)
            || self.tasks_without_rows(Unknown::Pending).next().is_some()
        {
            return Some(Unread::new([name.clone()], is_in_clusters));
        }

        let never_read =
            self.cluster.unreadable_tasks.keys().filter(|id| !self.cluster.tasks.contains_key(*id));
        let ids: Vec<Text> =
            never_read.chain(self.tasks_without_rows(Unknown::Failed)).cloned().collect();
        if ids.is_empty() {
            return None;
        }

        let items = ids.iter().map(|id| origin(name, id));
        Some(Unread::new(items.chain([name.clone()]), may_be_of_items))
    }

    /// The ids of the tasks that have never been converted, for this reason.
    fn tasks_without_rows(&self, reason: Unknown) -> impl Iterator<Item = &Text> {
        let tasks =
            self.incomplete.iter().filter(move |(_, (why, has_rows))| *why == reason && !has_rows);
        tasks.map(|(id, _)| id)
    }

    /// Names the tasks and services that cannot be read while the rest of the cluster can.
    fn findings(&self, name: &str) -> Vec<Finding> {
        let mut findings = Vec::new();

        let Cluster { unreadable_tasks, unreadable_services, .. } = &self.cluster;
        for (noun, unreadable) in [("task", unreadable_tasks), ("service", unreadable_services)] {
            for (id, why) in unreadable.iter().take(MAX_NAMED) {
                let detail =
                    format!("{noun} {id} in cluster {name}: {why}; it keeps its last known state");
                let remedy = format!("inspect it with `aws ecs describe-{noun}s`");
                findings.push(
                    Finding::bad_input("description cannot be read", detail).with_remedy(remedy),
                );
            }
        }

        for id in self.tasks_without_rows(Unknown::Failed).take(MAX_NAMED) {
            let detail = format!(
                "task {id} in cluster {name}: something that it refers to, such as its definition or host, cannot be read"
            );
            let remedy = "correct the failed call that `rutter sources` shows";
            findings
                .push(Finding::bad_input("task cannot be registered", detail).with_remedy(remedy));
        }

        findings
    }
}

fn is_in_clusters(names: &BTreeSet<Text>, row: &Instance) -> bool {
    cluster_of(row).is_none_or(|name| names.contains(name))
}

/// Whether a row may belong to some tasks. `keys` has the keys of their items, and the name of their cluster.
fn may_be_of_items(keys: &BTreeSet<Text>, row: &Instance) -> bool {
    match cluster_of(row) {
        Some(cluster) if !is_of_balancer(row) => keys.contains(&origin(cluster, row.id.as_str())),
        // The row of a load balancer does not say which tasks are behind it.
        _ => is_in_clusters(keys, row),
    }
}

fn is_of_balancer(row: &Instance) -> bool {
    row.id.as_str().starts_with("lb-")
}

fn cluster_of(row: &Instance) -> Option<&Text> {
    row.meta.as_ref()?.get("ECS_CLUSTER_NAME")
}

/// The ECS services and the groups of tasks that exist.
fn origins(clusters: &BTreeMap<Text, Followed>) -> BTreeSet<Text> {
    let mut origins = BTreeSet::new();
    for (name, Followed { cluster, .. }) in clusters {
        let active = cluster.services.values().filter(|service| service.is_active);
        origins.extend(active.map(|service| origin(name, &format!("service:{}", service.name))));
        let unreadable = cluster.unreadable_services.keys();
        origins.extend(unreadable.map(|service| origin(name, &format!("service:{service}"))));
        let groups: BTreeSet<&Text> = cluster.tasks.values().map(|is| &is.task.group).collect();
        origins.extend(groups.into_iter().map(|group| origin(name, group)));
    }
    origins
}

#[cfg(test)]
mod tests;
