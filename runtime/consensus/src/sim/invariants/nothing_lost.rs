//! Each acknowledged command is applied at the index in its response.

use std::collections::BTreeMap;

/// Compares the index and number of all applied commands with the acknowledged numbers and their
/// indexes.
pub(in crate::sim) fn check(state: &[(u64, u64)], acknowledged: impl Iterator<Item = (u64, u64)>) {
    let applied: BTreeMap<_, _> = state.iter().map(|(index, number)| (*number, *index)).collect();
    for (number, index) in acknowledged {
        assert_eq!(applied.get(&number), Some(&index), "the acknowledged command {number}");
    }
}
