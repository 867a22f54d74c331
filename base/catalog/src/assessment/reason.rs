//! The reasons against sending traffic to an instance.

/// Declares each reason with its name and its text, so that none can be missing from [`Reason::ALL`].
macro_rules! reasons {
    ($($reason:ident, $name:literal, $text:literal;)+) => {
        /// A fact that speaks against sending traffic to an instance. Each policy decides what follows from it.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Reason {
            $(#[doc = $text] $reason,)+
        }

        impl Reason {
            /// All reasons, in order of precedence.
            pub const ALL: &[Reason] = &[$(Reason::$reason),+];

            /// The name for programs.
            pub fn name(self) -> &'static str {
                match self {
                    $(Reason::$reason => $name,)+
                }
            }

            /// A clause about the instance, which can follow "because".
            pub fn text(self) -> &'static str {
                match self {
                    $(Reason::$reason => $text,)+
                }
            }
        }
    };
}

// The order decides between `Drain` and `Omit`.
reasons! {
    // These come first, because such an instance has no connections that could be kept.
    Staging, "staging", "it has not started yet";
    Unreachable, "unreachable", "its orchestrator cannot reach its host";

    // These come before health, so that an instance that fails its checks as it shuts down keeps its connections.
    Killing, "killing", "it is being killed";
    NodeMaintenance, "node_maintenance", "its node is in maintenance";
    Maintenance, "maintenance", "it is in maintenance";

    Flapping, "flapping", "it flaps";
    SourceStale, "source_stale", "its source is stale";
    AgentDown, "agent_down", "its node's agent has died";
    Unconfirmed, "unconfirmed", "its source has not confirmed it since its node failed";
    UnconfirmedByMarathon, "unconfirmed_by_marathon", "only Mesos lists it, and Marathon has not confirmed it";
    NodeCritical, "node_critical", "a check of its node is critical";
    Critical, "critical", "all its health checks are critical";
    PartlyCritical, "partly_critical", "some of its health checks are critical";
    NotReady, "not_ready", "its orchestrator reports it as unhealthy or not ready";
    NoAddress, "no_address", "its task has no address yet";
    UnhealthyInMesos, "unhealthy_in_mesos", "Marathon lists it, but it is unhealthy in Mesos";

    // This comes after health, because HAProxy still sends sticky sessions to a drained server.
    Drained, "drained", "an operator has drained it";

    HostDraining, "host_draining", "its orchestrator is draining its host";
    DrainingInMesos, "draining_in_mesos", "Marathon lists it, but Mesos is draining its host";
    NodeWarning, "node_warning", "a check of its node warns";
    Warning, "warning", "one of its checks warns";
}

const _: () = assert!(Reason::ALL.len() <= u32::BITS as usize, "each reason needs a bit");

impl Reason {
    pub(super) fn bit(self) -> u32 {
        1 << self as u32
    }
}
