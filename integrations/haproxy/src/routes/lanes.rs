//! Decides which backend has which tag (decision 0097). Pure.
//!
//! HAProxy cannot add a backend while it runs. So the routes to one service share a pool of backends, the lanes, of which
//! at least half are idle. A switch fills an idle lane with the instances of the new tag, and then changes one entry of a
//! map. An idle lane keeps its tag until it is needed, so the way back is ready at once.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use tracing::debug;

/// The routes of a pool can lead to so many different tags before a switch needs more lanes, and thus a reload.
const RESERVED_TAGS: usize = 8;

/// The instances that a route selects: those with this tag, or all.
pub type Selector = Option<String>;

/// The lanes of all pools, by the name of the pool. Others save it as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Lanes(BTreeMap<String, Vec<Usage>>);

/// What a lane is used for. The order is that in which lanes are given to a new tag.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Usage {
    Empty,
    /// No route has led to it since the entry with this index.
    Idle {
        since: u64,
        selector: Selector,
    },
    Active(Selector),
}

/// What the routes of a pool need.
pub struct Demand<'a> {
    pub routes: usize,
    pub selectors: BTreeSet<Selector>,
    /// The backends to which the running HAProxy still sends requests.
    pub busy: &'a BTreeSet<String>,
    /// The index of the view.
    pub index: u64,
}

impl Usage {
    /// The instances in the lane; `None` if it is empty.
    pub fn selector(&self) -> Option<&Selector> {
        match self {
            Usage::Empty => None,
            Usage::Idle { selector, .. } | Usage::Active(selector) => Some(selector),
        }
    }
}

/// The name of a lane's backend. That of a label's backend ends with `_` or `-` and a number, so none has it.
pub fn backend_name(pool: &str, position: usize) -> String {
    format!("{pool}.r{}", position + 1)
}

impl Lanes {
    /// Gives each selector of a pool a lane, the same as `before` if it had one.
    pub fn assign(&mut self, before: &Lanes, pool: &str, demand: &Demand<'_>) -> &[Usage] {
        let mut lanes = before.0.get(pool).cloned().unwrap_or_default();

        // A pool never shrinks, because that would need a reload too.
        let tags = demand.routes.min(RESERVED_TAGS).max(demand.selectors.len());
        lanes.resize(lanes.len().max(2 * tags.next_power_of_two()), Usage::Empty);

        for lane in &mut lanes {
            let Some(selector) = lane.selector().cloned() else { continue };

            if demand.selectors.contains(&selector) {
                *lane = Usage::Active(selector);
            } else if matches!(lane, Usage::Active(_)) {
                *lane = Usage::Idle { since: demand.index, selector };
            }
        }

        let placed: BTreeSet<Selector> =
            lanes.iter().filter_map(Usage::selector).cloned().collect();
        for selector in demand.selectors.difference(&placed) {
            let position = spare(&lanes, pool, demand.busy);
            debug!(pool, position, ?selector, "a tag gets a lane");
            lanes[position] = Usage::Active(selector.clone());
        }

        self.0.entry(pool.to_owned()).or_insert(lanes)
    }
}

/// The lane that is missed least. One that still gets requests is the last choice: its clients would see both tags.
fn spare(lanes: &[Usage], pool: &str, busy: &BTreeSet<String>) -> usize {
    let free = lanes.iter().enumerate().filter(|(_, lane)| !matches!(lane, Usage::Active(_)));
    let best = free.min_by_key(|(at, lane)| (busy.contains(&backend_name(pool, *at)), *lane));

    best.expect("a pool has twice as many lanes as selectors").0
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Assigns each list of tags in turn, and returns the tags of the lanes; idle ones are in parentheses.
    fn after(routes: usize, steps: &[&str], busy: &[&str]) -> String {
        let busy_at_last: BTreeSet<_> = busy.iter().map(|name| (*name).to_owned()).collect();
        let mut lanes = Lanes::default();

        for (index, tags) in (1..).zip(steps) {
            let selectors = tags.split(' ').map(|tag| Some(tag.to_owned())).collect();
            let is_last = index == steps.len() as u64;
            let busy = if is_last { busy_at_last.clone() } else { BTreeSet::new() };

            let before = std::mem::take(&mut lanes);
            lanes.assign(&before, "web", &Demand { routes, selectors, busy: &busy, index });
        }

        let show = |lane: &Usage| match lane {
            Usage::Empty => "-".to_owned(),
            Usage::Idle { selector, .. } => format!("({})", selector.as_ref().unwrap()),
            Usage::Active(selector) => selector.clone().unwrap(),
        };
        Vec::from_iter(lanes.0["web"].iter().map(show)).join(" ")
    }

    #[test]
    fn a_new_tag_takes_the_lane_that_has_been_idle_longest() {
        assert_eq!(after(1, &["a"], &[]), "a -");
        assert_eq!(after(1, &["a", "b"], &[]), "(a) b");
        assert_eq!(after(1, &["a", "b", "a"], &[]), "a (b)");
        assert_eq!(after(1, &["a", "b", "c"], &[]), "c (b)");
        assert_eq!(after(2, &["a b", "c d"], &[]), "(a) (b) c d");
    }

    #[test]
    fn a_lane_keeps_its_tag_while_haproxy_sends_requests_to_it() {
        assert_eq!(after(1, &["a", "b", "c"], &["web.r1"]), "(a) c");
    }

    #[test]
    fn a_pool_grows_only_beyond_its_reserve_and_never_shrinks() {
        let count = |steps: &[&str]| after(5_000, steps, &[]).split(' ').count();

        assert_eq!(count(&["a"]), 16);
        assert_eq!(count(&["a", "a b c d e f g h"]), 16);
        assert_eq!(count(&["a b c d e f g h i", "a"]), 32);
    }
}
