//! The faults that a server sees.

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
}

/// Encodes conditions for another node.
pub(crate) fn encode(conditions: Vec<Condition>) -> Bytes {
    let listed =
        |Condition { kind, node, text }| Listed { kind: kind.word().to_owned(), node, text };
    Report { conditions: conditions.into_iter().map(listed).collect() }.encode_to_vec().into()
}

/// Decodes those of the kinds that this version knows.
pub(crate) fn decode(bytes: Bytes) -> Vec<Condition> {
    let known = |it: Listed| Some(ConditionKind::named(&it.kind)?.about(&it.node, it.text));
    Report::decode(bytes).unwrap_or_default().conditions.into_iter().filter_map(known).collect()
}
