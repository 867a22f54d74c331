//! Lists all records of a scheme, as they are served.

use super::{Encoder, ReadableView, TENANT, all_entities};
use crate::naming::Served;
use catalog::{InstanceKey, View};
use model::Folded;
use rutter_core::ZoneRecord;
use std::collections::BTreeSet;
use std::sync::Arc;

impl Encoder {
    /// The records of a scheme, sorted by name; `None` if its zones cannot be listed. A record that an instance
    /// has twice is listed once.
    pub fn records(&self, view: &View, scheme: usize) -> Option<Vec<ZoneRecord>> {
        let readable = ReadableView::new(view, self);
        let mut records = BTreeSet::new();
        let mut fallback = Vec::new();
        let mut facts = Arc::clone(&self.no_node);
        for entity in all_entities(view).unwrap_or_default() {
            // A node is followed by its instances.
            if let (Some(node), None) = (entity.node, entity.instance) {
                facts = self.facts(node);
            }
            let Some(input) = self.input(&readable, &facts, entity) else { continue };
            let instance = entity.instance.map(|instance| InstanceKey {
                tenant: TENANT,
                node: facts.key.clone(),
                id: instance.id.fold(),
            });
            for listed in self.schemes[scheme].list(entity.subject(view), &input)? {
                let name = listed.name;
                let data = listed.data;
                let instance = instance.clone();
                let record = ZoneRecord { name, data, instance };
                match (listed.served, input.cause()) {
                    (Served::Always, _) | (_, None) => _ = records.insert(record),
                    (Served::HealthyFirst, Some(_)) => fallback.push(record),
                    (Served::Healthy, Some(_)) => {}
                }
            }
        }
        let served: BTreeSet<Folded> =
            records.iter().map(|record: &ZoneRecord| Folded::new(&record.name)).collect();
        fallback.retain(|record| !served.contains(&Folded::new(&record.name)));
        records.extend(fallback);
        Some(records.into_iter().collect())
    }
}
