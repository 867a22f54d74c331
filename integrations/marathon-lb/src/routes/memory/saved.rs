//! The definitions of apps as they are saved.

use crate::app::{Definition, Kind, PortDetails};
use model::{AppCheck, Text};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct SavedDefinition {
    is_service: bool,
    version: Text,
    labels: BTreeMap<Text, Text>,
    service_ports: Vec<u16>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    ports: Vec<PortDetails>,
    checks: Vec<SavedCheck>,
}

#[derive(Serialize, Deserialize)]
struct SavedCheck(#[serde(with = "CheckShape")] AppCheck);

#[derive(Default, Serialize, Deserialize)]
#[serde(remote = "AppCheck", default)]
struct CheckShape {
    protocol: Text,
    path: Text,
    port_index: Option<u16>,
    port: Option<u16>,
    interval_s: u32,
    timeout_s: u32,
    grace_period_s: u32,
    max_failures: u32,
}

/// For fields that have a definition, or none.
pub mod definition {
    use super::*;
    use serde::{Deserializer, Serializer};
    use std::sync::Arc;

    pub fn serialize<S: Serializer>(
        definition: &Option<Arc<Definition>>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        let saved = definition.as_deref().map(|definition| SavedDefinition {
            is_service: definition.kind == Kind::Service,
            version: definition.version.clone(),
            labels: definition.labels.pairs().iter().cloned().collect(),
            service_ports: definition.service_ports.clone(),
            ports: definition.ports.clone(),
            checks: definition.checks.iter().cloned().map(SavedCheck).collect(),
        });
        saved.serialize(serializer)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<Arc<Definition>>, D::Error> {
        let saved = Option::<SavedDefinition>::deserialize(deserializer)?;
        Ok(saved.map(|saved| {
            Arc::new(Definition {
                kind: if saved.is_service { Kind::Service } else { Kind::App },
                version: saved.version,
                labels: saved.labels.into_iter().collect(),
                service_ports: saved.service_ports,
                ports: saved.ports,
                checks: saved.checks.into_iter().map(|SavedCheck(check)| check).collect(),
            })
        }))
    }
}
