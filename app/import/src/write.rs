//! Carries out a plan in the target.
//!
//! Keys go in transactions, each on the condition that it is unchanged. An instance goes in one registration with its
//! checks, so that it is never served without them; a transaction cannot carry all fields of a check.

use super::acl;
use super::inventory::{Inventory, KINDS, LIVENESS, NEWER_FIELDS, parents};
use super::plan::Plan;
use super::row::{AclKind, Id, Part, Row, text};
use super::system::{AT_ONCE, Error, Product, System};
use super::unknown::UnknownField;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use client::{Query, Response, path};
use futures_util::{StreamExt, TryStreamExt, stream};
use http::{Method, StatusCode};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The most operations of a transaction: Consul's limit before 1.12.
const MAX_OPERATIONS: usize = 64;

/// The most bytes of keys and encoded values in a transaction; Consul's limit is 512 KiB.
const BATCH_BYTES: usize = 256 << 10;

/// Why a row was not changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RowFailure {
    /// A client has changed it since it was read.
    Raced,
    /// The target does not accept it.
    Refused(Refusal),
}

/// Why the target does not accept a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// The text for the report.
    pub reason: String,
    /// Set if the cause is a field that the target does not know.
    pub unknown_field: Option<UnknownField>,
}

impl RowFailure {
    fn refused(reason: impl Into<String>) -> RowFailure {
        RowFailure::Refused(Refusal { reason: reason.into(), unknown_field: None })
    }
}

/// The rows that were not changed.
pub type RowFailures = BTreeMap<Id, RowFailure>;

/// A request that changes rows.
struct Request {
    ids: Vec<Id>,
    method: Method,
    path: String,
    query: Query,
    body: Vec<u8>,
}

impl Request {
    fn new(id: &Id, method: Method, path: impl Into<String>, body: Option<&Value>) -> Request {
        let body = body.map(|body| body.to_string().into()).unwrap_or_default();
        Request { ids: vec![id.clone()], method, path: path.into(), query: Query::new(), body }
    }

    fn with(self, name: &'static str, value: impl ToString) -> Request {
        Request { query: self.query.with(name, value), ..self }
    }
}

/// A plan with the rows that it was made from.
pub struct Writer<'w> {
    /// The target.
    pub system: &'w System,
    /// The rows to write.
    pub source: &'w Inventory,
    /// The rows that are replaced and removed.
    pub target: &'w Inventory,
    /// The changes.
    pub plan: &'w Plan,
}

impl Writer<'_> {
    /// Makes the changes. After an error, any of them may have been made.
    pub async fn write(&self, part: Part) -> Result<RowFailures, Error> {
        self.system.unwritten.set(self.plan.writes.len() + self.plan.removals.len());
        match part {
            Part::Catalog => self.catalog().await,
            Part::Keys => self.keys().await,
            Part::Queries => self.send_all(self.queries(), 1).await,
            Part::Config => self.send_all(self.entries(), 1).await,
            Part::Acl => self.objects().await,
        }
    }

    /// Changes the ACL objects. Removals come first, so that their names are free. An object is written after the
    /// objects that it refers to.
    async fn objects(&self) -> Result<RowFailures, Error> {
        let mut failures = RowFailures::new();
        for kind in acl::KINDS.into_iter().rev() {
            let rows = self.removals().filter(|(id, _)| id.table() == kind.table);
            let requests = rows.map(|(id, row)| acl_removal(kind, id, row));
            failures.extend(self.send_all(requests, AT_ONCE).await?);
        }

        for kind in acl::KINDS {
            let rows = self.writes().filter(|(id, _)| id.table() == kind.table);
            let requests = rows.map(|(id, row)| acl_write(kind, id, row));
            failures.extend(self.send_all(requests, AT_ONCE).await?);
        }
        Ok(failures)
    }

    fn writes(&self) -> impl Iterator<Item = (&Id, &Row)> {
        self.plan.writes.keys().filter_map(|id| self.source.rows.get_key_value(id))
    }

    fn removals(&self) -> impl Iterator<Item = (&Id, &Row)> {
        self.plan.removals.iter().filter_map(|id| self.target.rows.get_key_value(id))
    }

    /// The index for a check-and-set of a row. With 0, the row must not exist.
    fn index_of(&self, id: &Id) -> u64 {
        self.target.rows.get(id).map_or(0, |row| row.index)
    }

    async fn catalog(&self) -> Result<RowFailures, Error> {
        let mut failures = self.send_all(self.name_releases(), AT_ONCE).await?;
        self.register(&mut failures).await?;
        self.deregister(&mut failures).await?;
        Ok(failures)
    }

    /// Registers the nodes and then the instances, each together with its checks.
    async fn register(&self, failures: &mut RowFailures) -> Result<(), Error> {
        let mut groups: BTreeMap<Id, Vec<(&Id, &Row)>> = BTreeMap::new();
        for (id, row) in self.writes() {
            let owner = match id {
                Id::Check(node, _) => {
                    row.checked_instance().unwrap_or_else(|| Id::Node(node.clone()))
                }
                _ => id.clone(),
            };
            groups.entry(owner).or_default().push((id, row));
        }

        let nodes = groups.iter().filter(|(owner, _)| matches!(owner, Id::Node(_)));
        failures.extend(self.send_all(nodes.map(|(_, rows)| registration(rows)), AT_ONCE).await?);

        let mut instances = Vec::new();
        for (owner, rows) in &groups {
            let Some(node) = owner.host() else { continue };
            if failures.contains_key(&node) && !self.target.rows.contains_key(&node) {
                for &(id, _) in rows {
                    failures.insert(id.clone(), RowFailure::refused("its node was refused"));
                }
            } else {
                instances.push(rows.as_slice());
            }
        }
        failures.extend(self.send_all(instances.into_iter().map(registration), AT_ONCE).await?);
        Ok(())
    }

    /// Removes rows of the catalog.
    ///
    /// A row whose node or instance is removed too gets no request of its own, because an instance must never be served
    /// without its checks. It shares the outcome of that parent.
    async fn deregister(&self, failures: &mut RowFailures) -> Result<(), Error> {
        let (dependent, independent): (Vec<_>, Vec<_>) = self
            .removals()
            .partition(|(id, row)| parents(id, row).any(|it| self.plan.removals.contains(&it)));

        let requests = independent.into_iter().map(|(id, row)| deregistration(id, row));
        failures.extend(self.send_all(requests, AT_ONCE).await?);

        for (id, row) in dependent {
            if let Some(failure) = parents(id, row).find_map(|it| failures.get(&it).cloned()) {
                failures.insert(id.clone(), failure);
            }
        }
        Ok(())
    }

    /// The requests that allow nodes to be registered with a new id.
    ///
    /// The target refuses a new id for a node that is alive. So the node's liveness check is removed first, and the
    /// next round restores it.
    fn name_releases(&self) -> impl Iterator<Item = Request> {
        let nodes = self.writes().filter(|(id, _)| matches!(id, Id::Node(_)));
        let has_new_id = |(id, new): &(&Id, &Row)| {
            let old = self.target.rows.get(id).map_or("", |old| old.text("ID"));
            !old.is_empty() && !new.text("ID").is_empty() && old != new.text("ID")
        };

        let checks = nodes.filter(has_new_id).map(|(_, row)| Id::check(row.text("Node"), LIVENESS));
        let checks = checks.filter(|id| !self.target.managed.contains(id));
        let checks = checks.filter_map(|id| self.target.rows.get_key_value(&id));
        let alive = checks.filter(|(_, row)| row.text("Status") != "critical");
        alive.map(|(id, row)| deregistration(id, row))
    }

    async fn keys(&self) -> Result<RowFailures, Error> {
        let mut keys = self.writes().chain(self.removals()).peekable();
        let batches = std::iter::from_fn(|| {
            let size = |row: &Row| row.text("Key").len() + row.text("Value").len();

            // The first key is always taken, even if it alone exceeds the limit.
            let (id, row) = keys.next()?;
            let mut batch = vec![id];
            let mut bytes = size(row);
            while let Some((id, row)) = keys.next_if(|(_, row)| {
                batch.len() < MAX_OPERATIONS && bytes + size(row) <= BATCH_BYTES
            }) {
                bytes += size(row);
                batch.push(id);
            }
            Some(batch)
        });

        stream::iter(batches).map(|batch| self.transact(batch)).buffered(AT_ONCE).try_concat().await
    }

    /// Changes keys in one transaction, or one by one if that fails, which shows the keys that are the cause.
    async fn transact(&self, ids: Vec<&Id>) -> Result<RowFailures, Error> {
        if ids.len() > 1 {
            let operation = |id: &&Id| {
                let (verb, mut fields) = match self.source.rows.get(id) {
                    Some(row) => ("cas", row.body.clone()),
                    None => ("delete-cas", json!({ "Key": key_of(id) })),
                };
                fields["Verb"] = verb.into();
                fields["Index"] = self.index_of(id).into();
                json!({ "KV": fields })
            };

            let body = Value::from_iter(ids.iter().map(operation)).to_string();
            let response =
                self.system.send(Method::PUT, "/v1/txn", Query::new(), body.into()).await?;
            if response.status == StatusCode::OK {
                self.system.unwritten.update(|rows| rows.saturating_sub(ids.len()));

                return Ok(RowFailures::new());
            }
        }

        self.send_all(ids.into_iter().map(|id| self.key(id)), 1).await
    }

    /// Writes one key, or deletes it if the source does not have it.
    fn key(&self, id: &Id) -> Request {
        let path = path("/v1/kv/", key_of(id));
        let request = match self.source.rows.get(id) {
            None => Request::new(id, Method::DELETE, path, None),
            Some(row) => {
                let body = STANDARD.decode(row.text("Value")).unwrap_or_default();
                let flags = row.body["Flags"].as_u64().unwrap_or(0);
                Request { body, ..Request::new(id, Method::PUT, path, None) }.with("flags", flags)
            }
        };
        request.with("cas", self.index_of(id))
    }

    /// The requests that change prepared queries. Removals come first, so that a renamed query can reuse its id.
    fn queries(&self) -> impl Iterator<Item = Request> {
        let path_of = |row: &Row| path("/v1/query/", &row.context);
        let removals = self
            .removals()
            .map(move |(id, row)| Request::new(id, Method::DELETE, path_of(row), None));
        removals.chain(self.writes().map(move |(id, row)| {
            match self.target.rows.get(id) {
                Some(old) => Request::new(id, Method::PUT, path_of(old), Some(&row.body)),
                None => Request::new(id, Method::POST, "/v1/query", Some(&row.body))
                    .with("import-id", &row.context),
            }
        }))
    }

    /// Consul validates entries against each other, so they are written in the order of their kinds and removed in reverse.
    fn entries(&self) -> impl Iterator<Item = Request> {
        let rank = |(_, row): &(&Id, &Row)| KINDS.iter().position(|kind| *kind == row.text("Kind"));
        let mut writes = Vec::from_iter(self.writes());
        let mut removals = Vec::from_iter(self.removals());
        writes.sort_by_key(rank);
        removals.sort_by_key(rank);

        let removals = removals.into_iter().rev().map(|(id, row)| {
            // `mesh` is returned without its name.
            let name = row.body.get("Name").map_or(row.text("Kind"), text);
            let path = path(&format!("/v1/config/{}/", row.text("Kind")), name);
            Request::new(id, Method::DELETE, path, None)
        });

        let writes = writes.into_iter().map(|(id, row)| {
            let put = |body: &Value| {
                Request::new(id, Method::PUT, "/v1/config", Some(body))
                    .with("cas", self.index_of(id))
            };

            // Only rutter can keep the ids of old intentions.
            if self.system.product == Product::Rutter
                && let Ok(sources_with_ids) = row.context.parse::<Value>()
            {
                let mut body = row.body.clone();
                body["Sources"] = sources_with_ids;
                put(&body).with("import-ids", true)
            } else {
                put(&row.body)
            }
        });
        writes.chain(removals)
    }

    async fn send_all(
        &self,
        requests: impl Iterator<Item = Request>,
        at_once: usize,
    ) -> Result<RowFailures, Error> {
        stream::iter(requests)
            .map(|request| self.send(request))
            .buffered(at_once)
            .try_concat()
            .await
    }

    /// Returns the request's rows if they were not changed. An error ends the whole round.
    async fn send(&self, request: Request) -> Result<RowFailures, Error> {
        let Request { ids, method, path, query, body } = request;
        let send = |body| self.system.send(method.clone(), &path, query.clone(), body);
        let mut response = send(body.clone()).await?;
        if let Some(older) = for_older_consul(&response, &body) {
            response = send(older).await?;
        }
        self.system.unwritten.update(|rows| rows.saturating_sub(ids.len()));

        let failure = match response.status {
            // The body `false` means that the check-and-set failed.
            StatusCode::OK if is_false(&response) => RowFailure::Raced,
            StatusCode::OK => return Ok(RowFailures::new()),
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
                let why = self.system.diagnostic(&response);
                return Err(self.system.rejected(method.as_str(), &path, &why));
            }
            // Both systems refuse such a path without giving a reason, so the reason is supplied here.
            StatusCode::BAD_REQUEST if ids.iter().any(is_unprintable_key) => {
                RowFailure::refused(format!(
                    "the key has an unprintable character; rename it, or set disable_http_unprintable_char_filter in {}",
                    self.system.product
                ))
            }
            _ => RowFailure::Refused(Refusal {
                reason: self.system.diagnostic(&response),
                unknown_field: UnknownField::from_response(&self.system.error_text(&response)),
            }),
        };
        Ok(ids.into_iter().map(|id| (id, failure.clone())).collect())
    }
}

fn acl_write(kind: &AclKind, id: &Id, row: &Row) -> Request {
    let mut body = row.body.clone();
    body["CreateTime"] = row.context.as_str().into();

    Request::new(id, Method::PUT, format!("/v1/rutter/import/acl/{}", kind.name), Some(&body))
}

fn acl_removal(kind: &AclKind, id: &Id, row: &Row) -> Request {
    let path = path(&format!("/v1/acl/{}/", kind.name), row.text(kind.id));

    // The anonymous token cannot be deleted, so it only loses its permissions.
    if acl::is_built_in(row.text(kind.id)) {
        let body = json!({ "Description": row.text("Description") });
        return Request::new(id, Method::PUT, path, Some(&body));
    }
    Request::new(id, Method::DELETE, path, None)
}

/// A registration without the newer fields of its checks, if the response rejects one of them.
fn for_older_consul(response: &Response, body: &[u8]) -> Option<Vec<u8>> {
    let error = String::from_utf8_lossy(&response.body);
    if !NEWER_FIELDS.iter().any(|name| error.contains(&format!("unknown field \"{name}\""))) {
        return None;
    }

    let mut body: Value = serde_json::from_slice(body).ok()?;
    for check in body.get_mut("Checks")?.as_array_mut()? {
        check.as_object_mut()?.retain(|name, _| !NEWER_FIELDS.contains(&name.as_str()));
    }
    Some(body.to_string().into())
}

fn is_false(response: &Response) -> bool {
    response.body.trim_ascii() == b"false"
}

fn is_unprintable_key(id: &Id) -> bool {
    !key_of(id).chars().all(model::is_printable)
}

fn key_of(id: &Id) -> &str {
    if let Id::Key(key) = id { key } else { "" }
}

/// The registration of a node or an instance with checks, or of checks alone.
fn registration(rows: &[(&Id, &Row)]) -> Request {
    let mut body = json!({ "SkipNodeUpdate": true });
    let mut checks = Vec::new();
    for (id, row) in rows {
        match id {
            Id::Node(_) => {
                for (name, value) in row.body.as_object().into_iter().flatten() {
                    body[if name == "Meta" { "NodeMeta" } else { name }] = value.clone();
                }
                // A registration without an address is accepted only with this flag.
                body["SkipNodeUpdate"] = row.text("Address").is_empty().into();
                continue;
            }
            Id::Instance(..) => body["Service"] = row.body.clone(),
            _ => checks.push(row.body.clone()),
        }
        if body.get("Node").is_none() {
            body["Node"] = row.node_name().into();
        }
    }

    body["Checks"] = checks.into();
    let ids = rows.iter().map(|(id, _)| (*id).clone()).collect();
    let method = Method::PUT;
    let path = "/v1/catalog/register".to_owned();
    Request { ids, method, path, query: Query::new(), body: body.to_string().into() }
}

fn deregistration(id: &Id, row: &Row) -> Request {
    // An `Id` is in lower case, so the spelling in the row is preferred.
    let spelled =
        |field: &str, name: &str| row.body.get(field).cloned().unwrap_or_else(|| name.into());

    let body = match id {
        Id::Instance(_, name) => {
            json!({ "Node": row.node_name(), "ServiceID": spelled("ID", name) })
        }
        Id::Check(_, name) => {
            json!({ "Node": row.node_name(), "CheckID": spelled("CheckID", name) })
        }
        _ => json!({ "Node": row.text("Node") }),
    };
    Request::new(id, Method::PUT, "/v1/catalog/deregister", Some(&body))
}
