//! A server's list of the load balancers in the machines' records. The request is only the topic.

use prost::Message;

pub(crate) const TOPIC: &[u8] = b"load-balancers:";

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Records {
    #[prost(message, repeated, tag = "1")]
    pub load_balancers: Vec<Record>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Record {
    #[prost(string, tag = "1")]
    pub node: String,
    /// The address of the node in the catalog; empty if the catalog lacks the node.
    #[prost(string, tag = "2")]
    pub address: String,
    #[prost(bool, tag = "3")]
    pub is_removed: bool,
}
