//! The key of the maps by name.

use model::Folded;
use std::borrow::Borrow;
use std::hash::{Hash, Hasher};

/// A folded name that is looked up by its bytes.
///
/// A change of a map clones the neighbouring keys, which allocates nothing for this one. And a short name is inline, so
/// a query compares it without a further access to memory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Key(Folded);

impl From<&Folded> for Key {
    fn from(name: &Folded) -> Key {
        Key(name.clone())
    }
}

impl Borrow<[u8]> for Key {
    #[inline]
    fn borrow(&self) -> &[u8] {
        self.0.as_str().as_bytes()
    }
}

impl Hash for Key {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.as_str().as_bytes().hash(state);
    }
}
