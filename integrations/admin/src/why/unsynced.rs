//! The instances that are registered with this agent and are not in the catalog, and why.

use super::types;
use api::{Cause, ExplainedInstance};
use catalog::acl::Lack;
use catalog::acl::machines::how_to_grant;
use catalog::{NodeKey, ServiceKey};
use model::{Instance, Owner};
use rutter_core::TokenUse;
use rutter_http::read::ReadInput;

/// The agent's instances of a service that are not in the catalog, or are there with another owner.
pub fn of(input: &ReadInput, key: &ServiceKey) -> Vec<ExplainedInstance> {
    let ReadInput { view, call, auth } = input;
    let node = &call.context.identity.node_name;
    let owner = Owner::agent(&node.fold());
    let on = NodeKey::new(key.tenant, node);

    let mut unsynced = Vec::new();
    for own in call.context.registrar.instances() {
        if ServiceKey::new(key.tenant, &own.service) != *key
            || !auth.service_read(own.service.as_str())
        {
            continue;
        }

        let cause = match view.instance(&on.instance(&own.id)).ok().flatten() {
            None => cause(input, &own),
            Some(row) if row.owner != owner => Cause::plain(
                "taken",
                format!(
                    "registered with the agent, but its id is taken in the catalog by {}, for service {}",
                    row.owner, row.service
                ),
                "register it under another id",
            ),
            Some(_) => continue,
        };
        unsynced.push(types::unsynced(&own, &owner, cause));
    }

    unsynced
}

/// The cause for an instance that the catalog lacks.
fn cause(input: &ReadInput, instance: &Instance) -> Cause {
    let Some(missing) = missing_grant(input, instance) else {
        return Cause::plain(
            "unsynced",
            "registered with the agent, but not in the catalog yet",
            "wait for the agent's next sync; if that fails, the agent's log has the reason",
        );
    };

    let grant = how_to_grant(input.call.context.identity.node_name.as_str(), &missing);
    Cause::plain(
        "unsynced",
        "registered with the agent, but not in the catalog, and this machine has no grant for it",
        format!("deregister it or remove its definition, or {grant}"),
    )
}

/// What the grants of this machine lack for the instance; `None` also if the machine has not joined.
fn missing_grant(input: &ReadInput, instance: &Instance) -> Option<Lack> {
    let tokens = &input.call.context.settings.access.tokens;

    // A machine without grants has no token for services, but the token of its user shows the same.
    let candidates = [tokens.get(TokenUse::Registration), input.call.token.clone()];
    let mut permissions = candidates.iter().map(|token| input.view.authorizer(token));
    let granted = permissions.find(|it| it.accessor().is_some_and(|id| tokens.is_grantee(id)))?;

    granted.require_for_instance(instance).err()
}
