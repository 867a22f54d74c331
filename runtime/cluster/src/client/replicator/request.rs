//! Builds one request for changes to a server, and applies the response to the agent's rows.
//!
//! An *interest* is a set of rows that is requested together. A *first* request lists all of the agent's interests, and
//! later requests only the differences. A *round* collects what local readers and writers need from the next request.

use super::Replicator;
use crate::client::cache::Cache;
use crate::client::exchange::{self, FETCH_LIMIT};
use crate::client::follower::{Attempt, Exchange, Resend};
use crate::client::link::{EncodedRequest, Round};
use crate::client::{ClientState, cluster_id};
use crate::protocol::agents::{
    Cause, Follow, HEARTBEAT, LARGE_BYTES, Operation, Response, RpcFailure, decode_interests,
    encode_interests,
};
use crate::protocol::federation::millis;
use catalog::Interest;
use model::Timestamp;
use net::peers::Target;
use rutter_core::Consistency;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, SystemTime};
use tokio::time::Instant;
use tracing::{debug, info};

/// The timeout of a request for changes. A server that does not even answer pings is given up sooner.
const CHANGES_LIMIT: Duration = HEARTBEAT.saturating_add(Duration::from_secs(4));

/// A request that is ready to be sent.
struct Prepared {
    request: Follow,
    /// The interests whose rows it requests.
    requested: Vec<Interest>,
}

impl Replicator {
    /// Sends one request, and applies its response.
    pub(super) async fn exchange(&mut self, attempt: &Attempt) -> Exchange {
        let peer = &attempt.server.address;
        let exchange = match self.try_exchange(attempt).await {
            Ok(exchange) => exchange,
            Err(failure) if failure.cause() == Cause::NoFeed => Exchange::Resend(Resend::Forgotten),
            Err(failure) => Exchange::Failed(failure.text),
        };

        match &exchange {
            Exchange::Failed(error) => debug!(peer, error, "server not followed"),
            Exchange::Resend(reason) => debug!(peer, %reason, "first request sent again"),
            Exchange::Applied { .. } | Exchange::Cancelled => {}
        }
        exchange
    }

    async fn try_exchange(&mut self, attempt: &Attempt) -> Result<Exchange, RpcFailure> {
        let Prepared { request, mut requested } = self.prepare(attempt.is_first).await;
        let Some(response) = self.send(&attempt.server, request).await else {
            return Ok(Exchange::Cancelled);
        };
        let mut response = response?;
        self.accept(&attempt.server, &response)?;

        let shared = Arc::clone(&self.shared);
        let count_page = || shared.link.count_page();
        let bytes =
            self.feed.read(&shared.link, &attempt.server, &mut response, count_page).await?;

        // The readers of deferred interests find their rows missing after this round, and request them again.
        let mut omitted = decode_interests(&response.deferred)?;
        for interest in decode_interests(&response.large)? {
            shared.large.found(interest.clone());
            omitted.push(interest);
        }
        omitted.sort();
        requested.retain(|interest| omitted.binary_search(interest).is_err());

        let has_new_tokens = || shared.link.tokens.has_unsent(&shared.published.view.load());
        if attempt.is_first && attempt.may_repeat && has_new_tokens() {
            return Ok(Exchange::Resend(Resend::NewTokens));
        }
        self.apply(bytes, requested, &response).await?;

        let has_leader = response.leader.is_some();
        let is_confirmed = response.is_confirmed;
        self.on_response(&attempt.server, response);
        Ok(Exchange::Applied { has_leader, is_confirmed })
    }

    /// Returns the response, or `None` if the request was cancelled.
    async fn send(
        &mut self,
        server: &Target,
        request: Follow,
    ) -> Option<Result<Response, RpcFailure>> {
        let is_fetch = request.is_first || !request.requested.is_empty();
        let limit = if is_fetch { FETCH_LIMIT } else { CHANGES_LIMIT };

        // After a restart thousands of first requests wait for their turn, and their pings would delay it.
        let waits = request.waits;
        let is_long_poll = waits || (request.is_first && !self.round.is_requested());

        let shared = Arc::clone(&self.shared);
        let bytes = shared.link.encode(Operation::Follow(request).own());

        let request = EncodedRequest { bytes, is_long_poll };
        tokio::select! {
            biased;
            response = shared.link.send_encoded(server, request, limit) => Some(response),
            // An idle long poll can be cancelled for new work: it changes nothing at the server, and no reader needs it.
            () = shared.link.woken(), if waits => None,
            Some(Ok(ended)) = self.transfers.join_next(), if waits => {
                self.on_transferred(ended);
                None
            }
        }
    }

    /// Adopts the cluster ID and the clocks of a response, or fails if it comes from an unexpected cluster.
    ///
    /// The cluster is checked here too, because a server may have had none yet when the connection was opened.
    fn accept(&self, server: &Target, response: &Response) -> Result<(), RpcFailure> {
        let cluster = cluster_id(&response.cluster);
        if server.cluster.is_some() && server.cluster != cluster {
            return Err(RpcFailure::new(
                Cause::Unavailable,
                "the address now belongs to a server of another cluster",
            ));
        }

        if let Some(id) = cluster
            && self.shared.remote_datacenter.is_none()
        {
            self.shared.set_cluster(id, "it was recovered from the former one");
        }
        if let Some(wall_ms) = response.clock_ms
            && let Some(log_ms) = response.log_clock_ms
        {
            self.shared.published.clock.follow_server(Timestamp(wall_ms), Timestamp(log_ms));
        }
        Ok(())
    }

    /// Builds the next request from what the round needs and what the server has yet to learn.
    async fn prepare(&mut self, is_first: bool) -> Prepared {
        let shared = Arc::clone(&self.shared);
        let mut cache = shared.cache.lock().await;
        self.release_unused(&mut cache, is_first);

        let requested = shared.interests_to_request(&mut cache, &self.round);
        let added = std::mem::take(&mut cache.added);
        let released = std::mem::take(&mut self.released);

        // The request may wait at the server only if the agent has nothing else to do.
        let is_quiet = added.is_empty() && released.is_empty() && requested.is_empty();
        let has_transfer =
            self.fetched.is_some() || (self.transfers.is_empty() && shared.large.next().is_some());
        let mut request = Follow {
            max_bytes: Some(LARGE_BYTES),
            may_defer: true,
            vouched: Some(shared.vouched.load(Relaxed)),
            at_least: self.round.at_least.0,
            confirms: self.round.confirm.is_some(),
            needs_quorum: self.round.confirm == Some(Consistency::Consistent),
            waits: is_quiet && !is_first && !self.round.is_requested() && !has_transfer,
            ..self.feed.request(&cache.replica, &cache.cluster, is_first, &requested)
        };

        // A first request lists all interests instead.
        if !is_first {
            request.added = encode_interests(&added);
            request.released = encode_interests(&released);
        }
        shared.link.tokens.add_to(&mut request);
        shared.add_queries(&mut request, cache.replica.interests(), &requested);

        Prepared { request, requested }
    }

    /// Releases the rows that nobody has read for long, and those for which there is no room.
    fn release_unused(&mut self, cache: &mut Cache, is_first: bool) {
        // While the servers are away, nothing is forgotten.
        let is_due =
            Instant::now() >= self.sweep_at && self.shared.link.contact.borrow().leader.is_some();
        if !is_first && (is_due || cache.is_full()) {
            self.sweep_at = Instant::now() + self.idle_time;
            let unused = cache.sweep();
            if !unused.is_empty() {
                debug!(interests = unused.len(), "unused rows released");
            }
            self.released.extend(unused);
        }

        let too_large = cache.shrink();
        if let Some(largest) = too_large.first() {
            self.warn_of_room(largest);
        }
        self.released.extend(too_large);

        self.shared.metrics.bytes.store(cache.replica.bytes(), Relaxed);
    }

    /// Decodes the changes in `bytes` and applies them to the cache.
    async fn apply(
        &self,
        bytes: Vec<u8>,
        requested: Vec<Interest>,
        response: &Response,
    ) -> Result<(), RpcFailure> {
        let shared = Arc::clone(&self.shared);
        let cluster = response.cluster.clone();

        exchange::apply(bytes, move |changes| async move {
            shared.metrics.rows.inc_by(changes.rows() as u64);
            let mut cache = shared.cache.lock().await;

            let is_new_history = changes.is_whole();
            let version_before = cache.version;
            cache.cluster = cluster;
            cache.apply(changes, &requested);

            if cache.version != version_before {
                shared.changed.notify_one();
            }
            if is_new_history {
                debug!(index = cache.replica.position().index.0, "server has sent all rows");
                shared.histories.send_modify(|count| *count += 1);
            }
            Ok(())
        })
        .await
    }

    /// Publishes what a response says about the cluster.
    fn on_response(&mut self, server: &Target, response: Response) {
        let now = Instant::now();
        self.warn_at = now;
        self.shared.large.expire();

        let own_clock = millis(SystemTime::now());
        let clocks_apart = response.clock_ms.map_or(0, |there| there.abs_diff(own_clock));

        self.shared.link.contact.send_if_modified(|contact| {
            let is_new = contact.server.as_ref() != Some(server);
            if is_new {
                info!(
                    datacenter = self.shared.remote_datacenter,
                    peer = server.address,
                    "following a server"
                );
                self.shared.metrics.servers.inc();
                contact.server = Some(server.clone());
            }
            let has_changed =
                is_new || contact.leader != response.leader || contact.pool != response.pool;

            contact.pool = response.pool;
            contact.clocks_apart = Duration::from_millis(clocks_apart);
            contact.leader = response.leader;
            contact.servers = response.servers;
            contact.age = Some(Duration::from_millis(response.age_ms));
            contact.responded_at = now;
            has_changed
        });
    }
}

impl ClientState {
    /// The interests whose rows a round must request. Large ones get a transfer of their own.
    fn interests_to_request(&self, cache: &mut Cache, round: &Round) -> Vec<Interest> {
        let all = cache.missing().chain(&round.interests);
        let mut requested: Vec<Interest> = all.map(|it| cache.available(it.clone())).collect();
        requested.sort();
        requested.dedup();

        requested.retain(|interest| {
            if cache.show(interest) {
                return false;
            }
            if cache.is_pinned(interest) {
                self.large.request(interest);
            }
            self.large.state(interest).is_none()
        });
        requested
    }
}
