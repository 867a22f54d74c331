//! `DELETE /v1/rutter/sources/KIND/NAME` and `/v1/rutter/sinks/KIND/NAME`: removes what is left of a source or a sink
//! whose node will not return.

use super::leases;
use catalog::acl::{Access, Resource};
use catalog::{Command, IfCached, Outcome, Reply, TakeLease, View};
use model::{Folded, Index, InstanceId, NodeName, Owner, Tenant};
use reconcile::{Desired, reconcile};
use rutter_core::{Consistency, HolderState, LeaseReport, Reconciler, WriteError, sink_owner};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;

/// Removes the rows of a source. With `node`, it is the source that this node had for itself.
pub async fn source(call: Call) -> Result<Answer, Problem> {
    must_be_operator(&call)?;

    let path = call.name();
    let (kind, name) = kind_and_name(&path)?;
    let owner = match call.query.given("node") {
        Some(node) => Owner::source_on(kind, name, &Folded::new(node)),
        None => Owner::source(kind, name),
    };

    let report = abandoned(&call, &owner).await?;
    let fence = free_lease(&call, &owner).await?;

    let view = call.here().reader.current(Consistency::Default).await?;
    let commands = call.evaluate(view, |view| Ok(removals(view, &owner)?)).await?;

    // As the source itself, which leaves a node in place that has rows of others.
    let reconciler =
        Reconciler { owner, author: call.author(), fence, tokens: call.credential().tokens };
    let done = reconciler.propose(&*call.here().writer, commands, false, |_| {}).await?;
    if let Some((_, denied)) = done.denied.into_iter().next() {
        return Err(WriteError::Denied(Box::new(denied)).into());
    }
    if done.is_stale {
        return Err(taken_meanwhile());
    }

    Ok(Answer::json(&api::SourceRemoval { instances: report.in_catalog }))
}

/// Frees the lease of a sink, so that nothing waits for the sink any more.
pub async fn sink(call: Call) -> Result<Answer, Problem> {
    must_be_operator(&call)?;

    let path = call.name();
    let (kind, name) = kind_and_name(&path)?;
    let owner = sink_owner(kind, name);

    abandoned(&call, &owner).await?;
    free_lease(&call, &owner).await?;

    Ok(Answer::empty())
}

fn kind_and_name(path: &str) -> Result<(&str, &str), Problem> {
    path.split_once('/')
        .ok_or_else(|| Problem::Bad(format!("{path:?} is no KIND/NAME, such as marathon/main")))
}

/// A source can have rows of any service on any node, so its removal needs the right to write all of them.
fn must_be_operator(call: &Call) -> Result<(), Problem> {
    let permissions = call.authorizer();
    let writes_all = |resource| permissions.require_all(resource, "", Access::Write).is_ok();

    Problem::unless(permissions.operator_write(), "operator:write", "")?;
    Problem::unless(writes_all(Resource::Service), "service:write", "")?;
    Problem::unless(writes_all(Resource::Node), "node:write", "")
}

/// Checks that this owner has left something behind, and that no node works for it.
async fn abandoned(call: &Call, owner: &Owner) -> Result<LeaseReport, Problem> {
    let name = leases::name(owner);
    let reports = call.here().leases.reports(call.credential()).await?;
    let Some(report) = reports.into_iter().find(|report| report.owner == *owner) else {
        return Err(Problem::Absent(format!(
            "nothing is left of {name}; `rutter sources` and `rutter sinks` list what no node runs"
        )));
    };

    if report.state != HolderState::Vacant {
        let holder = report.holder.unwrap_or_default();
        return Err(Problem::invalid(format!(
            "{name} runs on {holder}, so nothing was removed; remove its block there and reload"
        )));
    }

    Ok(report)
}

/// Begins a term without a holder, and returns it. A source of a single node has no lease.
async fn free_lease(call: &Call, owner: &Owner) -> Result<Option<Index>, Problem> {
    let access = call.here();
    let view = access.reader.current(Consistency::Default).await?;
    let Some(lease) = view.lease(Tenant::DEFAULT, owner) else { return Ok(None) };
    if lease.tenure.is_some() && !lease.is_vacant() {
        return Err(taken_meanwhile());
    }

    let take = TakeLease {
        holder: None,
        expected: Some(lease.term),
        tenure: lease.tenure.as_deref().copied(),
    };
    let commands = vec![Command::TakeLease(take)];
    let outcome = call.propose_as(owner.clone(), access, &call.authorizer(), commands).await?;

    let view = access.reader.view();
    let freed = view.lease(Tenant::DEFAULT, owner).filter(|lease| lease.holder.is_none());
    match freed {
        Some(lease) if outcome == Outcome::Done(vec![Reply::Done]) => Ok(Some(lease.term)),
        _ => Err(taken_meanwhile()),
    }
}

fn taken_meanwhile() -> Problem {
    Problem::invalid("a node has begun to run it meanwhile; remove its block there and reload")
}

/// The commands that remove all rows of a source.
fn removals(view: &View, owner: &Owner) -> IfCached<Vec<Command>> {
    let tenant = Tenant::DEFAULT;
    let mut commands = reconcile(view, tenant, owner, &Desired::default())?.removals;

    let apps = view.apps_of(tenant, owner)?;
    commands.extend(apps.map(|row| Command::RemoveApp(row.app.id.clone())));

    for key in view.ended_tasks(tenant, owner)? {
        commands.push(Command::RemoveInstance(
            NodeName::new(key.node.as_str()),
            InstanceId::new(key.id.as_str()),
        ));
    }

    Ok(commands)
}
