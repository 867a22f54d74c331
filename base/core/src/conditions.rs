//! What is wrong between the nodes of a datacenter, for `operator health` and `doctor`.

/// A fault that a node sees now.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Condition {
    /// What is wrong.
    pub kind: ConditionKind,
    /// The name of the node that it is about, or the address of a server whose name is not known.
    pub node: String,
    /// What was seen, and its cause, as a clause.
    pub text: String,
}

/// What can be wrong, the worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConditionKind {
    /// Two nodes have one identity.
    Clone,
    /// A server runs, but keys or certificates prevent a connection.
    Rejected,
    /// Another node has the address of a server.
    AddressReused,
    /// A node does not find its servers.
    NotJoined,
    /// One server does not reach another.
    Unreachable,
    /// The round trip between two servers is too long for heartbeats.
    SlowLink,
    /// A node advertises a loopback address to other machines.
    Loopback,
    /// A member responds only over TCP.
    NoUdp,
    /// The time of the log differs from the clocks.
    LogTime,
    /// The clock of a node differs from those of most servers.
    Clock,
    /// Servers refuse what an agent needs for its configuration.
    AgentRefused,
    /// An agent does more than its tokens allow, because agents are trusted.
    AgentTrusted,
    /// An agent writes its own node without a token. That is no fault.
    AgentWithoutToken,
}

/// Each kind with its word for programs, and what an operator does about it.
const KINDS: [(ConditionKind, &str, &str); 13] = [
    (
        ConditionKind::Clone,
        "clone",
        "stop the copy, move its data directory away, and start it without -bootstrap and -node-id",
    ),
    (
        ConditionKind::Rejected,
        "connection-rejected",
        "correct the key, certificate or clock; the server runs and has its data",
    ),
    (
        ConditionKind::AddressReused,
        "address-reused",
        "start the server with its data at another address, or replace it",
    ),
    (
        ConditionKind::NotJoined,
        "not-joined",
        "check -retry-join, or run `rutter join` on that node with the address of a server",
    ),
    (ConditionKind::Unreachable, "link-down", "allow TCP between the server ports of all servers"),
    (
        ConditionKind::SlowLink,
        "link-slow",
        "raise performance.raft_multiplier on all servers, by 1 for each 100 ms",
    ),
    (
        ConditionKind::Loopback,
        "loopback-advertised",
        "start it with -advertise and an address of its machine",
    ),
    (ConditionKind::NoUdp, "no-udp", "allow UDP to the gossip port in both directions"),
    (
        ConditionKind::LogTime,
        "log-time",
        "if the servers' clocks are right, run `rutter operator reset-time`",
    ),
    (ConditionKind::Clock, "clock", "synchronize the clocks of all hosts, for example by NTP"),
    (
        ConditionKind::AgentRefused,
        "agent-refused",
        "upgrade the agent, or give it a token with that permission",
    ),
    (
        ConditionKind::AgentTrusted,
        "agent-trusted",
        "upgrade the agents and give them tokens, then run `rutter operator agents -trust=false`",
    ),
    (ConditionKind::AgentWithoutToken, "agent-without-token", "set acl.tokens.agent"),
];

impl ConditionKind {
    /// The kind with this word.
    pub fn named(word: &str) -> Option<ConditionKind> {
        KINDS.iter().find(|row| row.1 == word).map(|row| row.0)
    }

    /// Its word for programs.
    pub fn word(self) -> &'static str {
        KINDS[self as usize].1
    }

    /// What an operator does about it, as a clause.
    pub fn advice(self) -> &'static str {
        KINDS[self as usize].2
    }

    /// A fault of this kind.
    pub fn about(self, node: &str, text: String) -> Condition {
        Condition { kind: self, node: node.to_owned(), text }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_is_found_by_its_word() {
        for (kind, ..) in KINDS {
            assert_eq!(ConditionKind::named(kind.word()), Some(kind));
        }
    }
}
