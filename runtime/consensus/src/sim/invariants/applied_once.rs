//! Each command is applied at most once, and none that was rejected.

use std::collections::BTreeSet;

/// Checks the index and number of all applied commands.
pub(in crate::sim) fn check(state: &[(u64, u64)], may_be_applied: impl Fn(u64) -> bool) {
    let mut seen = BTreeSet::new();
    let mut before = None;
    for (index, number) in state {
        assert!(Some(*index) > before, "index {index} after {before:?}");
        before = Some(*index);
        assert!(seen.insert(*number), "command {number} was applied twice");
        assert!(may_be_applied(*number), "command {number} was rejected, or never made");
    }
}
