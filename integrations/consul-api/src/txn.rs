//! `PUT /v1/txn`: several operations, which are applied together or not at all.
//!
//! A transaction that writes is one entry of the log. One that only reads is evaluated on a view with the
//! requested consistency, and its response has the metadata of reads.
//!
//! Source: Consul, "Transaction HTTP API"; story 13.

mod check;
mod ops;
mod plan;

use super::catalog::datacenter_name;
use super::params::read_options;
use super::types::{BareCheck, BareService, KvPair, NodeShape};
use crate::InputError;
use crate::blocking::{KNOWN_LEADER, LAST_CONTACT, boolean_header};
use bytes::Bytes;
use catalog::acl::{Access, Resource};
use catalog::{
    AnyRow, Authorizer, Command, IfCached, Operation, OperationFailure, Outcome, Rejection, Reply,
    Shown, View,
};
use http::StatusCode;
use model::{Index, KvEntry, KvKey, Owner, Row};
use net::http::BodyError;
use ops::{Op, Subject};
use rutter_http::answer::{Answer, Content, json};
use rutter_http::blocked::{Data, reject_if};
use rutter_http::call::Call;
use rutter_http::context::Settings;
use rutter_http::problem::{Problem, Stop};
use rutter_http::read::{Body, ReadOptions, ReadOutput};
use rutter_http::scheduler::{OnOverload, RequestInfo, Work};
use serde::Serialize;
use serde::ser::{SerializeMap, Serializer};
use std::sync::Arc;
use std::time::Duration;

/// The most operations in a transaction.
pub const MAX_OPERATIONS: usize = 128;

/// `PUT txn`.
pub async fn txn(mut call: Call) -> Result<Answer, Problem> {
    let (ops, fingerprint) = read(&mut call).await?;
    let is_of_one_key = |op: &Op| matches!(op.subject, Subject::Kv(_)) && op.verb != "get-tree";
    let reads_all = |permissions: Authorizer| {
        permissions.reads_registry() && permissions.allows_all(Resource::Key, "", Access::Read)
    };
    if call.here().reader.view().is_filtered()
        && !ops.iter().all(is_of_one_key)
        && !reads_all(call.authorizer())
        && let Some(answer) = call.forward(!ops.iter().any(Op::writes)).await?
    {
        return Ok(answer);
    }
    match ops.iter().any(Op::writes) {
        true => write(&call, ops).await,
        false => read_only(&call, ops, fingerprint).await,
    }
}

/// Parses the operations. Also returns a hash of the body, by which the scheduler estimates the response
/// size.
async fn read(call: &mut Call) -> Result<(Vec<Op>, u64), Problem> {
    let settings = &call.context.settings;
    let largest = settings.kv_max_value_size;
    let txn = settings.txn_max_req_len;
    let limit = txn.max(largest);
    let body = call.request.body(limit).await.map_err(|error| match error {
        BodyError::TooLarge(size) => Problem::OverLimit { size, limit, setting: "txn_max_req_len" },
        error => error.into(),
    })?;
    let (ops, given) = ops::read(&body)?;
    call.request.put_back(body.clone());
    if given > MAX_OPERATIONS {
        return Err(Problem::TooLarge(format!(
            "Transaction contains too many operations ({given} > {MAX_OPERATIONS})"
        )));
    }
    for op in &ops {
        reject_if(!call.is_forwarded() && is_blocked(op, &call.context.settings))?;
        let Subject::Kv(kv) = &op.subject else { continue };
        if kv.value.len() > largest {
            return Err(Problem::TooLarge(format!(
                "Value for key {} is too large ({} > {largest} bytes)",
                gocompat::quote(&kv.key),
                kv.value.len()
            )));
        }
    }
    Ok((ops, call.scheduler.fingerprint(&body)))
}

/// Whether the endpoint that does the same as an operation is blocked.
fn is_blocked(op: &Op, settings: &Settings) -> bool {
    match (&op.subject, op.verb.as_str()) {
        (Subject::Kv(kv), "get-tree" | "delete-tree") => {
            settings.blocked(Data::Keys).has_below(&kv.key)
        }
        (Subject::Kv(kv), _) => settings.blocked(Data::Keys).has(&kv.key),
        (Subject::Node { .. }, "get") => settings.blocked(Data::Nodes).has_below(""),
        (_, "get") => settings.blocked(Data::Services).has_below(""),
        (_, "delete" | "delete-cas") => settings.blocks(b"/v1/catalog/deregister"),
        _ => settings.blocks(b"/v1/catalog/register"),
    }
}

/// Validates all operations and fills in defaults. Returns all errors with the positions of their operations.
fn prepare(ops: &mut [Op], view: &View, auth: &Authorizer) -> Result<(), Vec<OperationError>> {
    let mut errors = Vec::new();
    for index in 0..ops.len() {
        let (before, rest) = ops.split_at_mut(index);
        let Some(op) = rest.first_mut() else { break };
        if let Err(what) = plan::prepare(op, before, view, auth) {
            errors.push(OperationError { op_index: index, what });
        }
    }
    if errors.is_empty() { Ok(()) } else { Err(errors) }
}

fn check_names(ops: &[Op], settings: &Settings) -> Result<(), Vec<OperationError>> {
    let operation_error = |(op_index, op)| {
        plan::check_names(op, settings).err().map(|what| OperationError { op_index, what })
    };
    let errors: Vec<_> = ops.iter().enumerate().filter_map(operation_error).collect();
    if errors.is_empty() { Ok(()) } else { Err(errors) }
}

/// The operations for the catalog. If the token may not even know whether the object exists, the operation
/// does nothing.
fn operations(ops: &[Op], auth: &Authorizer) -> Vec<Operation> {
    let operation = |op: &Op| match plan::is_hidden(op, auth) {
        true => Operation::default(),
        false => plan::operation(op),
    };
    ops.iter().map(operation).collect()
}

/// The command that a body results in for a view. The error has all texts.
pub(super) fn command_of(
    body: &[u8],
    view: &View,
    auth: &Authorizer,
) -> Result<Command, InputError> {
    let (mut ops, _) = ops::read(body).map_err(super::definitions::trimmed)?;
    prepare(&mut ops, view, auth).map_err(|errors| {
        let texts: Vec<_> = errors.into_iter().map(|error| error.what).collect();
        InputError::new(texts.join("; "))
    })?;
    Ok(Command::Transact(operations(&ops, auth)))
}

async fn write(call: &Call, mut ops: Vec<Op>) -> Result<Answer, Problem> {
    let access = call.access()?;
    let mut view = access.reader.view();
    let settings = &call.context.settings;
    let auth = view.authorizer(&call.token);
    for op in &mut ops {
        if let Subject::Service(instance) = &mut op.subject {
            instance.set_author(auth.accessor());
        }
    }

    if auth.is_enforced() {
        let holding = |view: &View| {
            ops.iter().try_for_each(|op| plan::holds_replaced(op, view, &auth))?;
            Ok(Arc::new(view.clone()))
        };
        view = call.evaluate(view, holding).await?;
    }
    let prepared = prepare(&mut ops, &view, &auth).and_then(|()| check_names(&ops, settings));
    if let Err(errors) = prepared {
        return Ok(Report::failed(errors, None).answer());
    }

    let operations = operations(&ops, &auth);
    catalog::copies::admit_transaction(&view, auth.tenant(), &operations)?;

    let command = Command::Transact(operations);
    let outcome = match call.propose(&access, &auth, vec![command]).await? {
        Outcome::Done(replies) => Ok(shown(replies)),
        Outcome::Refused(Rejection::Failed(failures)) => Err(failures),
        Outcome::Refused(refusal) => {
            return Err(Problem::Refused { prefix: "", refusal: Box::new(refusal) });
        }
    };
    let renderer =
        Renderer { ops: &ops, auth: &auth, datacenter: datacenter_name(call), meta: None };
    let size = rendered_size(&outcome);
    let make = || renderer.answer(outcome);
    call.scheduler.make(call.request_info(), size, OnOverload::Proceed, make).await
}

/// The approximate size of the outcome as JSON, with values in base64.
fn rendered_size(outcome: &Result<Vec<Shown>, Vec<OperationFailure>>) -> usize {
    const FRAME: usize = 256;
    let row = |shown: &Shown| match &shown.row {
        AnyRow::Kv(key, row) => FRAME + key.as_bytes().len() + row.value.len() / 3 * 4,
        AnyRow::Node(_) | AnyRow::Instance(_) | AnyRow::Check(_) => 4 * FRAME,
    };
    match outcome {
        Ok(shown) => shown.iter().map(row).sum(),
        Err(failures) => failures.len() * FRAME,
    }
}

fn shown(replies: Vec<Reply>) -> Vec<Shown> {
    let shown = replies.into_iter().find_map(|reply| match reply {
        Reply::Shown(shown) => Some(shown),
        Reply::Done | Reply::ConditionFailed | Reply::Id(_) => None,
    });
    shown.unwrap_or_default()
}

async fn read_only(call: &Call, mut ops: Vec<Op>, fingerprint: u64) -> Result<Answer, Problem> {
    let mut options = ReadOptions { cached: false, ..read_options(call)? };
    let access = call.access()?;
    let view = options.view(&*access.reader).await?;
    let auth = view.authorizer(&call.token);
    if let Err(errors) = prepare(&mut ops, &view, &auth) {
        let meta = Meta::default();
        return Ok(meta.headers(Report::failed(errors, Some(&meta)).answer()));
    }
    let operations = operations(&ops, &auth);
    let contact = options.contact(&*access.reader);
    let meta = Meta::of(contact.has_leader, contact.age);
    let datacenter = datacenter_name(call);
    let renderer = Renderer { ops: &ops, auth: &auth, datacenter, meta: Some(&meta) };
    let limit = call.context.settings.hold_limit;
    // Each operation may name two rows, and each may have to be obtained.
    let extra_fetches = 2 * operations.len();
    let renderer = &renderer;
    let operations = &operations;
    let tenant = auth.tenant();
    let attempt = |view: Arc<View>| async move {
        Stop::if_cached(
            renderer.evaluate(call, fingerprint, || view.evaluate(tenant, operations)).await,
        )
    };
    Ok(meta.headers(
        rutter_core::evaluate_async(&*access.reader, view, limit, extra_fetches, attempt).await??,
    ))
}

/// What is needed to render an outcome.
struct Renderer<'t> {
    ops: &'t [Op],
    auth: &'t Authorizer,
    datacenter: &'t str,
    meta: Option<&'t Meta>,
}

impl Renderer<'_> {
    /// Obtains and renders the outcome of a read. `get-tree` returns a list and needs a permit like other
    /// lists. For other operations, obtaining the outcome is fast, and its size is known afterwards.
    async fn evaluate(
        &self,
        call: &Call,
        fingerprint: u64,
        find: impl FnOnce() -> IfCached<Result<Vec<Shown>, Vec<OperationFailure>>>,
    ) -> Result<Answer, Stop> {
        if !self.ops.iter().any(|op| op.verb == "get-tree") {
            let outcome = find()?;
            let size = rendered_size(&outcome);
            let make = || self.answer(outcome);
            return Ok(call
                .scheduler
                .make(call.request_info(), size, OnOverload::Reject, make)
                .await?);
        }
        let mut status = StatusCode::OK;
        let path = format!("/v1/txn {fingerprint:x}");
        let request_info = RequestInfo { path: &path, ..call.request_info() };
        let work = Work { is_list: true, ..Work::of(request_info) };
        let made = call.scheduler.evaluate(
            work,
            OnOverload::Reject,
            || None,
            |_| {
                let (kind, body) = self.render(find()?);
                status = kind;
                let body = Body::Json(body);
                Ok(ReadOutput { body, index: Index(1), watches: Vec::new(), filtered: false })
            },
        );
        let answer = Answer::list(made.await?.body);
        Ok(Answer { status, ..answer })
    }

    fn answer(&self, outcome: Result<Vec<Shown>, Vec<OperationFailure>>) -> Answer {
        let (status, body) = self.render(outcome);
        Answer::new(status, Content::Json(body))
    }

    fn render(&self, outcome: Result<Vec<Shown>, Vec<OperationFailure>>) -> (StatusCode, Bytes) {
        let shown = match outcome {
            Ok(shown) => shown,
            Err(failures) => {
                return Report::failed(errors(self.ops, &failures), self.meta).render();
            }
        };
        let (rows, filtered) = results(self.ops, shown, self.auth);
        let meta = self.meta.map(|meta| Meta {
            results_filtered_by_acls: filtered
                || self.ops.iter().any(|op| plan::is_hidden(op, self.auth)),
            ..meta.clone()
        });
        let shapes = rows.iter().map(|row| ResultShape { row, datacenter: self.datacenter });
        Report { results: Some(shapes.collect()), errors: None, meta: meta.as_ref() }.render()
    }
}

fn errors(ops: &[Op], failures: &[OperationFailure]) -> Vec<OperationError> {
    let operation_error = |failure: &OperationFailure| {
        let op_index = failure.operation as usize;
        let what = plan::what(ops.get(op_index)?, &failure.cause);
        Some(OperationError { op_index, what })
    };
    failures.iter().filter_map(operation_error).collect()
}

/// The rows of the response in the order of the operations, and whether rows were omitted because of the
/// token's permissions. For a missing key, `get-or-empty` returns the values from the request.
fn results(ops: &[Op], shown: Vec<Shown>, auth: &Authorizer) -> (Vec<AnyRow>, bool) {
    let all = shown.len();
    let mut shown = shown.into_iter().peekable();
    let mut rows = Vec::new();
    let mut seen = 0;
    for (index, op) in ops.iter().enumerate() {
        let mut is_absent = true;
        while let Some(one) = shown.next_if(|shown| shown.operation as usize <= index) {
            is_absent = false;
            if auth.row_read(&one.row) {
                seen += 1;
                rows.push(one.row);
            }
        }
        if let Subject::Kv(kv) = &op.subject
            && is_absent
            && op.verb == "get-or-empty"
            && auth.key_read(&kv.key)
        {
            rows.push(empty(kv, op.index));
        }
    }
    (rows, seen < all)
}

fn empty(kv: &ops::Kv, index: u64) -> AnyRow {
    let session = kv.session.parse().ok();
    let entry = KvEntry { flags: kv.flags, session, ..KvEntry::default() };
    let owner = Owner::nobody();
    let created = Index(0);
    let modified = Index(index);
    AnyRow::Kv(
        KvKey::new(kv.key.as_bytes()),
        Arc::new(Row { claim: entry, owner, created, modified }),
    )
}

/// Why an operation failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
struct OperationError {
    op_index: usize,
    what: String,
}

/// The metadata of reads.
#[derive(Debug, Clone, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Meta {
    index: u64,
    /// In nanoseconds.
    last_contact: u64,
    known_leader: bool,
    consistency_level: &'static str,
    not_modified: bool,
    backend: u8,
    #[serde(rename = "ResultsFilteredByACLs")]
    results_filtered_by_acls: bool,
}

impl Meta {
    /// Transactions do not block, so the index is always 1.
    fn of(known_leader: bool, last_contact: Duration) -> Meta {
        Meta {
            index: 1,
            last_contact: last_contact.as_nanos().try_into().unwrap_or(u64::MAX),
            known_leader,
            ..Meta::default()
        }
    }

    fn headers(&self, answer: Answer) -> Answer {
        let answer = answer.with(KNOWN_LEADER, boolean_header(self.known_leader));
        answer.with(LAST_CONTACT, (self.last_contact / 1_000_000).into())
    }
}

/// The response: the results, or all errors.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Report<'r> {
    results: Option<Vec<ResultShape<'r>>>,
    errors: Option<Vec<OperationError>>,
    #[serde(flatten)]
    meta: Option<&'r Meta>,
}

impl<'r> Report<'r> {
    fn failed(errors: Vec<OperationError>, meta: Option<&'r Meta>) -> Report<'r> {
        Report { results: None, errors: Some(errors), meta }
    }

    fn render(&self) -> (StatusCode, Bytes) {
        let status = match self.errors {
            None => StatusCode::OK,
            Some(_) => StatusCode::CONFLICT,
        };
        (status, json(self))
    }

    fn answer(&self) -> Answer {
        let (status, body) = self.render();
        Answer::new(status, Content::Json(body))
    }
}

struct ResultShape<'r> {
    row: &'r AnyRow,
    datacenter: &'r str,
}

impl Serialize for ResultShape<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let mut map = to.serialize_map(Some(1))?;
        match self.row {
            AnyRow::Kv(key, row) => map.serialize_entry("KV", &KvPair(key, row))?,
            AnyRow::Node(row) => map.serialize_entry("Node", &NodeShape(row, self.datacenter))?,
            AnyRow::Instance(row) => map.serialize_entry("Service", &BareService(row))?,
            AnyRow::Check(row) => map.serialize_entry("Check", &BareCheck(row))?,
        }
        map.end()
    }
}
