//! Suggests the known word that was probably intended by an unknown one.

pub mod names;

/// Longer words are not compared, because no key is as long.
const MAX_COMPARED: usize = 64;

/// A word of this length is taken for the beginning of a longer one: `password` for `password_file`.
const SHORTEST_BEGINNING: usize = 4;

/// The known word that is most similar to `typed`, if it is similar enough.
pub fn nearest<'k>(typed: &str, known: impl Iterator<Item = &'k str>) -> Option<&'k str> {
    if typed.len() > MAX_COMPARED {
        return None;
    }
    let is_beginning = |name: &str| typed.len() >= SHORTEST_BEGINNING && name.starts_with(typed);
    let far = |name: &str| if is_beginning(name) { 1 } else { strsim::levenshtein(typed, name) };
    let nearest = known.map(|name| (far(name), name)).min_by_key(|(far, _)| *far);
    nearest.filter(|(far, _)| *far <= typed.len() / 3 + 1).map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_similar_word_is_suggested() {
        for (typed, expected) in [
            ("intervall", Some("interval")),
            ("pth", Some("path")),
            ("urls", None),
            ("inter", Some("interval")),
            (&"interval".repeat(9), None),
        ] {
            assert_eq!(nearest(typed, ["path", "interval"].into_iter()), expected, "{typed}");
        }
        assert_eq!(nearest("path", std::iter::empty()), None);
    }
}
