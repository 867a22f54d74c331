//! Reads: the newest view at once, or one that contains every acknowledged write.
//!
//! A server that is alone needs no confirmation for the latter. Otherwise the leader confirms an index, and
//! the reader waits until this server has applied it. Concurrent reads share a confirmation.

use crate::forward::leading::Leading;
use crate::forward::rounds::{Rounds, read_error};
use crate::forward::route::{Leader, Route};
use crate::machine::Published;
use algorithms::sync::lock;
use catalog::{Interest, View, Watch};
use consensus::planted::{self, Bug};
use model::{Index, Timestamp};
use rutter_core::{
    BoxFuture, Consistency, Consumers, KeyVersions, LeaderContact, Leadership, LogPosition,
    ReadError, Subscription, TokenInUse,
};
use std::sync::Arc;
use std::sync::atomic::Ordering::Acquire;
use std::time::Duration;

/// The reader of a server, whose view is complete.
pub(crate) struct ServerReader {
    published: Arc<Published>,
    route: Arc<Route>,
    /// Confirms the read index with a majority while this server leads.
    here: Rounds,
    /// Asks the leader for the read index while another server leads.
    there: Rounds,
}

impl ServerReader {
    /// Shares its confirmations with the requests that other servers send to `leading`.
    pub fn new(leading: &Leading, route: Arc<Route>) -> ServerReader {
        let here = leading.rounds.clone();
        let there = Rounds::of_leader(&route);
        ServerReader { published: Arc::clone(&leading.published), route, here, there }
    }

    /// How old the view may be. A restarted server does not know when it last had contact, so until it has
    /// caught up this is the age of its newest entry.
    fn age(&self) -> Duration {
        let silence = self.route.log.last_contact();
        if !self.published.is_recovering.load(Acquire) {
            return silence;
        }

        let newest = self.published.view.load().time();
        if newest == Timestamp(0) {
            // The catalog has no entry yet.
            return silence;
        }

        let now = self.published.clock.time_of_day();
        silence.max(Duration::from_millis(now.0.saturating_sub(newest.0)))
    }

    /// One attempt to read everything that was acknowledged before it.
    async fn confirmed(&self) -> Result<Arc<View>, ReadError> {
        match self.route.leader() {
            // A planted bug is a deliberate fault that exists only in the simulation.
            Leader::Here if planted::is(Bug::UnconfirmedRead) => {}
            Leader::Here => self.here.wait().await.map(|_| ())?,
            Leader::There(_) => {
                let index = self.there.wait().await?;
                let index = if planted::is(Bug::UnappliedRead) { 0 } else { index };
                self.route.log.applied(index).await.map_err(read_error)?;
            }
            Leader::Unknown => return Err(ReadError::NoLeader),
        }

        Ok(self.published.view.load_full())
    }
}

impl rutter_core::CatalogReader for ServerReader {
    fn view(&self) -> Arc<View> {
        self.published.view.load_full()
    }

    fn is_complete(&self) -> bool {
        !self.published.is_incomplete.load(Acquire)
    }

    fn configure_tokens(&self, part: &str, tokens: Vec<TokenInUse>) {
        lock(&self.published.tokens_in_use).set(part, tokens);
    }

    fn marks(&self) -> Option<&KeyVersions> {
        Some(&self.published.marks)
    }

    fn leased(&self) -> Option<Arc<View>> {
        self.route.log.has_lease().then(|| self.view())
    }

    /// Waits for a confirmation, unless the leader's lease is valid and sufficient.
    fn current(&self, consistency: Consistency) -> BoxFuture<'_, Result<Arc<View>, ReadError>> {
        Box::pin(async move {
            if consistency == Consistency::Default
                && let Some(view) = self.leased()
            {
                return Ok(view);
            }

            let mut result = self.confirmed().await;

            // Most reads need no second attempt, and so no timer.
            let mut attempts = None;
            while matches!(result, Err(ReadError::NoLeader)) && self.route.has_others() {
                let attempts = attempts.get_or_insert_with(|| self.route.attempts());
                if !attempts.pause().await {
                    break;
                }
                result = attempts.run(self.confirmed()).await.unwrap_or(Err(ReadError::NoLeader));
            }
            result
        })
    }

    fn reached(&self, index: Index) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            // A server that is alone has everything that its clients can have read.
            if self.view().index() >= index || self.leased().is_some() {
                return;
            }

            // Restoring a backup changes which log position a catalog index stands for, so the position is then
            // computed again.
            let replaced = self.subscribe(&[Watch::Everything]);
            loop {
                let position = self.view().position_of(index);
                tokio::select! {
                    biased;
                    // If the log does not get there in time, the index may be from another history.
                    _ = self.route.log.applied(position) => return,
                    () = replaced.changed() => {}
                }
            }
        })
    }

    fn subscribe(&self, watches: &[Watch]) -> Subscription {
        self.published.waiters.subscribe(watches)
    }

    fn consumers(&self) -> &Consumers {
        &self.published.consumers
    }

    /// A server holds every row, so there is nothing to fetch.
    fn hold(&self, _: Interest, _: Duration) -> BoxFuture<'_, Result<Arc<View>, ReadError>> {
        Box::pin(std::future::ready(Ok(self.view())))
    }

    fn leadership(&self) -> Leadership {
        let now = self.route.leadership();
        Leadership {
            leader: now.leader.map(|server| server.address),
            is_leader: now.is_leader,
            last_contact: self.age(),
        }
    }

    fn contact(&self) -> LeaderContact {
        LeaderContact { has_leader: self.route.knows_leader(), age: self.age() }
    }

    fn now(&self) -> Timestamp {
        self.published.clock.time_of_day()
    }

    fn log_position(&self) -> LogPosition {
        let status = self.route.log.status();
        LogPosition {
            cluster: status.cluster_id,
            term: status.term,
            last_index: status.last_log_index,
            last_term: status.last_log_term,
            commit_index: status.commit_index,
            applied_index: status.applied_index,
            snapshot_index: status.last_snapshot_index,
            snapshot_term: status.last_snapshot_term,
            peers: status.voters.len().saturating_sub(1),
        }
    }
}
