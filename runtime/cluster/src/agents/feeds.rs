//! Sends each client agent the changes of the rows that it holds.
//!
//! An agent has one request at a time, with its position. The server responds when a row of its interests has changed,
//! or after [`HEARTBEAT`].

mod fetch;

use super::dispatch::Dispatcher;
use super::encoded::{Encoded, Parts};
use super::feed::{Feed, no_feed};
use super::log_state::LogState;
use super::pace::Pace;
use super::sender::Sender;
use super::turns::Turns;
use crate::protocol::agents::{
    Cause, Failure, Follow, HEARTBEAT, Relayed, Response, Server, decode_interests,
    encode_interests, millis,
};
use crate::protocol::conditions::follower_key;
use bytes::Bytes;
use catalog::{Interests, Position};
use fetch::{Delivery, Serving};
use model::Index;
use rutter_core::{Consistency, Reader, TokenInUse};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// How long a request waits for the leader's confirmation or for an index, or three round trips. The agent's other
/// requests wait meanwhile.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(1);

/// The heartbeat of older agents, and of those with rows whose changes do not wake them.
const SHORT_HEARTBEAT: Duration = Duration::from_secs(2);

/// Heartbeats end early at a multiple of this time, so that the server wakes once for many agents.
const HEARTBEAT_GRID_MS: u64 = 500;

/// A feed is forgotten when it was not used for this long, or for up to twice as long. A page may take longer to arrive.
const IDLE_LIMIT: Duration = Duration::from_secs(10);
const PAGE_LIMIT: Duration = Duration::from_secs(40);

/// Reading the servers of the log costs as much as a small change, so responses that no client waits for share it.
const SERVERS_AGE: Duration = Duration::from_millis(100);

/// The most agents of one server, which is the most members of a datacenter.
const MAX_AGENTS: usize = 100_000;

/// How many agents get all rows of interests at a time: small ones, and large ones. The latter keep their permits until
/// they have all pages.
pub(super) const FETCHES: usize = 2;
const LARGE_FETCHES: usize = 4;

/// The feeds of a server.
pub(crate) struct Feeds {
    reader: Arc<dyn Reader>,
    log: Box<dyn LogState>,
    dispatcher: Arc<Dispatcher>,
    encoded: Encoded,
    pace: Pace,
    /// The servers of the log, and when they were read.
    servers: Mutex<Option<(Instant, Vec<Server>)>>,
    started: Instant,
    feeds: Mutex<HashMap<u64, Arc<tokio::sync::Mutex<Feed>>>>,
    /// The same agents for operators, because a feed is locked while it waits.
    subscribers: Mutex<HashMap<u64, Subscriber>>,
    pub(super) fetches: Turns,
    large_fetches: Arc<Semaphore>,
}

impl Feeds {
    pub fn new(reader: Arc<dyn Reader>, log: impl LogState + 'static) -> Feeds {
        Feeds {
            dispatcher: Dispatcher::new(Arc::clone(&reader)),
            reader,
            log: Box::new(log),
            encoded: Encoded::default(),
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
        self.subscribers.lock().unwrap_or_else(PoisonError::into_inner)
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
        let key = |sender: &Sender| match sender.name.as_str() {
            "" => follower_key(&sender.peer.address.to_string()),
            name => follower_key(name),
        };

        senders.filter(|sender| !sender.is_relayed && !sender.is_server).map(key).collect()
    }

    /// For ever: wakes the agents that changes concern.
    pub async fn dispatch(self: Arc<Self>) {
        self.dispatcher.run(self.log.leadership()).await;
    }

    /// For ever: forgets the feeds of agents that have gone.
    pub async fn forget_idle(self: Arc<Self>) {
        loop {
            sleep(IDLE_LIMIT).await;
            self.encoded.age();
            let is_idle = |feed: &Feed| {
                feed.used.elapsed() > if feed.has_unsent() { PAGE_LIMIT } else { IDLE_LIMIT }
            };
            let idle: Vec<_> = self
                .lock()
                .extract_if(|_, feed| feed.try_lock().is_ok_and(|it| is_idle(&it)))
                .collect();
            for (agent, feed) in idle {
                self.subscribers().remove(&agent);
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
    ) -> Result<Response, Failure> {
        // A client waits for the others.
        if request.is_first && !request.confirms && request.at_least == 0 {
            let turn = self.pace.turn(Instant::now());
            let turn = turn.ok_or_else(|| unavailable("too many agents wait for this server"))?;
            if turn > Instant::now() {
                sleep_until(turn).await;
            }
        }
        let feed = self.feed(request.agent, request.is_first.then_some(sender))?;
        let mut feed = feed.lock().await;
        if request.is_first {
            let cluster = match self.log.cluster_id() {
                Some(cluster) if self.reader.is_complete() => cluster,
                _ => return Err(unavailable("the server has no cluster yet")),
            };
            feed.cluster = Bytes::copy_from_slice(&cluster.to_be_bytes());
        }
        let cluster = feed.cluster.clone();
        let from =
            if request.cluster == cluster { request.position() } else { Position::default() };
        feed.update(&request, from, sender)?;
        feed.presented.update(&request, failovers)?;
        let is_confirmed = self.catch_up(&request, from).await?;

        let serving = Serving { feed: &mut feed, sender, request: &request, from };
        let delivery = self.deliver(serving).await?;
        feed.unsent = delivery.changes;

        if request.is_first
            || request.configured.is_some()
            || ![&request.wanted, &request.added, &request.released].iter().all(|it| it.is_empty())
        {
            let interests = feed.interests.clone();
            let tokens = Arc::clone(&feed.presented.configured);
            self.subscribers().insert(
                request.agent,
                Subscriber { sender: sender.clone(), interests, tokens, noted: Instant::now() },
            );
        }
        let is_led_alike = !feed.leadership.borrow_and_update().has_changed();
        Ok(Response {
            is_confirmed,
            cluster,
            large: encode_interests(&delivery.too_large),
            deferred: encode_interests(&delivery.deferred),
            ..self.with_state(feed.page(), request.waits && is_led_alike)
        })
    }

    /// Responds with the next part of the last changes.
    pub async fn next_page(&self, agent: u64) -> Result<Response, Failure> {
        let feed = self.feed(agent, None)?;
        let mut feed = feed.lock().await;
        if feed.has_unsent() { Ok(feed.page()) } else { Err(no_feed()) }
    }

    /// The feed of an agent. Only for the sender of a first request is one made.
    fn feed(
        &self,
        agent: u64,
        first: Option<&Sender>,
    ) -> Result<Arc<tokio::sync::Mutex<Feed>>, Failure> {
        let mut feeds = self.lock();
        if let Some(feed) = feeds.get(&agent) {
            return Ok(Arc::clone(feed));
        }
        let sender = first.ok_or_else(no_feed)?;
        if feeds.len() >= MAX_AGENTS {
            return Err(unavailable(format!("the server has {MAX_AGENTS} agents; add a server")));
        }
        let feed = Feed::new(self.dispatcher.subscribe(), &sender.name, self.log.leadership());
        Ok(Arc::clone(feeds.entry(agent).or_insert(Arc::new(feed.into()))))
    }

    /// Waits until this server has what the agent has seen. Returns whether the leader has confirmed its view.
    async fn catch_up(&self, request: &Follow, from: Position) -> Result<bool, Failure> {
        let reader = &*self.reader;
        let limit = CATCH_UP_LIMIT.max(self.log.heartbeat() * 3);

        let seen = from.index.max(Index(request.at_least));
        let is_behind = || reader.view().index() < seen;
        if is_behind() {
            let _still_behind = timeout(limit, reader.reached(seen)).await;
        }
        let consistency = match request.needs_quorum {
            true => Consistency::Consistent,
            false => Consistency::Default,
        };
        // If even the leader's index is lower, the agent has seen another history, and gets all rows again.
        let is_confirmed = (request.confirms || is_behind())
            && reader.contact().0
            && matches!(timeout(limit, reader.current(consistency)).await, Ok(Ok(_)));
        match is_confirmed || reader.view().index() >= from.index {
            true => Ok(is_confirmed),
            false => Err(unavailable("the server is behind this agent and has no leader")),
        }
    }

    async fn deliver(&self, mut serving: Serving<'_>) -> Result<Delivery, Failure> {
        let wanted = decode_interests(&serving.request.wanted)?;
        if wanted.is_empty()
            && let Some(changes) = self.next_changes(&mut serving).await?
        {
            return Ok(Delivery { changes, ..Delivery::default() });
        }

        // Boxed, because each of thousands of waiting requests would otherwise have room for it.
        Box::pin(self.fetch(serving, wanted)).await
    }

    /// The changes since a position; `None` if more than the history must be read for them.
    async fn next_changes(&self, serving: &mut Serving<'_>) -> Result<Option<Parts>, Failure> {
        let is_short = serving.request.max_bytes.is_none() || serving.feed.subscription.is_lazy();
        let deadline = self.on_grid(if is_short { SHORT_HEARTBEAT } else { HEARTBEAT });

        loop {
            let is_led_alike = matches!(serving.feed.leadership.has_changed(), Ok(false));
            let waits = serving.request.waits && is_led_alike && Instant::now() < deadline;

            let step = serving.step()?;
            if !waits || !step.is_empty() {
                if !step.continues() {
                    return Ok(None);
                }
                let changes = step.changes(&serving.feed.interests, &[]);
                if !waits || !changes.is_empty() {
                    serving.feed.send(&step);
                    return Ok(Some(self.encoded.encode(changes)));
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

    /// The last multiple of the grid before this time has passed.
    fn on_grid(&self, time: Duration) -> Instant {
        let end = millis(self.started.elapsed() + time);
        self.started + Duration::from_millis(end - end % HEARTBEAT_GRID_MS)
    }

    /// Adds what this server knows of the leader and the other servers.
    fn with_state(&self, response: Response, may_be_old: bool) -> Response {
        let mut known = self.servers.lock().unwrap_or_else(PoisonError::into_inner);
        known.take_if(|(at, _)| !may_be_old || at.elapsed() > SERVERS_AGE);
        let servers = known.get_or_insert_with(|| (Instant::now(), self.log.servers())).1.clone();
        drop(known);
        let leadership = self.reader.leadership();
        Response {
            servers,
            age_ms: millis(leadership.last_contact),
            leader: leadership.leader,
            ..response
        }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<u64, Arc<tokio::sync::Mutex<Feed>>>> {
        self.feeds.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn unavailable(text: impl Into<String>) -> Failure {
    Failure::new(Cause::Unavailable, text)
}

/// An agent that follows this server.
#[derive(Clone)]
pub(super) struct Subscriber {
    pub sender: Sender,
    pub interests: Interests,
    /// Those of its configuration and its registrations.
    pub tokens: Arc<Vec<TokenInUse>>,
    pub noted: Instant,
}
