//! Decides which server an agent follows, and when it tries again: a state machine without I/O, clocks or randomness.
//!
//! A *round* is one request for changes. It ends when a server has answered, or when every server
//! has failed. After a failure the next server is tried soon, and after all have failed the agent
//! pauses. Both delays grow with the number of members, unless a client waits. `replicator`
//! performs the actions.

use super::leaderless::LeaderlessTimer;
use super::link::Reached;
use super::servers;
use algorithms::backoff::Jitter;
use gossip::Member;
use net::peers::Target;
use std::time::Duration;
use tokio::time::Instant;

/// The shortest pause after all servers have failed. It is jittered, so that agents do not return together.
pub(super) const PAUSE: Duration = Duration::from_secs(1);

/// Agents spread their new connections over a time window, the *spread*. Each member adds this much
/// to it.
const SPREAD: Duration = Duration::from_micros(250);

/// The pause grows to this multiple of the spread, so that servers that cannot accept all connections get fewer.
const MAX_SPREADS: u32 = 8;

/// How often an agent checks whether it should move to its preferred server.
///
/// Agents crowd onto the survivors when a server fails, and this spreads them out again. The interval doubles while the
/// preferred server does not take the agent.
const REBALANCE: Duration = Duration::from_secs(30);
const MAX_REBALANCE: Duration = Duration::from_secs(600);

/// How often a first request is sent again before the server counts as failed.
const MAX_REPETITIONS: u32 = 3;

const NO_SERVER: &str = "no server is known; check -retry-join, or run `rutter join`";

/// How the last [`Action`] has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Input {
    /// The agent has started.
    Started,
    /// The time of a wait has passed, or something has made it pointless.
    Waited,
    /// A client needs a server now, so the agent has stopped waiting for its turn to connect.
    ClientWaits,
    /// Gossip has ended a pause, because it knows other servers now.
    ServersChanged,
    RoundBegun(Demand),
    Exchanged(Exchange),
}

/// What the agent needs at the beginning of a round.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Demand {
    /// Whether a client waits for the round.
    pub is_requested: bool,
    /// Whether large rows are on their way from the present server.
    pub has_transfer: bool,
    /// Whether the rows are those of another datacenter, and the agent holds none of them.
    pub may_rest: bool,
}

/// The outcome of one request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Exchange {
    /// The agent has applied the response.
    Applied {
        has_leader: bool,
        is_confirmed: bool,
    },
    /// The request was only waiting for changes, and was cancelled so that the next request can ask
    /// for more.
    Cancelled,
    /// The agent must start over with a *first request*, which lists all its interests (the sets of
    /// rows that it follows) and tokens.
    Resend(Resend),
    Failed(String),
}

/// Why a first request must be sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Resend {
    /// The server has restarted, or has forgotten this agent while the agent was stopped.
    #[error("the server does not have this agent's interests")]
    Forgotten,
    /// Since the request was sent, clients have presented tokens that are among the rows saved by
    /// the last run. Applying the response would remove these tokens, and fail the clients'
    /// requests.
    #[error("further tokens are in use")]
    NewTokens,
}

/// What to do now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Step {
    /// What readers must learn first, in this order.
    pub effects: Vec<Effect>,
    pub action: Action,
}

/// A change of state that the replicator publishes at once, before it performs the action.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Effect {
    /// The agent no longer follows a server.
    LoseServer,
    /// All servers have failed; the text is the cause at the last one.
    ReportOutage(String),
    EndRound(Reached),
}

/// Something that takes time, and ends with an [`Input`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Action {
    /// Take what clients have requested since the last round.
    BeginRound,
    Send(Attempt),
    /// Wait for this agent's turn to connect, unless a client waits.
    AwaitTurn(Duration),
    /// Wait, unless a client needs something or the servers are no longer those that were tried.
    Pause {
        time: Duration,
        tried: Vec<Member>,
    },
    /// Wait until a client needs something.
    Rest,
}

/// A request to send.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Attempt {
    pub server: Target,
    /// Whether the server knows nothing about this agent.
    pub is_first: bool,
    /// Whether the response may be dropped for [`Resend::NewTokens`].
    pub may_repeat: bool,
}

/// What the agent knows of its cluster.
#[derive(Clone, Copy)]
pub(super) struct Known<'m> {
    pub members: &'m [Member],
    pub cluster: Option<u128>,
}

/// The state machine.
pub(super) struct Follower {
    /// Decides the agent's order of the servers.
    seed: u64,
    jitter: Jitter,
    idle_time: Duration,
    /// Until when a client may be expected to need the rows again.
    needed_until: Instant,
    /// The round that has begun and not ended.
    round: Option<Demand>,
    present: Option<Present>,
    /// Whether readers were told of a server since the last [`Effect::LoseServer`].
    has_contact: bool,
    /// The servers that have failed since the last pause, or since the last response with a leader.
    failed: Vec<Target>,
    last_failure: Option<String>,
    /// The servers that gossip listed when a server was last chosen. A pause ends early if that
    /// list changes.
    tried: Vec<Member>,
    leaderless: LeaderlessTimer,
    /// The present interval between two choices; see [`REBALANCE`].
    rebalance: Duration,
    /// The last pause, in multiples of the spread.
    spreads: u32,
    /// How often a first request was repeated since the last response that was applied.
    repetitions: u32,
}

/// The server that gets this agent's requests.
struct Present {
    server: Target,
    /// Whether it has not answered a request yet.
    is_new: bool,
    /// When the agent chooses again.
    until: Instant,
}

/// The members that are servers.
pub(super) fn servers_among(members: &[Member]) -> Vec<Member> {
    crate::tags::servers(members).map(|(server, _)| server.clone()).collect()
}

impl Known<'_> {
    /// The time over which the agents of this datacenter spread their connections.
    fn spread(&self) -> Duration {
        SPREAD * u32::try_from(self.members.len()).unwrap_or(u32::MAX)
    }
}

impl Step {
    fn only(action: Action) -> Step {
        Step { effects: Vec::new(), action }
    }
}

impl Follower {
    /// An agent that follows another datacenter rests when no client has needed it for `idle_time`.
    pub fn new(seed: u64, idle_time: Duration, now: Instant) -> Follower {
        Follower {
            seed,
            jitter: Jitter::new(!seed),
            idle_time,
            needed_until: now,
            round: None,
            present: None,
            has_contact: false,
            failed: Vec::new(),
            last_failure: None,
            tried: Vec::new(),
            leaderless: LeaderlessTimer::default(),
            rebalance: REBALANCE,
            spreads: 1,
            repetitions: 0,
        }
    }

    /// The server that has this agent's interests.
    pub fn server(&self) -> Option<&Target> {
        self.present.as_ref().map(|present| &present.server)
    }

    /// Decides what follows the end of the last action.
    pub fn step(&mut self, input: Input, known: Known<'_>, now: Instant) -> Step {
        let is_in_round = self.round.is_some();

        match input {
            Input::Started | Input::ServersChanged => Step::only(self.await_turn(known)),
            Input::Waited if is_in_round => self.attempt(known, now),
            // What this client needs is part of the next round, so end the present round early.
            Input::ClientWaits if is_in_round => self.end_round(Reached::Server),
            Input::Waited | Input::ClientWaits => Step::only(Action::BeginRound),
            Input::RoundBegun(demand) => self.on_round(demand, known, now),
            Input::Exchanged(Exchange::Cancelled) => self.end_round(Reached::Server),
            Input::Exchanged(Exchange::Applied { has_leader, is_confirmed }) => {
                self.on_response(has_leader, now);
                self.end_round(if is_confirmed { Reached::Leader } else { Reached::Server })
            }
            Input::Exchanged(Exchange::Resend(reason)) => self.on_resend(reason, known, now),
            Input::Exchanged(Exchange::Failed(cause)) => self.on_failure(&cause, known, now),
        }
    }

    /// Begins a round, or rests if nobody has needed this other datacenter for `idle_time`.
    fn on_round(&mut self, demand: Demand, known: Known<'_>, now: Instant) -> Step {
        if demand.is_requested {
            self.needed_until = now + self.idle_time;
        } else if demand.may_rest && now >= self.needed_until {
            self.present = None;
            self.has_contact = false;
            return Step { effects: vec![Effect::LoseServer], action: Action::Rest };
        }

        self.round = Some(demand);
        self.last_failure = None;
        self.attempt(known, now)
    }

    fn on_response(&mut self, has_leader: bool, now: Instant) {
        if let Some(present) = &mut self.present {
            present.is_new = false;
        }
        self.has_contact = true;
        self.repetitions = 0;
        self.spreads = 1;

        self.leaderless.on_response(has_leader, now);
        if has_leader {
            self.failed.clear();
        }
    }

    /// Starts over with a first request. If first requests keep ending this way, the server counts
    /// as failed.
    fn on_resend(&mut self, reason: Resend, known: Known<'_>, now: Instant) -> Step {
        let was_first = self.present.as_ref().is_some_and(|present| present.is_new);
        if was_first {
            if self.repetitions > MAX_REPETITIONS {
                return self.on_failure(&reason.to_string(), known, now);
            }
            self.repetitions += 1;
        }

        self.present = None;
        self.attempt(known, now)
    }

    fn on_failure(&mut self, cause: &str, known: Known<'_>, now: Instant) -> Step {
        if let Some(Present { server, .. }) = self.present.take() {
            self.last_failure = Some(format!("{}: {cause}", server.address));
            self.failed.push(server);
        }

        // All agents of a server lose it at the same moment, and must not arrive at the next one together.
        let had_contact = std::mem::take(&mut self.has_contact);
        let is_requested = self.round.is_some_and(|round| round.is_requested);
        let mut step = if had_contact && !is_requested {
            Step::only(self.await_turn(known))
        } else {
            self.attempt(known, now)
        };

        step.effects.insert(0, Effect::LoseServer);
        step
    }

    fn end_round(&mut self, reached: Reached) -> Step {
        self.round = None;
        Step { effects: vec![Effect::EndRound(reached)], action: Action::BeginRound }
    }

    fn await_turn(&mut self, known: Known<'_>) -> Action {
        Action::AwaitTurn(self.jitter.below(known.spread()))
    }

    /// Sends the round's request, or gives the round up if no server is left.
    fn attempt(&mut self, known: Known<'_>, now: Instant) -> Step {
        if !self.stays(known, now) {
            self.choose(known, now);
        }
        let Some(present) = &self.present else { return self.give_up(known) };

        Step::only(Action::Send(Attempt {
            server: present.server.clone(),
            is_first: present.is_new,
            may_repeat: self.repetitions < MAX_REPETITIONS,
        }))
    }

    /// Whether the agent keeps its server without looking at the others. A server that has been
    /// without a leader for too long is added to `failed`.
    fn stays(&mut self, known: Known<'_>, now: Instant) -> bool {
        let Some(present) = &self.present else { return false };
        let round = self.round.unwrap_or_default();

        // Unless a client waits, the agents of a large fleet leave one after the other.
        let spreads = if round.is_requested { 0 } else { MAX_SPREADS };
        let own_delay = Jitter::new(self.seed).below(known.spread() * spreads);
        if self.leaderless.has_ended(own_delay, now) {
            self.failed.push(present.server.clone());
            return false;
        }

        now < present.until || round.has_transfer
    }

    /// Sets `present` to the preferred server among those that have not failed.
    fn choose(&mut self, known: Known<'_>, now: Instant) {
        self.tried = servers_among(known.members);
        let chosen = servers::choose(&self.tried, known.cluster, &self.failed, self.seed);
        let former = self.present.take().map(|present| present.server);
        if chosen != former {
            self.leaderless = LeaderlessTimer::default();
        }

        // A server without a leader is better than none. The others get another chance later.
        if chosen.is_none() && former.is_some() {
            self.failed.clear();
        }
        let Some(server) = chosen.or_else(|| former.clone()) else { return };

        let is_new = former.as_ref() != Some(&server);
        // Back off with each voluntary move, in case the preferred server keeps failing.
        if former.is_some() && self.failed.is_empty() {
            self.rebalance = if is_new { MAX_REBALANCE.min(2 * self.rebalance) } else { REBALANCE };
        }

        let until = now + self.jittered(self.rebalance);
        self.present = Some(Present { server, is_new, until });
    }

    /// Ends a round in which every server has failed, and pauses before all are tried again.
    fn give_up(&mut self, known: Known<'_>) -> Step {
        self.round = None;
        self.has_contact = false;
        self.failed.clear();

        let cause = self.last_failure.take().unwrap_or_else(|| NO_SERVER.to_owned());
        let effects = vec![
            Effect::LoseServer,
            Effect::ReportOutage(cause),
            Effect::EndRound(Reached::Nobody),
        ];

        self.spreads = MAX_SPREADS.min(2 * self.spreads);
        let time = self.jittered(PAUSE.max(known.spread() * self.spreads));
        Step { effects, action: Action::Pause { time, tried: std::mem::take(&mut self.tried) } }
    }

    /// A random duration between half of `time` and all of it.
    fn jittered(&mut self, time: Duration) -> Duration {
        time / 2 + self.jitter.below(time / 2)
    }
}

#[cfg(test)]
mod tests;
