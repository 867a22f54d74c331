//! Finds the route and the lane for a value of the map. Pure.

use crate::routes::destination::{route_of, selector_of};
use crate::routes::{Lane, Placement, Source, Stored};
use model::route::RouteName;
use model::{Folded, Text};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// For so long after a switch, the requests that end at the former target are counted.
const FORMER_TARGETS: Duration = Duration::from_secs(600);

/// The routes and lanes, with indexes.
#[derive(Default)]
pub struct Layout {
    stored: Arc<Stored>,
    /// Positions in [`Stored::backends`], by name.
    lanes: HashMap<Text, usize>,
    /// By the id of the route.
    sources: HashMap<Text, Position>,
    /// By the id of the selector.
    services: HashMap<Text, Selected>,
}

struct Position {
    lane: usize,
    source: usize,
}

struct Selected {
    service: Text,
    /// When the last route has left it.
    left_at: Option<Instant>,
}

/// Where a request has come from.
pub struct Origin<'l> {
    pub source: &'l Source,
    pub service: Folded,
    /// The id of its selector, unless the route has been switched since.
    pub present_selector: Option<&'l str>,
}

impl Layout {
    pub fn follow(&mut self, stored: &Arc<Stored>, now: Instant) {
        if Arc::ptr_eq(&self.stored, stored) {
            return;
        }

        let before = std::mem::replace(&mut self.stored, Arc::clone(stored));
        let pairs = before.backends.iter().zip(&stored.backends).enumerate();
        let changed = Vec::from_iter(pairs.filter(|(_, (old, new))| !Arc::ptr_eq(old, new)));

        // Nothing leaves the indexes when a lane gets other servers, or an idle one gets routes.
        let only_adds = before.backends.len() == stored.backends.len()
            && changed
                .iter()
                .all(|(_, (old, new))| old.sources.is_empty() || has_same_routes(old, new));
        if only_adds {
            changed.into_iter().for_each(|(position, (_, lane))| self.add(position, lane));
            return;
        }

        self.lanes.clear();
        self.sources.clear();
        self.services
            .retain(|_, selected| now - *selected.left_at.get_or_insert(now) < FORMER_TARGETS);
        stored.backends.iter().enumerate().for_each(|(position, lane)| self.add(position, lane));
    }

    fn add(&mut self, position: usize, lane: &Lane) {
        if lane.sources.is_empty() {
            return;
        }

        self.lanes.insert(Text::new(&lane.name), position);
        self.services.insert(
            lane.selector.clone(),
            Selected { service: lane.service.clone(), left_at: None },
        );

        for (source, Source { id, .. }) in lane.sources.iter().enumerate() {
            self.sources.insert(Text::new(id), Position { lane: position, source });
        }
    }

    /// The lane with this name, unless it is idle.
    pub fn lane(&self, name: &str) -> Option<&Lane> {
        Some(&self.stored.backends[*self.lanes.get(name)?])
    }

    /// The routes whose switches are watched, each with its lane.
    pub fn watched(&self) -> impl Iterator<Item = (&Lane, &Source)> {
        let all = self
            .stored
            .backends
            .iter()
            .flat_map(|lane| lane.sources.iter().map(move |source| (&**lane, source)));

        all.filter(|(_, source)| source.is_watched)
    }

    /// The route with this id, and its lane.
    pub fn source(&self, id: &str) -> Option<(&Lane, &Source)> {
        let position = self.sources.get(id)?;
        let lane = &self.stored.backends[position.lane];

        Some((lane, &lane.sources[position.source]))
    }

    pub fn origin(&self, destination: &str) -> Option<Origin<'_>> {
        let (lane, source) = self.source(route_of(destination))?;
        let selector = selector_of(destination);

        Some(Origin {
            source,
            service: Folded::new(&self.services.get(selector)?.service),
            present_selector: (lane.selector == selector).then_some(lane.selector.as_str()),
        })
    }

    /// The route whose traffic includes that of a name.
    pub fn route_for<'n>(&'n self, name: &'n RouteName) -> &'n RouteName {
        match self.stored.route(name).map(|placed| &placed.placement) {
            Some(Placement::Lane { value, .. }) => {
                self.source(route_of(value)).map_or(name, |(_, source)| &source.route)
            }
            _ => name,
        }
    }
}

fn has_same_routes(old: &Lane, new: &Lane) -> bool {
    old.name == new.name && old.selector == new.selector && old.sources == new.sources
}
