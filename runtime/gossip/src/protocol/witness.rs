//! Combines gossip with the second witness of liveness, the reports that members send to the servers (decision 0077).
//!
//! Only the leader gets an [`Attendance`]. It probes all absent members at the same time, whereas SWIM probes one member
//! in each period and slows down when many probes fail. No timer runs while all members report.
//!
//! The probes are foca's own messages. `case` has the time limits.

mod case;

pub(crate) use case::Machine;

use super::timers::Timer;
use super::{Output, Peer, Protocol, Time};
use crate::attendance::{Attendance, Verdicts};
use crate::wire::{Claim, Identity, encode_message};
use case::{Case, Fleet, Network};
use foca::{Header, Message};
use rand::seq::{IndexedRandom, IteratorRandom};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The time between two rounds of probes.
const ROUND: Duration = Duration::from_millis(250);

/// The most members that one round probes, so that their responses fit into the socket's buffer. The others take turns.
const MAX_PROBED: usize = 256;

/// After so many unanswered probes, a member is also probed over TCP.
const TCP_PROBES: [u32; 2] = [2, 5];

/// How many other agents a round probes to find out whether the network works.
const CONTROLS: usize = 16;

/// How long an absent member that has responded is left alone.
const REST: Duration = Duration::from_secs(3);

/// Faster gossip does not shorten the time limits, which have to outlast the pauses of a process.
const MIN_SUSPICION: Duration = Duration::from_secs(4);

/// A member that has reported for this long after gossip lost it was not dying: its gossip port is closed.
const OUTLIVED: Duration = Duration::from_secs(5);

/// What the leader knows beyond gossip.
#[derive(Debug, Default)]
pub(super) struct Witness {
    reporting: Vec<u128>,
    absent: BTreeMap<u128, Absentee>,
    /// The members that have announced a shutdown, and still report.
    shutting_down: BTreeSet<u128>,
    /// See [`Fleet::responded_at`].
    responded_at: Time,
    last_round: Time,
    next_round: Option<Time>,
}

#[derive(Debug, Clone, Copy)]
enum Absentee {
    /// It is not probed until this time.
    Resting(Time),
    Probed(Case),
    Dead,
}

impl Witness {
    fn cases(&self) -> impl Iterator<Item = &Case> {
        self.absent.values().filter_map(|absentee| match absentee {
            Absentee::Probed(case) => Some(case),
            Absentee::Resting(_) | Absentee::Dead => None,
        })
    }

    fn verdicts(&self) -> Verdicts {
        let dead = self.absent.iter().filter(|(_, absentee)| matches!(absentee, Absentee::Dead));
        let retained = self.cases().filter(|case| case.network == Network::CutOff);

        Verdicts {
            dead: dead.map(|(id, _)| id).chain(&self.shutting_down).copied().collect(),
            retained: retained.map(|case| case.run.id).collect(),
        }
    }
}

impl Protocol {
    /// Replaces what the second witness says. With `None`, this node stops judging.
    pub(crate) fn set_attendance(&mut self, now: Time, attendance: Option<Attendance>) {
        self.advance(now);
        self.has_new_verdicts = true;

        let mut witness = self.witness.take().unwrap_or_default();
        let Some(Attendance { reporting, absent, written_off }) = attendance else { return };

        witness.reporting = reporting;
        witness.absent.retain(|id, _| absent.contains(id));

        // The agents that went missing together with a server may have reported to it, and be looking for another.
        let is_lost_server = |id: &u128| {
            !self.is_agent(*id) && !witness.absent.contains_key(id) && !written_off.contains(id)
        };
        let has_lost_server = absent.iter().any(is_lost_server);

        for id in absent {
            let has_shut_down = witness.shutting_down.remove(&id);
            if has_shut_down || (written_off.contains(&id) && self.living(id).is_none()) {
                witness.absent.insert(id, Absentee::Dead);
            } else {
                witness.absent.entry(id).or_insert_with(|| self.new_absentee(id, has_lost_server));
            }
        }

        self.witness = Some(witness);
        self.schedule_round(Time::ZERO);
    }

    fn new_absentee(&self, id: u128, may_be_moving: bool) -> Absentee {
        match self.claim(id) {
            Some(claim) if may_be_moving && self.is_agent(id) => {
                let mut case = self.open_case(claim.run);
                case.must_reconnect = true;
                Absentee::Probed(case)
            }
            _ => Absentee::Resting(Time::ZERO),
        }
    }

    /// The verdicts, if they may have changed since the last call.
    pub(crate) fn take_verdicts(&mut self) -> Option<Verdicts> {
        if !std::mem::take(&mut self.has_new_verdicts) {
            return None;
        }

        Some(self.witness.as_ref().map(Witness::verdicts).unwrap_or_default())
    }

    /// Handles the result of an [`Output::Connect`].
    pub(crate) fn connected(&mut self, now: Time, member: Identity, machine: Machine) {
        self.advance(now);
        let is_agent = self.is_agent(member.id);
        let Some(witness) = &mut self.witness else { return };

        if is_agent && machine != Machine::Silent {
            witness.responded_at = self.clock.now();
        }
        if let Some(Absentee::Probed(case)) = witness.absent.get_mut(&member.id) {
            case.machine = case.machine.max(machine);
        }
    }

    /// Notes a response to a probe. Other messages do not count, because they also pass a cut in one direction.
    pub(super) fn witness_message(&mut self, header: &Header<Identity>) {
        let id = match header.message {
            _ if self.witness.is_none() => return,
            Message::Ack(_) | Message::TurnUndead => header.src.id,
            Message::ForwardedAck { origin, .. } => origin.id,
            _ => return,
        };

        let now = self.clock.now();
        let is_agent = self.is_agent(id);
        let Some(witness) = &mut self.witness else { return };

        if is_agent {
            witness.responded_at = now;
        }
        if let Some(absentee @ Absentee::Probed(_)) = witness.absent.get_mut(&id) {
            *absentee = Absentee::Resting(now + REST);
        }
    }

    /// Takes back the verdict on a member that gossip lists as alive again.
    pub(super) fn witness_return(&mut self, id: u128) {
        let Some(witness) = &mut self.witness else { return };
        self.has_new_verdicts |= witness.shutting_down.remove(&id);

        if let Some(absentee) = witness.absent.get_mut(&id) {
            *absentee = Absentee::Resting(Time::ZERO);
            self.has_new_verdicts = true;
            self.schedule_round(Time::ZERO);
        }
    }

    /// A member's own word that its machine shuts down needs no second witness.
    pub(super) fn witness_shutdown(&mut self, id: u128) {
        let Some(witness) = &mut self.witness else { return };

        if let Some(absentee) = witness.absent.get_mut(&id) {
            *absentee = Absentee::Dead;
        } else {
            witness.shutting_down.insert(id);
        }
        self.has_new_verdicts = true;
    }

    /// Judges the absent members, and probes those that are still in doubt.
    pub(super) fn witness_round(&mut self) {
        let now = self.clock.now();
        // A timer that an earlier one has replaced still fires.
        let is_due = |witness: &mut Witness| witness.next_round.is_some_and(|due| due <= now);
        let Some(mut witness) = self.witness.take_if(is_due) else { return };
        witness.next_round = None;
        witness.last_round = now;

        let fleet = self.fleet(&witness);
        witness.absent.retain(|id, _| self.claim(*id).is_some());
        for (id, absentee) in &mut witness.absent {
            *absentee = self.review(*id, *absentee, fleet);
        }
        self.probe_absent(&mut witness);

        let times = witness.absent.values().filter_map(|absentee| match absentee {
            Absentee::Resting(until) => Some(*until),
            Absentee::Probed(_) => Some(now),
            Absentee::Dead => None,
        });
        let next = times.min();

        self.witness = Some(witness);
        self.has_new_verdicts = true;
        if let Some(next) = next {
            self.schedule_round(next);
        }
    }

    /// Makes a round due at this time, or as soon after it as the pace allows.
    fn schedule_round(&mut self, at: Time) {
        let Some(witness) = &mut self.witness else { return };
        let at = at.max(witness.last_round + ROUND).max(self.clock.now());

        if witness.next_round.is_none_or(|due| due > at) {
            witness.next_round = Some(at);
            self.timers.add(at, Timer::Witness);
        }
    }

    fn fleet(&self, witness: &Witness) -> Fleet {
        let in_doubt = witness
            .absent
            .iter()
            .filter(|(id, absentee)| !matches!(absentee, Absentee::Dead) && self.is_agent(**id));

        Fleet {
            is_small: witness.reporting.len() + in_doubt.count() < crate::MIN_RETAINED,
            has_reports: !witness.reporting.is_empty(),
            responded_at: witness.responded_at,
        }
    }

    /// Returns the next state of an absent member. If it has missed its probes, all members learn that it has failed.
    fn review(&mut self, id: u128, absentee: Absentee, fleet: Fleet) -> Absentee {
        let now = self.clock.now();
        let Some(claim) = self.claim(id) else { return absentee };

        let mut case = match absentee {
            Absentee::Dead => return absentee,
            Absentee::Resting(until) if now < until => return absentee,
            Absentee::Probed(case) if case.run == claim.run => case,
            Absentee::Resting(_) | Absentee::Probed(_) => self.open_case(claim.run),
        };
        case.compare_with(fleet, now);

        let suspicion = self.timing.probe_period * self.timing.suspicion_multiplier;
        let is_dead = if claim.is_up() {
            case.has_missed_probes(suspicion.max(MIN_SUSPICION), now)
        } else {
            case.is_overdue(now)
        };
        if !is_dead || !self.grace_left(claim.run).is_zero() {
            return Absentee::Probed(case);
        }

        self.apply(Claim { incarnation: claim.incarnation, ..Claim::down(claim.run) }, true);
        Absentee::Dead
    }

    fn open_case(&self, run: Identity) -> Case {
        let now = self.clock.now();
        let mut case = Case::new(run, now);

        if !self.is_agent(run.id) {
            // The leader reaches a majority of the servers, so it is not cut off from them.
            case.network = Network::Working;
        }
        if let Some(peer) = self.peers.get(run.id).filter(|peer| !peer.is_up()) {
            case.must_reconnect = now >= peer.changed() + OUTLIVED;
        }

        case
    }

    fn probe_absent(&mut self, witness: &mut Witness) {
        let mut cases: Vec<Case> = witness.cases().copied().collect();
        if cases.is_empty() {
            return;
        }

        let controls = self.controls(witness);
        let needs_proof = cases.iter().any(|case| case.network != Network::Working);

        let servers = self.peers.servers().filter(|peer| !witness.absent.contains_key(&peer.id));
        let relays: Vec<Identity> =
            servers.filter_map(Peer::run).chain(controls.iter().copied()).collect();

        cases.sort_by_key(|case| case.probed_at);
        for mut case in cases.into_iter().take(MAX_PROBED) {
            self.probe_case(&case, &relays);
            case.count_probe(self.clock.now());
            witness.absent.insert(case.run.id, Absentee::Probed(case));
        }

        // These come last, because a member drops a datagram that one with a much higher number has overtaken.
        if needs_proof {
            for control in controls {
                self.send_probe(control, Message::Ping(self.spare_probe_number()));
            }
        }
    }

    /// Some agents that are expected to respond.
    fn controls(&mut self, witness: &Witness) -> Vec<Identity> {
        let resting = witness.absent.iter().filter(|(_, it)| matches!(it, Absentee::Resting(_)));
        let candidates = witness.reporting.iter().chain(resting.map(|(id, _)| id));
        let chosen = candidates.sample(&mut self.rng, CONTROLS);

        chosen.into_iter().filter_map(|id| self.living(*id)).collect()
    }

    /// Probes a member directly. If that was not enough before, also through another member and over TCP.
    fn probe_case(&mut self, case: &Case, relays: &[Identity]) {
        let member = case.run;
        let probe_number = self.spare_probe_number();
        self.send_probe(member, Message::Ping(probe_number));

        if case.probes > 0
            && let Some(relay) = relays.choose(&mut self.rng)
        {
            self.send_probe(*relay, Message::PingReq { target: member, probe_number });
        }

        if TCP_PROBES.contains(&case.probes) {
            let datagram = self.bare_datagram(member, Message::Ping(probe_number));
            self.outputs.push(Output::Connect { member, datagram });
        }
    }

    fn send_probe(&mut self, to: Identity, message: Message<Identity>) {
        let datagram = self.bare_datagram(to, message);
        self.outputs.push(Output::Send { to: to.address, datagram });
    }

    /// A datagram without changes, whose few repetitions must not be spent on dead members.
    fn bare_datagram(&mut self, dst: Identity, message: Message<Identity>) -> Vec<u8> {
        let header =
            Header { src: self.identity(), src_incarnation: self.incarnation, dst, message };

        self.numbered(&encode_message(&header, &[]), &[])
    }

    fn is_agent(&self, id: u128) -> bool {
        self.peers.servers().all(|server| server.id != id)
    }
}
