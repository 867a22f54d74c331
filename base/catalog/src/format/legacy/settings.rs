//! Minimums and silences as config entries of private kinds, which Consul's API neither accepts nor lists.

use crate::min_healthy::{Minimum, SetMinimum};
use crate::tables::Before;
use crate::tables::shown_as_entries::{MINIMUM, SILENCE};
use crate::{Command, ConfigEntryKey, ServiceKey, Silence};
use model::{ConfigEntry, Folded, Index, Row, Timestamp};
use serde_json::Value;
use std::sync::Arc;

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

pub(super) fn upgrade_row(key: ConfigEntryKey, row: Option<Arc<Row<ConfigEntry>>>) -> Before {
    match key.kind.as_str() {
        MINIMUM => {
            let key = ServiceKey { tenant: key.tenant, service: key.name };
            Before::Minimum(key, row.map(|row| Arc::new(row.with_claim(minimum_of(&row)))))
        }
        SILENCE => {
            let key = silence_named(key.name.as_str()).key(key.tenant);
            Before::Silence(key, row.map(|row| Arc::new(row.with_claim(silence_of(&row)))))
        }
        _ => Before::ConfigEntry(key, row),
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

/// An entry that cannot be read silences nothing.
fn silence_of(entry: &ConfigEntry) -> Silence {
    let body: Value = serde_json::from_str(&entry.body).unwrap_or_default();

    Silence {
        kind: text(&body["FindingKind"]).to_owned(),
        node: text(&body["Node"]).to_owned(),
        service: text(&body["Service"]).to_owned(),
        component: text(&body["Component"]).to_owned(),
        reason: text(&body["Reason"]).to_owned(),
        expires: body["ExpiresMs"].as_u64().map(Timestamp),
    }
}

/// The name of an entry is a list of the names that select the findings.
fn silence_named(name: &str) -> Silence {
    let [kind, node, service, component] = serde_json::from_str(name).unwrap_or_default();

    Silence { kind, node, service, component, ..Silence::default() }
}

fn text(json: &Value) -> &str {
    json.as_str().unwrap_or_default()
}
