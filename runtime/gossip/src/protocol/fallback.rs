//! The probe over TCP, for a member that does not respond over UDP in time.
//!
//! It is the same datagram, sent through a connection at the time of the indirect probe. So its acknowledgement prevents
//! the suspicion, and changes travel both ways with it. A member that responds only there is probed over UDP a few more
//! times, and then reported. So is a member that responds to no probe at all, but keeps refuting its suspicions.
//!
//! Source: memberlist, `probeNode`, the fallback to TCP.

use super::peer::Contact;
use super::timers::Timer;
use super::{Output, Protocol, Report, Time};
use crate::notice::{Notice, NoticeKind};
use crate::wire::envelope::{decode_datagrams, encode_datagrams};
use crate::wire::{Datagram, Identity};
use std::time::Duration;

/// How many further probes over UDP must be lost, one in each period.
const CONFIRMATIONS: u8 = 3;

/// For how long a member is reported after that, unless it responds.
const REPORTED_TIME: Duration = Duration::from_secs(60);

/// After so many failed probes in a row, with refutations between them, a member's port counts as closed.
const ONE_WAY_PROBES: u8 = 3;

/// The probes of a member that have failed since its last response.
#[derive(Debug, Clone, Copy, Default)]
struct FailedProbes {
    count: u8,
    /// The member's generation and incarnation at the last one. Only a living member raises them.
    generation: u64,
    incarnation: u16,
}

/// Whether a member responds over UDP.
#[derive(Debug, Clone, Default)]
pub(super) struct Udp {
    /// The last probe, until the member has acknowledged any over UDP.
    unanswered: Option<Vec<u8>>,
    is_confirming: bool,
    reported_until: Time,
    failed: FailedProbes,
}

impl Udp {
    pub(super) fn probed(&mut self, ping: &[u8]) {
        self.unanswered = Some(ping.to_vec());
    }
}

impl Protocol {
    /// Repeats the last probe of a member over TCP, unless it was acknowledged.
    pub(super) fn probe_over_tcp(&mut self, member: Identity) {
        let ping = self.peers.contact(member.id).and_then(|it| it.udp.unanswered.clone());
        if let Some(datagram) = ping.and_then(|ping| self.datagram(member, &ping, Vec::new())) {
            self.outputs.push(Output::Probe { member, datagram });
        }
    }

    /// Notes that a probe has failed in all ways.
    pub(super) fn count_failed_probe(&mut self, member: Identity, incarnation: u16) {
        let now = self.clock.now();
        let Some(Contact { udp, .. }) = self.peers.contact(member.id) else { return };
        if udp.failed.generation == member.generation && udp.failed.incarnation == incarnation {
            return;
        }

        let count = udp.failed.count.saturating_add(1);
        udp.failed = FailedProbes { count, generation: member.generation, incarnation };
        if count >= ONE_WAY_PROBES {
            udp.reported_until = now + REPORTED_TIME;
        }
    }

    /// Handles a probe that came over TCP, and returns the response.
    pub(crate) fn answer_probe(&mut self, now: Time, probe: &[u8]) -> Vec<u8> {
        let sender = Datagram::decode(probe).ok().map(|it| it.sender.address);
        let _without_response = self.handle_datagram(now, probe);
        let mut datagrams = Vec::new();
        self.outputs.retain_mut(|output| match output {
            Output::Send { to, datagram } if Some(*to) == sender => {
                datagrams.push(std::mem::take(datagram));
                false
            }
            _ => true,
        });
        encode_datagrams(&datagrams)
    }

    /// Handles that response.
    pub(crate) fn probe_answered(&mut self, now: Time, member: Identity, response: &[u8]) {
        let handled = decode_datagrams(response).map(|it| self.handle_datagram(now, it));
        let has_responded = handled.flatten().flatten().count() > 0;
        let Some(Contact { udp, .. }) = self.peers.contact(member.id) else { return };
        if has_responded {
            udp.failed = FailedProbes::default();
        }

        if has_responded
            && udp.unanswered.is_some()
            && !std::mem::replace(&mut udp.is_confirming, true)
        {
            self.confirm_lack_of_udp(member.id, CONFIRMATIONS);
        }
    }

    /// Probes a member over UDP once more, or reports it if none of these probes is `left`.
    pub(super) fn confirm_lack_of_udp(&mut self, id: u128, left: u8) {
        let now = self.clock.now();
        let living = self.living(id);
        let Some(Contact { udp, .. }) = self.peers.contact(id) else { return };
        if !udp.is_confirming {
            return;
        }

        udp.is_confirming = left > 0 && living.is_some();
        let Some(run) = living else { return };

        if left > 0
            && let Some(ping) = udp.unanswered.clone()
        {
            self.send(run, &ping, Vec::new());
            self.set(self.timing.probe_period, Timer::Udp(id, left - 1));
        } else if !self.suspicions.contains_key(&id) {
            let before = std::mem::replace(&mut udp.reported_until, now + REPORTED_TIME);
            if before <= now {
                self.outputs.extend(self.report(run, Report::NoUdp));
            }
        }
    }

    /// The members that respond only over TCP, or to no probe at all.
    pub(crate) fn without_udp(&self) -> Vec<Notice> {
        let is_reported = |contact: &Contact| contact.udp.reported_until > self.clock.now();
        let living = self.peers.iter().filter(|peer| peer.is_up());
        let reported = living.filter(|peer| peer.contact.as_deref().is_some_and(is_reported));
        let notices = reported.filter_map(|peer| {
            let node = peer.name()?.to_owned();
            let address = peer.run()?.address;
            let is_one_way = peer.contact.as_ref()?.udp.failed.count >= ONE_WAY_PROBES;
            let kind = if is_one_way { NoticeKind::OneWay } else { NoticeKind::NoUdp };
            Some(Notice { kind, node, address })
        });
        notices.collect()
    }
}
