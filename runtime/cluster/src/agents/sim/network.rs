//! The connections of one agent to the servers.

use super::servers::Server;
use crate::agents::Feeds;
use crate::agents::sender::Sender;
use crate::client::SimulatedNetwork;
use crate::protocol::agents::{Cause, Operation, Relayed, Request, Response, RpcFailure};
use bytes::Bytes;
use model::Timestamp;
use net::peers::{Peer, Target};
use net::tls::Role;
use prost::Message;
use rutter_core::BoxFuture;
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::sleep;

/// Delays messages, and loses some.
pub struct Network {
    servers: Vec<Arc<Server>>,
    peer: Arc<Peer>,
    dice: Mutex<fastrand::Rng>,
    /// How many of 100 messages are lost.
    pub loss: AtomicU8,
}

/// What happens to a request and its response.
struct Fate {
    delay: Duration,
    loses_request: bool,
    loses_response: bool,
}

impl Network {
    /// The node ID of each server is its position.
    pub fn new(servers: &[Arc<Server>], seed: u64) -> Arc<Network> {
        let address = [10, 0, 1, 1].into();
        Arc::new(Network {
            servers: servers.to_vec(),
            peer: Arc::new(Peer { role: Role::Agent, address, identity: None, certificate: None }),
            dice: Mutex::new(fastrand::Rng::with_seed(seed)),
            loss: AtomicU8::new(0),
        })
    }

    fn next_fate(&self) -> Fate {
        let mut dice = self.dice.lock().unwrap();
        let loss = self.loss.load(Relaxed);

        // On a bad network, a request may arrive after the one that has replaced it.
        let longest = if loss > 0 { 300 } else { 10 };
        Fate {
            delay: Duration::from_millis(dice.u64(1..longest)),
            loses_request: dice.u8(..100) < loss,
            loses_response: dice.u8(..100) < loss,
        }
    }
}

impl SimulatedNetwork for Network {
    fn call(&self, server: &Target, request: Bytes) -> BoxFuture<'_, Result<Response, RpcFailure>> {
        let feeds = self.servers[server.node.unwrap() as usize].feeds();
        let peer = Arc::clone(&self.peer);
        let fate = self.next_fate();

        // The server goes on until it learns that the agent no longer waits.
        let (mut responder, response) = oneshot::channel();
        tokio::spawn(async move {
            sleep(fate.delay).await;
            if fate.loses_request {
                return;
            }

            let cancelled = async {
                responder.closed().await;
                sleep(fate.delay).await;
            };
            let result = tokio::select! {
                biased;
                result = execute(&feeds, peer, request) => result,
                () = cancelled => return,
            };

            sleep(fate.delay).await;
            if !fate.loses_response {
                drop(responder.send(result));
            }
        });

        let reset = |_| RpcFailure::new(Cause::Unknown, "the connection was reset");
        Box::pin(async move { response.await.map_err(reset)? })
    }
}

async fn execute(feeds: &Feeds, peer: Arc<Peer>, request: Bytes) -> Result<Response, RpcFailure> {
    let mut request = Request::decode(request).unwrap();
    let sender = Sender::new(peer, &mut request, Timestamp(0));

    match request.operation.unwrap() {
        Operation::Follow(follow) => feeds.follow(&sender, follow, Relayed::default()).await,
        Operation::NextPage(agent) => feeds.next_page(agent).await,
        other => panic!("an agent that only reads has sent {other:?}"),
    }
}
