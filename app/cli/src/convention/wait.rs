//! The value of `-wait` for the commands that also have `-timeout`: `converge`, `drain` and `lock`.

use crate::flags::go_bool;
use crate::status::{self, InvalidDuration};
use std::str::FromStr;
use std::time::Duration;

/// How long `-wait` lets a command wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WaitLimit {
    /// `-wait=false`.
    NoWait,
    /// `-wait` alone: as long as `-timeout` says.
    Timeout,
    /// `-wait=DURATION`.
    AtMost(Duration),
}

impl WaitLimit {
    /// The time limit that takes the place of `-timeout`, if any.
    ///
    /// It is never zero, which `lock` takes as no limit, and the agent as its default.
    pub fn in_place_of_timeout(self) -> Option<Duration> {
        const NO_TIME: Duration = Duration::from_millis(1);

        match self {
            WaitLimit::NoWait => Some(NO_TIME),
            WaitLimit::Timeout => None,
            WaitLimit::AtMost(limit) => Some(limit.max(NO_TIME)),
        }
    }
}

impl FromStr for WaitLimit {
    type Err = InvalidDuration;

    fn from_str(text: &str) -> Result<WaitLimit, InvalidDuration> {
        match go_bool(text) {
            Ok(true) => Ok(WaitLimit::Timeout),
            Ok(false) => Ok(WaitLimit::NoWait),
            Err(_) => status::duration(text).map(WaitLimit::AtMost),
        }
    }
}
