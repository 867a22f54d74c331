//! Minimums and silences as the history shows them: as config entries of private kinds, whose names scripts read.
//!
//! The size of such an entry is also the weight of its row, by which all servers must trim the history alike.

use crate::min_healthy::Minimum;
use crate::{ConfigEntryKey, ServiceKey, Silence, SilenceKey};
use model::{ConfigEntry, Folded, Tenant};
use serde_json::json;

/// Because it begins with `service-`, reading the entry needs the permission for its service.
pub(crate) const MINIMUM: &str = "service-rutter-min-healthy";

pub(crate) const SILENCE: &str = "rutter-silence";

pub(crate) fn key_of_minimum(key: &ServiceKey) -> ConfigEntryKey {
    ConfigEntryKey::new(key.tenant, MINIMUM, key.service.as_str())
}

pub(crate) fn key_of_silence(key: &SilenceKey) -> ConfigEntryKey {
    let names = key.names.each_ref().map(Folded::as_str);

    ConfigEntryKey::new(key.tenant, SILENCE, &json!(names).to_string())
}

pub(crate) fn minimum(key: &ServiceKey, minimum: &Minimum) -> ConfigEntry {
    let body = json!({
        "MinHealthy": minimum.count.to_string(),
        "StatedAt": minimum.stated_at.0.to_string(),
    });

    ConfigEntry {
        kind: MINIMUM.into(),
        name: key.service.text().clone(),
        body: body.to_string().into(),
    }
}

pub(crate) fn silence(silence: &Silence) -> ConfigEntry {
    let name = key_of_silence(&silence.key(Tenant::DEFAULT)).name;
    let body = json!({
        "FindingKind": silence.kind,
        "Node": silence.node,
        "Service": silence.service,
        "Component": silence.component,
        "Reason": silence.reason,
        "ExpiresMs": silence.expires.map(|time| time.0),
        "Kind": SILENCE,
        "Name": name.as_str(),
    });

    ConfigEntry { kind: SILENCE.into(), name: name.text().clone(), body: body.to_string().into() }
}
