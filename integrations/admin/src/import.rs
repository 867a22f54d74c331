//! `/v1/rutter/import`: what `rutter import consul` needs besides Consul's API (decision 0033).
//!
//! The record is a set of named texts, called pages, which only the command interprets. It has digests of all imported
//! values, so every request needs `acl:write`.

use super::response::of_view;
use api::{ImportRecord, ImportUpdate, ManagedEntries};
use catalog::{Command, ConfigEntryKey, Operation, Outcome, View};
use http::StatusCode;
use model::{ConfigEntry, Index, Owner};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::imported::{KIND, REVISION};
use rutter_http::problem::{Problem, Stop};
use rutter_http::read::{ReadInput, ReadOutput};
use serde_json::{Value, json};

/// The most pages of a record.
const MAX_PAGES: usize = 2048;

/// The longest name of a page.
const MAX_NAME: usize = 64;

fn text_of(entry: &ConfigEntry) -> String {
    let body: Value = serde_json::from_str(&entry.body).unwrap_or_default();

    body["Text"].as_str().unwrap_or_default().to_owned()
}

fn put(name: &str, text: &str, unchanged: Option<Index>) -> Command {
    let body = json!({ "Kind": KIND, "Name": name, "Text": text }).to_string();
    let entry = ConfigEntry { kind: KIND.into(), name: name.into(), body: body.into() };
    Command::PutConfigEntry(Box::new(entry), unchanged)
}

fn remove(name: &str) -> Command {
    Command::RemoveConfigEntry { kind: KIND.into(), name: name.into(), unchanged: None }
}

/// `GET`: the revision, which is empty without a record, and the pages unless `known` is that revision.
pub fn record(input: &ReadInput) -> Result<ReadOutput, Stop> {
    Problem::unless(input.auth.acl_write(), "acl:write", "")?;
    let revision = input.view.config_entry(&ConfigEntryKey::new(input.tenant(), KIND, REVISION))?;
    let revision = revision.value.map_or_else(|| "".into(), |row| text_of(row));
    if input.call.query.given("known").is_some_and(|known| revision == known) {
        return Ok(of_view(input, &ImportRecord { revision, pages: None }));
    }
    let rows = input.view.config_entries(input.tenant(), KIND)?.value.into_iter();
    let rows = rows.filter(|row| row.name != REVISION);
    let pages = rows.map(|row| (row.name.to_string(), text_of(row))).collect();
    Ok(of_view(input, &ImportRecord { revision, pages: Some(pages) }))
}

/// `GET managed`: the rows of the catalog that agents, sources, the leader or another API maintain.
pub fn managed(input: &ReadInput) -> Result<ReadOutput, Stop> {
    Problem::unless(input.auth.acl_write(), "acl:write", "")?;
    let view = input.view;
    let tenant = input.tenant();
    let unmanaged = [Owner::http(), Owner::nobody()];
    let is_managed = |owner: &Owner| !unmanaged.contains(owner);
    let nodes = view.nodes(tenant)?.value.into_iter().filter(|row| is_managed(&row.owner));
    let instances = view.services(tenant)?.value.into_iter().filter(|row| is_managed(&row.owner));
    let checks = view.checks(tenant)?.value.into_iter().filter(|row| is_managed(&row.owner));
    let body = ManagedEntries {
        nodes: nodes.map(|row| row.name.to_string()).collect(),
        instances: instances.map(|row| [row.node.to_string(), row.id.to_string()]).collect(),
        checks: checks.map(|row| [row.node.to_string(), row.id.to_string()]).collect(),
    };
    Ok(of_view(input, &body))
}

/// The names of the stored entries, and the revision with the index of its entry.
async fn stored(call: &Call) -> Result<(Vec<String>, String, Index), Problem> {
    let read = |view: &View| {
        let auth = view.authorizer(&call.token);
        Problem::unless(auth.acl_write(), "acl:write", "")?;
        let rows = view.config_entries(auth.tenant(), KIND)?.value;
        let names = rows.iter().map(|row| row.name.to_string()).collect();
        Ok(match rows.iter().find(|row| row.name == REVISION) {
            Some(row) => (names, text_of(row), row.modified),
            None => (names, "".into(), Index(0)),
        })
    };
    call.evaluate_current(read).await
}

/// `PUT record?known=REVISION`: replaces the pages in the body and removes those that are `null`, all or none. Returns the
/// new revision, or 409 if the record has another one than `known`.
pub async fn write(mut call: Call) -> Result<Answer, Problem> {
    let (names, revision, index) = stored(&call).await?;
    let ImportUpdate(pages) = serde_json::from_slice(&call.body().await?)
        .map_err(|error| Problem::Decode(error.to_string()))?;
    let is_name = |name: &String| {
        let is_plain = name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
        is_plain && (1..=MAX_NAME).contains(&name.len()) && name != REVISION
    };
    if !pages.keys().all(is_name) {
        return Err(Problem::bad("a page's name must have 1 to 64 of the characters a-z, 0-9, -"));
    }
    if names.len() + pages.keys().filter(|name| !names.contains(name)).count() > MAX_PAGES {
        return Err(Problem::Bad(format!("a record has at most {MAX_PAGES} pages")));
    }
    let conflict = || Answer { status: StatusCode::CONFLICT, ..Answer::json(&false) };
    if revision != call.query.given("known").unwrap_or_default() {
        return Ok(conflict());
    }
    let next = uuid::Uuid::new_v4().to_string();
    let pages = pages.iter().map(|(name, text)| match text {
        Some(text) => put(name, text, None),
        None => remove(name),
    });
    let commands = [put(REVISION, &next, Some(index))].into_iter().chain(pages);
    let does = |command| Operation { does: Some(Box::new(command)), ..Operation::default() };
    let commands = vec![Command::Transact(commands.map(does).collect())];
    match call.propose(call.here(), &call.authorizer(), commands).await? {
        Outcome::Done(_) => Ok(Answer::json(&ImportRecord { revision: next, pages: None })),
        // Only the condition on the revision can fail.
        Outcome::Refused(_) => Ok(conflict()),
    }
}

/// `DELETE record`: removes the record. The imported rows stay.
pub async fn forget(call: Call) -> Result<Answer, Problem> {
    let (names, ..) = stored(&call).await?;
    if !names.is_empty() {
        let commands = names.iter().map(|name| remove(name)).collect();
        call.write(call.here(), &call.authorizer(), commands, "").await?;
    }
    Ok(Answer::json(&!names.is_empty()))
}
