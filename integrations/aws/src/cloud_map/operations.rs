//! `GetOperation` and `ListOperations`.
//!
//! A stored operation never changes. Its status follows from the time: with a delay it is `SUBMITTED` for the first
//! half of that, and `PENDING` for the second.

use super::error::{Code, Error};
use super::paging::{Filter, Page, token};
use super::scope::{Scope, Step, id_in, seconds, unless_empty};
use catalog::cloud_map::CloudMapError;
use model::cloud_map::{Conflict, Operation, OperationKind};
use model::{Index, Timestamp};
use serde_json::{Value, json};

/// The maximum number of operations that are examined for one page. Then it has a token, even if it is empty.
const EXAMINED_MAX: usize = 10_000;

pub fn get(scope: &Scope<'_>) -> Result<Step, Error> {
    let id = scope.input.text("OperationId");
    let found = scope
        .directory
        .operation(id)
        .filter(|row| is_visible(scope, row) && scope.is_own_account());
    let operation = found.ok_or_else(|| {
        Error::new(Code::OperationNotFound, format!("No operation exists with id {id}"))
    })?;
    let (status, since) = status(operation, scope.now);
    let conflict = if status == "FAIL" { operation.conflict.as_ref() } else { None };
    Ok(Step::Respond(json!({ "Operation": {
        "Id": operation.id,
        "OwnerAccount": scope.input.optional("OwnerAccount"),
        "Type": type_name(operation.kind),
        "Status": status,
        "ErrorMessage": conflict.map(|conflict| failure(operation, conflict)),
        "ErrorCode": conflict.map(|_| "CANNOT_CREATE_HOSTED_ZONE"),
        "CreateDate": seconds(operation.claim.created),
        "UpdateDate": seconds(since),
        "Targets": {
            "NAMESPACE": operation.service.is_empty().then_some(&operation.namespace),
            "INSTANCE": unless_empty(&operation.instance),
            "SERVICE": unless_empty(&operation.service),
            "ROUTE_53_CHANGE_ID": operation.change,
        },
    }})))
}

/// Lists the newest first. Operations in a namespace that was deleted are not listed.
pub fn list(scope: &Scope<'_>) -> Result<Step, Error> {
    let filters = Filter::all(scope.input, |name| match name {
        "STATUS" | "TYPE" => &["EQ", "IN"],
        "UPDATE_DATE" => &["BETWEEN"],
        _ => &["EQ"],
    })?;
    let periods = filters.iter().filter(|filter| filter.name == "UPDATE_DATE");
    let periods: Vec<_> = periods.map(period).collect::<Result<_, _>>()?;
    let is_listed = |operation: &Operation| {
        let (status, since) = status(operation, scope.now);
        let passes = |filter: &Filter<'_>| match filter.name {
            "NAMESPACE_ID" => operation.namespace == *id_in(filter.values[0]),
            "SERVICE_ID" => operation.service == *id_in(filter.values[0]),
            // AWS's documentation has this spelling.
            "STATUS" => filter.accepts(status) || status == "SUCCESS" && filter.accepts("SUCCEED"),
            "TYPE" => filter.accepts(type_name(operation.kind)),
            _ => periods.iter().all(|period| period.contains(&seconds(since))),
        };
        let exists = match &operation.conflict {
            Some(conflict) => scope.permissions.sees_namespace(&conflict.domain),
            None => scope.directory.namespace(&operation.namespace).is_some(),
        };
        exists && is_visible(scope, operation) && filters.iter().all(passes)
    };
    let Page { after, size } = Page::of(scope.input)?;
    let all =
        scope.directory.operations(after.as_ref().map_or(Index(u64::MAX), |(index, _)| *index));
    let older = all.filter(|row| {
        after.as_ref().is_none_or(|(index, id)| (row.created, &row.id) < (*index, id))
    });
    let mut listed = Vec::new();
    let mut last = None;
    let mut next = None;
    for (examined, row) in older.enumerate() {
        let is_listed = is_listed(row);
        if examined == EXAMINED_MAX || is_listed && listed.len() == size {
            next = last.as_ref().map(token);
            break;
        }
        listed
            .extend(is_listed.then(|| json!({ "Id": row.id, "Status": status(row, scope.now).0 })));
        last = Some((row.created, row.id.clone()));
    }
    Ok(Step::Respond(json!({ "Operations": Value::from(listed), "NextToken": next })))
}

/// The error for a second deletion of a namespace, while the first is still reported as running.
pub fn running_deletion(scope: &Scope<'_>, namespace: &str) -> Option<Error> {
    let mut recent = scope.directory.operations(Index(u64::MAX)).take(EXAMINED_MAX);
    let last = recent.find(|row| row.namespace == *id_in(namespace))?;
    let is_running = last.kind == OperationKind::DeleteNamespace && last.is_running(scope.now);
    let rejection = CloudMapError::InProgress(last.kind, last.id.clone());
    (is_running && is_visible(scope, last)).then(|| Error::of(&rejection, namespace, str::to_owned))
}

fn is_visible(scope: &Scope<'_>, operation: &Operation) -> bool {
    if operation.kind == OperationKind::ChangeVpcs || !scope.sees(&operation.region) {
        return false;
    }

    // The caller must be able to follow the deletion of its own namespace, whose name is not stored any more.
    let Some(namespace) = scope.directory.namespace(&operation.namespace) else { return true };

    match scope.directory.service(&operation.service) {
        Some(service) => scope.may_read(namespace, service),
        None => scope.permissions.sees_namespace(&namespace.name),
    }
}

/// The status, and the time since which the operation has it.
fn status(operation: &Operation, now: Timestamp) -> (&'static str, Timestamp) {
    let pending = Timestamp(operation.created.0 + operation.delay_ms / 2);
    match operation.is_running(now) {
        true if now < pending => ("SUBMITTED", operation.created),
        true => ("PENDING", pending),
        false if operation.conflict.is_some() => ("FAIL", operation.ends()),
        false => ("SUCCESS", operation.ends()),
    }
}

/// The period of a filter, in seconds since 1970.
fn period(filter: &Filter<'_>) -> Result<std::ops::RangeInclusive<f64>, Error> {
    /// As seconds, this is in the year 5138; AWS's own example is in milliseconds.
    const MILLISECONDS_FROM: f64 = 1e11;
    let read = |text: &str| {
        text.parse::<f64>().ok().map(|n| if n < MILLISECONDS_FROM { n } else { n / 1000.0 })
    };
    match (read(filter.values[0]), read(filter.values[1])) {
        (Some(start), Some(end)) if start <= end => Ok(start..=end),
        _ => Err(Error::invalid(
            "The filter UPDATE_DATE needs a start and a later end, in seconds since 1970",
        )),
    }
}

/// AWS's text, in which Terraform looks for the code.
fn failure(operation: &Operation, Conflict { vpc, domain }: &Conflict) -> String {
    format!(
        "The VPC that you chose, {vpc} in region {}, is already associated with another private hosted zone that has \
         an overlapping name space, {domain}.. (Service: AmazonRoute53; Status Code: 400; Error Code: \
         ConflictingDomainExists; Request ID: {})",
        operation.region, operation.id
    )
}

fn type_name(kind: OperationKind) -> &'static str {
    match kind {
        OperationKind::CreateNamespace => "CREATE_NAMESPACE",
        OperationKind::UpdateNamespace | OperationKind::ChangeVpcs => "UPDATE_NAMESPACE",
        OperationKind::DeleteNamespace => "DELETE_NAMESPACE",
        OperationKind::UpdateService => "UPDATE_SERVICE",
        OperationKind::RegisterInstance => "REGISTER_INSTANCE",
        OperationKind::DeregisterInstance => "DEREGISTER_INSTANCE",
    }
}
