//! What a node has noticed about others, and an operator has to correct.

/// A fault that was seen recently.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Notice {
    /// What is wrong.
    pub kind: NoticeKind,
    /// The name of the other node.
    pub node: String,
    /// The address that it advertises.
    pub address: std::net::SocketAddr,
}

/// What is wrong with a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NoticeKind {
    /// It responds over TCP, and not over UDP.
    NoUdp,
    /// It responds to no probe, and stays a member only through the connections that it opens itself.
    OneWay,
    /// It was rejected, because a member that is alive has its ID.
    DuplicateId,
    /// It advertises a loopback address to another machine.
    Loopback,
    /// It was rejected, because [`MEMBERS_MAX`](crate::MEMBERS_MAX) members are alive. It is the latest such node; its name
    /// is empty if only changes about it have arrived.
    NoRoom,
    /// It runs this version, which is older than the previous release.
    Outdated(String),
    /// Its messages keep being refused for this reason. Its name is not known.
    Refused(String),
}
