//! Asks the servers for the descriptions of their DNS zones. The other end is `agents/zones`. Decision 0093.
//!
//! Gossip only says when a description has changed. Any member can publish tags, so the description itself comes over
//! the connection to a server of the log.

use super::Client;
use super::servers::target;
use crate::forward::route::TIMEOUT;
use crate::protocol::agents::{Operation, ZoneRequest};
use crate::tags::{ZONES_TAG, servers};
use bytes::Bytes;
use catalog::Token;
use gossip::Status;
use model::Index;
use net::peers::Target;
use rutter_core::{Credential, WriteError};

/// A living server that has a description of its zones.
#[derive(Debug, Clone)]
pub struct ZoneSource {
    /// Changes whenever the description does.
    pub version: String,
    target: Target,
}

impl ZoneSource {
    /// The server's address.
    pub fn address(&self) -> &str {
        &self.target.address
    }
}

/// What a server has sent.
#[derive(Debug, Clone)]
pub struct ReceivedZones {
    /// The version of the description, which may be newer than the version that gossip has brought.
    pub version: String,
    /// The index of its catalog when it made the description.
    pub index: Index,
    /// The description; empty if the server has none for this agent.
    pub description: Bytes,
}

impl Client {
    /// The addresses of the servers of the log; none before the first contact with one of them.
    pub fn server_addresses(&self) -> Vec<String> {
        let contact = self.shared.link.contact.borrow();
        contact.servers.iter().map(|server| server.address.clone()).collect()
    }

    /// The servers that can be asked for their zones. A server that is starting cannot.
    pub fn zone_sources(&self) -> Vec<ZoneSource> {
        let listed = self.server_addresses();
        let cluster = *self.shared.cluster.borrow();
        let members = self.gossip().members().borrow().clone();

        let living = servers(&members).filter(|(member, _)| member.status == Status::Alive);
        let sources = living.filter_map(|(member, tags)| {
            let version = member.tags.get(ZONES_TAG)?.clone();
            Some(ZoneSource { version, target: target(member, &tags, cluster) })
        });
        sources.filter(|source| listed.contains(&source.target.address)).collect()
    }

    /// Reads a server's description, as far as the DNS token may see it.
    pub async fn read_zones(
        &self,
        source: &ZoneSource,
        token: &Token,
        request: ZoneRequest,
    ) -> Result<ReceivedZones, WriteError> {
        let request = Operation::ReadZones(request).authorized_by(Credential::of(token));
        let response = self.shared.link.send(&source.target, request, TIMEOUT).await?;

        Ok(ReceivedZones {
            version: response.zones_version,
            index: Index(response.index),
            description: response.bytes,
        })
    }
}
