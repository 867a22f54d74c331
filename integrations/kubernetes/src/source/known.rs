//! Keeps the objects of a cluster, and makes the set of all their instances. This module does no I/O.
//!
//! The set contains one *item* for each Service, so a change converts only that Service again. An item holds either the
//! instances or a *recipe*, which is a closure that rebuilds them on demand. A *part* is one namespace, all namespaces,
//! or the Nodes.
//!
//! A missing instance is reported as ended if its Service still exists, or if a watch event has deleted the Service.
//! If a Service is merely absent from a new list, the list may come from the wrong cluster. Its instances are then left
//! to the *loss guard*, which holds back the removal of many instances at once.

use super::claims::Claims;
use super::instances::{self, CheckResult, Converted, Input, listed};
use super::objects::{Key, Node, Objects, Service, Slice};
use super::settings::{Config, Part};
use model::{Folded, Instance, Row, ServiceName, Text};
use rutter_core::{CachedInstances, Finding, Item, Listed, Recipe, Set, Unread};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tracing::debug;

/// The output of the checks in a part that has been unreadable for too long.
const STALE: &str = "the API server cannot be read; see `rutter sources`";

/// The most Services that the report of a shared name lists.
const MAX_REPORTED: usize = 10;

/// The most instances in [`Recent`]. The recipes of further Services run each time.
const MAX_RECENT: usize = 1000;

/// What a reader of a part reports. An object is `None` if it was deleted.
#[derive(Debug)]
pub enum Update {
    Listed(Objects),
    ListedNodes(BTreeMap<Text, Node>),
    Service(Key, Option<Service>),
    Slice(Key, Option<Slice>),
    Node(Text, Option<Node>),
    /// The API server responds, and the objects are followed.
    Confirmed,
    Failed(String),
}

/// The state of a part. Times count from the start of the source.
#[derive(Debug, Default)]
pub struct Progress {
    /// When it was listed or confirmed last.
    pub read_at: Option<Duration>,
    pub error: Option<String>,
    /// When it was listed or confirmed last, or when its last event came.
    current_at: Duration,
    is_stale: bool,
}

/// Why a Service must be converted again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Cause {
    /// An event has deleted it, which confirms the end of its instances.
    Deleted,
    /// Anything else, including its absence from a new list.
    Changed,
}

/// The old and new instances of the Services that the last set has changed. The loop that writes the catalog reads them
/// several times, and would otherwise convert their Service each time.
#[derive(Default)]
struct Recent {
    cached: Vec<Arc<CachedInstances>>,
    instances: usize,
}

impl Recent {
    /// Caches the result of a recipe, unless that would exceed `MAX_RECENT`.
    fn keep(&mut self, recipe: &Recipe, instances: Vec<Listed>) {
        if self.instances + instances.len() <= MAX_RECENT {
            self.instances += instances.len();
            self.cached.push(recipe.cache(instances));
        }
    }
}

/// What is known of a cluster.
pub struct Known {
    config: Arc<Config>,
    pub parts: BTreeMap<Part, Progress>,
    /// Services and slices are in an `Arc` because the recipes in the set refer to them too.
    services: BTreeMap<Key, Arc<Service>>,
    slices: BTreeMap<Key, Arc<Slice>>,
    /// An index of the slices by Service: each pair is the key of a Service and the name of one of its slices.
    slices_of: BTreeSet<(Key, Text)>,
    nodes: BTreeMap<Text, Node>,
    /// The Services that need the Nodes.
    on_nodes: BTreeSet<Key>,
    /// The instances that the catalog had at the start, until their Service is converted.
    earlier: BTreeMap<Key, Vec<Arc<Row<Instance>>>>,
    /// Each catalog name that is derived from a Service's name, paired with that Service. It is used to find collisions.
    derived: BTreeSet<(Folded, Key)>,
    claims: Claims,
    /// The Services to convert again.
    changed: BTreeMap<Key, Cause>,
    recent: Recent,
    set: Set,
}

impl Known {
    /// Starts without any objects. `earlier` are the instances that the catalog already has from this source.
    pub fn new(config: Config, earlier: Vec<Arc<Row<Instance>>>) -> Known {
        let parts = config.parts.iter().map(|part| (part.clone(), Progress::default())).collect();

        let mut by_service = BTreeMap::<Key, Vec<Arc<Row<Instance>>>>::new();
        for row in earlier {
            let key = Key::in_id(row.id.as_str()).unwrap_or_default();
            by_service.entry(key).or_default().push(row);
        }

        let mut claims = Claims::default();
        for (key, rows) in &by_service {
            if let Some(row) = rows.first() {
                claims.served(key, row.service.fold());
            }
        }

        Known {
            config: Arc::new(config),
            parts,
            services: BTreeMap::new(),
            slices: BTreeMap::new(),
            slices_of: BTreeSet::new(),
            nodes: BTreeMap::new(),
            on_nodes: BTreeSet::new(),
            earlier: by_service,
            derived: BTreeSet::new(),
            claims,
            changed: BTreeMap::new(),
            recent: Recent::default(),
            set: Set::default(),
        }
    }

    /// Records what the reader of a part reports. Services are converted later, in [`Known::set`].
    pub fn update(&mut self, part: &Part, update: Update, now: Duration) {
        let Some(progress) = self.parts.get_mut(part) else { return };
        match &update {
            Update::Failed(error) => {
                progress.error = Some(error.clone());
                return;
            }
            Update::Listed(_) | Update::ListedNodes(_) | Update::Confirmed => {
                progress.read_at = Some(now);
                progress.error = None;
            }
            _ => {}
        }
        progress.current_at = now;

        match update {
            Update::Listed(objects) => self.replace(part, objects),
            Update::Service(key, service) => {
                let cause = if service.is_some() { Cause::Changed } else { Cause::Deleted };
                self.changed.insert(key.clone(), cause);
                self.put_service(key, service);
            }
            Update::Slice(key, slice) => self.put_slice(key, slice),
            Update::ListedNodes(nodes) => {
                self.nodes = nodes;
                self.mark_changed(self.on_nodes.clone());
            }
            Update::Node(name, node) if self.nodes.get(&name) != node.as_ref() => {
                put(&mut self.nodes, name, node);
                self.mark_changed(self.on_nodes.clone());
            }
            Update::Node(..) | Update::Confirmed | Update::Failed(_) => {}
        }
    }

    fn mark_changed(&mut self, services: impl IntoIterator<Item = Key>) {
        for key in services {
            self.changed.entry(key).or_insert(Cause::Changed);
        }
    }

    fn put_service(&mut self, key: Key, service: Option<Service>) {
        if self.services.get(&key).map(Arc::as_ref) != service.as_ref() {
            self.mark_changed([key.clone()]);
            put(&mut self.services, key, service.map(Arc::new));
        }
    }

    fn put_slice(&mut self, key: Key, slice: Option<Slice>) {
        let old = self.slices.get(&key).map(Arc::as_ref);
        if old == slice.as_ref() {
            return;
        }

        // An edit of its label moves a slice to another Service, and then both have changed.
        if let Some(service) = old.map(|it| key.beside(&it.service)) {
            self.slices_of.remove(&(service.clone(), key.name.clone()));
            self.mark_changed([service]);
        }
        if let Some(service) = slice.as_ref().map(|it| key.beside(&it.service)) {
            self.slices_of.insert((service.clone(), key.name.clone()));
            self.mark_changed([service]);
        }

        put(&mut self.slices, key, slice.map(Arc::new));
    }

    /// The keys of a map that belong to a part.
    fn keys_in<T>(&self, part: &Part, map: &BTreeMap<Key, T>) -> Vec<Key> {
        map.keys().filter(|key| self.config.part_of(&key.namespace) == *part).cloned().collect()
    }

    /// Replaces the objects of a part with a new list.
    fn replace(&mut self, part: &Part, new: Objects) {
        for key in self.keys_in(part, &self.services) {
            if !new.services.contains_key(&key) {
                self.put_service(key, None);
            }
        }
        for key in self.keys_in(part, &self.slices) {
            if !new.slices.contains_key(&key) {
                self.put_slice(key, None);
            }
        }

        for (key, service) in new.services {
            self.put_service(key, Some(service));
        }
        for (key, slice) in new.slices {
            self.put_slice(key, Some(slice));
        }

        // The list also decides about the instances that the catalog had at the start.
        self.mark_changed(self.keys_in(part, &self.earlier));
    }

    /// When the next part becomes stale, unless it is read before.
    pub fn stale_at(&self) -> Option<Duration> {
        let fresh = self.parts.iter().filter(|(part, it)| **part != Part::Nodes && !it.is_stale);
        Some(fresh.map(|(_, it)| it.current_at).min()? + self.config.stale_after?)
    }

    /// The set after all updates; `None` until each part was read or has failed.
    pub fn set(&mut self, now: Duration) -> Option<Set> {
        self.update_staleness(now);
        self.update_claims();

        self.recent = Recent::default();
        self.set.ended.expire(now);
        for (key, cause) in std::mem::take(&mut self.changed) {
            self.convert(&key, cause);
        }

        // The Nodes are read only while a Service needs them.
        if self.on_nodes.is_empty() {
            self.parts.remove(&Part::Nodes);
            self.nodes.clear();
        } else {
            self.parts.entry(Part::Nodes).or_default();
        }

        let is_first = self.set.parts.is_empty();
        let was_tried = |it: &Progress| it.read_at.is_some() || it.error.is_some() || it.is_stale;
        if is_first && !self.parts.values().all(was_tried) {
            return None;
        }

        let parts = self.parts.iter().map(|(part, it)| {
            let unread = it.read_at.is_none().then(|| self.unread(part));
            (part.name(), rutter_core::Part { error: it.error.clone(), unread })
        });
        self.set.parts = parts.collect();
        Some(self.set.clone())
    }

    /// Records the names that the changed Services ask for, and marks those as changed that gain or lose a name.
    fn update_claims(&mut self) {
        for key in self.changed.keys() {
            // The name of a Service stays reserved until its namespace is read.
            if !self.is_read(&self.config.part_of(&key.namespace)) {
                continue;
            }

            let last_name = self.claims.name_of(key);
            let service = self.services.get(key);
            let claim = service.and_then(|it| instances::claim(key, it, &self.config, last_name));
            self.claims.put(key, claim);
        }

        let affected = self.claims.decide();
        self.mark_changed(affected);
    }

    /// Marks all Services of a part as changed when that part becomes stale, or is no longer stale.
    fn update_staleness(&mut self, now: Duration) {
        for part in self.config.parts.clone() {
            let progress =
                self.parts.get_mut(&part).expect("only the part for Nodes is ever removed");
            let is_stale =
                self.config.stale_after.is_some_and(|after| now >= progress.current_at + after);
            if progress.is_stale == is_stale {
                continue;
            }

            debug!(
                source = self.config.name,
                part = %part.name(),
                is_stale,
                "staleness of Kubernetes objects changes"
            );
            progress.is_stale = is_stale;
            self.mark_changed(self.keys_in(&part, &self.services));
            self.mark_changed(self.keys_in(&part, &self.earlier));
        }
    }

    /// Recognizes the catalog's instances that belong to a part which was not read yet.
    fn unread(&self, part: &Part) -> Unread {
        // `names` contains either namespaces, or Services as `NAMESPACE/NAME`.
        let is_in = |names: &BTreeSet<Text>, instance: &Instance| {
            let key = Key::in_id(instance.id.as_str()).unwrap_or_default();
            names.contains(&key.namespace) || names.contains(key.to_string().as_str())
        };

        match part {
            Part::AllNamespaces => Unread::any(),
            Part::Namespace(name) => Unread::new([name.clone()], is_in),
            Part::Nodes => Unread::new(self.on_nodes.iter().map(|it| it.to_string().into()), is_in),
        }
    }

    fn is_read(&self, part: &Part) -> bool {
        self.parts.get(part).is_some_and(|it| it.read_at.is_some())
    }

    /// Replaces the item of one Service in the set.
    fn convert(&mut self, key: &Key, cause: Cause) {
        let item_key = Text::from(key.to_string());
        let before = self.set.item(&item_key).map(Item::whole);
        let published =
            before.iter().flat_map(|it| &it.instances).map(|it| &it.registration.instance);
        let earlier = self.earlier.get(key).into_iter().flatten().map(|row| &row.claim);
        let old = Vec::from_iter(published.chain(earlier));
        let last_name = old.first().map(|it| &it.service);

        let service = self.services.get(key);
        let nodes = self.is_read(&Part::Nodes).then_some(&self.nodes);
        let converter = service.map(|it| self.converter(key, it, last_name.cloned()));
        let Converted { mut item, is_derived, uses_nodes } =
            converter.as_ref().map(|convert| convert(nodes)).unwrap_or_default();

        // Until everything that a Service depends on was read, it keeps the instances that it had.
        let part = self.config.part_of(&key.namespace);
        let is_stale = self.parts.get(&part).is_some_and(|it| it.is_stale);
        let is_known = self.is_read(&part) && (!uses_nodes || nodes.is_some());
        if is_stale && is_known {
            item.instances = as_stale(item.instances.iter().map(|it| &it.registration.instance));
        } else if is_stale {
            // Reversed, so that a published instance replaces the earlier row with its id.
            let by_id = BTreeMap::from_iter(old.iter().rev().map(|it| (&it.id, *it)));
            item.instances = as_stale(by_id.into_values());
        } else if !is_known {
            item.instances = before.as_ref().map(|it| it.instances.clone()).unwrap_or_default();
        }

        let mut ended = Vec::new();
        if is_known && (service.is_some() || cause == Cause::Deleted) {
            let ids: BTreeSet<_> =
                item.instances.iter().map(|it| &it.registration.instance.id).collect();
            ended.extend(old.iter().map(|it| &it.id).filter(|id| !ids.contains(id)).cloned());
        }

        let old_name = last_name.map(|name| name.fold());
        let name = item.instances.first().map(|it| it.registration.instance.service.clone());
        let new_name = if is_derived { name.as_ref().map(ServiceName::fold) } else { None };
        let count = item.instances.len();
        debug!(
            source = self.config.name,
            service = %key,
            ?cause,
            instances = count,
            ended = ended.len(),
            "Kubernetes Service is converted"
        );

        if let Some(recipe) = self.set.item(&item_key).and_then(|it| it.recipe.as_ref())
            && let Some(before) = before
        {
            self.recent.keep(recipe, before.into_owned().instances);
        }

        // To save memory, the set has only a recipe for instances that follow from the Service and its slices alone.
        let is_reproducible = is_known && !is_stale && !uses_nodes;
        if is_reproducible && let Some((convert, name)) = converter.zip(name) {
            let recipe = Recipe::new(name, count, move || convert(None).item.instances);
            self.recent.keep(&recipe, std::mem::take(&mut item.instances));
            item.recipe = Some(recipe);
        }

        self.set.ended.extend(ended);
        self.set.put(&item_key, item);
        self.rename(key, old_name, new_name);
        if is_known {
            self.earlier.remove(key);
        }
        if uses_nodes {
            self.on_nodes.insert(key.clone());
        } else {
            self.on_nodes.remove(key);
        }
    }

    /// A function that converts a Service with the slices that it has now, and with the Nodes that are passed to it.
    fn converter(
        &self,
        key: &Key,
        service: &Arc<Service>,
        last_name: Option<ServiceName>,
    ) -> impl Fn(Option<&BTreeMap<Text, Node>>) -> Converted + use<> {
        let names =
            self.slices_of.range((key.clone(), Text::EMPTY)..).take_while(|(of, _)| of == key);
        let slices: Box<[_]> =
            names.map(|(_, name)| Arc::clone(&self.slices[&key.beside(name)])).collect();

        let rival = self.claims.rival(key).cloned();
        let key = key.clone();
        let service = Arc::clone(service);
        let config = Arc::clone(&self.config);
        move |nodes| {
            let slices = slices.iter().map(Arc::as_ref).collect();
            let last_name = last_name.clone();
            let rival = rival.as_ref();
            instances::convert(
                &Input { key: &key, service: &service, slices, nodes, last_name, rival },
                &config,
            )
        }
    }

    /// Records the derived name of a Service, and checks both its old and its new name for collisions.
    fn rename(&mut self, key: &Key, old: Option<Folded>, new: Option<Folded>) {
        let is_recorded = |name: &Folded| self.derived.contains(&(name.clone(), key.clone()));
        if old == new && new.as_ref().is_some_and(is_recorded) {
            return;
        }

        if let Some(old) = &old {
            self.derived.remove(&(old.clone(), key.clone()));
        }
        if let Some(new) = &new {
            self.derived.insert((new.clone(), key.clone()));
        }

        for name in old.into_iter().chain(new) {
            self.report_collision(&name);
        }
    }

    /// Reports that several Services have this name without an annotation that says so, or withdraws that report.
    fn report_collision(&mut self, name: &Folded) {
        let sharing =
            self.derived.range((name.clone(), Key::default())..).take_while(|(it, _)| it == name);
        let sharing = Vec::from_iter(sharing.map(|(_, key)| key.to_string()).take(MAX_REPORTED));

        let mut item = Item::default();
        if sharing.len() > 1 {
            let services = sharing.join(", ");
            let advice = "set the annotation service-name or the key add_namespace";
            let detail =
                format!("service {name}: the Services {services} have this one name; {advice}");
            let diagnostic = Finding::bad_input("several Services have one name", detail);
            item.faults = vec![(name.text().clone(), diagnostic)];
        }
        self.set.put(&format!("name {name}").into(), item);
    }
}

/// These instances, each with a critical check which says that the API server cannot be read.
fn as_stale<'i>(instances: impl Iterator<Item = &'i Instance>) -> Vec<Listed> {
    instances.map(|it| listed(it.clone(), Some(CheckResult::critical(STALE)))).collect()
}

/// Inserts a value, or removes the key if there is none.
fn put<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: Option<V>) {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}
