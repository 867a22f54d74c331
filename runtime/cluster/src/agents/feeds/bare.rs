//! A server's feeds without a log or a network, for tests that count or inspect what a server does for an agent.

use super::Feeds;
use crate::agents::log_state::LogState;
use crate::agents::sender::Sender;
use crate::protocol::agents::{
    Follow, Relayed, Request, Server, Statement, Tokens, encode_interests,
};
use bytes::Bytes;
use catalog::{Interest, Replica, Token, format};
use consensus::Leadership;
use model::Timestamp;
use net::peers::Peer;
use net::tls::Role;
use rutter_core::CatalogReader;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;

const CLUSTER: u128 = 1;

/// Serves the rows of a catalog until it is dropped.
pub struct BareFeeds {
    pub(super) feeds: Arc<Feeds>,
    dispatcher: JoinHandle<()>,
    agents: u64,
}

/// An agent that is driven step by step, so that the server's work can be told from the agent's.
pub struct BareFeed {
    feeds: Arc<Feeds>,
    sender: Sender,
    agent: u64,
    sequence: u64,
    unsent_tokens: Vec<Token>,
    /// The rows that the agent has.
    pub replica: Replica,
}

/// A log whose leader never changes.
struct SteadyLog(watch::Sender<Leadership>);

impl BareFeeds {
    /// Must be called within a tokio runtime.
    pub fn start(reader: Arc<dyn CatalogReader>) -> BareFeeds {
        let feeds = Arc::new(Feeds::new(reader, SteadyLog(watch::Sender::default())));
        let dispatcher = tokio::spawn(Arc::clone(&feeds).dispatch());

        BareFeeds { feeds, dispatcher, agents: 0 }
    }

    /// A new agent with this token, which has yet to send its first request.
    pub fn agent(&mut self, token: Token) -> BareFeed {
        self.agents += 1;

        let address = [127, 0, 0, 1].into();
        let peer = Arc::new(Peer { role: Role::Agent, address, identity: None, certificate: None });
        let statement =
            Statement { node: format!("agent-{}", self.agents), ..Statement::default() };
        let mut request = Request { sender: statement, ..Request::default() };

        BareFeed {
            feeds: Arc::clone(&self.feeds),
            sender: Sender::new(peer, &mut request, Timestamp(0)),
            agent: self.agents,
            sequence: 0,
            unsent_tokens: vec![token],
            replica: Replica::default(),
        }
    }
}

impl Drop for BareFeeds {
    fn drop(&mut self) {
        self.dispatcher.abort();
    }
}

impl BareFeed {
    /// Adds a client's token to the next request.
    pub fn present(&mut self, token: Token) {
        self.unsent_tokens.push(token);
    }

    /// Returns the encoded changes so far, with the rows of new interests. Panics if the server refuses.
    pub async fn request(&mut self, requested: &[Interest]) -> Bytes {
        self.send(Follow { requested: encode_interests(requested), ..Follow::default() }).await
    }

    /// Waits for the next change or heartbeat, and applies it. Panics if the server refuses.
    pub async fn follow(&mut self) {
        let response = self.send(Follow { waits: true, ..Follow::default() }).await;
        self.apply(&response, &[]);
    }

    /// Applies the response to a request for these interests.
    pub fn apply(&mut self, response: &[u8], requested: &[Interest]) {
        let changes = format::decode_changes(response).expect("the changes fit into one page");
        self.replica.apply(changes, requested);
    }

    async fn send(&mut self, request: Follow) -> Bytes {
        self.sequence += 1;

        let position = self.replica.position();
        let request = Follow {
            agent: self.agent,
            sequence: self.sequence,
            is_first: self.sequence == 1,
            cluster: Bytes::copy_from_slice(&CLUSTER.to_be_bytes()),
            index: position.index.0,
            changed: position.changed.0,
            changed_at: position.changed_at.0,
            visibility: self.replica.visibility(),
            tokens: Some(Tokens::of(&std::mem::take(&mut self.unsent_tokens))),
            max_bytes: Some(u64::MAX),
            ..request
        };

        let response = self.feeds.follow(&self.sender, request, Relayed::default()).await;
        response.expect("the server admits the agent").bytes
    }
}

impl LogState for SteadyLog {
    fn cluster_id(&self) -> Option<u128> {
        Some(CLUSTER)
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        self.0.subscribe()
    }

    fn heartbeat(&self) -> Duration {
        Duration::ZERO
    }

    fn servers(&self) -> Vec<Server> {
        Vec::new()
    }
}
