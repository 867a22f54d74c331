//! What happens at a certain time.

use super::detector::INDIRECT_PROBES;
use super::{Output, Peer, Protocol, Time};
use crate::introduction::Expected;
use crate::member::Status;
use crate::options::Timing;
use crate::wire::{Identity, Record};
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::IteratorRandom;
use std::collections::BTreeMap;
use std::time::Duration;

/// Up to this many members, each exchanges the full state once in each period; with more, less often.
const EXCHANGE_MEMBERS: usize = 32;

/// How long after joining the state is exchanged again, at most.
const JOINED_TIME: Duration = Duration::from_secs(4);

/// For each member, how much longer a node waits before an exchange outside of the period: 2.5 s more with 10,000.
const MEMBER_PAUSE: Duration = Duration::from_micros(250);

/// How many exchanges a node tries in order to catch up with another one that knows more members.
const CATCH_UP_ATTEMPTS: u8 = 8;

/// The longest time between those: the user must not take a part of the members for all.
const CATCH_UP_TIME: Duration = Duration::from_secs(8);

/// The same as [`MEMBER_PAUSE`] for an exchange because a profile is missing.
const NAMELESS_PAUSE: Duration = Duration::from_millis(4);

/// With so many claims, foca leaves little room in its datagrams, and other changes get their own.
const CROWDING_CLAIMS: usize = 24;

/// How many members are queried for their profiles at a time.
const QUERIED_MAX: usize = 32;

/// How soon after a change about members it is checked whether profiles are missing or names clash, and how often while they
/// do.
const CARE_PERIOD: Duration = Duration::from_secs(1);

/// How often this node contacts nodes that remember an earlier run of it.
const RETURN_PERIOD: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) enum Timer {
    /// foca's own.
    Foca(foca::Timer<Identity>),
    /// Send changes.
    Gossip,
    /// Exchange the full state with any member.
    Exchange,
    /// The same once, soon after joining: others may have joined at the same time. Also while this node is behind.
    ExchangeAgain,
    /// Try failed members again.
    Reconnect,
    /// See [`CARE_PERIOD`]; also when a member is to be forgotten.
    Care,
    /// Remind the member that is suspected with this incarnation, or declare it failed.
    Suspicion(Identity, u16),
    /// Probe the member with this ID over UDP so many more times.
    Udp(u128, u8),
    /// Judge and probe the members that do not report.
    Witness,
}

/// All timers that are set, in their order.
#[derive(Debug, Default)]
pub(super) struct Timers {
    set: BTreeMap<(Time, u64), Timer>,
    count: u64,
    returned: Option<Time>,
    /// Whether [`Timer::ExchangeAgain`] is set.
    is_exchanging: bool,
    /// How many living members another node knows, and how many more attempts are made to learn them.
    behind: Option<(usize, u8)>,
    /// Until then, a missing profile is no reason for another exchange.
    repaired: Time,
    /// Whether [`Timer::Gossip`] is set.
    is_gossiping: bool,
    /// The key of [`Timer::Care`], if it is set.
    care: Option<(Time, u64)>,
    /// Whether there were changes about members for which [`Timer::Care`] is not set yet.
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
                Timer::ExchangeAgain => self.exchange_again(),
                Timer::Reconnect => self.reconnect(),
                Timer::Witness => self.witness_round(),
                Timer::Care => self.care(),
                Timer::Suspicion(about, incarnation) => self.judge(about, incarnation),
                Timer::Udp(id, left) => self.confirm_lack_of_udp(id, left),
            }
            self.settle();
        }
    }

    /// Exchanges the state with any member soon.
    pub(super) fn exchange_soon(&mut self) {
        if !std::mem::replace(&mut self.timers.is_exchanging, true) {
            let longest = match self.timers.behind {
                Some((living, _)) => (JOINED_TIME + times(MEMBER_PAUSE, living)).min(CATCH_UP_TIME),
                None => JOINED_TIME + times(MEMBER_PAUSE, self.peers.living()),
            };
            let after = longest.mul_f64(self.rng.random_range(0.5..1.0));
            self.set(after, Timer::ExchangeAgain);
        }
    }

    /// Another node knows so many living members, and has sent only some of them.
    pub(super) fn catch_up_with(&mut self, living: usize) {
        if self.timers.behind.is_none_or(|(known, _)| known < living) {
            self.timers.behind = Some((living, CATCH_UP_ATTEMPTS));
        }
        self.exchange_soon();
    }

    fn exchange_again(&mut self) {
        self.timers.is_exchanging = false;
        let behind = self.timers.behind.take();
        if let Some((living, attempts)) = behind.filter(|it| self.is_behind(it.0) && it.1 > 1) {
            self.timers.behind = Some((living, attempts - 1));
            self.exchange_soon();
        }
        self.exchange();
    }

    pub(super) fn set(&mut self, after: Duration, timer: Timer) {
        self.timers.add(self.clock.now() + after, timer);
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

    /// Follows foca, and sets the timers that are needed only while there are other nodes, or changes for them.
    pub(super) fn settle(&mut self) {
        self.follow_foca();
        let has_broadcasts =
            !self.queue.is_empty() || self.events.unsent() > 0 || self.has_claims();
        if has_broadcasts && self.peers.living() > 0 && !self.timers.is_gossiping {
            self.timers.is_gossiping = true;
            self.set(self.timing.gossip_period, Timer::Gossip);
        }
        if std::mem::take(&mut self.timers.needs_care) {
            self.timers.care_by(self.clock.now() + CARE_PERIOD);
        }
    }

    fn has_claims(&self) -> bool {
        self.foca.updates_backlog() > 0 && !self.is_leaving
    }

    /// Sends changes to a few members: foca's, with ours in the free room, or only ours.
    fn gossip(&mut self) {
        self.timers.is_gossiping = false;
        if self.has_claims() {
            for _ in 0..self.timing.gossip_members.div_ceil(INDIRECT_PROBES) {
                // It fails only if our codec does, which has room for a header.
                let _ = self.foca.gossip(&mut self.runtime);
            }
            if self.foca.updates_backlog() < CROWDING_CLAIMS {
                return;
            }
        }
        for member in self.peers.several(self.timing.gossip_members, &mut self.rng) {
            self.send(member, &[], Vec::new());
        }
    }

    fn exchange_with_any(&mut self) {
        let members = self.peers.living() + 1;
        let periods = match members > EXCHANGE_MEMBERS {
            true => (members / EXCHANGE_MEMBERS).ilog2() + 2,
            false => 1,
        };
        self.set(self.timing.exchange_period * periods, Timer::Exchange);
        self.exchange();
    }

    fn exchange(&mut self) {
        if let Some(member) = self.peers.several(1, &mut self.rng).pop() {
            self.exchange_with(member);
        }
    }

    /// Exchanges the state with one failed member, so rarely that all members together try each about once in a period;
    /// in a small datacenter more often.
    fn reconnect(&mut self) {
        self.set(self.timing.reconnect_period, Timer::Reconnect);
        let failed = self.peers.count(Status::Failed);
        let alive = self.peers.living() + 1;
        if self.rng.random_range(0..alive) < failed.saturating_mul(3)
            && let Some(peer) = self.peers.down().filter(|it| it.has_failed()).choose(&mut self.rng)
            && let Some(member) = peer.run()
        {
            self.exchange_with(member);
        }
    }

    fn care(&mut self) {
        self.timers.care = None;
        self.configure();
        self.complete_profiles();
        self.forget_old();
        self.care_for_name();
        self.timers.needs_care |= self.vote.is_some()
            || self.peers.nameless().next().is_some()
            || self.holder(&self.own.name).is_some();
        if let Some(first) = self.peers.down().next() {
            self.timers.care_by(first.absence().forgotten.max(self.clock.now() + CARE_PERIOD));
        }
    }

    /// Requests the profiles of members of which only the address is known: the changes about them were lost.
    ///
    /// Thousands may be missing, so the state is exchanged too, but the larger it is, the later and the more rarely.
    fn complete_profiles(&mut self) {
        let now = self.clock.now();
        let nameless = self.peers.nameless().filter(|peer| peer.changed() + CARE_PERIOD <= now);
        let chosen: Vec<&Peer> = nameless.sample(&mut self.rng, QUERIED_MAX);
        let pause = times(NAMELESS_PAUSE, self.peers.len()).max(CARE_PERIOD);
        let overdue = chosen.iter().filter(|peer| peer.changed() + pause <= now);
        let overdue = overdue.choose(&mut self.rng).and_then(|peer| peer.run());
        for run in chosen.into_iter().filter_map(Peer::run).collect::<Vec<_>>() {
            self.send(run, &[], vec![Record::ProfileQuery.encode()]);
        }
        if let Some(member) = overdue
            && self.timers.repaired <= now
        {
            self.timers.repaired = now + pause.mul_f64(self.rng.random_range(0.5..1.0));
            self.exchange_with(member);
        }
    }

    fn exchange_with(&mut self, member: Identity) {
        let name = self.peers.get(member.id).and_then(Peer::name).unwrap_or_default();
        let expected = Expected::Member(member.id, name.to_owned());
        self.outputs.push(Output::Exchange { with: member.address, expected });
    }
}

fn times(time: Duration, members: usize) -> Duration {
    time.saturating_mul(u32::try_from(members).unwrap_or(u32::MAX))
}
