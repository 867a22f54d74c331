//! Minimums and silences as config entries of private kinds, which Consul's API neither accepts nor lists.
//!
//! The history shows both as such entries in every format, because scripts read its kinds and names.

use crate::min_healthy::{Minimum, SetMinimum};
use crate::tables::Before;
use crate::tables::config_entries::weight_of_entry;
use crate::{Command, ConfigEntryKey, ServiceKey, Silence, SilenceKey};
use model::{ConfigEntry, Folded, Index, Row, Tenant, Timestamp};
use serde_json::{Value, json};
use std::sync::Arc;

/// Because it begins with `service-`, older servers protect an entry with the permissions of its service.
const MINIMUM: &str = "service-rutter-min-healthy";

const SILENCE: &str = "rutter-silence";

/// Whether a config entry of this kind stands for a silence.
pub(crate) fn is_silence(kind: &str) -> bool {
    kind == SILENCE
}

pub(super) fn upgrade_command(command: &mut Command) {
    *command = match &*command {
        Command::PutConfigEntry(entry, unchanged) if entry.kind == MINIMUM => {
            Command::SetMinimum(Box::new(SetMinimum {
                service: Folded::new(&entry.name),
                minimum: Some(minimum_of(entry)),
                unchanged: *unchanged,
            }))
        }
        Command::RemoveConfigEntry { kind, name, unchanged } if *kind == MINIMUM => {
            let service = Folded::new(name);
            Command::SetMinimum(Box::new(SetMinimum {
                service,
                minimum: None,
                unchanged: *unchanged,
            }))
        }
        Command::PutConfigEntry(entry, _) if entry.kind == SILENCE => {
            Command::PutSilence(Box::new(silence_of(entry)))
        }
        Command::RemoveConfigEntry { kind, name, .. } if *kind == SILENCE => {
            Command::RemoveSilence(Box::new(silence_named(name)))
        }
        _ => return,
    };
}

pub(super) fn downgrade_command(command: &mut Command) {
    *command = match &*command {
        Command::SetMinimum(set) => match &set.minimum {
            Some(minimum) => {
                let entry = entry_of_minimum(&set.service, minimum);
                Command::PutConfigEntry(Box::new(entry), set.unchanged)
            }
            None => Command::RemoveConfigEntry {
                kind: MINIMUM.into(),
                name: set.service.text().clone(),
                unchanged: set.unchanged,
            },
        },
        Command::PutSilence(silence) => {
            Command::PutConfigEntry(Box::new(entry_of_silence(silence)), None)
        }
        Command::RemoveSilence(silence) => {
            let ConfigEntry { kind, name, .. } = entry_of_silence(silence);
            Command::RemoveConfigEntry { kind, name, unchanged: None }
        }
        _ => return,
    };
}

pub(super) fn upgrade_row(key: ConfigEntryKey, row: Option<Arc<Row<ConfigEntry>>>) -> Before {
    match key.kind.as_str() {
        MINIMUM => {
            let key = ServiceKey { tenant: key.tenant, service: key.name };
            Before::Minimum(key, row.map(|row| converted(&row, minimum_of)))
        }
        SILENCE => {
            let key = silence_named(key.name.as_str()).key(key.tenant);
            Before::Silence(key, row.map(|row| converted(&row, silence_of)))
        }
        _ => Before::ConfigEntry(key, row),
    }
}

pub(super) fn downgraded_row(row: &Before) -> Option<Before> {
    match row {
        Before::Minimum(key, row) => Some(minimum_as_entry(key, row.as_deref())),
        Before::Silence(key, row) => Some(silence_as_entry(key, row.as_deref())),
        _ => None,
    }
}

pub(super) fn minimum_as_entry(key: &ServiceKey, row: Option<&Row<Minimum>>) -> Before {
    let row = row.map(|row| converted(row, |minimum| entry_of_minimum(&key.service, minimum)));

    Before::ConfigEntry(minimum_key(key), row)
}

pub(super) fn silence_as_entry(key: &SilenceKey, row: Option<&Row<Silence>>) -> Before {
    Before::ConfigEntry(silence_key(key), row.map(|row| converted(row, entry_of_silence)))
}

/// The same owner and indexes with another value.
fn converted<A, B>(row: &Row<A>, convert: impl FnOnce(&A) -> B) -> Arc<Row<B>> {
    Arc::new(Row {
        claim: convert(&row.claim),
        owner: row.owner.clone(),
        created: row.created,
        modified: row.modified,
    })
}

/// The key of the entry that stands for a minimum.
pub(crate) fn minimum_key(key: &ServiceKey) -> ConfigEntryKey {
    ConfigEntryKey::new(key.tenant, MINIMUM, key.service.as_str())
}

/// The key of the entry that stands for a silence.
pub(crate) fn silence_key(key: &SilenceKey) -> ConfigEntryKey {
    let names = key.names.each_ref().map(Folded::as_str);

    ConfigEntryKey::new(key.tenant, SILENCE, &json!(names).to_string())
}

/// The weight of a minimum in the history. Servers of all versions must trim the history alike.
pub(crate) fn weight_of_minimum(key: &ServiceKey, minimum: &Minimum) -> u64 {
    weight_of_entry(&entry_of_minimum(&key.service, minimum))
}

/// The weight of a silence in the history. Servers of all versions must trim the history alike.
pub(crate) fn weight_of_silence(silence: &Silence) -> u64 {
    weight_of_entry(&entry_of_silence(silence))
}

fn entry_of_minimum(service: &Folded, minimum: &Minimum) -> ConfigEntry {
    let body = json!({
        "MinHealthy": minimum.count.to_string(),
        "StatedAt": minimum.stated_at.0.to_string(),
    });

    ConfigEntry {
        kind: MINIMUM.into(),
        name: service.text().clone(),
        body: body.to_string().into(),
    }
}

/// An entry that cannot be read states nothing.
fn minimum_of(entry: &ConfigEntry) -> Minimum {
    let body: Value = serde_json::from_str(&entry.body).unwrap_or_default();

    Minimum {
        count: text(&body["MinHealthy"]).parse().unwrap_or_default(),
        stated_at: Index(text(&body["StatedAt"]).parse().unwrap_or_default()),
    }
}

fn entry_of_silence(silence: &Silence) -> ConfigEntry {
    let name = silence_key(&silence.key(Tenant::DEFAULT)).name;

    let mut body = silence_to_json(silence);
    body["Kind"] = SILENCE.into();
    body["Name"] = name.as_str().into();

    ConfigEntry { kind: SILENCE.into(), name: name.text().clone(), body: body.to_string().into() }
}

/// An entry that cannot be read silences nothing.
fn silence_of(entry: &ConfigEntry) -> Silence {
    silence_from_json(&serde_json::from_str(&entry.body).unwrap_or_default())
}

/// The name of an entry is a list of the names that select the findings.
fn silence_named(name: &str) -> Silence {
    let [kind, node, service, component] = serde_json::from_str(name).unwrap_or_default();

    Silence { kind, node, service, component, ..Silence::default() }
}

/// A silence as servers of all versions send it to a client agent.
pub fn silence_to_json(silence: &Silence) -> Value {
    json!({
        "FindingKind": silence.kind,
        "Node": silence.node,
        "Service": silence.service,
        "Component": silence.component,
        "Reason": silence.reason,
        "ExpiresMs": silence.expires.map(|time| time.0),
    })
}

/// Reads what [`silence_to_json`] has written.
pub fn silence_from_json(json: &Value) -> Silence {
    Silence {
        kind: text(&json["FindingKind"]).to_owned(),
        node: text(&json["Node"]).to_owned(),
        service: text(&json["Service"]).to_owned(),
        component: text(&json["Component"]).to_owned(),
        reason: text(&json["Reason"]).to_owned(),
        expires: json["ExpiresMs"].as_u64().map(Timestamp),
    }
}

fn text(json: &Value) -> &str {
    json.as_str().unwrap_or_default()
}
