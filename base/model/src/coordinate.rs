//! Network coordinates, from which the round-trip time between two nodes is estimated.
//!
//! Source: Dabek et al., "Vivaldi: A Decentralized Network Coordinate System", with the height and the
//! adjustment of Consul, "Network coordinates".

use crate::{NodeName, Text};
use std::time::Duration;

/// A position in the network. All values are seconds.
///
/// Two coordinates are equal if their values have the same bits, so that rows can be compared.
#[derive(Debug, Clone, Copy)]
pub struct Coordinate {
    /// The Euclidean part.
    pub vec: [f64; Coordinate::DIMENSIONS],
    /// The relative error of the estimates; it falls as the node measures more.
    pub error: f64,
    /// A correction that is added to each distance from this node; may be negative.
    pub adjustment: f64,
    /// The time on the node's own link, which is part of each distance from it.
    pub height: f64,
}

/// The coordinate of a node, as stored in the catalog.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NodeCoordinate {
    /// The node.
    pub node: NodeName,
    /// The network segment in which it was measured; empty for the default one.
    pub segment: Text,
    /// The coordinate.
    pub coordinate: Coordinate,
}

impl Coordinate {
    /// The length of [`Coordinate::vec`].
    pub const DIMENSIONS: usize = 8;

    /// The coordinate of a node that has measured nothing yet.
    pub const ORIGIN: Coordinate =
        Coordinate { vec: [0.0; Self::DIMENSIONS], error: 1.5, adjustment: 0.0, height: 1e-5 };

    /// Whether all values are finite.
    pub fn is_valid(&self) -> bool {
        self.values().all(f64::is_finite)
    }

    /// The distance in seconds without the adjustments.
    pub fn raw_distance_to(&self, other: &Coordinate) -> f64 {
        let squares = self.vec.iter().zip(&other.vec).map(|(a, b)| (a - b) * (a - b));
        squares.sum::<f64>().sqrt() + self.height + other.height
    }

    /// The estimated round-trip time, in whole nanoseconds. The adjustments count only if the result is
    /// positive with them.
    pub fn distance_to(&self, other: &Coordinate) -> Duration {
        let raw = self.raw_distance_to(other);
        let adjusted = raw + self.adjustment + other.adjustment;
        let seconds = if adjusted > 0.0 { adjusted } else { raw };
        Duration::from_nanos((seconds * 1e9) as u64)
    }

    fn values(&self) -> impl Iterator<Item = f64> {
        self.vec.into_iter().chain([self.error, self.adjustment, self.height])
    }
}

impl NodeCoordinate {
    /// The round-trip time between two nodes, given all coordinates of each; `None` if they have none in
    /// a common segment. A node with a single coordinate decides the segment, otherwise it is the default.
    pub fn distance(one: &[&NodeCoordinate], other: &[&NodeCoordinate]) -> Option<Duration> {
        let segment = match (one, other) {
            (_, [only]) | ([only], _) => only.segment.as_str(),
            _ => "",
        };
        let find = |rows: &[&NodeCoordinate]| {
            rows.iter().find(|row| row.segment == segment).map(|row| row.coordinate)
        };
        Some(find(one)?.distance_to(&find(other)?))
    }
}

impl Default for Coordinate {
    fn default() -> Coordinate {
        Coordinate::ORIGIN
    }
}

impl PartialEq for Coordinate {
    fn eq(&self, other: &Coordinate) -> bool {
        self.values().map(f64::to_bits).eq(other.values().map(f64::to_bits))
    }
}

impl Eq for Coordinate {}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(x: f64, y: f64, height: f64, adjustment: f64) -> Coordinate {
        Coordinate { vec: [x, y, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0], error: 1.0, adjustment, height }
    }

    #[track_caller]
    fn check(a: Coordinate, b: Coordinate, seconds: f64) {
        assert_eq!(a.distance_to(&b), Duration::from_secs_f64(seconds));
        assert_eq!(b.distance_to(&a), Duration::from_secs_f64(seconds));
    }

    #[test]
    fn a_distance_has_the_heights_and_the_adjustments_unless_these_make_it_negative() {
        check(at(0.0, 0.0, 0.0, 0.0), at(3.0, 4.0, 0.0, 0.0), 5.0);
        check(at(0.0, 0.0, 0.5, 0.0), at(3.0, 4.0, 0.25, 0.0), 5.75);
        check(at(0.0, 0.0, 0.0, -1.0), at(3.0, 4.0, 0.0, 0.5), 4.5);
        check(at(0.0, 0.0, 0.0, -6.0), at(3.0, 4.0, 0.0, 0.5), 5.0);
        check(at(0.0, 0.0, -1.0, 0.0), at(0.0, 0.0, 0.0, 0.0), 0.0);
    }

    #[test]
    fn a_coordinate_with_an_infinite_value_is_not_valid() {
        assert!(Coordinate::ORIGIN.is_valid());
        assert!(!at(f64::NAN, 0.0, 0.0, 0.0).is_valid());
        assert!(!at(0.0, 0.0, f64::INFINITY, 0.0).is_valid());
    }
}
