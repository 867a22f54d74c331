//! A member, as other nodes see it.

use std::collections::BTreeMap;
use std::net::SocketAddr;

/// The most members of a datacenter. Failed and left ones count, but make room for living ones.
pub const MEMBERS_MAX: usize = 100_000;

/// The longest name of a node, in bytes; also the longest name of a datacenter.
pub const NAME_MAX: usize = 128;

/// The limit for the tags of a node: the sum of all keys and values in bytes, as in serf. So they fit into a datagram.
pub const TAGS_MAX: usize = 512;

/// The limit for the number of tags.
pub const TAG_COUNT_MAX: usize = 64;

/// Texts that a member publishes about itself.
pub type Tags = BTreeMap<String, String>;

/// Why a node cannot publish this. Nothing changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProfileError {
    /// The name of the node or datacenter is empty or longer than [`NAME_MAX`].
    #[error("the name {0:?} is empty or longer than {NAME_MAX} bytes")]
    Name(String),
    /// The tags are longer than [`TAGS_MAX`], or more than [`TAG_COUNT_MAX`].
    #[error("{count} tags with {bytes} bytes; the limits are {TAG_COUNT_MAX} and {TAGS_MAX}")]
    Tags {
        /// The number of tags.
        count: usize,
        /// The bytes of all keys and values.
        bytes: usize,
    },
}

/// A node that takes part in gossip, or did until recently.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Its name, unique among members.
    pub name: String,
    /// Its random ID, by which two nodes of the same name are distinguished.
    pub id: u128,
    /// The address that it advertises, for UDP and TCP.
    pub address: SocketAddr,
    /// What it publishes about itself.
    pub tags: Tags,
    /// Whether it is alive.
    pub status: Status,
}

/// Whether a member is alive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Status {
    /// It answers, or is only suspected not to.
    #[default]
    Alive,
    /// It has announced that it leaves (others see `Left` at once), or an operator has declared it. In the second case,
    /// it is alive again with its next message, or has left when it fails.
    Leaving,
    /// It has left in order, or was made to leave by an operator.
    Left,
    /// It does not answer any more.
    Failed,
}

/// Rejects an invalid name.
pub(crate) fn check_name(name: &str) -> Result<(), ProfileError> {
    match name.is_empty() || name.len() > NAME_MAX {
        true => Err(ProfileError::Name(name.to_owned())),
        false => Ok(()),
    }
}

/// Rejects tags above the limits.
pub(crate) fn check_tags(tags: &Tags) -> Result<(), ProfileError> {
    let bytes = tags.iter().map(|(key, value)| key.len() + value.len()).sum();
    match bytes > TAGS_MAX || tags.len() > TAG_COUNT_MAX {
        true => Err(ProfileError::Tags { count: tags.len(), bytes }),
        false => Ok(()),
    }
}
