//! Follows foca's direct probes: an acknowledgement has the coordinate of its sender, and its delay is a measurement.

use super::{Protocol, Time};
use crate::vivaldi::{Coordinate, Vivaldi};
use crate::wire::{BODY_MAX, Identity, Record, SUSPICION_LENGTH, WireReader, read_header};
use foca::{Header, Message};
use rand::RngExt;

/// A direct probe that was not acknowledged yet.
#[derive(Debug, Clone, Copy)]
pub(super) struct Probe {
    member: Identity,
    number: u8,
    sent: Time,
}

/// A member's response to a probe.
pub(super) struct Acknowledgement {
    header: Header<Identity>,
    coordinate: Option<Coordinate>,
}

impl Acknowledgement {
    /// `None` for any other message of foca.
    pub(super) fn of(payload: &[u8], coordinate: Option<Coordinate>) -> Option<Acknowledgement> {
        let header = read_header(&mut WireReader::new(payload)).ok()?;
        matches!(header.message, Message::Ack(_)).then_some(Acknowledgement { header, coordinate })
    }
}

impl Protocol {
    /// Begins to compute a coordinate and to send it to others.
    pub(crate) fn enable_coordinates(&mut self) {
        let seed = self.rng.random();
        self.vivaldi.get_or_insert_with(|| Vivaldi::new(seed));
    }

    /// The coordinate of this node, if there was a measurement since the last call.
    pub(crate) fn take_coordinate(&mut self) -> Option<Coordinate> {
        let vivaldi = self.vivaldi.as_ref()?;
        std::mem::take(&mut self.has_moved).then_some(vivaldi.own)
    }

    /// A number for a probe of our own. foca must not take its acknowledgement for that of its running probe.
    pub(super) fn spare_probe_number(&self) -> u8 {
        self.probe.map_or(0, |probe| probe.number.wrapping_add(u8::MAX / 2))
    }

    /// Sends a message of foca.
    pub(super) fn send_message(&mut self, to: Identity, payload: &[u8]) {
        let mut records = Vec::new();
        let Ok(header) = read_header(&mut WireReader::new(payload)) else { return };
        if header.src == self.identity() && header.src_incarnation > self.incarnation {
            // foca has refuted a suspicion.
            self.incarnation = header.src_incarnation;
            self.health.worsen(1);
        }
        match header.message {
            Message::Ping(number) => {
                self.probe = Some(Probe { member: to, number, sent: self.clock.last_real() });
                if let Some(contact) = self.peers.contact(to.id) {
                    contact.udp.probed(payload);
                }
            }
            Message::Ack(_) => {
                let own = self.vivaldi.as_ref().map(|it| Record::Coordinate(it.own).encode());
                // Changes about members may have filled the datagram.
                let fits =
                    |own: &Vec<u8>| payload.len() + SUSPICION_LENGTH + 2 + own.len() <= BODY_MAX;
                records.extend(own.filter(fits));
            }
            _ => {}
        }
        self.send(to, payload, records);
    }

    /// Handles an acknowledgement that came over UDP, after foca.
    pub(super) fn measure(&mut self, Acknowledgement { header, coordinate }: Acknowledgement) {
        if let Some(contact) = self.peers.contact(header.src.id) {
            contact.udp = Default::default();
        }
        let is_acknowledged = |probe: &mut Probe| {
            header.message == Message::Ack(probe.number)
                && (header.src, header.dst) == (probe.member, *self.foca.identity())
        };
        let Some(probe) = self.probe.take_if(is_acknowledged) else { return };
        self.skip_indirect_probe(probe.member);
        let round_trip = self.clock.last_real().saturating_sub(probe.sent);
        // A later response measures a process that has stalled, not the network.
        if round_trip <= self.timing.probe_timeout
            && let Some(other) = coordinate.filter(Coordinate::is_valid)
            && let Some(vivaldi) = &mut self.vivaldi
            && let Some(contact) = self.peers.contact(probe.member.id)
        {
            vivaldi.update(&other, contact.round_trips.add(round_trip));
            contact.coordinate = self.is_wan.then(|| Box::new(other));
            self.has_moved = true;
        }
    }

    /// The coordinates that were kept, by the ids of their members.
    pub(crate) fn coordinates(&self) -> std::collections::BTreeMap<u128, Coordinate> {
        self.peers
            .iter()
            .filter_map(|peer| Some((peer.id, **peer.contact.as_ref()?.coordinate.as_ref()?)))
            .collect()
    }
}
