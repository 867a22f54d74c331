//! The routes of one pool, and the lanes that they have. A lane is built again only if it has changed. Pure.

use super::destination::{self, Handling, Selector};
use super::lanes::{self, Demand};
use super::members::Members;
use super::pool::Pool;
use super::{Context, Lane, Source};
use crate::plan::lookup_key;
use catalog::IfCached;
use catalog::names::Serving;
use catalog::routes::StoredRoute;
use lanes::Lanes;
use model::route::RouteName;
use model::{Folded, ServiceName, Text};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

/// How long HAProxy pauses before it tries another server, with some time to spare.
const TURNAROUND: Duration = Duration::from_millis(1500);

/// A pool with its routes.
pub struct PoolRoutes {
    pub pool: Arc<Pool>,
    /// By the id of the selector.
    selected: BTreeMap<Text, Selected>,
    /// The ids whose routes have changed since the lanes were built.
    outdated: BTreeSet<Text>,
    pub lanes: Vec<Arc<Lane>>,
}

/// The routes that share a lane.
struct Selected {
    selector: Selector,
    /// A name can have a longer path than its route, or a host below its wildcard.
    routes: BTreeMap<RouteName, Pooled>,
}

/// A route that needs a lane.
pub struct Pooled {
    pub row: StoredRoute,
    pub serving: Serving,
}

/// The instances of the services that one reading has needed so far.
pub type KnownMembers = HashMap<Folded, Arc<Members>>;

impl PoolRoutes {
    pub fn new(pool: Pool) -> PoolRoutes {
        PoolRoutes {
            pool: Arc::new(pool),
            selected: BTreeMap::new(),
            outdated: BTreeSet::new(),
            lanes: Vec::new(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.selected.is_empty()
    }

    /// Adds a name, and returns the id of its selector.
    pub fn add(&mut self, name: RouteName, pooled: Pooled) -> Text {
        let selector = Selector::of(&pooled.row.route);
        let id = Text::from(selector.id());

        let selected = self.selected.entry(id.clone());
        let selected = selected.or_insert_with(|| Selected { selector, routes: BTreeMap::new() });
        selected.routes.insert(name, pooled);

        self.outdated.insert(id.clone());
        id
    }

    /// Removes a name that has the selector with this id.
    pub fn remove(&mut self, name: &RouteName, id: &Text) {
        let Some(selected) = self.selected.get_mut(id) else { return };

        selected.routes.remove(name);
        if selected.routes.is_empty() {
            self.selected.remove(id);
        }
        self.outdated.insert(id.clone());
    }

    /// Brings the lanes up to date. Returns the names of those that were built again, each with its value in the map.
    pub fn build(
        &mut self,
        usage: &mut Lanes,
        members: &mut KnownMembers,
        context: &Context<'_>,
    ) -> IfCached<Vec<(RouteName, String)>> {
        let timeouts = &context.surroundings.options.traffic.timeouts;
        let selectors = self.selected.iter().map(|(id, it)| (id, &it.selector.service));
        let demand = Demand {
            selectors: &Vec::from_iter(selectors),
            least: self.pool.least_lanes(),
            rest: timeouts.get("connect").copied().unwrap_or_default() + TURNAROUND,
            now: context.now,
        };

        let mut before = std::mem::take(&mut self.lanes).into_iter();
        let outdated = std::mem::take(&mut self.outdated);
        let mut values = Vec::new();

        for (number, id) in usage.assign(&self.pool.name, &demand).into_iter().enumerate() {
            let is_current = |lane: &Arc<Lane>| match id {
                Some(id) => lane.selector == *id && !outdated.contains(id),
                None => lane.selector.is_empty(),
            };
            if let Some(lane) = before.next().filter(is_current) {
                self.lanes.push(lane);
                continue;
            }

            let mut lane = Lane {
                name: lanes::backend_name(&self.pool.name, number),
                pool: Arc::clone(&self.pool),
                is_first: number == 0,
                ..Lane::default()
            };
            if let Some(id) = id {
                let Selected { selector, routes } = &self.selected[id];
                lane.select(id, selector, members_of(&selector.service, members, context)?);

                for (name, pooled) in routes {
                    values.push((name.clone(), lane.add_route(name, pooled)));
                }
            }
            self.lanes.push(Arc::new(lane));
        }
        Ok(values)
    }
}

fn members_of(
    service: &Folded,
    known: &mut KnownMembers,
    context: &Context<'_>,
) -> IfCached<Arc<Members>> {
    if let Some(members) = known.get(service) {
        return Ok(Arc::clone(members));
    }

    let name = ServiceName::from(service.as_str());
    let options = &context.surroundings.options.router;
    let members = Arc::new(Members::read(context.places, &name, options)?);

    known.insert(service.clone(), Arc::clone(&members));
    Ok(members)
}

impl Lane {
    fn select(&mut self, id: &Text, selector: &Selector, members: Arc<Members>) {
        self.selector = id.clone();
        self.service = selector.service.text().clone();
        self.servers = members.servers(selector);
        self.ejects = !selector.never_ejects && !self.pool.profile.is_tcp;
        self.may_stay = selector.only.is_some().then(|| members.that_may_stay(selector));
        self.members = members;
    }

    /// Returns the value of the name in the map.
    fn add_route(&mut self, name: &RouteName, pooled: &Pooled) -> String {
        let Pooled { row: StoredRoute { route, watch, .. }, serving } = pooled;
        let profile = &self.pool.profile;
        let is_sticky_by_map = route.options.is_sticky && profile.cookie.is_none();
        let handling = Handling {
            stripped_segments: destination::stripped_segments(route),
            timeout: route.options.timeout,
            cookie: is_sticky_by_map.then(|| destination::cookie_name(route)),
            serving: Serving { page: None, ..serving.clone() },
        };

        if is_sticky_by_map {
            self.cookie_scope = Some(self.selector.to_string());
        }
        self.keeps_name |= profile.port == 0 && handling.stripped_segments == 0;

        let counted_for = match (&route.alias_of, route.name.path()) {
            (Some(main), Some(path)) => RouteName::Host(main.clone(), path.clone()),
            _ => route.name.clone(),
        };
        let source = Source {
            id: destination::route_id(&counted_for),
            route: counted_for,
            watch: watch.as_ref().map(|watch| watch.id),
            is_watched: watch.as_ref().is_some_and(|watch| watch.verdict.is_none()),
        };
        let value = handling.value(&self.name, &self.selector, &source.id);
        self.sources.push(source);
        self.entries.push((lookup_key(name), value.clone()));
        value
    }
}
