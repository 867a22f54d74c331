//! Recognises the state of a master that has been elected, but has not read its registry yet.
//!
//! Such a master answers `/master/state` with status 200 and without any agent, not even a recovered one. Only its operator
//! API refuses calls.
//!
//! Source: Apache Mesos, `Master::Http::state` and `Master::Http::api` in `src/master/http.cpp`.

use super::state::Snapshot;
use std::time::Duration;

/// How long a new leader's blank state is distrusted. By default, a master exits if it needs more than 60 seconds to fetch
/// its registry, or 20 to store it.
const REGISTRY_LIMIT: Duration = Duration::from_secs(90);

/// The last election that a read has shown.
#[derive(Debug, Default)]
pub struct Election {
    at: Option<f64>,
    /// When its winner was first read; `None` once that master has shown that it has its registry.
    blank_since: Option<Duration>,
}

impl Election {
    /// Notes a read at the time `now`.
    pub fn note(&mut self, snapshot: &Snapshot, now: Duration) {
        let elected_at = snapshot.state.as_ref().and_then(|state| state.elected_at);
        if elected_at.is_some() && elected_at != self.at {
            *self = Election { at: elected_at, blank_since: Some(now) };
        }

        let is_blank =
            snapshot.agents.is_empty() && snapshot.frameworks.is_empty() && !snapshot.is_recovering;
        if !is_blank || elected_at.is_none() {
            self.blank_since = None;
        }
    }

    /// Whether the last read says nothing about the cluster.
    pub fn awaits_registry(&self, now: Duration) -> bool {
        self.blank_since.is_some_and(|since| now < since + REGISTRY_LIMIT)
    }
}
