//! The guards of a sink's pages, which are served on the agent's port and by the APIs of nixy and bamboo.
//!
//! A page is made with the sink's token and is not filtered, so the caller must be allowed all that it may contain.

use crate::blocked::{Data, reject_if};
use crate::call::Call;
use crate::problem::Problem;
use catalog::acl::{Access, Resource};
use rutter_core::SinkAccess;

/// The pages that cause a reload, with any method.
const RELOADING: [&str; 3] = ["hup", "reload", "usr1"];

/// Rejects the request unless its caller may use a page of this name.
pub fn must_use(call: &Call, page: &str) -> Result<(), Problem> {
    if page.rsplit('/').next().is_some_and(|last| RELOADING.contains(&last)) {
        if !call.context.settings.may_write(call.request.peer.ip()) {
            return Err(Problem::Restricted);
        }
        let node = call.context.identity.node_name.as_str();
        Problem::unless(call.authorizer().agent_write(node), "agent:write", node)?;
    }
    call.must_read_agent()?;
    call.must_read_registry()
}

/// Rejects the request unless its caller may list the keys that the page shows.
pub fn must_read_keys(call: &Call, sink: &dyn SinkAccess, page: &str) -> Result<(), Problem> {
    let Some(prefix) = sink.keys_of_page(page) else { return Ok(()) };
    reject_if(call.context.settings.blocked(Data::Keys).has_below(prefix))?;
    let permissions = call.authorizer();
    Problem::unless(
        permissions.allows_all(Resource::Key, prefix, Access::Read),
        "key:read",
        prefix,
    )?;
    Problem::unless(permissions.key_list(prefix), "key:list", prefix)
}
