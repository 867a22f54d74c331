//! Network coordinates: points whose distance estimates the round-trip time between two nodes.
//!
//! Each measurement moves a node as a spring would, towards the place where the distance equals the measured time. The
//! constants are those of Serf, so that programs which compute distances from Consul's coordinates get the same results.
//!
//! Source: Dabek et al., "Vivaldi: A Decentralized Network Coordinate System" (2004); Serf, "Network Coordinates", for
//! the adjustment, the gravity and the filter.

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use std::collections::VecDeque;
use std::time::Duration;

/// The number of Euclidean dimensions.
pub const DIMENSIONS: usize = 8;

/// The error of a node that has measured nothing, and the highest one.
const ERROR_MAX: f64 = 1.5;

/// The greatest share by which one measurement changes the error, and the position.
const ERROR_GAIN: f64 = 0.25;
const POSITION_GAIN: f64 = 0.25;

/// The lowest height, in seconds.
const HEIGHT_MIN: f64 = 1e-5;

/// How many measurements the adjustment is the mean of.
const ADJUSTMENT_SAMPLES: usize = 20;

/// How many measurements of one member the median is taken of.
const FILTER_SAMPLES: usize = 3;

/// The higher it is, the weaker is the pull towards the origin, which keeps all nodes from drifting together.
const GRAVITY_RHO: f64 = 150.0;

/// Distances below this count as none, in seconds.
const ZERO: f64 = 1e-6;

/// No component of a valid coordinate is larger, in seconds. One that is would pull all others away.
const COMPONENT_MAX: f64 = 100.0;

/// The position of a node. All but the error is in seconds.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Coordinate {
    /// The Euclidean part.
    pub vector: [f64; DIMENSIONS],
    /// The relative error of its recent estimates, from 0 to 1.5.
    pub error: f64,
    /// The mean error of its recent estimates, which is added to all of its distances; may be negative.
    pub adjustment: f64,
    /// The time for its own link, which is added to all of its distances.
    pub height: f64,
}

impl Default for Coordinate {
    /// The coordinate of a node that has measured nothing.
    fn default() -> Coordinate {
        let vector = [0.0; DIMENSIONS];
        Coordinate { vector, error: ERROR_MAX, adjustment: 0.0, height: HEIGHT_MIN }
    }
}

impl Coordinate {
    /// The estimated round-trip time to another node, in seconds.
    pub fn distance(&self, other: &Coordinate) -> f64 {
        let plain = self.unadjusted_distance(other);
        let adjusted = plain + self.adjustment + other.adjustment;
        if adjusted > 0.0 { adjusted } else { plain }
    }

    /// The most by which a distance to another node changes if this coordinate is replaced by `later`, in seconds.
    pub fn movement(&self, later: &Coordinate) -> f64 {
        let offset = |one: &Coordinate| one.height + one.adjustment;
        length(&self.difference(later)) + (offset(self) - offset(later)).abs()
    }

    /// Whether all components are numbers within their limits.
    pub(crate) fn is_valid(&self) -> bool {
        self.vector.iter().chain([&self.adjustment]).all(|part| part.abs() <= COMPONENT_MAX)
            && (0.0..=ERROR_MAX).contains(&self.error)
            && (0.0..=COMPONENT_MAX).contains(&self.height)
    }

    fn unadjusted_distance(&self, other: &Coordinate) -> f64 {
        length(&self.difference(other)) + self.height + other.height
    }

    fn difference(&self, other: &Coordinate) -> [f64; DIMENSIONS] {
        std::array::from_fn(|at| self.vector[at] - other.vector[at])
    }

    /// Moves away from another coordinate by `force` seconds; in any direction if both are at one place.
    fn push(&mut self, force: f64, from: &Coordinate, rng: &mut SmallRng) {
        let mut direction = self.difference(from);
        let apart = length(&direction);
        if apart > ZERO {
            let lifted = self.height + (self.height + from.height) * force / apart;
            self.height = lifted.max(HEIGHT_MIN);
        } else {
            direction = std::array::from_fn(|_| rng.random_range(-0.5..0.5));
        }
        let step = force / length(&direction).max(ZERO);
        self.vector.iter_mut().zip(direction).for_each(|(part, along)| *part += along * step);
    }
}

fn length(vector: &[f64; DIMENSIONS]) -> f64 {
    vector.iter().map(|part| part * part).sum::<f64>().sqrt()
}

/// The latest round-trip times to one member.
#[derive(Debug, Clone, Default)]
pub(crate) struct RoundTrips(VecDeque<Duration>);

impl RoundTrips {
    /// Adds a measurement and returns the median, which a single slow response does not change.
    pub(crate) fn add(&mut self, measured: Duration) -> Duration {
        if self.0.len() == FILTER_SAMPLES {
            self.0.pop_front();
        }
        self.0.push_back(measured);
        let mut sorted = Vec::from(self.0.clone());
        sorted.sort_unstable();
        sorted[sorted.len() / 2]
    }
}

/// The coordinate of this node, and what it is computed from.
#[derive(Debug)]
pub(crate) struct Vivaldi {
    pub(crate) own: Coordinate,
    /// How often the coordinate became invalid and began again.
    pub(crate) resets: u64,
    /// By how much the latest measurements exceeded the unadjusted distance; the newest is last.
    residuals: [f64; ADJUSTMENT_SAMPLES],
    rng: SmallRng,
}

impl Vivaldi {
    pub(crate) fn new(seed: u64) -> Vivaldi {
        Vivaldi {
            own: Coordinate::default(),
            resets: 0,
            residuals: [0.0; ADJUSTMENT_SAMPLES],
            rng: SmallRng::seed_from_u64(seed),
        }
    }

    /// Learns the round-trip time to a node with a valid coordinate.
    pub(crate) fn update(&mut self, other: &Coordinate, round_trip: Duration) {
        let own = &mut self.own;
        let measured = round_trip.as_secs_f64().max(ZERO);
        let surplus = measured - own.distance(other);
        // The less certain of both nodes moves more.
        let weight = own.error / (own.error + other.error).max(ZERO);
        own.error += ERROR_GAIN * weight * (surplus.abs() / measured - own.error);
        own.error = own.error.min(ERROR_MAX);
        own.push(POSITION_GAIN * weight * surplus, other, &mut self.rng);

        self.residuals.rotate_left(1);
        self.residuals[ADJUSTMENT_SAMPLES - 1] = measured - own.unadjusted_distance(other);
        // Half of it, since the adjustments of both nodes are added.
        own.adjustment = self.residuals.iter().sum::<f64>() / (2 * ADJUSTMENT_SAMPLES) as f64;

        let origin = Coordinate::default();
        own.push(-(own.distance(&origin) / GRAVITY_RHO).powi(2), &origin, &mut self.rng);
        if !own.is_valid() {
            self.own = origin;
            self.residuals = [0.0; ADJUSTMENT_SAMPLES];
            self.resets += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn at(x: f64, y: f64, height: f64, adjustment: f64) -> Coordinate {
        let vector = [x, y, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0];
        Coordinate { vector, error: 0.5, adjustment, height }
    }

    #[test]
    fn a_distance_has_both_heights_and_the_adjustments_unless_they_make_it_negative() {
        let from = at(3.0, 4.0, 0.5, 0.25);
        assert_eq!(from.distance(&at(0.0, 0.0, 1.0, 0.25)), 7.0);
        assert_eq!(from.distance(&at(0.0, 0.0, 1.0, -9.0)), 6.5);
        assert_eq!(from.movement(&at(0.0, 0.0, 1.0, 0.25)), 5.5);
    }

    #[test]
    fn a_coordinate_is_valid_only_within_its_limits() {
        assert!(Coordinate::default().is_valid() && at(-1.0, 1.0, 0.0, -1.0).is_valid());
        for bad in [f64::NAN, f64::INFINITY, f64::NEG_INFINITY, 1e300, -101.0] {
            let error = Coordinate { error: bad, ..Coordinate::default() };
            let others = [at(bad, 0.0, 0.0, 0.0), at(0.0, 0.0, bad, 0.0), at(0.0, 0.0, 0.0, bad)];
            assert!(!error.is_valid() && !others.iter().any(Coordinate::is_valid), "{bad}");
        }
    }

    #[test]
    fn one_slow_response_is_filtered_out() {
        let mut trips = RoundTrips::default();
        let medians = [10, 12, 400, 11, 13, 50, 51].map(|ms| trips.add(Duration::from_millis(ms)));
        assert_eq!(medians.map(|median| median.as_millis()), [10, 12, 12, 12, 13, 13, 50]);
    }

    proptest! {
        #[test]
        fn the_own_coordinate_stays_valid(
            rows in prop::collection::vec((-100.0..100.0, 0.0..100.0, 0.0..1.5, 0..500_000u64), 1..50),
        ) {
            let mut vivaldi = Vivaldi::new(1);
            for (x, height, error, micros) in rows {
                let other = Coordinate { error, ..at(x, 0.0, height, x) };
                vivaldi.update(&other, Duration::from_micros(micros));
                prop_assert!(vivaldi.own.is_valid());
            }
        }
    }
}
