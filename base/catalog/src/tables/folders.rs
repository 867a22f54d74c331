//! The index of the last change in each folder of keys, so that a list of folders need not read the keys in them.
//!
//! A folder is a prefix that ends with a slash. For each folder, the table counts the indexes of what is directly in it:
//! keys, tombstones, and the last change of each subfolder. A plain maximum would not do, because a rollback or a past view
//! brings older rows back.

use crate::keys::KvRowKey;
use imbl::OrdMap;
use model::Index;

/// The deepest level of folders that is indexed. It bounds the work of one write; deeper folders are read key by key.
const MAX_DEPTH: usize = 8;

/// How many direct members of each folder were last changed at each index.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Folders(OrdMap<(KvRowKey, Index), u32>);

/// The lengths of the indexed folders that contain a key, the outermost first.
fn folder_lengths(key: &[u8]) -> impl Iterator<Item = usize> {
    let slashes = key.iter().enumerate().filter(|(_, byte)| **byte == b'/');
    slashes.map(|(at, _)| at + 1).take(MAX_DEPTH)
}

/// The outermost indexed folder of a key whose name is at least as long as a prefix of the key.
pub(crate) fn folder_within(key: &KvRowKey, prefix: &KvRowKey) -> Option<KvRowKey> {
    let bytes = key.key.as_bytes();
    let length = folder_lengths(bytes).find(|length| *length >= prefix.key.as_bytes().len())?;
    Some(KvRowKey::new(key.tenant, &bytes[..length]))
}

impl Folders {
    /// Follows a key or a tombstone from one index to another. `None` stands for a row that does not exist.
    pub fn replace(&mut self, key: &KvRowKey, mut old: Option<Index>, mut new: Option<Index>) {
        let bytes = key.key.as_bytes();
        let lengths: Vec<usize> = folder_lengths(bytes).collect();

        for length in lengths.into_iter().rev() {
            if old == new {
                return;
            }

            let folder = KvRowKey::new(key.tenant, &bytes[..length]);
            let before = self.last_change(&folder);
            if let Some(old) = old {
                self.subtract(&folder, old);
            }
            if let Some(new) = new {
                *self.0.entry((folder.clone(), new)).or_default() += 1;
            }

            // To its parent, the folder is a member like a key.
            old = before;
            new = self.last_change(&folder);
        }
    }

    /// The last change or deletion of a key anywhere below an indexed folder.
    pub fn last_change(&self, folder: &KvRowKey) -> Option<Index> {
        let ((found, index), _) = self.0.get_prev(&(folder.clone(), Index(u64::MAX)))?;
        (found == folder).then_some(*index)
    }

    fn subtract(&mut self, folder: &KvRowKey, index: Index) {
        let key = (folder.clone(), index);
        match self.0.get_mut(&key) {
            Some(count) if *count > 1 => *count -= 1,
            _ => _ = self.0.remove(&key),
        }
    }
}
