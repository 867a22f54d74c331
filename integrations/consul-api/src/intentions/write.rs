//! Writes of intentions: by the names of source and destination, or by id, as Terraform's `consul_intention` does.
//!
//! Each reads the destination's config entry, changes one source, and writes it on the condition that it has not
//! changed since. In an entry either all intentions have ids or none: a write by names removes them.

use super::{Named, STORED_AS, of_entry};
use crate::config::decode::{decode, is_set};
use crate::config::entry::{Entry, INTENTIONS};
use crate::config::validate::{self, items, text};
use crate::config::{must_write, schema, without_effect};
use crate::json::wrong_type;
use catalog::{Command, ConfigEntryKey, View};
use gocompat::json::Json;
use gocompat::quote;
use model::{Index, Row};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use serde_json::{Value, json};
use std::sync::Arc;
use uuid::Uuid;

/// How often a write is tried while other writes change the same destination. In each round one of them succeeds.
const MAX_ATTEMPTS: usize = 64;

/// Parses an intention.
fn read(body: &Json) -> Result<Value, Problem> {
    let Json::Object(members) = body else { return Err(wrong_type(body, "structs.Intention")) };
    let intention = decode(members, schema::INTENTION, &[]).map_err(|found| {
        let unknown =
            found.unknown.first().map(|key| format!("json: unknown field {}", quote(key)));
        Problem::Decode(unknown.unwrap_or_else(|| found.errors.join(", ")))
    })?;
    for field in ["SourceNS", "DestinationNS", "SourcePartition", "DestinationPartition"] {
        if !["", "default"].contains(&text(&intention[field])) {
            let why = "namespaces and partitions are a Consul Enterprise feature";
            return Err(Problem::Bad(format!("Invalid {field}: {why}")));
        }
    }
    Ok(intention)
}

/// An intention as a source of its destination's entry.
fn source(intention: &Value) -> Value {
    STORED_AS.into_iter().map(|(field, stored)| (stored, intention[field].clone())).collect()
}

/// Changes the sources of a destination. `edit` also gets the entry's metadata.
async fn change(
    call: &Call,
    destination: &str,
    has_ids: bool,
    edit: impl Fn(&mut Vec<Value>, &Value) -> Result<(), Problem>,
) -> Result<(), Problem> {
    let access = call.access()?;
    let auth = call.authorizer();
    must_write(&auth, INTENTIONS, destination)?;
    let key = ConfigEntryKey::new(auth.tenant(), INTENTIONS, destination);
    for _ in 0..MAX_ATTEMPTS {
        let stored =
            call.evaluate_current(|view| Ok(view.config_entry(&key)?.value.cloned())).await?;
        let unchanged = Some(stored.as_ref().map_or(Index(0), |row| row.modified));
        let mut entry = Entry::intentions(destination, stored.as_ref().map(|row| &row.claim));
        let mut sources = items(&entry.fields["Sources"]).to_vec();
        edit(&mut sources, &entry.fields["Meta"])?;
        if sources == items(&entry.fields["Sources"]) {
            return Ok(());
        }
        let command = if sources.is_empty() {
            Command::RemoveConfigEntry {
                kind: INTENTIONS.into(),
                name: destination.into(),
                unchanged,
            }
        } else {
            if !has_ids {
                for source in &mut sources {
                    source["LegacyMeta"] = Value::Null;
                }
            }
            entry.fields["Sources"] = sources.into();
            Command::PutConfigEntry(Box::new(entry.finish(has_ids)?), unchanged)
        };
        if call.write(&access, &auth, vec![command], "").await? {
            return Ok(());
        }
    }
    Err(Problem::Invalid(format!(
        "other requests keep changing the intentions of {}; nothing was written, try again",
        quote(destination)
    )))
}

fn is_from(of: &Value, source: &Named<'_>) -> bool {
    of["Name"] == source.name && text(&of["Peer"]) == source.peer
}

/// `PUT exact`.
pub async fn put_exact(mut call: Call) -> Result<Answer, Problem> {
    Named::pair(&call)?;
    let given = read(&call.json().await?)?;
    let (from, to) = Named::pair(&call)?;
    let mut new = source(&given);
    new["Name"] = from.name.into();
    new["Peer"] = from.peer.into();
    change(&call, to.name, false, |sources, meta| {
        if is_set(&given["Meta"]) && given["Meta"] != *meta {
            let or =
                if sources.is_empty() { "" } else { ", or should be unchanged during an update." };
            return Err(Problem::Invalid(format!("Meta must not be specified{or}")));
        }
        match sources.iter_mut().find(|of| is_from(of, &from)) {
            Some(old) => old.clone_from(&new),
            None => sources.push(new.clone()),
        }
        Ok(())
    })
    .await?;
    Ok(without_effect(Answer::json(&true), INTENTIONS, to.name))
}

/// `DELETE exact`; true also if there is no such intention.
pub async fn delete_exact(call: Call) -> Result<Answer, Problem> {
    let (from, to) = Named::pair(&call)?;
    change(&call, to.name, false, |sources, _| {
        sources.retain(|of| !is_from(of, &from));
        Ok(())
    })
    .await?;
    Ok(Answer::json(&true))
}

/// The source for an intention with an id, which is written now.
fn with_id(intention: &Value, id: &str) -> Result<Value, Problem> {
    let unset =
        ["SourceName", "DestinationName"].into_iter().filter(|key| !is_set(&intention[key]));
    let mut errors: Vec<String> = unset.map(|key| format!("{key} must be set")).collect();
    if !["allow", "deny"].contains(&text(&intention["Action"])) {
        errors.push("Action must be set to 'allow' or 'deny'".to_owned());
    }
    if is_set(&intention["Permissions"]) {
        errors.push("Permissions must not be set when using the legacy APIs".to_owned());
    }
    validate::list(errors).map_err(Problem::Invalid)?;
    let mut source = source(intention);
    let now = jiff::Timestamp::now().to_string();
    source["LegacyID"] = id.into();
    source["LegacyCreateTime"] = now.as_str().into();
    source["LegacyUpdateTime"] = now.as_str().into();
    Ok(source)
}

/// `POST /v1/connect/intentions`.
pub async fn create(mut call: Call) -> Result<Answer, Problem> {
    let given = read(&call.json().await?)?;
    if is_set(&given["ID"]) {
        return Err(Problem::invalid("ID must be empty when creating a new intention"));
    }
    let id = Uuid::new_v4().to_string();
    let destination = text(&given["DestinationName"]);
    let new = with_id(&given, &id)?;
    change(&call, destination, true, |sources, _| {
        if sources.iter().any(|of| of["LegacyID"].is_null()) {
            return Err(Problem::Invalid(format!(
                "cannot use legacy intention API to edit intentions with a destination of {} after \
                 editing them via a service-intentions config entry",
                quote(destination)
            )));
        }
        sources.push(new.clone());
        Ok(())
    })
    .await?;
    Ok(without_effect(Answer::json(&json!({ "ID": id })), INTENTIONS, destination))
}

/// The destination of the intention with an id, if there is one. The token must be allowed to write it.
async fn destination_of(call: &Call, id: &str) -> Result<Option<String>, Problem> {
    call.requested_datacenter()?;
    let find = |view: &View| {
        let entries = view.config_entries(view.authorizer(&call.token).tenant(), INTENTIONS)?.value;
        let has_it = |row: &&Arc<Row<_>>| of_entry(row).iter().any(|of| of["ID"] == id);
        Ok(entries.into_iter().find(has_it).map(|row| row.name.to_string()))
    };
    let destination = call.evaluate_current(find).await?;
    destination.iter().try_for_each(|name| must_write(&call.authorizer(), INTENTIONS, name))?;
    Ok(destination)
}

/// `PUT :id`.
pub async fn update(mut call: Call) -> Result<Answer, Problem> {
    let given = read(&call.json().await?)?;
    let id = call.name().to_lowercase();
    let absent = || Problem::Invalid(format!("Cannot modify non-existent intention: '{id}'"));
    let destination = destination_of(&call, &id).await?.ok_or_else(absent)?;
    if given["DestinationName"] != destination {
        return Err(Problem::invalid(
            "Cannot modify Destination partition/namespace/name for an intention once it exists.",
        ));
    }
    let new = with_id(&given, &id)?;
    change(&call, &destination, true, |sources, _| {
        let old = sources.iter_mut().find(|of| of["LegacyID"] == id).ok_or_else(absent)?;
        let created = old["LegacyCreateTime"].take();
        old.clone_from(&new);
        old["LegacyCreateTime"] = created;
        Ok(())
    })
    .await?;
    Ok(without_effect(Answer::json(&json!({ "ID": id })), INTENTIONS, &destination))
}

/// `DELETE :id`.
pub async fn delete(call: Call) -> Result<Answer, Problem> {
    let id = call.name().to_lowercase();
    let absent = || Problem::Invalid(format!("Cannot delete non-existent intention: '{id}'"));
    let destination = destination_of(&call, &id).await?.ok_or_else(absent)?;
    change(&call, &destination, true, |sources, _| {
        sources.retain(|of| of["LegacyID"] != id);
        Ok(())
    })
    .await?;
    Ok(Answer::json(&true))
}
