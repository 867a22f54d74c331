//! The protective settings of the mesh: `default_intention_policy`, and those that cannot be applied and so fail closed.
//!
//! They are usually configured only on servers, while applications query their own agent. So a server publishes them as
//! tags of its member. A tag can only restrict.

use super::config::entry::Entry;
use super::members::is_server;
use crate::InputError;
use gocompat::json::Json;
use model::ConfigEntry;
use rutter_core::MemberStatus;
use rutter_http::call::Call;
use rutter_http::context::MeshGuards;
use rutter_http::problem::Problem;

const DENIES: &str = "intentions_deny";
const LACKS_INTENTIONS: &str = "intentions_invalid";
const LACKS_AUTHORITY: &str = "ca_unsupported";

/// The tags with which a server publishes them.
pub fn tags(guards: MeshGuards) -> impl Iterator<Item = (String, String)> {
    let all = [
        (DENIES, guards.default_allows == Some(false)),
        (LACKS_INTENTIONS, guards.lacks_intentions),
        (LACKS_AUTHORITY, guards.lacks_authority),
    ];
    all.into_iter().filter(|(_, is_set)| *is_set).map(|(tag, _)| (tag.into(), "1".into()))
}

/// The strictest of this node's and those of the servers of the request's datacenter.
pub(super) fn of(call: &Call) -> MeshGuards {
    let own =
        if call.remote.is_none() { call.context.settings.mesh } else { MeshGuards::default() };
    let mut servers = call.membership().map(|it| it.members()).unwrap_or_default();
    servers.retain(|member| is_server(member) && member.status != MemberStatus::Left);
    let has = |tag| servers.iter().any(|server| server.tags.contains_key(tag));
    MeshGuards {
        default_allows: if has(DENIES) { Some(false) } else { own.default_allows },
        lacks_intentions: own.lacks_intentions || has(LACKS_INTENTIONS),
        lacks_authority: own.lacks_authority || has(LACKS_AUTHORITY),
    }
}

/// Whether a connection without an intention is allowed.
pub(super) fn allows_by_default(guards: MeshGuards, call: &Call) -> bool {
    let of_acls = || call.here().reader.view().acl_settings().is_none_or(|it| it.default_allows);
    guards.default_allows.unwrap_or_else(of_acls)
}

/// Rejects a request that the built-in authority would answer in place of the configured one.
pub(super) fn must_have_authority(guards: MeshGuards) -> Result<(), Problem> {
    const TEXT: &str = "the configured certificate authority cannot be used: connect.ca_provider must be \
                            \"consul\", and connect.ca_config valid; correct them and restart the servers";
    if guards.lacks_authority { Err(Problem::invalid(TEXT)) } else { Ok(()) }
}

/// Validates a config entry of the configuration as `PUT /v1/config` does.
pub fn config_entry(given: &Json) -> Result<ConfigEntry, InputError> {
    Entry::read(given).and_then(|entry| entry.finish(false)).map_err(|problem| match problem {
        Problem::Bad(_) | Problem::Invalid(_) => problem.into(),
        _ => InputError::new("it is no config entry"),
    })
}
