//! News about members: who publishes what, who is suspected, who has left.

use super::members::Report;
use super::timers::Timer;
use super::{MEMBERS_MAX, Output, Peer, Protocol, Suspicion, Topic};
use crate::wire::{Identity, Profile, Record};
use foca::State;
use std::time::Duration;

/// How long news about a node is kept that no member has confirmed to exist.
const UNCONFIRMED_TIME: Duration = Duration::from_secs(60);

/// For how many periods of gossip a member that has returned from a failure may still repeat news from that time.
const RETURN_PERIODS: u32 = 100;

impl Peer {
    /// How long it is remembered while it is down: the time that it advertises, otherwise the usual one.
    pub(super) fn remembered_for(&self, usual: Duration) -> Duration {
        let advertised = || {
            self.profile
                .as_ref()?
                .tags
                .get(crate::REMEMBER_TAG)?
                .strip_suffix('s')?
                .parse::<u32>()
                .ok()
        };
        advertised().map_or(usual, |seconds| Duration::from_secs(seconds.into()))
    }
}

impl Protocol {
    /// What is known about a node, which may be nothing yet; `None` if too many are known.
    pub(super) fn peer(&mut self, id: u128) -> Option<&mut Peer> {
        self.timers.needs_care = true;
        let is_full = self.peers.len() >= MEMBERS_MAX && !self.peers.contains_key(&id);
        let forgotten = self.clock.now() + UNCONFIRMED_TIME;
        let unknown = || Peer { forgotten, ..Peer::default() };
        (!is_full && id != self.own.id).then(|| self.peers.entry(id).or_insert_with(unknown))
    }

    /// Learns a record of a datagram, which is news, or of the full state.
    pub(super) fn learn(&mut self, record: Record, sender: Identity, is_news: bool) {
        match record {
            Record::Profile(profile) => self.learn_profile(profile),
            Record::Departure { id, generation, is_pruned } => {
                self.learn_departure(id, generation, is_pruned);
            }
            Record::Suspicion { id, generation, incarnation, from } => {
                self.learn_suspicion(id, generation, incarnation, from);
            }
            Record::Member { member, down_s } => self.learn_member(member, down_s, sender),
            Record::Contested { generation } => {
                if generation == self.foca.identity().generation && !self.is_leaving {
                    self.outputs.push(Output::Report(Report::Returned));
                    self.renew(generation);
                }
            }
            Record::Relayed => self.health.probe_relayed(),
            Record::NameQuery { name } => self.name_query(name, sender),
            Record::NameHolder { name, id } => self.name_holder(&name, id, sender),
            Record::Event { event, age, datacenter } if datacenter == self.datacenter => {
                self.learn_event(event, age, is_news);
            }
            Record::Event { .. } | Record::Coordinate(_) | Record::Receiver(_) => {}
        }
    }

    /// Repeats this node's profile to others, as a new version.
    pub(super) fn publish_profile(&mut self, version: u64) {
        self.own.version = version;
        self.queue.push(Topic::Profile(self.own.id), &Record::Profile(self.own.clone()));
        self.has_changed = true;
    }

    fn learn_profile(&mut self, profile: Profile) {
        if profile.id == self.own.id {
            // An earlier run has published it; the clock was set back since.
            if profile.version >= self.own.version && profile != self.own && !self.is_leaving {
                self.publish_profile(profile.version.saturating_add(1));
            }
            return;
        }
        let Some(peer) = self.peer(profile.id) else { return };
        if peer.profile.as_ref().is_some_and(|known| known.version >= profile.version) {
            return;
        }
        let joined = (peer.is_up && peer.profile.is_none()).then_some(peer.run).flatten();
        peer.profile = Some(profile.clone());
        self.has_changed = true;
        self.queue.push(Topic::Profile(profile.id), &Record::Profile(profile));
        self.outputs.extend(joined.and_then(|run| self.report(run, Report::Joined)));
    }

    /// A node has left, with this run or an earlier one.
    pub(super) fn learn_departure(&mut self, id: u128, generation: u64, is_pruned: bool) {
        if id == self.own.id {
            if !self.is_leaving && generation >= self.foca.identity().generation {
                self.renew(generation);
            }
            return;
        }
        let Some(peer) = self.peer(id) else { return };
        let known = if is_pruned { &mut peer.pruned } else { &mut peer.departed };
        if known.is_some_and(|known| known >= generation) {
            return;
        }
        *known = Some(generation);
        peer.departed = peer.departed.max(Some(generation));
        let run = peer.run.filter(|run| run.generation <= generation);
        let was_up = peer.is_up;
        self.has_changed = true;
        self.queue.push(Topic::Departure(id), &Record::Departure { id, generation, is_pruned });
        match run {
            // Others conclude the same from the departure; foca's news alone would mean a failure.
            Some(run) if was_up => self.apply(foca::Member::down(run), false),
            Some(run) => self.outputs.extend(self.report(run, Report::Left)),
            None => {}
        }
    }

    /// The state of a member as another node sees it.
    fn learn_member(&mut self, member: foca::Member<Identity>, down_s: u32, sender: Identity) {
        let run = *member.id();
        let own = *self.foca.identity();
        if run.id == own.id {
            if self.is_leaving {
                // What others conclude from that needs no answer.
            } else if run == own {
                self.apply(member, true);
            } else if run.generation >= own.generation {
                self.renew(run.generation);
            }
            return;
        }
        let is_news = self.foca.num_members() > 0;
        let (now, remember) = (self.clock.now(), self.timing.remember);
        let Some(peer) = self.peer(run.id) else { return };
        if member.state() != State::Down {
            self.apply(foca::Member::new(run, member.incarnation(), State::Alive), is_news);
        } else if peer.is_up && peer.run == Some(run) {
            // It may have been cut off from the sender only. If it lives, it begins a new generation, which the sender
            // accepts; otherwise it does not refute the suspicion.
            let contested = Record::Contested { generation: run.generation };
            self.send(run, &[], vec![contested.encode()]);
            self.learn_suspicion(run.id, run.generation, member.incarnation(), sender.id);
        } else if peer.run.is_none_or(|known| known.generation < run.generation) {
            let left =
                peer.remembered_for(remember).saturating_sub(Duration::from_secs(down_s.into()));
            if left.is_zero() {
                return;
            }
            (peer.run, peer.changed, peer.forgotten) = (Some(run), now, now + left);
            self.has_changed = true;
            self.apply(member, false);
        }
    }

    pub(super) fn went_up(&mut self, run: Identity) {
        let (now, period) = (self.clock.now(), self.timing.gossip_period);
        let Some(peer) = self.peer(run.id) else { return };
        if peer.run.is_some() && !peer.is_up {
            peer.doubted = now + period * RETURN_PERIODS;
        }
        (peer.run, peer.is_up, peer.changed) = (Some(run), true, now);
        let has_left = peer.departed >= Some(run.generation);
        self.has_changed = true;
        if has_left {
            self.apply(foca::Member::down(run), false);
        } else {
            self.outputs.extend(self.report(run, Report::Joined));
        }
    }

    pub(super) fn went_down(&mut self, run: Identity) {
        let (now, remember) = (self.clock.now(), self.timing.remember);
        self.suspicions.remove(&run.id);
        let Some(peer) = self.peer(run.id) else { return };
        (peer.run, peer.is_up, peer.changed) = (Some(run), false, now);
        peer.forgotten = now + peer.remembered_for(remember);
        let has_left = peer.departed >= Some(run.generation);
        let leaves = peer.leaves.take();
        self.has_changed = true;
        if let Some(is_pruned) = leaves.filter(|_| !has_left) {
            return self.learn_departure(run.id, run.generation, is_pruned);
        }
        let report = if has_left { Report::Left } else { Report::Failed };
        self.outputs.extend(self.report(run, report));
    }

    /// A later run of the member was found. If it was down, [`went_up`](Self::went_up) follows.
    pub(super) fn restarted(&mut self, run: Identity) {
        if let Some(peer) = self.peer(run.id) {
            (peer.run, peer.leaves) = (Some(run), None);
            self.has_changed = true;
        }
    }

    /// The incarnation of a member that foca suspects.
    fn suspected(&self, about: Identity) -> Option<u16> {
        let mut members = self.foca.iter_membership_state();
        let member = members.find(|member| *member.id() == about)?;
        (member.state() == State::Suspect).then(|| member.incarnation())
    }

    /// Another member suspects this one.
    fn learn_suspicion(&mut self, id: u128, generation: u64, incarnation: u16, from: u128) {
        let own = *self.foca.identity();
        if id == own.id {
            if generation == own.generation && !self.is_leaving {
                if incarnation >= self.refuted {
                    self.refuted = incarnation.saturating_add(1);
                    self.health.worsen(1);
                }
                // foca refutes it, and sends that to a few members at once.
                self.apply(foca::Member::new(own, incarnation, State::Suspect), true);
            }
            return;
        }
        let run = self.peers.get(&id).and_then(|peer| peer.run.filter(|_| peer.is_up));
        let Some(run) = run.filter(|run| run.generation == generation) else { return };
        self.apply(foca::Member::new(run, incarnation, State::Suspect), false);
        if self.suspected(run) == Some(incarnation) {
            self.suspect(run, incarnation, from);
        }
    }

    /// Begins to suspect a member, or adds one that agrees.
    pub(super) fn suspect(&mut self, about: Identity, incarnation: u16, from: u128) {
        let known = self.suspicions.get_mut(&about.id);
        let known = known.filter(|old| old.about == about && old.incarnation == incarnation);
        let is_news = match known {
            Some(suspicion) => suspicion.confirm(from),
            None => {
                let members = self.foca.num_members() + 1;
                let timing = &self.timing;
                let size = (members, timing.suspicion_multiplier, timing.probe_period);
                let new = Suspicion::new(about, incarnation, from, self.clock.now(), size);
                self.suspicions.insert(about.id, new);
                self.judge(about, incarnation);
                true
            }
        };
        if is_news {
            let record = self.suspicion_record(about, incarnation, from);
            self.queue.push(Topic::Suspicion(about.id, from), &record);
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
        let (now, deadline) = (self.clock.now(), suspicion.deadline());
        if self.suspected(about) != Some(incarnation) {
            self.suspicions.remove(&about.id);
        } else if deadline <= now {
            self.suspicions.remove(&about.id);
            self.apply(foca::Member::new(about, incarnation, State::Down), true);
        } else {
            let after = self.timing.probe_period.min(deadline - now);
            self.set(after, Timer::Suspicion(about, incarnation));
            self.send(about, &[], Vec::new());
        }
    }
}
