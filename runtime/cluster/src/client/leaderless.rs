//! Decides when an agent leaves a server that has no leader. The server may be cut off from the
//! others, but more often an election is under way, so the agent first waits a moment.

use std::time::Duration;
use tokio::time::Instant;

/// How long an agent stays at least, if there are other servers.
const LIMIT: Duration = Duration::from_secs(1);

/// Since when the responses of the present server have named no leader.
#[derive(Default)]
pub(super) struct LeaderlessTimer(Option<Instant>);

impl LeaderlessTimer {
    /// Records a response. The timer starts at the first response without a leader, and not at the
    /// last response with one, because responses are far apart while nothing changes.
    pub fn on_response(&mut self, has_leader: bool, now: Instant) {
        if has_leader {
            self.0 = None;
        } else if self.0.is_none() {
            self.0 = Some(now);
        }
    }

    /// Whether the server has been without a leader for longer than [`LIMIT`] plus `extra`.
    pub fn has_ended(&self, extra: Duration, now: Instant) -> bool {
        self.0.is_some_and(|since| now > since + LIMIT + extra)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_agent_stays_during_an_election_and_leaves_a_server_that_finds_no_leader() {
        // The milliseconds of each response and whether it has a leader; the further time; whether it leaves at 6,000.
        let cases: [(&[_], u64, bool); 6] = [
            (&[(0, true)], 0, false),
            (&[(2_000, true), (5_900, false)], 0, false),
            (&[(0, false), (900, true), (5_500, false)], 0, false),
            (&[(0, true), (2_000, false), (5_900, false)], 0, true),
            (&[(0, true), (2_000, false), (5_900, false)], 2_500, true),
            (&[(0, true), (2_000, false), (5_900, false)], 3_500, false),
        ];
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        for (responses, extra, leaves) in cases {
            let mut timer = LeaderlessTimer::default();
            responses
                .iter()
                .for_each(|(time, has_leader)| timer.on_response(*has_leader, at(*time)));
            let has_ended = timer.has_ended(Duration::from_millis(extra), at(6_000));
            assert_eq!(has_ended, leaves, "{responses:?} with {extra} ms extra");
        }
    }
}
