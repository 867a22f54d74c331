//! The rights that several endpoints need. Replacing a node, an instance or a check needs the right to write the old one.

use super::mesh::destination;
use crate::call::Call;
use crate::problem::{Problem, Stop};
use catalog::{Authorizer, Command, NodeKey, View};
use model::{Check, Instance, Node, Registration};
use seams::{CatalogAccess, RegisterError};

/// Rejects the request unless the token may change this agent.
pub fn must_write_agent(call: &Call) -> Result<(), Problem> {
    let node = call.context.identity.node_name.as_str();
    Problem::unless(call.authorizer().agent_write(node), "agent:write", node)
}

/// An instance of this agent, if the token may read it. For an unknown id, the right for a service of that name counts.
pub fn instance_to_read(call: &Call, id: &str) -> Result<Option<Instance>, Problem> {
    let instance = call.context.registrar.instance(&id.into());
    let name = instance.as_ref().map_or(id, |instance| instance.service.as_str());
    Problem::unless(call.authorizer().service_read(name), "service:read", name)?;
    Ok(instance)
}

/// An instance of this agent that must exist, if the token may write it.
pub fn instance_to_write(call: &Call, id: &str) -> Result<Instance, Problem> {
    let instance = call.context.registrar.instance(&id.into());
    let name = instance.as_ref().map_or(id, |instance| instance.service.as_str());
    must_write_service(&call.authorizer(), name)?;
    instance.ok_or_else(|| RegisterError::UnknownInstance(id.to_owned()).into())
}

fn must_write_service(rights: &Authorizer, name: &str) -> Result<(), Problem> {
    Problem::unless(rights.service_write(name), "service:write", name)
}

fn must_write_node(rights: &Authorizer, name: &str) -> Result<(), Problem> {
    Problem::unless(rights.node_write(name), "node:write", name)
}

/// Clients of a service find its proxy in its place, so a proxy needs the right to write that service too.
fn must_write_instance(rights: &Authorizer, instance: &Instance) -> Result<(), Problem> {
    must_write_service(rights, instance.service.as_str())?;
    destination(instance).map_or(Ok(()), |to| must_write_service(rights, &to))
}

/// The right for a check of a service, or with an empty name for one of the node.
pub fn must_write_check(rights: &Authorizer, node: &str, service: &str) -> Result<(), Problem> {
    if service.is_empty() {
        must_write_node(rights, node)
    } else {
        must_write_service(rights, service)
    }
}

/// Rejects a registration with this agent that the token may not make.
pub fn allow_with_agent(
    call: &Call,
    rights: &Authorizer,
    given: &Registration,
) -> Result<(), Problem> {
    if !rights.is_enforced() {
        return Ok(());
    }
    must_write_instance(rights, &given.instance)?;
    if let Some(old) = call.context.registrar.instance(&given.instance.id) {
        must_write_service(rights, old.service.as_str())?;
    }
    given.checks.iter().try_for_each(|check| allow_replacing(call, rights, check))
}

/// Rejects a check for this agent that replaces one that the token may not write, or that copies the output of checks
/// that it may not read.
pub fn allow_replacing(call: &Call, rights: &Authorizer, check: &Check) -> Result<(), Problem> {
    let (own, registrar) = (&call.context.identity.node_name, &call.context.registrar);
    if let Some(old) = registrar.check(&check.id) {
        must_write_check(rights, own.as_str(), old.service.as_str())?;
    }
    let Some(run) = check.definition.as_deref() else { return Ok(()) };
    let (node, id) = (run.alias_node.as_str(), run.alias_service.as_str());
    Problem::unless(node.is_empty() || rights.node_read(node), "node:read", node)?;
    if id.is_empty() {
        return Ok(());
    }
    let view = call.here().reader.view();
    let key = NodeKey::new(rights.tenant(), &node.into()).instance(&id.into());
    let service = match node {
        "" => registrar.instance(&id.into()).map(|instance| instance.service),
        _ => view.instance(&key).ok().flatten().map(|row| row.service.clone()),
    };
    Problem::unless(
        rights.service_read(service.as_ref().map_or(id, |it| it.as_str())),
        "service:read",
        id,
    )
}

/// Rejects commands for the catalog that the token may not send.
pub async fn allow_in_catalog(
    call: &Call,
    access: &CatalogAccess,
    rights: &Authorizer,
    commands: &[Command],
) -> Result<(), Problem> {
    if !rights.is_enforced() {
        return Ok(());
    }
    let decide =
        |view: &View| commands.iter().try_for_each(|one| allow(view, rights, commands, one));
    call.evaluate(access.reader.view(), decide).await
}

fn allow(view: &View, rights: &Authorizer, all: &[Command], command: &Command) -> Result<(), Stop> {
    let on = |node| NodeKey::new(rights.tenant(), node);
    match command {
        Command::PutNode(node) => allow_node(view, rights, node)?,
        Command::EnsureNode(name) if view.node(&on(name))?.value.is_some() => {}
        Command::EnsureNode(name) | Command::RemoveNode(name) => {
            must_write_node(rights, name.as_str())?
        }
        Command::PutInstance(instance) => {
            must_write_instance(rights, instance)?;
            if let Some(old) = view.instance(&on(&instance.node).instance(&instance.id))? {
                must_write_service(rights, old.service.as_str())?;
            }
        }
        Command::PutCheck(check) => {
            let (key, node) = (on(&check.node), check.node.as_str());
            if let Some(old) = view.check(&key.check(&check.id))? {
                must_write_check(rights, node, old.service.as_str())?;
            }
            let is_its = |one: &Command| matches!(one, Command::PutInstance(it) if it.id.fold() == check.instance.fold());
            // The right for an instance of the same registration is checked with that.
            if !all.iter().any(is_its) {
                let instance = view.instance(&key.instance(&check.instance))?;
                must_write_check(rights, node, instance.map_or("", |row| row.service.as_str()))?;
            }
        }
        // The right to write a service includes removing its instances and their checks.
        Command::RemoveInstance(node, id) => {
            let service = view.instance(&on(node).instance(id))?.map(|row| &row.service);
            if !service.is_some_and(|name| rights.service_write(name.as_str())) {
                must_write_node(rights, node.as_str())?;
            }
        }
        Command::RemoveCheck(node, id) => {
            let service = view.check(&on(node).check(id))?.map(|row| &row.service);
            if !service.is_some_and(|name| !name.is_empty() && rights.service_write(name.as_str()))
            {
                must_write_node(rights, node.as_str())?;
            }
        }
        _ => unreachable!("only registrations and their removals are passed"),
    }
    Ok(())
}

/// A node that stays as it is needs no right, so that a service can be registered on it.
fn allow_node(view: &View, rights: &Authorizer, node: &Node) -> Result<(), Stop> {
    let old = view.node(&NodeKey::new(rights.tenant(), &node.name))?.value;
    if old.is_some_and(|old| old.claim == *node) {
        return Ok(());
    }
    must_write_node(rights, node.name.as_str())?;
    if let Some(id) = node.id.filter(|id| old.is_none_or(|old| old.id != Some(*id)))
        && let Some(renamed) = view.node_by_id(rights.tenant(), id)?
    {
        // Its name is not shown, because the token may not be allowed to read it.
        Problem::unless(rights.node_write(renamed.node.as_str()), "node:write", &id.to_string())?;
    }
    Ok(())
}
