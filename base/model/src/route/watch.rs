//! The watch of a switch, which goes back if the new target fails (decision 0106).
//!
//! It is a part of the route's row. So any leader can continue it, and the next change of the route ends it.

use super::{PortName, Tag};
use crate::{Index, ServiceName, Timestamp};
use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

/// How long a watch can last.
pub const WATCH_TIMES: RangeInclusive<Duration> =
    Duration::from_secs(1)..=Duration::from_secs(24 * 3600);

/// The instances to which a route leads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    /// Their service.
    pub service: ServiceName,
    /// Their tag; `None` selects all.
    pub tag: Option<Tag>,
    /// The name of their port; `None` selects the default port.
    pub port: Option<PortName>,
}

/// A watch that runs or has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SwitchWatch {
    /// An index just before the switch, which tells this watch from the route's others.
    pub id: Index,
    /// When it ends at the latest.
    pub until: Timestamp,
    /// The target before the switch.
    pub from: Target,
    /// The target that is watched.
    pub to: Target,
    /// The last minutes of `from`.
    pub baseline: Sample,
    /// The requests of `to` on which the verdict rests.
    pub seen: Sample,
    /// `None` while it runs.
    pub verdict: Option<Verdict>,
}

/// Some requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Sample {
    /// How many there were.
    pub requests: u64,
    /// How many of them have failed.
    pub failures: u64,
    /// Their mean response time.
    pub response_time: Duration,
}

/// How a watch has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// The new target has not failed clearly more often.
    Passed,
    /// There were too few requests.
    Unjudged,
    /// The new target has failed, and the route has gone back.
    Undone,
    /// The new target has failed, but the former had no healthy instance.
    Stranded,
    /// Someone has ended the watch early.
    Cancelled,
}

impl fmt::Display for Target {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}", self.service)?;

        if let Some(tag) = &self.tag {
            write!(out, " with the tag {tag}")?;
        }
        if let Some(port) = &self.port {
            write!(out, " at the port {port}")?;
        }
        Ok(())
    }
}
