//! Keeps the objects of a cluster, and makes the set of all their instances: pure.
//!
//! A change converts only its Service again. The end of an instance is confirmed if its Service still exists, or if an
//! event has deleted that. A Service that a new list lacks is left to the loss guard: it may be the wrong cluster.

use super::instances::{self, Input, listed};
use super::objects::{Key, Node, Objects, Service, Slice};
use super::settings::{Config, Part};
use model::{Folded, Instance, Row, ServiceName, Status, Text};
use rutter_core::{Diagnostic, Item, Recipe, Set, Unread};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The output of the checks in a part that has been unreadable for too long.
const STALE: &str = "the API server cannot be read; see `rutter sources`";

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
    /// The same, or when its last event came.
    current_at: Duration,
    is_stale: bool,
}

/// What is known of a cluster.
pub struct Known {
    config: Arc<Config>,
    pub parts: BTreeMap<Part, Progress>,
    /// The recipes of the set share them.
    services: BTreeMap<Key, Arc<Service>>,
    slices: BTreeMap<Key, Arc<Slice>>,
    /// The key of a Service, and the name of one of its slices.
    slices_of: BTreeSet<(Key, Text)>,
    nodes: BTreeMap<Text, Node>,
    /// The Services that need the Nodes.
    on_nodes: BTreeSet<Key>,
    /// The instances that the catalog had at the start, until their Service is converted.
    earlier: BTreeMap<Key, Vec<Arc<Row<Instance>>>>,
    /// The Services with instances whose name comes from their own.
    derived: BTreeSet<(Folded, Key)>,
    /// The Services to convert again, each with whether an event has deleted it.
    changed: BTreeMap<Key, bool>,
    set: Set,
}

impl Known {
    /// Nothing is read yet. `earlier` are the source's instances in the catalog.
    pub fn new(config: Config, earlier: Vec<Arc<Row<Instance>>>) -> Known {
        let parts = config.parts.iter().map(|part| (part.clone(), Progress::default())).collect();
        let (services, slices, slices_of, nodes, on_nodes, derived, changed, set) =
            Default::default();
        let mut known = Known {
            config: Arc::new(config),
            parts,
            services,
            slices,
            slices_of,
            nodes,
            on_nodes,
            earlier: BTreeMap::new(),
            derived,
            changed,
            set,
        };
        for row in earlier {
            known
                .earlier
                .entry(Key::in_id(row.id.as_str()).unwrap_or_default())
                .or_default()
                .push(row);
        }
        known
    }

    /// Takes what the reader of a part reports.
    pub fn update(&mut self, part: &Part, update: Update, now: Duration) {
        let Some(progress) = self.parts.get_mut(part) else { return };
        match &update {
            Update::Failed(error) => return progress.error = Some(error.clone()),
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
                self.changed.insert(key.clone(), service.is_none());
                self.put_service(key, service);
            }
            Update::Slice(key, slice) => self.put_slice(key, slice),
            Update::ListedNodes(nodes) => {
                self.nodes = nodes;
                self.change(self.on_nodes.clone());
            }
            Update::Node(name, node) if self.nodes.get(&name) != node.as_ref() => {
                put(&mut self.nodes, name, node);
                self.change(self.on_nodes.clone());
            }
            Update::Node(..) | Update::Confirmed | Update::Failed(_) => {}
        }
    }

    fn change(&mut self, services: impl IntoIterator<Item = Key>) {
        for key in services {
            self.changed.entry(key).or_default();
        }
    }

    fn put_service(&mut self, key: Key, service: Option<Service>) {
        if self.services.get(&key).map(Arc::as_ref) != service.as_ref() {
            self.change([key.clone()]);
            put(&mut self.services, key, service.map(Arc::new));
        }
    }

    fn put_slice(&mut self, key: Key, slice: Option<Slice>) {
        let old = self.slices.get(&key).map(Arc::as_ref);
        if old == slice.as_ref() {
            return;
        }
        let [old, new] = [old, slice.as_ref()].map(|it| it.map(|it| key.beside(&it.service)));
        if let Some(old) = &old {
            self.slices_of.remove(&(old.clone(), key.name.clone()));
        }
        self.slices_of.extend(new.clone().map(|new| (new, key.name.clone())));
        self.change(old.into_iter().chain(new));
        put(&mut self.slices, key, slice.map(Arc::new));
    }

    /// The keys of a map that belong to a part.
    fn keys_in<T>(&self, part: &Part, map: &BTreeMap<Key, T>) -> Vec<Key> {
        map.keys().filter(|key| self.config.part_of(&key.namespace) == *part).cloned().collect()
    }

    fn replace(&mut self, part: &Part, new: Objects) {
        for key in self
            .keys_in(part, &self.services)
            .into_iter()
            .filter(|it| !new.services.contains_key(it))
        {
            self.put_service(key, None);
        }
        for key in
            self.keys_in(part, &self.slices).into_iter().filter(|it| !new.slices.contains_key(it))
        {
            self.put_slice(key, None);
        }
        new.services.into_iter().for_each(|(key, service)| self.put_service(key, Some(service)));
        new.slices.into_iter().for_each(|(key, slice)| self.put_slice(key, Some(slice)));
        self.change(self.keys_in(part, &self.earlier));
    }

    /// When the next part becomes stale, unless it is read before.
    pub fn stale_at(&self) -> Option<Duration> {
        let fresh = self.parts.iter().filter(|(part, it)| **part != Part::Nodes && !it.is_stale);
        Some(fresh.map(|(_, it)| it.current_at).min()? + self.config.stale_after?)
    }

    /// The set after all updates; `None` until each part was read or has failed.
    pub fn set(&mut self, now: Duration) -> Option<Set> {
        for part in self.config.parts.clone() {
            let progress =
                self.parts.get_mut(&part).expect("only the part for Nodes is ever removed");
            let is_stale =
                self.config.stale_after.is_some_and(|after| now >= progress.current_at + after);
            if std::mem::replace(&mut progress.is_stale, is_stale) != is_stale {
                self.change(
                    [self.keys_in(&part, &self.services), self.keys_in(&part, &self.earlier)]
                        .concat(),
                );
            }
        }
        self.set.ended.expire(now);
        for (key, is_deleted) in std::mem::take(&mut self.changed) {
            self.convert(&key, is_deleted);
        }
        if self.on_nodes.is_empty() {
            self.parts.remove(&Part::Nodes);
            self.nodes.clear();
        } else {
            self.parts.entry(Part::Nodes).or_default();
        }
        let is_first = self.set.parts.is_empty();
        if is_first
            && !self
                .parts
                .values()
                .all(|it| it.read_at.is_some() || it.error.is_some() || it.is_stale)
        {
            return None;
        }
        let parts = self.parts.iter().map(|(part, it)| {
            let unread = it.read_at.is_none().then(|| self.unread(part));
            (part.name(), rutter_core::Part { error: it.error.clone(), unread })
        });
        self.set.parts = parts.collect();
        Some(self.set.clone())
    }

    /// Recognizes the instances of a part.
    fn unread(&self, part: &Part) -> Unread {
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

    fn convert(&mut self, key: &Key, is_deleted: bool) {
        let is_read = |part: &Part| self.parts.get(part).is_some_and(|it| it.read_at.is_some());
        let part = self.config.part_of(&key.namespace);
        let name = Text::from(key.to_string());
        let before = self.set.item(&name).map(Item::whole);
        let shown = before.iter().flat_map(|it| &it.instances).map(|it| &it.registration.instance);
        let earlier = self.earlier.get(key).into_iter().flatten().map(|row| &row.claim);
        let old = Vec::from_iter(shown.chain(earlier));
        let service = self.services.get(key);
        let convert =
            service.map(|it| self.converter(key, it, old.first().map(|it| it.service.clone())));
        let converted = convert.as_ref().map(|it| it(is_read(&Part::Nodes).then_some(&self.nodes)));
        let instances::Converted { mut item, is_derived, uses_nodes } =
            converted.unwrap_or_default();
        let is_stale = self.parts.get(&part).is_some_and(|it| it.is_stale);
        let is_known = is_read(&part) && (!uses_nodes || is_read(&Part::Nodes));
        let critical =
            |instance: &Instance| listed(instance.clone(), Some((Status::Critical, STALE)));
        if is_stale && is_known {
            item.instances =
                item.instances.iter().map(|it| critical(&it.registration.instance)).collect();
        } else if !is_known {
            // The Service keeps its instances, as far as they are known here.
            item.instances = match is_stale {
                true => BTreeMap::from_iter(old.iter().rev().map(|it| (&it.id, *it)))
                    .into_values()
                    .map(critical)
                    .collect(),
                false => before.as_ref().map(|it| it.instances.clone()).unwrap_or_default(),
            };
        }
        let ids: BTreeSet<_> =
            item.instances.iter().map(|it| &it.registration.instance.id).collect();
        let is_confirmed = is_known && (service.is_some() || is_deleted);
        let ended = Vec::from_iter(
            old.iter().filter(|it| is_confirmed && !ids.contains(&it.id)).map(|it| it.id.clone()),
        );
        let old_name = old.first().map(|it| it.service.fold());
        let new_name = item
            .instances
            .first()
            .filter(|_| is_derived)
            .map(|it| it.registration.instance.service.fold());
        let is_plain = is_known && !is_stale && !uses_nodes && !item.instances.is_empty();
        item.recipe = convert.filter(|_| is_plain).map(|convert| {
            Recipe::new(std::mem::take(&mut item.instances).len(), move || {
                convert(None).item.instances
            })
        });
        self.set.ended.extend(ended);
        self.set.put(&name, item);
        self.rename(key, old_name, new_name);
        if is_known {
            self.earlier.remove(key);
        }
        if uses_nodes {
            self.on_nodes.insert(key.clone())
        } else {
            self.on_nodes.remove(key)
        };
    }

    /// Converts a Service with the slices that it has now, and the Nodes that it is given.
    fn converter(
        &self,
        key: &Key,
        service: &Arc<Service>,
        last_name: Option<ServiceName>,
    ) -> impl Fn(Option<&BTreeMap<Text, Node>>) -> instances::Converted + use<> {
        let names =
            self.slices_of.range((key.clone(), Text::EMPTY)..).take_while(|(of, _)| of == key);
        let slices: Box<[_]> =
            names.map(|(_, name)| Arc::clone(&self.slices[&key.beside(name)])).collect();
        let key = key.clone();
        let service = Arc::clone(service);
        let config = Arc::clone(&self.config);
        move |nodes| {
            let slices = slices.iter().map(Arc::as_ref).collect();
            let last_name = last_name.clone();
            instances::convert(
                &Input { key: &key, service: &service, slices, nodes, last_name },
                &config,
            )
        }
    }

    /// Reports the names that several Services have without an annotation that says so.
    fn rename(&mut self, key: &Key, old: Option<Folded>, new: Option<Folded>) {
        if let Some(old) = &old {
            self.derived.remove(&(old.clone(), key.clone()));
        }
        self.derived.extend(new.clone().map(|new| (new, key.clone())));
        for name in old.into_iter().chain(new) {
            let sharing = self
                .derived
                .range((name.clone(), Key::default())..)
                .take_while(|(it, _)| *it == name);
            let sharing = Vec::from_iter(sharing.map(|(_, key)| key.to_string()).take(10));
            let fault = (sharing.len() > 1).then(|| {
                let advice = "set the annotation service-name or the key add_namespace";
                let detail = format!(
                    "service {name}: the Services {} have this one name; {advice}",
                    sharing.join(", ")
                );
                (
                    name.text().clone(),
                    Diagnostic { cause: "several Services have one name", detail },
                )
            });
            self.set.put(
                &format!("name {name}").into(),
                Item { faults: Vec::from_iter(fault), ..Item::default() },
            );
        }
    }
}

fn put<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: Option<V>) {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}
