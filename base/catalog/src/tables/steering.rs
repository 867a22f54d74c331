//! The table of [`Steering`], and its effect on the rows of instances.

use super::rows::{Name, Rows, Visible, stored_in};
use crate::keys::{InstanceKey, NodeKey};
use crate::replica::Readable;
use crate::state::{State, Tx};
use crate::steering::{Change, MAX_SERVICES, MAX_WEIGHTS, Selector, Steer, Steering};
use crate::{IfCached, Interest, Reply, ServiceKey, View, Watch};
use model::route::RouteName;
use model::{Check, Folded, Index, Instance, Row, Steered, Tenant};
use std::num::NonZeroU16;
use std::sync::Arc;

/// The settings by service. A service without any has no row.
pub(crate) struct Table;

impl Rows for Table {
    stored_in!(plain steering: ServiceKey => Arc<Row<Steering>>);
    const COUNTED: Option<&'static str> = Some("steering");
    const INTEREST: fn(Tenant) -> Interest = Interest::Services;
    const WATCH: Option<fn(Tenant) -> Watch> = Some(Watch::Services);
    // A proxy must know of a reserved port also while its service has no instance.
    const VISIBLE: Visible<Self> =
        |by, key, _| by.any(|permissions| permissions.service_read(key.service.as_str()));
    // Weights and drains name nodes and instances. An agent finds their effect in the instances that it may read.
    const REDACT: fn(Readable, &mut Self::Row) = |by, row| {
        if !by.any(|permissions| permissions.reads_registry()) {
            let steering = &mut Arc::make_mut(row).claim;
            steering.weights.clear();
            steering.drains.clear();
        }
    };
    const NAME: Name<Self> = |key| Some(format!("steering/{}", key.service));

    fn weight(_: &ServiceKey, row: Option<&Self::Row>) -> u64 {
        let Some(row) = row else { return 0 };

        let drains: usize = row.drains.iter().map(|drain| 256 + drain.reason().len()).sum();
        (96 * row.weights.len() + drains) as u64
    }
}

impl View {
    /// The settings of a service, if it has any.
    pub fn steering(&self, key: &ServiceKey) -> IfCached<Option<&Steering>> {
        self.holds(|| Interest::Services(key.tenant))?;

        Ok(self.state().steering.get(key).map(|row| &row.claim))
    }

    /// The settings of all services, by folded name.
    pub fn all_steering(
        &self,
        tenant: Tenant,
    ) -> IfCached<impl Iterator<Item = (&Folded, &Steering)>> {
        self.holds(|| Interest::Services(tenant))?;

        let own = self.state().steering.iter().filter(move |(key, _)| key.tenant == tenant);
        Ok(own.map(|(key, row)| (&key.service, &row.claim)))
    }
}

impl State {
    /// The settings that apply to an instance of a service.
    pub(super) fn steered(&self, service: &ServiceKey, instance: &Instance) -> Steered {
        let steered = self.steering.get(service).map_or(Steered::NONE, |row| row.of(instance));

        self.with_service_port(service, steered)
    }

    fn with_service_port(&self, service: &ServiceKey, steered: Steered) -> Steered {
        let Some(route) = self.moved_service_port(service) else { return steered };

        Steered { service_port: route.name.port(), is_http: route.options.is_http, ..steered }
    }

    /// Whether a port has a route other than the plain service port of this service.
    fn has_other_route_at(&self, service: &ServiceKey, port: NonZeroU16) -> bool {
        let taken = self.route(service.tenant, &RouteName::Port(port));

        taken.is_some_and(|it| !it.is_service_port || it.route.service.fold() != service.service)
    }
}

impl Tx<'_> {
    /// Changes the settings of a service, and the instances that they affect.
    pub fn steer(&mut self, Steer { service, change }: Steer) -> Reply {
        let key = ServiceKey::new(self.tenant, &service);
        if let Change::SetPort(Some(port)) | Change::SetHttpPort(port) = change
            && self.state.has_other_route_at(&key, port)
        {
            return Reply::ConditionFailed;
        }

        if self.state.has_moved_service_ports() {
            match change {
                Change::SetPort(port) => return self.set_service_port(&key, port, false),
                Change::SetHttpPort(port) => return self.set_service_port(&key, Some(port), true),
                _ => {}
            }
        }

        let old = Table::get(self.state, &key);
        let before = old.as_ref().map(|row| row.claim.clone()).unwrap_or_default();
        let mut after = before.clone();
        after.apply(change);
        if after == before {
            return Reply::Done;
        }

        let is_table_full = old.is_none() && self.state.steering.len() >= MAX_SERVICES;
        if is_table_full || after.weights.len() > MAX_WEIGHTS {
            return Reply::ConditionFailed;
        }

        if after.port != before.port
            || after.is_http != before.is_http
            || after.weights != before.weights
        {
            self.steer_instances(&key, &after);
        }

        if after.port != before.port || after.is_http != before.is_http {
            self.touched.touch(Watch::Services(self.tenant));

            // A plain service port alone must not raise the format.
            if self.state.tables.routes > Index(0) {
                self.state.tables.routes = self.index;
            }
        }

        let row = (after != Steering::default()).then(|| Arc::new(self.row(after, old.as_deref())));
        self.replace::<Table>(&key, old, row);
        Reply::Done
    }

    /// Takes the port out of the settings of a service, and leaves its instances as they are.
    pub(crate) fn forget_unmoved_port(&mut self, key: &ServiceKey) {
        let Some(old) = Table::get(self.state, key) else { return };
        let after = Steering { port: None, is_http: false, ..old.claim.clone() };

        let row = (after != Steering::default()).then(|| Arc::new(self.row(after, Some(&old))));
        self.replace::<Table>(key, Some(old), row);
    }

    /// The instances keep their owners, and held instances stay held.
    pub(crate) fn steer_instances(&mut self, service: &ServiceKey, steering: &Steering) {
        let instances: Vec<_> = self.state.instances_of_service(service).cloned().collect();

        for old in instances {
            let steered = self.state.with_service_port(service, steering.of(&old));
            if steered == old.steered {
                continue;
            }

            let mut row = Row { modified: self.index, ..Row::clone(&old) };
            row.claim.steer(steered);

            let key = NodeKey::new(self.tenant, &old.node).instance(&old.id);
            self.write_instance(&key, Some(row));
            self.service_changed(service, true, 0);
            self.instances_changed(&key);
        }
    }

    /// Drains an instance that has just returned, if it was draining when it went.
    pub(super) fn resume_drain(&mut self, service: &ServiceKey, instance: &InstanceKey) {
        let Some(steering) = self.state.steering.get(service) else { return };
        let selector = Selector {
            id: instance.id.clone(),
            node: instance.node.clone(),
            ..Selector::default()
        };

        if let Some(drain) = steering.drains.iter().find(|drain| drain.is_of_instance(&selector)) {
            self.add_check_for_operator(drain.model());
        }
    }

    /// Forgets a drain, because its check was removed on purpose.
    pub(super) fn forget_drain(&mut self, check: &Check) {
        let change = Change::ForgetDrains(Selector::of_check(check));
        self.steer(Steer { service: check.service.clone(), change });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::steering::WeightRule;
    use crate::tables::rig::{Rig, put_instance, put_node};
    use crate::{Command, drain};
    use model::Owner;

    fn steer(service: &str, change: Change) -> Command {
        Command::Steer(Box::new(Steer { service: service.into(), change }))
    }

    fn rig() -> Rig {
        let mut rig = Rig::new();
        rig.does(put_node("n1", 0, "10.0.0.1"));
        rig.reconciles("agent/n1", put_instance("n1", "a", "web"));
        rig.reconciles("agent/n1", put_instance("n1", "b", "web"));
        rig
    }

    fn register_anew(rig: &mut Rig) {
        rig.reconciles("agent/n1", Command::RemoveInstance("n1".into(), "a".into()));
        rig.reconciles("agent/n1", put_instance("n1", "a", "web"));
    }

    #[test]
    fn the_most_precise_weight_counts_and_outlives_a_new_registration() {
        let weights = |rig: &Rig| {
            ["a", "b"].map(|id| rig.instance("n1", id).unwrap().served_weights().passing)
        };
        let set = |selector: &Selector, weight| {
            let weight = NonZeroU16::new(weight).unwrap();
            steer("Web", Change::SetWeight(WeightRule { selector: selector.clone(), weight }))
        };
        let by_id = Selector { id: Folded::new("A"), ..Selector::default() };
        let by_tag = Selector { tag: Folded::new("web"), ..Selector::default() };
        let mut rig = rig();

        rig.does(set(&by_id, 2));
        assert_eq!(weights(&rig), [2, 1]);

        rig.does(set(&by_tag, 9));
        rig.does(set(&Selector::default(), 5));
        register_anew(&mut rig);
        assert_eq!(weights(&rig), [2, 9]);
        assert_eq!(rig.instance("n1", "b").unwrap().owner, Owner::new("agent/n1"));

        for selector in [by_id, by_tag, Selector::default()] {
            rig.does(steer("web", Change::RemoveWeight(selector)));
        }
        assert_eq!(weights(&rig), [1, 1]);
        assert!(rig.view.state().steering.is_empty());
    }

    #[test]
    fn a_port_belongs_to_one_service_until_it_is_released() {
        let take = || Change::SetPort(NonZeroU16::new(8080));
        let mut rig = rig();

        rig.does(steer("db", take()));
        rig.does(steer("db", take()));
        rig.fails(steer("web", take()));

        rig.does(steer("db", Change::SetPort(None)));
        rig.does(steer("web", take()));
        assert_eq!(rig.instance("n1", "a").unwrap().steered.service_port, NonZeroU16::new(8080));
    }

    #[test]
    fn a_kept_drain_returns_with_its_instance_until_its_check_is_removed() {
        let mut rig = rig();
        let instance = rig.instance("n1", "a").unwrap().clone();
        let check = drain::check(&instance, "why", model::Timestamp(0));
        rig.does(Command::PutCheck(Box::new(check.clone())));
        rig.run(drain::kept::keep(&rig.view, &instance, &check, drain::Selection::default()));

        register_anew(&mut rig);
        assert_eq!(rig.check("n1", "_drain:a").map(|row| &row.owner), Some(&Owner::http()));

        rig.does(Command::RemoveCheck("n1".into(), "_drain:a".into()));
        register_anew(&mut rig);
        assert_eq!(rig.check("n1", "_drain:a"), None);
    }
}
