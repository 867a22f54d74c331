//! The messages about leases, which any node sends to the leader, as protobuf.

use super::values::millis;
use model::{Index, NodeName, Owner};
use prost::{Enumeration, Message, Oneof};
use rutter_core::{HolderState, JobStatus, LeaseReport};
use std::time::Duration;

/// A request to the leader.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Request {
    #[prost(oneof = "Operation", tags = "1, 2, 3")]
    pub operation: Option<Operation>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(crate) enum Operation {
    #[prost(message, tag = "1")]
    Renew(Renewal),
    #[prost(message, tag = "2")]
    StandBy(Standby),
    /// Requests the reports for operators.
    #[prost(message, tag = "3")]
    List(()),
}

/// The holder of a lease says that it still works.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Renewal {
    #[prost(string, tag = "1")]
    pub owner: String,
    #[prost(string, tag = "2")]
    pub node: String,
    #[prost(uint64, tag = "3")]
    pub term: u64,
    #[prost(message, required, tag = "4")]
    pub status: Status,
}

/// Another node says that it would take the lease.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Standby {
    #[prost(string, tag = "1")]
    pub owner: String,
    #[prost(string, tag = "2")]
    pub node: String,
    /// Whether it would try the job out now.
    #[prost(bool, tag = "3")]
    pub offers_trial: bool,
    /// Whether its trial has just succeeded.
    #[prost(bool, tag = "4")]
    pub is_ready: bool,
    /// The last [`Reply::failure`], for a new leader that has not heard the holder itself.
    #[prost(message, optional, tag = "5")]
    pub failure: Option<Status>,
}

/// The response to any request.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Reply {
    /// For a renewal: false if the sender no longer has the lease.
    #[prost(bool, tag = "1")]
    pub is_renewed: bool,
    /// For a renewal: the node to which the sender must hand the lease over.
    #[prost(string, optional, tag = "2")]
    pub successor: Option<String>,
    /// For a renewal: whether any node is on standby.
    #[prost(bool, tag = "3")]
    pub has_standby: bool,
    /// For a renewal: when the job last succeeded on any holder, in milliseconds since 1970.
    #[prost(uint64, optional, tag = "4")]
    pub last_success_ms: Option<u64>,
    /// For a node on standby: whether it is to try the job out now.
    #[prost(bool, tag = "5")]
    pub may_try: bool,
    /// For a node on standby: whether the holder works without failing.
    #[prost(bool, tag = "6")]
    pub has_succeeded: bool,
    #[prost(message, repeated, tag = "7")]
    pub reports: Vec<Report>,
    /// For a node on standby: how the job has failed, unless it has succeeded since.
    #[prost(message, optional, tag = "8")]
    pub failure: Option<Status>,
}

/// A [`JobStatus`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Status {
    #[prost(bool, tag = "1")]
    is_failing: bool,
    #[prost(uint64, optional, tag = "2")]
    since_success_ms: Option<u64>,
    #[prost(bool, tag = "3")]
    confirms_rows: bool,
    #[prost(uint64, tag = "4")]
    listed: u64,
    #[prost(uint64, tag = "5")]
    held: u64,
    #[prost(uint64, optional, tag = "6")]
    applied: Option<u64>,
    #[prost(uint64, optional, tag = "7")]
    behind_ms: Option<u64>,
    #[prost(string, repeated, tag = "8")]
    diagnostics: Vec<String>,
}

/// A [`LeaseReport`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Report {
    #[prost(string, tag = "1")]
    owner: String,
    #[prost(string, optional, tag = "2")]
    holder: Option<String>,
    #[prost(enumeration = "State", tag = "3")]
    state: i32,
    #[prost(message, optional, tag = "4")]
    status: Option<Status>,
    #[prost(uint64, optional, tag = "5")]
    since_success_ms: Option<u64>,
    #[prost(uint64, tag = "6")]
    in_catalog: u64,
    #[prost(bool, tag = "7")]
    has_aged: bool,
}

/// The variants of [`HolderState`]. A variant that the receiver does not know counts as `Unreported`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Enumeration)]
pub(crate) enum State {
    Unreported = 0,
    Working = 1,
    Silent = 2,
    Vacant = 3,
}

impl From<JobStatus> for Status {
    fn from(status: JobStatus) -> Status {
        Status {
            is_failing: status.is_failing,
            since_success_ms: status.since_success.map(millis),
            confirms_rows: status.confirms_rows,
            listed: status.listed as u64,
            held: status.held as u64,
            applied: status.applied.map(|index| index.0),
            behind_ms: status.behind.map(millis),
            diagnostics: status.diagnostics,
        }
    }
}

impl From<Status> for JobStatus {
    fn from(status: Status) -> JobStatus {
        JobStatus {
            is_failing: status.is_failing,
            since_success: status.since_success_ms.map(Duration::from_millis),
            confirms_rows: status.confirms_rows,
            listed: count(status.listed),
            held: count(status.held),
            applied: status.applied.map(Index),
            behind: status.behind_ms.map(Duration::from_millis),
            diagnostics: status.diagnostics,
        }
    }
}

impl From<LeaseReport> for Report {
    fn from(report: LeaseReport) -> Report {
        let (state, status) = match report.state {
            HolderState::Working(status) => (State::Working, Some(status.into())),
            HolderState::Silent => (State::Silent, None),
            HolderState::Unreported => (State::Unreported, None),
            HolderState::Vacant => (State::Vacant, None),
        };

        Report {
            owner: report.owner.to_string(),
            holder: report.holder.map(|node| node.to_string()),
            state: state.into(),
            status,
            since_success_ms: report.since_success.map(millis),
            in_catalog: report.in_catalog as u64,
            has_aged: report.has_aged,
        }
    }
}

impl From<Report> for LeaseReport {
    fn from(report: Report) -> LeaseReport {
        let state = match report.state() {
            State::Working => HolderState::Working(report.status.unwrap_or_default().into()),
            State::Silent => HolderState::Silent,
            State::Unreported => HolderState::Unreported,
            State::Vacant => HolderState::Vacant,
        };

        LeaseReport {
            owner: Owner::new(&report.owner),
            holder: report.holder.map(NodeName::new),
            state,
            since_success: report.since_success_ms.map(Duration::from_millis),
            in_catalog: count(report.in_catalog),
            has_aged: report.has_aged,
        }
    }
}

fn count(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}
