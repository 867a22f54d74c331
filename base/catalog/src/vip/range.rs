//! A range of addresses for named virtual IPs, and the address that a name gets in it.
//!
//! The hashes are those of DC/OS, so that a name keeps its address when a cluster moves to rutter: Erlang's `phash2`
//! for IPv4, which is Bob Jenkins's `lookup2`, and SHA-1 for IPv6.

use sha1::{Digest, Sha1};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

/// A range has fewer than 2 to this power addresses, so that a byte can be appended to a remainder.
const MAX_BITS: u32 = 120;

/// At least two consecutive addresses of one family.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Range {
    first: IpAddr,
    last: IpAddr,
}

/// A text is no range.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a range of two or more addresses, such as 11.0.0.0/8 or 11.0.0.0-11.0.9.255")]
pub struct RangeError(String);

impl Range {
    /// The first address.
    pub fn first(&self) -> IpAddr {
        self.first
    }

    /// The last address.
    pub fn last(&self) -> IpAddr {
        self.last
    }

    /// The addresses that a name may get, in the order in which they are tried.
    pub fn candidates(&self, name: &str) -> impl Iterator<Item = IpAddr> + use<> {
        let first = number(self.first);
        let span = number(self.last) - number(self.first);
        let offset = match self.first {
            IpAddr::V4(_) => u128::from(phash2(name.as_bytes())) % span,
            IpAddr::V6(_) => {
                let digest = Sha1::digest(name);
                digest.iter().fold(0, |rest, byte| (rest << 8 | u128::from(*byte)) % span)
            }
        };
        let like = self.first;
        let all = (offset..=span).chain(0..offset).map(move |offset| address(like, first + offset));
        // Programs of the machine listen on the usual loopback address.
        let reserved = [[127, 0, 0, 0], [127, 0, 0, 1], [127, 255, 255, 255]].map(IpAddr::from);
        all.filter(move |ip| !reserved.contains(ip))
    }
}

impl FromStr for Range {
    type Err = RangeError;

    /// Reads `ADDRESS/PREFIX` or `FIRST-LAST`.
    fn from_str(text: &str) -> Result<Range, RangeError> {
        let is_range = |range: &Range| {
            let span = number(range.last).saturating_sub(number(range.first));
            range.first.is_ipv4() == range.last.is_ipv4() && (1..1 << MAX_BITS).contains(&span)
        };
        ends(text).filter(is_range).ok_or_else(|| RangeError(text.to_owned()))
    }
}

impl fmt::Display for Range {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}-{}", self.first, self.last)
    }
}

fn ends(text: &str) -> Option<Range> {
    if let Some((first, last)) = text.split_once('-') {
        return Some(Range { first: first.trim().parse().ok()?, last: last.trim().parse().ok()? });
    }
    let (ip, prefix) = text.trim().split_once('/')?;
    let ip: IpAddr = ip.parse().ok()?;
    let bits = if ip.is_ipv4() { 32_u32 } else { 128 }.checked_sub(prefix.parse().ok()?)?;
    let mask = 1_u128.checked_shl(bits)? - 1;
    Some(Range { first: address(ip, number(ip) & !mask), last: address(ip, number(ip) | mask) })
}

fn number(ip: IpAddr) -> u128 {
    match ip {
        IpAddr::V4(ip) => ip.to_bits().into(),
        IpAddr::V6(ip) => ip.to_bits(),
    }
}

/// The address with this number, in the family of another one.
fn address(like: IpAddr, number: u128) -> IpAddr {
    match like {
        IpAddr::V4(_) => Ipv4Addr::from_bits(number as u32).into(),
        IpAddr::V6(_) => Ipv6Addr::from_bits(number).into(),
    }
}

fn phash2(bytes: &[u8]) -> u32 {
    const GOLDEN: u32 = 0x9e37_79b9;
    let add = |state: [u32; 3], block: &[u8; 12]| {
        let words = block.as_chunks().0;
        mix([0, 1, 2].map(|at| state[at].wrapping_add(u32::from_le_bytes(words[at]))))
    };
    let (blocks, rest) = bytes.as_chunks();
    let mut state = blocks.iter().fold([GOLDEN, GOLDEN, GOLDEN.wrapping_mul(13)], add);
    // The lowest byte of the third word is left for the length.
    let mut last = [0; 12];
    rest.iter().enumerate().for_each(|(at, byte)| last[at + at / 8] = *byte);
    state[2] = state[2].wrapping_add(bytes.len() as u32);
    add(state, &last)[2]
}

fn mix([mut a, mut b, mut c]: [u32; 3]) -> [u32; 3] {
    for (first, second, third) in [(13, 8, 13), (12, 16, 5), (3, 10, 15)] {
        a = a.wrapping_sub(b).wrapping_sub(c) ^ (c >> first);
        b = b.wrapping_sub(c).wrapping_sub(a) ^ (a << second);
        c = c.wrapping_sub(a).wrapping_sub(b) ^ (b >> third);
    }
    [a, b, c]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_has_the_address_that_it_has_in_dcos() {
        let ranges = ["11.0.0.0/8", "11.0.0.0-11.255.255.254", "fd01:c::/64"];
        for (name, expected) in [
            ("redis.marathon", ["11.202.66.36", "11.202.66.162", "fd01:c::da94:49ac:1e87:4a07"]),
            ("nginx.marathon", ["11.127.55.54", "11.127.55.81", "fd01:c::52d9:41e1:4a6a:9fb"]),
            (
                "mygroupmyapp.marathon",
                ["11.198.144.68", "11.198.144.249", "fd01:c::5e7a:7cf2:9bb5:1952"],
            ),
            (
                "api.hello-world.marathon",
                ["11.46.7.19", "11.46.7.245", "fd01:c::7b6:b931:1e1e:f045"],
            ),
        ] {
            let first = |range: &str| range.parse::<Range>().ok()?.candidates(name).next();
            assert_eq!(ranges.map(first), expected.map(|ip| ip.parse().ok()), "{name}");
        }
    }

    #[test]
    fn a_range_has_two_or_more_addresses_of_one_family() {
        for text in
            ["", "11.0.0.0", "11.0.0.1/32", "11.0.0.0/33", "::/0", "1.0.0.2-1.0.0.1", "::1-1.0.0.0"]
        {
            assert_eq!(text.parse::<Range>(), Err(RangeError(text.to_owned())));
        }
        let range: Range = "127.0.0.3/30".parse().expect("a range");
        let mut all: Vec<String> = range.candidates("a").map(|ip| ip.to_string()).collect();
        all.sort();
        assert_eq!(all, ["127.0.0.2", "127.0.0.3"]);
    }
}
