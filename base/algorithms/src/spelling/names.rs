//! Finds the known name that is most similar to a misspelt one.
//!
//! There may be a hundred thousand names, and a user waits for the result. So most are excluded by
//! their length and by the characters that they contain, and the edit distance is computed only for the
//! few others.

/// Only this many characters of a name are compared, because the cost grows with the length.
const MAX_LENGTH: usize = 128;

/// The maximum number of names that are examined; later ones are ignored.
const MAX_NAMES: usize = 250_000;

/// The maximum number of names for which the edit distance is computed; later ones are ignored.
const MAX_COMPARED: usize = 4_096;

/// The maximum edit distance of a similar name.
const MAX_DISTANCE: usize = 4;

/// The known name that is most similar to `name`, if any is similar enough.
///
/// Never returns the name itself; of several equally similar names, returns the first. Case is ignored.
/// The edit distance may be up to a third of the length, but at least 1 and at most 4. An edit inserts,
/// deletes or replaces a character, or swaps two adjacent ones.
pub fn nearest<'n>(name: &str, known: impl IntoIterator<Item = &'n str>) -> Option<&'n str> {
    let mut pattern = Pattern::new(name);
    let mut best = None;
    let mut compared = 0;
    for other in known.into_iter().take(MAX_NAMES).filter(|other| !other.is_empty()) {
        if !pattern.may_be_similar(other) {
            continue;
        }
        compared += 1;
        match pattern.distance() {
            Some(0) if other.to_lowercase() == name.to_lowercase() => {}
            Some(distance) => {
                best = Some(other);
                let Some(smaller @ 1..) = distance.checked_sub(1) else { break };
                pattern.max_distance = smaller;
            }
            None => {}
        }
        if compared == MAX_COMPARED {
            break;
        }
    }
    best
}

/// The misspelt name, with buffers for the comparison with others.
struct Pattern {
    chars: Vec<char>,
    /// How often each character occurs. Several characters share a bucket.
    counts: [i16; BUCKETS],
    /// Names with a larger edit distance are ignored. Smaller than the distance of the best name so far.
    max_distance: usize,
    other: Vec<char>,
}

/// The number of buckets for character counts.
const BUCKETS: usize = 64;

fn bucket(character: char) -> usize {
    character as usize % BUCKETS
}

impl Pattern {
    fn new(name: &str) -> Pattern {
        let mut chars = Vec::new();
        shorten(name, &mut chars);
        let mut counts = [0; BUCKETS];
        chars.iter().for_each(|character| counts[bucket(*character)] += 1);
        let max_distance = (chars.len() / 3).clamp(1, MAX_DISTANCE);
        let other = Vec::with_capacity(MAX_LENGTH);
        Pattern { chars, counts, max_distance, other }
    }

    /// Whether a name can be similar, judging by its length and by the characters that it contains.
    ///
    /// If so, it is stored for [`Pattern::distance`].
    fn may_be_similar(&mut self, other: &str) -> bool {
        // A name has at least as many bytes as characters.
        if other.len() + self.max_distance < self.chars.len() {
            return false;
        }
        shorten(other, &mut self.other);
        let own_length = self.chars.len();
        let other_length = self.other.len();
        if own_length.abs_diff(other_length) > self.max_distance {
            return false;
        }
        let mut counts = self.counts;
        // The characters of the other name that this one does not have.
        let mut surplus = 0;
        for character in &self.other {
            let left = &mut counts[bucket(*character)];
            *left -= 1;
            surplus += usize::from(*left < 0);
        }
        surplus.max(own_length + surplus - other_length) <= self.max_distance
    }

    /// The edit distance to the stored name; `None` if it is larger than `max_distance`.
    fn distance(&self) -> Option<usize> {
        // Long names mostly share their beginning, which costs no edits.
        let same = self.chars.iter().zip(&self.other).take_while(|(a, b)| a == b).count();
        let [own, other] = [&self.chars, &self.other].map(|it| String::from_iter(&it[same..]));
        Some(strsim::osa_distance(&own, &other)).filter(|it| *it <= self.max_distance)
    }
}

/// Replaces `chars` by the first characters of a name in lower case.
fn shorten(name: &str, chars: &mut Vec<char>) {
    chars.clear();
    match name.is_ascii() {
        true => {
            let bytes = name.bytes().take(MAX_LENGTH);
            chars.extend(bytes.map(|byte| char::from(byte.to_ascii_lowercase())));
        }
        false => chars.extend(name.chars().take(MAX_LENGTH).flat_map(char::to_lowercase)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn names_with_a_small_edit_distance_are_similar_and_others_are_not() {
        let known = ["web", "web-admin", "payments", "db", "Billing", "Ärger"];
        for (misspelt, expected) in [
            ("wbe", Some("web")),
            ("WEB", None),
            ("dB", None),
            ("webb", Some("web")),
            ("payment", Some("payments")),
            ("paymetns", Some("payments")),
            ("biling", Some("Billing")),
            ("web-amdin", Some("web-admin")),
            ("ärgre", Some("Ärger")),
            ("cache", None),
            ("", None),
            ("xy", None),
        ] {
            assert_eq!(nearest(misspelt, known), expected, "{misspelt}");
        }
        assert_eq!(nearest(&"x".repeat(100_000), known), None);
    }

    #[test]
    fn the_numbers_of_examined_and_compared_names_are_limited() {
        // These have the same characters in another order, so that each is compared.
        let far = vec!["xignn"; MAX_COMPARED - 1];
        let with = |more: &[&'static str]| [far.as_slice(), more].concat();
        assert_eq!(nearest("nginx", with(&["ngin"])), Some("ngin"));
        assert_eq!(nearest("nginx", with(&["xignn", "ngin"])), None);
        let others = vec!["something-else"; MAX_NAMES - 1];
        let with = |more: &[&'static str]| [others.as_slice(), more].concat();
        assert_eq!(nearest("nginx", with(&["ngin"])), Some("ngin"));
        assert_eq!(nearest("nginx", with(&["other", "ngin"])), None);
    }

    /// The same without the optimizations.
    fn reference<'n>(name: &str, known: &[&'n str]) -> Option<&'n str> {
        let folded = name.to_lowercase();
        let max = (folded.chars().count() / 3).clamp(1, MAX_DISTANCE);
        let names = known.iter().filter(|other| !other.is_empty());
        let distances =
            names.map(|other| (strsim::osa_distance(&folded, &other.to_lowercase()), *other));
        let similar = distances.filter(|(distance, _)| (1..=max).contains(distance));
        similar.min_by_key(|(distance, _)| *distance).map(|(_, other)| other)
    }

    proptest! {
        #[test]
        fn the_optimizations_do_not_change_the_result(
            name in "[abcÄ-]{0,14}",
            known in proptest::collection::vec("[abcäB-]{0,14}", 0..12),
        ) {
            let known: Vec<&str> = known.iter().map(String::as_str).collect();
            prop_assert_eq!(nearest(&name, known.iter().copied()), reference(&name, &known));
        }
    }
}
