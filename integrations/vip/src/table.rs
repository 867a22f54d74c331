//! All virtual IPs with their endpoints. Following a new view costs as much as the services that changed.

use crate::endpoints::{Endpoint, Service};
use catalog::{IfCached, Interest, ServiceKey, ServiceMark, View};
use model::vip::Key;
use model::{Folded, Tenant};
use rutter_core::Finding;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The virtual IPs of a tenant.
#[derive(Debug, Default)]
pub struct Table {
    has_service_ports: bool,
    /// All services, in order, with the indexes at which they were read.
    marks: Vec<(ServiceKey, ServiceMark)>,
    /// Those that declare something.
    services: BTreeMap<Folded, Service>,
    declared_by: BTreeMap<Key, BTreeSet<Folded>>,
    vips: BTreeMap<Key, Arc<[Endpoint]>>,
    shared: BTreeMap<Key, Finding>,
}

impl Table {
    /// An empty table, which has the service ports of Marathon's apps or not.
    pub fn new(has_service_ports: bool) -> Table {
        Table { has_service_ports, ..Table::default() }
    }

    /// Reads the services that differ from the view before. Returns whether the table has changed.
    pub fn follow(&mut self, view: &View, tenant: Tenant) -> IfCached<bool> {
        view.require(Interest::Registry(tenant))?;
        let mut keys = BTreeSet::new();
        let mut has_changed = false;
        for key in self.changed_services(view, tenant) {
            let new = Service::of(view, tenant, &view.service(&key)?, self.has_service_ports);
            let old = self.services.remove(&key.service).unwrap_or_default();
            if old != new {
                has_changed = true;
                for vip in old.vips.into_keys() {
                    self.declared_by.entry(vip.clone()).or_default().remove(&key.service);
                    keys.insert(vip);
                }
                for vip in new.vips.keys() {
                    self.declared_by.entry(vip.clone()).or_default().insert(key.service.clone());
                    keys.insert(vip.clone());
                }
            }
            if new != Service::default() {
                self.services.insert(key.service, new);
            }
        }
        keys.into_iter().for_each(|key| self.join(key));
        Ok(has_changed)
    }

    /// The endpoints of each virtual IP, by address. A list that has not changed is the same allocation.
    pub fn vips(&self) -> &BTreeMap<Key, Arc<[Endpoint]>> {
        &self.vips
    }

    /// The services that declare something.
    pub fn services(&self) -> impl Iterator<Item = &Service> {
        self.services.values()
    }

    /// What is wrong.
    pub fn findings(&self) -> impl Iterator<Item = &Finding> {
        self.services().flat_map(|service| &service.findings).chain(self.shared.values())
    }

    fn changed_services(&mut self, view: &View, tenant: Tenant) -> Vec<ServiceKey> {
        let mut changed = Vec::new();
        let mut known = std::mem::take(&mut self.marks).into_iter().peekable();
        self.marks.reserve(known.len());
        for (key, mark) in view.service_marks().filter(|(key, _)| key.tenant == tenant) {
            while let Some((gone, _)) = known.next_if(|(old, _)| old < key) {
                changed.push(gone);
            }
            let old = known.next_if(|(old, _)| old == key);
            if old.as_ref().is_none_or(|(_, old)| *old != mark) {
                changed.push(key.clone());
            }
            self.marks.push((old.map_or_else(|| key.clone(), |(key, _)| key), mark));
        }
        changed.extend(known.map(|(gone, _)| gone));
        changed
    }

    /// Collects the endpoints of a virtual IP from all services that declare it.
    fn join(&mut self, key: Key) {
        self.shared.remove(&key);
        let Some(services) = self.declared_by.get(&key).filter(|all| !all.is_empty()) else {
            self.declared_by.remove(&key);
            self.vips.remove(&key);
            return;
        };
        let lists = services.iter().filter_map(|name| self.services.get(name)?.vips.get(&key));
        let mut endpoints: Vec<Endpoint> = lists.flatten().cloned().collect();
        let apps = apps_among(&endpoints);
        if apps.len() > 1 {
            let apps = Vec::from_iter(apps).join(", ");
            let detail =
                format!("{key} leads to all of {apps}; if that is not intended, change a label");
            let service = endpoints[0].instance.service.text().clone();
            let finding = Finding::bad_input("VIP is shared", detail).about_service(&service);
            self.shared.insert(key.clone(), finding);
        }
        endpoints.sort_by_key(|one| (one.address, one.standing));
        endpoints.dedup_by_key(|one| one.address);
        self.vips.insert(key, endpoints.into());
    }
}

/// The different apps and plain services to which these endpoints belong.
fn apps_among(endpoints: &[Endpoint]) -> BTreeSet<&str> {
    let instances = endpoints.iter().map(|endpoint| &endpoint.instance);
    let services_of_apps: BTreeSet<&str> =
        instances.filter(|it| it.app().is_some()).map(|it| it.service.as_str()).collect();

    // Mesos may report a new task before Marathon does, and does not know the task's app.
    let awaits_its_app = |endpoint: &Endpoint| {
        let instance = &endpoint.instance;
        instance.is_task()
            && instance.app().is_none()
            && services_of_apps.contains(instance.service.as_str())
    };

    endpoints.iter().filter(|it| !awaits_its_app(it)).map(|it| it.app().as_str()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::endpoints::Standing;
    use catalog::Command;
    use doubles::rig::{Rig, put_node};
    use model::{Check, Instance, Status, Text};

    const TENANT: Tenant = Tenant::DEFAULT;
    const HELD: &str = "a server holds everything";

    fn rig() -> Rig {
        let mut rig = Rig::default();
        rig.does(put_node("n1", 0, "10.0.0.1"));
        rig
    }

    fn put(service: &str, port: i64, label: &str) -> Command {
        Command::PutInstance(Box::new(Instance {
            node: "n1".into(),
            id: port.to_string().as_str().into(),
            service: service.into(),
            port,
            meta: Some([(Text::new("VIP_0"), Text::new(label))].into_iter().collect()),
            ..Instance::default()
        }))
    }

    fn remove(port: i64) -> Command {
        Command::RemoveInstance("n1".into(), port.to_string().as_str().into())
    }

    #[test]
    fn an_app_shares_its_vip_with_a_plain_instance_but_not_with_its_own_new_task() {
        let task = |port: u16, app: Option<&str>| {
            let app = app.map(|id| Arc::new(model::App { id: id.into(), ..Default::default() }));
            let task = model::MesosTask { app, host_ports: vec![port], ..Default::default() };
            let mut instance = Instance {
                node: "n1".into(),
                id: port.to_string().as_str().into(),
                service: "redis".into(),
                meta: Some(
                    [(Text::new("VIP_PORT0"), Text::new("1.2.3.4:80"))].into_iter().collect(),
                ),
                ..Instance::default()
            };
            instance.mesos = Some(Arc::new(model::Mesos::Task(Box::new(task))));
            Command::PutInstance(Box::new(instance))
        };
        let mut rig = rig();
        rig.does(task(1, Some("/redis")));
        rig.does(task(2, None));

        let mut table = Table::new(false);
        table.follow(&rig.view, TENANT).expect(HELD);

        assert_eq!(table.vips().values().flat_map(|all| all.iter()).count(), 2);
        assert_eq!(table.findings().count(), 0);

        rig.does(put("redis", 3, "1.2.3.4:80"));
        table.follow(&rig.view, TENANT).expect(HELD);

        assert_eq!(table.findings().map(|one| one.cause).collect::<Vec<_>>(), ["VIP is shared"]);
    }

    #[test]
    fn a_table_that_follows_changes_equals_one_that_is_read_anew() {
        let mut rig = rig();
        let mut table = Table::new(false);
        let mut check = |command, expected: &[(u16, Standing)], causes: &[&str]| {
            rig.does(command);
            assert!(table.follow(&rig.view, TENANT).expect(HELD));
            let mut new = Table::new(false);
            new.follow(&rig.view, TENANT).expect(HELD);
            assert_eq!(table.vips(), new.vips());
            let endpoints = table.vips().values().flat_map(|all| all.iter());
            let found: Vec<_> = endpoints.map(|one| (one.address.port(), one.standing)).collect();
            assert_eq!(found, expected);
            assert_eq!(table.findings().map(|one| one.cause).collect::<Vec<_>>(), causes);
        };
        let ready = Standing::Ready;
        let unhealthy = Standing::Unhealthy;
        check(put("a", 1, "/x:80"), &[(1, ready)], &[]);
        check(put("b", 2, "x:80"), &[(1, ready), (2, ready)], &["VIP is shared"]);
        let node = "n1".into();
        let id = "c".into();
        let instance = "1".into();
        let critical = Check { node, id, instance, status: Status::Critical, ..Check::default() };
        check(
            Command::PutCheck(Box::new(critical)),
            &[(1, unhealthy), (2, ready)],
            &["VIP is shared"],
        );
        check(put("b", 2, "x"), &[(1, unhealthy)], &["label is ignored"]);
        check(remove(1), &[], &["label is ignored"]);
        check(remove(2), &[], &[]);
    }
}
