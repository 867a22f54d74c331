//! The messages of kept drains with selections, and of drains of tags, since format 18.

use super::rows::Check;
use crate::drain::{self, kept};
use crate::format::error::Fault;
use model::{Folded, Timestamp};
use prost::{Message, Oneof};

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct KeptDrain {
    #[prost(oneof = "Kind", tags = "1, 2")]
    pub kind: Option<Kind>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(in crate::format) enum Kind {
    #[prost(message, tag = "1")]
    Instance(Box<InstanceDrain>),
    #[prost(message, tag = "2")]
    Tag(TagDrain),
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct InstanceDrain {
    #[prost(message, required, tag = "1")]
    pub check: Check,
    #[prost(message, repeated, tag = "2")]
    pub selections: Vec<Selection>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct TagDrain {
    #[prost(string, tag = "1")]
    pub service: String,
    #[prost(string, tag = "2")]
    pub tag: String,
    #[prost(string, tag = "3")]
    pub node: String,
    #[prost(string, tag = "4")]
    pub reason: String,
    #[prost(uint64, tag = "5")]
    pub since: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Selection {
    #[prost(string, tag = "1")]
    pub node: String,
    #[prost(string, tag = "2")]
    pub address: String,
    #[prost(string, tag = "3")]
    pub tag: String,
    /// Absent for all ids.
    #[prost(oneof = "Ids", tags = "4, 5")]
    pub ids: Option<Ids>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(in crate::format) enum Ids {
    #[prost(string, tag = "4")]
    Exactly(String),
    #[prost(string, tag = "5")]
    Generated(String),
}

impl From<&kept::KeptDrain> for KeptDrain {
    fn from(drain: &kept::KeptDrain) -> Self {
        let kind = match drain {
            kept::KeptDrain::Instance(drain) => Kind::Instance(Box::new(InstanceDrain {
                check: (&drain.check).into(),
                selections: drain.selections.iter().map(Into::into).collect(),
            })),
            kept::KeptDrain::Tag(drain) => Kind::Tag(TagDrain {
                service: drain.service.to_string(),
                tag: drain.tag.to_string(),
                node: drain.node.to_string(),
                reason: drain.reason.to_string(),
                since: drain.since.0,
            }),
        };

        KeptDrain { kind: Some(kind) }
    }
}

impl TryFrom<KeptDrain> for kept::KeptDrain {
    type Error = Fault;

    fn try_from(drain: KeptDrain) -> Result<Self, Fault> {
        Ok(match drain.kind.ok_or(Fault::Unknown("drain"))? {
            Kind::Instance(drain) => kept::KeptDrain::Instance(kept::InstanceDrain {
                check: drain.check.try_into()?,
                selections: drain.selections.into_iter().map(Into::into).collect(),
            }),
            Kind::Tag(drain) => kept::KeptDrain::Tag(kept::TagDrain {
                service: drain.service.as_str().into(),
                tag: Folded::new(&drain.tag),
                node: Folded::new(&drain.node),
                reason: drain.reason.into(),
                since: Timestamp(drain.since),
            }),
        })
    }
}

impl From<&drain::Selection> for Selection {
    fn from(selection: &drain::Selection) -> Self {
        Selection {
            node: selection.node.to_string(),
            address: selection.address.to_string(),
            tag: selection.tag.to_string(),
            ids: match &selection.ids {
                drain::Ids::Any => None,
                drain::Ids::Exactly(id) => Some(Ids::Exactly(id.to_string())),
                drain::Ids::Generated(stem) => Some(Ids::Generated(stem.to_string())),
            },
        }
    }
}

impl From<Selection> for drain::Selection {
    fn from(selection: Selection) -> Self {
        drain::Selection {
            node: Folded::new(&selection.node),
            address: Folded::new(&selection.address),
            tag: Folded::new(&selection.tag),
            ids: match selection.ids {
                None => drain::Ids::Any,
                Some(Ids::Exactly(id)) => drain::Ids::Exactly(Folded::new(&id)),
                Some(Ids::Generated(stem)) => drain::Ids::Generated(Folded::new(&stem)),
            },
        }
    }
}
