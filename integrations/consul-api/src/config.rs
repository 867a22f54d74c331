//! `/v1/config`: config entries, which are stored and returned.
//!
//! All kinds configure Consul's service mesh, which rutter does not have, so no entry has an effect. Terraform and
//! Nomad write them nevertheless. The response to each write says so in a header, and so does the log.
//!
//! Source: Consul, "Config HTTP API"; story 35.

pub(super) mod decode;
pub(super) mod entry;
mod hash;
pub(super) mod schema;
pub(super) mod validate;

use super::blocking::ReadKind;
use super::filter;
use super::objects::ObjectFormat;
use catalog::acl::config_entries;
use catalog::{Authorizer, Command, ConfigEntryKey, Watch};
use entry::{Entry, undecodable};
use gocompat::{number, quote};
use http::header::{HeaderName, HeaderValue};
use model::{ConfigEntry, Index, Row};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::{Problem, Stop};
use rutter_http::read::{Body, Read, ReadInput, ReadOutput};
use rutter_http::streaming::{self, Rows};
use std::sync::Arc;

/// `GET /v1/config/:kind` and `:kind/:name`.
pub const READ: Read = Read::new(&FORMAT, read);

/// A kind of Consul Enterprise. It can be read, and has no entries.
const REQUEST_LIMIT: &str = "control-plane-request-limit";

/// Errors have no index.
const FORMAT: ObjectFormat = ObjectFormat { admit: |_| Ok(()), absent, errors: ReadKind::Kv };

fn absent(call: &Call) -> String {
    let path = call.name();
    let (kind, name) = path.split_once('/').unwrap_or_default();
    format!("Config entry not found for {} / {}", quote(kind), quote(name))
}

/// Whether a token may read an entry.
pub fn may_read(auth: &Authorizer, kind: &str, name: &str) -> bool {
    config_entries::read(auth, kind, name).is_ok()
}

/// Returns an error unless a token may write an entry.
pub(super) fn must_write(auth: &Authorizer, kind: &str, name: &str) -> Result<(), Problem> {
    Ok(config_entries::write(auth, kind, name)?)
}

fn read(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let path = input.call.name();
    let (kind, name) =
        path.split_once('/').map_or((&*path, None), |(kind, name)| (kind, Some(name)));
    if !path.is_empty() && kind != REQUEST_LIMIT {
        entry::kind(kind).map_err(Problem::Invalid)?;
    }
    let watches = vec![Watch::ConfigEntries(input.tenant())];
    let Some(name) = name else { return list(input, kind, watches) };
    config_entries::read(input.auth, kind, name).map_err(Problem::from)?;
    let found = input.view.config_entry(&ConfigEntryKey::new(input.tenant(), kind, name))?;
    let body = found.value.map_or(Body::Absent, |row| {
        let mut out = Vec::new();
        render(row, &mut out);
        Body::Json(out.into())
    });
    Ok(ReadOutput { body, index: found.index, watches, filtered: false })
}

fn list(input: &ReadInput, kind: &str, watches: Vec<Watch>) -> Result<ReadOutput, Stop> {
    if kind != "service-defaults" && input.call.query.given("filter").is_some() {
        let text = format!("filtering not supported for config entry kind={kind}");
        return Err(Problem::Invalid(text).into());
    }
    let search = filter::of(input.call, &filter::SERVICE_DEFAULTS)?;
    let mut all = input.view.config_entries(input.tenant(), kind)?;
    all.value.retain(|row| row.kind != rutter_http::imported::KIND);
    let readable = all.value.iter().filter(|row| may_read(input.auth, &row.kind, &row.name));
    let mut rows: Vec<_> = readable.map(|row| Arc::clone(row)).collect();
    let filtered = rows.len() < all.value.len();
    filter::retain(&mut rows, search.as_ref(), |search, row| {
        search.keeps(&filter::JsonRow::new(&row.body))
    })?;
    let body = streaming::body(input.call, Rows::list(rows, render));
    Ok(ReadOutput { body, index: all.index, watches, filtered })
}

/// Appends an entry with its indexes.
fn render(row: &Arc<Row<ConfigEntry>>, out: &mut Vec<u8>) {
    let fields = row.body.strip_suffix('}');
    let Row { created, modified, .. } = &**row;
    let rest = format!(r#","CreateIndex":{created},"ModifyIndex":{modified}}}"#);
    out.extend_from_slice(fields.unwrap_or_default().as_bytes());
    out.extend_from_slice(rest.as_bytes());
}

fn cas(call: &Call) -> Result<Option<Index>, Problem> {
    let index = call.query.given("cas").map(number::parse_uint).transpose();
    Ok(index.map_err(|error| Problem::Invalid(error.to_string()))?.map(Index))
}

/// `PUT /v1/config`: whether the entry was written.
pub async fn put(mut call: Call) -> Result<Answer, Problem> {
    let given = Entry::read(&gocompat::json::parse(&call.body().await?).map_err(undecodable)?)?;
    let unchanged = cas(&call)?;
    let access = call.access()?;
    // `import consul` keeps the ids of intentions, by which Terraform knows them.
    let entry = given.finish(call.query.has("import-ids"))?;
    let auth = call.authorizer();

    let kind = entry.kind.clone();
    let name = entry.name.clone();
    let command = Command::PutConfigEntry(Box::new(entry), unchanged);
    Ok(match call.write(&access, &auth, vec![command], "").await? {
        true => without_effect(Answer::json(&true), &kind, &name),
        false => Answer::json(&false),
    })
}

/// Reports in the log and in the response to a write that its entry has no effect, or hardly any.
pub(super) fn without_effect(answer: Answer, kind: &str, name: &str) -> Answer {
    let warning = match kind {
        "service-defaults" | "proxy-defaults" | "service-resolver" | "service-router" => {
            "config entry is stored but has no effect: there is no service mesh; \
             only clients of xDS get its protocol, timeouts and retries"
        }
        _ => "config entry is stored but has no effect: there is no service mesh",
    };

    tracing::warn!(kind, name, "{warning}");
    answer.with(HeaderName::from_static("x-rutter-warning"), HeaderValue::from_static(warning))
}

/// `DELETE /v1/config/:kind/:name`; with `?cas`, whether the entry is gone.
pub async fn delete(call: Call) -> Result<Answer, Problem> {
    let path = call.name();
    let Some((kind, name)) = path.split_once('/') else {
        return Err(Problem::Absent("Must provide both a kind and name to delete".to_owned()));
    };
    entry::kind(kind).map_err(Problem::Bad)?;
    let unchanged = cas(&call)?;
    let access = call.access()?;
    let name = entry::stored_name(kind, name).map_err(Problem::Invalid)?;
    let auth = call.authorizer();

    let command = Command::RemoveConfigEntry { kind: kind.into(), name: name.into(), unchanged };
    let is_gone = call.write(&access, &auth, vec![command], "").await?;
    Ok(match unchanged {
        Some(_) => Answer::json(&is_gone),
        None => Answer::json(&serde_json::json!({})),
    })
}
