//! What is secured at this agent, as it is in effect and not as it is configured.

use super::LACKS_OPERATOR_READ;
use api::{AclMode, ClusterStatus, HttpsMode, NodeTls, StatusPart, UnseenReason};
use catalog::Authorizer;
use rutter_core::TokenUse;
use rutter_http::call::Call;

pub(super) fn add(status: &mut ClusterStatus, call: &Call, permissions: &Authorizer) {
    let context = &call.context;
    let view = call.here().reader.view();

    // The default policy is no secret: a header of each response has it.
    status.security.acls = match view.acl_settings() {
        Some(settings) if settings.default_allows => Some(AclMode::Allow),
        Some(_) => Some(AclMode::Deny),
        None if view.index().0 > 0 => Some(AclMode::Disabled),
        None => None,
    };

    if !permissions.operator_read() {
        return status.add_unseen(
            StatusPart::Security,
            UnseenReason::Permission,
            LACKS_OPERATOR_READ,
        );
    }

    if view.index().0 > 0 {
        let default_token = context.settings.access.tokens.get(TokenUse::Default);
        let writable = rutter_core::writable_resources(&view.authorizer(&default_token));
        status.security.anonymous_writes = Some(!writable.is_empty());
    } else {
        let text = "this agent has not received the cluster's ACLs yet";
        status.add_unseen(StatusPart::Security, UnseenReason::NoLeader, text);
    }

    let Some(ports) = context.lifecycle.port_security() else { return };
    let has_key = context.pool.as_ref().map_or(context.identity.encrypted, |it| it.stats().has_key);

    status.security.gossip_encrypted = Some(has_key && !ports.accepts_plain_gossip);
    status.security.node_tls = Some(match (ports.uses_node_tls, ports.verifies_servers) {
        (false, _) => NodeTls::Off,
        (true, false) => NodeTls::Unverified,
        (true, true) => NodeTls::Verified,
    });
    status.security.https = Some(match (ports.serves_https, ports.serves_http) {
        (false, _) => HttpsMode::Off,
        (true, true) => HttpsMode::Optional,
        (true, false) => HttpsMode::Required,
    });
}
