//! What is known about another node, in 80 bytes. What only few peers need is allocated for those.

use super::downtime::Grace;
use super::window::Window;
use super::{Time, fallback};
use crate::member::Status;
use crate::vivaldi::{Coordinate, RoundTrips};
use crate::wire::{Claim, Identity, Profile};
use foca::State;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

/// Another node.
#[derive(Debug, Clone)]
pub(super) struct Peer {
    pub(super) id: u128,
    /// With the next five, a copy of foca's entry for its latest run: as a [`Claim`], they would take 80 bytes.
    generation: u64,
    ip: Ipv6Addr,
    is_ipv4: bool,
    port: u16,
    incarnation: u16,
    /// `None` while only other changes about it have arrived.
    state: Option<State>,
    changed_ns: u64,
    pub(super) profile: Option<Arc<Profile>>,
    absence: Option<Box<Absence>>,
    pub(super) contact: Option<Box<Contact>>,
}

const _: () = assert!(size_of::<Option<Peer>>() <= 80);

/// About a node that is or was down.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Absence {
    /// Until then, having returned from a failure, it cannot declare others failed.
    pub(super) doubted: Time,
    /// When it is forgotten; zero while it is up.
    pub(super) forgotten: Time,
    /// It has left with this run or a later one.
    pub(super) departed: Option<u64>,
    /// As `departed`, and it is no longer shown.
    pub(super) pruned: Option<u64>,
    /// An operator has declared that it leaves, while it still seemed to be alive. When it fails, it has left; with
    /// `true`, it is forgotten. Any message of it cancels this.
    pub(super) leaves: Option<bool>,
    /// It has announced a restart.
    pub(super) grace: Option<Grace>,
}

/// About a node with which this one has exchanged datagrams.
#[derive(Debug, Clone, Default)]
pub(super) struct Contact {
    pub(super) window: Window,
    pub(super) udp: fallback::Udp,
    pub(super) round_trips: RoundTrips,
    /// Its coordinate at the last probe, between datacenters.
    pub(super) coordinate: Option<Box<Coordinate>>,
}

impl Peer {
    pub(super) fn new(id: u128) -> Peer {
        Peer {
            id,
            generation: 0,
            ip: Ipv6Addr::UNSPECIFIED,
            is_ipv4: false,
            port: 0,
            incarnation: 0,
            state: None,
            changed_ns: 0,
            profile: None,
            absence: None,
            contact: None,
        }
    }

    /// What is known about its latest run.
    pub(super) fn claim(&self) -> Option<Claim> {
        let ip = if self.is_ipv4 { self.ip.to_canonical() } else { self.ip.into() };
        let address = SocketAddr::new(ip, self.port);
        let run = Identity { id: self.id, generation: self.generation, address };
        Some(Claim { run, incarnation: self.incarnation, state: self.state? })
    }

    pub(super) fn set_claim(&mut self, claim: Claim, now: Time) {
        if self.state.is_none() || self.is_up() != claim.is_up() {
            self.changed_ns = u64::try_from(now.as_nanos()).unwrap_or(u64::MAX);
        }

        // Unanswered probes are evidence about an address, and say nothing about the next one.
        let has_moved = self.run().is_some_and(|run| run.address != claim.run.address);
        if has_moved && let Some(contact) = &mut self.contact {
            contact.udp = fallback::Udp::default();
        }

        (self.ip, self.is_ipv4) = match claim.run.address.ip() {
            IpAddr::V4(ip) => (ip.to_ipv6_mapped(), true),
            IpAddr::V6(ip) => (ip, false),
        };
        self.generation = claim.run.generation;
        self.port = claim.run.address.port();
        self.incarnation = claim.incarnation;
        self.state = Some(claim.state);
    }

    pub(super) fn run(&self) -> Option<Identity> {
        self.claim().map(|claim| claim.run)
    }

    pub(super) fn is_up(&self) -> bool {
        matches!(self.state, Some(State::Alive | State::Suspect))
    }

    /// When it went up or down.
    pub(super) fn changed(&self) -> Time {
        Duration::from_nanos(self.changed_ns)
    }

    pub(super) fn absence(&self) -> Absence {
        self.absence.as_deref().copied().unwrap_or_default()
    }

    pub(super) fn set_absence(&mut self, change: impl FnOnce(&mut Absence)) {
        let mut absence = self.absence();
        change(&mut absence);
        self.absence = (absence != Absence::default()).then(|| Box::new(absence));
    }

    pub(super) fn has_failed(&self) -> bool {
        self.status() == Some(Status::Failed)
    }

    pub(super) fn status(&self) -> Option<Status> {
        let generation = self.state.map(|_| self.generation)?;
        let absence = self.absence();
        if absence.pruned >= Some(generation) {
            return None;
        }
        Some(match (self.is_up(), absence.departed >= Some(generation)) {
            (true, false) if absence.leaves.is_some() => Status::Leaving,
            (true, false) => Status::Alive,
            (false, false) => Status::Failed,
            (_, true) => Status::Left,
        })
    }

    pub(super) fn name(&self) -> Option<&str> {
        self.profile.as_ref().map(|profile| profile.name.as_str())
    }

    /// How long it is remembered while it is down: the time that it advertises, otherwise the usual one.
    pub(super) fn remembered_for(&self, usual: Duration) -> Duration {
        let tag = self.profile.as_ref().and_then(|profile| profile.tag(crate::REMEMBER_TAG));
        let seconds = tag.and_then(|text| text.strip_suffix('s')?.parse::<u32>().ok());
        seconds.map_or(usual, |seconds| Duration::from_secs(seconds.into()))
    }
}
