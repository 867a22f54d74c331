//! Remembers the targets that have stopped getting new connections, until their unanswered flows can be deleted. Pure.
//!
//! The kernel tracks an unanswered connection for two minutes. Meanwhile it leads the client's retries to the same target,
//! and also any new connection that happens to get the same source port. After a machine has died, all of those time out.

use std::collections::{HashMap, HashSet};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use super::{Front, Plan, Protocol, Target};

/// How long a withheld target has to answer its last connections. Deleting a flow during its handshake would break it.
const ANSWER_TIME: Duration = Duration::from_secs(2);

/// One target of one front.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Route {
    pub(super) front: Front,
    pub(super) target: SocketAddr,
}

/// The withheld targets, each with the time at which its unanswered flows are due.
#[derive(Debug, Default)]
pub(super) struct Withheld(HashMap<Route, Instant>);

impl Withheld {
    /// Notes the targets that have lost or regained their weight between two plans.
    pub(super) fn observe(&mut self, before: &Plan, after: &Plan, now: Instant) {
        for (front, targets) in after {
            let Some(former) = before.get(front) else { continue };
            if front.protocol != Protocol::Tcp || std::sync::Arc::ptr_eq(former, targets) {
                continue;
            }

            let were_served = served(former);
            for target in targets.iter() {
                let route = Route { front: *front, target: target.address };
                if target.weight > 0 {
                    self.0.remove(&route);
                } else if were_served.contains(&target.address) {
                    self.0.insert(route, now + ANSWER_TIME);
                }
            }
        }
    }

    /// Removes and returns the targets that have had their time to answer.
    pub(super) fn take_due(&mut self, now: Instant) -> HashSet<Route> {
        self.0.extract_if(|_, due| *due <= now).map(|(route, _)| route).collect()
    }

    /// When the next target becomes due after `now`.
    pub(super) fn next_due(&self, now: Instant) -> Option<Instant> {
        self.0.values().copied().filter(|due| *due > now).min()
    }
}

fn served(targets: &[Target]) -> HashSet<SocketAddr> {
    targets.iter().filter(|target| target.weight > 0).map(|target| target.address).collect()
}
