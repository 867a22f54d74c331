//! How well this node works itself (Lifeguard, "LHA-Probe").
//!
//! A node whose probes fail although other members receive its requests has found a dead one. If not even those respond,
//! the fault is probably its own: it then probes less often and waits longer.

/// Scores are below this, as memberlist's `AwarenessMaxMultiplier`.
const LIMIT: u32 = 8;

#[derive(Debug, Default)]
pub(super) struct Health {
    /// 0 is best.
    score: u32,
    /// How many members were requested to probe the one that does not respond, and how many have received that.
    requested: u32,
    relayed: u32,
    is_probing: bool,
}

impl Health {
    pub(super) fn score(&self) -> u32 {
        self.score
    }

    /// By how much time limits are multiplied.
    pub(super) fn factor(&self) -> u32 {
        self.score + 1
    }

    pub(super) fn worsen(&mut self, by: u32) {
        self.score = (self.score + by).min(LIMIT - 1);
    }

    pub(super) fn probe_began(&mut self) {
        *self = Health { score: self.score, is_probing: true, ..Health::default() };
    }

    pub(super) fn probe_requested(&mut self) {
        self.requested += 1;
    }

    pub(super) fn probe_relayed(&mut self) {
        self.relayed += 1;
    }

    /// The last probe is over. Without other members to request, a failure may always be this node's fault.
    pub(super) fn probe_ended(&mut self, has_failed: bool) {
        if !std::mem::take(&mut self.is_probing) {
            return;
        }
        match (has_failed, self.requested) {
            (false, _) => self.score = self.score.saturating_sub(1),
            (true, 0) => self.worsen(1),
            (true, requested) => self.worsen(requested.saturating_sub(self.relayed)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(requested: u32, relayed: u32, has_failed: bool, expected: u32) {
        let mut health = Health { score: 3, ..Health::default() };
        health.probe_began();
        (0..requested).for_each(|_| health.probe_requested());
        (0..relayed).for_each(|_| health.probe_relayed());
        health.probe_ended(has_failed);
        assert_eq!(health.score(), expected);
        health.probe_ended(has_failed);
        assert_eq!(health.score(), expected, "a probe counts once");
    }

    #[test]
    fn only_a_failure_that_may_be_its_own_worsens_the_score() {
        check(0, 0, false, 2);
        check(3, 1, false, 2);
        check(0, 0, true, 4);
        check(3, 3, true, 3);
        check(3, 1, true, 5);
        check(9, 0, true, 7);
    }
}
