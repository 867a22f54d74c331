//! Registers and deregisters instances, counts them, and sets their custom health.

use super::{PendingHealth, Revisions, Submission};
use crate::cloud_map::{CloudMapError, Quota, Quotas, Revision, variant_id};
use crate::keys::InstanceKey;
use crate::state::Tx;
use crate::{Rejection, Watch};
use model::cloud_map::{HealthConfig, OperationKind, Service, attribute};
use model::{Instance, Row, Status, Text, Timestamp};
use std::sync::Arc;

impl Tx<'_> {
    /// Registers an instance, or replaces the instance with the same id. Returns the id of the operation.
    pub(super) fn register(
        &mut self,
        mut new: Instance,
        by: &Submission,
    ) -> Result<Text, Rejection> {
        let service = self.need_service(new.node.text())?;
        let namespace = self.need_namespace(&service.namespace)?;
        let id = new.id.text().clone();

        let draft = self.draft(OperationKind::RegisterInstance, &namespace, &service.id, &id, by);
        // A repeated request gets the id of its first operation.
        if let Some(earlier) = self.admit(&draft)? {
            return Ok(earlier);
        }

        // Cloud Map's ids are case-sensitive and the ids of rows are not, so the row may need an id of its own.
        let old = self.directory().instance(&service.id, &id).cloned();
        match &old {
            Some(old) => new.id = old.id.clone(),
            None => {
                self.check_quotas(&service, by.quotas)?;
                if self.is_taken(&new) {
                    new.id = variant_id(&id);
                }
            }
        }
        if let Some(names) = &mut new.cloud_map {
            names.request = by.token.clone();
        }

        let before = self.directory().revision(&service.id);
        self.ensure_node(service.node());
        self.put_instance(new.clone())?;
        self.begin_check(&service, &new, old.is_some())?;

        // A registration raises the service's revision by one, even if it changes nothing.
        let revision =
            Revision { number: before.number + 1, ..self.directory().revision(&service.id) };
        self.mark::<Revisions>(&self.key(&service.id), Some(revision));
        Ok(self.record(draft, service.dns.is_some()))
    }

    /// Removes an instance. Returns the id of the operation.
    pub(super) fn deregister(
        &mut self,
        service: &Text,
        id: &Text,
        by: &Submission,
    ) -> Result<Text, CloudMapError> {
        let service = self.need_service(service)?;
        let namespace = self.need_namespace(&service.namespace)?;

        let draft = self.draft(OperationKind::DeregisterInstance, &namespace, &service.id, id, by);
        if let Some(earlier) = self.admit(&draft)? {
            return Ok(earlier);
        }

        let instance = self.need_instance(&service, id)?;
        self.remove_instance(&instance.node, &instance.id);
        Ok(self.record(draft, service.dns.is_some()))
    }

    /// Sets a custom status, now or after a delay.
    ///
    /// The same status again does not change the delay, and the opposite one cancels the change. Source: Cloud Map
    /// API Reference, `HealthCheckCustomConfig`.
    pub(super) fn set_health(
        &mut self,
        service: &Text,
        id: &Text,
        is_healthy: bool,
        delay_ms: u64,
    ) -> Result<(), Rejection> {
        let service = self.need_service(service)?;
        if service.health != HealthConfig::Custom {
            return Err(CloudMapError::NoCustomHealth(service.id.clone()).into());
        }

        let instance = self.need_instance(&service, id)?;
        if delay_ms == 0 || is_healthy == self.is_passing(&instance) {
            return self.write_health(&instance, is_healthy);
        }

        // Only the time is stored: the pending status is always the opposite of the current one.
        let key = self.instance_key(&instance);
        if !self.state.cloud_map.pending_health.contains_key(&key) {
            let due = Timestamp(self.time.0.saturating_add(delay_ms));
            self.write::<PendingHealth>(&key, Some(due));
            self.touched.touch(Watch::CloudMapServices(self.tenant));
        }
        Ok(())
    }

    /// Stores the result of a probe. It is ignored if the instance is gone or its service is no longer probed.
    pub(super) fn set_probed(
        &mut self,
        service: &Text,
        id: &Text,
        is_healthy: bool,
        output: Text,
    ) -> Result<(), Rejection> {
        let directory = self.directory();
        let is_probed = directory
            .service(service)
            .is_some_and(|row| matches!(row.health, HealthConfig::Probed(_)));
        if !is_probed {
            return Ok(());
        }

        match directory.instance(service, id) {
            Some(instance) => self.put_check(instance.cloud_map_check(is_healthy, output)),
            None => Ok(()),
        }
    }

    /// Flips each custom status whose delay has passed.
    pub(super) fn settle_health(&mut self) -> Result<(), Rejection> {
        let due = self.directory().pending_health().filter(|(_, due)| *due <= self.time);
        let due: Vec<_> = due.filter_map(|(key, _)| self.state.instance(key).cloned()).collect();
        due.iter().try_for_each(|row| self.write_health(row, !self.is_passing(row)))
    }

    /// Updates the revision of the service after any change of one of its rows, also by a source or by Consul's API.
    #[cold]
    pub(in crate::tables) fn count_in_cloud_map(
        &mut self,
        key: &InstanceKey,
        old: Option<&Instance>,
        new: Option<&Instance>,
    ) {
        let old = old.filter(|row| row.listed_in_cloud_map().is_some());
        let new = new.filter(|row| row.listed_in_cloud_map().is_some());
        if new.is_none() {
            self.mark::<PendingHealth>(key, None);
        }

        let service = self.key(key.node.text());
        let Some(revision) = self.state.cloud_map.revisions.get(&service) else { return };

        // The metadata holds the instance's attributes. Changes to the rest of the row do not count.
        if old.map(|row| &row.meta) != new.map(|row| &row.meta) {
            let added = i64::from(new.is_some()) - i64::from(old.is_some());
            let instances = revision.instances.saturating_add_signed(added);
            let revision = Revision { number: revision.number + 1, instances };
            self.write::<Revisions>(&service, Some(revision));
        }
    }

    /// Gives a registered instance its first status. An instance that registers again keeps its custom status, unless
    /// the registration states an initial status.
    fn begin_check(
        &mut self,
        service: &Service,
        new: &Instance,
        was_registered: bool,
    ) -> Result<(), Rejection> {
        let initial = new.meta.as_ref().and_then(|meta| meta.get(attribute::INITIAL_HEALTH));
        match (&service.health, initial) {
            (HealthConfig::None, _) => Ok(()),
            (HealthConfig::Custom, None) if was_registered => Ok(()),
            (HealthConfig::Custom, Some(status)) => {
                self.write_health(new, status.as_str() != "UNHEALTHY")
            }
            _ => self.write_health(new, true),
        }
    }

    /// Sets the status now, and cancels a pending change.
    fn write_health(&mut self, instance: &Instance, is_healthy: bool) -> Result<(), Rejection> {
        self.mark::<PendingHealth>(&self.instance_key(instance), None);
        let output = if is_healthy { "HEALTHY" } else { "UNHEALTHY" };
        self.put_check(instance.cloud_map_check(is_healthy, output.into()))
    }

    fn is_passing(&self, instance: &Instance) -> bool {
        let key = self.instance_key(instance).node_key().check(&instance.cloud_map_check_id());
        self.state.check(&key).is_none_or(|check| check.status != Status::Critical)
    }

    /// Whether the row with this id already belongs to an instance whose id differs only in case.
    fn is_taken(&self, new: &Instance) -> bool {
        let row = self.state.instance(&self.instance_key(new));
        row.is_some_and(|row| row.cloud_map.is_some() && row.id != new.id)
    }

    /// Checks that the service and its namespace have room for one more instance.
    fn check_quotas(&self, service: &Service, quotas: Quotas) -> Result<(), CloudMapError> {
        let count = |id: &Text| self.directory().revision(id).instances;
        if count(&service.id) >= quotas.service_instances {
            return Err(CloudMapError::OverQuota(
                Quota::ServiceInstances,
                quotas.service_instances,
            ));
        }

        // Zero means that namespaces have no limit.
        let limit = quotas.namespace_instances;
        if limit > 0
            && self.directory().service_ids(&service.namespace).map(count).sum::<u64>() >= limit
        {
            return Err(CloudMapError::OverQuota(Quota::NamespaceInstances, limit));
        }
        Ok(())
    }

    fn need_instance(
        &self,
        service: &Service,
        id: &Text,
    ) -> Result<Arc<Row<Instance>>, CloudMapError> {
        let row = self.directory().instance(&service.id, id);
        row.cloned().ok_or_else(|| CloudMapError::NoInstance(id.clone()))
    }

    fn instance_key(&self, instance: &Instance) -> InstanceKey {
        self.directory().node(instance.node.as_str()).instance(&instance.id)
    }
}
