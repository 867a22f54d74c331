//! The permissions that the endpoints of this agent's own registrations need.

use super::local_rows;
use catalog::{Authorizer, NodeKey, View};
use model::{Check, Instance, Registration};
use rutter_core::{GuestId, RegisterError};
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use std::sync::Arc;

/// Rejects the request unless the token may change this agent.
pub fn must_write_agent(call: &Call) -> Result<(), Problem> {
    let node = call.context.identity.node_name.as_str();
    Problem::unless(call.authorizer().agent_write(node), "agent:write", node)
}

/// An instance of this agent, if the token may read it. An unknown id needs no permission, as in Consul.
pub fn instance_to_read(call: &Call, id: &str) -> Result<Option<Instance>, Problem> {
    let Some(instance) = local_rows::instance(call, &id.into()) else { return Ok(None) };

    let name = instance.service.as_str();
    Problem::unless(call.authorizer().service_read(name), "service:read", name)?;
    Ok(Some(instance))
}

/// An instance of this agent or the guest of another server, which must exist, if the token may write it.
///
/// As in Consul, an unknown id is not found whatever the token allows. A client can then tell that it must register again.
pub async fn instance_to_write(call: &Call, id: &str) -> Result<Instance, Problem> {
    // The guest is looked up first, because a server may learn only then that its own copy has moved away.
    let guest = call.context.registrar.guest(GuestId::Instance(id)).await;
    let instance = local_rows::instance(call, &id.into()).or(guest);
    let instance = instance.ok_or_else(|| RegisterError::UnknownInstance(id.to_owned()))?;

    must_write_service(&call.authorizer(), instance.service.as_str())?;
    Ok(instance)
}

/// The instance to deregister, as for [`instance_to_write`].
///
/// After a revocation, no token of a machine may write the registration that its agent still has. So whoever may change
/// the agent may also remove a registration that is not in the catalog, and that therefore serves nobody.
pub async fn instance_to_remove(call: &Call, id: &str) -> Result<Instance, Problem> {
    let refusal = match instance_to_write(call, id).await {
        Err(refusal @ Problem::Denied { .. }) => refusal,
        other => return other,
    };

    let (view, node) = own_rows(call, &call.authorizer());
    let is_unlisted = matches!(view.instance(&node.instance(&id.into())), Ok(None));
    match call.context.registrar.instance(&id.into()) {
        Some(instance) if is_unlisted && must_write_agent(call).is_ok() => Ok(instance),
        _ => Err(refusal),
    }
}

fn must_write_service(permissions: &Authorizer, name: &str) -> Result<(), Problem> {
    Problem::unless(permissions.service_write(name), "service:write", name)
}

/// Rejects a registration with this agent that the token may not make.
pub fn allow_with_agent(
    call: &Call,
    permissions: &Authorizer,
    given: &Registration,
) -> Result<(), Problem> {
    if !permissions.is_enforced() {
        return Ok(());
    }
    permissions.require_for_instance(&given.instance)?;
    if let Some(old) = call.context.registrar.instance(&given.instance.id) {
        must_write_service(permissions, old.service.as_str())?;
    }
    let (view, node) = own_rows(call, permissions);
    if let Ok(Some(old)) = view.instance(&node.instance(&given.instance.id)) {
        must_write_service(permissions, old.service.as_str())?;
    }
    given.checks.iter().try_for_each(|check| allow_replacing(call, permissions, check))
}

/// Where the rows are that a registration would replace. An agent that lacks them decides when it writes its own.
fn own_rows(call: &Call, permissions: &Authorizer) -> (Arc<View>, NodeKey) {
    (
        call.here().reader.view(),
        NodeKey::new(permissions.tenant(), &call.context.identity.node_name),
    )
}

/// Rejects a check for this agent that replaces one that the token may not write, or that copies the output of checks
/// that it may not read.
pub fn allow_replacing(
    call: &Call,
    permissions: &Authorizer,
    check: &Check,
) -> Result<(), Problem> {
    let own = &call.context.identity.node_name;
    let registrar = &call.context.registrar;
    if let Some(old) = registrar.check(&check.id) {
        permissions.require_for_check(own.as_str(), old.service.as_str())?;
    }
    let (view, key) = own_rows(call, permissions);
    if let Ok(Some(old)) = view.check(&key.check(&check.id)) {
        permissions.require_for_check(own.as_str(), old.service.as_str())?;
    }
    let Some(run) = check.definition.as_deref() else { return Ok(()) };
    let node = run.alias_node.as_str();
    let id = run.alias_service.as_str();
    Problem::unless(node.is_empty() || permissions.node_read(node), "node:read", node)?;
    if id.is_empty() {
        return Ok(());
    }

    let key = NodeKey::new(permissions.tenant(), &node.into()).instance(&id.into());
    let service = match node {
        "" => registrar.instance(&id.into()).map(|instance| instance.service),
        _ => view.instance(&key).ok().flatten().map(|row| row.service.clone()),
    };
    Problem::unless(
        permissions.service_read(service.as_ref().map_or(id, |it| it.as_str())),
        "service:read",
        id,
    )
}
