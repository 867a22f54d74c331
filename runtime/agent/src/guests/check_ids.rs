//! Keeps the checks of guests apart. Programs on different machines often give their checks the same id, which is
//! harmless at their own agents. On the node of one server, the later check would replace the earlier one.
//!
//! The later check therefore gets the id `CHECK:INSTANCE`. That cannot work for a TTL check, whose heartbeats name nothing
//! but its id, so it is refused.

use super::{Guests, portable, servers};
use catalog::NodeKey;
use catalog::assessment::is_maintenance_for_consul;
use model::{Check, CheckId, InstanceId, Tenant};
use rutter_core::RegisterError;
use tokio::sync::MutexGuard;
use tracing::debug;

/// Whose checks arrive at this agent, which decides with whom they must not share an id.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Arrival {
    /// This machine or one of its instances. Among themselves, their checks replace each other as in Consul.
    Local,
    /// A guest that registers. It may move to any server later.
    NewGuest,
    /// A guest that moves here. It was accepted before, so only this agent's checks may stand in its way.
    MovedGuest,
}

impl Guests {
    /// Renames the checks whose ids are taken. The caller must keep the result until it has registered them.
    pub(super) async fn separate_check_ids(
        &self,
        instance: &InstanceId,
        checks: &mut [Check],
        arrival: Arrival,
    ) -> Result<Option<MutexGuard<'_, ()>>, RegisterError> {
        // Most ids are derived from the id of their instance. Such registrations need not wait for each other.
        let are_derived = checks.iter().all(|check| check.id.as_str().contains(instance.as_str()));
        let turn = if are_derived { None } else { Some(self.naming.lock().await) };

        for check in checks.iter_mut().filter(|check| !is_maintenance_for_consul(check)) {
            check.id = self.free_id(instance, check, arrival)?;
        }
        Ok(turn)
    }

    fn free_id(
        &self,
        instance: &InstanceId,
        check: &Check,
        arrival: Arrival,
    ) -> Result<CheckId, RegisterError> {
        let qualified = CheckId::new(format!("{}:{instance}", check.id));
        let can_rename = !portable::has_ttl(check) && !instance.is_empty();

        // A repeated registration updates its check, whoever else has come or gone since.
        if self.has_check(instance, &check.id) {
            return Ok(check.id.clone());
        }
        if can_rename && self.has_check(instance, &qualified) {
            return Ok(qualified);
        }

        if !self.is_taken(&check.id, instance, arrival) {
            return Ok(check.id.clone());
        }
        if can_rename && self.agent.check(&qualified).is_none() {
            debug!(%instance, check = %qualified, "renamed a check whose id is taken");
            return Ok(qualified);
        }

        // A single server is often the only agent of a small setup, whose scripts expect Consul's behaviour.
        if arrival != Arrival::MovedGuest && !self.has_other_servers() {
            return Ok(check.id.clone());
        }
        Err(RegisterError::CheckIdTaken(check.id.to_string()))
    }

    fn has_check(&self, instance: &InstanceId, id: &CheckId) -> bool {
        self.agent.check(id).is_some_and(|check| check.instance.fold() == instance.fold())
    }

    /// Whether a check that does not belong to `instance` has this id, and must keep it.
    fn is_taken(&self, id: &CheckId, instance: &InstanceId, arrival: Arrival) -> bool {
        let here = self.agent.check(id).filter(|check| !self.is_outdated(&check.instance));

        match arrival {
            Arrival::Local => {
                here.is_some_and(|check| self.own_guest(&check.instance).is_some())
                    || self.is_of_other_guest(id, instance)
            }
            Arrival::NewGuest => here.is_some() || self.is_on_other_server(id, instance),
            Arrival::MovedGuest => here.is_some(),
        }
    }

    fn is_of_other_guest(&self, id: &CheckId, instance: &InstanceId) -> bool {
        let view = self.access.reader.view();
        let mut checks = view.guests_with_id(id.as_str()).flat_map(|guest| &guest.checks);

        checks.any(|check| check.id.fold() == id.fold() && check.instance.fold() != instance.fold())
    }

    fn is_on_other_server(&self, id: &CheckId, instance: &InstanceId) -> bool {
        let view = self.access.reader.view();
        let servers = view.service(&servers()).unwrap_or_default();

        servers.iter().filter(|server| server.node.name.fold() != self.node.fold()).any(|server| {
            let key = NodeKey::new(Tenant::DEFAULT, &server.node.name).check(id);
            matches!(view.check(&key), Ok(Some(check)) if check.instance.fold() != instance.fold())
        })
    }
}
