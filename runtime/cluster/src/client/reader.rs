//! Reads on a client agent: from the rows that it holds, after a round with its server if they must be current (invariant 4).

use super::Shared;
use super::large::Size;
use super::link::{Reached, Round};
use crate::forward::route::TIMEOUT;
use catalog::{Interest, Token, View, Watch};
use model::Index;
use rutter_core::{
    BoxFuture, Consistency, Consumers, KeyVersions, Leadership, LogPosition, ReadError,
    Subscription,
};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How often a reader waits for the transfer of large rows. One fails if its server does.
const MAX_TRANSFERS: u32 = 3;

/// The reader of a client agent.
pub(super) struct Reader(pub Arc<Shared>);

impl Shared {
    /// Waits until the rows have everything up to an index, for a few seconds at most.
    pub(super) async fn reach(&self, index: Index) {
        if self.published.view.load().index() < index {
            let deadline = Instant::now() + TIMEOUT;
            let at_least = |round: &mut Round| round.at_least = round.at_least.max(index);
            self.link.rounds(Reached::Server, deadline, at_least).await;
        }
    }

    /// A view with the rows of an interest, which are fetched if they are not here.
    pub(super) async fn hold(
        &self,
        interest: Interest,
        limit: Duration,
    ) -> Result<Arc<View>, ReadError> {
        self.hold_if(interest, limit, true).await
    }

    async fn hold_if(
        &self,
        asked: Interest,
        limit: Duration,
        may_be_large: bool,
    ) -> Result<Arc<View>, ReadError> {
        let mut deadline = Instant::now() + limit;
        let mut transfers = 0;
        loop {
            let view = self.published.view.load_full();
            if view.require(asked.clone()).is_ok() {
                return Ok(view);
            }
            let Some(interest) = self.show(&asked).await else { continue };
            match self.large.size(&interest) {
                None => {
                    let want = |round: &mut Round| _ = round.wanted.insert(interest.clone());
                    if Instant::now() >= deadline
                        || !self.link.rounds(Reached::Server, deadline, want).await
                    {
                        return Err(ReadError::NotHeld(asked));
                    }
                }
                Some(Size::Large | Size::Wanted) if may_be_large && transfers < MAX_TRANSFERS => {
                    self.fetch_large(&interest);
                    self.large.ended(&interest).await;
                    deadline = Instant::now() + limit;
                    transfers = transfers + 1;
                }
                Some(Size::Large | Size::Wanted) if may_be_large => {
                    return Err(ReadError::NotHeld(asked));
                }
                Some(_) => return Err(ReadError::TooLarge(asked)),
            }
        }
    }

    /// Shows an interest if its rows are here; otherwise returns what to fetch for it.
    async fn show(&self, asked: &Interest) -> Option<Interest> {
        let mut cache = self.cache.lock().await;
        let mut interest = cache.available(asked.clone());
        if self.site.is_some() {
            let wide = cache.widened(interest.clone());
            match self.large.size(&wide) {
                None => interest = wide,
                Some(_) if wide != interest => self.fetch_large(&wide),
                Some(_) => {}
            }
        }
        (!cache.show(&interest)).then_some(interest)
    }

    /// Has a large interest fetched.
    pub(super) fn fetch_large(&self, interest: &Interest) {
        if self.large.want(interest) {
            self.link.wake();
        }
    }
}

impl rutter_core::Reader for Reader {
    fn view(&self) -> Arc<View> {
        self.0.published.view.load_full()
    }

    fn marks(&self) -> Option<&KeyVersions> {
        Some(&self.0.published.marks)
    }

    fn current(&self, consistency: Consistency) -> BoxFuture<'_, Result<Arc<View>, ReadError>> {
        Box::pin(async move {
            let confirm = |round: &mut Round| {
                if round.confirm != Some(Consistency::Consistent) {
                    round.confirm = Some(consistency);
                }
            };
            match self.0.link.rounds(Reached::Leader, Instant::now() + TIMEOUT, confirm).await {
                true => Ok(self.view()),
                false => Err(ReadError::NoLeader),
            }
        })
    }

    fn reached(&self, index: Index) -> BoxFuture<'_, ()> {
        Box::pin(self.0.reach(index))
    }

    fn subscribe(&self, watches: &[Watch]) -> Subscription {
        self.0.published.waiters.subscribe(watches)
    }

    fn consumers(&self) -> &Consumers {
        &self.0.published.consumers
    }

    fn hold(
        &self,
        interest: Interest,
        limit: Duration,
    ) -> BoxFuture<'_, Result<Arc<View>, ReadError>> {
        Box::pin(self.0.hold(interest, limit))
    }

    fn hold_small(
        &self,
        interest: Interest,
        limit: Duration,
    ) -> BoxFuture<'_, Result<Arc<View>, ReadError>> {
        Box::pin(self.0.hold_if(interest, limit, false))
    }

    fn present(&self, token: &Token) {
        if self.0.link.tokens.present(token, || self.view()) {
            self.0.link.wake();
        }
    }

    fn configure_tokens(&self, part: &str, tokens: Vec<rutter_core::TokenInUse>) {
        if self.0.link.tokens.configure(part, tokens) {
            self.0.link.wake();
        }
    }

    fn leadership(&self) -> Leadership {
        let contact = self.0.link.contact.borrow();
        Leadership { leader: contact.leader.clone(), is_leader: false, last_contact: contact.age() }
    }

    fn contact(&self) -> (bool, Duration) {
        let contact = self.0.link.contact.borrow();
        (contact.leader.is_some(), contact.age())
    }

    fn now(&self) -> model::Timestamp {
        self.0.published.clock.time_of_day()
    }

    fn following(&self) -> rutter_core::Following {
        let contact = self.0.link.contact.borrow();
        match contact.following {
            _ if self.0.site.is_none() => rutter_core::Following::Active,
            rutter_core::Following::Idle if contact.has_failed => rutter_core::Following::Lost,
            other => other,
        }
    }

    /// An agent has no log; its rows show the entry with this index.
    fn log_position(&self) -> LogPosition {
        let index = self.view().index().0;
        let voters = self.0.link.contact.borrow().servers.iter().filter(|one| one.has_vote).count();
        LogPosition {
            cluster: *self.0.cluster.borrow(),
            last_index: index,
            commit_index: index,
            applied_index: index,
            peers: voters,
            ..LogPosition::default()
        }
    }
}
