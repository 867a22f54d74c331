//! Sends each client agent the changes of the rows that it holds.
//!
//! An agent has one request at a time, with its position. The server responds when a row of its interests has changed,
//! or after [`HEARTBEAT`]. A feed only saves the agent from sending all its interests each time: a server that does not
//! have it says so.

use super::presented::{Presented, Sent};
use super::sender::Sender;
use crate::protocol::agents::HEARTBEAT;
use crate::protocol::agents::{
    Cause, Failure, Follow, Relayed, Response, Server, decode_interests, millis,
};
use bytes::Bytes;
use catalog::Token;
use catalog::{Changes, Interest, Interests, Position, Visibility, format};
use consensus::Consensus;
use model::{Index, Tenant};
use rutter_core::{Consistency, Reader, Subscription};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// How long a request waits for the leader's confirmation or for an index, or three round trips. The agent's other
/// requests wait meanwhile.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(1);

/// A feed is forgotten when it was not used for this long, or for up to twice as long.
const IDLE_LIMIT: Duration = Duration::from_secs(10);

/// The most agents of one server. Further ones are sent to the other servers.
const MAX_AGENTS: usize = 8192;

/// The most interests of one agent: twice as many as it keeps.
const MAX_INTERESTS: usize = 4 * crate::protocol::agents::MAX_SHOWN;

/// The most bytes of changes in one response.
pub(super) const PAGE_BYTES: usize = 4 << 20;

/// How many agents get the rows of new interests at a time: by their keys, and from whole tables. The latter keep their
/// permits until they have all pages.
const FETCHES: usize = 2;
const TABLE_FETCHES: usize = 4;

/// The feeds of a server.
pub(crate) struct Feeds {
    reader: Arc<dyn Reader>,
    consensus: Consensus,
    feeds: Mutex<HashMap<u64, Arc<tokio::sync::Mutex<Feed>>>>,
    /// The same agents for operators, because a feed is locked while it waits.
    subscribers: Mutex<HashMap<u64, Subscriber>>,
    fetches: Arc<Semaphore>,
    table_fetches: Arc<Semaphore>,
}

/// What a server remembers of an agent.
struct Feed {
    /// That of the last request.
    sequence: u64,
    interests: Interests,
    subscription: Subscription,
    presented: Presented,
    /// The changes that the agent has yet to request.
    unsent: Bytes,
    permit: Option<OwnedSemaphorePermit>,
    is_used: bool,
}

/// The rows that an agent has.
struct Held {
    from: Position,
    applied: Option<Sent>,
    /// That of their visibility, by which it continues at another server.
    fingerprint: u64,
}

impl Held {
    /// Their visibility, if it is known.
    fn before<'v>(&'v self, now: &'v Visibility) -> Option<&'v Visibility> {
        self.applied
            .as_ref()
            .map(|(_, it)| it)
            .or(Some(now).filter(|it| it.fingerprint() == self.fingerprint))
    }

    fn changes(&self, (view, now): &Sent, interests: (&Interests, &[Interest])) -> Changes {
        let sent = self.applied.as_ref().map(|(view, _)| &**view);
        view.visible_changes(self.from, sent, interests, (self.before(now), now))
    }

    /// Whether the history has all that the agent lacks.
    fn continues(&self, (view, now): &Sent) -> bool {
        view.continues(self.from) && self.before(now).is_some_and(|before| now.shows_as(before))
    }
}

impl Feeds {
    pub fn new(reader: Arc<dyn Reader>, consensus: Consensus) -> Feeds {
        let [fetches, table_fetches] =
            [FETCHES, TABLE_FETCHES].map(|n| Arc::new(Semaphore::new(n)));
        Feeds {
            reader,
            consensus,
            feeds: Mutex::default(),
            subscribers: Mutex::default(),
            fetches,
            table_fetches,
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

    /// Forgets the feeds of agents that have gone, for ever.
    pub async fn forget_idle(self: Arc<Self>) {
        loop {
            sleep(IDLE_LIMIT).await;
            self.lock().retain(|_, feed| match feed.try_lock() {
                Ok(mut feed) => std::mem::take(&mut feed.is_used),
                Err(_in_use) => true,
            });
            let feeds = self.lock();
            self.subscribers().retain(|agent, _| feeds.contains_key(agent));
        }
    }

    /// Responds with the changes since the agent's position.
    pub async fn follow(
        &self,
        sender: &Sender,
        request: Follow,
        failovers: Relayed,
    ) -> Result<Response, Failure> {
        let cluster = self.consensus.status().cluster_id.filter(|_| self.reader.is_complete());
        let cluster = cluster.ok_or_else(|| unavailable("the server has no cluster yet"))?;
        let cluster = Bytes::copy_from_slice(&cluster.to_be_bytes());
        let feed = self.feed(request.agent, request.is_first)?;
        let mut feed = feed.lock().await;
        feed.update(&request, &*self.reader)?;
        feed.presented.update(&request, failovers)?;
        let from =
            if request.cluster == cluster { request.position() } else { Position::default() };
        let is_confirmed = self.catch_up(&request, from).await?;
        let wanted = decode_interests(&request.wanted)?;
        let applied =
            feed.presented.applied(from, (!sender.is_older).then_some(request.visibility));
        let mut held = Held { from, applied, fingerprint: request.visibility };
        let changes = match wanted.is_empty() {
            true => self.next_changes(&mut feed, sender, &mut held, request.waits).await?,
            false => None,
        };
        feed.unsent = match changes {
            Some(changes) => format::encode_changes(&changes).into(),
            None => self.fetch(&mut feed, sender, held, wanted).await?,
        };
        if request.is_first
            || request.configured.is_some()
            || ![&request.wanted, &request.added, &request.released].iter().all(|it| it.is_empty())
        {
            let (interests, tokens) =
                (feed.interests.clone(), Arc::clone(&feed.presented.configured));
            self.subscribers().insert(
                request.agent,
                Subscriber { sender: sender.clone(), interests, tokens, noted: Instant::now() },
            );
        }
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
        if feeds.len() >= MAX_AGENTS {
            return Err(unavailable(format!("the server has {MAX_AGENTS} agents; add a server")));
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

    /// The changes since a position; `None` if more than the history must be read for them.
    async fn next_changes(
        &self,
        feed: &mut Feed,
        sender: &Sender,
        held: &mut Held,
        waits: bool,
    ) -> Result<Option<Changes>, Failure> {
        let deadline = Instant::now() + HEARTBEAT;
        let mut leadership = self.consensus.leadership();
        leadership.mark_unchanged();
        let mut waits = waits;
        loop {
            let near = self.reader.subscribe(&self.reader.view().near_watches(&feed.interests));
            let now = feed.current(&*self.reader, sender)?;
            if !held.continues(&now) {
                return Ok(None);
            }
            let changes = held.changes(&now, (&feed.interests, &[]));
            if !waits || !changes.is_empty() {
                feed.presented.send(now);
                return Ok(Some(changes));
            }
            (held.from, held.applied) = (changes.position(), Some(now));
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
        sender: &Sender,
        rows: Held,
        wanted: Vec<Interest>,
    ) -> Result<Bytes, Failure> {
        let held = feed.interests.clone();
        let continues = rows.continues(&feed.current(&*self.reader, sender)?);
        let repeated = held.iter().filter(|_| !continues);
        let reads_tables = !repeated.chain(&wanted).all(Interest::has_one_key);
        let permits = if reads_tables { &self.table_fetches } else { &self.fetches };
        let permit = Arc::clone(permits).acquire_owned().await.ok();
        feed.add(&wanted);
        let now = feed.current(&*self.reader, sender)?;
        feed.presented.send(now.clone());
        let encode =
            move || (format::encode_changes(&rows.changes(&now, (&held, &wanted))), permit);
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
        // They decide what the agent receives.
        let subscription = reader.subscribe(&[catalog::Watch::Acl(Tenant::DEFAULT)]);
        let (interests, presented, unsent) = Default::default();
        Feed {
            sequence: 0,
            interests,
            subscription,
            presented,
            unsent,
            permit: None,
            is_used: true,
        }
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
        if kept.len() + added.len() + request.wanted.len() > MAX_INTERESTS + released.len() {
            return Err(unavailable(format!("the agent has more than {MAX_INTERESTS} interests")));
        }
        if request.is_first || !released.is_empty() {
            released.iter().for_each(|interest| kept.remove(interest));
            let presented = std::mem::replace(self, Feed::new(reader)).presented;
            if !request.is_first {
                self.presented = presented;
                self.presented.release();
            }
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
                if let Interest::Query(_, name) = interest {
                    self.presented.add_query(name);
                }
            }
        }
    }

    /// The newest view, and what the agent may receive of it.
    fn current(&mut self, reader: &dyn Reader, sender: &Sender) -> Result<Sent, Failure> {
        let view = reader.view();
        sender.admit(&view)?;
        let visibility = self.presented.visibility(&view, sender, &self.interests);
        Ok((view, visibility))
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

/// An agent that follows this server.
#[derive(Clone)]
pub(super) struct Subscriber {
    pub sender: Sender,
    pub interests: Interests,
    /// Those of its configuration and its registrations.
    pub tokens: Arc<Vec<Token>>,
    pub noted: Instant,
}
