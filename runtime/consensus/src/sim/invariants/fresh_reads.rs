//! A consistent read sees all that was acknowledged before it began.

/// Checks the state after a consistent read. `newest` is the highest index that was acknowledged
/// before the read.
pub(in crate::sim) fn check(state: &[(u64, u64)], newest: u64) {
    let reached = state.last().map_or(0, |(index, _)| *index);
    assert!(reached >= newest, "a consistent read at {reached} misses {newest}");
}
