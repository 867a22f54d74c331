//! The messages of the facts of checks, of minimums and of silences, since format 18.

use crate::format::error::Fault;
use crate::min_healthy;
use model::damping::{Mark, Suppression};
use model::{EndingKind, Folded, Index, Timestamp};
use prost::{Message, Oneof};

#[derive(Clone, PartialEq, Oneof)]
pub(in crate::format) enum Fact {
    /// Whether it has expired.
    #[prost(bool, tag = "15")]
    Heartbeat(bool),
    #[prost(message, tag = "16")]
    Ended(Ending),
    #[prost(uint64, tag = "17")]
    SilentSince(u64),
    #[prost(uint64, tag = "18")]
    DrainingSince(u64),
    /// Version 0.3 skips this one without a loss, because the notes of the check show the same numbers.
    #[prost(message, tag = "19")]
    Flapping(Flapping),
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(in crate::format) struct Flapping {
    #[prost(uint32, tag = "1")]
    pub failures: u32,
    #[prost(uint64, tag = "2")]
    pub first: u64,
    #[prost(uint64, tag = "3")]
    pub began: u64,
    #[prost(uint64, optional, tag = "4")]
    pub up_since: Option<u64>,
    #[prost(uint64, tag = "5")]
    pub end: u64,
    #[prost(uint64, tag = "6")]
    pub index: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Ending {
    /// 0 crashed, 1 stopped, 2 finished, 3 lost.
    #[prost(uint32, tag = "1")]
    pub kind: u32,
    #[prost(string, tag = "2")]
    pub text: String,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(in crate::format) struct Minimum {
    #[prost(uint32, tag = "1")]
    pub count: u32,
    #[prost(uint64, tag = "2")]
    pub stated_at: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct SetMinimum {
    #[prost(string, tag = "1")]
    pub service: String,
    #[prost(message, optional, tag = "2")]
    pub minimum: Option<Minimum>,
    #[prost(uint64, optional, tag = "3")]
    pub unchanged: Option<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Silence {
    #[prost(string, tag = "1")]
    pub kind: String,
    #[prost(string, tag = "2")]
    pub node: String,
    #[prost(string, tag = "3")]
    pub service: String,
    #[prost(string, tag = "4")]
    pub component: String,
    #[prost(string, tag = "5")]
    pub reason: String,
    #[prost(uint64, optional, tag = "6")]
    pub expires: Option<u64>,
}

impl From<&model::Fact> for Fact {
    fn from(fact: &model::Fact) -> Self {
        match fact {
            model::Fact::Heartbeat { has_expired } => Fact::Heartbeat(*has_expired),
            model::Fact::Ended(ending) => {
                Fact::Ended(Ending { kind: ending.kind as u32, text: ending.text.clone() })
            }
            model::Fact::Silent { since } => Fact::SilentSince(since.0),
            model::Fact::Draining { since } => Fact::DrainingSince(since.0),
            model::Fact::Flapping(mark) => Fact::Flapping(mark.into()),
        }
    }
}

impl TryFrom<Fact> for model::Fact {
    type Error = Fault;

    fn try_from(fact: Fact) -> Result<Self, Fault> {
        Ok(match fact {
            Fact::Heartbeat(has_expired) => model::Fact::Heartbeat { has_expired },
            Fact::Ended(Ending { kind, text }) => {
                let kind = *EndingKind::ALL.get(kind as usize).ok_or(Fault::Unknown("ending"))?;
                model::Fact::Ended(model::Ending { kind, text })
            }
            Fact::SilentSince(time) => model::Fact::Silent { since: Timestamp(time) },
            Fact::DrainingSince(time) => model::Fact::Draining { since: Timestamp(time) },
            Fact::Flapping(mark) => model::Fact::Flapping(mark.into()),
        })
    }
}

impl From<&Mark> for Flapping {
    fn from(Mark { suppression, end, index }: &Mark) -> Self {
        Flapping {
            failures: suppression.failures,
            first: suppression.first.0,
            began: suppression.began.0,
            up_since: suppression.up_since.map(|time| time.0),
            end: end.0,
            index: index.0,
        }
    }
}

impl From<Flapping> for Mark {
    fn from(mark: Flapping) -> Self {
        let suppression = Suppression {
            failures: mark.failures,
            first: Timestamp(mark.first),
            began: Timestamp(mark.began),
            up_since: mark.up_since.map(Timestamp),
        };

        Mark { suppression, end: Timestamp(mark.end), index: Index(mark.index) }
    }
}

impl From<&min_healthy::Minimum> for Minimum {
    fn from(minimum: &min_healthy::Minimum) -> Self {
        Minimum { count: minimum.count, stated_at: minimum.stated_at.0 }
    }
}

impl From<Minimum> for min_healthy::Minimum {
    fn from(minimum: Minimum) -> Self {
        min_healthy::Minimum { count: minimum.count, stated_at: Index(minimum.stated_at) }
    }
}

impl From<&min_healthy::SetMinimum> for SetMinimum {
    fn from(set: &min_healthy::SetMinimum) -> Self {
        SetMinimum {
            service: set.service.to_string(),
            minimum: set.minimum.as_ref().map(Into::into),
            unchanged: set.unchanged.map(|index| index.0),
        }
    }
}

impl From<SetMinimum> for min_healthy::SetMinimum {
    fn from(set: SetMinimum) -> Self {
        min_healthy::SetMinimum {
            service: Folded::new(&set.service),
            minimum: set.minimum.map(Into::into),
            unchanged: set.unchanged.map(Index),
        }
    }
}

impl From<&crate::Silence> for Silence {
    fn from(silence: &crate::Silence) -> Self {
        let crate::Silence { kind, node, service, component, reason, expires } = silence.clone();

        Silence { kind, node, service, component, reason, expires: expires.map(|time| time.0) }
    }
}

impl From<Silence> for crate::Silence {
    fn from(silence: Silence) -> Self {
        let Silence { kind, node, service, component, reason, expires } = silence;

        crate::Silence { kind, node, service, component, reason, expires: expires.map(Timestamp) }
    }
}
