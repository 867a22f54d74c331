//! How long a suspected member has to respond before it is declared failed.
//!
//! A node that suspects others because it is slow itself gets no agreement. So the time limit begins high, and each
//! further member that suspects the same one reduces it (Lifeguard, "LHA-Suspicion"; the formula is memberlist's).

use super::Time;
use crate::wire::Identity;
use std::collections::BTreeSet;
use std::time::Duration;

/// How many times the lowest time limit the highest one is (memberlist's `SuspicionMaxTimeoutMult`).
const HIGHEST: f64 = 6.0;

/// A member that did not respond to a probe.
#[derive(Debug)]
pub(super) struct Suspicion {
    pub(super) about: Identity,
    /// The member refutes the suspicion by raising it.
    pub(super) incarnation: u16,
    since: Time,
    lowest: Duration,
    /// How many members must agree with the first before the lowest time limit holds.
    needed: usize,
    from: BTreeSet<u128>,
}

impl Suspicion {
    /// Begins with the member that found it. `members` counts those alive, with this node.
    pub(super) fn new(
        about: Identity,
        incarnation: u16,
        from: u128,
        now: Time,
        members: usize,
        multiplier: u32,
        probe_period: Duration,
    ) -> Suspicion {
        let needed = usize::try_from(multiplier.saturating_sub(2)).unwrap_or(usize::MAX);
        // With so few members, not enough of them could agree.
        let needed = if members.saturating_sub(2) < needed { 0 } else { needed };
        let size = f64::from(u32::try_from(members.max(1)).unwrap_or(u32::MAX));
        let lowest = probe_period.mul_f64(f64::from(multiplier) * size.log10().max(1.0));
        Suspicion { about, incarnation, since: now, lowest, needed, from: BTreeSet::from([from]) }
    }

    /// Adds a member that suspects the same; returns whether that is new and matters.
    pub(super) fn confirm(&mut self, from: u128) -> bool {
        self.from.len() <= self.needed && self.from.insert(from)
    }

    pub(super) fn is_shared_by(&self, member: u128) -> bool {
        self.from.contains(&member)
    }

    /// When the member is declared failed.
    pub(super) fn deadline(&self) -> Time {
        let highest = if self.needed == 0 { 1.0 } else { HIGHEST };
        let agreeing = (self.from.len() - 1) as f64;
        let share = match self.needed {
            0 => 0.0,
            needed => (agreeing + 1.0).ln() / (needed as f64 + 1.0).ln(),
        };
        self.since + self.lowest.mul_f64((highest - share * (highest - 1.0)).max(1.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[track_caller]
    fn check(members: usize, agreeing: u128, expected_s: f64) {
        let about = Identity { id: 1, generation: 1, address: ([127, 0, 0, 1], 1).into() };
        let mut suspicion = Suspicion::new(about, 0, 0, Duration::ZERO, members, 4, SECOND);
        (1..=agreeing).for_each(|from| {
            suspicion.confirm(from);
        });
        let found = suspicion.deadline().as_secs_f64();
        assert!((found - expected_s).abs() < 0.1, "{members} members, {agreeing} agree: {found} s");
    }

    #[test]
    fn agreement_shortens_the_time_limit() {
        check(2, 0, 4.0);
        check(3, 0, 4.0);
        check(4, 0, 24.0);
        check(4, 1, 11.4);
        check(4, 2, 4.0);
        check(4, 3, 4.0);
        check(100, 0, 48.0);
        check(100, 2, 8.0);
    }

    #[test]
    fn the_same_member_counts_once() {
        let about = Identity { id: 1, generation: 1, address: ([127, 0, 0, 1], 1).into() };
        let mut suspicion = Suspicion::new(about, 0, 7, Duration::ZERO, 10, 4, SECOND);
        assert!(!suspicion.confirm(7));
        assert!(suspicion.confirm(8));
        assert!(!suspicion.confirm(8));
        assert!(suspicion.confirm(9));
        assert!(!suspicion.confirm(10), "enough agree already");
    }
}
