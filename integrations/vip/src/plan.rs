//! What a datapath is to do: where it accepts connections, and to which endpoints it leads them.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

pub use model::vip::Protocol;

/// The endpoints of each front. An unchanged list is usually the same allocation as in the plan before.
pub type Plan = BTreeMap<Front, Arc<[Target]>>;

/// Where clients connect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Front {
    pub address: SocketAddr,
    pub protocol: Protocol,
}

/// An endpoint of a front. Each address is in a list once, and has the family of the front, unless that is a service port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Target {
    pub address: SocketAddr,
    /// Its share of new connections, at most [`MAX_WEIGHT`]. With 0 it only keeps those that it has.
    pub weight: u16,
    /// Whether it is preferred to those that are not near.
    pub is_near: bool,
}

/// The highest weight.
pub const MAX_WEIGHT: u16 = 100;

impl Target {
    /// A target that only keeps its connections.
    pub fn weightless(address: SocketAddr) -> Target {
        Target { address, weight: 0, is_near: false }
    }
}

impl fmt::Display for Front {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}/{}", self.address, self.protocol)
    }
}

/// The positions of the selected targets, each as often as its weight and evenly interleaved.
pub fn slots(targets: &[Target], selects: impl Fn(&Target) -> bool) -> Vec<usize> {
    let selected = || targets.iter().enumerate().filter(|(_, target)| selects(target));
    let unit = selected().map(|(_, target)| target.weight).fold(0, greatest_divisor).max(1);
    let mut slots: Vec<(u32, usize)> = Vec::new();
    for (at, target) in selected() {
        let count = u32::from(target.weight / unit);
        // The middle of each of its equal parts of a round.
        slots.extend((0..count).map(|part| (((2 * part + 1) << 16) / count, at)));
    }
    slots.sort_unstable();
    slots.into_iter().map(|(_, at)| at).collect()
}

fn greatest_divisor(one: u16, other: u16) -> u16 {
    if other == 0 { one } else { greatest_divisor(other, one % other) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_has_slots_by_its_weight() {
        let check = |weights: &[u16], expected: &[usize]| {
            let address = SocketAddr::from(([10, 0, 0, 1], 80));
            let target = |weight: &u16| Target { address, weight: *weight, is_near: false };
            let targets: Vec<Target> = weights.iter().map(target).collect();
            assert_eq!(slots(&targets, |_| true), expected, "{weights:?}");
        };
        check(&[1, 0, 1], &[0, 2]);
        check(&[50, 100], &[1, 0, 1]);
        check(&[0, 0], &[]);
    }
}
