//! What a node publishes about itself. The tags stay encoded: a node holds those of all members, and rarely reads them.

use super::put_text;
use super::reader::{Malformed, WireReader};
use crate::member::{TAG_COUNT_MAX, TAGS_MAX, Tags, check_name};

/// What a node publishes about itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Profile {
    /// The node's ID.
    pub(crate) id: u128,
    /// A newer version replaces an older one.
    pub(crate) version: u64,
    /// Its name.
    pub(crate) name: String,
    /// Each key and its value, as texts.
    tags: Box<[u8]>,
}

impl Profile {
    pub(crate) fn new(id: u128, version: u64, name: String, tags: &Tags) -> Profile {
        let mut bytes = Vec::new();
        for (key, value) in tags {
            put_text(&mut bytes, key);
            put_text(&mut bytes, value);
        }
        Profile { id, version, name, tags: bytes.into() }
    }

    pub(crate) fn tags(&self) -> Tags {
        self.pairs().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    pub(crate) fn tag(&self, key: &str) -> Option<&str> {
        self.pairs().find(|pair| pair.0 == key).map(|pair| pair.1)
    }

    /// Whether both differ at most in their version.
    pub(crate) fn has_content_of(&self, other: &Profile) -> bool {
        self.name == other.name && self.tags == other.tags
    }

    fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        let mut reader = WireReader::new(&self.tags);
        std::iter::from_fn(move || Some((reader.text().ok()?, reader.text().ok()?)))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.extend(self.id.to_be_bytes());
        out.extend(self.version.to_be_bytes());
        put_text(out, &self.name);
        out.extend_from_slice(&self.tags);
    }

    pub(super) fn read(reader: &mut WireReader<'_>) -> Result<Profile, Malformed> {
        let id = reader.u128()?;
        let version = reader.u64()?;
        let name = reader.text()?;
        let tags = reader.rest();
        let mut count = 0;
        let mut bytes = 0;
        while !reader.is_empty() {
            bytes += reader.text()?.len() + reader.text()?.len();
            count += 1;
        }
        if check_name(name).is_err() || count > TAG_COUNT_MAX || bytes > TAGS_MAX {
            return Err(Malformed);
        }
        Ok(Profile { id, version, name: name.to_owned(), tags: tags.into() })
    }
}
