//! A small map of texts in one slice.
//!
//! Most rows have one or two entries, for which a tree would take ten times the memory. Maps are rarely
//! changed, so clones share the slice. It is behind a second pointer, which takes half the space in a row.

use crate::Text;
use std::fmt;
use std::sync::{Arc, LazyLock};

/// A sorted map from text to text, for the `meta` and tagged addresses of nodes and services.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TextMap(Arc<Arc<[(Text, Text)]>>);

impl Default for TextMap {
    fn default() -> TextMap {
        static EMPTY: LazyLock<TextMap> = LazyLock::new(|| TextMap(Arc::default()));
        EMPTY.clone()
    }
}

impl TextMap {
    /// A map without entries.
    pub fn new() -> TextMap {
        TextMap::default()
    }

    /// How many entries there are.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The value of a key.
    pub fn get(&self, key: &str) -> Option<&Text> {
        let at = self.0.binary_search_by(|(held, _)| held.as_str().cmp(key)).ok()?;
        Some(&self.0[at].1)
    }

    /// The entries as one shared slice, in the order of their keys.
    pub fn pairs(&self) -> &Arc<[(Text, Text)]> {
        &self.0
    }

    /// The entries in the order of their keys.
    pub fn iter(&self) -> Iter<'_> {
        self.0.iter().map(|(key, value)| (key, value))
    }

    /// Inserts an entry. Each call allocates a new block, so build larger maps with `collect`.
    pub fn insert(&mut self, key: Text, value: Text) {
        *self = self.0.iter().cloned().chain([(key, value)]).collect();
    }

    /// Becomes a clone of `known` if both are equal, so that they share one allocation. Otherwise it shares the texts that
    /// are equal at the same place.
    pub fn share(&mut self, known: &TextMap) {
        if self == known {
            *self = known.clone();
        } else if let Some(own) = Arc::get_mut(&mut self.0).and_then(Arc::get_mut) {
            for ((key, value), (known_key, known_value)) in own.iter_mut().zip(known) {
                key.share(known_key);
                value.share(known_value);
            }
        }
    }
}

/// The entries of a map.
pub type Iter<'m> = std::iter::Map<
    std::slice::Iter<'m, (Text, Text)>,
    fn(&'m (Text, Text)) -> (&'m Text, &'m Text),
>;

/// The last of several entries with the same key wins.
impl FromIterator<(Text, Text)> for TextMap {
    fn from_iter<I: IntoIterator<Item = (Text, Text)>>(entries: I) -> TextMap {
        let mut entries: Vec<(Text, Text)> = entries.into_iter().collect();
        // The sort keeps the order of equal keys, and of each pair the later one overwrites the first.
        entries.sort_by(|(a, _), (b, _)| a.cmp(b));
        entries.dedup_by(|later, first| {
            let same = later.0 == first.0;
            if same {
                std::mem::swap(&mut later.1, &mut first.1);
            }
            same
        });
        if entries.is_empty() { TextMap::new() } else { TextMap(Arc::new(entries.into())) }
    }
}

impl<const N: usize> From<[(Text, Text); N]> for TextMap {
    fn from(entries: [(Text, Text); N]) -> TextMap {
        entries.into_iter().collect()
    }
}

impl<'m> IntoIterator for &'m TextMap {
    type Item = (&'m Text, &'m Text);
    type IntoIter = Iter<'m>;

    fn into_iter(self) -> Iter<'m> {
        self.iter()
    }
}

impl fmt::Debug for TextMap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn it_has_the_same_entries_as_a_btree_map() {
        for keys in ["", "a", "ba", "abca", "zzyyxx", "cabcabcab"] {
            let entries = || {
                let numbered = keys.chars().enumerate();
                numbered.map(|(at, key)| (Text::from(key), Text::from(at.to_string())))
            };
            let map: TextMap = entries().collect();
            let tree: BTreeMap<Text, Text> = entries().collect();
            assert!(map.iter().eq(&tree), "{map:?}, {tree:?}");
            for key in ["", "a", "b", "c", "x", "z"] {
                assert_eq!(map.get(key), tree.get(key), "{key} of {keys}");
            }
        }
    }

    #[test]
    fn equal_maps_can_share_one_allocation() {
        let known = TextMap::from([("version".into(), "1.2.3".into())]);
        let mut same = TextMap::from([("version".into(), "1.2.3".into())]);
        let mut other = TextMap::from([("version".into(), "1.2.4".into())]);
        same.share(&known);
        other.share(&known);
        assert!(Arc::ptr_eq(&same.0, &known.0) && other != known);
    }
}
