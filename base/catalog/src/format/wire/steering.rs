//! The messages of weights, kept drains and service ports, since format 16. A number of 0 means "not set".

use super::rows::Check;
use crate::format::error::Fault;
use crate::steering::{self, Change, Selector, WeightRule};
use model::{Folded, ServiceName};
use prost::{Message, Oneof};
use std::num::NonZeroU16;

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Steering {
    #[prost(uint32, tag = "1")]
    pub port: u32,
    #[prost(message, repeated, tag = "2")]
    pub weights: Vec<Rule>,
    #[prost(message, repeated, tag = "3")]
    pub drains: Vec<Check>,
    /// Since format 17.
    #[prost(bool, tag = "4")]
    pub is_http: bool,
}

/// A selector, with or without a weight.
#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Rule {
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(string, tag = "2")]
    pub node: String,
    #[prost(string, tag = "3")]
    pub tag: String,
    #[prost(uint32, tag = "4")]
    pub weight: u32,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Steer {
    #[prost(string, tag = "1")]
    pub service: String,
    #[prost(oneof = "Kind", tags = "2, 3, 4, 5, 6, 7")]
    pub change: Option<Kind>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(in crate::format) enum Kind {
    #[prost(message, tag = "2")]
    SetWeight(Rule),
    #[prost(message, tag = "3")]
    RemoveWeight(Rule),
    #[prost(uint32, tag = "4")]
    SetPort(u32),
    #[prost(message, tag = "5")]
    KeepDrain(Box<Check>),
    #[prost(message, tag = "6")]
    ForgetDrains(Rule),
    /// Since format 17.
    #[prost(uint32, tag = "7")]
    SetHttpPort(u32),
}

pub(in crate::format) fn write_number(number: Option<NonZeroU16>) -> u32 {
    number.map_or(0, |number| number.get().into())
}

pub(in crate::format) fn read_number(number: u32) -> Result<Option<NonZeroU16>, Fault> {
    match u16::try_from(number) {
        Ok(number) => Ok(NonZeroU16::new(number)),
        Err(_) => Err(Fault::Damaged(format!("a weight or port of {number}"))),
    }
}

impl From<&Selector> for Rule {
    fn from(Selector { id, node, tag }: &Selector) -> Rule {
        Rule { id: id.to_string(), node: node.to_string(), tag: tag.to_string(), weight: 0 }
    }
}

impl From<Rule> for Selector {
    fn from(Rule { id, node, tag, .. }: Rule) -> Selector {
        Selector { id: Folded::new(&id), node: Folded::new(&node), tag: Folded::new(&tag) }
    }
}

impl From<&WeightRule> for Rule {
    fn from(rule: &WeightRule) -> Rule {
        Rule { weight: rule.weight.get().into(), ..Rule::from(&rule.selector) }
    }
}

impl TryFrom<Rule> for WeightRule {
    type Error = Fault;

    fn try_from(rule: Rule) -> Result<Self, Fault> {
        let weight = read_number(rule.weight)?.ok_or(Fault::Unknown("weight"))?;
        Ok(WeightRule { selector: rule.into(), weight })
    }
}

impl From<&steering::Steering> for Steering {
    fn from(row: &steering::Steering) -> Self {
        Steering {
            port: write_number(row.port),
            is_http: row.is_http,
            weights: row.weights.iter().map(Into::into).collect(),
            drains: row.drains.iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<Steering> for steering::Steering {
    type Error = Fault;

    fn try_from(row: Steering) -> Result<Self, Fault> {
        Ok(steering::Steering {
            port: read_number(row.port)?,
            is_http: row.is_http,
            weights: row.weights.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            drains: row.drains.into_iter().map(Into::into).collect(),
        })
    }
}

impl From<&steering::Steer> for Steer {
    fn from(steer: &steering::Steer) -> Self {
        let change = match &steer.change {
            Change::SetWeight(rule) => Kind::SetWeight(rule.into()),
            Change::RemoveWeight(selector) => Kind::RemoveWeight(selector.into()),
            Change::SetPort(port) => Kind::SetPort(write_number(*port)),
            Change::SetHttpPort(port) => Kind::SetHttpPort(port.get().into()),
            Change::KeepDrain(check) => Kind::KeepDrain(Box::new((&**check).into())),
            Change::ForgetDrains(selector) => Kind::ForgetDrains(selector.into()),
        };

        Steer { service: steer.service.to_string(), change: Some(change) }
    }
}

impl TryFrom<Steer> for steering::Steer {
    type Error = Fault;

    fn try_from(steer: Steer) -> Result<Self, Fault> {
        let change = match steer.change.ok_or(Fault::Unknown("change of a service"))? {
            Kind::SetWeight(rule) => Change::SetWeight(rule.try_into()?),
            Kind::RemoveWeight(rule) => Change::RemoveWeight(rule.into()),
            Kind::SetPort(port) => Change::SetPort(read_number(port)?),
            Kind::SetHttpPort(port) => {
                Change::SetHttpPort(read_number(port)?.ok_or(Fault::Unknown("service port"))?)
            }
            Kind::KeepDrain(check) => Change::KeepDrain(Box::new((*check).into())),
            Kind::ForgetDrains(rule) => Change::ForgetDrains(rule.into()),
        };

        Ok(steering::Steer { service: ServiceName::new(steer.service), change })
    }
}
