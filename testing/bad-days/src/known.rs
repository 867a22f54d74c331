//! The known failures. A run reports them without failing, unless it is strict.
//!
//! An entry names one cause, and matches only the findings that this cause explains. Delete it together with its cause.

mod case;

use crate::cast::{Orchestrator, Service};
use crate::chronicle::{Chronicle, Trouble, Way};
use crate::judge::{Finding, Rule, Subject};
use case::Case;

/// A fault of the product that is not fixed yet.
#[derive(Debug)]
pub struct KnownFailure {
    pub name: &'static str,
    pub cause: &'static str,
    explains: fn(&Case<'_>) -> bool,
}

/// The first known failure that explains a finding.
pub fn explanation(chronicle: &Chronicle, finding: &Finding) -> Option<&'static KnownFailure> {
    // That wrong answers go unreported is a part of the failure that causes them.
    let finding = match &finding.subject {
        Subject::Damage(wrong_answers) => wrong_answers,
        _ => finding,
    };

    let case = Case { chronicle, finding };
    ALL.iter().find(|known| (known.explains)(&case))
}

pub static ALL: &[KnownFailure] = &[
    // Sources and leases.
    KnownFailure {
        name: "failing-holder",
        cause: "a server that cannot read an orchestrator keeps the lease",
        explains: |case| {
            case.breaks(Rule::EndedInstancesLeave)
                && case.is_orchestrated()
                && case.follows(|trouble| matches!(trouble, Trouble::CutFromOrchestrators(_)))
        },
    },
    KnownFailure {
        name: "two-verdicts",
        cause: "when only one of Marathon and Mesos is current, the row of the other keeps or revives an ended task",
        explains: |case| {
            let stalls_one_source = |trouble| match trouble {
                Trouble::Unreachable(system) => {
                    matches!(system, Orchestrator::Marathon | Orchestrator::Mesos)
                }
                Trouble::SiteDnsDown | Trouble::CutFromOrchestrators(_) => true,
                _ => false,
            };

            (case.breaks(Rule::EndedInstancesLeave) || case.breaks(Rule::NothingReturns))
                && case.is_of_marathon()
                && case.follows(stalls_one_source)
        },
    },
    KnownFailure {
        name: "health-forgotten",
        cause: "a new reader of Marathon lacks the health results that Marathon's new leader has lost too",
        explains: |case| {
            case.breaks(Rule::NeverEmpty)
                && case.is_of_marathon()
                && case.is_during("new-marathon-leader")
                && case.follows_the_loss_of_a_server()
        },
    },
    KnownFailure {
        name: "newest-port",
        cause: "running tasks of ECS get the port of the newest deployment",
        explains: |case| case.is_about(Service::Cart) && case.is_during("stuck-port"),
    },
    KnownFailure {
        name: "dead-agent-hides-tasks",
        cause: "healthy tasks of Marathon are withheld when the agent on their machine is gone",
        explains: |case| {
            case.breaks(Rule::NeverEmpty)
                && case.is_of_marathon()
                && case.host_was_separated()
                && !case.is_seen_by(Way::MesosDns)
                && !case.is_seen_by(Way::HaProxy)
        },
    },
    KnownFailure {
        name: "host-name-lost",
        cause: "while an app has no task, another app takes its host name in HAProxy for good",
        explains: |case| {
            case.is_about(Service::Wiki)
                && case.is_seen_by(Way::HaProxy)
                && case.has_lost_an_instance()
        },
    },
    // Trust and nodes.
    KnownFailure {
        name: "revived-by-its-node",
        cause: "when a node is alive again, its old rows are served before its agent has corrected them",
        explains: |case| {
            case.breaks(Rule::NothingReturns)
                && !case.is_orchestrated()
                && case.host_was_separated()
        },
    },
    KnownFailure {
        name: "deleted-dns-token",
        cause: "without its token, DNS denies all names",
        explains: |case| {
            (case.breaks(Rule::NeverEmpty) || case.breaks(Rule::NothingReturns))
                && case.needs_dns()
                && case.follows(|trouble| trouble == Trouble::DnsTokenDeleted)
        },
    },
    // Resolvers and xDS.
    KnownFailure {
        name: "unknown-zone-denied",
        cause: "a node that does not have the catalog yet passes the names of Cloud Map to the recursor",
        explains: |case| {
            case.breaks(Rule::NeverEmpty)
                && case.is_seen_by(Way::CloudMapDns)
                && case.server_was_separated()
        },
    },
    KnownFailure {
        name: "older-server",
        cause: "a server that starts with older data serves it to clients that have seen newer data",
        explains: |case| case.breaks(Rule::NothingReturns) && case.is_during("disk-rolled-back"),
    },
    // What `operator health` reports.
    KnownFailure {
        name: "token-alarm",
        cause: "`operator health` says that an agent lacks the token with which it has registered a service",
        explains: |case| {
            case.breaks(Rule::CalmIsSilent)
                && case.mentions("has no token that may write all services")
        },
    },
    KnownFailure {
        name: "silent-about-sources",
        cause: "`operator health` does not report a source that fails",
        explains: |case| case.is_unreported(|trouble| matches!(trouble, Trouble::Unreachable(_))),
    },
    KnownFailure {
        name: "silent-about-tokens",
        cause: "`operator health` does not report that a token in use has been deleted",
        explains: |case| {
            case.is_unreported(|trouble| {
                matches!(trouble, Trouble::DnsTokenDeleted | Trouble::ServiceTokenDeleted(_))
            })
        },
    },
    KnownFailure {
        name: "silent-about-agents",
        cause: "`operator health` takes a client agent that gossips for one that works",
        explains: |case| {
            case.is_unreported(|trouble| match trouble {
                Trouble::CutFromServers(node)
                | Trouble::DiskFull(node)
                | Trouble::WrongClock(node) => !node.is_server(),
                _ => false,
            })
        },
    },
];
