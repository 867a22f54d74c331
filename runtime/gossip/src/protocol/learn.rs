//! Changes about members: who publishes what, who is alive, who is suspected, who has left.

use super::members::Report;
use super::timers::Timer;
use super::{Output, Peer, Protocol, Suspicion, Topic};
use crate::wire::{Claim, Identity, Profile, Record};
use std::sync::Arc;
use std::time::Duration;

/// How long changes are kept about a node that no member has confirmed to exist.
const UNCONFIRMED_TIME: Duration = Duration::from_secs(60);

/// For how many periods of gossip a member that has returned from a failure may still repeat changes from that time.
const RETURN_PERIODS: u32 = 100;

/// In a large datacenter, for how many periods before its time limit all nodes notify a suspected member.
const REMINDER_PERIODS: u32 = 3;

impl Protocol {
    /// What is known about a node, which may be nothing yet; `None` if too many are known.
    pub(super) fn peer(&mut self, id: u128) -> Option<&Peer> {
        if id != self.own.id && !self.is_full() && self.peers.get(id).is_none() {
            self.peers.insert(id, self.clock.now() + UNCONFIRMED_TIME);
            self.timers.needs_care = true;
        }
        self.peers.get(id)
    }

    /// Learns a record of a datagram or of a state. With `should_broadcast`, it is passed on to other members.
    pub(super) fn learn(&mut self, record: Record, sender: Identity, should_broadcast: bool) {
        match record {
            Record::Profile(profile) => self.learn_profile(profile, should_broadcast),
            Record::Departure { id, generation, is_pruned } => {
                self.learn_departure(id, generation, is_pruned, should_broadcast);
            }
            Record::Suspicion { id, generation, incarnation, from } if id == self.own.id => {
                self.learn_own_suspicion(generation, incarnation, from, sender);
            }
            Record::Suspicion { id, generation, incarnation, from } => {
                if let Some(run) = self.living(id).filter(|run| run.generation == generation) {
                    self.learn_suspicion(run, incarnation, from);
                }
            }
            Record::Downtime { id, generation, grace_s } => {
                // The failure that follows from a shutdown may arrive before its announcement.
                let claim = self.claim(id).filter(|claim| claim.is_up() || grace_s == 0);
                if let Some(Claim { run, .. }) = claim.filter(|it| it.run.generation == generation)
                {
                    self.learn_downtime(run, grace_s, should_broadcast);
                }
            }
            Record::Member { member, down_s } => {
                self.learn_member(member, down_s, sender, should_broadcast)
            }
            Record::Contested { generation } => {
                if generation == self.identity().generation && !self.is_leaving {
                    self.outputs.push(Output::Report(Report::Returned));
                    self.renew(generation);
                }
            }
            Record::Relayed => self.health.probe_relayed(),
            Record::NameQuery { name } => self.name_query(name, sender),
            Record::NameHolder { name, id } => self.name_holder(&name, id, sender),
            Record::ProfileQuery if self.living(sender.id).is_some() => {
                self.send(sender, &[], vec![Record::Profile(self.own.clone()).encode()]);
            }
            Record::Event { event, age, datacenter } if datacenter == self.datacenter => {
                self.learn_event(event, age, should_broadcast);
            }
            Record::ProfileQuery
            | Record::Event { .. }
            | Record::Coordinate(_)
            | Record::Receiver(_)
            | Record::Excerpt { .. } => {}
        }
    }

    /// Repeats this node's profile to others, as a new version.
    pub(super) fn publish_profile(&mut self, version: u64) {
        self.own.version = version;
        self.queue.push(Topic::Profile(self.own.id), Record::Profile(self.own.clone()).encode());
        self.peers.changed.insert(self.own.name.to_lowercase());
    }

    fn learn_profile(&mut self, profile: Profile, should_broadcast: bool) {
        let id = profile.id;
        let is_large = self.is_large();
        if id == self.own.id {
            // An earlier run has published it; the clock was set back since.
            if profile.version >= self.own.version && profile != self.own && !self.is_leaving {
                self.publish_profile(profile.version.saturating_add(1));
            }
            return;
        }
        let Some(peer) = self.peer(id) else { return };
        let known = peer.profile.as_deref();
        if known.is_some_and(|known| known.version >= profile.version) {
            return;
        }
        let joined = if peer.is_up() && known.is_none() { peer.run() } else { None };
        // Each restart makes a new version. Thousands of them would displace other changes for minutes.
        let is_repeated = is_large && known.is_some_and(|known| known.has_content_of(&profile));
        if should_broadcast && !is_repeated {
            self.queue.push(Topic::Profile(id), Record::Profile(profile.clone()).encode());
        }
        self.peers.update(id, |peer| peer.profile = Some(Arc::new(profile)));
        self.timers.needs_care = true;
        self.outputs.extend(joined.and_then(|run| self.report(run, Report::Joined)));
    }

    /// A node has left, with this run or an earlier one.
    pub(super) fn learn_departure(
        &mut self,
        id: u128,
        generation: u64,
        is_pruned: bool,
        should_broadcast: bool,
    ) {
        if id == self.own.id {
            if !self.is_leaving && generation >= self.identity().generation {
                self.renew(generation);
            }
            return;
        }
        let Some(peer) = self.peer(id) else { return };
        let known = peer.absence();
        let was_up = peer.is_up();
        if Some(generation) <= if is_pruned { known.pruned } else { known.departed } {
            return;
        }
        let run = peer.run().filter(|run| run.generation <= generation);
        self.peers.update(id, |peer| {
            peer.set_absence(|absence| {
                absence.departed = known.departed.max(Some(generation));
                absence.pruned = if is_pruned { Some(generation) } else { known.pruned };
            });
        });
        if should_broadcast {
            let record = Record::Departure { id, generation, is_pruned };
            self.queue.push(Topic::Departure(id), record.encode());
        }
        match run {
            // Others conclude the same from the departure; foca's update alone would mean a failure.
            Some(run) if was_up => self.apply(Claim::down(run), false),
            Some(run) => self.outputs.extend(self.report(run, Report::Left)),
            None => {}
        }
    }

    /// The state of a member as another node sees it.
    fn learn_member(
        &mut self,
        member: Claim,
        down_s: u32,
        sender: Identity,
        should_broadcast: bool,
    ) {
        let run = member.run;
        if run.id == self.own.id {
            if self.is_leaving {
                // What others conclude from that needs no answer.
            } else if run == self.identity() {
                self.refute(member);
            } else if run.generation >= self.identity().generation {
                self.renew(run.generation);
            }
            return;
        }
        if member.is_up() {
            return self.apply(Claim::alive(run, member.incarnation), should_broadcast);
        }
        let now = self.clock.now();
        let remember = self.timing.remember;
        let Some(peer) = self.peer(run.id) else { return };
        if peer.is_up() && peer.run() == Some(run) {
            // It may have been cut off from the sender only. If it lives, it begins a new generation, which the sender
            // accepts; otherwise it does not refute the suspicion.
            let contested = Record::Contested { generation: run.generation };
            self.send(run, &[], vec![contested.encode()]);
            self.learn_suspicion(run, member.incarnation, sender.id);
        } else if peer.run().is_none_or(|known| known.generation < run.generation) {
            let left =
                peer.remembered_for(remember).saturating_sub(Duration::from_secs(down_s.into()));
            if !left.is_zero() {
                self.apply(member, false);
                self.forget_at(run.id, now + left);
            }
        }
    }

    /// Notes foca's entry of a member. If it has gone up or down, foca reports that next.
    pub(super) fn copy_claim(&mut self, claim: Claim) {
        let run = claim.run;
        let now = self.clock.now();
        let doubted = now + self.timing.gossip_period * RETURN_PERIODS;
        let Some(peer) = self.peer(run.id) else { return };
        let known = peer.run();
        let was_up = peer.is_up();
        let has_profile = peer.profile.is_some();
        self.peers.update(run.id, |peer| {
            peer.set_claim(claim, now);
            if known != Some(run) {
                peer.set_absence(|absence| {
                    absence.leaves = None;
                    absence.grace = None;
                });
            }
            if known.is_some() && !was_up && claim.is_up() {
                peer.set_absence(|absence| absence.doubted = doubted);
            }
        });
        self.arrivals += usize::from(claim.is_up() && (!was_up || known != Some(run)));
        if known.is_none() && has_profile && !claim.is_up() {
            self.remember(run.id);
        }
    }

    pub(super) fn went_up(&mut self, run: Identity) {
        let departed = self.peers.update(run.id, |peer| {
            peer.set_absence(|absence| absence.forgotten = Duration::ZERO);
            peer.absence().departed
        });
        self.timers.needs_care = true;
        if departed.flatten() >= Some(run.generation) {
            self.apply(Claim::down(run), false);
        } else {
            self.witness_return(run.id);
            self.outputs.extend(self.report(run, Report::Joined));
        }
    }

    pub(super) fn went_down(&mut self, run: Identity) {
        self.suspicions.remove(&run.id);
        self.remember(run.id);
        let Some(known) = self.peers.get(run.id).map(Peer::absence) else { return };
        self.peers.update(run.id, |peer| peer.set_absence(|absence| absence.leaves = None));
        let has_left = known.departed >= Some(run.generation);
        if let Some(is_pruned) = known.leaves
            && !has_left
        {
            return self.learn_departure(run.id, run.generation, is_pruned, true);
        }
        let report = if has_left { Report::Left } else { Report::Failed };
        self.outputs.extend(self.report(run, report));
    }

    /// Whether this run is suspected with this incarnation.
    fn is_suspected(&self, about: Identity, incarnation: u16) -> bool {
        self.claim(about.id) == Some(Claim::suspect(about, incarnation))
    }

    /// The member `from` suspects a run of this node.
    fn learn_own_suspicion(
        &mut self,
        generation: u64,
        incarnation: u16,
        from: u128,
        sender: Identity,
    ) {
        if self.is_leaving {
            // Its departure ends the suspicion.
        } else if generation == self.identity().generation {
            self.refute(Claim::suspect(self.identity(), incarnation));
            self.send_own_claim(sender);
        } else if from != sender.id {
            // The sender only repeats it, and may know better by now.
        } else if generation < self.identity().generation && self.living(sender.id).is_some() {
            self.send_own_claim(sender);
        } else {
            self.meant_for_another_run(generation, sender);
        }
    }

    /// Each node that notifies this one of a suspicion gets a response, so no refutation has to outrun other changes.
    fn send_own_claim(&mut self, to: Identity) {
        let member = Claim::alive(self.identity(), self.incarnation);
        // Without other changes: two nodes that suspect each other would respond to each other's responses.
        let records = [Record::Receiver(to.id), Record::Member { member, down_s: 0 }];
        let datagram = self.numbered(&[], &records.map(|record| record.encode()));
        self.outputs.push(Output::Send { to: to.address, datagram });
    }

    /// The member `from` suspects another one.
    fn learn_suspicion(&mut self, about: Identity, incarnation: u16, from: u128) {
        self.apply(Claim::suspect(about, incarnation), false);
        self.suspect(about, incarnation, from);
    }

    /// Begins the time limit of a suspected member, or adds one that agrees.
    pub(super) fn suspect(&mut self, about: Identity, incarnation: u16, from: u128) {
        if !self.is_suspected(about, incarnation) {
            return;
        }
        let known = self.suspicions.get_mut(&about.id);
        let known = known.filter(|old| old.about == about && old.incarnation == incarnation);
        let should_broadcast = match known {
            Some(suspicion) => suspicion.confirm(from),
            None => {
                let members = self.peers.living() + 1;
                let timing = &self.timing;
                let new = Suspicion::new(
                    about,
                    incarnation,
                    from,
                    self.clock.now(),
                    members,
                    timing.suspicion_multiplier,
                    timing.probe_period,
                );
                self.suspicions.insert(about.id, new);
                self.judge(about, incarnation);
                true
            }
        };
        if should_broadcast {
            let record = self.suspicion_record(about, incarnation, from);
            self.queue.push(Topic::Suspicion(about.id, from), record.encode());
        }
    }

    pub(super) fn suspicion_record(&self, about: Identity, incarnation: u16, from: u128) -> Record {
        Record::Suspicion { id: about.id, generation: about.generation, incarnation, from }
    }

    /// Declares a suspected member failed if its time is over. Otherwise it is notified once more.
    pub(super) fn judge(&mut self, about: Identity, incarnation: u16) {
        let Some(suspicion) = self.suspicions.get(&about.id) else { return };
        if suspicion.about != about || suspicion.incarnation != incarnation {
            return;
        }
        let left =
            suspicion.deadline().saturating_sub(self.clock.now()).max(self.grace_left(about));
        let period = self.timing.probe_period;
        // Thousands of nodes learn of a suspicion, and nearly all of its refutation long before the limit.
        let is_reminded = !self.is_large()
            || suspicion.is_shared_by(self.own.id)
            || left <= period * REMINDER_PERIODS;
        if !self.is_suspected(about, incarnation) {
            self.suspicions.remove(&about.id);
        } else if left.is_zero() {
            self.apply(Claim { incarnation, ..Claim::down(about) }, true);
        } else {
            self.set(period.min(left), Timer::Suspicion(about, incarnation));
            if is_reminded {
                self.send(about, &[], Vec::new());
            }
        }
    }
}
