//! Creates, changes and deletes namespaces, and changes the VPCs of their zones.

use super::{Namespaces, Submission, tags};
use crate::Watch;
use crate::cloud_map::{CloudMapError, Quota};
use crate::state::Tx;
use model::cloud_map::{Conflict, Namespace, NamespaceKind, OperationKind, Vpc};
use model::{Row, Text};
use std::sync::Arc;

impl Tx<'_> {
    /// Creates a namespace. A second private one of the same name in a VPC is no rejection but a failed operation,
    /// as on AWS.
    pub(super) fn create_namespace(
        &mut self,
        mut namespace: Namespace,
        by: &Submission,
    ) -> Result<Text, CloudMapError> {
        let mut draft = self.namespace_draft(OperationKind::CreateNamespace, &namespace, by);
        if let Some(earlier) = self.admit(&draft)? {
            return Ok(earlier);
        }
        self.check_new(&namespace, by)?;
        let taken = namespace.vpcs().iter().find(|vpc| self.zone_in(vpc, &namespace).is_some());
        if let Some(vpc) = taken {
            let domain = namespace.domain().into();
            draft.operation.conflict = Some(Conflict { vpc: vpc.id.clone(), domain });
            return Ok(self.record(draft, false));
        }
        let operation = self.record(draft, false);
        namespace.http_name = self.free_http_name(&namespace);
        namespace.created = self.time;
        namespace.request = by.token.clone();
        namespace.tags = tags::changed(Vec::new(), namespace.tags, &[])?;
        if let Some(zone) = &mut namespace.zone {
            zone.caller_reference = operation.clone();
        }
        self.put_namespace(namespace, None);
        Ok(operation)
    }

    pub(super) fn update_namespace(
        &mut self,
        id: &Text,
        description: Option<Text>,
        soa_ttl: Option<u32>,
        by: &Submission,
    ) -> Result<Text, CloudMapError> {
        let old = self.need_namespace(id)?;
        let draft = self.namespace_draft(OperationKind::UpdateNamespace, &old, by);
        if let Some(earlier) = self.admit(&draft)? {
            return Ok(earlier);
        }
        let mut namespace = old.claim.clone();
        namespace.description = description.or(namespace.description);
        if let Some(zone) = &mut namespace.zone {
            zone.soa_ttl = soa_ttl.or(zone.soa_ttl);
        }
        self.put_namespace(namespace, Some(&old));
        Ok(self.record(draft, false))
    }

    pub(super) fn delete_namespace(
        &mut self,
        id: &Text,
        by: &Submission,
    ) -> Result<Text, CloudMapError> {
        let old =
            self.need_namespace(id).map_err(|absent| self.being_deleted(id).unwrap_or(absent))?;
        let draft = self.namespace_draft(OperationKind::DeleteNamespace, &old, by);
        if let Some(earlier) = self.admit(&draft)? {
            return Ok(earlier);
        }
        if self.directory().service_ids(id).next().is_some() {
            return Err(CloudMapError::HasServices);
        }
        self.write::<Namespaces>(&self.key(id), None);
        self.touched.touch(Watch::Namespaces(self.tenant));
        Ok(self.record(draft, old.zone.is_some()))
    }

    pub(super) fn associate_vpc(
        &mut self,
        id: &Text,
        vpc: Vpc,
        by: &Submission,
    ) -> Result<Text, CloudMapError> {
        let old = self.need_private(id)?;
        if let Some(holder) = self.zone_in(&vpc, &old) {
            return Err(CloudMapError::VpcHasZone(holder));
        }
        let vpcs = old.vpcs().iter().cloned().chain([vpc]).collect();
        Ok(self.set_vpcs(&old, vpcs, by))
    }

    pub(super) fn disassociate_vpc(
        &mut self,
        id: &Text,
        vpc: &Vpc,
        by: &Submission,
    ) -> Result<Text, CloudMapError> {
        let old = self.need_private(id)?;
        let rest: Vec<Vpc> =
            old.vpcs().iter().filter(|other| other.id != vpc.id).cloned().collect();
        match rest.len() {
            left if left == old.vpcs().len() => Err(CloudMapError::NoVpc),
            0 => Err(CloudMapError::LastVpc),
            _ => Ok(self.set_vpcs(&old, rest, by)),
        }
    }

    pub(super) fn put_namespace(&mut self, namespace: Namespace, old: Option<&Row<Namespace>>) {
        let key = self.key(&namespace.id);
        self.write::<Namespaces>(&key, Some(Arc::new(self.row(namespace, old))));
        self.touched.touch(Watch::Namespaces(self.tenant));
    }

    fn set_vpcs(&mut self, old: &Row<Namespace>, vpcs: Vec<Vpc>, by: &Submission) -> Text {
        let mut namespace = old.claim.clone();
        if let Some(zone) = &mut namespace.zone {
            zone.vpcs = vpcs;
        }
        self.put_namespace(namespace, Some(old));
        self.record(self.namespace_draft(OperationKind::ChangeVpcs, old, by), true)
    }

    fn need_private(&self, id: &Text) -> Result<Arc<Row<Namespace>>, CloudMapError> {
        let namespace = self.need_namespace(id)?;
        (namespace.kind == NamespaceKind::Private)
            .then_some(namespace)
            .ok_or(CloudMapError::NotPrivate)
    }

    /// Rejects a namespace whose name or id is taken, or that is over the quota.
    fn check_new(&self, new: &Namespace, by: &Submission) -> Result<(), CloudMapError> {
        let domain = new.domain();
        let is_twin = |old: &Namespace| match (old.kind, new.kind) {
            (NamespaceKind::Http, NamespaceKind::Http) => old.name == new.name,
            (NamespaceKind::Public, NamespaceKind::Public) => old.domain() == domain,
            _ => false,
        };
        let in_region = || self.directory().namespaces().filter(|old| old.region == new.region);
        if let Some(old) =
            self.directory().namespace(&new.id).or(in_region().find(|old| is_twin(old)))
        {
            return Err(CloudMapError::NamespaceExists(old.id.clone(), old.request.clone()));
        }
        match in_region().count() as u64 >= by.quotas.namespaces {
            true => Err(CloudMapError::OverQuota(Quota::Namespaces, by.quotas.namespaces)),
            false => Ok(()),
        }
    }

    /// The id of the namespace of the same name whose zone this VPC has.
    fn zone_in(&self, vpc: &Vpc, namespace: &Namespace) -> Option<Text> {
        let domain = namespace.domain();
        let mut seen = self.directory().namespaces().filter(|old| old.vpcs().contains(vpc));
        seen.find(|old| old.domain() == domain).map(|old| old.id.clone())
    }

    /// The name of the namespace, with a part of its id if another one in the region is discovered by that name.
    fn free_http_name(&self, new: &Namespace) -> Text {
        let mut others = self.directory().namespaces_named(&new.name);
        match others.any(|old| old.region == new.region) {
            true => format!("{}-{}", new.name, new.id.get(3..11).unwrap_or(&new.id)).into(),
            false => new.name.clone(),
        }
    }

    /// The rejection for a namespace that is gone, if its deletion is still reported as running.
    fn being_deleted(&self, id: &Text) -> Option<CloudMapError> {
        let mut running = self.running_operations();
        let deletion = running
            .find(|row| row.kind == OperationKind::DeleteNamespace && row.namespace == *id)?;
        Some(CloudMapError::InProgress(deletion.kind, deletion.id.clone()))
    }
}
