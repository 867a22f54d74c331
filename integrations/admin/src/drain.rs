//! `/v1/rutter/drain/SERVICE@NODE` and `drain-tag/SERVICE`: takes instances out of use gracefully.
//!
//! `PUT` writes the check that drains them (`catalog/drain`) and `DELETE` removes it. Only servers hold the kept drains, so a
//! client agent passes both on. `GET` is in `uses`, and its counterpart for new instances is `served`.

mod kept;
mod proxies;
mod recheck;
mod served;
mod subject;
mod uses;

pub use kept::{begin_tag, end_tag, list};
pub use served::served;
pub use subject::TAG_ROUTE;
pub use uses::uses;

use api::{Drain, DrainedInstance};
use catalog::assessment::CheckRole;
use catalog::drain::Scope;
use catalog::why::{Judge, Terms};
use catalog::{Command, Health, ServiceKey, View, drain};
use consul_api::params;
use model::{Check, Instance, Row, Tenant};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use std::sync::Arc;
use subject::{Subject, subject, with_subject, with_writable_subject};

/// `PUT`: begins to drain the instances. Those that drain already keep their reason.
pub async fn begin(mut call: Call) -> Result<Answer, Problem> {
    let scope = scope(&call)?;
    let began = call.here().reader.now();

    write_for_subject(&call, |view, row| {
        if view.is_draining(Tenant::DEFAULT, row) {
            return Vec::new();
        }
        vec![Command::PutCheck(Box::new(drain::check(row, reason(&call), began)))]
    })
    .await?;

    if scope != Some(Scope::Registration) {
        if let Some(answer) = forward(&mut call, scope).await? {
            return Ok(answer);
        }
        kept::keep(&call, scope.unwrap_or_default()).await?;
    }
    state(&call).await
}

fn reason(call: &Call) -> &str {
    call.query.given("reason").unwrap_or("drained by an operator")
}

/// The scope that the request or this agent's configuration sets. Without one, a client agent leaves it to its server.
fn scope(call: &Call) -> Result<Option<Scope>, Problem> {
    if call.query.has("stopping") {
        return Ok(Some(Scope::Registration));
    }
    let Some(name) = call.query.given("scope") else {
        return Ok(call.context.lifecycle.drain_scope());
    };

    match Scope::parse(name) {
        Some(scope) => Ok(Some(scope)),
        None => Err(Problem::Bad(format!("there is no scope {name:?}; use {}", Scope::NAMES))),
    }
}

/// On a client agent: lets the server finish the request. The checks have run here, so the server must not wait for them.
async fn forward(call: &mut Call, scope: Option<Scope>) -> Result<Option<Answer>, Problem> {
    if call.context.settings.access.server.is_none() {
        return Ok(None);
    }

    let mut query = format!("reason={}", gocompat::url::query_escape(reason(call)));
    for flag in ["by-id", "pretty"].into_iter().filter(|flag| call.query.has(flag)) {
        query = format!("{query}&{flag}");
    }
    if let Some(scope) = scope {
        query = format!("{query}&scope={}", scope.name());
    }

    let target = format!("{}?{query}", call.request.head.uri.path());
    call.request.head.uri = target.parse().map_err(|_| Problem::bad("the reason is too long"))?;
    call.forward(false).await
}

/// `DELETE`: puts the instances back into use. With `passing`, they go on draining unless new results of their checks pass.
pub async fn end(mut call: Call) -> Result<Answer, Problem> {
    let (_, wait) = params::index_and_wait(&call.query)?;
    let limit = wait.unwrap_or(recheck::DEFAULT_LIMIT).min(call.context.settings.max_query_time);

    let view = match with_writable_subject(&call).await {
        Err(absent @ Problem::Absent(_)) => {
            return kept::end_absent(&mut call).await?.ok_or(absent);
        }
        result => result?,
    };
    let service = subject(&call, &view)?[0].service.clone();
    let draining =
        subject(&call, &view)?.into_iter().filter(|row| view.is_draining(Tenant::DEFAULT, row));
    let draining: Vec<Instance> = draining.map(|row| row.claim.clone()).collect();
    drop(view);

    if !params::passing(&call.query)? {
        recheck::run_probes(&call, &draining, limit).await;
    } else if !recheck::all_pass(&call, &draining, limit).await? {
        return state(&call).await;
    }

    if let Some(answer) = forward(&mut call, None).await? {
        return Ok(answer);
    }
    kept::end(&call, &service).await?;

    // Not every drain is kept, and an instance may be drained by the check of another row for the same task.
    let remove =
        |check: &Arc<Row<Check>>| Command::RemoveCheck(check.node.clone(), check.id.clone());
    write_for_subject(&call, |view, row| {
        let checks = view.checks_for(Tenant::DEFAULT, row);
        checks.filter(|check| CheckRole::of(check) == CheckRole::Drain).map(remove).collect()
    })
    .await?;

    state(&call).await
}

/// The response that says which of the instances are draining now.
async fn state(call: &Call) -> Result<Answer, Problem> {
    let view = with_subject(call, call.here().reader.view()).await?;
    Ok(Answer::json(&describe(&view, &subject(call, &view)?)))
}

/// Writes the commands for each instance that `SERVICE@NODE` in the path means, if the token may write all of them.
pub(super) async fn write_for_subject(
    call: &Call,
    mut commands: impl FnMut(&View, &Row<Instance>) -> Vec<Command>,
) -> Result<(), Problem> {
    let view = with_writable_subject(call).await?;

    let commands: Vec<Command> =
        subject(call, &view)?.iter().flat_map(|row| commands(&view, row)).collect();
    if !commands.is_empty() {
        call.write(call.here(), &view.authorizer(&call.token), commands, "").await?;
    }
    Ok(())
}

fn describe(view: &View, subject: &Subject<'_>) -> Drain {
    Drain {
        instances: subject.iter().map(|row| describe_instance(view, row)).collect(),
        are_last: are_last(view, subject),
        ..Drain::default()
    }
}

fn describe_instance(view: &View, instance: &Instance) -> DrainedInstance {
    let check = view.draining(Tenant::DEFAULT, instance);

    DrainedInstance {
        node: instance.node.to_string(),
        id: instance.id.to_string(),
        service: instance.service.to_string(),
        is_draining: check.is_some(),
        reason: check.map(|check| check.output.to_string()).unwrap_or_default(),
        is_unhealthy: check.is_none() && view.health(Tenant::DEFAULT, instance) == Health::Critical,
    }
}

/// Whether draining the instances would leave their service without one that is served.
fn are_last(view: &View, subject: &Subject<'_>) -> bool {
    let judge = Judge::new(Terms::dns(false), view, Tenant::DEFAULT);
    let is_served = |row: &Instance| judge.judge(row).is_ok();
    let Some(row) = subject.iter().find(|row| is_served(row)) else { return false };
    let is_own = |other| subject.iter().any(|own| Arc::ptr_eq(own, other));
    view.service(&ServiceKey::new(Tenant::DEFAULT, &row.service))
        .is_ok_and(|all| all.iter().all(|it| is_own(it.instance) || !is_served(it.instance)))
}
