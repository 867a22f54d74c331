//! All messages between nodes, which servers and client agents both use. `docs/node-messages.md` describes them.
//!
//! Nothing here sends or handles a message. Numbers of kinds and fields never change, and are not used again.

pub mod agents;
pub mod authority;
pub mod backups;
mod failure;
pub mod federation;
pub mod findings;
mod forwarded;
pub mod invitations;
pub mod leader;
pub mod leases;
pub mod operator;
pub(crate) mod proxies;
pub(crate) mod roster;
pub mod servers;
pub(crate) mod sites;
mod values;

pub(crate) use values::key_bytes;

/// The kinds of requests. Their numbers are part of the protocol between servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A message of consensus.
    Log = 1,
    /// A write for the leader.
    Write = 2,
    /// A request for the index that a consistent read must wait for.
    Read = 3,
    /// The renewal of a session.
    Renew = 4,
    /// A change of the cluster's servers.
    Operate = 5,
    /// A request of a client agent.
    Agent = 6,
    /// The key of a root of the certificate authority, or a request to send it.
    RootKey = 12,
    /// A request for the time.
    Clock = 13,
    /// A message from a copy of the receiver, to decide which of the two keeps running.
    Claim = 14,
    /// A request for the faults that the receiver sees.
    Findings = 15,
    /// A request about leases.
    Lease = 16,
    /// A request for the client agents that follow the receiver.
    Followers = 17,
    /// The version of the sender's recovery secret, or the secret itself.
    RecoverySecret = 18,
    /// The sender's blocks for the whole cluster.
    Settings = 19,
}

impl Kind {
    pub const ALL: [Kind; 14] = [
        Kind::Settings,
        Kind::RecoverySecret,
        Kind::Followers,
        Kind::Lease,
        Kind::Clock,
        Kind::Claim,
        Kind::Findings,
        Kind::RootKey,
        Kind::Log,
        Kind::Write,
        Kind::Read,
        Kind::Renew,
        Kind::Operate,
        Kind::Agent,
    ];

    pub fn from_number(number: u8) -> Option<Kind> {
        Kind::ALL.into_iter().find(|kind| *kind as u8 == number)
    }
}
