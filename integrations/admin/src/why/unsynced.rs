//! Explains why an instance that is registered with this agent is not in the catalog.

use api::Cause;
use catalog::acl::Lack;
use catalog::acl::machines::how_to_grant;
use model::Instance;
use rutter_core::TokenUse;
use rutter_http::read::ReadInput;

/// The cause for such an instance.
pub fn cause(input: &ReadInput, instance: &Instance) -> Cause {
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
