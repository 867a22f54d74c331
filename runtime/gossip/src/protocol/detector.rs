//! Drives foca, the failure detector: it probes members, decides which claims hold, and spreads them.
//!
//! foca keeps its members in a vector and searches it for each claim. So `peers` has a copy of each entry, and foca gets
//! only the claims that can change one. The entry is then read back, since foca does not report every change.

use super::timers::Timer;
use super::{Dropped, Output, Peer, Protocol, Report, repetitions};
use crate::introduction::Expected;
use crate::options::Timing;
use crate::wire::{Claim, Codec, Identity, PAYLOAD_MAX, Record, decode_message, encode_message};
use foca::{Foca, Header, Message, NoCustomBroadcast, OwnedNotification, State};
use rand::rngs::SmallRng;
use std::num::{NonZeroU8, NonZeroUsize};
use std::time::Duration;

pub(super) type Detector = Foca<Identity, Codec, SmallRng, NoCustomBroadcast>;

/// How many members probe a member that did not respond to this node.
pub(super) const INDIRECT_PROBES: usize = 3;

/// While foca has this many claims to repeat, it gets no further ones to repeat about new runs of third nodes: it sorts all
/// of them for each datagram. Exchanges of the state make up for it.
const BACKLOG_MAX: usize = 1024;

impl Protocol {
    /// Gives the message in a datagram to foca.
    pub(super) fn handle_message(&mut self, sender: Identity, bytes: &[u8]) -> Result<(), Dropped> {
        let (mut header, mut claims) = decode_message(bytes)?;
        if header.src != sender {
            return Err(Dropped::Malformed);
        }
        if let Message::PingReq { .. } = header.message {
            self.send(sender, &[], vec![Record::Relayed.encode()]);
        }
        self.witness_message(&header);
        if !self.is_receiver(&header) {
            return Ok(());
        }
        header.dst = self.identity();
        self.doubt_failures(sender, &mut claims);
        claims.retain(|claim| claim.run == header.dst || self.admit_claim(*claim));
        let quiet: Vec<Claim> = claims.extract_if(.., |it| !self.is_repeated(it)).collect();
        let result = self.foca.handle_data(&encode_message(&header, &claims), &mut self.runtime);
        // A sender for which there is no room has got its response all the same, or it would suspect this node.
        for claim in std::iter::once(Claim::alive(sender, header.src_incarnation)).chain(claims) {
            if self.may_change(&claim) {
                self.read_back(claim.run.id);
            }
        }
        self.follow_foca();
        if self.living(sender.id) == Some(sender) {
            quiet.into_iter().for_each(|claim| self.apply(claim, false));
        }
        result.map_err(|_| Dropped::Malformed)
    }

    /// Whether a message for some run of this node is handled.
    fn is_receiver(&mut self, Header { src, dst, message, .. }: &Header<Identity>) -> bool {
        let own = self.identity();
        if dst.generation != own.generation {
            self.meant_for_another_run(dst.generation, *src);
        }
        // After a partition or a restart, many members begin a new generation at once. If each ignored messages to its last
        // one, as foca does, none would learn of the others'. But a cluster that this node has left gets no response.
        let is_earlier = dst.address == own.address
            && dst.generation < own.generation
            && (dst.generation >= self.first_generation || self.living(src.id).is_some());
        *dst == self.identity() || is_earlier && *message != Message::TurnUndead
    }

    /// A member that was cut off has declared all others failed, and that is the first change it sends. They get the time to
    /// refute it, as with any suspicion.
    fn doubt_failures(&self, sender: Identity, claims: &mut [Claim]) {
        let has_returned = |it: &Peer| it.has_failed() || self.clock.now() < it.absence().doubted;
        if self.peers.get(sender.id).is_some_and(has_returned) {
            let is_doubted =
                |it: &&mut Claim| !it.is_up() && self.living(it.run.id) == Some(it.run);
            claims.iter_mut().filter(is_doubted).for_each(|claim| claim.state = State::Suspect);
        }

        // The sender has missed the announcement of a restart.
        for claim in claims {
            if !claim.is_up() && !self.grace_left(claim.run).is_zero() {
                claim.state = State::Suspect;
            }
        }
    }

    /// Whether a claim is about another node, and says more than is known.
    fn may_change(&self, claim: &Claim) -> bool {
        let known = self.claim(claim.run.id);
        claim.run.id != self.own.id && known.is_none_or(|known| !claim.adds_nothing_to(&known))
    }

    /// Whether foca gets a claim about another node. Makes room for a living one.
    fn admit_claim(&mut self, claim: Claim) -> bool {
        self.may_change(&claim) && self.find_room(claim)
    }

    fn find_room(&mut self, claim: Claim) -> bool {
        match claim.is_up() {
            true => self.make_room(claim.run, ""),
            false => !self.is_full() || self.peers.get(claim.run.id).is_some(),
        }
    }

    /// See [`BACKLOG_MAX`].
    fn is_repeated(&self, claim: &Claim) -> bool {
        self.foca.updates_backlog() < BACKLOG_MAX
            || claim.state != State::Alive
            || self.living(claim.run.id) == Some(claim.run)
    }

    /// Gives foca a claim about another node. With `should_broadcast`, it is passed on to other members.
    pub(super) fn apply(&mut self, claim: Claim, should_broadcast: bool) {
        if !self.admit_claim(claim) {
            return;
        }
        self.submit(claim, should_broadcast && self.is_repeated(&claim));
        match self.claim(claim.run.id) {
            Some(_) => self.read_back(claim.run.id),
            // foca adds an unknown member as it is. That saves a join the second search.
            None => self.copy_claim(claim),
        }
        self.follow_foca();
    }

    /// Takes back the failure of this run of a member, which is final for foca unless it forgets the member.
    pub(super) fn revive(&mut self, claim: Claim) {
        self.remove_from_foca(claim.run);
        // As a change, it replaces the failure that foca has yet to send.
        self.submit(claim, true);
        self.read_back(claim.run.id);
        self.follow_foca();
    }

    /// Forgets a node that is not up.
    pub(super) fn forget(&mut self, id: u128) {
        if let Some(claim) = self.claim(id) {
            self.remove_from_foca(claim.run);
        }
        self.peers.remove(id);
    }

    fn submit(&mut self, claim: Claim, should_broadcast: bool) {
        self.searches += 1;
        // Our codec does not fail on a vector, and foca has no other reason here.
        let _ = self.foca.apply_many(
            std::iter::once(claim.into()),
            should_broadcast,
            &mut self.runtime,
        );
    }

    fn remove_from_foca(&mut self, run: Identity) {
        self.searches += 1;
        // It fails only for probes.
        let _ = self.foca.handle_timer(foca::Timer::RemoveDown(run), &mut self.runtime);
    }

    /// Copies foca's entry of a member. If there is no room for it, foca forgets it too.
    fn read_back(&mut self, id: u128) {
        self.searches += 1;
        let entry = self.foca.iter_membership_state().find(|member| member.id().id == id);
        let Some(claim) = entry.map(Claim::from) else { return };
        if self.find_room(claim) {
            self.copy_claim(claim);
        } else {
            self.submit(Claim::down(claim.run), false);
            self.remove_from_foca(claim.run);
        }
    }

    /// Handles what foca has requested, until there is nothing more.
    pub(super) fn follow_foca(&mut self) {
        while self.runtime.backlog() > 0 {
            while let Some(notification) = self.runtime.to_notify() {
                self.notified(notification);
            }
            while let Some((after, timer)) = self.runtime.to_schedule() {
                self.schedule(after, timer);
            }
            while let Some((to, payload)) = self.runtime.to_send() {
                self.send_message(to, &payload);
            }
        }
    }

    fn notified(&mut self, notification: OwnedNotification<Identity>) {
        match notification {
            OwnedNotification::MemberUp(run) => self.went_up(run),
            OwnedNotification::MemberDown(run) => self.went_down(run),
            OwnedNotification::Rejoin(_) => {
                self.incarnation = 0;
                self.health.worsen(1);
                self.outputs.push(Output::Report(Report::Returned));
            }
            OwnedNotification::Rename(..)
            | OwnedNotification::Active
            | OwnedNotification::Idle
            | OwnedNotification::Defunct => {}
        }
    }

    /// Sets a timer of foca. A probe takes longer if this node is not healthy.
    pub(super) fn schedule(&mut self, after: Duration, timer: foca::Timer<Identity>) {
        let after = match timer {
            foca::Timer::ChangeSuspectToDown { member_id, incarnation, .. } => {
                self.health.probe_ended(true);
                self.count_failed_probe(member_id, incarnation);
                self.read_back(member_id.id);
                self.suspect(member_id, incarnation, self.own.id);
                // Over a slow link without UDP, it learns of the suspicion only in this way.
                self.probe_over_tcp(member_id);
                return;
            }
            foca::Timer::SendIndirectProbe { .. } => {
                // The next probe begins, so the last one has not failed.
                self.health.probe_ended(false);
                self.health.probe_began();
                after * self.health.factor()
            }
            foca::Timer::ProbeRandomMember(_) => after * self.health.factor(),
            _ => after,
        };
        self.set(after, Timer::Foca(timer));
    }

    pub(super) fn foca_timer(&mut self, timer: foca::Timer<Identity>) {
        if self.is_leaving {
            return;
        }
        let is_indirect = matches!(timer, foca::Timer::SendIndirectProbe { .. });
        if let foca::Timer::SendIndirectProbe { probed_id, .. } = timer {
            self.probe_over_tcp(probed_id);
        }
        // Errors mean that this probe is skipped; foca has set the next timer.
        let result = self.foca.handle_timer(timer, &mut self.runtime);
        debug_assert!(result.is_ok(), "{result:?}");
        if is_indirect {
            (0..self.runtime.backlog()).for_each(|_| self.health.probe_requested());
        }
    }

    /// Another node remembers another run of this node, which has restarted.
    pub(super) fn meant_for_another_run(&mut self, generation: u64, sender: Identity) {
        if generation > self.identity().generation {
            // The wall clock was set back in between.
            self.renew(generation);
        } else if !self.has_met(sender.id) && self.timers.may_return(self.clock.now()) {
            // So it is found again without a configured address.
            self.outputs
                .push(Output::Exchange { with: sender.address, expected: Expected::Remembered });
        }
    }

    /// Gives foca a claim about this run. It contradicts a suspicion or a failure, and sends that to a few members at once.
    pub(super) fn refute(&mut self, claim: Claim) {
        if claim.state != State::Suspect || claim.incarnation >= self.incarnation {
            self.submit(claim, true);
            self.follow_foca();
        }
    }

    /// Begins a run after `generation`, which others regard as ended.
    pub(super) fn renew(&mut self, generation: u64) {
        let own = self.identity();
        if let Some(generation) = generation.max(own.generation).checked_add(1) {
            // It fails only for the same identity.
            let _ = self.foca.change_identity(Identity { generation, ..own }, &mut self.runtime);
            // foca probes again only when it learns something.
            let _ = self.foca.apply_many(std::iter::empty(), false, &mut self.runtime);
            self.incarnation = 0;
            self.health.worsen(1);
            self.follow_foca();
        }
    }

    /// Adapts foca to the number of members.
    pub(super) fn configure(&mut self) {
        let config = configuration(&self.timing, self.peers.living() + 1);
        self.foca.set_config(config).expect("only the number of transmissions differs");
    }
}

/// foca's configuration for this many members, with this node.
pub(super) fn configuration(timing: &Timing, members: usize) -> foca::Config {
    // foca counts down from the number at the time when it learns something; by then, more may have joined.
    let transmissions = repetitions(timing, members).saturating_mul(2);
    let transmissions = u8::try_from(transmissions).unwrap_or(u8::MAX);
    foca::Config {
        probe_period: timing.probe_period,
        // The indirect probe needs the rest of the period.
        probe_rtt: timing.probe_timeout.min(timing.probe_period.mul_f64(0.8)),
        num_indirect_probes: NonZeroUsize::new(INDIRECT_PROBES).expect("not zero"),
        max_transmissions: NonZeroU8::new(transmissions).unwrap_or(NonZeroU8::MIN),
        // Unused: `suspicion` decides.
        suspect_to_down_after: timing.probe_period,
        // `Protocol::forget` does it.
        remove_down_after: None,
        max_packet_size: NonZeroUsize::new(PAYLOAD_MAX).expect("not zero"),
        notify_down_members: true,
        periodic_announce: None,
        periodic_announce_to_down_members: None,
        // `Protocol::gossip` does it, when there are changes.
        periodic_gossip: None,
    }
}
