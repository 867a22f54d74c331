//! The question to the proxies of another node, and its response. They travel over the TCP port of gossip.

use catalog::InstanceKey;
use model::{Folded, Index, Tenant};
use prost::{Message, Oneof};
use rutter_core::{DelayCause, ProxyDelay, ProxyGoal, ProxyQuestion};

/// The start of such a request.
pub(crate) const TOPIC: &[u8] = b"proxies:";

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Question {
    /// Whether the sender waits until the instances are served, instead of unused.
    #[prost(bool, tag = "1")]
    wants_served: bool,
    /// The index that the proxies must have applied.
    #[prost(uint64, tag = "2")]
    index: u64,
    #[prost(message, repeated, tag = "3")]
    instances: Vec<Instance>,
}

#[derive(Clone, PartialEq, Message)]
struct Instance {
    #[prost(string, tag = "1")]
    node: String,
    #[prost(string, tag = "2")]
    id: String,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Response {
    /// The proxies that have not reached the goal.
    #[prost(message, repeated, tag = "1")]
    pub delays: Vec<Delay>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Delay {
    #[prost(string, tag = "1")]
    sink: String,
    /// Without a cause that the receiver knows, the sink has not applied the index.
    #[prost(oneof = "Cause", tags = "2, 3, 4")]
    cause: Option<Cause>,
}

#[derive(Clone, PartialEq, Oneof)]
enum Cause {
    #[prost(uint64, tag = "2")]
    Connections(u64),
    #[prost(string, tag = "3")]
    Withheld(String),
    #[prost(string, tag = "4")]
    Unknown(String),
}

impl From<&ProxyQuestion> for Question {
    fn from(question: &ProxyQuestion) -> Question {
        let keys = question.instances.iter();
        let instances =
            keys.map(|key| Instance { node: key.node.to_string(), id: key.id.to_string() });

        Question {
            wants_served: question.goal == ProxyGoal::Served,
            index: question.index.0,
            instances: instances.collect(),
        }
    }
}

impl From<Question> for ProxyQuestion {
    fn from(question: Question) -> ProxyQuestion {
        let instances = question.instances.iter().map(|instance| InstanceKey {
            tenant: Tenant::DEFAULT,
            node: Folded::new(&instance.node),
            id: Folded::new(&instance.id),
        });

        ProxyQuestion {
            goal: if question.wants_served { ProxyGoal::Served } else { ProxyGoal::Unused },
            index: Index(question.index),
            instances: instances.collect(),
        }
    }
}

impl From<ProxyDelay> for Delay {
    fn from(delay: ProxyDelay) -> Delay {
        let cause = match delay.cause {
            DelayCause::Unapplied => None,
            DelayCause::Connections(count) => Some(Cause::Connections(count)),
            DelayCause::Withheld(state) => Some(Cause::Withheld(state)),
            DelayCause::Unknown(reason) => Some(Cause::Unknown(reason)),
        };

        Delay { sink: delay.sink, cause }
    }
}

impl From<Delay> for ProxyDelay {
    fn from(delay: Delay) -> ProxyDelay {
        let cause = match delay.cause {
            None => DelayCause::Unapplied,
            Some(Cause::Connections(count)) => DelayCause::Connections(count),
            Some(Cause::Withheld(state)) => DelayCause::Withheld(state),
            Some(Cause::Unknown(reason)) => DelayCause::Unknown(reason),
        };

        ProxyDelay { sink: delay.sink, cause }
    }
}
