//! Drains that outlive their instances.

use super::write_for_subject;
use crate::weights::steer;
use api::{Drain, DrainedInstance};
use catalog::steering::{Change, Selector};
use catalog::{IfCached, View, drain};
use consul_api::params;
use model::{Check, Folded, Instance, Tenant};
use rutter_core::WriteError;
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;

/// The most characters of a reason that are kept, because one row has all drains of a service.
const MAX_REASON: usize = 256;

/// Makes the drains of the request's instances last.
pub(super) async fn keep(call: &Call) -> Result<(), Problem> {
    let commands = |view: &View, row: &Instance| {
        // The check may belong to another row of the same task.
        let own = view.draining(Tenant::DEFAULT, row).filter(|check| check.instance == row.id);
        let selection = drain::Selection::of_instance(view, row);
        own.map(|it| drain::kept::keep(view, row, &shortened(it), selection)).unwrap_or_default()
    };

    match write_for_subject(call, commands).await {
        // Until all servers are upgraded, a drain ends with its instance.
        Err(Problem::Write(WriteError::Unsupported(_))) => Ok(()),
        result => result,
    }
}

fn shortened(check: &Check) -> Check {
    let reason: String = check.output.chars().take(MAX_REASON).collect();

    Check { output: reason.into(), ..check.clone() }
}

/// Ends the drains of instances that are not registered at the moment. Returns `None` if the request means no such drain.
pub(super) async fn end(call: &mut Call) -> Result<Option<Answer>, Problem> {
    // A client agent would have to fetch all services for this.
    if let Some(answer) = call.forward(false).await? {
        return Ok(Some(answer));
    }

    let mut instances = find(call, &call.here().reader.view()).unwrap_or_default();
    if instances.is_empty() {
        return Ok(None);
    }

    // No check of an absent instance passes, so a request that waits for that changes nothing yet.
    if !params::passing(&call.query)? {
        for instance in &mut instances {
            let selector = Selector {
                id: Folded::new(&instance.id),
                node: Folded::new(&instance.node),
                ..Selector::default()
            };
            steer(call, &instance.service, Change::ForgetDrains(selector)).await?;
            instance.is_draining = false;
        }
    }

    Ok(Some(Answer::json(&Drain { instances, are_last: Some(false), ..Drain::default() })))
}

fn find(call: &Call, view: &View) -> IfCached<Vec<DrainedInstance>> {
    let subject = call.name();
    let (name, node) = subject.rsplit_once('@').unwrap_or_default();
    let permissions = call.authorizer();
    let mut found = Vec::new();

    for check in view.all_steering(Tenant::DEFAULT)?.flat_map(|(_, steering)| &steering.drains) {
        let names_service = !call.query.has("by-id") && Folded::same(check.service.as_str(), name);
        let is_named = names_service || Folded::same(check.instance.as_str(), name);

        if is_named
            && Folded::same(check.node.as_str(), node)
            && permissions.service_read(check.service.as_str())
        {
            found.push(DrainedInstance {
                node: check.node.to_string(),
                id: check.instance.to_string(),
                service: check.service.to_string(),
                is_draining: true,
                reason: check.output.to_string(),
            });
        }
    }

    Ok(found)
}
