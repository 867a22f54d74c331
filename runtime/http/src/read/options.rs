//! The options of a read: how current its view must be, how long it waits, and whether it reads the past.

use super::At;
use catalog::View;
use rutter_core::{CatalogReader, Consistency, LeaderContact, ReadError};
use std::sync::Arc;
use std::time::Duration;

/// How a read is evaluated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadOptions {
    /// The required consistency; `None` for the view that this node has.
    pub consistency: Option<Consistency>,
    /// How far this node may be behind the leader if `consistency` is `None`. If it is further behind, the
    /// leader is contacted. `None` for no limit.
    pub most_behind: Option<Duration>,
    /// Waits for a result with a newer index than this; 0 does not wait.
    pub index: u64,
    /// The longest time to wait.
    pub wait: Duration,
    /// Whether the client accepts a cached response. Without a leader it gets this node's view.
    pub cached: bool,
    /// The age of a result that a server gave earlier, if it is not from a view.
    pub age: Option<Duration>,
    /// The past state to read instead of the present one.
    pub at: Option<At>,
}

impl Default for ReadOptions {
    /// Consistent with the leader, without waiting.
    fn default() -> ReadOptions {
        ReadOptions {
            consistency: Some(Consistency::Default),
            most_behind: None,
            index: 0,
            wait: Duration::ZERO,
            cached: false,
            age: None,
            at: None,
        }
    }
}

impl ReadOptions {
    /// A view that is as up to date as required.
    pub async fn view(&mut self, reader: &dyn CatalogReader) -> Result<Arc<View>, ReadError> {
        if self.cached && self.consistency.is_some() && reader.is_complete() {
            if let Some(view) = confirmed(reader).await {
                return Ok(view);
            }
            self.consistency = None;
        }
        if self.consistency.is_none() && !self.accepts_view_of(reader) {
            // From now on this is a default read, as in Consul, and the response says so.
            self.consistency = Some(Consistency::Default);
        }
        match self.consistency {
            None if self.may_be_too_old(reader) => reader.current(Consistency::Default).await,
            None => Ok(reader.view()),
            Some(consistency) => reader.current(consistency).await,
        }
    }

    /// A view that is as up to date as required, if that needs no other server.
    pub(super) fn view_at_once(&self, reader: &dyn CatalogReader) -> Option<Arc<View>> {
        match self.consistency {
            None if self.may_be_too_old(reader) => None,
            None if self.accepts_view_of(reader) => Some(reader.view()),
            Some(Consistency::Default) => reader.leased(),
            _ => None,
        }
    }

    /// Whether this node's own view is sufficient for a stale read.
    pub(super) fn accepts_view_of(&self, reader: &dyn CatalogReader) -> bool {
        reader.is_complete() && self.most_behind.is_none_or(|most| reader.contact().age <= most)
    }

    /// Whether a client agent's server has been silent for longer than the client accepts. Usually nothing has changed, but
    /// only a round trip can tell that from a broken link.
    fn may_be_too_old(&self, reader: &dyn CatalogReader) -> bool {
        self.most_behind.is_some_and(|most| reader.worst_age() > most)
    }

    /// Whether there is a leader, and how old a view from [`view`](Self::view) may be.
    pub fn contact(&self, reader: &dyn CatalogReader) -> LeaderContact {
        match self.consistency {
            None => self
                .age
                .map_or_else(|| reader.contact(), |age| LeaderContact { has_leader: false, age }),
            // The leader has just confirmed it.
            Some(_) => LeaderContact { has_leader: true, age: Duration::ZERO },
        }
    }
}

/// How long `?cached` waits for the leader's confirmation. Its client prefers old data to a long wait.
const CONFIRMATION_LIMIT: Duration = Duration::from_secs(1);

/// The current view; `None` if no leader confirms it in time.
async fn confirmed(reader: &dyn CatalogReader) -> Option<Arc<View>> {
    if !reader.contact().has_leader {
        return None;
    }

    let current = reader.current(Consistency::Default);
    tokio::time::timeout(CONFIRMATION_LIMIT, current).await.ok()?.ok()
}
