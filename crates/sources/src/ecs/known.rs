//! Everything that is known about the clusters of a source, and the set that follows from it.

use super::cluster::{Cluster, Polled, Tracked};
use super::documents::{Task, last_segment};
use super::instances::{self, Row};
use super::lookups::{Finder, Found, Lookup, Lookups};
use super::mapping::{Mapper, origin};
use super::settings::Rules;
use super::task::is_ending;
use model::{InstanceId, Phase, Text};
use seams::{CloudMapInstance, CloudMapSet, ServiceInstances, ServiceRef, Set};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

/// The state of a source. Times are those of a monotonic clock.
#[derive(Debug)]
pub struct Known {
    rules: Rules,
    region: Text,
    /// By name.
    pub clusters: BTreeMap<Text, Cluster>,
    pub lookups: Lookups,
    /// The rows of each task in the last set, by its id. They stay while something that the task needs is unknown.
    rows: HashMap<Text, Vec<Row>>,
    /// When the last poll began that was applied.
    polled_at: Duration,
    /// When the last poll began that has ended, whether it failed or not.
    pub attempted_at: Duration,
}

/// A set, and what must be read to complete or to renew it.
#[derive(Debug)]
pub struct Listing {
    pub set: Set,
    /// Sorted.
    pub due: Vec<Lookup>,
}

impl Known {
    /// Nothing is known yet.
    pub fn new(rules: Rules, region: Text) -> Known {
        let (clusters, lookups, rows, polled_at, attempted_at) = Default::default();
        Known { rules, region, clusters, lookups, rows, polled_at, attempted_at }
    }

    /// Sets the clusters, by their names or ARNs. The tasks of others are forgotten.
    pub fn set_clusters(&mut self, references: &[Text]) {
        let mut before = std::mem::take(&mut self.clusters);
        for reference in references {
            let name = last_segment(reference);
            let known = before.remove(name).unwrap_or_else(|| Cluster::new(reference.clone()));
            self.clusters.entry(name.into()).or_insert(known);
        }
    }

    /// The number of tasks.
    pub fn tasks(&self) -> usize {
        self.clusters.values().map(|cluster| cluster.tasks.len()).sum()
    }

    /// Whether any cluster was read.
    pub fn is_any_read(&self) -> bool {
        self.clusters.values().any(|cluster| cluster.read_at.is_some())
    }

    /// Those of the listed tasks of a cluster that must be described although events report their changes.
    pub fn unsettled(&self, cluster: &str, listed: &[Text]) -> Vec<Text> {
        let has_check = |task: &Task| match self
            .lookups
            .get(&Lookup::Definition(task.task_definition_arn.clone()))
        {
            Ok(Found::Definition(is)) => is.containers.iter().any(|one| one.has_health_check),
            _ => true,
        };
        let cluster = self.clusters.get(cluster);
        let is_unsettled = |arn: &&Text| cluster.is_none_or(|is| is.is_unsettled(arn, has_check));
        listed.iter().filter(is_unsettled).cloned().collect()
    }

    /// Applies a poll of a cluster that began at this time.
    pub fn apply_poll(&mut self, cluster: &str, polled: Polled, began: Duration) {
        if let Some(cluster) = self.clusters.get_mut(cluster) {
            cluster.apply_poll(polled, began);
            self.polled_at = began;
        }
    }

    /// Applies the task of an event; returns false if it is old or belongs to no cluster of this source.
    pub fn apply_event(&mut self, task: Task, now: Duration) -> bool {
        let is_here = task.cluster_arn.split(':').nth(3) == Some(&self.region);
        let cluster = self.clusters.get_mut(last_segment(&task.cluster_arn)).filter(|_| is_here);
        cluster.is_some_and(|cluster| cluster.apply_event(task, now))
    }

    /// The set. `is_local` says whether the catalog has a service of Cloud Map with an id.
    pub fn listing(&mut self, is_local: &dyn Fn(&str) -> bool) -> Listing {
        let Known { rules, region, clusters, lookups, rows, polled_at, attempted_at } = self;
        let (mut finder, mut complaints) = (Finder::new(lookups), BTreeSet::new());
        let (mut before, mut set, mut services) =
            (std::mem::take(rows), Set::default(), Services::default());
        for (name, cluster) in clusters.iter() {
            let Some(read_at) = cluster.read_at else {
                set.is_partial = true;
                continue;
            };
            let is_stale = rules.stale_after.is_some_and(|after| read_at + after < *attempted_at);
            let (finder, complaints) = (&mut finder, &mut complaints);
            let mut mapper = Mapper { rules, region, cluster: name, is_local, finder, complaints };
            set.ended.extend(cluster.ended().map(InstanceId::new));
            for (id, tracked) in &cluster.tasks {
                let listed = instances::rows(&mut mapper, cluster, tracked).ok();
                let Some(listed) = listed.or_else(|| Some(kept(before.remove(id)?, tracked)))
                else {
                    set.is_partial = true;
                    continue;
                };
                if !listed.iter().any(|row| row.member.id == *id) {
                    // Its rows were not lost: it belongs to no service any more.
                    set.ended.insert(InstanceId::new(id));
                }
                listed.iter().for_each(|row| services.add(row, is_stale));
                rows.insert(id.clone(), listed);
            }
        }
        let needed = finder.needed;
        lookups.keep(&needed);
        let mut due: Vec<_> =
            needed.into_iter().filter(|one| lookups.is_due(one, *polled_at)).collect();
        due.sort();
        complaints.extend(lookups.failures().cloned());
        set.complaints = complaints.into_iter().collect();
        let origins = (rules.prunes_services && !set.is_partial).then(|| origins(clusters));
        set.cloud_map = Some(CloudMapSet {
            region: region.clone(),
            vpc: rules.vpc.clone(),
            consul_name: rules.consul_name.clone(),
            services: services.finish(),
            origins,
        });
        Listing { set, due }
    }
}

/// The earlier rows of a task. A task that is being stopped must not stay listed.
fn kept(mut rows: Vec<Row>, tracked: &Tracked) -> Vec<Row> {
    if is_ending(&tracked.task) {
        rows.iter_mut().for_each(|row| row.member.phase = Phase::Killing);
    }
    rows
}

/// The ECS services and the groups of tasks that exist.
fn origins(clusters: &BTreeMap<Text, Cluster>) -> BTreeSet<Text> {
    let mut origins = BTreeSet::new();
    for (name, cluster) in clusters {
        let active = cluster.services.values().filter(|service| service.is_active);
        origins.extend(active.map(|service| origin(name, &format!("service:{}", service.name))));
        let groups: BTreeSet<&Text> = cluster.tasks.values().map(|is| &is.task.group).collect();
        origins.extend(groups.into_iter().map(|group| origin(name, group)));
    }
    origins
}

/// The members of each service, while a set is made.
#[derive(Default)]
struct Services(BTreeMap<(Text, Text), Joined>);

struct Joined {
    service: ServiceRef,
    /// Whether `service` is that of a task that has started. Only then are its address families known.
    is_final: bool,
    members: BTreeMap<Text, CloudMapInstance>,
}

impl Services {
    fn add(&mut self, Row { service, member }: &Row, is_stale: bool) {
        let new = || Joined { service: service.clone(), is_final: false, members: BTreeMap::new() };
        let joined = self.0.entry(service.key()).or_insert_with(new);
        if !joined.is_final && member.is_listed() {
            (joined.service, joined.is_final) = (service.clone(), true);
        }
        let mut member = member.clone();
        if is_stale && member.is_listed() {
            member.phase = Phase::Unhealthy;
        }
        // The address of a load balancer is a row of each task behind it, and is as good as the best of them.
        let rank = |member: &CloudMapInstance| (member.is_listed(), member.phase == Phase::Running);
        if joined.members.get(&member.id).is_none_or(|known| rank(known) < rank(&member)) {
            joined.members.insert(member.id.clone(), member);
        }
    }

    fn finish(self) -> Vec<ServiceInstances> {
        let members = |Joined { service, members, .. }| ServiceInstances {
            service,
            instances: members.into_values().collect(),
        };
        self.0.into_values().map(members).collect()
    }
}

#[cfg(test)]
mod tests;
