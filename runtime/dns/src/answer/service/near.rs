//! Responses that prefer the instances in this node's availability zone.
//!
//! | near instances | addresses | SRV records |
//! |---|---|---|
//! | enough | only theirs | theirs, then the others with a higher priority number |
//! | too few | theirs, then the others | theirs, then the others with the same priority |
//!
//! What is enough depends on the query's tag and type, so rows only record whether they are near. Nothing here is
//! inlined: without a preferred zone, a response pays for one branch.

use crate::answer::Answer;
use crate::encoded::ServiceRow;
use crate::pick::RecordChoice;
use catalog::why::{FAR_PRIORITY, Nearness};

/// Length of an SRV record's priority, weight and port, which precede its target.
const BEFORE_TARGET: usize = 6;

impl<'a> Answer<'a, '_, '_> {
    /// Narrows the `selected` rows to the near ones if these are enough, and otherwise puts them first. Returns how
    /// many rows are left.
    #[inline(always)]
    pub(in crate::answer) fn prefer_near(
        &mut self,
        service: &ServiceRow,
        tag: Option<u64>,
        choice: RecordChoice,
        selected: u32,
    ) -> u32 {
        match self.context.encoded.enough_near {
            None => selected,
            Some(_) => self.narrow(service, tag, choice).unwrap_or(selected),
        }
    }

    /// Returns the number of near rows if the far ones were removed.
    #[inline(never)]
    fn narrow(
        &mut self,
        service: &ServiceRow,
        tag: Option<u64>,
        choice: RecordChoice,
    ) -> Option<u32> {
        let nearness = self.nearness(service, tag, choice)?;
        self.scratch.put_near_first(service, tag, choice, nearness.spills_over());
        (!nearness.spills_over()).then_some(nearness.near)
    }

    /// Writes the SRV records of the selected rows, near ones first, so that far ones are dropped first.
    #[inline(never)]
    pub(super) fn put_targets_near_first(&mut self, service: &'a ServiceRow, tag: Option<u64>) {
        let Some(nearness) = self.nearness(service, tag, RecordChoice::Srv) else {
            return self.put_targets(service);
        };
        self.scratch.put_near_first(service, tag, RecordChoice::Srv, true);
        self.put_targets(service);
        if nearness.spills_over() {
            return;
        }
        for far in self.scratch.accepted.iter().filter(|it| !it.at.find(service).1.is_near) {
            self.writer.overwrite(far.target_at - BEFORE_TARGET, &FAR_PRIORITY.to_be_bytes());
        }
    }

    /// Counts the selected rows; `None` if the zone makes no difference among them.
    fn nearness(
        &self,
        service: &ServiceRow,
        tag: Option<u64>,
        choice: RecordChoice,
    ) -> Option<Nearness> {
        let nearness = service.nearness(tag, choice, self.context.encoded.enough_near_now()?);
        (nearness.near > 0 && nearness.far > 0).then_some(nearness)
    }
}
