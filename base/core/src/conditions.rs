//! The one list of what needs an operator's attention.
//!
//! `operator health`, `doctor`, the web page, the gauge `rutter_findings` and the alert rules all read it. A new
//! condition is one entry in the table below, and the code that notices it. Decision 0050.

/// A fault that a node sees now.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Condition {
    /// What is wrong.
    pub kind: ConditionKind,
    /// The name of the node that it is about, or the address of a server whose name is not known. It is empty if the
    /// condition is about the whole cluster.
    pub node: String,
    /// What was seen, and its cause, as a clause.
    pub text: String,
    /// What to do in this case, if that is more precise than the advice of the kind.
    pub remedy: Option<String>,
}

impl Condition {
    /// The same condition with a remedy of its own, as a clause.
    pub fn with_remedy(self, remedy: impl Into<String>) -> Condition {
        Condition { remedy: Some(remedy.into()), ..self }
    }

    /// What an operator does about it, as a clause.
    pub fn remedy(&self) -> &str {
        self.remedy.as_deref().unwrap_or(self.kind.advice())
    }
}

/// How soon an operator must act.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// Clients are affected, or will be without a further fault.
    Problem,
    /// It may be intended, may end by itself, or leaves time to act.
    Note,
}

impl Urgency {
    /// Its word for programs.
    pub fn word(self) -> &'static str {
        match self {
            Urgency::Problem => "problem",
            Urgency::Note => "note",
        }
    }
}

/// Defines [`ConditionKind`] from one entry for each kind: its word, its urgency and its advice.
macro_rules! kinds {
    ($($(#[$doc:meta])* $kind:ident = $word:literal, $urgency:ident, $advice:literal;)*) => {
        /// What can be wrong, the worst first.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum ConditionKind {
            $($(#[$doc])* $kind,)*
        }

        impl ConditionKind {
            /// All kinds, the worst first.
            pub const ALL: &[ConditionKind] = &[$(ConditionKind::$kind,)*];

            /// Its word for programs.
            pub fn word(self) -> &'static str {
                match self {
                    $(ConditionKind::$kind => $word,)*
                }
            }

            /// How soon an operator must act.
            pub fn urgency(self) -> Urgency {
                match self {
                    $(ConditionKind::$kind => Urgency::$urgency,)*
                }
            }

            /// What an operator usually does about it, as a clause.
            pub fn advice(self) -> &'static str {
                match self {
                    $(ConditionKind::$kind => $advice,)*
                }
            }
        }
    };
}

kinds! {
    /// There is no leader, so writes fail.
    NoLeader = "no-leader", Problem,
        "if that lasts, check that the servers reach each other's server port";

    /// A server has less free space than its reserve.
    DiskFull = "disk-full", Problem,
        "free space on the file system of its data directory";

    /// A forced restore has left the data open.
    Unprotected = "unprotected", Problem,
        "run `rutter acl bootstrap`";

    /// No server has the private key of the active root.
    RootKeyMissing = "root-key-missing", Problem,
        "run `rutter connect ca rotate -force-without-cross-signing`";

    /// One more failure of a server stops all writes.
    NoTolerance = "no-tolerance", Note,
        "stop no server until all are healthy";

    /// A server of the log has failed, or is no member.
    ServerDown = "server-down", Problem,
        "start it";

    /// A server runs, but has no contact with the leader.
    ServerSilent = "server-silent", Problem,
        "check that it runs, and that its server port is reachable";

    /// Two nodes have one identity.
    Clone = "clone", Problem,
        "stop the copy, move its data directory away, and start it without -bootstrap and -node-id";

    /// A server runs, but keys or certificates prevent a connection.
    Rejected = "connection-rejected", Problem,
        "correct the key, certificate or clock; the server runs and has its data";

    /// Another node has the address of a server.
    AddressReused = "address-reused", Problem,
        "start the server with its data at another address, or replace it";

    /// A node does not find its servers.
    NotJoined = "not-joined", Problem,
        "check -retry-join, or run `rutter join` on that node with the address of a server";

    /// One server does not reach another.
    Unreachable = "link-down", Problem,
        "allow TCP between the server ports of all servers";

    /// The round trip between two servers is too long for heartbeats.
    SlowLink = "link-slow", Problem,
        "raise performance.raft_multiplier on all servers, by 1 for each 100 ms";

    /// A server's disk takes long to sync the log.
    SlowDisk = "disk-slow", Problem,
        "stop what else loads that disk, or move the data directory to a faster disk";

    /// A node advertises a loopback address to other machines.
    Loopback = "loopback-advertised", Problem,
        "start it with -advertise and an address of its machine";

    /// A member responds only over TCP.
    NoUdp = "no-udp", Problem,
        "allow UDP to the gossip port in both directions";

    /// The time of the log differs from the clocks.
    LogTime = "log-time", Problem,
        "if the servers' clocks are right, run `rutter operator reset-time`";

    /// The clock of a node differs from those of most servers.
    Clock = "clock", Problem,
        "synchronize the clocks of all hosts, for example by NTP";

    /// A client agent gossips, but no server hears from it.
    AgentSilent = "agent-silent", Problem,
        "allow TCP from that node to the server port of the servers; its log has the cause";

    /// A client agent cannot write its data directory.
    AgentDisk = "agent-disk", Problem,
        "free space on the file system of its data directory, or mount that for writing";

    /// A long-lived task of a node has died, and the node goes on without it.
    TaskFailed = "task-failed", Problem,
        "restart that node, and report the bug with its log";

    /// A node uses a token that was deleted or has expired.
    TokenGone = "token-gone", Problem,
        "put a valid token into the configuration and run `rutter reload` on that node, or repeat a registration over \
         HTTP with a valid token";

    /// Servers refuse what an agent needs for its configuration.
    AgentRefused = "agent-refused", Problem,
        "give the agent a valid token with the permissions that it needs, unless the cause names another step";

    /// An agent does more than its tokens allow, because agents are trusted.
    AgentTrusted = "agent-trusted", Problem,
        "upgrade the agents and give them tokens, then run `rutter operator agents -trust=false`";

    /// An agent writes its own node without a token. That is no fault, and only `operator agents` lists it.
    AgentWithoutToken = "agent-without-token", Note,
        "set acl.tokens.agent";

    /// The cluster has ACLs, but a server does not verify who connects as a server.
    UnverifiedTls = "unverified-tls", Note,
        "run `rutter operator secure`";

    /// A node uses a token that expires soon.
    TokenExpires = "token-expires", Note,
        "put a new token into the configuration and run `rutter reload` on that node, or repeat a registration over \
         HTTP with a new token";

    /// A server lacks entries of the leader.
    ServerBehind = "server-behind", Note,
        "if that lasts, check its disk and network";

    /// A server has little space above its reserve.
    DiskLow = "disk-low", Note,
        "free space on the file system of its data directory";

    /// A new server waits for its vote.
    NoVote = "no-vote", Note,
        "wait; it gets its vote when it has been healthy for the stable time";

    /// A server is a member, but the leader does not add it to the log.
    NotInLog = "not-in-log", Note,
        "if that lasts, read the leader's log; if an operator has removed that server, stop it, move its data directory \
         away and start it";

    /// Client agents or former servers have failed.
    MembersFailed = "members-failed", Note,
        "start them, or remove each with `rutter force-leave NODE`";

    /// A source or sink fails on the node that has its lease.
    Failing = "failing", Problem,
        "see `rutter sources`";

    /// No node runs a source or sink that one has run before.
    Abandoned = "abandoned", Problem,
        "start a node with its block";

    /// Another datacenter is not reached.
    Datacenter = "datacenter", Problem,
        "see `rutter members -wan`";
}

impl ConditionKind {
    /// The kind with this word.
    pub fn named(word: &str) -> Option<ConditionKind> {
        ConditionKind::ALL.iter().copied().find(|kind| kind.word() == word)
    }

    /// Whether it is a fault, and so belongs in the list of findings.
    pub fn is_fault(self) -> bool {
        self != ConditionKind::AgentWithoutToken
    }

    /// A fault of this kind.
    pub fn about(self, node: &str, text: String) -> Condition {
        Condition { kind: self, node: node.to_owned(), text, remedy: None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_is_found_by_its_word() {
        for kind in ConditionKind::ALL {
            assert_eq!(ConditionKind::named(kind.word()), Some(*kind));
        }
    }

    #[test]
    fn the_manual_explains_each_kind() {
        let page = include_str!("../../../docs/manual/findings.md");

        for kind in ConditionKind::ALL.iter().filter(|kind| kind.is_fault()) {
            let row = format!("| `{}` | {} |", kind.word(), kind.urgency().word());
            assert!(page.contains(&row), "findings.md lacks {row}");
        }
    }
}
