//! Fetches a large interest (a set of rows to follow) in the background, while the agent goes on
//! following its server.
//!
//! The rows go into a copy of the agent's rows, which has a feed of its own. When they are there, the copy catches up in
//! one ordinary round and takes the place of the original. So the agent's view is always the catalog at one index.

use super::ClientState;
use super::exchange::{self, FETCH_LIMIT, Feed};
use crate::protocol::agents::{Cause, Follow, Operation, RpcFailure, encode_interests};
use bytes::Bytes;
use catalog::{Interest, Interests, Replica};
use model::Index;
use net::peers::Target;
use std::sync::Arc;
use std::time::Duration;

/// How long a server may take for the first page; it sends large rows to a few agents at a time.
const QUEUE_LIMIT: Duration = Duration::from_secs(600);

/// A copy of the agent's rows, and the interest that it is for.
pub(super) struct Transfer {
    shared: Arc<ClientState>,
    interest: Interest,
    server: Target,
    feed: Feed,
    replica: Replica,
    cluster: Bytes,
    /// Whether the addresses in the rows are replaced by their WAN addresses.
    translates: bool,
}

impl Transfer {
    /// Fetches the rows; `None` if there is no room for them.
    pub async fn fetch(
        shared: Arc<ClientState>,
        server: Target,
        interest: Interest,
    ) -> Result<Option<Transfer>, RpcFailure> {
        let cache = shared.cache.lock().await;
        let replica = cache.replica.clone();
        let cluster = cache.cluster.clone();
        let room = cache.room_for(&interest);
        let translates = cache.translates;
        drop(cache);

        let feed = Feed::new();
        let requested = vec![interest.clone()];
        let mut this = Transfer { shared, interest, server, feed, replica, cluster, translates };
        let request = this.feed.request(&this.replica, &this.cluster, true, &requested);
        let request = Follow { max_bytes: Some(room), ..request };
        let has_room = this.exchange(request, requested, QUEUE_LIMIT).await?;
        Ok(has_room.then_some(this))
    }

    /// Lets the copy catch up with the agent's index and interests, and then replaces the agent's
    /// rows with it. Returns the copy's feed, which the agent must use from now on. No other
    /// request for changes may run meanwhile.
    pub async fn finish(mut self, server: &Target) -> Result<Feed, RpcFailure> {
        let shared = Arc::clone(&self.shared);
        let cache = shared.cache.lock().await;
        let held = cache.replica.interests().clone();
        let at_least = cache.replica.position().index;
        let is_same_cluster = cache.cluster == self.cluster;
        drop(cache);

        self.catch_up(server, &held, at_least).await?;
        if !is_same_cluster || self.replica.position().index < at_least {
            return Err(RpcFailure::new(Cause::Unavailable, "the server is behind this agent"));
        }

        shared.cache.lock().await.replace(self.replica, self.interest);
        shared.changed.notify_one();
        Ok(self.feed)
    }

    /// Gives the copy the interests that the agent holds now, and the changes up to its index.
    async fn catch_up(
        &mut self,
        server: &Target,
        held: &Interests,
        at_least: Index,
    ) -> Result<(), RpcFailure> {
        let is_needed = |it: &&Interest| held.contains(it) || **it == self.interest;
        let released: Vec<_> =
            self.replica.interests().iter().filter(|it| !is_needed(it)).cloned().collect();
        if !released.is_empty() {
            self.replica.release(&released);
        }
        let requested: Vec<_> =
            held.iter().filter(|it| !self.replica.interests().contains(it)).cloned().collect();

        // If the agent has moved meanwhile, its new server does not have the copy's feed.
        let mut is_first = *server != self.server;
        self.server = server.clone();

        loop {
            let mut request = self.feed.request(&self.replica, &self.cluster, is_first, &requested);
            request.at_least = at_least.0;
            request.max_bytes = Some(u64::MAX);
            if !is_first {
                request.released = encode_interests(&released);
            }

            match self.exchange(request, requested.clone(), FETCH_LIMIT).await {
                Ok(_) => return Ok(()),
                // The server has forgotten the feed, so all interests must be stated again.
                Err(failure) if failure.cause() == Cause::NoFeed && !is_first => is_first = true,
                Err(failure) => return Err(failure),
            }
        }
    }

    /// Sends a request and applies its response to the copy. Returns false, and applies nothing, if
    /// the rows are above the request's limit.
    async fn exchange(
        &mut self,
        mut request: Follow,
        requested: Vec<Interest>,
        limit: Duration,
    ) -> Result<bool, RpcFailure> {
        let shared = Arc::clone(&self.shared);
        let is_catching_up = request.at_least > 0;
        shared.link.tokens.add_all_to(&mut request);
        shared.add_queries(&mut request, self.replica.interests(), &requested);

        let mut response =
            shared.link.send(&self.server, Operation::Follow(request).own(), limit).await?;
        if response.cluster != self.cluster {
            return Err(RpcFailure::new(Cause::Unavailable, "the server is of another cluster"));
        }
        if !response.large.is_empty() {
            return Ok(false);
        }

        // Only catching up blocks the agent's other readers, so only its pages extend their
        // deadlines.
        let on_page = || {
            if is_catching_up {
                shared.link.count_page();
            }
        };
        let bytes = self.feed.read(&shared.link, &self.server, &mut response, on_page).await?;

        // The copy is moved, because the changes may be applied on another thread.
        let mut replica = std::mem::take(&mut self.replica);
        let translates = self.translates;
        self.replica = exchange::apply(bytes, move |mut changes| async move {
            if translates {
                changes.use_wan_addresses();
            }
            shared.metrics.rows.inc_by(changes.rows() as u64);
            replica.apply(changes, &requested);
            Ok(replica)
        })
        .await?;
        Ok(true)
    }
}
