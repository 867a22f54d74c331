//! What is known about a recursor: whether it responds at all, and which questions it sends back to us. Pure.
//!
//! A fault of one name or zone is not charged to the recursor, which may be the only one that knows the other names.

use std::collections::HashMap;
use std::time::{Duration, Instant};

/// How long a recursor that did not respond is only queried after the others.
const SILENT_PENALTY: Duration = Duration::from_secs(10);

/// How long a question that came back is not sent to the recursor again, and how many such questions are remembered.
const LOOP_PENALTY: Duration = Duration::from_secs(10);
const MAX_LOOPING: usize = 1024;

/// The shortest time between two warnings about loops.
const WARNING_PERIOD: Duration = Duration::from_secs(600);

/// What is known about a recursor.
#[derive(Debug, Default)]
pub(super) struct Health {
    /// When its last response arrived, to whichever query.
    responded: Option<Instant>,
    /// When it last failed to respond at all; `None` once it responds again.
    fell_silent: Option<Instant>,
    /// The questions that came back, and when they did.
    looping: HashMap<Box<[u8]>, Instant>,
    warned_of_loop: Option<Instant>,
}

impl Health {
    /// Whether it should be queried after the others now.
    pub fn is_avoided(&self, now: Instant) -> bool {
        self.fell_silent.is_some_and(|at| now < at + SILENT_PENALTY)
    }

    /// Whether it has responded to nothing since a query last failed.
    pub fn is_silent(&self) -> bool {
        self.fell_silent.is_some()
    }

    /// Whether it has recently sent any question back.
    pub fn has_loops(&self, now: Instant) -> bool {
        self.looping.values().any(|at| now < *at + LOOP_PENALTY)
    }

    pub fn has_responded_since(&self, time: Instant) -> bool {
        self.responded.is_some_and(|at| at >= time)
    }

    /// Notes a response. Returns whether the recursor was silent before.
    pub fn on_response(&mut self, now: Instant) -> bool {
        self.responded = Some(now);
        self.fell_silent.take().is_some()
    }

    /// Notes that a query which was sent at `sent` has failed without a response. Returns whether the recursor has fallen
    /// silent, which it has not if it responded to another query meanwhile.
    pub fn on_silence(&mut self, sent: Instant, now: Instant) -> bool {
        !self.has_responded_since(sent) && self.fell_silent.replace(now).is_none()
    }

    /// Whether it has recently sent this question back.
    pub fn loops(&self, question: &[u8], now: Instant) -> bool {
        self.looping.get(question).is_some_and(|at| now < *at + LOOP_PENALTY)
    }

    /// Notes that a question came back. Returns whether a warning is due.
    pub fn on_loop(&mut self, question: &[u8], now: Instant) -> bool {
        if self.looping.len() >= MAX_LOOPING {
            self.looping.clear();
        }
        self.looping.insert(question.into(), now);

        let is_due = self.warned_of_loop.is_none_or(|at| now >= at + WARNING_PERIOD);
        if is_due {
            self.warned_of_loop = Some(now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recursor_is_avoided_only_if_it_has_responded_to_nothing() {
        let start = Instant::now();
        let at = |second| start + Duration::from_secs(second);
        let mut health = Health::default();

        assert!(!health.on_response(at(1)));
        assert!(!health.on_silence(at(0), at(2)));
        assert!(!health.is_avoided(at(2)));

        assert!(health.on_silence(at(2), at(4)));
        assert!(!health.on_silence(at(3), at(5)), "it is reported once");
        assert!(health.is_avoided(at(14)));
        assert!(!health.is_avoided(at(15)));
        assert!(health.on_response(at(20)));
    }

    #[test]
    fn a_loop_concerns_only_its_question_and_ends() {
        let start = Instant::now();
        let mut health = Health::default();

        assert!(health.on_loop(b"a", start));
        assert!(!health.on_loop(b"b", start));

        assert!(health.loops(b"a", start));
        assert!(!health.loops(b"c", start));
        assert!(!health.loops(b"a", start + LOOP_PENALTY));
        assert!(!health.is_avoided(start));
    }
}
