//! `/v1/connect/intentions`: another view of the config entries of the kind `service-intentions`.
//!
//! An intention is one source of the entry that is named after its destination. Nothing enforces intentions;
//! `check` reports what a mesh would decide.
//!
//! Source: Consul, "Intentions HTTP API"; story 35.

pub mod write;

use super::blocking::ReadKind;
use super::config::entry::{Entry, INTENTIONS};
use super::config::validate::{items, text};
use super::config::{decode, may_read, schema};
use super::{error, filter, params};
use crate::mesh_guards;
use base64::Engine;
use catalog::{Authorizer, ConfigEntryKey, IfCached, Indexed, View, Watch};
use gocompat::quote;
use model::{ConfigEntry, PreparedQuery, Row, Tenant};
use rutter_core::{CatalogAccess, CatalogReader};
use rutter_http::answer::{Answer, append, json};
use rutter_http::call::Call;
use rutter_http::problem::{Problem, Stop};
use rutter_http::read::{Body, Read, ReadFormat, ReadInput, ReadOptions, ReadOutput};
use rutter_http::streaming::{self, Rows};
use serde_json::{Map, Value, json as value};
use sha2::{Digest, Sha256};
use std::cmp::Reverse;
use std::sync::Arc;

/// The fields of an intention, and those of a source that they are stored in.
const STORED_AS: [(&str, &str); 12] = [
    ("ID", "LegacyID"),
    ("Description", "Description"),
    ("SourceName", "Name"),
    ("SourcePeer", "Peer"),
    ("SourceSamenessGroup", "SamenessGroup"),
    ("SourceType", "Type"),
    ("Action", "Action"),
    ("Permissions", "Permissions"),
    ("Meta", "LegacyMeta"),
    ("Precedence", "Precedence"),
    ("CreatedAt", "LegacyCreateTime"),
    ("UpdatedAt", "LegacyUpdateTime"),
];

/// The intentions in an entry.
fn of_entry(row: &Row<ConfigEntry>) -> Vec<Value> {
    let fields = Entry::intentions(&row.name, Some(row)).fields;
    let intention = |source: &Value| {
        let mut intention = value!({
            "SourceNS": "default", "DestinationNS": "default", "DestinationName": row.name,
            "JWT": fields["JWT"], "CreateIndex": row.created.0, "ModifyIndex": row.modified.0,
        });
        for (field, stored) in STORED_AS {
            intention[field] = source[stored].clone();
        }
        if source["LegacyID"].is_null() {
            intention["Meta"] = fields["Meta"].clone();
        } else {
            let hash = Sha256::digest(source.to_string());
            intention["Hash"] = base64::engine::general_purpose::STANDARD.encode(hash).into();
        }
        decode::tidy(&intention, schema::INTENTION)
    };
    items(&fields["Sources"]).iter().map(intention).collect()
}

/// The intentions that a token may read, those that take precedence first, and whether there are others.
fn all(view: &View, auth: &Authorizer) -> IfCached<Indexed<(Vec<Value>, bool)>> {
    let Indexed { value: rows, index } = view.config_entries(auth.tenant(), INTENTIONS)?;
    let (readable, hidden): (Vec<_>, Vec<_>) =
        rows.into_iter().partition(|row| may_read(auth, INTENTIONS, &row.name));
    let mut all: Vec<Value> = readable.into_iter().flat_map(|row| of_entry(row)).collect();
    all.sort_by_cached_key(|of| {
        let names =
            ["SourcePeer", "SourceName", "DestinationName"].map(|key| text(&of[key]).to_owned());
        (Reverse(of["Precedence"].as_i64()), names)
    });
    Ok(Indexed { value: (all, !hidden.is_empty()), index })
}

/// The intentions with exactly this destination, whether or not the caller may read them.
fn of_destination(view: &View, tenant: Tenant, destination: &str) -> IfCached<Vec<Value>> {
    let entry = view.config_entry(&ConfigEntryKey::new(tenant, INTENTIONS, destination))?.value;
    let entry = entry.filter(|row| row.name == destination);
    Ok(entry.into_iter().flat_map(|row| of_entry(row)).collect())
}

/// All intentions that the caller may read, for a request that does not block.
async fn current(call: &Call) -> Result<Vec<Value>, Problem> {
    let mut options = params::read_options(call)?;
    let view = options.view(&*call.requested_datacenter()?.reader).await?;
    call.evaluate(view, |view| Ok(all(view, &view.authorizer(&call.token))?.value.0)).await
}

/// A service, as a parameter names it.
struct Named<'q> {
    peer: &'q str,
    name: &'q str,
}

impl<'q> Named<'q> {
    /// Parses `[[PARTITION/]NAMESPACE/]NAME` or `peer:PEER/[NAMESPACE/]NAME`.
    fn parse(parameter: &str, given: &'q str) -> Result<Named<'q>, Problem> {
        let invalid =
            |why| Problem::Invalid(format!("{parameter} {} is invalid: {why}", quote(given)));
        let mut parts: Vec<&str> = given.split('/').collect();
        if parts.len() > 3 {
            return Err(invalid("input can contain at most two '/'"));
        }
        let peer = parts[0].strip_prefix("peer:");
        parts.drain(..usize::from(peer.is_some()));
        let name =
            parts.pop().ok_or_else(|| invalid("need to specify the service name as well"))?;
        if !parts.iter().all(|part| ["", "default"].contains(part)) {
            return Err(invalid("namespaces and partitions are a Consul Enterprise feature"));
        }
        Ok(Named { peer: peer.unwrap_or_default(), name })
    }

    /// The source and the destination in the parameters.
    fn pair(call: &'q Call) -> Result<(Named<'q>, Named<'q>), Problem> {
        let named = |parameter| match call.query.given(parameter) {
            Some(given) => Named::parse(parameter, given),
            None => Err(not_set(parameter)),
        };
        Ok((named("source")?, named("destination")?))
    }

    /// Whether an intention applies to this source.
    fn matches_source(&self, of: &Value) -> bool {
        text(&of["SourcePeer"]) == self.peer && [self.name, "*"].contains(&text(&of["SourceName"]))
    }

    /// Whether an intention applies to this destination.
    fn matches_destination(&self, of: &Value) -> bool {
        [self.name, "*"].contains(&text(&of["DestinationName"]))
    }
}

fn not_set(parameter: &str) -> Problem {
    Problem::Invalid(format!("required query parameter '{parameter}' not set"))
}

fn found(intention: Option<&Value>) -> Result<Answer, Problem> {
    intention.map(Answer::json).ok_or_else(|| Problem::Absent("Intention not found".to_owned()))
}

/// `GET /v1/connect/intentions`.
pub fn list(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let search = filter::of(input.call, &filter::INTENTION)?;
    let Indexed { value: (mut rows, filtered), index } = all(input.view, input.auth)?;
    filter::retain(&mut rows, search.as_ref(), |search, row| {
        search.keeps(&filter::JsonRow::new(&row.to_string()))
    })?;
    let body = streaming::body(
        input.call,
        Rows::list(rows, |row: &Value, out: &mut Vec<u8>| append(out, row)),
    );
    Ok(ReadOutput { body, index, watches: vec![Watch::ConfigEntries(input.tenant())], filtered })
}

/// `GET match`.
pub const MATCH: Read = Read::new(&MatchFormat, matching);

/// As reads of the catalog, but errors in the parameters have no index.
struct MatchFormat;

impl ReadFormat for MatchFormat {
    fn options(&self, call: &Call) -> Result<ReadOptions, Problem> {
        let options = ReadKind::Cached.options(call)?;
        match_parameters(call).map(|_| options)
    }

    fn access<'c>(&self, call: &'c Call) -> Result<&'c CatalogAccess, Problem> {
        call.requested_datacenter()
    }

    fn found(
        &self,
        call: &Call,
        options: &ReadOptions,
        found: ReadOutput,
        reader: &dyn CatalogReader,
    ) -> Answer {
        ReadKind::Cached.found(call, options, found, reader)
    }
}

/// The parameters of `match`: whether the names are sources, and the names.
fn match_parameters(call: &Call) -> Result<(bool, Vec<&str>), Problem> {
    let by_source = match call.query.first("by").ok_or_else(|| not_set("by"))? {
        "source" => true,
        "destination" => false,
        _ => {
            return Err(Problem::invalid(
                "'by' parameter must be one of 'source' or 'destination'",
            ));
        }
    };
    let names: Vec<&str> = call.query.all("name").collect();
    if names.len() > MAX_MATCHED {
        return Err(Problem::Bad(format!("at most {MAX_MATCHED} names can be matched at once")));
    }
    if names.is_empty() { Err(not_set("name")) } else { Ok((by_source, names)) }
}

/// The most names of one `match`. The response may have all intentions for each.
const MAX_MATCHED: usize = 64;

/// For each name, the intentions that apply to it.
fn matching(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let (by_source, names) = match_parameters(input.call)?;
    let Indexed { value: (all, filtered), index } = all(input.view, input.auth)?;
    let mut matches = Map::new();
    for given in names {
        let named = Named::parse("name", given)?;
        let applies = if by_source { Named::matches_source } else { Named::matches_destination };
        matches.insert(
            given.to_owned(),
            all.iter().filter(|of| applies(&named, of)).cloned().collect(),
        );
    }
    let watches = vec![Watch::ConfigEntries(input.tenant())];
    Ok(ReadOutput { body: Body::Json(json(&matches)), index, watches, filtered })
}

/// `GET check`: whether a connection would be allowed. Permissions for single requests count as a denial.
pub async fn check(call: Call) -> Result<Answer, Problem> {
    let (source, destination) = Named::pair(&call)?;
    let name = destination.name;
    Problem::unless(call.authorizer().service_read(name), "service:read", name)?;
    let view = params::read_options(&call)?.view(&*call.requested_datacenter()?.reader).await?;
    let first = deciding(&call, view, source.peer, source.name, name).await?;
    let guards = mesh_guards::of(&call);
    let is_allowed = !guards.lacks_intentions
        && first
            .map_or(mesh_guards::allows_by_default(guards, &call), |of| of["Action"] == "allow");
    Ok(Answer::json(&value!({ "Allowed": is_allowed })))
}

/// The intention that decides about a connection, whether or not the caller may read it.
pub(super) async fn deciding(
    call: &Call,
    view: Arc<View>,
    peer: &str,
    name: &str,
    destination: &str,
) -> Result<Option<Value>, Problem> {
    let tenant = call.authorizer().tenant();
    let source = Named { peer, name };
    let read = |view: &View| {
        let all = [of_destination(view, tenant, "*")?, of_destination(view, tenant, destination)?];
        let matching = all.into_iter().flatten().filter(|of| source.matches_source(of));
        Ok(matching.max_by_key(|of| of["Precedence"].as_i64()))
    };
    call.evaluate(view, read).await
}

/// `GET exact`.
pub async fn exact(call: Call) -> Result<Answer, Problem> {
    let (source, destination) = Named::pair(&call)?;
    let view = params::read_options(&call)?.view(&*call.requested_datacenter()?.reader).await?;
    let read = |view: &View| {
        let auth = view.authorizer(&call.token);
        match may_read(&auth, INTENTIONS, destination.name) {
            true => Ok(of_destination(view, auth.tenant(), destination.name)?),
            false => Ok(Vec::new()),
        }
    };
    let intentions = call.evaluate(view, read).await?;

    let is_of_source = |of: &&Value| {
        text(&of["SourcePeer"]) == source.peer && text(&of["SourceName"]) == source.name
    };
    found(intentions.iter().find(is_of_source))
}

/// `GET :id`.
pub async fn by_id(call: Call) -> Result<Answer, Problem> {
    let id = call.name();
    if PreparedQuery::parse_id(&id).is_none() {
        let why = error::invalid_uuid(&id);
        return Err(Problem::Bad(format!("failed intention lookup: index error: {why}")));
    }
    found(current(&call).await?.iter().find(|of| text(&of["ID"]).eq_ignore_ascii_case(&id)))
}
