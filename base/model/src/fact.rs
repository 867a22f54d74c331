//! What rutter itself records in a check, apart from the check's result.
//!
//! Clients of Consul's API see a fact as the name, the notes or the output of its check. Our own code reads only the fact.

use crate::damping::Mark;
use crate::{Check, Status, Timestamp};

/// The meaning of a check that rutter has created.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fact {
    /// `rutter run` keeps this TTL check passing.
    Heartbeat {
        /// Whether the TTL has passed. A heartbeat is also critical before its first beat, so its status cannot tell.
        has_expired: bool,
    },
    /// The program behind the instance has ended.
    Ended(Ending),
    /// The node's agent gossips, but no server hears from it.
    Silent {
        /// When a server last heard from the agent.
        since: Timestamp,
    },
    /// An operator drains the instance.
    Draining {
        /// When the drain began.
        since: Timestamp,
    },
    /// The leader withholds the instance because it flaps.
    Flapping(Mark),
}

/// How a program has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ending {
    /// Whether that was planned.
    pub kind: EndingKind,
    /// Completes "the program …", for example "exited with status 7".
    pub text: String,
}

/// The kinds of endings. If an instance has several reports, the first kind in this order counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum EndingKind {
    /// The program has failed, although nobody had asked it to stop.
    Crashed,
    /// It was asked to stop.
    Stopped,
    /// It has exited successfully by itself.
    Finished,
    /// Its wrapper has vanished.
    Lost,
}

impl EndingKind {
    /// All kinds. The position of each is its number in the storage format.
    pub const ALL: [EndingKind; 4] =
        [EndingKind::Crashed, EndingKind::Stopped, EndingKind::Finished, EndingKind::Lost];

    /// The value by which `rutter run` reports it to its agent.
    pub fn name(self) -> &'static str {
        match self {
            EndingKind::Crashed => "crashed",
            EndingKind::Stopped => "stopped",
            EndingKind::Finished => "finished",
            EndingKind::Lost => "lost",
        }
    }

    /// Whether operators should hear of it.
    pub fn is_crash(self) -> bool {
        matches!(self, EndingKind::Crashed | EndingKind::Lost)
    }
}

impl Ending {
    /// The most bytes of the text of an ending. Any client of the agent can register a report.
    const MAX_TEXT: usize = 200;

    /// An ending that a client has reported. A long text is cut.
    pub fn reported(kind: EndingKind, text: &str) -> Ending {
        let text = &text[..text.floor_char_boundary(Ending::MAX_TEXT)];

        Ending { kind, text: text.to_owned() }
    }

    /// The ending of a program whose wrapper has sent no report.
    pub fn lost() -> Ending {
        let text = "lost its `rutter run`, which was killed or cannot reach the agent";

        Ending { kind: EndingKind::Lost, text: text.to_owned() }
    }

    /// The ending that a report or an expired heartbeat stands for; `None` for any other check.
    pub fn of(check: &Check) -> Option<Ending> {
        match check.fact.as_deref()? {
            Fact::Ended(ending) => Some(ending.clone()),
            Fact::Heartbeat { .. } if check.is_expired_heartbeat() => Some(Ending::lost()),
            _ => None,
        }
    }
}

impl Check {
    /// Whether this is the heartbeat of a `rutter run`.
    pub fn is_heartbeat(&self) -> bool {
        matches!(self.fact.as_deref(), Some(Fact::Heartbeat { .. }))
    }

    /// Whether this is the heartbeat of a `rutter run` that has vanished.
    pub fn is_expired_heartbeat(&self) -> bool {
        self.status == Status::Critical
            && matches!(self.fact.as_deref(), Some(Fact::Heartbeat { has_expired: true }))
    }

    /// When a server last heard from the node's agent, if this is the liveness check of a silent agent.
    pub fn silent_since(&self) -> Option<Timestamp> {
        match self.fact.as_deref()? {
            Fact::Silent { since } => Some(*since),
            _ => None,
        }
    }

    /// When the drain began, if an operator drains the instance with this check. A client's own check has no such time.
    pub fn draining_since(&self) -> Option<Timestamp> {
        match self.fact.as_deref()? {
            Fact::Draining { since } => Some(*since),
            _ => None,
        }
    }

    /// The state of flap damping, if the leader withholds the instance with this check.
    pub fn damping(&self) -> Option<Mark> {
        match self.fact.as_deref()? {
            Fact::Flapping(mark) => Some(*mark),
            _ => None,
        }
    }

    /// Records whether the current result is the expiry of a TTL. Only a heartbeat keeps that.
    pub fn set_expired(&mut self, has_expired: bool) {
        if self.is_heartbeat() {
            self.fact = Some(Box::new(Fact::Heartbeat { has_expired }));
        }
    }

    /// Takes the result of another version of this check.
    pub fn take_result_of(&mut self, other: &Check) {
        self.status = other.status.clone();
        self.output = other.output.clone();
        self.set_expired(other.is_expired_heartbeat());
    }
}
