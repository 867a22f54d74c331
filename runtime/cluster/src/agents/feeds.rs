//! Sends each client agent the changes of the rows that it holds.
//!
//! An agent has one request at a time, with its position. The server responds when a row of its interests has changed,
//! or after [`HEARTBEAT`].
//!
//! An *interest* is a set of rows that the agent keeps a copy of, and a *feed* is what this server remembers of one
//! agent.

pub(super) mod bare;
mod fetch;
mod frames;

use super::dispatch::Dispatcher;
use super::encoded::EncodedChanges;
use super::feed::{Feed, no_feed};
use super::log_state::LogState;
use super::pace::Pace;
use super::sender::Sender;
use super::turns::Turns;
use crate::protocol::agents::{
    Cause, Follow, HEARTBEAT, Relayed, Response, RpcFailure, Server, decode_interests,
    encode_interests, millis,
};
use crate::protocol::findings::follower_key;
use algorithms::sync::lock;
use bytes::Bytes;
use catalog::Position;
use fetch::{Delivery, Serving};
use frames::Frames;
use model::Index;
use rutter_core::{CatalogReader, Consistency, TokenInUse};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::debug;

/// How long a request waits for the leader's confirmation or for an index, unless three Raft heartbeats take longer.
/// The limit is short, because the agent's other requests wait meanwhile.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(1);

/// The heartbeat of agents with rows whose changes do not wake them.
const SHORT_HEARTBEAT: Duration = Duration::from_secs(2);

/// Heartbeats end early at a multiple of this time, so that the server wakes once for many agents.
const HEARTBEAT_GRID_MS: u64 = 500;

/// A feed is forgotten when it was not used for this long, or for up to twice as long.
const IDLE_LIMIT: Duration = Duration::from_secs(10);

/// Replaces [`IDLE_LIMIT`] while pages are left, because a page may take long to arrive.
const PAGE_LIMIT: Duration = Duration::from_secs(40);

/// How long the list of servers is cached. Reading it costs as much as sending a small change, so responses that no
/// client waits for share one copy.
const SERVERS_AGE: Duration = Duration::from_millis(100);

/// The most agents of one server, which is the most members of a datacenter.
const MAX_AGENTS: usize = 100_000;

/// For how many agents at a time the server collects all rows of interests.
pub(super) const FETCHES: usize = 2;

/// How many agents at a time get large interests. Each keeps its permit until it has all pages.
const LARGE_FETCHES: usize = 4;

/// The feeds of a server.
pub(crate) struct Feeds {
    reader: Arc<dyn CatalogReader>,
    log: Box<dyn LogState>,
    dispatcher: Arc<Dispatcher>,
    frames: Frames,
    pace: Pace,
    servers: Mutex<Option<CachedServers>>,
    /// The origin of the grid of heartbeats.
    started: Instant,
    /// The feeds, by the random number in the agent's requests.
    feeds: Mutex<HashMap<u64, Arc<tokio::sync::Mutex<Feed>>>>,
    /// What operators are shown about each feed. It is a copy, because the feed itself is locked while its request
    /// waits.
    subscribers: Mutex<HashMap<u64, Subscriber>>,
    pub(super) fetches: Turns,
    large_fetches: Arc<Semaphore>,
}

/// The servers of the log, which responses share for [`SERVERS_AGE`].
struct CachedServers {
    servers: Vec<Server>,
    read_at: Instant,
}

impl Feeds {
    pub fn new(reader: Arc<dyn CatalogReader>, log: impl LogState + 'static) -> Feeds {
        Feeds {
            dispatcher: Dispatcher::new(Arc::clone(&reader)),
            reader,
            log: Box::new(log),
            frames: Frames::default(),
            pace: Pace::default(),
            servers: Mutex::default(),
            started: Instant::now(),
            feeds: Mutex::default(),
            subscribers: Mutex::default(),
            fetches: Turns::new(FETCHES),
            large_fetches: Arc::new(Semaphore::new(LARGE_FETCHES)),
        }
    }

    /// The number of agents that follow this server.
    pub fn agents(&self) -> usize {
        self.lock().len()
    }

    /// The agents that follow this server, or did so until some seconds ago.
    pub(super) fn subscribers(&self) -> MutexGuard<'_, HashMap<u64, Subscriber>> {
        lock(&self.subscribers)
    }

    /// The keys of the agents of this datacenter that have a request here, or have just had one.
    pub(super) fn followers(&self) -> Vec<u64> {
        // A feed is locked while its request waits.
        let is_in_use = |feed: &tokio::sync::Mutex<Feed>| match feed.try_lock() {
            Ok(feed) => feed.used.elapsed() < HEARTBEAT || feed.has_unsent(),
            Err(_) => true,
        };
        let in_use: Vec<u64> = self
            .lock()
            .iter()
            .filter(|(_, feed)| is_in_use(feed))
            .map(|(agent, _)| *agent)
            .collect();

        let subscribers = self.subscribers();
        let senders = in_use.iter().filter_map(|agent| subscribers.get(agent)).map(|it| &it.sender);

        senders
            .filter(|sender| !sender.is_relayed && !sender.is_server)
            .map(|sender| follower_key(&sender.name))
            .collect()
    }

    /// Wakes the agents whose rows change. Never returns.
    pub async fn dispatch(self: Arc<Self>) {
        self.dispatcher.run(self.log.leadership()).await;
    }

    /// Periodically drops the feeds of agents that have gone. Never returns.
    pub async fn forget_idle(self: Arc<Self>) {
        loop {
            sleep(IDLE_LIMIT).await;
            self.frames.age();

            let is_idle = |feed: &Feed| {
                let limit = if feed.has_unsent() { PAGE_LIMIT } else { IDLE_LIMIT };
                feed.used.elapsed() > limit
            };
            let idle: Vec<_> = self
                .lock()
                .extract_if(|_, feed| feed.try_lock().is_ok_and(|it| is_idle(&it)))
                .collect();

            // Thousands of feeds can end together, so they are dropped outside the lock, with pauses.
            for (agent, feed) in idle {
                let node = self.subscribers().remove(&agent).map(|it| it.sender.name);
                debug!(node, "idle feed forgotten");
                drop(feed);
                tokio::task::consume_budget().await;
            }
        }
    }

    /// Responds with the changes since the agent's position.
    pub async fn follow(
        &self,
        sender: &Sender,
        request: Follow,
        failovers: Relayed,
    ) -> Result<Response, RpcFailure> {
        if request.is_first && !request.is_awaited() {
            self.await_admission(sender).await?;
        }

        let feed = if request.is_first {
            self.open_feed(request.agent, sender)?
        } else {
            self.feed(request.agent)?
        };
        let mut feed = feed.lock().await;
        if request.is_first {
            feed.cluster = self.cluster_id()?;
        }

        // A position in another cluster means nothing here, so such an agent gets all rows.
        let cluster = feed.cluster.clone();
        let from =
            if request.cluster == cluster { request.position() } else { Position::default() };
        feed.update(&request, from, sender)?;
        feed.presented.update(&request, failovers)?;
        let is_confirmed = self.catch_up(sender, &request, from).await?;

        let serving = Serving { feed: &mut feed, sender, request: &request, from };
        let delivery = self.deliver(serving).await?;
        feed.unsent = delivery.changes;

        if request.is_first || request.configured.is_some() {
            self.record_subscriber(request.agent, sender, &feed);
        }

        let has_same_leader = !feed.leadership.borrow_and_update().has_changed();
        Ok(Response {
            is_confirmed,
            cluster,
            large: encode_interests(&delivery.too_large),
            deferred: encode_interests(&delivery.deferred),
            ..self.with_servers(feed.page(), request.waits && has_same_leader)
        })
    }

    /// Delays a new agent if many arrive at once, as after the failure of another server.
    async fn await_admission(&self, sender: &Sender) -> Result<(), RpcFailure> {
        let Some(turn) = self.pace.turn(Instant::now()) else {
            return Err(unavailable("too many agents wait for this server"));
        };

        if turn > Instant::now() {
            debug!(node = sender.name, "feed waits behind other new agents");
            sleep_until(turn).await;
        }
        Ok(())
    }

    /// The ID of the cluster, as agents get it. Fails until this server has the whole catalog.
    fn cluster_id(&self) -> Result<Bytes, RpcFailure> {
        match self.log.cluster_id() {
            Some(id) if self.reader.is_complete() => Ok(Bytes::copy_from_slice(&id.to_be_bytes())),
            _ => Err(unavailable("the server has no cluster yet")),
        }
    }

    fn record_subscriber(&self, agent: u64, sender: &Sender, feed: &Feed) {
        debug!(node = sender.name, interests = feed.interests.len(), "feed's tokens updated");

        let subscriber = Subscriber {
            sender: sender.clone(),
            tokens: Arc::clone(&feed.presented.configured),
            noted: Instant::now(),
        };
        self.subscribers().insert(agent, subscriber);
    }

    /// Responds with the next part of the last changes.
    pub async fn next_page(&self, agent: u64) -> Result<Response, RpcFailure> {
        let feed = self.feed(agent)?;
        let mut feed = feed.lock().await;
        if feed.has_unsent() { Ok(feed.page()) } else { Err(no_feed()) }
    }

    /// The feed of an agent that has sent its first request before.
    fn feed(&self, agent: u64) -> Result<Arc<tokio::sync::Mutex<Feed>>, RpcFailure> {
        self.lock().get(&agent).cloned().ok_or_else(no_feed)
    }

    /// The feed for a first request, which is created unless it exists.
    fn open_feed(
        &self,
        agent: u64,
        sender: &Sender,
    ) -> Result<Arc<tokio::sync::Mutex<Feed>>, RpcFailure> {
        let mut feeds = self.lock();
        if let Some(feed) = feeds.get(&agent) {
            return Ok(Arc::clone(feed));
        }
        if feeds.len() >= MAX_AGENTS {
            return Err(unavailable(format!("the server has {MAX_AGENTS} agents; add a server")));
        }

        let feed = Feed::new(self.dispatcher.subscribe(), &sender.name, self.log.leadership());
        let feed = Arc::new(tokio::sync::Mutex::new(feed));
        feeds.insert(agent, Arc::clone(&feed));
        drop(feeds);

        debug!(node = sender.name, peer = %sender.peer.address, "feed opened");
        Ok(feed)
    }

    /// Waits until this server has what the agent has seen. Returns whether the leader has confirmed its view.
    async fn catch_up(
        &self,
        sender: &Sender,
        request: &Follow,
        from: Position,
    ) -> Result<bool, RpcFailure> {
        let reader = &*self.reader;
        let limit = CATCH_UP_LIMIT.max(self.log.heartbeat() * 3);

        let seen = from.index.max(Index(request.at_least));
        let is_behind = || reader.view().index() < seen;
        if is_behind() {
            debug!(node = sender.name, index = seen.0, "feed waits for this server to catch up");
            let _still_behind = timeout(limit, reader.reached(seen)).await;
        }

        // If even the leader's index is lower, the agent has seen another history, and gets all rows again.
        let needs_confirmation = request.confirms || is_behind();
        let consistency =
            if request.needs_quorum { Consistency::Consistent } else { Consistency::Default };
        let is_confirmed = needs_confirmation
            && self.knows_leader()
            && matches!(timeout(limit, reader.current(consistency)).await, Ok(Ok(_)));

        if !is_confirmed && reader.view().index() < from.index {
            return Err(unavailable("the server is behind this agent and has no leader"));
        }
        Ok(is_confirmed)
    }

    fn knows_leader(&self) -> bool {
        self.reader.contact().has_leader
    }

    /// Takes the changes from the history if that is enough, and otherwise collects whole interests.
    async fn deliver(&self, mut serving: Serving<'_>) -> Result<Delivery, RpcFailure> {
        let requested = decode_interests(&serving.request.requested)?;
        if requested.is_empty()
            && let Some(changes) = self.next_changes(&mut serving).await?
        {
            return Ok(Delivery { changes, ..Delivery::default() });
        }

        // The future is large. Without the box, each of thousands of waiting requests would reserve memory for it.
        Box::pin(self.fetch(serving, requested)).await
    }

    /// Waits for a change of the agent's rows, for another leader or for the heartbeat, if the request
    /// may wait. Returns `None` if the history does not have all that the agent lacks.
    async fn next_changes(
        &self,
        serving: &mut Serving<'_>,
    ) -> Result<Option<EncodedChanges>, RpcFailure> {
        let is_short = serving.feed.subscription.is_lazy();
        let deadline = self.on_grid(if is_short { SHORT_HEARTBEAT } else { HEARTBEAT });

        loop {
            let has_same_leader = matches!(serving.feed.leadership.has_changed(), Ok(false));
            let waits = serving.request.waits && has_same_leader && Instant::now() < deadline;

            let step = serving.step()?;
            if !waits || !step.is_empty() {
                let Some(update) = self.frames.update(&step, &serving.feed.interests) else {
                    debug!(
                        node = serving.sender.name,
                        index = serving.from.index.0,
                        "feed cannot continue from the history"
                    );
                    return Ok(None);
                };

                if !waits || !update.is_empty {
                    return Ok(Some(serving.send(&step, update)));
                }
            }

            serving.skip(step);
            tokio::select! {
                biased;
                () = serving.feed.subscription.woken() => {}
                () = sleep_until(deadline) => {}
            }
        }
    }

    /// The instant `time` from now, rounded down to the grid of heartbeats.
    fn on_grid(&self, time: Duration) -> Instant {
        let end = millis(self.started.elapsed() + time);
        self.started + Duration::from_millis(end - end % HEARTBEAT_GRID_MS)
    }

    /// Adds what this server knows of the leader and the other servers.
    fn with_servers(&self, response: Response, may_use_cache: bool) -> Response {
        let servers = {
            let mut cached = lock(&self.servers);
            cached.take_if(|cached| !may_use_cache || cached.read_at.elapsed() > SERVERS_AGE);
            let read = || CachedServers { read_at: Instant::now(), servers: self.log.servers() };
            cached.get_or_insert_with(read).servers.clone()
        };

        let leadership = self.reader.leadership();
        Response {
            servers,
            age_ms: millis(leadership.last_contact),
            leader: leadership.leader,
            ..response
        }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<u64, Arc<tokio::sync::Mutex<Feed>>>> {
        lock(&self.feeds)
    }
}

fn unavailable(text: impl Into<String>) -> RpcFailure {
    RpcFailure::new(Cause::Unavailable, text)
}

/// An agent that follows this server.
#[derive(Clone)]
pub(super) struct Subscriber {
    pub sender: Sender,
    /// The tokens of its configuration and its registrations.
    pub tokens: Arc<Vec<TokenInUse>>,
    /// When this copy was made.
    pub noted: Instant,
}
