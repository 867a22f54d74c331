//! The errors of a server, as its agents receive them.

use catalog::acl::Lack;
use catalog::acl::quotas::{Exceeded, LIMITS};
use prost::{Enumeration, Message};
use rutter_core::{BackupError, Denied, MembershipError, ReadError, WriteError};

/// Why a server did not execute a request.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct RpcFailure {
    #[prost(enumeration = "Cause", tag = "1")]
    pub cause: i32,
    #[prost(string, tag = "2")]
    pub text: String,
    /// `amount` and `limit` are the size and its limit for `TooLarge`, and the free space and the reserve for `DiskFull`.
    #[prost(uint64, tag = "3")]
    amount: u64,
    #[prost(uint64, tag = "4")]
    limit: u64,
    /// For `Lacks`, the missing permission and the name of the resource. For `OverQuota`, the names of the limit and the quota.
    #[prost(string, repeated, tag = "5")]
    details: Vec<String>,
    /// With `AgentDenied`: whether an operator has removed the agent's machine.
    #[prost(bool, tag = "6")]
    pub is_removed: bool,
}

/// The kinds of failures. A receiver reads a kind that it does not know as `Unknown`: the request may have taken effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Enumeration)]
pub(crate) enum Cause {
    Unknown = 0,
    NoLeader = 1,
    Busy = 2,
    TooLarge = 3,
    DiskFull = 4,
    Unsupported = 5,
    /// This server cannot do it now; another one may.
    Unavailable = 6,
    /// The server does not know which rows the agent follows, so the agent must list them again.
    NoFeed = 7,
    NotFound = 8,
    Refused = 9,
    /// A token lacks a permission.
    Lacks = 10,
    UnknownToken = 11,
    OverQuota = 12,
    AgentDenied = 13,
}

impl RpcFailure {
    pub fn new(cause: Cause, text: impl Into<String>) -> RpcFailure {
        RpcFailure { cause: cause.into(), text: text.into(), ..RpcFailure::default() }
    }

    /// The failure for every request of a machine that an operator has removed.
    pub fn removed() -> RpcFailure {
        let text = "an operator has removed this machine; run `rutter reset` on it, or join with a new invitation";
        RpcFailure { is_removed: true, ..RpcFailure::new(Cause::AgentDenied, text) }
    }

    /// The reason, if the server does not allow the request.
    pub fn denied(&self) -> Option<Denied> {
        Some(match (self.cause(), &self.details[..]) {
            (Cause::Lacks, [right, name]) => Lack::named(right, name)?.into(),
            (Cause::UnknownToken, _) => Denied::UnknownToken,
            (Cause::OverQuota, [limit, quota]) => {
                let limit = LIMITS.into_iter().find(|known| known == limit)?;
                Exceeded { quota: quota.as_str().into(), limit, text: self.text.clone() }.into()
            }
            (Cause::AgentDenied, _) => Denied::Agent(self.text.clone()),
            _ => return None,
        })
    }

    /// The failure for a request that the server does not understand, because a newer version has sent it.
    pub fn too_new() -> RpcFailure {
        let text = "the server does not know this request; upgrade the servers before the agents";
        RpcFailure::new(Cause::Unsupported, text)
    }
}

impl From<BackupError> for RpcFailure {
    fn from(error: BackupError) -> RpcFailure {
        match error {
            BackupError::Read(_) => RpcFailure::new(Cause::NoLeader, ""),
            BackupError::Write(error) => error.into(),
            BackupError::Busy => RpcFailure::new(Cause::Busy, ""),
            BackupError::Refused(text) => RpcFailure::new(Cause::Refused, text),
        }
    }
}

impl From<RpcFailure> for BackupError {
    fn from(failure: RpcFailure) -> BackupError {
        match failure.cause() {
            Cause::NoLeader | Cause::Unavailable => ReadError::NoLeader.into(),
            Cause::Busy => BackupError::Busy,
            _ => BackupError::Refused(failure.text),
        }
    }
}

impl From<WriteError> for RpcFailure {
    fn from(error: WriteError) -> RpcFailure {
        let sized =
            |cause, amount, limit| RpcFailure { amount, limit, ..RpcFailure::new(cause, "") };
        match error {
            WriteError::NoLeader => RpcFailure::new(Cause::NoLeader, ""),
            WriteError::Busy => RpcFailure::new(Cause::Busy, ""),
            WriteError::TooLarge { size, limit } => {
                sized(Cause::TooLarge, size as u64, limit as u64)
            }
            WriteError::DiskFull { free, reserve } => sized(Cause::DiskFull, free, reserve),
            WriteError::Unsupported(text) => RpcFailure::new(Cause::Unsupported, text),
            WriteError::Denied(denied) => (*denied).into(),
            WriteError::Unknown(text) => RpcFailure::new(Cause::Unknown, text),
            WriteError::Stopped => RpcFailure::new(Cause::Unavailable, "the server shuts down"),
        }
    }
}

impl From<RpcFailure> for WriteError {
    fn from(failure: RpcFailure) -> WriteError {
        let size = |number| usize::try_from(number).unwrap_or(usize::MAX);
        match failure.cause() {
            Cause::NoLeader | Cause::Unavailable => WriteError::NoLeader,
            Cause::Busy => WriteError::Busy,
            Cause::TooLarge => {
                WriteError::TooLarge { size: size(failure.amount), limit: size(failure.limit) }
            }
            Cause::DiskFull => {
                WriteError::DiskFull { free: failure.amount, reserve: failure.limit }
            }
            Cause::Unsupported => WriteError::Unsupported(failure.text),
            _ => match failure.denied() {
                Some(denied) => WriteError::Denied(denied.into()),
                None => WriteError::Unknown(failure.text),
            },
        }
    }
}

impl From<MembershipError> for RpcFailure {
    fn from(error: MembershipError) -> RpcFailure {
        match error {
            MembershipError::NoLeader => RpcFailure::new(Cause::NoLeader, ""),
            MembershipError::NotFound(text) => RpcFailure::new(Cause::NotFound, text),
            MembershipError::Refused(text) => RpcFailure::new(Cause::Refused, text),
            MembershipError::Unknown(text) => RpcFailure::new(Cause::Unknown, text),
        }
    }
}

impl From<RpcFailure> for MembershipError {
    fn from(failure: RpcFailure) -> MembershipError {
        match failure.cause() {
            Cause::NoLeader | Cause::Unavailable => MembershipError::NoLeader,
            Cause::NotFound => MembershipError::NotFound(failure.text),
            Cause::Refused | Cause::Unsupported => MembershipError::Refused(failure.text),
            _ if failure.denied().is_some() => MembershipError::Refused(failure.text),
            _ => MembershipError::Unknown(failure.text),
        }
    }
}

impl From<Denied> for RpcFailure {
    fn from(denied: Denied) -> RpcFailure {
        let (cause, details) = match &denied {
            Denied::Lacks(lack) => (Cause::Lacks, vec![lack.right().to_owned(), lack.name.clone()]),
            Denied::UnknownToken => (Cause::UnknownToken, Vec::new()),
            Denied::OverQuota(it) => {
                (Cause::OverQuota, vec![it.limit.to_owned(), it.quota.to_string()])
            }
            Denied::Agent(_) => (Cause::AgentDenied, Vec::new()),
        };
        RpcFailure { details, ..RpcFailure::new(cause, denied.to_string()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(failure: RpcFailure) -> RpcFailure {
        RpcFailure::decode(&failure.encode_to_vec()[..]).expect("what was written is read")
    }

    #[test]
    fn an_error_is_the_same_at_the_agent() {
        for error in [
            WriteError::NoLeader,
            WriteError::Busy,
            WriteError::TooLarge { size: 5, limit: 4 },
            WriteError::DiskFull { free: 1, reserve: 2 },
            WriteError::Unsupported("too new".into()),
            WriteError::Unknown("lost".into()),
        ] {
            assert_eq!(WriteError::from(sent(error.clone().into())), error);
        }
        for error in [
            MembershipError::NoLeader,
            MembershipError::NotFound("a server".into()),
            MembershipError::Refused("no majority".into()),
            MembershipError::Unknown("lost".into()),
        ] {
            assert_eq!(MembershipError::from(sent(error.clone().into())), error);
        }
    }

    #[test]
    fn a_refusal_is_the_same_at_the_agent() {
        for denied in [
            Lack::named("key:write", "a/b").unwrap().into(),
            Denied::UnknownToken,
            Exceeded { quota: "shop".into(), limit: LIMITS[0], text: "full".into() }.into(),
            Denied::Agent("shut out".into()),
        ] {
            assert_eq!(sent(denied.clone().into()).denied(), Some(denied));
        }
    }

    #[test]
    fn a_server_that_stops_is_replaced_and_an_unknown_cause_leaves_the_outcome_open() {
        assert_eq!(WriteError::from(sent(WriteError::Stopped.into())), WriteError::NoLeader);
        let newer = RpcFailure { cause: 99, ..RpcFailure::new(Cause::Busy, "new") };
        assert_eq!(WriteError::from(sent(newer)), WriteError::Unknown("new".into()));
    }
}
