//! `/v1/query`: prepared queries, which are stored, executed and explained.
//!
//! Source: Consul, "Prepared Query HTTP API"; story 30.

mod body;
mod execute;
mod shape;

use super::blocking::ReadKind;
use super::error;
use catalog::{Authorizer, Command, View, Watch};
use http::header::{ALLOW, HeaderValue};
use model::{PreparedQuery, QueryId, Row};
use rutter_core::{CatalogAccess, CatalogReader, Consistency};
use rutter_http::answer::{Answer, append, json};
use rutter_http::call::Call;
use rutter_http::problem::{Problem, Stop};
use rutter_http::read::{Body, Read, ReadFormat, ReadInput, ReadOptions, ReadOutput};
use rutter_http::streaming::{self, Rows};
use shape::shape;
use std::sync::Arc;

/// `GET /v1/query/…`.
pub const READ: Read = Read::new(&Format, read);

/// The operation that the end of a path selects.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Action {
    Definition,
    Execute,
    Explain,
}

/// The action in the path, and the id or name before it.
fn action(call: &Call) -> (Action, String) {
    let path = call.request.head.uri.path();
    let name = call.name();
    for (action, word) in [(Action::Execute, "execute"), (Action::Explain, "explain")] {
        // The slash may be that of the route's prefix.
        if let Some(before) = name.strip_suffix(word)
            && path.ends_with(&format!("/{word}"))
        {
            return (action, before.strip_suffix('/').unwrap_or(&name).to_owned());
        }
    }
    (Action::Definition, name)
}

/// Executions and explanations never block, and have the headers about consistency in their body too.
struct Format;

impl Format {
    fn kind(call: &Call) -> ReadKind {
        if action(call).0 == Action::Execute { ReadKind::Cached } else { ReadKind::Catalog }
    }
}

impl ReadFormat for Format {
    fn options(&self, call: &Call) -> Result<ReadOptions, Problem> {
        let options = Format::kind(call).options(call)?;
        match action(call).0 {
            Action::Definition => return Ok(options),
            Action::Execute => execute::limit(call).and(execute::connect(call)).map(drop)?,
            Action::Explain => execute::limit(call).map(drop)?,
        }
        Ok(ReadOptions { index: 0, ..options })
    }

    fn access<'c>(&self, call: &'c Call) -> Result<&'c CatalogAccess, Problem> {
        call.requested_datacenter()
    }

    fn elsewhere<'c>(
        &self,
        call: &'c Call,
    ) -> Option<rutter_core::BoxFuture<'c, Option<Result<ReadOutput, Problem>>>> {
        let (Action::Execute, name) = action(call) else { return None };

        let datacenters = &call.context.datacenters;
        if datacenters.are_known() && datacenters.remotes().is_empty() {
            return None;
        }
        Some(Box::pin(execute::fail_over(call, name)))
    }

    fn found(
        &self,
        call: &Call,
        options: &ReadOptions,
        mut found: ReadOutput,
        reader: &dyn CatalogReader,
    ) -> Answer {
        if action(call).0 != Action::Definition {
            execute::add_meta(call, options, &mut found, reader);
        }
        Format::kind(call).found(call, options, found, reader)
    }

    fn failed(&self, call: &Call, options: &ReadOptions, problem: &Problem) -> Answer {
        Format::kind(call).failed(call, options, problem)
    }
}

fn read(input: &ReadInput) -> Result<ReadOutput, Stop> {
    match action(input.call) {
        (Action::Definition, id) => get(input, &id),
        (Action::Execute, name) => execute::execute(input, &name),
        (Action::Explain, name) => execute::explain(input, &name),
    }
}

fn not_found() -> Problem {
    Problem::Absent("Query not found".to_owned())
}

/// Parses an id. The error is that of Consul's database, after `prefix`.
fn id(text: &str, prefix: &str) -> Result<QueryId, Problem> {
    PreparedQuery::parse_id(text).ok_or_else(|| {
        let why = error::invalid_uuid(text);
        Problem::Invalid(format!("{prefix}failed prepared query lookup: index error: {why}"))
    })
}

/// Whether a query is listed for a token. As in Consul, `acl:write` shows all queries, also those without a name.
pub fn may_read(auth: &Authorizer, query: &PreparedQuery) -> bool {
    auth.acl_write() || (query.is_named() && auth.query_read(&query.name))
}

/// `GET /v1/query`.
pub fn list(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let auth = input.auth.clone();
    let all = input.view.queries(input.tenant())?;
    let filtered = all.value.iter().any(|row| row.is_named() && !may_read(&auth, row));
    let rows = all.value.into_iter().filter(|row| may_read(&auth, row)).cloned().collect();
    let render = move |row: &Arc<Row<PreparedQuery>>, out: &mut Vec<u8>| {
        append(out, &shape(row, &row.service, &auth));
    };
    let body = streaming::body(input.call, Rows::list(rows, render));
    Ok(ReadOutput {
        body,
        index: all.index,
        watches: vec![Watch::Queries(input.tenant())],
        filtered,
    })
}

/// `GET /v1/query/:id`. Who knows the id of a query without a name may read it.
fn get(input: &ReadInput, text: &str) -> Result<ReadOutput, Stop> {
    let found = input.view.query(input.tenant(), id(text, "")?)?;
    let row = found.value.ok_or_else(not_found)?;
    Problem::unless(!row.is_named() || input.auth.query_read(&row.name), "query:read", &row.name)?;
    let body = Body::Json(json(&[shape(row, &row.service, input.auth)]));
    let watches = vec![Watch::Queries(input.tenant())];
    Ok(ReadOutput { body, index: found.index, watches, filtered: false })
}

/// `POST /v1/query`.
pub async fn create(mut call: Call) -> Result<Answer, Problem> {
    let given = body::read(&call.json().await?)?;
    let access = call.access()?;
    if !given.id.is_empty() {
        return Err(Problem::invalid("ID must be empty when creating a new prepared query"));
    }
    let auth = call.authorizer();
    may_write(&auth, &given.query)?;
    let id = imported_id(&call).await?.unwrap_or_else(QueryId::new_v4);
    let command = Command::CreateQuery(given.validated(id)?);
    call.write(&access, &auth, vec![command], body::APPLY_FAILED).await?;
    Ok(Answer::json(&serde_json::json!({ "ID": id.to_string() })))
}

/// The id in `?import-id`, which a query had in the system that it is imported from, unless another query has it.
async fn imported_id(call: &Call) -> Result<Option<QueryId>, Problem> {
    let Some(id) = call.query.given("import-id").and_then(PreparedQuery::parse_id) else {
        return Ok(None);
    };
    let if_free = |view: &View| {
        let auth = view.authorizer(&call.token);
        Problem::unless(auth.acl_write(), "acl:write", "")?;
        Ok(view.query(auth.tenant(), id)?.value.is_none().then_some(id))
    };
    call.evaluate_current(if_free).await
}

/// `PUT /v1/query/:id`.
pub async fn update(mut call: Call) -> Result<Answer, Problem> {
    if let Some(refused) = only_get(&call) {
        return Ok(refused);
    }
    let bytes = call.body().await?;
    let given = body::read(&super::json::parse(if bytes.is_empty() { b"{}" } else { &bytes })?)?;
    change(&call, |auth, id| {
        may_write(auth, &given.query)?;
        Ok(Command::UpdateQuery(given.validated(id)?))
    })
    .await
}

/// `DELETE /v1/query/:id`.
pub async fn delete(call: Call) -> Result<Answer, Problem> {
    match only_get(&call) {
        Some(refused) => Ok(refused),
        None => change(&call, |_, id| Ok(Command::RemoveQuery(id))).await,
    }
}

/// Writes a command for the query in the path, which must exist.
async fn change(
    call: &Call,
    command: impl FnOnce(&Authorizer, QueryId) -> Result<Command, Problem>,
) -> Result<Answer, Problem> {
    let access = call.access()?;
    let text = call.name();
    let id = id(&text, "Prepared Query lookup failed: ")?;
    let absent =
        || Problem::Invalid(format!("Cannot modify non-existent prepared query: '{text}'"));
    let view = access.reader.current(Consistency::Default).await?;
    let auth = view.authorizer(&call.token);
    let stored = |view: &View| Ok(view.query(auth.tenant(), id)?.value.cloned());
    let stored = call.evaluate(view, stored).await?;
    may_write(&auth, &stored.ok_or_else(absent)?.claim)?;
    match call.write(&access, &auth, vec![command(&auth, id)?], body::APPLY_FAILED).await? {
        true => Ok(Answer::empty()),
        false => Err(absent()),
    }
}

fn may_write(auth: &Authorizer, query: &PreparedQuery) -> Result<(), Problem> {
    Problem::unless(!query.is_named() || auth.query_write(&query.name), "query:write", &query.name)
}

/// The response to a write to a path that can only be read.
fn only_get(call: &Call) -> Option<Answer> {
    (action(call).0 != Action::Definition).then(|| {
        let refused = error::answer(&Problem::WrongMethod(call.request.head.method.to_string()));
        refused.with(ALLOW, HeaderValue::from_static("GET"))
    })
}

/// `OPTIONS /v1/query/…`, for which Consul returns an object.
pub async fn methods(call: Call) -> Result<Answer, Problem> {
    let reads = action(&call).0 != Action::Definition;
    let methods = if reads { "OPTIONS,GET" } else { "OPTIONS,GET,PUT,DELETE" };
    let answer = Answer::json(&serde_json::json!({}));
    Ok(answer.with(ALLOW, HeaderValue::from_static(methods)))
}
