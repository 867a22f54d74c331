//! What must always hold, one file each. That each term has one leader is checked in `consensus`.

mod applied_once;
mod index_never_falls;
mod linearizable;
mod nothing_lost;
mod reads_are_current;
mod same_state;

use consensus::sim::Violations;

pub(super) use applied_once::AppliedOnce;
pub(super) use index_never_falls::IndexNeverFalls;
pub(super) use linearizable::{Linearizable, Op, Response};
pub(super) use nothing_lost::{Fate, NothingLost};
pub(super) use reads_are_current::ReadsAreCurrent;
pub(super) use same_state::SameState;

/// All invariants of one world. Clones share what they have seen.
#[derive(Clone)]
pub(super) struct Invariants {
    pub violations: Violations,
    pub applied_once: AppliedOnce,
    pub index_never_falls: IndexNeverFalls,
    pub linearizable: Linearizable,
    pub nothing_lost: NothingLost,
    pub reads_are_current: ReadsAreCurrent,
    pub same_state: SameState,
}

impl Invariants {
    pub fn new(violations: Violations) -> Invariants {
        Invariants {
            applied_once: AppliedOnce::new(violations.clone()),
            index_never_falls: IndexNeverFalls::new(violations.clone()),
            linearizable: Linearizable::new(violations.clone()),
            nothing_lost: NothingLost::new(violations.clone()),
            reads_are_current: ReadsAreCurrent(violations.clone()),
            same_state: SameState::new(violations.clone()),
            violations,
        }
    }
}
