//! How the private key of a root certificate reaches the other servers.
//!
//! A key is never sent in a response, because client agents can send requests to the same port. Instead, a server that
//! lacks a key states its ID, and the holder sends the key to the address that the Raft log records for that ID.

use super::keys::Keys;
use crate::log::all;
use crate::network::{Handler, Kind, Messenger};
use crate::protocol::servers::{DONE, FAILED, MISSING, RootKey};
use bytes::Bytes;
use consensus::{Consensus, Server};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use pki::Key;
use prost::Message;
use rutter_core::BoxFuture;
use std::sync::Arc;
use std::time::Duration;
use tracing::warn;

/// How long another server may take to store a key, or to send one.
const CALL_LIMIT: Duration = Duration::from_secs(4);

/// Why a key did not arrive.
pub(super) enum NotFetched {
    /// All servers have responded that they do not have it.
    Lost,
    /// The servers at these addresses may have it.
    Unreached(Vec<String>),
}

/// The keys of this server, and its connections to the others.
#[derive(Clone)]
pub(crate) struct Exchange {
    pub(super) keys: Arc<Keys>,
    pub(super) consensus: Consensus,
    pub(super) messenger: Option<Arc<dyn Messenger>>,
}

impl Exchange {
    /// Sends a request, and returns the response's status: [`DONE`], [`MISSING`] or [`FAILED`].
    fn call(&self, to: &Server, request: &RootKey) -> impl Future<Output = u8> + use<> {
        let request = Bytes::from(request.encode_to_vec());
        let call = self.messenger.as_ref().map(|it| it.call(to.clone(), Kind::RootKey, request));

        async move {
            let Some(call) = call else { return FAILED };
            let response = tokio::time::timeout(CALL_LIMIT, call).await.ok().and_then(Result::ok);
            response.and_then(|bytes| bytes.first().copied()).unwrap_or(FAILED)
        }
    }

    async fn store(&self, key: Key) -> Result<(), String> {
        let keys = Arc::clone(&self.keys);
        let added = tokio::task::spawn_blocking(move || keys.add(&key)).await;
        added
            .map_err(|error| error.to_string())?
            .map_err(|error| format!("cannot store the key of the root: {error}"))
    }

    /// Stores a key here and on a majority of the voters, so that it survives whatever the log survives. The others
    /// fetch it when they apply its root.
    pub(super) async fn spread(&self, key: Key) -> Result<(), String> {
        let request = RootKey { key: key.pem(), ..RootKey::default() };
        self.store(key).await?;

        let status = self.consensus.status();
        let others = status.voters.iter().filter(|server| server.id != status.node_id);
        let mut calls: FuturesUnordered<_> = others.map(|to| self.call(to, &request)).collect();

        let voters = status.voters.len();
        // This server counts only if it is a voter.
        let mut holders = voters - calls.len();
        while holders <= voters / 2 {
            let Some(response) = calls.next().await else {
                return Err(format!(
                    "only {holders} of {voters} servers have stored the key of the new root, so nothing was changed; \
                     start the others"
                ));
            };
            if response == DONE {
                holders += 1;
            }
        }

        Ok(())
    }

    /// Returns a key as PEM. If this server lacks the key, it asks the other servers for it.
    pub(super) async fn fetch(&self, name: &str) -> Result<String, NotFetched> {
        if let Some(key) = self.keys.get(name) {
            return Ok(key);
        }

        let status = self.consensus.status();
        let request =
            &RootKey { requested: name.to_owned(), by: status.node_id, ..RootKey::default() };
        let others = all(&status).filter(|server| server.id != status.node_id).cloned();
        let call = |to: Server| async move { (self.call(&to, request).await, to.address) };
        let mut calls: FuturesUnordered<_> = others.map(call).collect();

        let mut unreached = Vec::new();
        while let Some((response, address)) = calls.next().await {
            // A holder delivers the key in a request of its own, before it responds.
            if let Some(key) = self.keys.get(name) {
                return Ok(key);
            }
            if response != MISSING {
                unreached.push(address);
            }
        }

        Err(if unreached.is_empty() { NotFetched::Lost } else { NotFetched::Unreached(unreached) })
    }

    /// Stores the key that a request carries, or sends the key that it names to the requesting server.
    async fn execute(&self, request: RootKey) -> u8 {
        if request.requested.is_empty() {
            let Ok(key) = Key::from_pem(request.key.as_bytes()) else { return FAILED };
            return match self.store(key).await {
                Ok(()) => DONE,
                Err(error) => {
                    warn!(error, "key of a root not stored");
                    FAILED
                }
            };
        }

        let Some(key) = self.keys.get(&request.requested) else { return MISSING };
        let to = all(&self.consensus.status()).find(|server| server.id == request.by).cloned();
        match to {
            Some(to) => self.call(&to, &RootKey { key, ..RootKey::default() }).await,
            None => FAILED,
        }
    }
}

impl Handler for Exchange {
    fn answer(&self, _: Kind, request: Bytes) -> BoxFuture<'static, Bytes> {
        let this = self.clone();
        Box::pin(async move {
            let request = RootKey::decode(request).unwrap_or_default();
            let status = this.execute(request).await;
            vec![status].into()
        })
    }
}
