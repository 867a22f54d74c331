//! Keeps an agent's rows up to date: one request to a server after the other.
//!
//! A request waits at the server until a row changes. It is cancelled when a reader needs new rows or a confirmation,
//! or a writer its own write; the next request then has what all of them need. After a failure, the next server is tried
//! at once, and all of them again after a pause.

use super::link::{Reached, Round};
use super::{Shared, servers};
use crate::protocol::agents::HEARTBEAT;
use crate::protocol::agents::{Cause, Failure, Follow, Operation, Response, encode_interests};
use crate::protocol::federation::millis;
use algorithms::backoff::jittered;
use catalog::{Interest, Interests, format};
use gossip::Member;
use model::Timestamp;
use net::peers::Target;
use rutter_core::{Consistency, Following};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::{debug, info, warn};
use uuid::Uuid;

/// How long a server may take for changes, and for all rows of interests. A server that does not even answer the
/// connection's pings is given up after 1.5 s.
const CHANGES_LIMIT: Duration = HEARTBEAT.saturating_add(Duration::from_secs(4));
const FETCH_LIMIT: Duration = Duration::from_secs(30);

/// The most bytes of one list of changes, and so of the rows that are fetched at once.
const MAX_BYTES: usize = 2 << 30;

/// Larger lists of changes are applied on a thread that may block.
const LARGE_BYTES: usize = 64 << 10;

/// The longest pause after all servers have failed; half of it is random, so that agents do not return together.
const PAUSE: Duration = Duration::from_secs(1);

/// How long an agent stays with a server that has no leader, if there are others.
const LEADERLESS_LIMIT: Duration = Duration::from_secs(1);

/// About how often an agent chooses its server again, so that one that has restarted gets its share.
const REBALANCE: Duration = Duration::from_secs(600);

/// How often an agent without a server says so.
const WARNING_PERIOD: Duration = Duration::from_secs(60);

/// How often the first request is repeated because clients have come with further tokens of the last run.
const MAX_REPETITIONS: u32 = 3;

/// The task that follows a server.
pub(super) struct Replicator {
    shared: Arc<Shared>,
    members: watch::Receiver<Arc<Vec<Member>>>,
    /// This process, for the server's feed.
    agent: u64,
    sequence: u64,
    /// How often the first request was repeated since the last response that was applied.
    repetitions: u32,
    /// The server that has this agent's interests, and when to choose again.
    server: Option<(Target, Instant)>,
    /// The servers that have failed since the last pause or the last response with a leader.
    failed: Vec<Target>,
    /// Interests that the server has, and the agent no longer.
    released: Vec<Interest>,
    idle_time: Duration,
    sweep_at: Instant,
    /// When the last response had a leader.
    led_at: Instant,
    warn_at: Instant,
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
            agent: random(),
            sequence: 0,
            repetitions: 0,
            server: None,
            failed: Vec::new(),
            released: Vec::new(),
            idle_time,
            sweep_at: now + idle_time,
            led_at: now,
            // Joining takes a moment.
            warn_at: now + Duration::from_secs(5),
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
        let mut needed_until = Instant::now();
        loop {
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
                self.pause().await;
            }
        }
    }

    async fn holds_nothing(&self) -> bool {
        let cache = self.shared.cache.lock().await;
        cache.replica.interests().iter().chain(cache.missing()).next().is_none()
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
        while let Some((server, is_first)) = self.next_server().await {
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
                    self.lose_server();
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
    async fn next_server(&mut self) -> Option<(Target, bool)> {
        if let Some((server, until)) = &self.server {
            let is_leaderless = self.shared.link.contact.borrow().leader.is_none()
                && self.led_at.elapsed() > LEADERLESS_LIMIT;
            if !is_leaderless && Instant::now() < *until {
                return Some((server.clone(), false));
            }
            self.failed.extend(is_leaderless.then(|| server.clone()));
        }
        let members = Arc::clone(&self.members.borrow_and_update());
        let chosen = servers::choose(&members, self.shared.cluster(), &self.failed, random());
        let present = self.server.take().map(|(server, _)| server);
        if chosen.is_none() && present.is_some() {
            self.failed.clear();
        }
        let server = chosen.or(present.clone())?;
        self.led_at = Instant::now();
        self.server = Some((server.clone(), Instant::now() + jittered(REBALANCE)));
        let is_new = present.as_ref() != Some(&server);
        Some((server, is_new))
    }

    fn lose_server(&self) {
        self.shared.link.contact.send_if_modified(|contact| {
            contact.leader = None;
            contact.server.take().is_some()
        });
    }

    /// Waits before the servers are tried again, unless there is a reason to do it now.
    async fn pause(&mut self) {
        tokio::select! {
            () = sleep(jittered(PAUSE)) => {}
            () = self.shared.link.woken() => {}
            Ok(()) = self.members.changed() => {}
        }
    }

    async fn exchange(
        &mut self,
        server: &Target,
        is_first: bool,
        round: &Round,
    ) -> Result<Reached, Failure> {
        let (request, wanted) = self.request(is_first, round).await;
        let link = &self.shared.link;
        let limit = if is_first || !wanted.is_empty() { FETCH_LIMIT } else { CHANGES_LIMIT };
        let waits = request.waits;
        let mut response = tokio::select! {
            biased;
            response = link.send(server, Operation::Follow(request).own(), limit) => response?,
            // Such a request changes nothing at the server, and nobody waits for it.
            () = link.woken(), if waits => return Ok(Reached::Server),
        };
        self.accept(server, &response)?;
        let mut bytes = Vec::from(std::mem::take(&mut response.bytes));
        let mut has_more = response.has_more;
        while has_more && bytes.len() < MAX_BYTES {
            let page =
                link.send(server, Operation::NextPage(self.agent).own(), FETCH_LIMIT).await?;
            bytes.extend_from_slice(&page.bytes);
            has_more = page.has_more;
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
        let mut cache = self.shared.cache.lock().await;
        // While the servers are away, nothing is forgotten.
        let is_due =
            Instant::now() >= self.sweep_at && self.shared.link.contact.borrow().leader.is_some();
        if !is_first && (is_due || cache.is_full()) {
            self.sweep_at = Instant::now() + self.idle_time;
            self.released.extend(cache.sweep());
        }
        let mut wanted: Vec<Interest> = cache.missing().chain(&round.wanted).cloned().collect();
        wanted.retain(|interest| !cache.show(interest));
        let (added, released) =
            (std::mem::take(&mut cache.added), std::mem::take(&mut self.released));
        let is_quiet = added.is_empty() && released.is_empty() && wanted.is_empty();
        let position = cache.replica.position();
        self.sequence += 1;
        let mut request = Follow {
            agent: self.agent,
            sequence: self.sequence,
            is_first,
            cluster: cache.cluster.clone(),
            index: position.index.0,
            changed: position.changed.0,
            changed_at: position.changed_at.0,
            added: match is_first {
                true => encode_interests(cache.replica.interests().iter()),
                false => encode_interests(&added),
            },
            released: encode_interests(released.iter().filter(|_| !is_first)),
            wanted: encode_interests(&wanted),
            at_least: round.at_least.0,
            confirms: round.confirm.is_some(),
            needs_quorum: round.confirm == Some(Consistency::Consistent),
            waits: is_quiet && !is_first && !round.is_requested(),
            visibility: cache.replica.visibility(),
            ..Follow::default()
        };
        self.shared.link.tokens.add_to(&mut request);
        if self.shared.site.is_some() {
            let new = Interests::from_iter(wanted.iter().cloned());
            request.queries = cache
                .replica
                .interests()
                .queries()
                .chain(new.queries())
                .map(str::to_owned)
                .collect();
        }
        (request, wanted)
    }

    async fn apply(
        &self,
        bytes: Vec<u8>,
        wanted: Vec<Interest>,
        response: &Response,
    ) -> Result<(), Failure> {
        let (shared, cluster) = (Arc::clone(&self.shared), response.cluster.clone());
        let is_large = bytes.len() > LARGE_BYTES;
        let apply = async move {
            let changes = format::decode_changes(&bytes)
                .map_err(|error| Failure::new(Cause::Unsupported, error.to_string()))?;
            drop(bytes);
            shared.metrics.rows.inc_by(changes.rows() as u64);
            let mut cache = shared.cache.lock().await;
            if !cache.replica.accepts(&changes) {
                cache.start_again();
                return Err(Failure::new(Cause::NoFeed, "the server must send all rows"));
            }
            cache.cluster = cluster;
            cache.apply(changes, &wanted);
            if !wanted.is_empty() {
                shared.fetched.notify_one();
            }
            Ok(())
        };
        if is_large {
            let runtime = tokio::runtime::Handle::current();
            let applied = tokio::task::spawn_blocking(move || runtime.block_on(apply)).await;
            applied.unwrap_or_else(|error| Err(Failure::new(Cause::Unsupported, error.to_string())))
        } else {
            apply.await
        }
    }

    /// Publishes what a response says about the cluster.
    fn heard(&mut self, server: &Target, response: Response) {
        let now = Instant::now();
        self.warn_at = now;
        if response.leader.is_some() {
            self.led_at = now;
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
