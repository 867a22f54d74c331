//! The faults that a server sees, and the agents that it hears from.

use algorithms::hash::{FNV_START, fnv1a};
use bytes::Bytes;
use prost::Message;
use rutter_core::{Condition, ConditionKind};

#[derive(Message)]
struct Report {
    #[prost(message, repeated, tag = "1")]
    conditions: Vec<Listed>,
}

#[derive(Message)]
struct Listed {
    #[prost(string, tag = "1")]
    kind: String,
    #[prost(string, tag = "2")]
    node: String,
    #[prost(string, tag = "3")]
    text: String,
    #[prost(string, optional, tag = "4")]
    remedy: Option<String>,
}

#[derive(Message)]
struct Followers {
    /// A hash of each agent's name, so that 10,000 agents need only 80 kB.
    #[prost(fixed64, repeated, tag = "1")]
    names: Vec<u64>,
}

/// The hash by which a list of followers names an agent. An older agent states no name, and is listed by its address.
pub(crate) fn follower_key(name: &str) -> u64 {
    fnv1a(FNV_START, model::Folded::new(name).as_str().as_bytes())
}

/// Encodes the keys of followers for the leader.
pub(crate) fn encode_followers(names: Vec<u64>) -> Bytes {
    Followers { names }.encode_to_vec().into()
}

/// Decodes the keys of followers; `None` if the message is unreadable.
pub(crate) fn decode_followers(bytes: Bytes) -> Option<Vec<u64>> {
    Followers::decode(bytes).ok().map(|followers| followers.names)
}

/// Encodes conditions for another node.
pub(crate) fn encode(conditions: Vec<Condition>) -> Bytes {
    let listed = |Condition { kind, node, text, remedy }| Listed {
        kind: kind.word().to_owned(),
        node,
        text,
        remedy,
    };
    Report { conditions: conditions.into_iter().map(listed).collect() }.encode_to_vec().into()
}

/// Decodes conditions, and skips the kinds that this version does not know.
pub(crate) fn decode(bytes: Bytes) -> Vec<Condition> {
    let known = |Listed { kind, node, text, remedy }| {
        Some(Condition { kind: ConditionKind::named(&kind)?, node, text, remedy })
    };
    Report::decode(bytes).unwrap_or_default().conditions.into_iter().filter_map(known).collect()
}
