//! The messages of weights, kept drains and service ports, since format 16. A number of 0 means "not set".

use super::drains::KeptDrain;
use super::rows::Check;
use crate::drain::kept;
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
    /// The drains, if each is only a check.
    #[prost(message, repeated, tag = "3")]
    pub checks: Vec<Check>,
    /// Since format 17.
    #[prost(bool, tag = "4")]
    pub is_http: bool,
    /// The drains otherwise. Since format 18.
    #[prost(message, repeated, tag = "5")]
    pub drains: Vec<KeptDrain>,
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
    #[prost(oneof = "Kind", tags = "2, 3, 4, 5, 6, 7, 8, 9")]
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
    KeepCheck(Box<Check>),
    #[prost(message, tag = "6")]
    ForgetDrains(Rule),
    /// Since format 17.
    #[prost(uint32, tag = "7")]
    SetHttpPort(u32),
    /// Since format 18, like the next one.
    #[prost(message, tag = "8")]
    KeepDrain(KeptDrain),
    #[prost(message, tag = "9")]
    ForgetTagDrain(Rule),
}

/// A drain without selections, which is stored as its check.
fn write_bare(drain: &kept::KeptDrain) -> Option<Check> {
    let drain = drain.of_instance()?;

    if drain.selections.is_empty() { Some((&drain.check).into()) } else { None }
}

fn read_bare(check: Check) -> Result<kept::KeptDrain, Fault> {
    let drain = kept::InstanceDrain { check: check.try_into()?, selections: Vec::new() };

    Ok(kept::KeptDrain::Instance(drain))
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
        let mut message = Steering {
            port: write_number(row.port),
            is_http: row.is_http,
            weights: row.weights.iter().map(Into::into).collect(),
            ..Steering::default()
        };

        match row.drains.iter().map(write_bare).collect() {
            Some(checks) => message.checks = checks,
            None => message.drains = row.drains.iter().map(Into::into).collect(),
        }
        message
    }
}

impl TryFrom<Steering> for steering::Steering {
    type Error = Fault;

    fn try_from(row: Steering) -> Result<Self, Fault> {
        let bare = row.checks.into_iter().map(read_bare);
        let others = row.drains.into_iter().map(TryInto::try_into);

        Ok(steering::Steering {
            port: read_number(row.port)?,
            is_http: row.is_http,
            weights: row.weights.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            drains: bare.chain(others).collect::<Result<_, _>>()?,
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
            Change::KeepDrain(drain) => match write_bare(drain) {
                Some(check) => Kind::KeepCheck(Box::new(check)),
                None => Kind::KeepDrain((&**drain).into()),
            },
            Change::ForgetTagDrain(selector) => Kind::ForgetTagDrain(selector.into()),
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
            Kind::KeepCheck(check) => Change::KeepDrain(Box::new(read_bare(*check)?)),
            Kind::KeepDrain(drain) => Change::KeepDrain(Box::new(drain.try_into()?)),
            Kind::ForgetTagDrain(rule) => Change::ForgetTagDrain(rule.into()),
            Kind::ForgetDrains(rule) => Change::ForgetDrains(rule.into()),
        };

        Ok(steering::Steer { service: ServiceName::new(steer.service), change })
    }
}
