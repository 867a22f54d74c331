//! The interests that a server has found too large to send with the other rows, and which of them readers wait for.

use catalog::Interest;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// After this time the size is requested again.
const REMEMBERED: Duration = Duration::from_secs(10);

/// What is known of the rows of an interest that is not held.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Size {
    /// They need a transfer of their own.
    Large,
    /// That is waited for.
    Wanted,
    /// There is no room for them.
    TooLarge,
}

/// Each such interest, with the time of that finding.
#[derive(Default)]
pub(super) struct Large(watch::Sender<BTreeMap<Interest, (Size, Instant)>>);

impl Large {
    pub fn size(&self, interest: &Interest) -> Option<Size> {
        self.0.borrow().get(interest).map(|(size, _)| *size)
    }

    /// Notes that an interest is large, unless more is known.
    pub fn found(&self, interest: Interest) {
        self.0.send_modify(|all| _ = all.entry(interest).or_insert((Size::Large, Instant::now())));
    }

    /// Marks a large interest as wanted; returns whether it was not.
    pub fn want(&self, interest: &Interest) -> bool {
        self.0.send_if_modified(|all| {
            let found = all.get_mut(interest).filter(|(size, _)| *size == Size::Large);
            found.map(|entry| *entry = (Size::Wanted, Instant::now())).is_some()
        })
    }

    /// The interest that has been wanted for longest.
    pub fn next(&self) -> Option<Interest> {
        let all = self.0.borrow();
        let wanted = all.iter().filter(|(_, (size, _))| *size == Size::Wanted);
        wanted.min_by_key(|(_, (_, since))| *since).map(|(interest, _)| interest.clone())
    }

    /// Ends the wait for an interest: it is held, has failed, or has no room.
    pub fn end(&self, interest: Interest, has_no_room: bool) {
        self.0.send_modify(|all| match has_no_room {
            true => _ = all.insert(interest, (Size::TooLarge, Instant::now())),
            false => _ = all.remove(&interest),
        });
    }

    /// Ends all waits, because no server responds.
    pub fn end_all(&self) {
        self.remove(|size, _| size == Size::Wanted);
    }

    /// Forgets old findings.
    pub fn expire(&self) {
        self.remove(|size, at| size != Size::Wanted && at.elapsed() > REMEMBERED);
    }

    /// Waits until an interest is no longer wanted.
    pub async fn ended(&self, interest: &Interest) {
        let is_over = |all: &BTreeMap<_, (Size, Instant)>| {
            all.get(interest).is_none_or(|it| it.0 != Size::Wanted)
        };
        // The sender is part of `self`.
        let _ = self.0.subscribe().wait_for(is_over).await;
    }

    fn remove(&self, is_removed: impl Fn(Size, Instant) -> bool) {
        self.0.send_if_modified(|all| {
            all.extract_if(.., |_, (size, at)| is_removed(*size, *at)).count() > 0
        });
    }
}
