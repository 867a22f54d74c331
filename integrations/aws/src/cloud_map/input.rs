//! Reads the members of a request that `shapes` has validated, so that types and required members need no check.

use model::cloud_map::Tags;
use model::{Text, TextMap};
use serde_json::Value;
use sha2::{Digest, Sha256};

/// A request, or a part of one; it may be absent.
#[derive(Debug, Clone, Copy)]
pub struct Input<'i>(pub &'i Value);

impl<'i> Input<'i> {
    /// A member that is a structure.
    pub fn part(self, name: &str) -> Input<'i> {
        Input(&self.0[name])
    }

    pub fn is_present(self) -> bool {
        !self.0.is_null()
    }

    /// A string that may be absent.
    pub fn optional(self, name: &str) -> Option<&'i str> {
        self.0[name].as_str()
    }

    /// A string; empty if it is absent.
    pub fn text(self, name: &str) -> &'i str {
        self.optional(name).unwrap_or_default()
    }

    /// A number. The model has none that is negative or larger.
    pub fn number(self, name: &str) -> Option<u32> {
        self.0[name].as_u64().and_then(|number| u32::try_from(number).ok())
    }

    /// The structures of a list.
    pub fn items(self, name: &str) -> impl Iterator<Item = Input<'i>> + use<'i> {
        self.0[name].as_array().into_iter().flatten().map(Input)
    }

    /// The strings of a list.
    pub fn texts(self, name: &str) -> impl Iterator<Item = &'i str> + use<'i> {
        self.items(name).filter_map(|item| item.0.as_str())
    }

    /// The entries of a map.
    pub fn entries(self, name: &str) -> impl Iterator<Item = (&'i str, &'i str)> + use<'i> {
        let entries = self.0[name].as_object().into_iter().flatten();
        entries.filter_map(|(key, value)| Some((key.as_str(), value.as_str()?)))
    }

    pub fn map(self, name: &str) -> TextMap {
        self.entries(name).map(|(key, value)| (key.into(), value.into())).collect()
    }

    pub fn description(self) -> Option<Text> {
        self.optional("Description").map(Text::new)
    }

    pub fn tags(self) -> Tags {
        self.items("Tags").map(|tag| (tag.text("Key").into(), tag.text("Value").into())).collect()
    }

    /// The idempotency token; empty if there is none.
    pub fn token(self) -> Text {
        self.optional("CreatorRequestId").unwrap_or(self.text("UpdaterRequestId")).into()
    }

    /// A hash of an operation and its parameters, which does not depend on their order or on the protocol.
    pub fn digest(self, operation: &str) -> u64 {
        let mut sorted = self.0.clone();
        sorted.sort_all_objects();
        let hash =
            Sha256::new().chain_update(operation).chain_update(sorted.to_string()).finalize();
        u64::from_be_bytes(*hash.first_chunk().expect("a hash has 32 bytes"))
    }
}
