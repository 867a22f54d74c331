//! Distributes endpoints over slices, without IO. An endpoint stays in its slice, so that a change rewrites few slices.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// The most endpoints in one slice. Kubernetes uses the same limit for its own slices.
pub const MAX_ENDPOINTS: usize = 100;

/// Returns the addresses of each slice: first the `existing` slices in their order, then any new slices. An empty list
/// means that the slice should be deleted.
pub fn distribute<T>(desired: &BTreeMap<IpAddr, T>, existing: &[Vec<IpAddr>]) -> Vec<Vec<IpAddr>> {
    let mut unplaced: BTreeSet<IpAddr> = desired.keys().copied().collect();
    let keep = |old: &Vec<IpAddr>| {
        Vec::from_iter(old.iter().copied().filter(|it| unplaced.remove(it)).take(MAX_ENDPOINTS))
    };
    let mut slices: Vec<_> = existing.iter().map(keep).collect();

    // Slices that have changed must be written anyway, so they are filled first.
    let mut order = Vec::from_iter(0..slices.len());
    order.sort_by_key(|at| slices[*at] == existing[*at]);
    let mut unplaced = unplaced.into_iter().peekable();
    for at in order {
        let room = MAX_ENDPOINTS - slices[at].len();
        slices[at].extend(unplaced.by_ref().take(room));
    }

    while unplaced.peek().is_some() {
        slices.push(unplaced.by_ref().take(MAX_ENDPOINTS).collect());
    }
    slices
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::btree_set;
    use proptest::prelude::*;

    fn addresses(numbers: impl IntoIterator<Item = u32>) -> BTreeMap<IpAddr, ()> {
        numbers.into_iter().map(|it| (IpAddr::V4(it.into()), ())).collect()
    }

    #[test]
    fn a_replaced_endpoint_changes_one_slice() {
        let before = distribute(&addresses(0..250), &[]);
        assert_eq!(Vec::from_iter(before.iter().map(Vec::len)), [100, 100, 50]);
        let after = distribute(&addresses((0..251).filter(|it| *it != 120)), &before);
        assert_eq!(
            Vec::from_iter(before.iter().zip(&after).map(|(one, other)| one == other)),
            [true, false, true]
        );
    }

    proptest! {
        #[test]
        fn each_endpoint_is_in_one_slice_and_stays_there(old in btree_set(0..400_u32, 0..300), new in btree_set(0..400_u32, 0..300)) {
            let old = addresses(old);
            let new = addresses(new);
            let before = distribute(&old, &[]);
            // A response was lost, and all slices were created twice.
            let after = distribute(&new, &[before.clone(), before.clone()].concat());
            let mut all = after.concat();
            all.sort();
            prop_assert!(all.iter().eq(new.keys()));
            prop_assert!(after.iter().all(|it| it.len() <= MAX_ENDPOINTS));
            for (before, after) in before.iter().zip(&after) {
                prop_assert!(before.iter().all(|it| !new.contains_key(it) || after.contains(it)));
            }
            prop_assert_eq!(distribute(&new, &after), after);
        }
    }
}
