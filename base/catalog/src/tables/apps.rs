//! The apps of Marathon, from their creation to their deletion.
//!
//! A task's row has the definition that started the task. This table has the present definition, so that an app keeps
//! its ports and host names while it has no task. Its key includes the source, because two Marathons can use one id.

use super::rows::{Name, Needed, Rows, Touch, Visible, stored_in};
use crate::state::{State, Tx};
use crate::{IfCached, Interest, ServiceKey, View, Watch};
use model::{DefinedApp, Owner, Row, Tenant, Text};
use std::sync::Arc;

/// The source of an app in its tenant, and the app's id.
pub(crate) type AppKey = ((Tenant, Owner), Text);

/// The apps by source and id; maintains the lone tasks of their services.
pub(crate) struct Apps;

impl Rows for Apps {
    stored_in!(apps: AppKey => Arc<Row<DefinedApp>>);
    const COUNTED: Option<&'static str> = Some("apps");
    const INTEREST: fn(Tenant) -> Interest = Interest::Services;
    // An app decides whether the tasks of its service are confirmed.
    const NEEDED: Needed<Self> = |needs, key, row, _| {
        let service = service_of(key, row);
        needs.has(Interest::Services(service.tenant)) || needs.has(Interest::Service(service))
    };
    const WATCH: Option<fn(Tenant) -> Watch> = Some(Watch::Services);
    const TOUCH: Touch<Self> = |to, key, old, new| {
        for row in old.iter().chain(new) {
            to.touch(Watch::Service(service_of(key, row)));
        }
    };
    const VISIBLE: Visible<Self> = |by, _, row| {
        by.any(|permissions| row.is_some_and(|row| permissions.service_read(row.service.as_str())))
            || row.is_some_and(|row| by.executes(&row.service))
    };
    const NAME: Name<Self> = |((_, source), id)| Some(format!("app/{source}{id}"));

    fn put(state: &mut State, key: &AppKey, row: Option<Self::Row>) {
        let old = super::rows::replace(&mut state.apps, key, row.clone());

        state.follow_labels(key.0.0, old.as_deref(), row.as_deref());

        if let Some(old) = old {
            state.follow_app(&service_of(key, &old), key, None);
        }
        if let Some(new) = row {
            state.follow_app(&service_of(key, &new), key, Some(new));
        }
    }

    fn weight(_: &AppKey, row: Option<&Self::Row>) -> u64 {
        let labels = row.into_iter().flat_map(|row| row.labels.iter());
        labels.map(|(name, value)| (name.len() + value.len()) as u64).sum()
    }
}

/// The service of an app's tasks.
pub(crate) fn service_of(((tenant, _), _): &AppKey, app: &DefinedApp) -> ServiceKey {
    ServiceKey::new(*tenant, &app.service)
}

impl View {
    /// The apps of all sources, by source and id.
    pub fn apps(&self, tenant: Tenant) -> IfCached<impl Iterator<Item = &Arc<Row<DefinedApp>>>> {
        self.holds(|| Interest::Services(tenant))?;

        let own = self.state().apps.iter().filter(move |(((of, _), _), _)| *of == tenant);
        Ok(own.map(|(_, row)| row))
    }

    /// The apps of one source, by id.
    pub fn apps_of<'v>(
        &'v self,
        tenant: Tenant,
        source: &'v Owner,
    ) -> IfCached<impl Iterator<Item = &'v Arc<Row<DefinedApp>>>> {
        Ok(self.apps(tenant)?.filter(move |row| row.owner == *source))
    }

    /// The app of a source with this id.
    pub fn app(
        &self,
        tenant: Tenant,
        source: &Owner,
        id: &Text,
    ) -> IfCached<Option<&Arc<Row<DefinedApp>>>> {
        self.holds(|| Interest::Services(tenant))?;

        Ok(self.state().apps.get(&((tenant, source.clone()), id.clone())))
    }

    /// Whether the apps are certainly the same as in another view.
    pub fn has_apps_of(&self, other: &View) -> bool {
        self.state().apps.ptr_eq(&other.state().apps)
    }
}

impl Tx<'_> {
    /// Writes an app of the entry's owner. Writing the same app again changes nothing.
    pub fn put_app(&mut self, app: DefinedApp) {
        let key = ((self.tenant, self.owner.clone()), app.app.id.clone());
        let old = Apps::get(self.state, &key);
        if old.as_ref().is_some_and(|old| old.claim == app) {
            return;
        }

        let row = Arc::new(self.row(app, old.as_deref()));
        self.replace_app(&key, old, Some(row));
    }

    /// Removes an app of the entry's owner, if it exists.
    pub fn remove_app(&mut self, id: Text) {
        let key = ((self.tenant, self.owner.clone()), id);
        let Some(old) = Apps::get(self.state, &key) else { return };

        self.replace_app(&key, Some(old), None);
    }

    /// While a service has unconfirmed tasks, [`View::service_mark`] includes the index of its apps. So the stored index is
    /// written only if that one would fall.
    fn replace_app(
        &mut self,
        key: &AppKey,
        old: Option<Arc<Row<DefinedApp>>>,
        new: Option<Arc<Row<DefinedApp>>>,
    ) {
        let services = old.iter().chain(&new).map(|row| service_of(key, row));
        let had_unconfirmed = Vec::from_iter(
            services.filter(|service| self.state.lone_tasks.unconfirmed_since(service).is_some()),
        );

        self.replace::<Apps>(key, old.clone(), new);
        if let Some(old) = old {
            self.remember_label_ends(&old.claim);
        }
        self.touched.touch(Watch::Services(self.tenant));

        for service in had_unconfirmed {
            if self.state.lone_tasks.unconfirmed_since(&service) == Some(self.index) {
                self.touched.touch(Watch::Service(service));
            } else {
                self.service_changed(&service, false, 0);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::entry::Command;
    use crate::tables::rig::{HELD, Rig};
    use model::{App, DefinedApp, Tenant};
    use std::sync::Arc;

    fn put_web(version: &str) -> Command {
        let app = App { id: "/web".into(), version: version.into(), ..App::default() };
        Command::PutApp(Box::new(DefinedApp { app: Arc::new(app), ..DefinedApp::default() }))
    }

    fn apps(rig: &Rig) -> Vec<String> {
        let rows = rig.view.apps(Tenant::DEFAULT).expect(HELD);
        rows.map(|row| format!("{} {} since {}", row.owner, row.app.version, row.created)).collect()
    }

    #[test]
    fn two_sources_have_separate_apps_with_one_id() {
        let mut rig = Rig::new();
        rig.reconciles("source/marathon/main", put_web("v1"));
        rig.reconciles("source/marathon/team", put_web("v2"));
        rig.reconciles("source/marathon/main", put_web("v3"));
        assert_eq!(
            apps(&rig),
            ["source/marathon/main v3 since 1", "source/marathon/team v2 since 2"]
        );

        rig.reconciles("source/marathon/team", Command::RemoveApp("/web".into()));
        assert_eq!(apps(&rig), ["source/marathon/main v3 since 1"]);
    }
}
