//! Follows the routes from one view to the next, and reads again only the sites that have changed. Pure.

use super::lanes::Lanes;
use super::members::lacks_service_port;
use super::pool::{Pool, Profile, RESERVE};
use super::pool_routes::{KnownMembers, PoolRoutes, Pooled};
use super::table::{Summary, Table};
use super::{Guard, HostLookups, Lane, Placed, Placement, Stored};
use crate::configuration::Entries;
use crate::plan::{NOWHERE, lookup_key};
use crate::settings::Options;
use crate::sink::datacenters::{self, Place};
use crate::sink::relevance;
use crate::sites::Passwords;
use catalog::names::{Entry, Target};
use catalog::routes::StoredRoute;
use catalog::{IfCached, View};
use marathon_lb::apps::{Apps, MAX_UNREACHABLE};
use marathon_lb::routes::Holders;
use marathon_lb::{EdgeDiagnostic, has_group};
use model::route::{Host, RouteName};
use model::site::Fingerprint;
use model::{Folded, Tenant, Text};
use rutter_core::Finding;
use sinks::ports::Owners;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

/// What a reading of the routes depends on.
pub struct Context<'a> {
    /// The rows of the own datacenter, whose routes count.
    pub view: &'a Arc<View>,
    /// The datacenters whose instances count.
    pub places: &'a [Place],
    pub surroundings: &'a Surroundings,
    /// What the lanes are used for.
    pub lanes: &'a Lanes,
    pub now: Instant,
}

/// What all routes depend on, apart from the catalog.
#[derive(Clone)]
pub struct Surroundings {
    pub options: Arc<Options>,
    pub owners: Arc<Owners>,
    pub passwords: Arc<Passwords>,
    /// The groups of this agent's other HAProxy sinks.
    pub sibling_groups: Vec<String>,
}

/// The routes of the last view. A new one reads all routes.
#[derive(Default)]
pub struct Reader {
    /// `None` if nothing below may be reused.
    last: Option<Reading>,
    table: Table,
    routes: BTreeMap<RouteName, Known>,
    pools: BTreeMap<Profile, PoolRoutes>,
    /// The entries of the routes that have a lane.
    entries: Entries,
    /// `None` if they must be read again.
    apps: Option<Apps>,
}

struct Reading {
    view: Arc<View>,
    surroundings: Surroundings,
}

/// A name that leads to a route.
struct Known {
    placed: Arc<Placed>,
    /// `None` if it gets no lane.
    position: Option<Box<PoolPosition>>,
    refusal: Option<Box<Refusal>>,
}

/// Where a route is in the pools.
struct PoolPosition {
    profile: Profile,
    selector: Text,
}

/// That a route is not served, because its port is taken or its protection cannot be enforced.
struct Refusal {
    diagnostic: EdgeDiagnostic,
    missing_password: Option<Fingerprint>,
}

impl Surroundings {
    /// Whether they are the same for the routes of hosts, which do not depend on the owners of ports.
    fn is_same_for_hosts(&self, other: &Surroundings) -> bool {
        Arc::ptr_eq(&self.options, &other.options)
            && Arc::ptr_eq(&self.passwords, &other.passwords)
            && self.sibling_groups == other.sibling_groups
    }
}

impl Reader {
    /// The routes of a view. The result does not depend on the views that were read before.
    pub fn read(&mut self, context: &Context<'_>) -> IfCached<Stored> {
        let Context { view, surroundings, .. } = *context;

        // An error below leaves half a reading, which must not be reused.
        let roots = match self.last.take().and_then(|last| self.follow(&last, context)) {
            Some(roots) => roots,
            None => {
                *self = Reader::default();
                view.named_roots(Tenant::DEFAULT)?
            }
        };

        let holders = Holders::new(&surroundings.options.router, &surroundings.owners, 0);
        for root in &roots {
            self.forget(root);
            for entry in self.table.read(view, root)? {
                self.add(entry, &holders, context)?;
            }
        }

        let stored = self.assemble(context)?;
        if context.has_only_own_instances() {
            let surroundings = surroundings.clone();
            self.last = Some(Reading { view: Arc::clone(view), surroundings });
        }
        Ok(stored)
    }

    /// The apps with labels, after [`Reader::read`] with the same context.
    pub fn apps(&mut self, context: &Context<'_>) -> IfCached<Apps> {
        if let Some(apps) = &self.apps {
            return Ok(apps.clone());
        }

        let apps = datacenters::apps(context.places, &context.surroundings.options.router)?;
        Ok(self.apps.insert(apps).clone())
    }

    /// Forgets the apps if they can have changed. Returns the hosts and ports that must be read again; `None` if all must.
    fn follow(&mut self, last: &Reading, context: &Context<'_>) -> Option<BTreeSet<RouteName>> {
        if !context.has_only_own_instances()
            || !last.surroundings.is_same_for_hosts(context.surroundings)
        {
            return None;
        }

        let changed = context.view.changed_sites(Tenant::DEFAULT, &last.view)?;
        if !relevance::has_same_apps(&last.view, context.view, &changed) {
            self.apps = None;
        }

        let mut roots = changed.roots;
        if last.surroundings.owners != context.surroundings.owners {
            roots.extend(self.routes.keys().filter(|name| name.port().is_some()).cloned());
        }
        Some(roots)
    }

    /// Notes that `now` has the same sites and apps as `before`. An old view would keep all rows of its time in memory.
    pub fn skip(&mut self, before: &Arc<View>, now: &Arc<View>) {
        if let Some(last) = &mut self.last
            && Arc::ptr_eq(&last.view, before)
        {
            last.view = Arc::clone(now);
        }
    }

    /// Removes the names of a host or port.
    fn forget(&mut self, root: &RouteName) {
        let following = self.routes.range(root..).map(|(name, _)| name);
        let names = Vec::from_iter(following.take_while(|name| name.root() == *root).cloned());

        for name in names {
            let Some(position) = self.routes.remove(&name).and_then(|known| known.position) else {
                continue;
            };
            let of_pool =
                self.pools.get_mut(&position.profile).expect("a pool outlives its routes");

            self.entries.remove(&lookup_key(&name));
            of_pool.remove(&name, &position.selector);
            if of_pool.is_empty() {
                self.pools.remove(&position.profile);
            }
        }
    }

    /// Adds an entry if it leads to a route.
    fn add(&mut self, entry: Entry, holders: &Holders<'_>, context: &Context<'_>) -> IfCached<()> {
        let Entry { name, target: Target::Route(row), exposure, protection, serving } = entry
        else {
            return Ok(());
        };
        let Surroundings { options, passwords, .. } = context.surroundings;

        let mut placed = Placed {
            name: name.clone(),
            is_derived: name != row.route.name,
            modified: row.modified,
            service: row.route.service.fold(),
            // The routes of pools get their lanes when all have been added.
            placement: Placement::Elsewhere,
            is_https: exposure.is_https,
            group: exposure.group,
        };
        let mut position = None;
        let mut refusal = None;

        match (placement_without_lane(&row, holders, context)?, Guard::of(&protection, passwords)) {
            (Some(Placement::Refused(reason)), _) => {
                let diagnostic = closed_port(&name, &placed.service, &reason);
                refusal = Some(Box::new(Refusal { diagnostic, missing_password: None }));
                placed.placement = Placement::Refused(reason);
            }
            (Some(placement), _) => placed.placement = placement,
            (None, Err(reason)) => {
                refusal = Some(Box::new(Refusal {
                    diagnostic: unprotected(&name, &placed.service, &reason),
                    missing_password: protection.users.filter(|it| !passwords.contains_key(it)),
                }));
                placed.placement = Placement::Refused(reason);
            }
            (None, Ok(guard)) => {
                let profile = Profile::of(&row.route, guard, &serving, options);
                let of_pool = self.pools.entry(profile.clone()).or_insert_with(|| {
                    let group = row.route.options.group.as_ref();
                    PoolRoutes::new(Pool::new(profile.clone(), group, passwords, options))
                });

                let selector = of_pool.add(name.clone(), Pooled { row, serving });
                position = Some(Box::new(PoolPosition { profile, selector }));
            }
        }

        self.routes.insert(name, Known { placed: Arc::new(placed), position, refusal });
        Ok(())
    }

    /// Gives the routes their lanes, and collects the result.
    fn assemble(&mut self, context: &Context<'_>) -> IfCached<Stored> {
        let Surroundings { options, passwords, .. } = context.surroundings;
        let Summary { unserved, lookups, names } =
            self.table.summary(context.view, &options.router)?;
        let mut stored = Stored { names, ..Stored::default() };

        if options.router.bind_http_https && self.looks_up_hosts(&lookups, context.lanes) {
            let reserve =
                || PoolRoutes::new(Pool::new(Profile::default(), None, passwords, options));
            self.pools.entry(Profile::default()).or_insert_with(reserve);
            stored.hosts = Some(lookups);
        } else {
            self.pools.remove(&Profile::default());
        }

        self.build_lanes(&mut stored, context)?;
        self.routes.values().for_each(|known| stored.add_route(known));
        stored.report_unreachable();

        let own = stored
            .routes
            .iter()
            .filter(|it| !it.is_derived && it.placement != Placement::ServicePort);
        stored.names.set_routes(own.map(|placed| (&placed.name, &placed.service)));

        if stored.hosts.is_some() {
            stored.add_nowhere(&unserved);
        }
        Ok(stored)
    }

    /// Whether the file needs the rules for hosts, and the reserve. Both stay after the last route, or the next would reload.
    fn looks_up_hosts(&self, lookups: &HostLookups, lanes: &Lanes) -> bool {
        self.routes.keys().any(|name| name.host().is_some())
            || !lookups.paths.is_empty()
            || lanes.has_pool(RESERVE)
    }

    fn build_lanes(&mut self, stored: &mut Stored, context: &Context<'_>) -> IfCached<()> {
        let mut members = KnownMembers::new();

        for of_pool in self.pools.values_mut() {
            stored.lanes.copy_pool(&of_pool.pool.name, context.lanes);

            for (name, value) in of_pool.build(&mut stored.lanes, &mut members, context)? {
                let known = self.routes.get_mut(&name).expect("a pool has only known names");
                let frontend = of_pool.pool.frontend.clone();

                self.entries.insert(lookup_key(&name), value.clone());
                Arc::make_mut(&mut known.placed).placement = Placement::Lane { value, frontend };
            }
            stored.backends.extend_from_slice(&of_pool.lanes);
        }

        stored.entries = self.entries.clone();
        Ok(())
    }
}

impl Context<'_> {
    /// The changes of other datacenters are not in the view.
    fn has_only_own_instances(&self) -> bool {
        matches!(self.places, [(None, _)])
    }
}

impl Stored {
    fn add_route(&mut self, Known { placed, refusal, .. }: &Known) {
        if let Some(refusal) = refusal {
            self.missing_passwords.extend(refusal.missing_password);
            self.diagnostics.push(refusal.diagnostic.clone());
        }
        self.routes.push(Arc::clone(placed));
    }

    /// Reports each instance without an address once, although its service can have several lanes.
    fn report_unreachable(&mut self) {
        let affected = self.backends.iter().filter(|lane| !lane.members.unreachable.is_empty());
        let by_service = BTreeMap::from_iter(affected.map(|lane| (&lane.service, &lane.members)));
        let findings = by_service.into_values().flat_map(|members| &members.unreachable);

        self.diagnostics.extend(findings.cloned().map(EdgeDiagnostic::from));
        self.diagnostics.truncate(MAX_UNREACHABLE);
    }

    /// Adds the backend without servers. It gets every request for an owned host that no lane gets, so that the request
    /// reaches neither a wildcard, nor a label, nor a shorter path.
    fn add_nowhere(&mut self, unserved: &[Host]) {
        let hosts = self.routes.iter().filter(|placed| placed.name.host().is_some());
        let without_lane = hosts.filter(|it| !matches!(it.placement, Placement::Lane { .. }));

        let mut keys = Vec::from_iter(without_lane.map(|placed| lookup_key(&placed.name)));
        keys.extend(unserved.iter().map(|host| lookup_key(&host.clone().into())));

        let entries = Vec::from_iter(keys.into_iter().map(|key| (key, NOWHERE.to_owned())));
        self.entries.extend(entries.iter().cloned());
        self.backends.push(Arc::new(Lane {
            name: NOWHERE.to_owned(),
            pool: Arc::new(Pool::named(NOWHERE.to_owned())),
            entries,
            ..Lane::default()
        }));
    }
}

/// The finding about a route whose requests are refused, because its protection cannot be enforced.
fn unprotected(name: &RouteName, service: &Folded, reason: &str) -> EdgeDiagnostic {
    let detail = format!("this load balancer answers 503 for {name}, because {reason}");

    Finding::failure("a protection cannot be enforced", detail)
        .about_service(service.as_str())
        .into()
}

/// The finding about a route whose port this machine needs for something else.
fn closed_port(name: &RouteName, service: &Folded, reason: &str) -> EdgeDiagnostic {
    let detail = format!("this load balancer does not serve the route {name}, because {reason}");

    Finding::bad_input("port is not opened", detail).about_service(service.as_str()).into()
}

/// What happens to a route that gets no lane; `None` if it gets one.
fn placement_without_lane(
    StoredRoute { route, is_service_port, .. }: &StoredRoute,
    holders: &Holders<'_>,
    Context { view, surroundings, .. }: &Context<'_>,
) -> IfCached<Option<Placement>> {
    let options = &surroundings.options.router;
    let port = route.name.port().map(u16::from);

    if let Some(group) = &route.options.group
        && !options.is_in_group(group.as_str())
    {
        // A group publishes a port, and must not take it from this machine's own programs. But only the load balancers of
        // that group must serve it, so an obstacle is no failure here.
        let stays_open = port.is_some_and(|port| holders.obstacle(port).is_none())
            && !route.is_hidden()
            && !has_group(&surroundings.sibling_groups, group.as_str());
        return Ok((!stays_open).then_some(Placement::Elsewhere));
    }

    if port.is_none() && !options.bind_http_https {
        return Ok(Some(Placement::Elsewhere));
    }
    if route.is_hidden() {
        return Ok(Some(Placement::Hidden));
    }

    let Some(port) = port else { return Ok(None) };
    if *is_service_port && !lacks_service_port(view, &route.service, port)? {
        return Ok(Some(Placement::ServicePort));
    }
    Ok(holders.obstacle(port).map(Placement::Refused))
}

#[cfg(test)]
mod tests;
