//! Keeps an agent's rows up to date: one request to a server after the other.
//!
//! A request waits at the server until a row changes. It is cancelled when a reader needs new rows or a confirmation,
//! or a writer its own write; the next request then has what all of them need. After a failure, the next server is tried
//! soon, and all of them again after a pause. Both times grow with the number of members, unless a client waits.

use super::cache::Cache;
use super::exchange::{self, FETCH_LIMIT, Feed};
use super::link::{Reached, Round};
use super::patience::Patience;
use super::transfer::Transfer;
use super::{Shared, servers};
use crate::protocol::agents::{Cause, Failure, Follow, Operation, Response, encode_interests};
use crate::protocol::agents::{HEARTBEAT, LARGE_BYTES, decode_interests};
use crate::protocol::federation::millis;
use algorithms::backoff::{Jitter, jittered};
use catalog::Interest;
use gossip::Member;
use model::Timestamp;
use net::peers::Target;
use rutter_core::{Consistency, Following};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, info, warn};
use uuid::Uuid;

/// How long a server may take for changes. One that does not even answer the connection's pings is given up sooner.
const CHANGES_LIMIT: Duration = HEARTBEAT.saturating_add(Duration::from_secs(4));

/// The least pause after all servers have failed; half of it is random, so that agents do not return together.
const PAUSE: Duration = Duration::from_secs(1);

/// For each member, the time over which agents spread their next connections.
const SPREAD: Duration = Duration::from_micros(250);

/// The pause grows to this many times that time, so that servers that cannot accept all connections get fewer.
const MAX_SPREADS: u32 = 8;

/// How often an agent looks whether its first choice among the servers is another one; half of it is random. It doubles,
/// up to the second time, while that one does not take it.
const REBALANCE: (Duration, Duration) = (Duration::from_secs(30), Duration::from_secs(600));

/// How often an agent without a server or without room says so.
const WARNING_PERIOD: Duration = Duration::from_secs(60);

/// How often the first request is repeated because clients have come with further tokens of the last run.
const MAX_REPETITIONS: u32 = 3;

/// The task that follows a server.
pub(super) struct Replicator {
    shared: Arc<Shared>,
    members: watch::Receiver<Arc<Vec<Member>>>,
    feed: Feed,
    /// Decides the order of the servers.
    seed: u64,
    rebalance: Duration,
    /// The last pause, in times of the spread.
    spreads: u32,
    /// The transfer of a large interest, of which there is one at a time.
    transfers: JoinSet<(Interest, Result<Option<Transfer>, Failure>)>,
    fetched: Option<(Interest, Transfer)>,
    /// How often the first request was repeated since the last response that was applied.
    repetitions: u32,
    /// The server that has this agent's interests, and when to choose again.
    server: Option<(Target, Instant)>,
    /// The servers as gossip had them at the last choice.
    tried: Vec<Member>,
    /// The servers that have failed since the last pause or the last response with a leader.
    failed: Vec<Target>,
    /// Interests that the server has, and the agent no longer.
    released: Vec<Interest>,
    idle_time: Duration,
    sweep_at: Instant,
    patience: Patience,
    warn_at: Instant,
    warned_of_room: Option<Instant>,
}

fn of_servers(members: &[Member]) -> Vec<Member> {
    crate::tags::servers(members).map(|(server, _)| server.clone()).collect()
}

pub(super) fn random() -> u64 {
    let (high, low) = Uuid::new_v4().as_u64_pair();
    high ^ low
}

impl Replicator {
    /// Rows are released between `idle_time` and twice that after their last use.
    pub fn new(
        shared: Arc<Shared>,
        members: watch::Receiver<Arc<Vec<Member>>>,
        idle_time: Duration,
    ) -> Replicator {
        let now = Instant::now();
        Replicator {
            shared,
            members,
            feed: Feed::new(),
            seed: random(),
            rebalance: REBALANCE.0,
            spreads: 1,
            transfers: JoinSet::new(),
            fetched: None,
            repetitions: 0,
            server: None,
            tried: Vec::new(),
            failed: Vec::new(),
            released: Vec::new(),
            idle_time,
            sweep_at: now + idle_time,
            patience: Patience::default(),
            // Joining takes a moment.
            warn_at: now + Duration::from_secs(5),
            warned_of_room: None,
        }
    }

    /// Follows for ever.
    pub async fn run(self) {
        let shared = Arc::clone(&self.shared);
        // The first request has the agent's tokens.
        tokio::select! {
            biased;
            () = shared.link.tokens.follow_agent(|| shared.link.wake()) => {}
            () = self.follow() => {}
        }
    }

    async fn follow(mut self) {
        self.spread_out().await;
        let mut needed_until = Instant::now();
        loop {
            self.transfer().await;
            let round = self.shared.link.take_round();
            if round.is_requested() {
                needed_until = Instant::now() + self.idle_time;
            } else if self.shared.site.is_some()
                && Instant::now() >= needed_until
                && self.holds_nothing().await
            {
                self.server = None;
                self.lose_server();
                self.set_following(Following::Idle);
                self.shared.link.woken().await;
                continue;
            }
            let reached = self.try_servers(&round).await;
            self.set_following(if reached == Reached::Nobody {
                Following::Lost
            } else {
                Following::Active
            });
            round.end(reached);
            if reached == Reached::Nobody {
                self.shared.large.end_all();
                self.pause().await;
            }
        }
    }

    async fn holds_nothing(&self) -> bool {
        let cache = self.shared.cache.lock().await;
        cache.replica.interests().iter().chain(cache.missing()).next().is_none()
            && self.shared.large.next().is_none()
    }

    /// Takes over the rows of a transfer that has ended, and begins the next one.
    async fn transfer(&mut self) {
        if let Some(Ok(ended)) = self.transfers.try_join_next() {
            self.transferred(ended);
        }
        let Some((server, _)) = self.server.clone() else { return };
        if let Some((interest, transfer)) = self.fetched.take() {
            match Box::pin(transfer.finish(&server)).await {
                Ok(feed) => (self.feed, self.released) = (feed, Vec::new()),
                Err(failure) => {
                    debug!(error = failure.text, %interest, "large rows not taken over")
                }
            }
            self.shared.large.end(interest, false);
        }
        if let Some(interest) = self.shared.large.next().filter(|_| self.transfers.is_empty()) {
            let shared = Arc::clone(&self.shared);
            self.transfers.spawn(async move {
                let fetched = Transfer::fetch(shared, server, interest.clone()).await;
                if fetched.is_err() {
                    sleep(jittered(PAUSE)).await;
                }
                (interest, fetched)
            });
        }
    }

    fn transferred(&mut self, (interest, fetched): (Interest, Result<Option<Transfer>, Failure>)) {
        match fetched {
            Ok(Some(transfer)) => self.fetched = Some((interest, transfer)),
            Ok(None) => {
                self.warn_of_room(&interest);
                self.shared.large.end(interest, true);
            }
            Err(failure) => {
                debug!(error = failure.text, %interest, "large rows not fetched");
                self.shared.large.end(interest, false);
            }
        }
    }

    fn warn_of_room(&mut self, rows: &Interest) {
        if self.warned_of_room.is_none_or(|at| at.elapsed() >= WARNING_PERIOD) {
            self.warned_of_room = Some(Instant::now());
            let advice = "raise replica_max_bytes";
            warn!(datacenter = self.shared.site, %rows, advice, "no room for rows; only servers have them");
        }
    }

    fn set_following(&self, now: Following) {
        self.shared
            .link
            .contact
            .send_if_modified(|contact| std::mem::replace(&mut contact.following, now) != now);
    }

    /// Sends one request: to the present server, and if that fails to each of the others.
    async fn try_servers(&mut self, round: &Round) -> Reached {
        let mut reason = "no server is known; check -retry-join, or run `rutter join`".to_owned();
        while let Some((server, is_first)) = self.next_server(round).await {
            match self.exchange(&server, is_first, round).await {
                Ok(reached) => return reached,
                // The server has restarted, or has forgotten this agent while it was stopped.
                Err(failure) if failure.cause() == Cause::NoFeed && !is_first => self.server = None,
                // The request must be repeated with more in it.
                Err(failure)
                    if failure.cause() == Cause::NoFeed && self.repetitions <= MAX_REPETITIONS =>
                {
                    self.repetitions += 1;
                    self.server = None;
                }
                Err(failure) => {
                    debug!(peer = server.address, error = failure.text, "server not followed");
                    reason = format!("{}: {}", server.address, failure.text);
                    self.server = None;
                    self.failed.push(server);
                    if self.lose_server() && !round.is_requested() && self.spread_out().await {
                        // The next round has what the client waits for.
                        return Reached::Server;
                    }
                }
            }
        }
        self.failed.clear();
        self.lose_server();
        self.shared.link.contact.send_if_modified(|contact| {
            contact.failure.clone_from(&reason);
            false
        });
        if Instant::now() >= self.warn_at {
            self.warn_at = Instant::now() + WARNING_PERIOD;
            warn!(
                datacenter = self.shared.site,
                reason, "no server responds; serving the last known rows"
            );
        }
        Reached::Nobody
    }

    /// The server for the next request, and whether it is new.
    async fn next_server(&mut self, round: &Round) -> Option<(Target, bool)> {
        if let Some((server, until)) = &self.server {
            // Unless a client waits, the agents of a large fleet leave one after the other.
            let spreads = if round.is_requested() { 0 } else { MAX_SPREADS };
            let more = Jitter::new(self.seed).below(self.spread() * spreads);
            let is_leaderless = self.patience.has_ended(more, Instant::now());
            let stays = Instant::now() < *until || !self.transfers.is_empty();
            if !is_leaderless && stays {
                return Some((server.clone(), false));
            }
            self.failed.extend(is_leaderless.then(|| server.clone()));
        }
        self.tried = of_servers(&self.members.borrow_and_update());
        let chosen = servers::choose(&self.tried, self.shared.cluster(), &self.failed, self.seed);
        let present = self.server.take().map(|(server, _)| server);
        if chosen.is_none() && present.is_some() {
            self.failed.clear();
        }
        if chosen != present {
            self.patience = Patience::default();
        }
        let server = chosen.or(present.clone())?;
        let is_new = present.as_ref() != Some(&server);
        if present.is_some() && self.failed.is_empty() {
            self.rebalance = if is_new { REBALANCE.1.min(2 * self.rebalance) } else { REBALANCE.0 };
        }
        self.server = Some((server.clone(), Instant::now() + jittered(self.rebalance)));
        Some((server, is_new))
    }

    /// Returns whether there was one.
    fn lose_server(&self) -> bool {
        self.shared.link.contact.send_if_modified(|contact| {
            contact.leader = None;
            contact.server.take().inspect(|_| contact.lost = Instant::now()).is_some()
        })
    }

    fn spread(&self) -> Duration {
        SPREAD * u32::try_from(self.members.borrow().len()).unwrap_or(u32::MAX)
    }

    /// Waits for this agent's turn to connect. Returns whether a client has ended the wait.
    async fn spread_out(&self) -> bool {
        let wait = Jitter::new(random()).below(self.spread());
        timeout(wait, self.shared.link.requested()).await.is_ok()
    }

    /// Waits before the servers are tried again, unless a client waits or the servers are other ones.
    async fn pause(&mut self) {
        self.spreads = MAX_SPREADS.min(2 * self.spreads);
        let time = jittered(PAUSE.max(self.spread() * self.spreads));
        let known = std::mem::take(&mut self.tried);
        let changed = async { self.members.wait_for(|now| of_servers(now) != known).await.is_ok() };
        let has_changed = tokio::select! {
            () = sleep(time) => false,
            () = self.shared.link.woken() => false,
            true = changed => true,
        };
        if has_changed {
            self.spread_out().await;
        }
    }

    async fn exchange(
        &mut self,
        server: &Target,
        is_first: bool,
        round: &Round,
    ) -> Result<Reached, Failure> {
        let (request, mut wanted) = self.request(is_first, round).await;
        let shared = Arc::clone(&self.shared);
        let link = &shared.link;
        let limit = if is_first || !wanted.is_empty() { FETCH_LIMIT } else { CHANGES_LIMIT };
        let waits = request.waits;
        // After a restart thousands of first requests wait for their turn, and their pings would delay it.
        let is_patient = waits || is_first && !round.is_requested();
        let request = (link.encode(Operation::Follow(request).own()), is_patient);
        let response = tokio::select! {
            biased;
            response = link.send_encoded(server, request, limit) => response,
            // Such a request changes nothing at the server, and nobody waits for it.
            () = link.woken(), if waits => return Ok(Reached::Server),
            Some(Ok(ended)) = self.transfers.join_next(), if waits => {
                self.transferred(ended);
                return Ok(Reached::Server);
            }
        };
        let mut response = match response {
            Err(failure) if failure.cause() == Cause::Unsupported => {
                return Err(self.without_names(failure, &wanted).await);
            }
            other => other?,
        };
        self.accept(server, &response)?;
        let bytes = self.feed.read((&shared, server), &mut response, || link.count_page()).await?;
        for interest in decode_interests(&response.large)? {
            wanted.retain(|other| *other != interest);
            shared.large.found(interest);
        }
        // The response would remove these tokens, and end the requests that wait with them.
        if is_first
            && self.repetitions < MAX_REPETITIONS
            && link.tokens.has_unsent(&self.shared.published.view.load())
        {
            return Err(Failure::new(Cause::NoFeed, "further tokens are in use"));
        }
        self.apply(bytes, wanted, &response).await?;
        self.repetitions = 0;
        let reached = if response.is_confirmed { Reached::Leader } else { Reached::Server };
        self.heard(server, response);
        Ok(reached)
    }

    /// If a server of an older version may have refused the names of services: drops them, and has the request repeated.
    async fn without_names(&self, failure: Failure, wanted: &[Interest]) -> Failure {
        let mut cache = self.shared.cache.lock().await;
        let all = cache.replica.interests().iter().chain(wanted);
        let names: Vec<_> =
            all.filter(|it| matches!(it, Interest::ServiceNames(_))).cloned().collect();
        if names.is_empty() || failure != Failure::too_new() {
            return failure;
        }
        cache.lacks_names = true;
        cache.release(&names);
        Failure::new(Cause::NoFeed, "the server does not send the names of services")
    }

    /// Takes over the cluster and the time of a response, unless it is from another cluster than the expected one:
    /// servers of older versions do not state that when they are connected.
    fn accept(&self, server: &Target, response: &Response) -> Result<(), Failure> {
        let cluster = super::cluster_id(&response.cluster);
        if server.cluster.is_some() && server.cluster != cluster {
            return Err(Failure::new(
                Cause::Unavailable,
                "the address now belongs to a server of another cluster",
            ));
        }
        if let Some(id) = cluster.filter(|_| self.shared.site.is_none()) {
            self.shared.set_cluster(id, "it was recovered from the former one");
        }
        if let Some((day, log)) = response.clock_ms.zip(response.log_clock_ms) {
            self.shared.published.clock.follow_server([day, log].map(Timestamp));
        }
        Ok(())
    }

    /// The next request, and the interests whose rows it requests.
    async fn request(&mut self, is_first: bool, round: &Round) -> (Follow, Vec<Interest>) {
        let shared = Arc::clone(&self.shared);
        let mut cache = shared.cache.lock().await;
        // While the servers are away, nothing is forgotten.
        let is_due =
            Instant::now() >= self.sweep_at && self.shared.link.contact.borrow().leader.is_some();
        if !is_first && (is_due || cache.is_full()) {
            self.sweep_at = Instant::now() + self.idle_time;
            self.released.extend(cache.sweep());
        }
        let released = cache.shrink();
        released.iter().take(1).for_each(|largest| self.warn_of_room(largest));
        self.released.extend(released);
        shared.metrics.bytes.store(cache.replica.bytes(), Relaxed);
        let wanted = shared.wanted(&mut cache, round);
        let (added, released) =
            (std::mem::take(&mut cache.added), std::mem::take(&mut self.released));
        let is_quiet = added.is_empty() && released.is_empty() && wanted.is_empty();
        let has_transfer =
            self.fetched.is_some() || self.transfers.is_empty() && shared.large.next().is_some();
        let mut request = Follow {
            released: encode_interests(released.iter().filter(|_| !is_first)),
            max_bytes: Some(LARGE_BYTES),
            at_least: round.at_least.0,
            confirms: round.confirm.is_some(),
            needs_quorum: round.confirm == Some(Consistency::Consistent),
            waits: is_quiet && !is_first && !round.is_requested() && !has_transfer,
            ..self.feed.request((&cache.replica, &cache.cluster), is_first, &wanted)
        };
        if !is_first {
            request.added = encode_interests(&added);
        }
        shared.link.tokens.add_to(&mut request);
        shared.add_queries(&mut request, cache.replica.interests(), &wanted);
        (request, wanted)
    }

    async fn apply(
        &self,
        bytes: Vec<u8>,
        wanted: Vec<Interest>,
        response: &Response,
    ) -> Result<(), Failure> {
        let (shared, cluster) = (Arc::clone(&self.shared), response.cluster.clone());
        exchange::apply(bytes, move |changes| async move {
            shared.metrics.rows.inc_by(changes.rows() as u64);
            let mut cache = shared.cache.lock().await;
            if !cache.replica.accepts(&changes) {
                cache.start_again();
                return Err(Failure::new(Cause::NoFeed, "the server must send all rows"));
            }
            cache.cluster = cluster;
            let is_new_history = changes.is_whole();
            cache.apply(changes, &wanted);
            if is_new_history {
                shared.histories.send_modify(|count| *count += 1);
            }
            if !wanted.is_empty() {
                shared.fetched.notify_one();
            }
            Ok(())
        })
        .await
    }

    /// Publishes what a response says about the cluster.
    fn heard(&mut self, server: &Target, response: Response) {
        let now = Instant::now();
        (self.warn_at, self.spreads) = (now, 1);
        self.shared.large.expire();
        self.patience.heard(response.leader.is_some(), now);
        if response.leader.is_some() {
            self.failed.clear();
        }
        self.shared.link.contact.send_if_modified(|contact| {
            let is_new = contact.server.as_ref() != Some(server);
            if is_new {
                info!(datacenter = self.shared.site, peer = server.address, "following a server");
                self.shared.metrics.servers.inc();
                contact.server = Some(server.clone());
            }
            let has_changed =
                is_new || contact.leader != response.leader || contact.pool != response.pool;
            let clock = response
                .clock_ms
                .map_or(0, |there| there.abs_diff(millis(std::time::SystemTime::now())));
            (contact.pool, contact.clocks_apart) = (response.pool, Duration::from_millis(clock));
            (contact.leader, contact.servers) = (response.leader, response.servers);
            (contact.age, contact.heard) = (Some(Duration::from_millis(response.age_ms)), now);
            has_changed
        });
    }
}

impl Shared {
    /// The interests whose rows a round must request. Large ones get a transfer of their own.
    fn wanted(&self, cache: &mut Cache, round: &Round) -> Vec<Interest> {
        let all = cache.missing().chain(&round.wanted);
        let mut wanted: Vec<Interest> = all.map(|it| cache.available(it.clone())).collect();
        wanted.sort();
        wanted.dedup();
        wanted.retain(|interest| {
            if cache.show(interest) {
                return false;
            }
            if cache.is_pinned(interest) {
                self.large.want(interest);
            }
            self.large.size(interest).is_none()
        });
        wanted
    }
}
