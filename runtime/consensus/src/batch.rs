//! Batches proposals: those that arrive while a batch is in progress form the next one.
//!
//! A call of the engine, an append, a sync and a call of the state machine cost nearly the same for
//! one proposal as for a hundred. So a single task submits all waiting proposals at once, after the
//! previous batch is complete. A single writer is not delayed, and concurrent ones share the cost.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use openraft::AsyncRuntime;
use openraft::errors::ClientWriteError;
use openraft::raft::WriteOption;
use tokio::sync::{Notify, OwnedMutexGuard, oneshot};
use tracing::{debug, warn};

use crate::engine::{Host, Node};
use crate::handle::Applied;
use crate::options::Limits;
use crate::queue::Priority;
use crate::types::Proposal;

/// Why a proposal was not applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rejected {
    /// It is not in the log. Contains the leader's ID, if known.
    NotLeader(Option<u64>),
    /// It may or may not be in the log.
    Unknown,
}

/// The result of a proposal.
pub(crate) type Outcome = Result<Applied, Rejected>;

/// How many times the submitting task yields before it takes a batch.
///
/// Each time, the other ready tasks on its thread run once. So clients that just received a
/// response and send the next proposal are in this batch instead of the next one. More yields do
/// not make batches larger; with fewer, only half as many proposals share a sync.
const YIELDS: usize = 3;

/// One of this many places in a batch is for usual proposals, so that urgent ones cannot block them
/// forever.
const PLACES_PER_USUAL: usize = 8;

/// Proposals that are not submitted yet.
pub(crate) struct Batcher {
    /// `None` after [`Batcher::close`].
    waiting: Mutex<Option<Queues>>,
    wake: Notify,
    /// Held while a batch is in progress.
    turn: Arc<tokio::sync::Mutex<()>>,
    most_entries: usize,
    most_bytes: usize,
}

/// The waiting proposals. Urgent ones come first, except for every eighth place in a batch.
#[derive(Default)]
struct Queues {
    urgent: VecDeque<Waiting>,
    usual: VecDeque<Waiting>,
}

impl Queues {
    /// The queue from which the given place of a batch is filled.
    fn queue_for(&mut self, place: usize) -> &mut VecDeque<Waiting> {
        let is_usual = place % PLACES_PER_USUAL == PLACES_PER_USUAL - 1 && !self.usual.is_empty();
        if self.urgent.is_empty() || is_usual { &mut self.usual } else { &mut self.urgent }
    }
}

struct Waiting {
    proposal: Proposal,
    answer: oneshot::Sender<Outcome>,
}

impl Batcher {
    /// The limits of a batch are those of a call of the state machine.
    pub(crate) fn new(limits: &Limits) -> Arc<Batcher> {
        Arc::new(Batcher {
            waiting: Mutex::new(Some(Queues::default())),
            wake: Notify::new(),
            turn: Arc::default(),
            most_entries: limits.apply_entries,
            most_bytes: limits.apply_bytes,
        })
    }

    /// Adds a proposal to the next batch and waits for its result.
    ///
    /// Dropping the future does not cancel the proposal.
    pub(crate) async fn propose(&self, priority: Priority, proposal: Proposal) -> Outcome {
        let (answer, receiver) = oneshot::channel();
        let waiting = Waiting { proposal, answer };
        match (self.lock().as_mut(), priority) {
            (Some(queues), Priority::Urgent) => queues.urgent.push_back(waiting),
            (Some(queues), Priority::Withdrawal | Priority::Usual) => {
                queues.usual.push_back(waiting)
            }
            (None, _) => return Err(Rejected::NotLeader(None)),
        }
        self.wake.notify_one();
        receiver.await.unwrap_or(Err(Rejected::Unknown))
    }

    /// Waits until no batch is in progress. The next one begins when the guard is dropped.
    pub(crate) fn pause(&self) -> BoxFuture<'static, OwnedMutexGuard<()>> {
        Box::pin(self.turn.clone().lock_owned())
    }

    /// Submits no further batches and rejects the waiting proposals.
    pub(crate) fn close(&self) {
        let mut queues = self.lock().take().unwrap_or_default();
        while let Some(waiting) = queues.queue_for(0).pop_front() {
            let _proposer_may_be_gone = waiting.answer.send(Err(Rejected::NotLeader(None)));
        }
        self.wake.notify_one();
    }

    /// The next batch; `None` after [`Batcher::close`].
    async fn next(&self) -> Option<Vec<Waiting>> {
        loop {
            // Clients that just received a response are about to send the next proposal.
            for _ in 0..YIELDS {
                tokio::task::yield_now().await;
            }
            match self.take_batch() {
                Some(batch) if batch.is_empty() => self.wake.notified().await,
                batch => return batch,
            }
        }
    }

    fn take_batch(&self) -> Option<Vec<Waiting>> {
        let mut held = self.lock();
        let queues = held.as_mut()?;
        let mut batch = Vec::new();
        let mut bytes = 0;
        while batch.len() < self.most_entries
            && let Some(next) = queues.queue_for(batch.len()).front()
        {
            bytes += next.proposal.bytes.len();
            if !batch.is_empty() && bytes > self.most_bytes {
                break;
            }
            let place = batch.len();
            batch.extend(queues.queue_for(place).pop_front());
        }
        Some(batch)
    }

    fn lock(&self) -> MutexGuard<'_, Option<Queues>> {
        self.waiting.lock().expect("nothing panics while holding it")
    }
}

/// Submits one batch after another until [`Batcher::close`].
///
/// A batch without a majority would delay all others without limit. So the outcome of proposals that
/// are not committed within `limit` is reported as unknown. The engine then rejects the next batches
/// itself. A single server only waits for its own disk, which completes the write or fails.
pub(crate) async fn submit_batches<H: Host>(raft: Node<H>, batcher: Arc<Batcher>, limit: Duration) {
    while let Some(batch) = batcher.next().await {
        let _turn = batcher.turn.lock().await;
        let (proposals, answers): (Vec<_>, Vec<_>) =
            batch.into_iter().map(|waiting| (waiting.proposal, waiting.answer)).unzip();
        let mut answers = answers.into_iter();
        let mut submitted = Box::pin(submit::<H>(&raft, proposals, &mut answers));
        while H::Runtime::timeout(limit, &mut submitted).await.is_err() {
            if raft.voter_ids().nth(1).is_some() {
                warn!("a batch of writes was not confirmed by a majority of the servers");
                break;
            }
        }
        drop(submitted);
        for answer in answers {
            let _proposer_may_be_gone = answer.send(Err(Rejected::Unknown));
        }
    }
}

/// Submits a batch and passes on the results in order, as far as there are any.
async fn submit<H: Host>(
    raft: &Node<H>,
    proposals: Vec<Proposal>,
    answers: &mut impl Iterator<Item = oneshot::Sender<Outcome>>,
) {
    let mut results = match raft.client_write_many(proposals, WriteOption::default()).await {
        Ok(results) => results,
        Err(error) => return debug!(%error, "a batch was not handed over"),
    };
    while let Some(Ok(result)) = results.next().await {
        let Some(answer) = answers.next() else { break };
        let result = result
            .map(|done| Applied { index: done.log_id.index, response: done.response })
            .map_err(|error| match error {
                ClientWriteError::ForwardToLeader(to) => Rejected::NotLeader(to.leader_id),
                _ => Rejected::Unknown,
            });
        let _proposer_may_be_gone = answer.send(result);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures_util::FutureExt;

    use super::*;
    use Priority::{Urgent, Usual};

    fn proposal(size: usize) -> Proposal {
        Proposal { bytes: Bytes::from(vec![0; size]), ticket: None }
    }

    /// Adds proposals of these sizes, and compares the sizes in the resulting batches.
    #[track_caller]
    fn check(
        apply_entries: usize,
        apply_bytes: usize,
        given: &[(Priority, usize)],
        expected: &[&[usize]],
    ) {
        let limits = Limits { apply_entries, apply_bytes, ..Limits::default() };
        let batcher = Batcher::new(&limits);
        let propose = |&(priority, size)| Box::pin(batcher.propose(priority, proposal(size)));
        let mut proposals: Vec<_> = given.iter().map(propose).collect();
        for proposal in &mut proposals {
            assert!(proposal.as_mut().now_or_never().is_none());
        }
        let batches = std::iter::from_fn(|| batcher.take_batch().filter(|batch| !batch.is_empty()));
        let batches: Vec<Vec<usize>> = batches
            .map(|batch| batch.iter().map(|waiting| waiting.proposal.bytes.len()).collect())
            .collect();
        assert_eq!(batches, expected);
    }

    #[test]
    fn a_batch_has_all_waiting_proposals_up_to_its_limits() {
        let usual = |sizes: &[usize]| sizes.iter().map(|size| (Usual, *size)).collect::<Vec<_>>();
        check(10, 100, &[], &[]);
        check(10, 100, &usual(&[1, 2, 3]), &[&[1, 2, 3]]);
        check(2, 100, &usual(&[1, 2, 3]), &[&[1, 2], &[3]]);
        check(10, 10, &usual(&[4, 6, 1, 99, 1]), &[&[4, 6], &[1], &[99], &[1]]);
    }

    #[test]
    fn urgent_proposals_are_in_the_next_batch() {
        let given = [(Usual, 1), (Usual, 2), (Usual, 3), (Urgent, 4), (Urgent, 5)];
        check(2, 100, &given, &[&[4, 5], &[1, 2], &[3]]);
        check(3, 100, &given, &[&[4, 5, 1], &[2, 3]]);
    }

    #[test]
    fn urgent_proposals_leave_an_eighth_of_a_batch_to_others() {
        let urgent = (10..30).map(|size| (Urgent, size));
        let given: Vec<_> = [(Usual, 1), (Usual, 2)].into_iter().chain(urgent).collect();
        let first = [10, 11, 12, 13, 14, 15, 16, 1, 17, 18];
        let second = [19, 20, 21, 22, 23, 24, 25, 2, 26, 27];
        check(10, 1000, &given, &[&first, &second, &[28, 29]]);
    }

    #[tokio::test]
    async fn waiting_and_later_proposals_are_rejected_after_close() {
        let batcher = Batcher::new(&Limits::default());
        let mut waits = Box::pin(batcher.propose(Usual, proposal(1)));
        assert!(waits.as_mut().now_or_never().is_none());
        batcher.close();
        assert_eq!(waits.await, Err(Rejected::NotLeader(None)));
        assert_eq!(batcher.propose(Urgent, proposal(1)).await, Err(Rejected::NotLeader(None)));
        assert!(batcher.next().await.is_none());
    }
}
