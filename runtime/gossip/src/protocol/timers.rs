//! What happens at a certain time.

use super::{INDIRECT_PROBES, Output, Peer, Protocol, Time, configuration};
use crate::introduction::Expected;
use crate::options::Timing;
use crate::wire::Identity;
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use std::collections::BTreeMap;
use std::time::Duration;

/// Up to this many members, each exchanges the full state once in each period; with more, less often.
const EXCHANGE_MEMBERS: usize = 32;

/// How long after joining the state is exchanged again, at most.
const JOINED_TIME: Duration = Duration::from_secs(4);

/// How soon after news about members it is checked whether profiles are missing or names clash, and how often while they
/// do.
const CARE_PERIOD: Duration = Duration::from_secs(1);

/// How often this node contacts nodes that remember an earlier run of it.
const RETURN_PERIOD: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) enum Timer {
    /// foca's own.
    Foca(foca::Timer<Identity>),
    /// Send news.
    Gossip,
    /// Exchange the full state with any member.
    Exchange,
    /// The same once, soon after joining: others may have joined at the same time.
    ExchangeAgain,
    /// Try failed members again.
    Reconnect,
    /// See [`CARE_PERIOD`]; also when a member is to be forgotten.
    Care,
    /// Remind the member that is suspected with this incarnation, or declare it failed.
    Suspicion(Identity, u16),
    /// Probe the member with this ID over UDP so many more times.
    Udp(u128, u8),
}

/// All timers that are set, in their order.
#[derive(Debug, Default)]
pub(super) struct Timers {
    set: BTreeMap<(Time, u64), Timer>,
    count: u64,
    returned: Option<Time>,
    /// Whether [`Timer::Gossip`] is set.
    is_gossiping: bool,
    /// The key of [`Timer::Care`], if it is set.
    care: Option<(Time, u64)>,
    /// Whether there was news about members for which [`Timer::Care`] is not set yet.
    pub(super) needs_care: bool,
}

impl Timers {
    pub(super) fn add(&mut self, at: Time, timer: Timer) {
        self.count += 1;
        self.set.insert((at, self.count), timer);
    }

    /// Starts those that always run, at a random point of their first period.
    pub(super) fn add_periodic(&mut self, timing: &Timing, rng: &mut SmallRng) {
        self.add(timing.exchange_period.mul_f64(rng.random_range(0.5..1.0)), Timer::Exchange);
        self.add(timing.reconnect_period.mul_f64(rng.random_range(0.5..1.0)), Timer::Reconnect);
    }

    /// Makes [`Timer::Care`] due at this time or earlier.
    fn care_by(&mut self, at: Time) {
        if self.care.is_none_or(|(set, _)| set > at) {
            self.care.and_then(|key| self.set.remove(&key));
            self.add(at, Timer::Care);
            self.care = Some((at, self.count));
        }
    }

    pub(super) fn next(&self) -> Option<Time> {
        self.set.first_key_value().map(|((at, _), _)| *at)
    }

    fn take_due(&mut self, now: Time) -> Option<Timer> {
        let first = self.set.first_entry()?;
        (first.key().0 <= now).then(|| first.remove())
    }

    /// Limits how often [`Output::Exchange`] follows from datagrams for an earlier run.
    pub(super) fn may_return(&mut self, now: Time) -> bool {
        let is_allowed = self.returned.is_none_or(|last| now >= last + RETURN_PERIOD);
        if is_allowed {
            self.returned = Some(now);
        }
        is_allowed
    }
}

impl Protocol {
    /// When [`tick`](Self::tick) is due.
    pub(crate) fn deadline(&self) -> Option<Time> {
        self.timers.next().map(|at| self.clock.real(at))
    }

    pub(super) fn advance(&mut self, now: Time) {
        if self.clock.advance(now, self.timers.next()) {
            self.health.worsen(1);
        }
    }

    /// Handles all timers that are due.
    pub(crate) fn tick(&mut self, now: Time) {
        self.advance(now);
        while let Some(timer) = self.timers.take_due(self.clock.now()) {
            match timer {
                Timer::Foca(timer) => self.foca_timer(timer),
                Timer::Gossip => self.gossip(),
                Timer::Exchange => self.exchange_with_any(),
                Timer::ExchangeAgain => self.exchange(),
                Timer::Reconnect => self.reconnect(),
                Timer::Care => self.care(),
                Timer::Suspicion(about, incarnation) => self.judge(about, incarnation),
                Timer::Udp(id, left) => self.confirm_lack_of_udp(id, left),
            }
            self.settle();
        }
    }

    /// This node was alone, and has just joined others.
    pub(super) fn has_joined(&mut self) {
        let after = JOINED_TIME.mul_f64(self.rng.random_range(0.5..1.0));
        self.set(after, Timer::ExchangeAgain);
    }

    pub(super) fn set(&mut self, after: Duration, timer: Timer) {
        self.timers.add(self.clock.now() + after, timer);
    }

    /// Sets a timer of foca. A probe takes longer if this node is not healthy.
    pub(super) fn schedule(&mut self, after: Duration, timer: foca::Timer<Identity>) {
        let after = match timer {
            foca::Timer::ChangeSuspectToDown { member_id, incarnation, .. } => {
                self.health.probe_ended(true);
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

    fn foca_timer(&mut self, timer: foca::Timer<Identity>) {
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

    /// The member has responded. foca needs the timer of the indirect probe all the same, but need not wake for it.
    pub(super) fn skip_indirect_probe(&mut self, member: Identity) {
        let is_its = |_: &(Time, u64), timer: &mut Timer| matches!(timer, Timer::Foca(foca::Timer::SendIndirectProbe { probed_id, .. }) if *probed_id == member);
        let found = self.timers.set.extract_if(.., is_its).next();
        if let Some((_, Timer::Foca(timer))) = found {
            self.foca_timer(timer);
            self.settle();
        }
    }

    /// Sets the timers that are needed only while there are other nodes, or news for them.
    pub(super) fn set_needed(&mut self) {
        let has_news =
            !self.queue.is_empty() || self.events.unsent() > 0 || self.foca.updates_backlog() > 0;
        if has_news && self.foca.num_members() > 0 && !self.timers.is_gossiping {
            self.timers.is_gossiping = true;
            self.set(self.timing.gossip_period, Timer::Gossip);
        }
        if std::mem::take(&mut self.timers.needs_care) {
            self.timers.care_by(self.clock.now() + CARE_PERIOD);
        }
    }

    /// Sends news to a few members: foca's, with ours in the free room, or only ours.
    fn gossip(&mut self) {
        self.timers.is_gossiping = false;
        if self.foca.updates_backlog() > 0 && !self.is_leaving {
            for _ in 0..self.timing.gossip_members.div_ceil(INDIRECT_PROBES) {
                // It fails only if our codec does, which has room for a header.
                let _ = self.foca.gossip(&mut self.runtime);
            }
            return;
        }
        for member in self.several(self.timing.gossip_members, |peer| peer.is_up) {
            self.send(member, &[], Vec::new());
        }
    }

    fn exchange_with_any(&mut self) {
        let members = self.foca.num_members() + 1;
        let periods = match members > EXCHANGE_MEMBERS {
            true => (members / EXCHANGE_MEMBERS).ilog2() + 2,
            false => 1,
        };
        self.set(self.timing.exchange_period * periods, Timer::Exchange);
        self.exchange();
    }

    fn exchange(&mut self) {
        if let Some(member) = self.any(|peer| peer.is_up) {
            self.exchange_with(member);
        }
    }

    /// Exchanges the state with one failed member, so rarely that all members together try each about once in a period;
    /// in a small datacenter more often.
    fn reconnect(&mut self) {
        self.set(self.timing.reconnect_period, Timer::Reconnect);
        let failed = self.peers.values().filter(|peer| peer.has_failed()).count();
        let alive = self.foca.num_members() + 1;
        if self.rng.random_range(0..alive) < failed.saturating_mul(3)
            && let Some(member) = self.any(Peer::has_failed)
        {
            self.exchange_with(member);
        }
    }

    fn care(&mut self) {
        self.timers.care = None;
        let config = configuration(&self.timing, self.foca.num_members() + 1);
        self.foca.set_config(config).expect("only the number of transmissions differs");
        if let Some(member) = self.without_profile() {
            self.exchange_with(member);
        }
        self.forget_old();
        self.care_for_name();
        let is_unsettled =
            |peer: &Peer| peer.is_up && (peer.profile.is_none() || peer.is_named(&self.own.name));
        self.timers.needs_care |= self.vote.is_some() || self.peers.values().any(is_unsettled);
        let down = self.peers.values().filter(|peer| !peer.is_up);
        if let Some(first) = down.map(|peer| peer.forgotten).min() {
            self.timers.care_by(first.max(self.clock.now() + CARE_PERIOD));
        }
    }

    /// A member of which only the address is known: the news about it was lost.
    fn without_profile(&mut self) -> Option<Identity> {
        let settled = self.clock.now().checked_sub(CARE_PERIOD)?;
        self.any(|peer| peer.is_up && peer.profile.is_none() && peer.changed <= settled)
    }

    fn exchange_with(&mut self, member: Identity) {
        let profile = self.peers.get(&member.id).and_then(|peer| peer.profile.as_ref());
        let expected =
            Expected::Member(member.id, profile.map(|it| it.name.clone()).unwrap_or_default());
        self.outputs.push(Output::Exchange { with: member.address, expected });
    }

    /// A random node among these.
    fn any(&mut self, matches: impl Fn(&Peer) -> bool) -> Option<Identity> {
        self.several(1, matches).pop()
    }

    /// Up to `count` random nodes among these.
    pub(super) fn several(
        &mut self,
        count: usize,
        matches: impl Fn(&Peer) -> bool,
    ) -> Vec<Identity> {
        let peers = self.peers.values().filter(|peer| matches(peer));
        let mut runs: Vec<Identity> = peers.filter_map(|peer| peer.run).collect();
        runs.partial_shuffle(&mut self.rng, count).0.to_vec()
    }
}
