//! Tasks of a known app that only Mesos lists.
//!
//! Mesos knows nothing of the checks that Marathon runs, so such a task may never have been healthy. It gets a critical
//! check until Marathon lists it too, because Consul's clients read only checks.
//!
//! The check is not stored. Like an index, it follows from the instances and the apps of one service, whichever way they
//! were written. So servers, client agents and past views all find the same checks.

use super::{MESOS, TaskRows, other_id};
use crate::keys::{InstanceKey, NodeKey, ServiceKey};
use crate::state::State;
use crate::tables::apps::AppKey;
use crate::watch::{EntryChanges, Watch};
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use model::{
    Check, CheckId, DefinedApp, Index, Instance, Owner, Row, Status, Tenant, Text, is_haproxy_label,
};
use std::sync::Arc;

/// Follows the id of the instance in the id of its check.
pub(crate) const SUFFIX: &str = ":unconfirmed";

/// The lone tasks, and the indexes that decide about them. All are sorted by service first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct LoneTasks {
    checks: Checks,
    apps: OrdMap<ServiceKey, OrdMap<AppKey, Arc<Row<DefinedApp>>>>,
    /// How many of Marathon's rows show each framework.
    frameworks: OrdMap<ServiceKey, OrdMap<Framework, u32>>,
}

/// Each lone task with its check. A task of another Marathon, whose app only has the same id, has none.
type Checks = OrdMap<(ServiceKey, InstanceKey), Option<Arc<Row<Check>>>>;

/// The checks before a write.
pub(crate) struct EarlierChecks(Checks);

impl EarlierChecks {
    /// Touches the tasks whose check has changed since. Their own rows may be unchanged.
    pub fn touch_changed(&self, now: &State, changes: &mut EntryChanges) {
        if self.0.ptr_eq(&now.lone_tasks.checks) {
            return;
        }

        for difference in self.0.diff(&now.lone_tasks.checks) {
            let (service, key) = match difference {
                DiffItem::Add(_, None) | DiffItem::Remove(_, None) => continue,
                DiffItem::Add(key, _) | DiffItem::Remove(key, _) => key,
                DiffItem::Update { new: (key, _), .. } => key,
            };

            changes.touch_instance(key, now.instance(key).cloned());
            changes.touch(Watch::Service(service.clone()));
        }
    }
}

/// The framework that a Marathon source reads, as one of its tasks shows it. The row of an app does not say that.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Framework {
    marathon: Owner,
    name: Text,
    /// The source of its Mesos cluster, if that lists the task too.
    mesos: Option<Owner>,
}

impl Framework {
    fn shown_by(tenant: Tenant, rows: TaskRows<'_>) -> Option<(ServiceKey, Framework)> {
        let marathon = rows.marathon?;
        // Marathon may hide its name, and Mesos never does.
        let name = rows.mesos.unwrap_or(marathon).task()?.framework.clone();
        let mesos = rows.mesos.map(|row| row.owner.clone());

        let framework = Framework { marathon: marathon.owner.clone(), name, mesos };
        Some((ServiceKey::new(tenant, &marathon.service), framework))
    }

    fn runs(&self, row: &Row<Instance>) -> bool {
        row.task().is_some_and(|task| task.framework == self.name)
            && self.mesos.as_ref().is_none_or(|mesos| *mesos == row.owner)
    }
}

impl LoneTasks {
    /// Whether the same tasks are lone, and unconfirmed, as in another state.
    pub fn has_checks_of(&self, other: &LoneTasks) -> bool {
        self.checks == other.checks
    }

    /// The check of an instance that Marathon has not confirmed.
    #[inline]
    pub fn check_of(&self, tenant: Tenant, instance: &Instance) -> Option<&Arc<Row<Check>>> {
        if self.checks.is_empty() || !instance.is_task() {
            return None;
        }

        self.checks.get(&key_of(tenant, instance))?.as_ref()
    }

    /// The apps whose tasks belong to a service.
    pub fn apps_of(
        &self,
        service: &ServiceKey,
    ) -> impl Iterator<Item = (&AppKey, &Arc<Row<DefinedApp>>)> + use<'_> {
        self.apps.get(service).into_iter().flatten()
    }

    /// The last change of the apps that keep tasks of this service unconfirmed; `None` if no task is.
    #[inline]
    pub fn unconfirmed_since(&self, service: &ServiceKey) -> Option<Index> {
        if self.checks.is_empty() || self.of_service(service).all(|(_, check)| check.is_none()) {
            return None;
        }

        self.apps_of(service).map(|(_, app)| app.modified).max()
    }

    /// The present checks, to compare them after a write.
    pub fn checks(&self) -> EarlierChecks {
        EarlierChecks(self.checks.clone())
    }

    /// Takes the checks from a state that has more rows, which may show more frameworks.
    pub fn follow(&mut self, whole: &LoneTasks) {
        for key in self.checks.clone().keys() {
            self.checks.insert(key.clone(), whole.checks.get(key).cloned().flatten());
        }
    }

    fn of_service<'s>(
        &'s self,
        service: &'s ServiceKey,
    ) -> impl Iterator<Item = (&'s InstanceKey, &'s Option<Arc<Row<Check>>>)> {
        let no_node = NodeKey { tenant: service.tenant, node: Default::default() };
        let first = (service.clone(), InstanceKey::of_node(&no_node));

        let own = self.checks.range(first..).take_while(move |((of, _), _)| of == service);
        own.map(|((_, key), check)| (key, check))
    }

    /// Counts a row that shows a framework, or with -1 discounts it. Returns whether the framework came or went.
    fn count(&mut self, service: &ServiceKey, framework: Framework, change: i32) -> bool {
        let counts = self.frameworks.entry(service.clone()).or_default();
        let before = counts.remove(&framework).unwrap_or(0);
        let after = before.saturating_add_signed(change);

        if after > 0 {
            counts.insert(framework, after);
        } else if counts.is_empty() {
            self.frameworks.remove(service);
        }

        before == 0 || after == 0
    }

    /// Decides about a row of Mesos without a row of Marathon.
    fn assess(&mut self, tenant: Tenant, row: &Row<Instance>) {
        let key = key_of(tenant, row);
        let (service, _) = &key;

        let apps = self.apps_of(service).map(|(_, app)| app);
        let namesakes = Vec::from_iter(apps.filter(|app| is_named_after(row, app)));
        if namesakes.is_empty() {
            self.forget(&key);
            return;
        }

        let own_app = namesakes.into_iter().find(|app| self.is_of_same_marathon(service, row, app));
        let check = own_app.map(|app| Arc::new(check(row, app)));
        self.checks.insert(key, check);
    }

    fn forget(&mut self, key: &(ServiceKey, InstanceKey)) {
        // A removal copies shared nodes of the map even if the key is absent.
        if self.checks.contains_key(key) {
            self.checks.remove(key);
        }
    }

    /// A Marathon that no source reads may have an app with the same id. Nobody would ever confirm its tasks.
    fn is_of_same_marathon(
        &self,
        service: &ServiceKey,
        row: &Row<Instance>,
        app: &Row<DefinedApp>,
    ) -> bool {
        let shown = self.frameworks.get(service).into_iter().flat_map(OrdMap::keys);
        let mut frameworks = shown.filter(|framework| framework.marathon == app.owner).peekable();
        if frameworks.peek().is_some() {
            return frameworks.any(|framework| framework.runs(row));
        }

        // The app has no task to compare with, so only the labels that its row keeps can tell.
        let mut labels = row.meta.iter().flatten().filter(|(name, _)| is_haproxy_label(name));
        labels.all(|(name, value)| app.labels.get(name) == Some(value))
    }
}

impl State {
    /// Updates the lone tasks after the row of a task was written or removed.
    pub(crate) fn follow_task(&mut self, key: &InstanceKey, old: Option<&Arc<Row<Instance>>>) {
        let tenant = key.tenant;
        let old = old.filter(|row| row.is_task());
        let new = self.instance(key).filter(|row| row.is_task()).cloned();
        let Some(id) = old.or(new.as_ref()).map(|row| &row.id) else { return };
        let Some(other) = other_id(id) else { return };
        let other = self.instance(&key.node_key().instance(&other));
        let other = other.filter(|row| row.is_task()).cloned();

        let before = TaskRows::of(old.into_iter().chain(&other).map(Arc::as_ref));
        let after = TaskRows::of(new.iter().chain(&other).map(Arc::as_ref));

        let was_shown = Framework::shown_by(tenant, before);
        let is_shown = Framework::shown_by(tenant, after);
        if let Some(row) = before.mesos {
            self.lone_tasks.forget(&key_of(tenant, row));
        }
        if was_shown != is_shown {
            self.count_framework(was_shown, -1);
            self.count_framework(is_shown, 1);
        }

        if let TaskRows { marathon: None, mesos: Some(row) } = after {
            self.lone_tasks.assess(tenant, row);
        }
    }

    fn count_framework(&mut self, shown: Option<(ServiceKey, Framework)>, change: i32) {
        let Some((service, framework)) = shown else { return };
        if !self.lone_tasks.count(&service, framework, change) {
            return;
        }

        let keys = self.lone_tasks.of_service(&service).map(|(key, _)| key);
        let rows = Vec::from_iter(keys.filter_map(|key| self.instance(key)).cloned());
        for row in rows {
            self.lone_tasks.assess(service.tenant, &row);
        }
    }

    /// Updates the lone tasks after an app was added to a service, or with `None` removed from it.
    pub(crate) fn follow_app(
        &mut self,
        service: &ServiceKey,
        key: &AppKey,
        app: Option<Arc<Row<DefinedApp>>>,
    ) {
        let apps = self.lone_tasks.apps.entry(service.clone()).or_default();
        match app {
            Some(app) => apps.insert(key.clone(), app),
            None => apps.remove(key),
        };
        if apps.is_empty() {
            self.lone_tasks.apps.remove(service);
        }

        let is_lone = |row: &&Arc<Row<Instance>>| {
            row.id.as_str().starts_with(MESOS) && self.stands_for_itself(service.tenant, row)
        };
        let rows = Vec::from_iter(self.instances_of_service(service).filter(is_lone).cloned());
        for row in rows {
            self.lone_tasks.assess(service.tenant, &row);
        }
    }
}

fn key_of(tenant: Tenant, instance: &Instance) -> (ServiceKey, InstanceKey) {
    let key = NodeKey::new(tenant, &instance.node).instance(&instance.id);

    (ServiceKey::new(tenant, &instance.service), key)
}

/// Marathon names a task of `/shop/web` either `shop_web.instance-UUID._app.1` or `shop_web.UUID`.
fn is_named_after(row: &Instance, app: &DefinedApp) -> bool {
    let Some(task) = row.task() else { return false };
    let parts = task.id.rsplit_once(".instance-").or_else(|| task.id.rsplit_once('.'));

    parts.is_some_and(|(path, _)| app.app.id.split('/').skip(1).eq(path.split('_')))
}

fn check(row: &Row<Instance>, app: &Row<DefinedApp>) -> Row<Check> {
    let output = format!(
        "only Mesos lists this task of {}, and {} has not confirmed it; see `rutter sources`",
        app.app.id, app.owner
    );
    let claim = Check {
        node: row.node.clone(),
        id: CheckId::new(format!("{}{SUFFIX}", row.id)),
        name: Text::new("Source"),
        status: Status::Critical,
        output: output.into(),
        instance: row.id.clone(),
        service: row.service.clone(),
        service_tags: Arc::clone(&row.tags),
        ..Check::default()
    };

    Row { claim, owner: app.owner.clone(), created: row.created, modified: row.modified }
}
