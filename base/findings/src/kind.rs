//! The kinds of findings. A new kind is one entry in the table below, and the code that notices it.
//!
//! A listed kind also needs a row in `docs/manual/findings.md`, and a black-box test that follows its remedy.

use crate::Severity;

/// Defines [`FindingKind`] from one entry for each kind: its word, its severity and its advice.
macro_rules! kinds {
    ($($(#[$doc:meta])* $kind:ident = $word:literal, $severity:ident, $advice:literal;)*) => {
        /// What can be wrong, the worst first.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum FindingKind {
            $($(#[$doc])* $kind,)*
        }

        impl FindingKind {
            /// All kinds, the worst first.
            pub const ALL: &[FindingKind] = &[$(FindingKind::$kind,)*];

            /// Its word for programs.
            pub fn word(self) -> &'static str {
                match self {
                    $(FindingKind::$kind => $word,)*
                }
            }

            /// How soon an operator must usually act.
            pub fn severity(self) -> Severity {
                match self {
                    $(FindingKind::$kind => Severity::$severity,)*
                }
            }

            /// What an operator usually does about it, as a clause.
            pub fn advice(self) -> &'static str {
                match self {
                    $(FindingKind::$kind => $advice,)*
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

    /// A node runs a release before 0.3, with which this version does not work.
    Outdated = "version-too-old", Problem,
        "upgrade that node to 0.3 first, or stop it";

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

    /// A machine no longer has the address that its node advertises, so the node's instances are withdrawn.
    AddressLost = "address-lost", Problem,
        "give the machine that address again, or set advertise_addr and run `rutter restart` on that node";

    /// A node talks to the servers, but does not respond to gossip.
    NoGossip = "no-gossip", Problem,
        "allow UDP and TCP to the gossip port between all nodes, in both directions";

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

    /// A server has a block for the whole cluster, but not a file that the block names.
    FileMissing = "file-missing", Problem,
        "copy that file from another server, and let the agent's user read it";

    /// A node uses a token that was deleted or has expired.
    TokenGone = "token-gone", Problem,
        "put a valid token into the configuration and run `rutter reload` on that node, or repeat a registration over \
         HTTP with a valid token";

    /// Servers refuse what an agent needs for its configuration.
    AgentRefused = "agent-refused", Problem,
        "give the agent a valid token with the permissions that it needs, unless the cause names another step";

    /// A certificate of a node, or its certificate authority (CA), has expired.
    CertificateExpired = "certificate-expired", Problem,
        "replace the certificate, and run `rutter reload` on that node";

    /// A certificate cannot be renewed, stored or read again, or other nodes refuse it.
    CertificateNotRenewed = "certificate-not-renewed", Problem,
        "remove the cause before the certificate expires";

    /// The DNS token of a node may read no service or no node.
    DnsToken = "dns-token", Problem,
        "set acl.tokens.dns to a token that may read services and nodes";

    /// A port cannot be bound, or cannot accept connections.
    PortUnavailable = "port-unavailable", Problem,
        "free the port, or raise the limit of open files";

    /// The catalog does not accept a registration of an agent.
    RegistrationRefused = "registration-refused", Problem,
        "correct the registration or its token";

    /// A node cannot read or write a file of its data directory, such as a snapshot or a key.
    StorageFailing = "storage-failing", Problem,
        "check the free space, the owner and the permissions of its data directory";

    /// A scheduled backup fails, or could not rebuild the cluster.
    BackupFailing = "backup-failing", Problem,
        "check the path and the token in the block `snapshot`";

    /// A node has rejected its configuration, so its next start would fail.
    ReloadRejected = "reload-rejected", Problem,
        "correct the configuration, and run `rutter reload` on that node";

    /// A part of a node's configuration is not in effect.
    ConfigNotApplied = "config-not-applied", Problem,
        "correct the configuration, and run `rutter reload` on that node";

    /// A DNS recursor does not respond.
    RecursorDown = "recursor-down", Problem,
        "start the recursor, or correct `recursors`";

    /// A watch or its handler fails.
    WatchFailing = "watch-failing", Problem,
        "correct the watch or its handler; the log of that node has the cause";

    /// The log file, the audit file or syslog cannot be written.
    LogFailing = "log-failing", Problem,
        "check the free space and the permissions of that destination";

    /// A source, a sink or another background job of a node cannot do its work.
    Failing = "failing", Problem,
        "remove the cause; the log of that node has more";

    /// No node runs a source or sink that one has run before.
    Abandoned = "abandoned", Problem,
        "start a node with its block";

    /// A route leads to a service or tag without a healthy instance.
    RouteDown = "route-down", Problem,
        "start an instance, or switch the route with `rutter route set`";

    /// A route keeps failing a part of its requests.
    RouteFailing = "route-failing", Problem,
        "see `rutter why` with the name of the route";

    /// A load balancer avoids an instance that fails its requests.
    InstanceEjected = "instance-ejected", Problem,
        "repair or replace the instance; it gets its traffic back by itself";

    /// A route is paused.
    RoutePaused = "route-paused", Note,
        "end the pause with `rutter route pause NAME -undo`";

    /// No proxy is meant to serve a route.
    RouteUnserved = "route-unserved", Problem,
        "add a load balancer with `rutter invite -load-balancer`, or remove the route";

    /// A host with HTTPS does not get its first or its next certificate.
    OrderFailing = "order-failing", Problem,
        "remove the cause, and retry with `rutter route set HOST SERVICE -https`";

    /// An uploaded certificate of a site expires soon, or has expired.
    SiteCertificateExpires = "site-certificate-expires", Problem,
        "store its successor with `rutter route certificate`";

    /// No DNS client can see the zone of a Cloud Map namespace.
    ZoneHidden = "zone-hidden", Problem,
        "give the namespaces different names, or list the networks of their VPCs in cloud_map.vpcs";

    /// A DNS port that other machines reach serves a public zone together with the catalog and the recursors.
    DnsExposed = "dns-exposed", Problem,
        "serve the public zones on ports.dns_public, and keep ports.dns for your own network";

    /// A Cloud Map service has a health check, but an instance has no address or port to probe.
    NotProbed = "not-probed", Problem,
        "register the instance with an IP address and AWS_INSTANCE_PORT";

    /// Another datacenter is not reached, or the ACLs of the primary datacenter are not replicated.
    Datacenter = "datacenter", Problem,
        "see `rutter members -wan`";

    /// Joined servers with ACLs disagree about which datacenter is the primary.
    PrimariesDiffer = "primaries-differ", Problem,
        "set the same primary_datacenter on all nodes and restart them; the other datacenters then replace their policies, \
         roles and global tokens with copies of the primary's";

    /// Strangers on the network can join a node or use its API, and nobody has chosen that.
    Insecure = "insecure", Problem,
        "run `rutter operator secure`, or set insecure = true and run `rutter reload` on that node";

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

    /// The leader has removed failed servers, so that fewer servers store each write.
    VotersRemoved = "voters-removed", Note,
        "start the servers, or remove each with `rutter force-leave NODE`, or with `rutter nodes remove NODE` if it was invited";

    /// Client agents or former servers have failed.
    MembersFailed = "members-failed", Note,
        "start them, or remove each with `rutter force-leave NODE`, or with `rutter nodes remove NODE` if it was invited";

    /// A certificate of a node, or its CA, expires soon.
    CertificateExpires = "certificate-expires", Note,
        "replace the certificate, and run `rutter reload` on that node";

    /// ACLs deny by default, but requests without a token may write.
    AnonymousWrites = "anonymous-writes", Note,
        "give your clients tokens, and then remove the policies of the anonymous token";

    /// Others can read a key, a credential or the data directory.
    SecretExposed = "secret-exposed", Note,
        "restrict the access to the user of the agent";

    /// Servers encrypt their backups with different recovery secrets.
    RecoverySecretsDiffer = "recovery-secrets-differ", Note,
        "run `rutter operator recovery-secret -replace` on a server, and keep the secret that it prints";

    /// Servers have different blocks for what concerns the whole cluster.
    SettingsDiffer = "settings-differ", Note,
        "give all servers the same block, and run `rutter restart` on those that you have changed";

    /// A changed setting takes effect only after a restart.
    RestartNeeded = "restart-needed", Note,
        "run `rutter restart` on that node";

    /// A node keeps rejecting work because of a limit.
    LimitReached = "limit-reached", Note,
        "raise the limit, or reduce the load";

    /// Registrations of Consul's agent were not taken over.
    NotAdopted = "not-adopted", Note,
        "register them again";

    /// A node keeps trying to join or to gossip, and is refused.
    JoinRefused = "join-refused", Note,
        "stop the other node, or correct its gossip key, its certificate or its -retry-join";

    /// Instances keep changing between healthy and unhealthy.
    Flapping = "flapping", Note,
        "find them with `rutter flapping`, and repair them or their checks";

    /// One item, such as an app, a label or an ACL policy, cannot be used as it is written. The others work.
    BadInput = "bad-input", Note,
        "correct that item";

    // The kinds from here on are not listed (see `is_listed`). Most are about single registrations, and only `doctor` looks
    // for them, because that reads the whole catalog.

    /// An agent writes its own node without a token. Only `operator agents` shows it.
    AgentWithoutToken = "agent-without-token", Note,
        "set acl.tokens.agent";

    /// A failed member belongs to a group whose other machines do its work. It is never shown, but cancels `MembersFailed`.
    MemberDeparted = "member-departed", Note,
        "do nothing";

    /// A setting of another system works, but a better one exists. Nodes publish it, and only `doctor` shows it.
    Advice = "advice", Note,
        "change that setting";

    /// A source or sink explains something that also happens in a sound cluster.
    Remark = "remark", Note,
        "do nothing if that is intended";

    /// No client can connect to the address of an instance.
    Address = "address", Problem,
        "register an IP address or a host name that other machines reach";

    /// An instance has a loopback address.
    LoopbackInstance = "loopback", Problem,
        "register an IP address or a host name that other machines reach";

    /// No client can connect to the port of an instance.
    Port = "port", Problem,
        "register the port on which it listens";

    /// Two instances of a service have one address and port.
    Duplicate = "duplicate", Problem,
        "deregister one of them";

    /// Several apps or tasks have got the same service name.
    Merged = "merged", Problem,
        "rename all but one of them";

    /// A check never runs, or can never pass.
    Check = "check", Problem,
        "see that its agent runs it, or that its program reports";

    /// DNS or its clients cannot use a name.
    DnsName = "dns-name", Problem,
        "use a name of at most 63 letters, digits and hyphens";

    /// A DNS response has no room for all instances.
    AnswerSize = "answer-size", Problem,
        "set dns_config.enable_truncate, so that clients get the other instances over TCP";

    /// DNS is on port 53, and refuses all foreign names.
    Recursors = "recursors", Note,
        "set `recursors` to the network's resolvers";

    /// The address of an instance is a host name that DNS cannot resolve.
    HostName = "host-name", Note,
        "set `recursors`, or register an IP address";

    /// A name has more records than BIND accepts.
    RecordSet = "record-set", Note,
        "raise BIND's max-records-per-type, or limit addresses with dns_config.a_record_limit";

    /// Clients of xDS do not get an instance that DNS serves.
    Xds = "xds", Note,
        "register it with a plain service name, an IP address, a port and a weight above 0";
}

impl FindingKind {
    /// The kind with this word.
    pub fn named(word: &str) -> Option<FindingKind> {
        FindingKind::ALL.iter().copied().find(|kind| kind.word() == word)
    }

    /// Whether it belongs in the cluster's list of findings, on which the alerts are built.
    pub fn is_listed(self) -> bool {
        self < FindingKind::AgentWithoutToken
    }

    /// Whether a node can publish it for the whole cluster.
    pub fn is_shared(self) -> bool {
        self.is_listed() || self == FindingKind::Advice
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_is_found_by_its_word() {
        for kind in FindingKind::ALL {
            assert_eq!(FindingKind::named(kind.word()), Some(*kind));
        }
    }

    #[test]
    fn the_manual_explains_each_kind() {
        let page = include_str!("../../../docs/manual/findings.md");

        for kind in FindingKind::ALL.iter().filter(|kind| kind.is_listed()) {
            let row = format!("| `{}` | {} |", kind.word(), kind.severity().word());
            assert!(page.contains(&row), "findings.md lacks {row}");
        }
    }
}
