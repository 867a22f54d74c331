//! Creates, changes and deletes services.

use super::{Revisions, Services, Submission, tags};
use crate::Watch;
use crate::cloud_map::{ATTRIBUTES_MAX, CloudMapError, Quota, Revision, TOKEN_WINDOW, service_id};
use crate::state::Tx;
use model::cloud_map::{DnsConfig, HealthConfig, OperationKind, Service};
use model::{Row, Text, TextMap};
use std::sync::Arc;

impl Tx<'_> {
    /// Creates a service, and returns its id; also if the request repeats the one that created it.
    pub(super) fn create_service(
        &mut self,
        service: Service,
        by: &Submission,
    ) -> Result<Text, CloudMapError> {
        let namespace = self.need_namespace(&service.namespace)?;
        let id = service_id(&namespace, &service.name);
        if let Some(old) = self.directory().service(&id) {
            let is_repeated =
                !by.token.is_empty() && (&old.request, old.digest) == (&by.token, by.digest);
            return match is_repeated {
                true => Ok(id),
                false => Err(CloudMapError::ServiceExists(id, old.request.clone())),
            };
        }
        self.check_new_service(&namespace.id, by)?;
        let service = Service {
            id: id.clone(),
            created: self.time,
            request: by.token.clone(),
            digest: by.digest,
            tags: tags::changed(Vec::new(), service.tags, &[])?,
            ..service
        };
        // A source may still have written instances after an earlier service of this name was deleted.
        let instances = self.directory().instances(&id).len() as u64;
        self.write::<Revisions>(&self.key(&id), Some(Revision { number: 0, instances }));
        self.put_service(service, None);
        self.touch_instances(&id);
        Ok(id)
    }

    pub(super) fn update_service(
        &mut self,
        id: &Text,
        description: Option<Text>,
        dns: Option<DnsConfig>,
        health: HealthConfig,
        by: &Submission,
    ) -> Result<Text, CloudMapError> {
        let old = self.need_service(id)?;
        let namespace = self.need_namespace(&old.namespace)?;
        let draft = self.draft(OperationKind::UpdateService, &namespace, id, "", by);
        if let Some(earlier) = self.admit(&draft)? {
            return Ok(earlier);
        }
        if health == HealthConfig::None {
            let checks =
                self.directory().instances(id).into_iter().map(|row| row.cloud_map_check_id());
            for check in checks.collect::<Vec<_>>() {
                self.remove_check(&old.node(), &check);
            }
        }
        let description = description.or_else(|| old.description.clone());
        self.put_service(Service { description, dns, health, ..old.claim.clone() }, Some(&old));
        self.touch_instances(id);
        Ok(self.record(draft, false))
    }

    pub(super) fn delete_service(&mut self, id: &Text) -> Result<(), CloudMapError> {
        let old = self.need_service(id)?;
        let is_busy =
            self.running_operations().any(|row| row.service == *id && !row.instance.is_empty());
        if is_busy || self.directory().revision(id).instances > 0 {
            return Err(CloudMapError::HasInstances);
        }
        self.remove_node(&old.node());
        self.write::<Revisions>(&self.key(id), None);
        self.write::<Services>(&self.key(id), None);
        self.touched.touch(Watch::CloudMapServices(self.tenant));
        Ok(())
    }

    pub(super) fn change_attributes(
        &mut self,
        id: &Text,
        set: &TextMap,
        remove: &[Text],
    ) -> Result<(), CloudMapError> {
        let old = self.need_service(id)?;
        let all = old.attributes.iter().chain(set).filter(|(key, _)| !remove.contains(key));
        let attributes: TextMap = all.map(|(key, value)| (key.clone(), value.clone())).collect();
        if attributes.len() > ATTRIBUTES_MAX {
            return Err(CloudMapError::TooManyAttributes);
        }
        self.put_service(Service { attributes, ..old.claim.clone() }, Some(&old));
        Ok(())
    }

    pub(super) fn put_service(&mut self, service: Service, old: Option<&Row<Service>>) {
        let key = self.key(&service.id);
        self.write::<Services>(&key, Some(Arc::new(self.row(service, old))));
        self.touched.touch(Watch::CloudMapServices(self.tenant));
    }

    /// Rejects a service whose token created another one, or that is over the quota.
    fn check_new_service(&self, namespace: &Text, by: &Submission) -> Result<(), CloudMapError> {
        let has_token = |old: &Service| {
            old.request == by.token && self.time.0 < old.created.0.saturating_add(TOKEN_WINDOW)
        };
        if !by.token.is_empty()
            && let Some(old) = self.directory().services_in(namespace).find(|old| has_token(old))
        {
            return Err(CloudMapError::TokenUsedForService(old.id.clone()));
        }
        match self.directory().service_ids(namespace).count() as u64 >= by.quotas.services {
            true => Err(CloudMapError::OverQuota(Quota::Services, by.quotas.services)),
            false => Ok(()),
        }
    }

    /// Reports all instances of a service as changed, because their records depend on it.
    fn touch_instances(&mut self, service: &Text) {
        let node = self.directory().node(service);
        if self.state.nodes.contains_key(&node) {
            self.touched.touch_whole_node(node.clone());
            self.touched.touch(Watch::Node(node));
        }
    }
}
