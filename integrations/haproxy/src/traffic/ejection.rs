//! Decides which servers of a lane are avoided (decision 0106). Pure.
//!
//! A server that fails clearly more often than its peers is only a suspect. With two servers, a visitor who alternates
//! between a broken and a sound URL makes one of them look like that. So the suspect is taken out of use, and its peers
//! bear witness: if the failures move to them, the requests were at fault, and it comes back without a report.

use rutter_core::traffic::{Ejection, Tally, clearly_above, patience};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// A suspect has failed so many requests, and this share of them. A lower rate costs less than the loss of a server.
const MIN_FAILURES: u64 = 8;
const MIN_RATE: f64 = 0.25;

/// See [`Tally::evidence_against`]. Eight failures in a row beside eight successes of a peer reach it.
const MIN_EVIDENCE: f64 = 22.0;

/// How many readings with requests are remembered for a server, and for how long.
const MAX_READINGS: usize = 64;
const MEMORY: Duration = Duration::from_secs(600);

/// A server hangs if it has answered none of so many requests for longer than the [`patience`] allows.
const MIN_UNANSWERED: u64 = 5;

/// The witnesses get enough requests that so many would fail again, and at least twice that number.
const EXPECTED_FAILURES: f64 = 8.0;

/// The part of the suspect's failures that clears it by recurring at the witnesses.
const RECURRENCE: f64 = 0.35;

/// On a quiet site, the requests of this time must suffice.
const LONGEST_SUSPICION: Duration = Duration::from_secs(10);

/// The time until an ejected server is tried again, and the time without suspects after a false alarm. Both double.
const FIRST_BACK_OFF: Duration = Duration::from_secs(10);
const FIRST_HOLD_OFF: Duration = Duration::from_secs(2);
const LONGEST_DELAY: Duration = Duration::from_secs(60);

/// A trial is passed with so many successes within so much time. A quiet site must not keep its finding for ever.
const PASSED_TRIALS: [(u64, Duration); 3] =
    [(16, Duration::ZERO), (3, Duration::from_secs(10)), (0, Duration::from_secs(120))];

/// What a server that could get requests has done since the last reading.
#[derive(Debug, Clone, Copy)]
pub struct Member {
    pub address: SocketAddr,
    pub picks: u64,
    pub successes: u64,
    /// Without the requests that a cookie has steered.
    pub failures: u64,
    pub response_time: Duration,
    /// The picks since its last response, and the age of the first.
    pub unanswered: u64,
    pub silent_for: Duration,
}

/// The judge of one lane.
#[derive(Default)]
pub struct Judge {
    records: BTreeMap<SocketAddr, Record>,
    /// Counts the false alarms.
    hold_off: Delay,
}

#[derive(Default)]
struct Record {
    phase: Phase,
    /// The readings in which it has had requests, the newest first.
    readings: VecDeque<Comparison>,
    /// The requests of its peers since the newest of those.
    of_peers: Tally,
    /// The successes of its peers while it has been silent.
    missed: u64,
    /// Counts its ejections.
    back_off: Delay,
}

#[derive(Default, Clone, Copy)]
enum Phase {
    #[default]
    InUse,
    Suspect {
        charge: Charge,
        since: Instant,
        witnessed: Tally,
    },
    Out(Charge),
    /// It gets requests again, and still counts as ejected.
    OnTrial {
        charge: Charge,
        since: Instant,
        picks: u64,
        seen: Tally,
    },
    /// It has hung before, and gets no further requests until it answers those of its trial.
    Awaited {
        charge: Charge,
        since: Instant,
    },
}

#[derive(Clone, Copy)]
struct Charge {
    cause: Ejection,
    /// The share of their requests that its peers fail.
    usual_rate: f64,
    /// The share of the lane's requests that it fails beyond that.
    excess: f64,
}

struct Comparison {
    own: Tally,
    of_peers: Tally,
    at: Instant,
}

/// What the other servers in use have done since the last reading.
#[derive(Default, Clone, Copy)]
struct Peers {
    count: u64,
    picks: u64,
    ended: Tally,
    patience: Duration,
}

/// A time that doubles with each repetition.
#[derive(Default)]
struct Delay {
    length: Duration,
    until: Option<Instant>,
}

impl Judge {
    pub fn observe(&mut self, members: &[Member], now: Instant) {
        let present = BTreeSet::from_iter(members.iter().map(|member| member.address));
        self.records.retain(|address, _| present.contains(address));

        let avoided = self.avoided();
        let mut in_use = Peers::default();
        for member in members.iter().filter(|member| !avoided.contains(&member.address)) {
            in_use.add(member);
        }

        // The witnesses of two suspects would not tell whose failures they see.
        let mut may_accuse = avoided.len() < members.len() / 2
            && !self.hold_off.is_running(now)
            && !self.records.values().any(|record| matches!(record.phase, Phase::Suspect { .. }));

        for member in members {
            let peers =
                if avoided.contains(&member.address) { in_use } else { in_use.without(member) };
            let record = self.records.entry(member.address).or_default();
            record.remember(member, peers, now);
            if self.hold_off.is_running(now) {
                // These are the failures of the false alarm. They must not convict a server after the visitor has gone.
                record.readings.clear();
            }

            let before = record.phase;
            record.phase = record.next_phase(member, peers, may_accuse, now);

            match (before, record.phase) {
                (Phase::InUse, Phase::Suspect { .. }) => may_accuse = false,
                (Phase::Suspect { .. }, Phase::InUse) => self.hold_off.begin(FIRST_HOLD_OFF, now),
                _ => {}
            }
        }

        // Its peers may have gone since a server was ejected.
        let avoided = self.records.values_mut().filter(|record| record.is_avoided());
        for record in avoided.skip(members.len() / 2) {
            record.phase = Phase::InUse;
        }
    }

    /// The servers that must get no requests now.
    pub fn avoided(&self) -> BTreeSet<SocketAddr> {
        self.records
            .iter()
            .filter(|(_, record)| record.is_avoided())
            .map(|(address, _)| *address)
            .collect()
    }

    /// Why a server is reported as ejected.
    pub fn ejection(&self, address: SocketAddr) -> Option<Ejection> {
        match self.records.get(&address)?.phase {
            Phase::InUse | Phase::Suspect { .. } => None,
            Phase::Out(charge) | Phase::OnTrial { charge, .. } | Phase::Awaited { charge, .. } => {
                Some(charge.cause)
            }
        }
    }

    /// Whether nothing happens here without a request.
    pub fn is_calm(&self) -> bool {
        self.records.values().all(|record| matches!(record.phase, Phase::InUse))
    }

    /// Whether a late reading would cost requests.
    pub fn has_trial(&self) -> bool {
        self.records
            .values()
            .any(|record| matches!(record.phase, Phase::OnTrial { .. } | Phase::Suspect { .. }))
    }
}

impl Record {
    fn is_avoided(&self) -> bool {
        matches!(self.phase, Phase::Suspect { .. } | Phase::Out(_) | Phase::Awaited { .. })
    }

    fn remember(&mut self, member: &Member, peers: Peers, now: Instant) {
        // The evidence of one charge must not support the next.
        if self.is_avoided() {
            self.readings.clear();
            self.of_peers = Tally::default();
            self.missed = 0;
            return;
        }

        self.missed = if member.unanswered > 0 { self.missed + peers.successes() } else { 0 };
        self.of_peers = self.of_peers + peers.ended;

        let own = member.ended();
        if own.requests > 0 {
            self.readings.truncate(MAX_READINGS - 1);
            self.readings.push_front(Comparison {
                own,
                of_peers: std::mem::take(&mut self.of_peers),
                at: now,
            });
        }
    }

    fn next_phase(
        &mut self,
        member: &Member,
        peers: Peers,
        may_accuse: bool,
        now: Instant,
    ) -> Phase {
        match self.phase {
            Phase::InUse => match self.charge(member, peers, now) {
                Some(charge) if may_accuse => {
                    Phase::Suspect { charge, since: now, witnessed: Tally::default() }
                }
                _ => Phase::InUse,
            },
            Phase::Suspect { charge, since, witnessed } => {
                let witnessed = charge.testimony(witnessed, peers);

                if !charge.has_enough(witnessed, now - since, peers.patience) {
                    Phase::Suspect { charge, since, witnessed }
                } else if charge.is_refuted_by(witnessed) {
                    Phase::InUse
                } else {
                    self.eject(charge, now)
                }
            }
            Phase::Out(charge) if self.back_off.is_running(now) => Phase::Out(charge),
            Phase::Out(charge) => {
                Phase::OnTrial { charge, since: now, picks: 0, seen: Tally::default() }
            }
            Phase::OnTrial { charge, since, picks, seen } => {
                let picks = picks + member.picks;
                let seen = seen + member.ended();
                let has_passed = |(successes, time): &(u64, Duration)| {
                    seen.requests - seen.failures >= *successes && now - since >= *time
                };

                if seen.rate() >= MIN_RATE.max(clearly_above(charge.usual_rate)) {
                    self.eject(charge, now)
                } else if charge.cause == Ejection::Hanging && seen.requests == 0 && picks > 0 {
                    Phase::Awaited { charge, since: now }
                } else if self.hangs(member, peers) {
                    self.eject(Charge { cause: Ejection::Hanging, ..charge }, now)
                } else if PASSED_TRIALS.iter().any(has_passed) {
                    Phase::InUse
                } else {
                    Phase::OnTrial { charge, since, picks, seen }
                }
            }
            Phase::Awaited { charge, .. } if member.successes > 0 => {
                Phase::OnTrial { charge, since: now, picks: 0, seen: member.ended() }
            }
            Phase::Awaited { charge, since } if now - since >= peers.patience => {
                self.eject(charge, now)
            }
            awaited @ Phase::Awaited { .. } => awaited,
        }
    }

    fn eject(&mut self, charge: Charge, now: Instant) -> Phase {
        self.back_off.begin(FIRST_BACK_OFF, now);
        Phase::Out(charge)
    }

    fn charge(&self, member: &Member, peers: Peers, now: Instant) -> Option<Charge> {
        if self.hangs(member, peers) {
            return Some(Charge {
                cause: Ejection::Hanging,
                usual_rate: 0.0,
                excess: 1.0 / (peers.count + 1) as f64,
            });
        }

        // Witnesses would confirm any fault that has ended, because they see no failure either.
        if member.failures == 0 {
            return None;
        }

        // Nobody knows when the fault has begun, so each of the last readings is tried as its start.
        let mut own = Tally::default();
        let mut of_peers = Tally::default();
        for reading in self.readings.iter().take_while(|reading| now - reading.at <= MEMORY) {
            own = own + reading.own;
            of_peers = of_peers + reading.of_peers;

            if own.failures >= MIN_FAILURES
                && own.rate() >= MIN_RATE.max(clearly_above(of_peers.rate()))
                && own.evidence_against(of_peers) >= MIN_EVIDENCE
            {
                let excess = (own + of_peers).rate() - of_peers.rate();
                return Some(Charge {
                    cause: Ejection::Failing,
                    usual_rate: of_peers.rate(),
                    excess,
                });
            }
        }
        None
    }

    /// Whether it has answered nothing, while each of its peers has answered at least half as many requests as it has got.
    fn hangs(&self, member: &Member, peers: Peers) -> bool {
        member.picks > 0
            && member.unanswered >= MIN_UNANSWERED
            && member.silent_for >= peers.patience
            && peers.count > 0
            && 2 * self.missed >= member.unanswered * peers.count
    }
}

impl Charge {
    /// Adds the witnesses' last requests. Against a server that hangs, each one counts as failed until it is answered.
    fn testimony(self, before: Tally, witnesses: Peers) -> Tally {
        match self.cause {
            Ejection::Failing => before + witnesses.ended,
            Ejection::Hanging => Tally {
                requests: before.requests + witnesses.picks,
                failures: (before.failures + witnesses.picks).saturating_sub(witnesses.successes()),
            },
        }
    }

    fn has_enough(self, witnessed: Tally, waited: Duration, patience: Duration) -> bool {
        let needed = EXPECTED_FAILURES * (1.0 / self.excess).max(2.0);
        let has_waited = self.cause == Ejection::Failing || waited >= patience;

        has_waited && (witnessed.requests as f64 >= needed || waited >= LONGEST_SUSPICION)
    }

    fn is_refuted_by(self, witnessed: Tally) -> bool {
        witnessed.rate() >= self.usual_rate + RECURRENCE * self.excess
    }
}

impl Member {
    fn ended(&self) -> Tally {
        Tally { requests: self.successes + self.failures, failures: self.failures }
    }
}

impl Peers {
    fn add(&mut self, member: &Member) {
        self.count += 1;
        self.picks += member.picks;
        self.ended = self.ended + member.ended();
        self.patience = self.patience.max(patience(member.response_time));
    }

    /// The patience stays, because a server that is slow itself deserves it too.
    fn without(self, member: &Member) -> Peers {
        let own = member.ended();
        let ended = Tally {
            requests: self.ended.requests - own.requests,
            failures: self.ended.failures - own.failures,
        };

        Peers { count: self.count - 1, picks: self.picks - member.picks, ended, ..self }
    }

    fn successes(self) -> u64 {
        self.ended.requests - self.ended.failures
    }
}

impl Delay {
    fn begin(&mut self, first: Duration, now: Instant) {
        let is_repeated = self.until.is_some_and(|until| now < until + MEMORY);

        self.length = if is_repeated { LONGEST_DELAY.min(2 * self.length) } else { first };
        self.until = Some(now + self.length);
    }

    fn is_running(&self, now: Instant) -> bool {
        self.until.is_some_and(|until| now < until)
    }
}

#[cfg(test)]
mod tests;
