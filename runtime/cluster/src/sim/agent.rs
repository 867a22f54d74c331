//! The writes of a client agent: its choice of a server, the check at the beginning of its connection, and the server's
//! relay. `agents/sim` simulates how agents follow.

use super::clients::put;
use super::server::Server;
use crate::client::servers::choose;
use crate::network::{AgentHandler, Kind};
use crate::tags::ServerTags;
use crate::writer::{Writer, entry_of};
use bytes::{Buf, Bytes};
use catalog::{Entry, KvCondition, format};
use consensus::Consensus;
use consensus::planted::{self, Bug};
use consensus::sim::{Port, SimNetwork, Simulated, address, within};
use gossip::{Member, Status, Tags};
use model::{RequestKey, Timestamp};
use net::peers::{Identity, Peer, Target};
use rutter_core::BoxFuture;
use std::sync::Arc;
use std::time::Duration;

/// An agent that knows the servers as they were when it started.
pub(super) struct Agent {
    port: Port,
    members: Vec<Member>,
    cluster: Option<u128>,
    time: Timestamp,
}

impl Agent {
    pub fn of(servers: &[Server], network: &SimNetwork) -> Agent {
        let cluster = servers[0].consensus().status().cluster_id;
        let mut tags =
            Tags::from([("role".into(), "consul".into()), ("port".into(), "8300".into())]);
        ServerTags { cluster, ..ServerTags::default() }.add_to(&mut tags);
        let member = |server: &Server| Member {
            name: address(server.nth),
            id: server.nth as u128,
            address: ([10, 0, 0, server.nth as u8], 8301).into(),
            tags: tags.clone(),
            status: Status::Alive,
        };
        let port = network.port("agent");
        port.listen(Arc::new(|_, _| Box::pin(std::future::pending())));
        Agent {
            port,
            members: servers.iter().map(member).collect(),
            cluster,
            time: servers[0].access.reader.now(),
        }
    }

    /// Writes a key at one server after the other. Returns whether one has acknowledged it.
    pub async fn write(&self, key: &str, sequence: u64) -> bool {
        let request = || RequestKey { client: uuid::Uuid::nil(), sequence };
        let entry = entry_of(put(key, sequence, KvCondition::Always), self.time, request);
        let entry = format::encode_entry(&Entry { first_tried: Some(self.time), ..entry });
        let mut failed = Vec::new();
        while let Some(target) = choose(&self.members, self.cluster, &failed, sequence) {
            let [cluster, node] = [target.cluster, target.node].map(Option::unwrap);
            let request = [&cluster.to_be_bytes()[..], &node.to_be_bytes(), &entry].concat();
            let to = address(node as usize);
            let call = self.port.send(&to, Kind::Agent as u8, request.into());
            if matches!(within(Duration::from_secs(6), call).await, Some(Ok(it)) if it == "ok") {
                return true;
            }
            failed.push(target);
        }
        false
    }
}

/// The server's end.
pub(super) struct AgentPort {
    pub nth: usize,
    pub consensus: Consensus,
    pub writer: Arc<Writer>,
}

impl AgentHandler for AgentPort {
    fn answer(self: Arc<Self>, _: Arc<Peer>, mut request: Bytes) -> BoxFuture<'static, Bytes> {
        let cluster = Some(request.get_u128());
        let node = Some(request.get_u128());
        let own = Identity {
            cluster: self.consensus.status().cluster_id,
            node: self.nth as u128,
            ..Identity::default()
        };
        let is_admitted = Target { cluster, node, ..Target::default() }.check("", &own).is_ok()
            || planted::is(Bug::AddressAsIdentity);
        let writer = Arc::clone(&self.writer);
        Box::pin(async move {
            let entry = format::decode_entry(&request).expect("the agent has encoded it");
            let is_written = is_admitted && writer.relay(entry, false).await.is_ok();
            Bytes::from(if is_written { "ok" } else { "" })
        })
    }
}
