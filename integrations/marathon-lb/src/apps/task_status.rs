//! Translates the decision of HAProxy's policy into the state of a server.

use super::super::app::Condition;
use crate::Options;
use catalog::assessment::{Assessment, Policy, Reason, Treatment, policy};

/// Whether an instance gets traffic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TaskStatus {
    /// It is not in the configuration.
    Out,
    /// It is a server in this condition.
    In(Condition),
    /// It gets new connections only if no other instance of the app does.
    LastResort,
}

impl Options {
    /// The policy that `health_check` and `any_alive` select.
    pub fn policy(&self) -> Policy {
        if !self.health_check {
            policy::HAPROXY_UNCHECKED
        } else if self.any_alive {
            policy::HAPROXY_ANY_ALIVE
        } else {
            policy::HAPROXY
        }
    }
}

/// The status of an instance with this assessment.
pub fn of(assessment: Assessment, options: &Options) -> TaskStatus {
    let decision = options.policy().decide(assessment);

    match decision.treatment {
        Treatment::Serve => TaskStatus::In(Condition::Ready),
        Treatment::LastResort => TaskStatus::LastResort,
        // A drained server stays in the configuration, so that its sticky sessions can finish.
        Treatment::Drain if decision.reason == Some(Reason::Drained) => {
            TaskStatus::In(Condition::Draining)
        }
        Treatment::Drain if assessment.is_withdrawn() => TaskStatus::In(Condition::Withdrawn),
        Treatment::Drain => TaskStatus::In(Condition::Leaving),
        Treatment::Omit => TaskStatus::Out,
    }
}
