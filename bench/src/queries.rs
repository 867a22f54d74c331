//! DNS queries, and a count of the responses by kind.
//!
//! The kind matters: a server that rejects every query would be very fast.

use std::ops::RangeInclusive;

use anyhow::ensure;
use testkit::rng::Rng;

/// `A`, RFC 1035 §3.2.2.
pub const A: u16 = 1;
/// `SRV`, RFC 2782.
pub const SRV: u16 = 33;
/// `OPT`, RFC 6891.
const OPT: u16 = 41;
/// The UDP size that queries offer.
const UDP_SIZE: u16 = 1232;

/// The mix of queries, in percent.
const A_SHARE: u64 = 70;
const SRV_SHARE: u64 = 20;

/// Queries that are ready to send.
pub struct Queries {
    packets: Vec<Vec<u8>>,
}

/// The responses, by kind.
#[derive(Default, Debug)]
pub struct Tally {
    /// Responses with records.
    pub full: u64,
    /// NXDOMAIN responses.
    pub nx: u64,
    /// Other responses.
    pub wrong: u64,
    /// Queries without a response in time.
    pub lost: u64,
}

impl Queries {
    /// `count` queries for this many services, in mixed case: 70 % A, 20 % SRV, 10 % names that do not exist.
    pub fn mixed(count: u64, services: u64, name: impl Fn(u64) -> String) -> Self {
        let mut random = Rng::new(1);
        let packets = (0..count).map(|number| {
            let service = random.below(services);
            let id = (number & 0xffff) as u16;
            let (service, kind) = match random.below(100) {
                kind if kind < A_SHARE => (name(service), A),
                kind if kind < A_SHARE + SRV_SHARE => (name(service), SRV),
                _ => (format!("absent-{service:05}"), A),
            };
            let name = mix_case(&mut random, format!("{service}.service.consul"));
            question(id, &name, kind)
        });
        Self { packets: packets.collect() }
    }

    /// The next `count` queries, starting again at the end.
    pub fn batch(&self, from: usize, count: usize) -> Vec<&[u8]> {
        let all = self.packets.len();
        (from..from + count).map(|index| self.packets[index % all].as_slice()).collect()
    }
}

impl Tally {
    /// Counts one response; if it has records, their number must be in this range.
    pub fn count(&mut self, answer: &[u8], records: &RangeInclusive<u16>) {
        let head = answer.first_chunk::<12>();
        let kind = head.map(|head| (head[3] & 0x0f, u16::from_be_bytes([head[6], head[7]])));
        match kind {
            Some((0, count)) if records.contains(&count) => self.full += 1,
            Some((3, 0)) => self.nx += 1,
            _ => self.wrong += 1,
        }
    }

    /// The number of correct responses.
    pub fn answered(&self) -> u64 {
        self.full + self.nx
    }

    /// Whether the responses correspond to the mix of queries.
    pub fn is_plausible(&self) -> anyhow::Result<()> {
        let answered = self.answered();
        let share = self.nx as f64 / answered as f64;
        ensure!(self.lost * 1000 < answered, "lost queries: {self:?}");
        ensure!(answered > 0 && self.wrong * 1000 < answered, "wrong responses: {self:?}");
        ensure!((0.08..0.12).contains(&share), "not a tenth NXDOMAIN: {self:?}");
        Ok(())
    }
}

/// The name of the service with this number.
pub fn service_name(number: u64) -> String {
    format!("svc-{number:05}")
}

/// A query with EDNS.
pub fn question(id: u16, name: &str, kind: u16) -> Vec<u8> {
    let mut packet = Vec::with_capacity(64);
    for field in [id, 0x0100, 1, 0, 0, 1] {
        packet.extend_from_slice(&field.to_be_bytes());
    }
    for label in name.split('.') {
        packet.push(u8::try_from(label.len()).expect("labels are short"));
        packet.extend_from_slice(label.as_bytes());
    }
    packet.push(0);
    packet.extend_from_slice(&kind.to_be_bytes());
    packet.extend_from_slice(&1u16.to_be_bytes());
    packet.push(0);
    for field in [OPT, UDP_SIZE, 0, 0, 0] {
        packet.extend_from_slice(&field.to_be_bytes());
    }
    packet
}

/// Puts each letter in upper or lower case, as resolvers do to detect forged responses.
fn mix_case(random: &mut Rng, label: String) -> String {
    let mixed = label.chars().map(|letter| match random.below(2) {
        0 => letter,
        _ => letter.to_ascii_uppercase(),
    });
    mixed.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "full tier: the benchmarks"]
    fn the_mix_is_seventy_twenty_ten() {
        let questions = Queries::mixed(10_000, 100, service_name);
        let kind = |packet: &[u8]| packet[packet.len() - 14];
        let absent =
            questions.packets.iter().filter(|packet| packet[13..16].eq_ignore_ascii_case(b"abs"));
        let mixed = questions.packets.iter().filter(|packet| {
            packet.iter().any(u8::is_ascii_uppercase) && packet.iter().any(u8::is_ascii_lowercase)
        });
        assert!(mixed.count() > 9_900);
        let srv = questions.packets.iter().filter(|packet| kind(packet) == 33);
        assert!((900..1100).contains(&absent.count()));
        assert!((1900..2100).contains(&srv.count()));
    }

    #[test]
    #[ignore = "full tier: the benchmarks"]
    fn a_server_that_rejects_everything_is_not_plausible() {
        let mut tally = Tally::default();
        (0..9).for_each(|_| tally.count(&[0, 0, 0, 0, 0, 1, 0, 3, 0, 0, 0, 0], &(3..=3)));
        tally.count(&[0, 0, 0, 3, 0, 1, 0, 0, 0, 1, 0, 0], &(3..=3));
        assert!(tally.is_plausible().is_ok());
        (0..9).for_each(|_| tally.count(&[0, 0, 0, 5, 0, 1, 0, 0, 0, 0, 0, 0], &(3..=3)));
        assert!(tally.is_plausible().is_err());
    }
}
