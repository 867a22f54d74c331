//! Reads on a client agent. They are answered from the rows that the agent holds. A read that must
//! be current first waits for a *round*, which is one request for changes to the server (invariant
//! 4). An *interest* names a set of rows that the agent follows, such as one service.

use super::ClientState;
use super::comeback::Audience;
use super::large::LargeState;
use super::link::{Reached, Round};
use crate::forward::route::TIMEOUT;
use catalog::{Interest, Token, View, Watch};
use model::Index;
use rutter_core::{
    BoxFuture, Consistency, Consumers, Following, KeyVersions, LeaderContact, Leadership,
    LogPosition, ReadError, Subscription,
};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// How many transfers of large rows a reader waits for before it gives up. A transfer fails if its
/// server is lost.
const MAX_TRANSFERS: u32 = 3;

/// The reader of a client agent.
pub(super) struct ClientReader {
    pub shared: Arc<ClientState>,
    pub audience: Audience,
}

/// What a reader does if the rows that it needs are large.
#[derive(Clone, Copy, PartialEq, Eq)]
enum IfLarge {
    Transfer,
    Refuse,
}

impl ClientState {
    /// Waits until the rows have everything up to an index, for a few seconds at most.
    pub(super) async fn reach(&self, index: Index) {
        self.reach_for(Audience::Clients, index).await;
    }

    /// Like [`ClientState::reach`], for the views of this audience.
    pub(super) async fn reach_for(&self, audience: Audience, index: Index) {
        if self.view_for(audience).index() < index {
            let deadline = Instant::now() + TIMEOUT;
            let at_least = |round: &mut Round| round.at_least = round.at_least.max(index);
            self.link.rounds(Reached::Server, deadline, at_least).await;
            self.caught_up(audience).await;
        }
    }

    /// A view with the rows of an interest, which are fetched if they are not here.
    pub(super) async fn hold(
        &self,
        interest: Interest,
        limit: Duration,
    ) -> Result<Arc<View>, ReadError> {
        self.hold_with(interest, limit, IfLarge::Transfer, Audience::Clients).await
    }

    /// Requests rows until a view has them. One round may not be enough, because the server can defer
    /// them or find them large. The time of a transfer does not count towards `limit`.
    async fn hold_with(
        &self,
        asked: Interest,
        limit: Duration,
        if_large: IfLarge,
        audience: Audience,
    ) -> Result<Arc<View>, ReadError> {
        let mut deadline = Instant::now() + limit;
        let mut transfers = 0;

        loop {
            let view = self.view_for(audience);
            if view.require(asked.clone()).is_ok() {
                return Ok(view);
            }

            let Some(interest) = self.show(&asked).await else {
                // The rows were here already, and the next view has them.
                if timeout_at(deadline, self.caught_up(audience)).await.is_err() {
                    return Err(ReadError::NotCached(asked));
                }
                continue;
            };

            match self.large.state(&interest) {
                None => {
                    let request = |round: &mut Round| {
                        round.interests.insert(interest.clone());
                    };
                    if Instant::now() >= deadline
                        || !self.link.rounds(Reached::Server, deadline, request).await
                    {
                        return Err(ReadError::NotCached(asked));
                    }
                }
                Some(LargeState::Found | LargeState::Requested)
                    if if_large == IfLarge::Transfer =>
                {
                    if transfers >= MAX_TRANSFERS {
                        return Err(ReadError::NotCached(asked));
                    }

                    self.fetch_large(&interest);
                    self.large.ended(&interest).await;
                    deadline = Instant::now() + limit;
                    transfers += 1;
                }
                Some(_) => return Err(ReadError::TooLarge(asked)),
            }
        }
    }

    /// If the cache already contains the rows of an interest, makes them visible to readers and
    /// returns `None`. Otherwise returns the interest to fetch, which may be wider than `asked`.
    async fn show(&self, asked: &Interest) -> Option<Interest> {
        let mut cache = self.cache.lock().await;
        let mut interest = cache.available(asked.clone());

        // Once many services of another datacenter are in use, its whole registry is followed
        // instead.
        if self.remote_datacenter.is_some() {
            let wide = cache.widened(interest.clone());
            match self.large.state(&wide) {
                None => interest = wide,
                // The registry is transferred in the background; this reader needs only its own rows.
                Some(_) if wide != interest => self.fetch_large(&wide),
                Some(_) => {}
            }
        }

        if cache.show(&interest) { None } else { Some(interest) }
    }

    /// Requests the transfer of a large interest, without waiting for it.
    pub(super) fn fetch_large(&self, interest: &Interest) {
        if self.large.request(interest) {
            self.link.wake();
        }
    }
}

impl rutter_core::CatalogReader for ClientReader {
    fn view(&self) -> Arc<View> {
        self.shared.view_for(self.audience)
    }

    fn marks(&self) -> Option<&KeyVersions> {
        Some(&self.shared.published.marks)
    }

    fn current(&self, consistency: Consistency) -> BoxFuture<'_, Result<Arc<View>, ReadError>> {
        Box::pin(async move {
            // Readers share a round, which must satisfy the strictest of them.
            let confirm = |round: &mut Round| {
                if round.confirm != Some(Consistency::Consistent) {
                    round.confirm = Some(consistency);
                }
            };

            if !self.shared.link.rounds(Reached::Leader, Instant::now() + TIMEOUT, confirm).await {
                return Err(ReadError::NoLeader);
            }

            self.shared.caught_up(self.audience).await;
            Ok(self.view())
        })
    }

    fn reached(&self, index: Index) -> BoxFuture<'_, ()> {
        Box::pin(self.shared.reach_for(self.audience, index))
    }

    fn subscribe(&self, watches: &[Watch]) -> Subscription {
        self.shared.published.waiters.subscribe(watches)
    }

    fn consumers(&self) -> &Consumers {
        &self.shared.published.consumers
    }

    fn hold(
        &self,
        interest: Interest,
        limit: Duration,
    ) -> BoxFuture<'_, Result<Arc<View>, ReadError>> {
        Box::pin(self.shared.hold_with(interest, limit, IfLarge::Transfer, self.audience))
    }

    fn hold_small(
        &self,
        interest: Interest,
        limit: Duration,
    ) -> BoxFuture<'_, Result<Arc<View>, ReadError>> {
        Box::pin(self.shared.hold_with(interest, limit, IfLarge::Refuse, self.audience))
    }

    fn present(&self, token: &Token) {
        if self.shared.link.tokens.present(token, || self.view()) {
            self.shared.link.wake();
        }
    }

    fn tokens_resolved(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            // Each round carries the tokens that the server lacks.
            if self.shared.link.rounds(Reached::Server, Instant::now() + TIMEOUT, |_| {}).await {
                self.shared.caught_up(self.audience).await;
            }
        })
    }

    fn configure_tokens(&self, part: &str, tokens: Vec<rutter_core::TokenInUse>) {
        if self.shared.link.tokens.configure(part, tokens) {
            self.shared.link.wake();
        }
    }

    fn leadership(&self) -> Leadership {
        let contact = self.shared.link.contact.borrow();
        Leadership { leader: contact.leader.clone(), is_leader: false, last_contact: contact.age() }
    }

    fn contact(&self) -> LeaderContact {
        let contact = self.shared.link.contact.borrow();
        LeaderContact { has_leader: contact.leader.is_some(), age: contact.age() }
    }

    fn worst_age(&self) -> Duration {
        self.shared.link.contact.borrow().worst_age()
    }

    fn now(&self) -> model::Timestamp {
        self.shared.published.clock.time_of_day()
    }

    fn following(&self) -> Following {
        let contact = self.shared.link.contact.borrow();
        match contact.following {
            _ if self.shared.remote_datacenter.is_none() => Following::Active,
            Following::Idle if contact.has_failed => Following::Lost,
            other => other,
        }
    }

    /// An agent has no log; its rows show the entry with this index.
    fn log_position(&self) -> LogPosition {
        let index = self.view().index().0;
        let voters =
            self.shared.link.contact.borrow().servers.iter().filter(|one| one.has_vote).count();
        LogPosition {
            cluster: *self.shared.cluster.borrow(),
            last_index: index,
            commit_index: index,
            applied_index: index,
            peers: voters,
            ..LogPosition::default()
        }
    }
}
