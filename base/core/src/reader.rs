//! Reads the catalog.

use crate::{BoxFuture, Consumers, KeyVersions, Subscription, TokenInUse};
use catalog::{IfCached, Interest, NotCached, Token, View, Watch};
use model::Index;
use std::sync::Arc;
use std::time::Duration;

/// How up to date a read must be (invariant 4).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Consistency {
    /// Confirmed by the leader's lease.
    #[default]
    Default,
    /// Confirmed by a quorum of the servers.
    Consistent,
}

/// Why a read failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// There is no leader at the moment. Retry, or request a stale read.
    #[error("no cluster leader")]
    NoLeader,
    /// This agent does not hold the requested rows, and no server sent them in time. Retry.
    #[error("this agent does not hold {0}, and no server responded in time")]
    NotCached(Interest),
    /// The rows are more than this agent may hold, or than [`CatalogReader::hold_small`] fetches.
    #[error(
        "this agent has no room for {0}; send the request to a server, or raise replica_max_bytes"
    )]
    TooLarge(Interest),
    /// This process is shutting down. Send the request to another node.
    #[error("shutting down")]
    Stopped,
}

/// The leader, as far as this node knows.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Leadership {
    /// The leader's server address as `ip:port`; `None` without a leader.
    pub leader: Option<String>,
    /// Whether this node is the leader.
    pub is_leader: bool,
    /// Time since the last contact with the leader; zero on the leader.
    pub last_contact: Duration,
}

/// The state of the log on this node, for operators.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LogPosition {
    /// The identity of the cluster, once this node belongs to one. Servers that start on empty disks get a new one.
    pub cluster: Option<u128>,
    /// The current term.
    pub term: u64,
    /// The index of the last entry.
    pub last_index: u64,
    /// The term of the last entry.
    pub last_term: u64,
    /// The index of the last committed entry.
    pub commit_index: u64,
    /// The index of the last applied entry.
    pub applied_index: u64,
    /// The index of the last entry in the latest snapshot; 0 without a snapshot.
    pub snapshot_index: u64,
    /// The term of the last entry in the latest snapshot.
    pub snapshot_term: u64,
    /// The number of other voting servers.
    pub peers: usize,
}

/// Whether the rows of another datacenter are kept up to date.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Following {
    /// They are.
    Active,
    /// Nobody has needed any for a while. The next request begins again.
    Idle,
    /// None of its servers responds.
    Lost,
}

/// A node's contact with the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderContact {
    /// Whether the node knows a leader.
    pub has_leader: bool,
    /// The time since the last contact, which is how old the node's view may be.
    pub age: Duration,
}

/// Reads the catalog of one datacenter.
pub trait CatalogReader: Send + Sync {
    /// The latest view on this node, for DNS and stale reads.
    fn view(&self) -> Arc<View>;

    /// Whether [`view`](Self::view) may be served. False for a new server until it has received the whole
    /// catalog; then true for ever.
    fn is_complete(&self) -> bool {
        true
    }

    /// Records when the keys of these views were changed; `None` if that is not known for all keys,
    /// so that results cannot be cached.
    fn marks(&self) -> Option<&KeyVersions> {
        None
    }

    /// The latest view, if the leader's lease confirms without waiting that it contains every write
    /// acknowledged before the call.
    fn leased(&self) -> Option<Arc<View>> {
        None
    }

    /// A view that contains every write acknowledged before the call.
    fn current(&self, consistency: Consistency) -> BoxFuture<'_, Result<Arc<View>, ReadError>>;

    /// Waits until this node has applied everything up to this index, which a client has seen at another
    /// node. Gives up after a few seconds, because the index may be from another history.
    fn reached(&self, _index: Index) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }

    /// Subscribes to changes of these keys. To miss none, subscribe first, then read a view, then wait.
    fn subscribe(&self, watches: &[Watch]) -> Subscription;

    /// Those who follow the catalog, with how far each has applied it.
    fn consumers(&self) -> &Consumers;

    /// Fetches rows that this node does not hold; the returned view holds them. The limit does not count while they arrive.
    fn hold(
        &self,
        interest: Interest,
        limit: Duration,
    ) -> BoxFuture<'_, Result<Arc<View>, ReadError>>;

    /// The same if the rows are few, for a reader that can otherwise request its result from a server.
    fn hold_small(
        &self,
        interest: Interest,
        limit: Duration,
    ) -> BoxFuture<'_, Result<Arc<View>, ReadError>> {
        self.hold(interest, limit)
    }

    /// On a client agent: has its server send the token of a client, and the rows that this may read.
    fn present(&self, _token: &Token) {}

    /// The same for the configured tokens of a part of this process, until it replaces them. On every node, it also has
    /// them reported when they end.
    fn configure_tokens(&self, _part: &str, _tokens: Vec<TokenInUse>) {}

    /// Waits until the view has what a server knows of the [presented](Self::present) tokens, for a few seconds at most.
    /// That needs no leader.
    fn tokens_resolved(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }

    /// The current leader.
    fn leadership(&self) -> Leadership;

    /// Whether there is a leader, and the time since the last contact with it.
    fn contact(&self) -> LeaderContact {
        let now = self.leadership();
        LeaderContact { has_leader: now.leader.is_some(), age: now.last_contact }
    }

    /// How old the view is at most. On a client agent, this exceeds the age in [`contact`](Self::contact), which assumes
    /// that a silent server has had nothing to send.
    fn worst_age(&self) -> Duration {
        self.contact().age
    }

    /// The time of day, also on a machine whose clock differs from those of most servers.
    fn now(&self) -> model::Timestamp {
        let since = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
        model::Timestamp(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
    }

    /// Whether the rows of another datacenter are kept up to date now.
    fn following(&self) -> Following {
        Following::Active
    }

    /// The state of the log.
    fn log_position(&self) -> LogPosition;
}

/// How many times a reader fetches rows for one result, and how often of these only the rows that it lacks.
const MAX_FETCHES: usize = 12;
const NARROW_FETCHES: usize = 4;

/// Evaluates a function of a view, and again with each view that has the rows it lacked.
pub async fn evaluate<T>(
    reader: &dyn CatalogReader,
    view: Arc<View>,
    limit: Duration,
    mut function: impl FnMut(&View) -> IfCached<T>,
) -> Result<T, ReadError> {
    evaluate_async(reader, view, limit, 0, |view| std::future::ready(function(&view))).await
}

/// The same for a function that waits, and that may need `extra_fetches` more single rows than others. A reader that needs
/// one node or service after the other gets all of them.
pub async fn evaluate_async<T, F: Future<Output = IfCached<T>>>(
    reader: &dyn CatalogReader,
    mut view: Arc<View>,
    limit: Duration,
    extra_fetches: usize,
    mut function: impl FnMut(Arc<View>) -> F,
) -> Result<T, ReadError> {
    let mut fetches = 0_usize;
    loop {
        let interest = match (function(view).await, fetches.saturating_sub(extra_fetches)) {
            (Ok(value), _) => return Ok(value),
            (Err(NotCached(rows)), ..NARROW_FETCHES) => rows,
            (Err(NotCached(rows)), NARROW_FETCHES..MAX_FETCHES) => rows.widened(),
            (Err(NotCached(rows)), _) => return Err(ReadError::NotCached(rows)),
        };
        view = reader.hold(interest, limit).await?;
        fetches += 1;
    }
}

/// Presents tokens, and returns this view or a later one that has those that exist.
pub async fn with_tokens(
    reader: &dyn CatalogReader,
    view: Arc<View>,
    tokens: &[Token],
) -> Result<Arc<View>, ReadError> {
    tokens.iter().for_each(|token| reader.present(token));
    match tokens.iter().any(|token| view.authorizer(token).is_unknown()) {
        true => reader.current(Consistency::Default).await,
        false => Ok(view),
    }
}

/// Waits briefly for the next leader if the last one was heard a moment ago, as during a transfer of the leadership.
///
/// It is for requests that go on without a leader, so that they do not mistake such a gap for an outage. During a real outage
/// it returns at once.
pub async fn await_election(reader: &dyn CatalogReader) {
    const ELECTION: Duration = Duration::from_secs(1);

    // The age is zero on a client agent that has never had a server.
    let LeaderContact { has_leader, age } = reader.contact();
    if has_leader || age.is_zero() || age >= ELECTION {
        return;
    }

    let _else_without_leader =
        tokio::time::timeout(ELECTION, reader.current(Consistency::Default)).await;
}

/// Has a client agent fetch a token before its first use, unless there is no leader.
pub async fn introduce(reader: &dyn CatalogReader, token: &Token) {
    let view = reader.view();
    if view.is_filtered() && reader.contact().has_leader {
        let _else_unknown = with_tokens(reader, view, std::slice::from_ref(token)).await;
    }
}
