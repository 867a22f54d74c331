//! Sends each client agent the changes of the rows that it holds.
//!
//! An agent has one request at a time, with its position. The server responds when a row of its interests has changed,
//! or after [`HEARTBEAT`]. A feed only saves the agent from sending all its interests each time: a server that does not
//! have it says so.

use super::wire::{Cause, Failure, Follow, Response, Server, decode_interests, millis};
use bytes::Bytes;
use catalog::{Changes, Interest, Interests, Position, View, format};
use consensus::Consensus;
use model::{Index, Tenant};
use seams::{Consistency, Reader, Subscription};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// After this time without a change, an agent gets the present position.
pub(crate) const HEARTBEAT: Duration = Duration::from_secs(2);

/// How long a request waits for the leader's confirmation or for an index, or three round trips. The agent's other
/// requests wait meanwhile.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(1);

/// A feed is forgotten when it was not used for this long, or for up to twice as long.
const IDLE_LIMIT: Duration = Duration::from_secs(10);

/// The most agents of one server. Further ones are sent to the other servers.
const MOST_AGENTS: usize = 8192;

/// The most interests of one agent: twice as many as it keeps.
const MOST_INTERESTS: usize = 4 * crate::client::MOST_SHOWN;

/// The most bytes of changes in one response.
const PAGE_BYTES: usize = 4 << 20;

/// How many agents get the rows of new interests at a time: by their keys, and from whole tables. The latter keep their
/// permits until they have all pages.
const FETCHES: usize = 2;
const TABLE_FETCHES: usize = 4;

/// The feeds of a server.
pub(crate) struct Feeds {
    reader: Arc<dyn Reader>,
    consensus: Consensus,
    feeds: Mutex<HashMap<u64, Arc<tokio::sync::Mutex<Feed>>>>,
    fetches: Arc<Semaphore>,
    table_fetches: Arc<Semaphore>,
}

/// What a server remembers of an agent.
struct Feed {
    /// That of the last request.
    sequence: u64,
    interests: Interests,
    subscription: Subscription,
    /// The view of the last changes, if the agent holds coordinates.
    sent: Option<Arc<View>>,
    /// The changes that the agent has yet to request.
    unsent: Bytes,
    permit: Option<OwnedSemaphorePermit>,
    is_used: bool,
}

impl Feeds {
    pub fn new(reader: Arc<dyn Reader>, consensus: Consensus) -> Feeds {
        let [fetches, table_fetches] =
            [FETCHES, TABLE_FETCHES].map(|n| Arc::new(Semaphore::new(n)));
        Feeds { reader, consensus, feeds: Mutex::default(), fetches, table_fetches }
    }

    /// The number of agents that follow this server.
    pub fn agents(&self) -> usize {
        self.lock().len()
    }

    /// Forgets the feeds of agents that have gone, for ever.
    pub async fn forget_idle(self: Arc<Self>) {
        loop {
            sleep(IDLE_LIMIT).await;
            self.lock().retain(|_, feed| match feed.try_lock() {
                Ok(mut feed) => std::mem::take(&mut feed.is_used),
                Err(_in_use) => true,
            });
        }
    }

    /// Responds with the changes since the agent's position.
    pub async fn follow(&self, request: Follow) -> Result<Response, Failure> {
        let cluster = self.consensus.status().cluster_id.filter(|_| self.reader.is_complete());
        let cluster = cluster.ok_or_else(|| unavailable("the server has no cluster yet"))?;
        let cluster = Bytes::copy_from_slice(&cluster.to_be_bytes());
        let feed = self.feed(request.agent, request.is_first)?;
        let mut feed = feed.lock().await;
        feed.update(&request, &*self.reader)?;
        let from =
            if request.cluster == cluster { request.position() } else { Position::default() };
        let is_confirmed = self.catch_up(&request, from).await?;
        let wanted = decode_interests(&request.wanted)?;
        let changes = match wanted.is_empty() {
            true => self.next_changes(&mut feed, from, request.waits).await,
            false => None,
        };
        feed.unsent = match changes {
            Some(changes) => format::encode_changes(&changes).into(),
            None => self.fetch(&mut feed, from, wanted).await?,
        };
        Ok(Response { is_confirmed, cluster, ..self.with_state(feed.page()) })
    }

    /// Responds with the next part of the last changes.
    pub async fn next_page(&self, agent: u64) -> Result<Response, Failure> {
        let feed = self.feed(agent, false)?;
        let mut feed = feed.lock().await;
        if feed.unsent.is_empty() { Err(no_feed()) } else { Ok(feed.page()) }
    }

    fn feed(&self, agent: u64, may_add: bool) -> Result<Arc<tokio::sync::Mutex<Feed>>, Failure> {
        let mut feeds = self.lock();
        if let Some(feed) = feeds.get(&agent) {
            return Ok(Arc::clone(feed));
        }
        if !may_add {
            return Err(no_feed());
        }
        if feeds.len() >= MOST_AGENTS {
            return Err(unavailable(format!("the server has {MOST_AGENTS} agents; add a server")));
        }
        let feed = Feed::new(&*self.reader);
        Ok(Arc::clone(feeds.entry(agent).or_insert(Arc::new(feed.into()))))
    }

    /// Waits until this server has what the agent has seen. Returns whether the leader has confirmed its view.
    async fn catch_up(&self, request: &Follow, from: Position) -> Result<bool, Failure> {
        let (reader, limit) = (&*self.reader, CATCH_UP_LIMIT.max(self.consensus.heartbeat() * 3));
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

    /// The changes since a position; `None` if the history does not have them.
    async fn next_changes(
        &self,
        feed: &mut Feed,
        mut from: Position,
        waits: bool,
    ) -> Option<Changes> {
        let deadline = Instant::now() + HEARTBEAT;
        let mut leadership = self.consensus.leadership();
        leadership.mark_unchanged();
        let mut waits = waits;
        loop {
            let near = self.reader.subscribe(&self.reader.view().near_watches(&feed.interests));
            let view = Some(self.reader.view()).filter(|view| view.continues(from))?;
            let changes = view.changes(from, feed.sent.as_deref(), &feed.interests, &[]);
            feed.remember(view);
            if !waits || !changes.is_empty() {
                return Some(changes);
            }
            from = changes.position();
            tokio::select! {
                () = feed.subscription.changed() => {}
                () = near.changed() => {}
                _ = leadership.changed() => waits = false,
                () = sleep_until(deadline) => waits = false,
            }
        }
    }

    /// Collects and encodes all rows of interests, on a thread that may block.
    async fn fetch(
        &self,
        feed: &mut Feed,
        from: Position,
        wanted: Vec<Interest>,
    ) -> Result<Bytes, Failure> {
        let held = feed.interests.clone();
        let continues = self.reader.view().continues(from);
        let repeated = held.iter().filter(|_| !continues);
        let reads_tables = !repeated.chain(&wanted).all(Interest::has_one_key);
        let permits = if reads_tables { &self.table_fetches } else { &self.fetches };
        let permit = Arc::clone(permits).acquire_owned().await.ok();
        feed.add(&wanted);
        let view: Arc<View> = self.reader.view();
        let sent = feed.sent.take();
        feed.remember(Arc::clone(&view));
        let encode = move || {
            (format::encode_changes(&view.changes(from, sent.as_deref(), &held, &wanted)), permit)
        };
        let encoded = tokio::task::spawn_blocking(encode).await;
        let (bytes, permit) = encoded.map_err(|error| unavailable(error.to_string()))?;
        feed.permit = permit.filter(|_| reads_tables);
        Ok(bytes.into())
    }

    /// Adds what this server knows of the leader and the other servers.
    fn with_state(&self, response: Response) -> Response {
        let (status, leadership) = (self.consensus.status(), self.reader.leadership());
        let server = |has_vote| {
            move |one: &consensus::Server| Server {
                address: one.address.clone(),
                has_vote,
                ..Server::default()
            }
        };
        let voters = status.voters.iter().map(server(true));
        Response {
            servers: voters.chain(status.learners.iter().map(server(false))).collect(),
            age_ms: millis(leadership.last_contact),
            leader: leadership.leader,
            ..response
        }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<u64, Arc<tokio::sync::Mutex<Feed>>>> {
        self.feeds.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Feed {
    fn new(reader: &dyn Reader) -> Feed {
        // Every agent holds the objects of access control.
        let subscription = reader.subscribe(&[catalog::Watch::Acl(Tenant::DEFAULT)]);
        let (interests, sent, unsent) = Default::default();
        Feed { sequence: 0, interests, subscription, sent, unsent, permit: None, is_used: true }
    }

    /// Takes over the changes of the agent's interests.
    fn update(&mut self, request: &Follow, reader: &dyn Reader) -> Result<(), Failure> {
        // A feed that was just made has the sequence 0, and requests begin with 1.
        if request.sequence <= self.sequence || self.sequence == 0 && !request.is_first {
            return Err(no_feed());
        }
        let (added, released) =
            (decode_interests(&request.added)?, decode_interests(&request.released)?);
        let mut kept = if request.is_first { Interests::default() } else { self.interests.clone() };
        if kept.len() + added.len() + request.wanted.len() > MOST_INTERESTS + released.len() {
            return Err(unavailable(format!("the agent has more than {MOST_INTERESTS} interests")));
        }
        if request.is_first || !released.is_empty() {
            released.iter().for_each(|interest| kept.remove(interest));
            *self = Feed::new(reader);
            self.add(kept.iter());
        }
        self.add(&added);
        (self.sequence, self.is_used) = (request.sequence, true);
        (self.unsent, self.permit) = (Bytes::new(), None);
        Ok(())
    }

    fn add<'i>(&mut self, interests: impl IntoIterator<Item = &'i Interest>) {
        for interest in interests {
            if self.interests.insert(interest.clone()) {
                self.subscription.extend(&interest.watches());
            }
        }
    }

    fn remember(&mut self, view: Arc<View>) {
        self.sent = self.interests.cover(&Interest::Coordinates(Tenant::DEFAULT)).then_some(view);
    }

    fn page(&mut self) -> Response {
        let bytes = self.unsent.split_to(self.unsent.len().min(PAGE_BYTES));
        let has_more = !self.unsent.is_empty();
        if !has_more {
            (self.unsent, self.permit) = (Bytes::new(), None);
        }
        self.is_used = true;
        Response { bytes, has_more, ..Response::default() }
    }
}

fn unavailable(text: impl Into<String>) -> Failure {
    Failure::new(Cause::Unavailable, text)
}

fn no_feed() -> Failure {
    Failure::new(Cause::NoFeed, "the server does not have this agent's interests")
}
