//! The rules for keys and locks.

use std::collections::BTreeSet;

use super::*;
use crate::chronicle::{Listing, Lock, Tenure, Write};

/// A day on which a client at s1 writes the key N in second N, and reads all earlier keys. The backup is of second 3.
fn day() -> Day {
    let mut day = Day::of(Service::Cart);
    day.0.backup = Duration::from_secs(3);

    for second in 0..END {
        let key = second as u32;
        let span = span(second..second);

        day.0.store.writes.push(Write { node: Node::S1, key, span, error: None });
        day.0.store.listings.push(Listing {
            node: Node::S1,
            span,
            keys: BTreeSet::from_iter(0..key),
            holders: BTreeMap::new(),
        });
    }

    day
}

impl Day {
    fn lacking(mut self, key: u32, second: usize) -> Day {
        self.0.store.listings[second].keys.remove(&key);
        self
    }

    fn refusing(mut self, seconds: Range<usize>) -> Day {
        for write in &mut self.0.store.writes[seconds] {
            write.error = Some("500".to_owned());
        }
        self
    }

    /// The reads show a holder for this time. Only the holder of the contended lock renews its session.
    fn holding(mut self, lock: Lock, seconds: Range<u64>) -> Day {
        let session = format!("session-{}", self.0.store.tenures.len());
        for second in seconds.clone() {
            self.0.store.listings[second as usize].holders.insert(lock.key(), session.clone());
        }

        let Span { from, to } = span(seconds);
        let renewed = (lock == Lock::Contended).then_some(to);
        self.0.store.tenures.push(Tenure {
            lock,
            node: Node::A2,
            session,
            requested: from,
            acquired: from,
            renewed,
        });
        self
    }
}

#[test]
#[ignore = "full tier: bad days"]
fn an_acknowledged_write_is_in_every_later_read() {
    const LOST: &[Rule] = &[Rule::WritesLast];
    let lost = || day().lacking(20, 50);

    day().breaks(&[]);
    lost().breaks(LOST);
    lost().refusing(20..21).breaks(&[]);
    lost().with(Trouble::Wiped(Node::S2), 30..31).breaks(LOST);

    lost().with(Trouble::Restore, 30..31).breaks(&[]);
    lost().with(Trouble::Restore, 18..19).breaks(LOST);
    day().lacking(2, 50).with(Trouble::Restore, 30..31).breaks(LOST);

    let rolled_back = || lost().with(Trouble::RolledBack(Node::S2), 30..31);
    rolled_back().breaks(LOST);
    rolled_back().with(Trouble::Down(Node::S3), 15..25).breaks(&[]);
}

#[test]
#[ignore = "full tier: bad days"]
fn keys_can_be_written_and_read_while_there_is_a_majority() {
    let mut unread = day();
    unread.0.store.listings.drain(30..45);

    unread.breaks(&[Rule::RunningNodesAnswer]);

    let refusing = || day().refusing(30..32).with(Trouble::Down(Node::S2), 5..40);
    refusing().breaks(&[Rule::RunningNodesAnswer]);
    refusing().with(Trouble::Down(Node::S3), 5..40).breaks(&[]);
}

#[test]
#[ignore = "full tier: bad days"]
fn a_lock_has_one_holder() {
    let second_at =
        |second| day().holding(Lock::Contended, 20..25).holding(Lock::Contended, second..30);

    second_at(26).breaks(&[]);
    second_at(24).breaks(&[Rule::OneHolder]);
    second_at(24).with(Trouble::Restore, 22..23).breaks(&[]);
    second_at(24).with(Trouble::Restore, 12..13).breaks(&[Rule::OneHolder]);
}

#[test]
#[ignore = "full tier: bad days"]
fn a_session_that_is_not_renewed_expires_within_one_term() {
    day().holding(Lock::Abandoned, 10..41).breaks(&[]);
    day().holding(Lock::Abandoned, 10..42).breaks(&[Rule::DeadHoldersLose]);

    let mut with_election = day().holding(Lock::Abandoned, 10..55);
    with_election.0.store.terms.insert(2, Duration::from_secs(25));
    with_election.breaks(&[]);
}

#[test]
#[ignore = "full tier: bad days"]
fn a_session_without_a_ttl_ends_exactly_if_its_machine_dies() {
    let held_until = |second| day().holding(Lock::OfMachine(Node::A2), 1..second);

    held_until(END).breaks(&[]);
    held_until(36).losing(Node::A2, 15).breaks(&[]);
    held_until(37).losing(Node::A2, 15).breaks(&[Rule::DeadHoldersLose]);
    held_until(30).with(Trouble::GossipClosed(Node::A2), 15..40).breaks(&[Rule::LivingHoldersKeep]);
}
