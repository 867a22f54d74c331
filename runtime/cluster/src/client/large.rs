//! Tracks the interests that a server has found too large for a normal response, and which of them readers wait for.
//!
//! An *interest* is a set of rows that an agent requests together. A large interest is fetched in a separate *transfer*.

use catalog::Interest;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// How long an interest is remembered as large. Its rows may shrink, so the next reader then asks a server again.
const REMEMBERED: Duration = Duration::from_secs(10);

/// What is known of the rows of an interest that is not held.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LargeState {
    /// They need a transfer of their own, which nobody has requested yet.
    Found,
    /// Their transfer is queued or running.
    Requested,
    /// There is no room for them.
    TooLarge,
}

struct Observation {
    state: LargeState,
    since: Instant,
}

impl Observation {
    fn now(state: LargeState) -> Observation {
        Observation { state, since: Instant::now() }
    }

    fn is_requested(&self) -> bool {
        self.state == LargeState::Requested
    }
}

/// The large interests that the agent does not hold. Readers watch them for the end of a transfer.
#[derive(Default)]
pub(super) struct LargeInterests(watch::Sender<BTreeMap<Interest, Observation>>);

impl LargeInterests {
    /// `None` unless the interest is known to be large.
    pub fn state(&self, interest: &Interest) -> Option<LargeState> {
        self.0.borrow().get(interest).map(|observation| observation.state)
    }

    /// Records that an interest is large. An interest that is already recorded keeps its state.
    pub fn found(&self, interest: Interest) {
        self.0.send_modify(|all| {
            all.entry(interest).or_insert(Observation::now(LargeState::Found));
        });
    }

    /// Queues the transfer of an interest that was found to be large; returns whether this call did so.
    pub fn request(&self, interest: &Interest) -> bool {
        self.0.send_if_modified(|all| match all.get_mut(interest) {
            Some(observation) if observation.state == LargeState::Found => {
                *observation = Observation::now(LargeState::Requested);
                true
            }
            _ => false,
        })
    }

    /// The interest whose transfer was requested first.
    pub fn next(&self) -> Option<Interest> {
        let all = self.0.borrow();
        let requested = all.iter().filter(|(_, observation)| observation.is_requested());
        requested
            .min_by_key(|(_, observation)| observation.since)
            .map(|(interest, _)| interest.clone())
    }

    /// Ends the wait for an interest, because it is held now or its transfer has failed.
    pub fn end(&self, interest: &Interest) {
        self.0.send_modify(|all| {
            all.remove(interest);
        });
    }

    /// Ends the wait for an interest, and remembers that there is no room for it.
    pub fn end_without_room(&self, interest: Interest) {
        self.0.send_modify(|all| {
            all.insert(interest, Observation::now(LargeState::TooLarge));
        });
    }

    /// Ends all waits, because no server responds.
    pub fn end_all(&self) {
        self.remove_if(Observation::is_requested);
    }

    /// Forgets old findings, since the rows may have shrunk.
    pub fn expire(&self) {
        self.remove_if(|observation| {
            !observation.is_requested() && observation.since.elapsed() > REMEMBERED
        });
    }

    /// Waits until the transfer of an interest is neither queued nor running.
    pub async fn ended(&self, interest: &Interest) {
        let is_over =
            |all: &BTreeMap<_, _>| !all.get(interest).is_some_and(Observation::is_requested);
        // This cannot fail, because the sender is part of `self`.
        let _ = self.0.subscribe().wait_for(is_over).await;
    }

    fn remove_if(&self, is_removed: impl Fn(&Observation) -> bool) {
        self.0.send_if_modified(|all| {
            let before = all.len();
            all.retain(|_, observation| !is_removed(observation));
            all.len() < before
        });
    }
}
