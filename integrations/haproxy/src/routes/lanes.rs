//! Decides which backend has which instances (decision 0097). Pure.
//!
//! HAProxy cannot add a backend while it runs. So a pool has more backends than its routes need, the lanes. A new selector
//! gets a free lane, which is filled before an entry of the map leads to it. Nothing is saved, because the map of the
//! running HAProxy says which lanes are in use, and for what.

use super::destination::{backend_of, selector_of};
use crate::configuration::Entries;
use catalog::changed_keys;
use model::{Folded, Text};
use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};
use tracing::debug;

/// The lanes of all pools, by the name of the pool.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Lanes(BTreeMap<String, Vec<Usage>>);

/// What a lane is used for, or was used for last.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct Usage {
    /// The id of the selector.
    selector: Text,
    /// The service of that selector; `None` if only the map has named it.
    service: Option<Folded>,
    /// Whether the running map leads to it.
    is_routed: bool,
    /// When that has ended.
    left_at: Option<Instant>,
}

/// What the routes of a pool need.
pub struct Demand<'a> {
    /// The id and the service of each selector.
    pub selectors: &'a [(&'a Text, &'a Folded)],
    /// The fewest lanes of the pool.
    pub least: usize,
    /// How long a request can stay in a lane that its route has left, and then choose another server there.
    pub rest: Duration,
    pub now: Instant,
}

/// The name of a lane's backend. That of a label's backend ends with `_` or `-` and a number, so none has it.
pub fn backend_name(pool: &str, position: usize) -> String {
    format!("{pool}.r{}", position + 1)
}

/// Whether a backend has the name of a lane.
pub fn is_lane(backend: &str) -> bool {
    place_of(backend).is_some()
}

/// The inverse of [`backend_name`].
fn place_of(backend: &str) -> Option<(&str, usize)> {
    let (pool, number) = backend.rsplit_once(".r")?;

    Some((pool, number.parse::<usize>().ok()?.checked_sub(1)?))
}

impl Lanes {
    pub fn has_pool(&self, pool: &str) -> bool {
        self.0.contains_key(pool)
    }

    /// Takes over the `backends` of the running HAProxy, and the `values` of its map.
    ///
    /// Returns whether a lane has another selector there, as after a restart with an older file.
    pub fn observe<'a>(
        &mut self,
        backends: impl Iterator<Item = &'a str>,
        values: impl Iterator<Item = &'a String>,
        now: Instant,
    ) -> bool {
        let routed: HashMap<&str, &str> =
            values.map(|value| (backend_of(value), selector_of(value))).collect();
        let mut has_surprise = false;

        for backend in backends {
            let Some((pool, position)) = place_of(backend) else { continue };
            let lanes = self.0.entry(pool.to_owned()).or_default();
            lanes.resize(lanes.len().max(position + 1), Usage::default());

            let lane = &mut lanes[position];
            match routed.get(backend) {
                Some(selector) if lane.selector.as_str() != *selector => {
                    has_surprise |= lane.service.is_some();
                    *lane = Usage { selector: Text::new(selector), ..Usage::default() };
                }
                None if lane.is_routed => lane.left_at = Some(now),
                _ => {}
            }
            lane.is_routed = routed.contains_key(backend);
        }
        has_surprise
    }

    /// [`Lanes::observe`] for a HAProxy whose map was observed `before`.
    pub fn observe_changes(&mut self, before: &Entries, entries: &Entries, now: Instant) -> bool {
        let keys = Vec::from_iter(changed_keys(before, entries));
        let former = Vec::from_iter(keys.iter().filter_map(|key| before.get(*key)));
        let present = Vec::from_iter(keys.iter().filter_map(|key| entries.get(*key)));
        let backends = former.iter().chain(&present).map(|value| backend_of(value));

        // Only the whole map says whether another key still leads to a backend that one has left.
        if former.is_empty() {
            self.observe(backends, present.iter().copied(), now)
        } else {
            self.observe(backends, entries.values(), now)
        }
    }

    /// Takes over what the lanes of a pool are used for in `other`.
    pub fn copy_pool(&mut self, pool: &str, other: &Lanes) {
        self.0.insert(pool.to_owned(), other.0.get(pool).cloned().unwrap_or_default());
    }

    /// Gives each selector of a pool a lane, the same as before if it had one. Returns the selector of each lane.
    pub fn assign<'d>(&mut self, pool: &str, demand: &Demand<'d>) -> Vec<Option<&'d Text>> {
        // A pool never shrinks, because that would need a reload too.
        let lanes = self.0.entry(pool.to_owned()).or_default();
        lanes.resize(lanes.len().max(demand.least), Usage::default());

        let mut known: HashMap<Text, usize> = HashMap::with_capacity(lanes.len());
        for (position, lane) in lanes.iter().enumerate() {
            if lane.is_routed || !known.contains_key(&lane.selector) {
                known.insert(lane.selector.clone(), position);
            }
        }

        let mut assigned = vec![None; lanes.len()];
        let mut new = Vec::new();
        for &(id, service) in demand.selectors {
            match known.get(id) {
                Some(&position) => {
                    lanes[position].service = Some(service.clone());
                    assigned[position] = Some(id);
                }
                None => new.push((id, service)),
            }
        }

        for (id, service) in new {
            let position = spare(lanes, &assigned, service, demand).unwrap_or_else(|| {
                let first = lanes.len();
                lanes.resize(2 * first, Usage::default());
                assigned.resize(2 * first, None);
                first
            });

            debug!(pool, position, selector = %id, "a selector gets a lane");
            let service = Some(service.clone());
            lanes[position] = Usage { selector: id.clone(), service, ..Usage::default() };
            assigned[position] = Some(id);
        }
        assigned
    }
}

/// The lane that has been free for longest. It is never one from which a request for another service could still come.
fn spare(
    lanes: &[Usage],
    assigned: &[Option<&Text>],
    service: &Folded,
    Demand { rest, now, .. }: &Demand<'_>,
) -> Option<usize> {
    let is_free = |position: &usize| {
        let lane = &lanes[*position];
        let has_rested = lane.left_at.is_none_or(|left_at| left_at + *rest <= *now);

        assigned[*position].is_none()
            && !lane.is_routed
            && (has_rested || lane.service.as_ref() == Some(service))
    };

    (0..lanes.len()).filter(is_free).min_by_key(|position| lanes[*position].left_at)
}

#[cfg(test)]
mod tests {
    use super::*;

    const REST: Duration = Duration::from_secs(4);

    /// A pool of two lanes. A selector such as `a1` belongs to the service `a`.
    struct Pool {
        lanes: Lanes,
        now: Instant,
    }

    impl Pool {
        fn new() -> Pool {
            Pool { lanes: Lanes::default(), now: Instant::now() }
        }

        /// The selector of each lane after an assignment.
        fn assign(&mut self, ids: &str) -> String {
            let owned = ids.split_whitespace().map(|id| (Text::new(id), Folded::new(&id[..1])));
            let owned = BTreeMap::from_iter(owned);
            let selectors = Vec::from_iter(&owned);
            let demand = Demand { selectors: &selectors, least: 2, rest: REST, now: self.now };

            let assigned = self.lanes.assign("p", &demand);
            Vec::from_iter(assigned.iter().map(|id| id.map_or("-", Text::as_str))).join(" ")
        }

        /// HAProxy has lanes with these selectors.
        fn observe(&mut self, lanes: &str) -> bool {
            let lanes = Vec::from_iter(lanes.split(' ').enumerate());
            let backends = Vec::from_iter(lanes.iter().map(|(at, _)| backend_name("p", *at)));
            let routed = lanes.iter().filter(|(_, id)| *id != "-");
            let values = Vec::from_iter(routed.map(|(at, id)| format!("{}:{id}", backends[*at])));

            self.lanes.observe(backends.iter().map(String::as_str), values.iter(), self.now)
        }
    }

    #[test]
    fn a_lane_is_not_given_away_while_the_map_leads_to_it() {
        let mut pool = Pool::new();
        assert_eq!(pool.assign("a1"), "a1 -");
        assert!(!pool.observe("a1 -"));

        assert_eq!(pool.assign("a2"), "- a2");
        assert_eq!(pool.assign("a3"), "- a3", "the switch to a2 has never happened");
        assert_eq!(pool.assign("a3 a4"), "- a3 a4 -");
    }

    #[test]
    fn only_the_same_service_gets_a_lane_that_was_just_left() {
        for (next, waited, expected) in [
            ("a2 b1", Duration::ZERO, "a2 b1"),
            ("b1 c1", Duration::ZERO, "- b1 c1 -"),
            ("b1 c1", REST, "c1 b1"),
        ] {
            let mut pool = Pool::new();
            pool.assign("a1 b1");
            pool.observe("a1 b1");
            pool.assign("b1");
            pool.observe("- b1");

            pool.now += waited;

            assert_eq!(pool.assign(next), expected, "after {waited:?}");
        }
    }

    #[test]
    fn the_running_map_outranks_what_was_assigned() {
        let mut pool = Pool::new();
        assert!(!pool.observe("- - b1 a1"), "a new agent has assigned nothing");
        assert_eq!(pool.assign("a1 b1"), "- - b1 a1");

        assert!(pool.observe("a1 - c1 -"), "HAProxy has started with an older file");
        assert_eq!(pool.assign("a1 b1"), "a1 b1 - -");
    }
}
