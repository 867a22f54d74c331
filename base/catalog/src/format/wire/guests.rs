//! The messages of guests, since format 16.

use super::log::CommandKind;
use super::rows::{Check, Instance};
use crate::format::error::Fault;
use crate::{Command, GuestChange, GuestReport};
use model::{CheckId, Index, InstanceId, NodeName, Status};
use prost::{Message, Oneof};

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Guest {
    #[prost(message, required, tag = "1")]
    pub instance: Instance,
    #[prost(message, repeated, tag = "2")]
    pub checks: Vec<Check>,
    #[prost(uint64, tag = "3")]
    pub since: u64,
    #[prost(message, repeated, tag = "4")]
    pub reports: Vec<Report>,
    #[prost(bool, tag = "5")]
    pub is_released: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Report {
    #[prost(string, tag = "1")]
    pub check: String,
    #[prost(string, tag = "2")]
    pub status: String,
    #[prost(string, tag = "3")]
    pub output: String,
    #[prost(uint64, tag = "4")]
    pub index: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Change {
    #[prost(string, tag = "1")]
    pub host: String,
    #[prost(string, tag = "2")]
    pub id: String,
    #[prost(oneof = "Kind", tags = "3, 4, 5, 6")]
    pub kind: Option<Kind>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(in crate::format) enum Kind {
    #[prost(message, tag = "3")]
    Host(Box<Guest>),
    #[prost(message, tag = "4")]
    Report(Report),
    #[prost(message, tag = "5")]
    Release(()),
    #[prost(message, tag = "6")]
    Forget(()),
}

impl From<&crate::Guest> for Guest {
    fn from(guest: &crate::Guest) -> Self {
        Guest {
            instance: (&guest.instance).into(),
            checks: guest.checks.iter().map(Into::into).collect(),
            since: guest.since.0,
            reports: guest.reports.iter().map(Into::into).collect(),
            is_released: guest.is_released,
        }
    }
}

impl TryFrom<Guest> for crate::Guest {
    type Error = Fault;

    fn try_from(guest: Guest) -> Result<Self, Fault> {
        Ok(crate::Guest {
            instance: guest.instance.try_into()?,
            checks: guest.checks.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            since: Index(guest.since),
            reports: guest.reports.into_iter().map(Into::into).collect(),
            is_released: guest.is_released,
        })
    }
}

impl From<&GuestReport> for Report {
    fn from(report: &GuestReport) -> Self {
        Report {
            check: report.check.to_string(),
            status: report.status.as_str().to_owned(),
            output: report.output.to_string(),
            index: report.index.0,
        }
    }
}

impl From<Report> for GuestReport {
    fn from(report: Report) -> Self {
        GuestReport {
            check: CheckId::new(report.check),
            status: Status::parse(&report.status),
            output: report.output.into(),
            index: Index(report.index),
        }
    }
}

pub(in crate::format) fn command(
    host: &NodeName,
    id: &InstanceId,
    change: &GuestChange,
) -> CommandKind {
    let kind = match change {
        GuestChange::Host(guest) => Kind::Host(Box::new((&**guest).into())),
        GuestChange::Report(report) => Kind::Report((&**report).into()),
        GuestChange::Release => Kind::Release(()),
        GuestChange::Forget => Kind::Forget(()),
    };

    CommandKind::Guest(Box::new(Change {
        host: host.to_string(),
        id: id.to_string(),
        kind: Some(kind),
    }))
}

impl Change {
    pub fn into_command(self) -> Result<Command, Fault> {
        let change = match self.kind.ok_or(Fault::Unknown("change of a guest"))? {
            Kind::Host(guest) => GuestChange::Host(Box::new((*guest).try_into()?)),
            Kind::Report(report) => GuestChange::Report(Box::new(report.into())),
            Kind::Release(()) => GuestChange::Release,
            Kind::Forget(()) => GuestChange::Forget,
        };

        Ok(Command::Guest(NodeName::new(self.host), InstanceId::new(self.id), change))
    }
}
