//! The known failures. A run reports them without failing, unless it is strict.
//!
//! An entry names one cause, and matches only the findings that this cause explains. Delete it together with its cause.

mod case;

use crate::cast::Service;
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
        name: "missed-rotations",
        cause: "a node that was away during two rotations of the root stays locked out",
        explains: |case| {
            (case.breaks(Rule::EndedInstancesLeave) || case.breaks(Rule::AllAgree))
                && case.server_has_missed("rotate-root")
        },
    },
    KnownFailure {
        name: "locked-out-by-its-clock",
        cause: "a running node judges certificates by its own wrong clock, and so loses its servers",
        explains: |case| {
            case.breaks(Rule::EndedInstancesLeave)
                && case.follows(
                    |trouble| matches!(trouble, Trouble::WrongClock(node) if case.depends_on(node)),
                )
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
    KnownFailure {
        name: "deleted-service-token",
        cause: "a healthy instance from a definition file is deregistered when its token has been deleted",
        explains: |case| {
            case.breaks(Rule::NeverEmpty)
                && case.is_about(Service::Billing)
                && case.follows(|trouble| trouble == Trouble::ServiceTokenDeleted(Service::Billing))
        },
    },
    // Resolvers and xDS.
    KnownFailure {
        name: "unknown-zone-denied",
        cause: "a node that does not have the catalog yet passes the names of Cloud Map to the recursor",
        explains: |case| {
            (case.breaks(Rule::NeverEmpty) || case.breaks(Rule::NothingReturns))
                && case.is_seen_by(Way::CloudMapDns)
                && case.server_was_separated()
        },
    },
    KnownFailure {
        name: "xds-goes-backwards",
        cause: "a node that has restarted sends older endpoints to a client of xDS that holds newer ones",
        explains: |case| {
            let has_restarted = match case.is_xds_at_any_server() {
                true => case.follows_the_loss_of_a_server(),
                false => case.server_was_separated(),
            };

            case.breaks(Rule::NothingReturns) && case.is_seen_by(Way::Xds) && has_restarted
        },
    },
    KnownFailure {
        name: "xds-stays-behind",
        cause: "a server that is cut off from the others keeps its clients of xDS",
        explains: |case| {
            case.breaks(Rule::EndedInstancesLeave)
                && case.is_xds_at_any_server()
                && case.follows(
                    |trouble| matches!(trouble, Trouble::CutFromServers(node) if node.is_server()),
                )
        },
    },
    KnownFailure {
        name: "older-server",
        cause: "a node that starts with older data serves it to clients that have seen newer data",
        explains: |case| {
            case.breaks(Rule::NothingReturns)
                && case.is_during("disk-rolled-back")
                && case.server_was_separated()
        },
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
        name: "old-refusal",
        cause: "`operator health` reports a refused write for 70 s, also when the token is back",
        explains: |case| {
            case.breaks(Rule::CalmIsSilent)
                && case.mentions("cannot write: the token does not exist")
        },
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
