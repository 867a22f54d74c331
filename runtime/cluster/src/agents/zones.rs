//! Gives a client agent the description of this server's DNS zones. The other end is `client/zones`. Decision 0093.

use super::Agents;
use super::sender::Sender;
use crate::protocol::agents::{Cause, Response, RpcFailure, ZoneRequest};
use crate::tags::ZONES_TAG;
use algorithms::hash::fnv1a;
use algorithms::sync::lock;
use bytes::Bytes;
use catalog::Authorizer;
use catalog::acl::{Access, Resource};
use gossip::Tags;
use model::{Index, Tenant};
use rutter_core::Denied;

/// A server's description of its zones, which this crate does not interpret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ZoneOffer {
    /// A digest of the description.
    pub version: String,
    /// The index of the catalog when it was made.
    pub index: Index,
    /// For agents whose DNS token may list the namespaces of Cloud Map.
    pub whole: Bytes,
    /// For the other agents.
    pub without_namespaces: Bytes,
}

impl ZoneOffer {
    /// The offer of these two descriptions.
    pub fn new(index: Index, whole: Bytes, without_namespaces: Bytes) -> ZoneOffer {
        let version = format!("{:016x}", fnv1a(0, &whole));
        ZoneOffer { version, index, whole, without_namespaces }
    }

    /// The gossip tags that announce it.
    pub fn tags(&self) -> Tags {
        Tags::from([(ZONES_TAG.to_owned(), self.version.clone())])
    }
}

/// Whether a token may know which namespaces exist. The same rule decides whether an agent gets their rows.
pub fn may_list_namespaces(permissions: &Authorizer) -> bool {
    permissions.operator_read() || permissions.allows_any(Resource::Service, Access::Read)
}

impl Agents {
    /// The response is empty for an agent that was not invited, unless it has asked for the zones anyway.
    pub(super) fn read_zones(
        &self,
        sender: &Sender,
        request: ZoneRequest,
    ) -> Result<Response, RpcFailure> {
        let Some(offer) = lock(&self.zones).clone() else {
            return Err(RpcFailure::new(Cause::Unavailable, "the server is still starting"));
        };

        // A server that lags behind lacks a new machine's record along with its token. The agent then asks again.
        let view = self.access.reader.view();
        let permissions = view.authorizer(&sender.tokens.first().cloned().unwrap_or_default());
        if permissions.is_unknown() {
            return Err(Denied::UnknownToken.into());
        }
        if request.lists_namespaces && !may_list_namespaces(&permissions) {
            return Err(
                Denied::Agent("its DNS token may not list the namespaces".to_owned()).into()
            );
        }

        let is_invited = view.acl(Tenant::DEFAULT).admission(&sender.name).is_some();
        let bytes = if !is_invited && !request.also_uninvited {
            Bytes::new()
        } else if request.lists_namespaces {
            offer.whole
        } else {
            offer.without_namespaces
        };

        Ok(Response {
            index: offer.index.0,
            bytes,
            zones_version: offer.version,
            ..Response::default()
        })
    }
}
