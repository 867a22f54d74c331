//! A text behind one pointer, for names that many rows have.
//!
//! A [`Text`] takes 16 bytes in each row, however many rows have the same. This takes 8, and one allocation for all
//! rows that share it.

use crate::Text;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::Arc;

/// A text that clones share; a null pointer if it is empty. It compares and hashes as its [`Text`].
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct SharedText(Option<Arc<Text>>);

impl SharedText {
    /// See [`Text::share`]. A text that has clones is left as it is.
    pub fn share(&mut self, known: &Text) {
        if let Some(text) = self.0.as_mut().and_then(Arc::get_mut) {
            text.share(known);
        }
    }

    /// Becomes a clone of `known` if both are equal.
    pub fn share_with(&mut self, known: &SharedText) {
        if self == known {
            *self = known.clone();
        }
    }
}

impl From<Text> for SharedText {
    fn from(text: Text) -> SharedText {
        SharedText((!text.is_empty()).then(|| Arc::new(text)))
    }
}

impl Deref for SharedText {
    type Target = Text;

    #[inline]
    fn deref(&self) -> &Text {
        static EMPTY: Text = Text::EMPTY;
        self.0.as_deref().unwrap_or(&EMPTY)
    }
}

impl Ord for SharedText {
    fn cmp(&self, other: &SharedText) -> Ordering {
        Text::cmp(self, other)
    }
}

impl PartialOrd for SharedText {
    fn partial_cmp(&self, other: &SharedText) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Hash for SharedText {
    fn hash<H: Hasher>(&self, state: &mut H) {
        Text::hash(self, state);
    }
}

impl fmt::Debug for SharedText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&**self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shared(text: &str) -> SharedText {
        Text::new(text).into()
    }

    #[test]
    fn it_compares_as_its_text() {
        let texts = ["", "a", "B", "a name that is not inline"];
        for (one, other) in texts.iter().flat_map(|one| texts.map(|other| (*one, other))) {
            assert_eq!(shared(one).cmp(&shared(other)), one.cmp(other));
            assert_eq!(shared(one) == shared(other), one == other);
        }
        assert_eq!(shared(""), SharedText::default());
    }

    #[test]
    fn only_equal_texts_are_shared() {
        let known = shared("web");
        let mut same = shared("web");
        let mut other = shared("Web");
        same.share_with(&known);
        other.share_with(&known);
        assert!(std::ptr::eq(&*same, &*known));
        assert_eq!(other.as_str(), "Web");
    }
}
