//! The index of the different spellings and lists of tags in each service, from which the list of services is made.

use crate::keys::ServiceKey;
use imbl::OrdMap;
use model::{Instance, Tenant, Text};
use std::sync::Arc;

/// How many instances each variant has.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Variants(OrdMap<Variant, u32>);

/// All that an instance contributes to the list of services.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Variant {
    service: ServiceKey,
    spelling: Text,
    tags: Arc<[Text]>,
}

impl Variant {
    fn of(tenant: Tenant, instance: &Instance) -> Variant {
        Variant {
            service: ServiceKey::new(tenant, &instance.service),
            spelling: instance.service.text().clone(),
            tags: Arc::clone(&instance.tags),
        }
    }
}

impl Variants {
    /// Replaces the previous version of an instance.
    pub fn replace(&mut self, tenant: Tenant, old: Option<&Instance>, new: Option<&Instance>) {
        let old = old.map(|instance| Variant::of(tenant, instance));
        let new = new.map(|instance| Variant::of(tenant, instance));
        if old == new {
            return;
        }

        if let Some(old) = old {
            match self.0.get_mut(&old) {
                Some(count) if *count > 1 => *count -= 1,
                _ => _ = self.0.remove(&old),
            }
        }
        if let Some(new) = new {
            *self.0.entry(new).or_default() += 1;
        }
    }

    /// The number of variants in a service.
    pub fn count(&self, service: &ServiceKey) -> usize {
        let first =
            Variant { service: service.clone(), spelling: Text::EMPTY, tags: model::empty_tags() };
        self.0.range(first..).take_while(|(variant, _)| variant.service == *service).count()
    }
}
