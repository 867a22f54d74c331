//! The choice of a target: a contest of two that are drawn at random. It reads no clock.
//!
//! | the two scores | winner | but the loser wins every |
//! |---|---|---|
//! | are far apart by load alone | the lower score | – |
//! | are far apart | the lower score | 2nd, then 20th contest, to be measured again |
//! | are close | the lower virtual time | 4th contest, so that catching up is gradual |
//!
//! Scores alone would let noise skew the shares of equal targets. Virtual time, which is
//! connections by weight, evens that out afterwards.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use super::{Options, Usage};
use crate::plan::{self, Target};

/// Added to each latency, so that small differences decide nothing.
const LATENCY_FLOOR: Duration = Duration::from_millis(10);
/// Added to each load, for the same reason.
const LOAD_FLOOR: f64 = 4.0;
/// Scores are far apart beyond this ratio.
const DECISIVE: f64 = 1.5;
/// A latency rises by this fraction of the difference to a higher sample.
const RISE_DIVISOR: u32 = 8;
/// The contests in which a target of equal weight wins once although it is slower.
const SLOWER_ROUND: u32 = 20;
/// The contests in which a target of equal weight wins once although it is ahead.
const AHEAD_ROUND: u32 = 4;
/// The virtual time that a connection takes at weight 1.
const STRIDE: u64 = 1 << 20;
/// How many connections a target may catch up on.
const MAX_LAG: u64 = 300;

/// The targets of one front, and what is known of them.
pub(super) struct Balancer {
    options: Options,
    /// In the order of their addresses.
    members: Vec<Member>,
    /// The slots of the near targets that are not left out.
    near: Vec<usize>,
    /// The slots of all targets that are not left out.
    usable: Vec<usize>,
    /// The slots of all targets.
    all: Vec<usize>,
    /// When the first target that is left out returns.
    next_return: Option<Instant>,
    /// The highest virtual time at which a target was chosen.
    virtual_now: u64,
    random: fastrand::Rng,
}

#[derive(Clone)]
struct Member {
    target: Target,
    open: u64,
    total: u64,
    failures: u64,
    failures_in_a_row: u32,
    left_out_until: Option<Instant>,
    latency: Option<Duration>,
    virtual_time: u64,
    /// Contests lost since it was last chosen.
    losses: u32,
    /// Whether it won its last contest only because it had lost so many.
    has_won_as_loser: bool,
}

impl Balancer {
    pub(super) fn new(options: &Options, random: fastrand::Rng) -> Self {
        let (members, near, usable, all) = Default::default();
        let options = options.clone();
        Self { options, members, near, usable, all, next_return: None, virtual_now: 0, random }
    }

    /// Replaces the targets. Those that remain keep their state.
    pub(super) fn update(&mut self, targets: &[Target]) {
        let member = |target: &Target| match self.position(target.address) {
            Some(at) if self.members[at].target.weight > 0 => {
                Member { target: *target, ..self.members[at] }
            }
            Some(at) => {
                Member { target: *target, virtual_time: self.virtual_now, ..self.members[at] }
            }
            None => Member::new(*target, self.virtual_now),
        };
        self.members = targets.iter().map(member).collect();
        self.members.sort_unstable_by_key(|member| member.target.address);
        self.assign_slots();
    }

    /// Chooses a target that is not in `tried`, and counts a connection as open there.
    pub(super) fn choose(&mut self, tried: &[SocketAddr], now: Instant) -> Option<SocketAddr> {
        if self.next_return.is_some_and(|moment| moment <= now) {
            for member in &mut self.members {
                member.left_out_until.take_if(|until| *until <= now);
            }
            self.assign_slots();
        }
        let winner = match self.draw(tried)? {
            (one, Some(other)) => self.contest(one, other),
            (only, None) => {
                // Without a rival, it gains no lead that others would catch up on later.
                self.members[only].virtual_time = self.virtual_now;
                return Some(self.members[only].count_connection());
            }
        };
        let winner = &mut self.members[winner];
        let stride = STRIDE / u64::from(winner.target.weight);
        let earliest = self.virtual_now.saturating_sub(MAX_LAG * stride);
        self.virtual_now = self.virtual_now.max(winner.virtual_time);
        winner.virtual_time = winner.virtual_time.max(earliest) + stride;
        Some(winner.count_connection())
    }

    /// Notes the end of a connection that [`Self::choose`] counted.
    pub(super) fn release(&mut self, address: SocketAddr) {
        let Some(member) = self.member(address) else { return };
        member.open = member.open.saturating_sub(1);
    }

    pub(super) fn note_latency(&mut self, address: SocketAddr, sample: Duration) {
        let Some(member) = self.member(address) else { return };
        member.latency = Some(match member.latency {
            Some(latency) if latency < sample => latency + (sample - latency) / RISE_DIVISOR,
            _ => sample,
        });
    }

    pub(super) fn note_success(&mut self, address: SocketAddr) {
        let Some(member) = self.member(address) else { return };
        member.failures_in_a_row = 0;
        if member.left_out_until.take().is_some() {
            self.assign_slots();
        }
    }

    /// Returns whether this failure leaves the target out.
    pub(super) fn note_failure(&mut self, address: SocketAddr, now: Instant) -> bool {
        let Options { failures, failure_pause, .. } = self.options;
        let Some(member) = self.member(address) else { return false };
        member.failures += 1;
        member.failures_in_a_row = member.failures_in_a_row.saturating_add(1);
        let is_left_out_now =
            (1..=member.failures_in_a_row).contains(&failures) && member.left_out_until.is_none();
        if is_left_out_now {
            member.left_out_until = now.checked_add(failure_pause);
            self.assign_slots();
        }
        is_left_out_now
    }

    pub(super) fn usage(&self, now: Instant) -> Vec<Usage> {
        let usage = |member: &Member| Usage {
            address: member.target.address,
            open: member.open,
            total: member.total,
            failures: member.failures,
            is_left_out: member.left_out_until.is_some_and(|until| now < until),
            latency: member.latency,
        };
        self.members.iter().map(usage).collect()
    }

    /// One or two different positions, from the first group that has an untried target.
    fn draw(&mut self, tried: &[SocketAddr]) -> Option<(usize, Option<usize>)> {
        let is_untried = |at: &usize| !tried.contains(&self.members[*at].target.address);
        let has_room = |at: &usize| self.members[*at].open <= u64::from(self.options.spill_over);
        let slots = if self.near.iter().any(|at| is_untried(at) && has_room(at)) {
            &self.near
        } else if self.usable.iter().any(is_untried) {
            &self.usable
        } else {
            &self.all
        };
        let mut draw = |except: Option<usize>| {
            let (before, after) = slots.split_at(self.random.usize(..slots.len().max(1)));
            after.iter().chain(before).copied().find(|at| is_untried(at) && Some(*at) != except)
        };
        let one = draw(None)?;
        Some((one, draw(Some(one))))
    }

    fn contest(&mut self, one: usize, other: usize) -> usize {
        let first = &self.members[one];
        let second = &self.members[other];
        let heavier = first.target.weight.max(second.target.weight);
        // One connection is much load at a low weight, so a difference must hold before and after it.
        let [before, after] =
            [0, 1].map(|new| first.load(heavier, new) / second.load(heavier, new));
        let loads = 1.0_f64.clamp(before.min(after), before.max(after));
        let latencies = if self.options.by_latency { first.delay() / second.delay() } else { 1.0 };
        let scores = loads * latencies;
        let (is_first_better, round) = if scores > DECISIVE {
            (false, (loads <= DECISIVE).then_some(first.slower_round()))
        } else if scores < 1.0 / DECISIVE {
            (true, (loads >= 1.0 / DECISIVE).then_some(second.slower_round()))
        } else {
            (first.virtual_time <= second.virtual_time, Some(AHEAD_ROUND))
        };
        let (better, worse) = if is_first_better { (one, other) } else { (other, one) };
        let Some(round) = round else { return better };
        let loser = &mut self.members[worse];
        loser.losses += 1;
        let is_due = loser.losses >= round * u32::from(heavier) / u32::from(loser.target.weight);
        let winner = if is_due { worse } else { better };
        self.members[winner].has_won_as_loser = is_due;
        winner
    }

    fn assign_slots(&mut self) {
        let mut targets: Vec<Target> = self.members.iter().map(|member| member.target).collect();
        self.all = plan::slots(&targets, |_| true);
        for (target, member) in targets.iter_mut().zip(&self.members) {
            if member.left_out_until.is_some() {
                target.weight = 0;
            }
        }
        self.usable = plan::slots(&targets, |_| true);
        self.near = plan::slots(&targets, |target| target.is_near);
        self.next_return = self.members.iter().filter_map(|member| member.left_out_until).min();
    }

    fn position(&self, address: SocketAddr) -> Option<usize> {
        self.members.binary_search_by_key(&address, |member| member.target.address).ok()
    }

    fn member(&mut self, address: SocketAddr) -> Option<&mut Member> {
        self.position(address).map(|at| &mut self.members[at])
    }
}

impl Member {
    fn new(target: Target, virtual_time: u64) -> Self {
        Self {
            target,
            open: 0,
            total: 0,
            failures: 0,
            failures_in_a_row: 0,
            left_out_until: None,
            latency: None,
            virtual_time,
            losses: 0,
            has_won_as_loser: false,
        }
    }

    fn count_connection(&mut self) -> SocketAddr {
        self.open += 1;
        self.total += 1;
        self.losses = 0;
        self.target.address
    }

    /// Its open connections as if it had `weight`, with `new` of the floor counted as such.
    fn load(&self, weight: u16, new: u32) -> f64 {
        let scale = f64::from(weight) / f64::from(self.target.weight);
        (self.open as f64 + f64::from(new)) * scale + LOAD_FLOOR - f64::from(new)
    }

    /// One late response is often chance, so the first new measurement comes soon.
    fn slower_round(&self) -> u32 {
        if self.has_won_as_loser { SLOWER_ROUND } else { 2 }
    }

    fn delay(&self) -> f64 {
        (self.latency.unwrap_or_default() + LATENCY_FLOOR).as_secs_f64()
    }
}

#[cfg(test)]
mod tests;
