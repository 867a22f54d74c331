//! Reverse look-ups: `4.3.2.1.in-addr.arpa`, and hex digits below `ip6.arpa`.
//!
//! Operators delegate any of these names to us, such as `10.in-addr.arpa` or `2.0.192.in-addr.arpa`, and we do
//! not know which. Resolvers reject an SOA from above the delegated name, so we treat each incomplete address
//! as the apex of its own zone.

use super::consul::digit;
use dnswire::Name;
use std::net::IpAddr;

/// The address in the first `before` labels of `name`, which are in reverse order.
pub(crate) fn parse(name: &Name, before: usize, six: bool) -> Option<IpAddr> {
    if six { nibbles(name, before) } else { octets(name, before) }
}

/// The number of labels before the apex of the name's zone, out of the `before` labels below `in-addr.arpa` or
/// `ip6.arpa`. It is 0 for an incomplete address.
pub(crate) fn before_apex(name: &Name, before: usize, six: bool) -> usize {
    let (most, is_part) = match six {
        true => (31, (|label| nibble(label).is_some()) as fn(&[u8]) -> bool),
        false => (3, (|label| octet(label).is_some()) as fn(&[u8]) -> bool),
    };
    let labels = (0..before).rev().take(most);
    before - labels.take_while(|at| is_part(name.label(*at))).count()
}

fn octet(label: &[u8]) -> Option<u8> {
    let text = std::str::from_utf8(label).ok()?;
    text.bytes().all(|letter| letter.is_ascii_digit()).then(|| text.parse().ok())?
}

fn nibble(label: &[u8]) -> Option<u8> {
    let [letter] = label else { return None };
    digit(*letter)
}

fn octets(name: &Name, before: usize) -> Option<IpAddr> {
    if before != 4 {
        return None;
    }
    let mut octets = [0; 4];
    for (at, octet) in octets.iter_mut().rev().enumerate() {
        *octet = self::octet(name.label(at))?;
    }
    Some(IpAddr::from(octets))
}

fn nibbles(name: &Name, before: usize) -> Option<IpAddr> {
    if before != 32 {
        return None;
    }
    let mut octets = [0; 16];
    for at in 0..32 {
        let place = 31 - at;
        octets[place / 2] |= nibble(name.label(at))? << if place % 2 == 0 { 4 } else { 0 };
    }
    Some(IpAddr::from(octets))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(dotted: &str, six: bool, expected: Option<&str>) {
        let mut wire = Vec::new();
        assert!(dnswire::to_wire(dotted.as_bytes(), &mut wire));
        let name = Name::parse(&wire).expect("a name");
        let expected = expected.map(|text| text.parse().expect("an address"));
        assert_eq!(parse(&name, name.labels() - 2, six), expected, "{dotted}");
    }

    #[test]
    fn addresses_are_spelled_backwards() {
        check("4.3.2.1.in-addr.arpa", false, Some("1.2.3.4"));
        for bad in ["3.2.1.in-addr.arpa", "x.3.2.1.in-addr.arpa", "256.3.2.1.in-addr.arpa"] {
            check(bad, false, None);
        }
        let zeros = "0.".repeat(28);
        check(&format!("6.0.{zeros}d.f.ip6.arpa"), true, Some("fd00::6"));
        check(&format!("x.0.{zeros}d.f.ip6.arpa"), true, None);
        check("6.ip6.arpa", true, None);
    }

    #[test]
    fn what_begins_addresses_is_the_apex_of_a_zone() {
        let zeros = "0.".repeat(28);
        for (dotted, six, expected) in [
            ("in-addr.arpa", false, 0),
            ("10.in-addr.arpa", false, 0),
            ("0.0.10.in-addr.arpa", false, 0),
            ("9.0.0.10.in-addr.arpa", false, 1),
            ("x.9.0.0.10.in-addr.arpa", false, 2),
            ("x.0.10.in-addr.arpa", false, 1),
            ("1.x.in-addr.arpa", false, 2),
            ("256.10.in-addr.arpa", false, 1),
            ("d.f.ip6.arpa", true, 0),
            ("10.d.f.ip6.arpa", true, 1),
            (&format!("6.0.{zeros}d.f.ip6.arpa"), true, 1),
            (&format!("1.6.0.{zeros}d.f.ip6.arpa"), true, 2),
        ] {
            let mut wire = Vec::new();
            assert!(dnswire::to_wire(dotted.as_bytes(), &mut wire));
            let name = Name::parse(&wire).expect("a name");
            assert_eq!(before_apex(&name, name.labels() - 2, six), expected, "{dotted}");
        }
    }
}
