//! Sends an agent all rows of the interests (sets of rows) that it requests, without delaying changes to the rows that
//! it already holds.
//!
//! Collecting rows takes time, so only a few agents are served at once. An agent whose rows change while it is in that queue
//! gets the changes first and keeps its place. One response has at most about [`LARGE_BYTES`] of new rows, and the agent
//! requests the rest again.

use super::frames::Update;
use super::{Feeds, unavailable};
use crate::agents::encoded::EncodedChanges;
use crate::agents::feed::{Feed, Step};
use crate::agents::sender::Sender;
use crate::agents::turns::Turn;
use crate::protocol::agents::{Follow, LARGE_BYTES, RpcFailure};
use bytes::Bytes;
use catalog::{Interest, Interests, Position, format};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tracing::debug;

/// How long an agent stays in the queue although it has changes. Otherwise one whose rows change all the time would never
/// be there when its turn comes.
const LEAST_WAIT: Duration = Duration::from_millis(5);

/// What an agent is sent.
#[derive(Default)]
pub(super) struct Delivery {
    pub changes: EncodedChanges,
    /// The requested interests that are above the agent's limit.
    pub too_large: Vec<Interest>,
    /// The requested interests that it must request again.
    pub deferred: Vec<Interest>,
}

/// One request of an agent, with its feed.
pub(super) struct Serving<'r> {
    pub feed: &'r mut Feed,
    pub sender: &'r Sender,
    pub request: &'r Follow,
    /// The position that the agent has stated, if it is from this cluster.
    pub from: Position,
}

/// What an agent in the queue gets first.
enum Awaited {
    Turn(Turn),
    Changes(EncodedChanges),
}

/// The rows to collect.
struct Fetch {
    step: Step,
    /// The interests whose rows the agent has.
    held: Interests,
    /// The new interests. [`Fetch::select`] moves some of them into the two lists below.
    requested: Vec<Interest>,
    too_large: Vec<Interest>,
    deferred: Vec<Interest>,
}

impl Serving<'_> {
    /// The way from the agent's rows to the newest view.
    pub fn step(&mut self) -> Result<Step, RpcFailure> {
        self.feed.step(self.from, self.request.visibility, self.sender)
    }

    /// Notes that a step has nothing for the agent.
    pub fn skip(&mut self, step: Step) {
        self.feed.skip(step, self.from, self.request.visibility);
    }

    /// Notes that the agent gets the changes of a step, and returns them.
    pub fn send(&mut self, step: &Step, update: Update) -> EncodedChanges {
        // Heartbeats would flood the log.
        if !update.is_empty {
            debug!(
                node = self.sender.name,
                index = step.view.index().0,
                rows = update.rows,
                is_shared = update.is_shared,
                "feed sends changes"
            );
        }

        self.feed.mark_sent(step);
        update.encoded
    }

    /// Whether requested interests may be left for a later request. That gains nothing for a first request, whose
    /// changes only come together with its rows.
    fn may_defer(&self) -> bool {
        self.request.may_defer && !self.request.is_first
    }
}

impl Feeds {
    /// Collects and encodes all rows of interests, on a thread that may block.
    pub(super) async fn fetch(
        &self,
        mut serving: Serving<'_>,
        requested: Vec<Interest>,
    ) -> Result<Delivery, RpcFailure> {
        let turn = match self.await_turn(&mut serving).await? {
            Awaited::Turn(turn) => turn,
            Awaited::Changes(changes) => {
                debug!(node = serving.sender.name, "feed defers a fetch to send changes first");
                return Ok(Delivery { changes, deferred: requested, ..Delivery::default() });
            }
        };
        serving.feed.ticket = None;

        // Subscribe before taking the view, so that no change of the new rows is missed.
        let held = serving.feed.interests.clone();
        serving.feed.add(&requested);
        let step = serving.step()?;
        let mut fetch =
            Fetch { step, held, requested, too_large: Vec::new(), deferred: Vec::new() };

        let max_bytes = serving.request.max_bytes;
        let may_defer = serving.may_defer();
        let (small, mut fetch) = blocking(move || {
            let is_small = fetch.select(max_bytes, may_defer);
            let small = is_small.then(|| fetch.encode());
            // The turn lasts as long as the work, also if the request is cancelled.
            drop(turn);
            (small, fetch)
        })
        .await?;

        debug!(
            node = serving.sender.name,
            interests = fetch.requested.len(),
            too_large = fetch.too_large.len(),
            deferred = fetch.deferred.len(),
            is_whole = fetch.step.is_whole(),
            is_large = small.is_none(),
            "feed fetches rows"
        );

        // The agent must get no changes of interests whose rows it does not get.
        let too_large = std::mem::take(&mut fetch.too_large);
        let deferred = std::mem::take(&mut fetch.deferred);
        let omitted = too_large.iter().chain(&deferred).filter(|it| !fetch.held.contains(it));
        serving.feed.release(&Vec::from_iter(omitted.cloned()));

        let changes = match small {
            Some(changes) => {
                serving.feed.mark_sent(&fetch.step);
                changes
            }
            None => self.fetch_large(serving, fetch).await?,
        };
        Ok(Delivery { changes, too_large, deferred })
    }

    /// Waits in the queue for fetches. Leaves it early if the agent has changes that should not wait.
    async fn await_turn(&self, serving: &mut Serving<'_>) -> Result<Awaited, RpcFailure> {
        let ticket = *serving.feed.ticket.get_or_insert_with(|| self.fetches.ticket());
        let mut turn = pin!(self.fetches.wait(ticket));
        if let Ok(turn) = timeout(LEAST_WAIT, &mut turn).await {
            return Ok(Awaited::Turn(turn));
        }

        while serving.may_defer() {
            let step = serving.step()?;
            let Some(update) = self.frames.update(&step, &serving.feed.interests) else {
                // After new permissions or a restore, the changes themselves are a fetch.
                break;
            };

            if serving.request.is_awaited() || !update.is_empty {
                return Ok(Awaited::Changes(serving.send(&step, update)));
            }

            serving.skip(step);
            tokio::select! {
                biased;
                turn = &mut turn => return Ok(Awaited::Turn(turn)),
                () = serving.feed.subscription.woken() => {}
            }
        }

        Ok(Awaited::Turn(turn.await))
    }

    /// Encodes a large response once a permit is free. The feed keeps the permit until the agent has received all
    /// pages, which bounds the memory of such responses.
    async fn fetch_large(
        &self,
        mut serving: Serving<'_>,
        mut fetch: Fetch,
    ) -> Result<EncodedChanges, RpcFailure> {
        let permit = Arc::clone(&self.large_fetches).acquire_owned().await.ok();

        // The wait may have been long, so take the newest view.
        fetch.step = serving.step()?;
        serving.feed.mark_sent(&fetch.step);

        let (changes, permit) = blocking(move || (fetch.encode(), permit)).await?;
        serving.feed.permit = permit;
        Ok(changes)
    }
}

impl Fetch {
    /// Decides which of the requested interests are sent now. Returns `true` if no interest in the response exceeds
    /// `LARGE_BYTES`, so that the response needs no permit.
    fn select(&mut self, max_bytes: Option<u64>, may_defer: bool) -> bool {
        let Step { view, visibility, .. } = &self.step;
        let size_of = |interest: &Interest, limit| view.size_of(interest, Some(visibility), limit);
        let exceeds_max = |interest: &Interest| {
            max_bytes.is_some_and(|max| max < u64::MAX && size_of(interest, max) > max)
        };

        let mut is_small = true;
        let mut bytes = 0;
        for interest in std::mem::take(&mut self.requested) {
            if may_defer && bytes >= LARGE_BYTES {
                self.deferred.push(interest);
                continue;
            }

            let size = size_of(&interest, LARGE_BYTES);
            if size > LARGE_BYTES && exceeds_max(&interest) {
                self.too_large.push(interest);
                continue;
            }

            is_small &= size <= LARGE_BYTES;
            bytes += size;
            self.requested.push(interest);
        }

        let resends_large = || self.held.iter().any(|it| size_of(it, LARGE_BYTES) > LARGE_BYTES);
        is_small && !(self.step.is_whole() && resends_large())
    }

    fn encode(&self) -> EncodedChanges {
        let changes = self.step.changes(&self.held, &self.requested);
        EncodedChanges { head: Bytes::new(), items: format::encode_changes(&changes).into() }
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, RpcFailure> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|error| unavailable(error.to_string()))
}
