//! Everything that a source lists at one time.
//!
//! A set is a persistent map: a source changes its own copy and publishes clones. Both a clone and the difference between
//! two of them cost only what has changed.

use super::{Finding, Listed, Provisioner, Recipe, ServiceInstances};
use imbl::ordmap::DiffItem;
use imbl::{OrdMap, OrdSet};
use model::{DefinedApp, Instance, InstanceId, Text};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// How long an end is remembered at least: the catalog may not be writable for a while.
const REMEMBERED: Duration = Duration::from_secs(300);
/// The most ends within that time. Beyond it, they are forgotten sooner.
const MAX_ENDS: usize = 1_000_000;

/// The complete set of a source at one time.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Set {
    items: OrdMap<Text, Shared>,
    totals: Totals,
    /// The parts that are read separately, and those that cannot be read, by what they are, such as `cluster prod`.
    pub parts: BTreeMap<Text, Part>,
    /// The errors that belong to no item.
    pub notes: Vec<Finding>,
    /// Whether missing instances were removed on purpose, so that the loss guard does not keep them.
    pub is_withdrawal: bool,
    /// The instances whose end the system has confirmed. They are removed at once, however many they are.
    pub ended: Ends,
    /// Those of them that the system has given up with their host. They may still run, so their end does not count for
    /// the row that another source has for the same task.
    pub given_up: Ends,
    /// Turns the [`Item::services`] into commands and rows. Without a provisioner, they are not written.
    pub provisioner: Option<Arc<dyn Provisioner>>,
}

/// What changes together, such as a task, a container or a file.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Item {
    /// Its instances, each with its checks.
    pub instances: Vec<Listed>,
    /// In place of that list, what makes it. [`Item::whole`] has the list in both cases.
    pub recipe: Option<Recipe>,
    /// The app that it stands for, which exists with or without instances. The app's id is the key of the item.
    pub app: Option<Arc<DefinedApp>>,
    /// Its instances in services of Cloud Map.
    pub services: Vec<ServiceInstances>,
    /// What was skipped, and why.
    pub diagnostics: Vec<Finding>,
    /// What is wrong with the name or the address of a service, each with that service.
    pub faults: Vec<(Text, Finding)>,
}

/// What can fail alone.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Part {
    /// Why the last attempt to read it failed.
    pub error: Option<String>,
    /// Its instances, unless the set has all of them. Those in the catalog stay there.
    pub unread: Option<Unread>,
}

/// Recognizes the instances of a part in the catalog, where they may be from before the source started.
#[derive(Debug, Clone)]
pub struct Unread {
    keys: Arc<BTreeSet<Text>>,
    test: fn(&BTreeSet<Text>, &Instance) -> bool,
}

/// The ids of the instances that have ended in the last minutes.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Ends {
    recent: OrdSet<InstanceId>,
    older: OrdSet<InstanceId>,
    /// When the recent ones began.
    since: Duration,
}

#[derive(Debug, Clone)]
struct Shared(Arc<Item>);

/// Sums over all items. The state of a source is reported every second, which should not need a visit to each item.
#[derive(Debug, Clone, PartialEq, Default)]
struct Totals {
    /// The instances outside of Cloud Map.
    instances: usize,
    cloud_map_services: usize,
    /// The diagnostics, including the faults.
    diagnostics: usize,
}

impl Totals {
    fn add(&mut self, item: &Item) {
        self.instances += item.count();
        self.cloud_map_services += item.services.len();
        self.diagnostics += item.all_diagnostics().count();
    }

    fn subtract(&mut self, item: &Item) {
        self.instances -= item.count();
        self.cloud_map_services -= item.services.len();
        self.diagnostics -= item.all_diagnostics().count();
    }
}

impl Set {
    /// Replaces the item with this key; an empty one is removed. Its instances no longer count as ended.
    pub fn put(&mut self, key: &Text, item: Item) {
        if self.ended.iter().next().is_some() {
            for id in item.ids() {
                self.ended.remove(&id);
                self.given_up.remove(&id);
            }
        }
        if self.item(key) == Some(&item) {
            return;
        }

        self.totals.add(&item);
        let old = if item != Item::default() {
            self.items.insert(key.clone(), Shared(Arc::new(item)))
        } else if self.items.contains_key(key) {
            self.items.remove(key)
        } else {
            // Even the removal of an absent key may copy nodes that the map shares with its clones.
            None
        };
        if let Some(Shared(old)) = old {
            self.totals.subtract(&old);
        }
    }

    /// The item with this key.
    pub fn item(&self, key: &Text) -> Option<&Item> {
        self.items.get(key).map(|item| &*item.0)
    }

    /// All items, in the order of their keys.
    pub fn items(&self) -> impl Iterator<Item = &Item> {
        self.items.values().map(|item| &*item.0)
    }

    /// Those from this key on, with their keys.
    pub fn items_from(&self, first: Text) -> impl Iterator<Item = (&Text, &Item)> {
        self.items.range(first..).map(|(key, item)| (key, &*item.0))
    }

    /// The instances outside of Cloud Map.
    ///
    /// # Panics
    /// If an item has a recipe. Call it on [`Set::whole`].
    pub fn instances(&self) -> impl Iterator<Item = &Listed> {
        assert!(!self.has_recipes(), "the set is not whole");
        self.items().flat_map(|item| &item.instances)
    }

    /// Whether any item has a recipe.
    pub fn has_recipes(&self) -> bool {
        self.items().any(|item| item.recipe.is_some())
    }

    /// The same set without recipes.
    pub fn whole(&self) -> Set {
        let mut whole = self.clone();
        for (key, item) in self.items.iter().filter(|(_, item)| item.0.recipe.is_some()) {
            whole.items.insert(key.clone(), Shared(Arc::new(item.0.whole().into_owned())));
        }
        whole
    }

    /// The number of all instances.
    pub fn listed(&self) -> usize {
        if self.totals.cloud_map_services == 0 {
            return self.totals.instances;
        }

        // Several items may have the same one, as the tasks behind a load balancer do.
        let services = self.items().flat_map(|item| &item.services);
        let members =
            services.flat_map(|of| of.instances.iter().map(|it| (&it.id, of.service.key())));
        self.totals.instances + members.collect::<BTreeSet<_>>().len()
    }

    /// All errors, each once.
    pub fn diagnostics(&self) -> Vec<Finding> {
        let mut seen = BTreeSet::new();
        self.notes
            .iter()
            .chain(self.items().flat_map(Item::all_diagnostics).take(self.totals.diagnostics))
            .filter(|it| seen.insert(*it))
            .cloned()
            .collect()
    }

    /// The faults of all items, each once and in sorted order.
    pub fn faults(&self) -> Vec<(Text, Finding)> {
        if self.totals.diagnostics == 0 {
            return Vec::new();
        }

        let faults: BTreeSet<_> = self.items().flat_map(|item| &item.faults).collect();
        faults.into_iter().cloned().collect()
    }

    /// Whether the instances of any part are not all known.
    pub fn is_partial(&self) -> bool {
        self.parts.values().any(|part| part.unread.is_some())
    }

    /// Whether an instance may be missing only because its part was not read.
    pub fn may_lack(&self, instance: &Instance) -> bool {
        self.parts.values().flat_map(|part| &part.unread).any(|it| (it.test)(&it.keys, instance))
    }

    /// The items that differ from those of an earlier set: the key, the old item and the new one.
    pub fn changes<'s>(
        &'s self,
        earlier: &'s Set,
    ) -> impl Iterator<Item = (&'s Text, Option<&'s Item>, Option<&'s Item>)> {
        earlier.items.diff(&self.items).map(|difference| match difference {
            DiffItem::Add(key, new) => (key, None, Some(&*new.0)),
            DiffItem::Update { old: (key, old), new: (_, new) } => {
                (key, Some(&*old.0), Some(&*new.0))
            }
            DiffItem::Remove(key, old) => (key, Some(&*old.0), None),
        })
    }
}

impl FromIterator<Listed> for Set {
    /// A set with one item.
    fn from_iter<I: IntoIterator<Item = Listed>>(instances: I) -> Set {
        let mut set = Set::default();
        set.put(
            &Text::EMPTY,
            Item { instances: instances.into_iter().collect(), ..Item::default() },
        );
        set
    }
}

impl Item {
    /// The same item without a recipe.
    pub fn whole(&self) -> Cow<'_, Item> {
        match &self.recipe {
            Some(it) => Cow::Owned(Item { instances: it.make(), recipe: None, ..self.clone() }),
            None => Cow::Borrowed(self),
        }
    }

    /// The number of its instances outside of Cloud Map.
    pub fn count(&self) -> usize {
        self.recipe.as_ref().map_or(self.instances.len(), Recipe::count)
    }

    /// The ids of all its instances.
    pub fn ids(&self) -> impl Iterator<Item = InstanceId> {
        let members = self
            .services
            .iter()
            .flat_map(|of| &of.instances)
            .map(|it| InstanceId::new(it.id.clone()));
        let made = self.recipe.iter().flat_map(Recipe::make).map(|it| it.registration.instance.id);
        self.instances
            .iter()
            .map(|it| it.registration.instance.id.clone())
            .chain(made)
            .chain(members)
    }

    /// Its diagnostics and its faults.
    pub fn all_diagnostics(&self) -> impl Iterator<Item = &Finding> {
        self.faults.iter().map(|(_, it)| it).chain(&self.diagnostics)
    }
}

impl Unread {
    /// The instances for which `test` holds with these keys.
    pub fn new(
        keys: impl IntoIterator<Item = Text>,
        test: fn(&BTreeSet<Text>, &Instance) -> bool,
    ) -> Unread {
        Unread { keys: Arc::new(keys.into_iter().collect()), test }
    }

    /// For a part whose instances cannot be recognized.
    pub fn any() -> Unread {
        Unread::new([], |_, _| true)
    }
}

impl Ends {
    /// Whether this instance has ended.
    pub fn contains(&self, id: &InstanceId) -> bool {
        self.recent.contains(id) || self.older.contains(id)
    }

    /// All ids.
    pub fn iter(&self) -> impl Iterator<Item = &InstanceId> {
        self.older.iter().chain(&self.recent)
    }

    /// Forgets the old ones. `now` is the time since the source started.
    pub fn expire(&mut self, now: Duration) {
        if now >= self.since + REMEMBERED || self.recent.len() > MAX_ENDS {
            self.older = std::mem::take(&mut self.recent);
            self.since = now;
        }
    }

    fn remove(&mut self, id: &InstanceId) {
        if self.contains(id) {
            self.recent.remove(id);
            self.older.remove(id);
        }
    }
}

impl Extend<InstanceId> for Ends {
    fn extend<I: IntoIterator<Item = InstanceId>>(&mut self, ids: I) {
        self.recent.extend(ids);
    }
}

impl PartialEq for Unread {
    fn eq(&self, other: &Unread) -> bool {
        self.keys == other.keys
    }
}

impl PartialEq for Shared {
    fn eq(&self, other: &Shared) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.0 == other.0
    }
}
