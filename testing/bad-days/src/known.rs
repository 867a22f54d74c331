//! The known failures. A run reports them without failing, unless it is strict.
//!
//! An entry names one cause, and matches only the findings that this cause explains. Delete it together with its cause.

mod case;

use crate::chronicle::{Chronicle, Way};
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
    // An agent's disk is the only record of what was deregistered through its API.
    KnownFailure {
        name: "forgotten-deregistration",
        cause: "an agent whose disk was rolled back registers an instance again that still passes its check",
        explains: |case| {
            case.breaks(Rule::NothingReturns) && case.is_registered_at_a_rolled_back_agent()
        },
    },
    // Until the node reaches another one, nothing tells it so: clients of DNS and HTTP, unlike those of xDS, state no version.
    KnownFailure {
        name: "rolled-back-rows",
        cause: "a node whose disk was rolled back serves its older rows until it has caught up",
        explains: |case| {
            case.breaks(Rule::NothingReturns)
                && !case.is_seen_by(Way::Xds)
                && case.is_seen_at_a_rolled_back_node()
        },
    },
    // A server applies what the others have committed without waiting for its own disk. After a restart, it serves what
    // it has rather than keep its clients waiting (`cluster.md`).
    KnownFailure {
        name: "unsynced-rows",
        cause: "a server with a slow disk that is killed serves older rows if it cannot catch up within five seconds of its start",
        explains: |case| {
            case.breaks(Rule::NothingReturns)
                && !case.is_seen_by(Way::Xds)
                && case.is_seen_at_a_restarted_server_with_a_slow_disk()
        },
    },
];
