//! Compares indexes by their relations: to zero, to each other, and to the previous response for the same URL.

use std::collections::{BTreeMap, BTreeSet};

/// An index as it was recorded and as it was received.
#[derive(Debug, Clone, Copy, Default)]
pub struct Pair {
    pub recorded: u64,
    pub received: u64,
}

/// The indexes of a story so far.
#[derive(Debug, Default)]
pub struct Indexes {
    /// The start of a server is not part of a story, so all indexes up to these count as one.
    start: Pair,
    /// By URL and by place in the response.
    previous: BTreeMap<(String, String), Pair>,
}

impl Indexes {
    /// For a story that begins at these indexes.
    pub fn after(start: Pair) -> Indexes {
        Indexes { start, ..Indexes::default() }
    }

    /// The differences in the indexes of a response. Opaque ones, those of events, have no order.
    pub fn compare(
        &mut self,
        url: &str,
        mut found: Vec<(String, Pair)>,
        are_opaque: bool,
    ) -> Vec<String> {
        let lift = |index: u64, start: u64| if index > 1 { index.max(start) } else { index };
        let mut differences = Vec::new();
        for (place, pair) in &mut found {
            let recorded = lift(pair.recorded, self.start.recorded);
            let received = lift(pair.received, self.start.received);
            *pair = Pair { recorded, received };
            let previous = self.previous.insert((url.to_owned(), place.clone()), *pair);
            let agree_on = |index| (recorded == index) == (received == index);
            let moved_alike = previous.is_none_or(|old| match are_opaque {
                true => (recorded == old.recorded) == (received == old.received),
                false => recorded.cmp(&old.recorded) == received.cmp(&old.received),
            });
            if !(agree_on(0) && moved_alike && (agree_on(1) || !are_opaque)) {
                differences.push(format!("{place}: index {pair:?} after {previous:?}"));
            }
        }
        let ranks = |of: fn(&Pair) -> u64| -> Vec<usize> {
            let all: BTreeSet<u64> = found.iter().map(|(_, pair)| of(pair)).collect();
            found.iter().map(|(_, pair)| all.range(..of(pair)).count()).collect()
        };
        if ranks(|pair| pair.recorded) != ranks(|pair| pair.received) {
            differences.push(format!("order or equality of indexes differs: {found:?}"));
        }
        differences
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each response has pairs of a recorded and a received index.
    #[track_caller]
    fn check(responses: &[&[(u64, u64)]], are_opaque: bool, expected: usize) {
        let mut indexes = Indexes::after(Pair { recorded: 10, received: 5 });
        let differences = responses.iter().flat_map(|pairs| {
            let pairs = pairs.iter().map(|&(recorded, received)| Pair { recorded, received });
            indexes.compare("/", ('a'..).map(String::from).zip(pairs).collect(), are_opaque)
        });
        assert_eq!(differences.count(), expected);
    }

    #[test]
    fn only_relations_count() {
        check(&[&[(20, 7), (30, 8)], &[(20, 7), (31, 99)]], false, 0);
        check(&[&[(8, 4), (9, 3)]], false, 0);
        check(&[&[(0, 7)]], false, 1);
        check(&[&[(20, 7), (30, 7)]], false, 1);
        check(&[&[(20, 7)], &[(20, 8)]], false, 1);
        check(&[&[(20, 8)], &[(21, 7)]], false, 1);
        check(&[&[(20, 8)], &[(21, 7)]], true, 0);
        check(&[&[(20, 8)], &[(21, 8)]], true, 1);
        check(&[&[(1, 7)]], true, 1);
    }
}
