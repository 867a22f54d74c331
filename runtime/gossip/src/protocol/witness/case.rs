//! The rules for one member that has stopped reporting: how long it has to respond, and when its silence counts.

use crate::protocol::Time;
use crate::wire::Identity;
use crate::{RECONNECT_TIME, RETENTION_LIMIT};
use std::time::Duration;

/// How many probes must go unanswered while other agents are known to be reachable.
const MIN_PROBES: u32 = 6;

/// How long a member that gossip has just lost may stay absent. Its port may be closed while its process pauses.
const PAUSE_TIME: Duration = Duration::from_millis(2500);

/// An agent that is still listed as reporting after this time has reported since the case began.
const LISTING_AGE: Duration = Duration::from_secs(9);

/// How long the first responses may take before their lack suggests that the servers are cut off.
const FIRST_RESPONSES: Duration = Duration::from_secs(2);

/// What a TCP connection to a member's gossip port has shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Machine {
    /// Nothing: it has lost power or its network.
    Silent,
    /// It runs without the process, which a supervisor may be restarting.
    Refuses,
    /// It runs with the process, which may only be starved of CPU time.
    Accepts,
}

/// Whether the silence of a member says anything about that member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Network {
    /// No other agent has responded since the case began.
    Unproven,
    /// No agent reports or responds, so the fault is probably on the side of the servers.
    CutOff,
    Working,
}

/// What is known about all client agents.
#[derive(Debug, Clone, Copy)]
pub(super) struct Fleet {
    /// Whether there are so few that losing them all is no surprise.
    pub is_small: bool,
    pub has_reports: bool,
    /// When an agent or its machine last responded to this node.
    pub responded_at: Time,
}

/// A member that neither reports nor has responded to a probe since `began`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Case {
    pub run: Identity,
    pub network: Network,
    pub machine: Machine,
    /// Whether only a new connection to a server can show that it lives.
    pub must_reconnect: bool,
    pub probes: u32,
    pub probed_at: Time,
    began: Time,
    /// The probes that were sent over a working network.
    fair_probes: u32,
}

impl Case {
    pub fn new(run: Identity, now: Time) -> Case {
        Case {
            run,
            network: Network::Unproven,
            machine: Machine::Silent,
            must_reconnect: false,
            probes: 0,
            probed_at: Time::ZERO,
            began: now,
            fair_probes: 0,
        }
    }

    pub fn count_probe(&mut self, now: Time) {
        self.probed_at = now;
        self.probes += 1;

        if self.network == Network::Working {
            self.fair_probes += 1;
        }
    }

    /// Decides from the other agents whether the network works.
    pub fn compare_with(&mut self, fleet: Fleet, now: Time) {
        let age = now.saturating_sub(self.began);
        let is_proven =
            fleet.responded_at > self.began || (fleet.has_reports && age >= LISTING_AGE);

        match self.network {
            Network::Working => {}
            Network::CutOff if is_proven => {
                // The cut has healed. The first agent that is back must not condemn the others.
                *self = Case::new(self.run, now);
                self.network = Network::Working;
                self.must_reconnect = true;
            }
            _ if is_proven || fleet.is_small || age >= RETENTION_LIMIT => {
                self.network = Network::Working;
            }
            _ if !fleet.has_reports && age >= FIRST_RESPONSES => self.network = Network::CutOff,
            Network::Unproven | Network::CutOff => {}
        }
    }

    /// Whether a member that gossip still lists as alive is dead. `suspicion` is gossip's shortest time limit.
    pub fn has_missed_probes(&self, suspicion: Duration, now: Time) -> bool {
        let limit = match self.machine {
            Machine::Silent => suspicion * 3 / 4,
            Machine::Refuses => suspicion * 5 / 4,
            Machine::Accepts => suspicion * 2,
        };

        self.fair_probes >= MIN_PROBES && now >= self.began + limit && self.is_overdue(now)
    }

    /// Whether a member that gossip lists as failed is dead.
    pub fn is_overdue(&self, now: Time) -> bool {
        let limit = if self.must_reconnect { RECONNECT_TIME } else { PAUSE_TIME };

        self.network == Network::Working && now >= self.began + limit
    }
}
