//! The published ports of apps, and who gets what several apps want.
//!
//! No app gets a port that [`Owners`] gives to the agent, a local instance or another service's reservation.
//!
//! The servers decide who holds a host or a port, and `names` has their decisions. What they cannot know, such as the
//! containers of a pod, other datacenters and the names of backends, stays with the app that HAProxy serves with it. The rest
//! goes first to apps that were published before, then to those that are not suspended, then to the older definition.
//!
//! An app that does not get everything is published with its last good definition, or not at all if it has none. The
//! same happens if its labels are wrong, or if HAProxy refuses them. An app with a label that is not trusted is
//! withheld instead, whatever it had before.
//!
//! `variants` adds what only some tasks of an app declare, and `vacancies` keeps the routes that have lost their tasks.
//!
//! The routes of the catalog outrank all labels, which `ranks` enforces.

mod assigned;
pub mod checks;
mod claims;
mod memory;
mod names;
mod plan;
mod ranks;
mod servers;
mod shadows;
mod vacancies;
pub mod variants;

pub use claims::Holders;
pub use memory::Memory;
pub use names::Names;
pub use servers::{is_served, server_name};

use super::app::{App, Definition};
use super::route::LabelRoute;
use crate::Options;
use crate::diagnostic::EdgeDiagnostic;
use crate::labels;
use assigned::assign;
use claims::{Claim, claims_of};
use model::{Owner, Text};
use plan::{Plan, Rejection, is_withheld, may_choose_ports, plan};
use rutter_core::Finding;
use sinks::ports::Owners;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The most labels without effect that are reported, because each message suggests a similar name.
const MAX_IGNORED: usize = 100;

/// The most labels that the report of a withheld app names.
const MAX_UNTRUSTED: usize = 10;

/// How often the distribution is repeated for apps that cannot move. If one would still be left out, no app gets what
/// another has.
const MAX_ROUNDS: usize = 16;

/// The routes of a configuration.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Routed {
    /// By app, then port.
    pub routes: Vec<LabelRoute>,
    /// What is wrong with apps: they are left out, or an earlier definition is used.
    pub diagnostics: Vec<EdgeDiagnostic>,
    /// The apps that are published, by id.
    used: Vec<Used>,
    /// The apps that are not published because something is wrong with them.
    pub left_out: BTreeSet<Text>,
    /// The ids that stand for variants of apps.
    pub variants: BTreeSet<Text>,
    /// The apps with a vacant route.
    pub vacant: BTreeSet<Text>,
    /// Whether an app lacks something that it claims.
    has_conflicts: bool,
}

/// A definition with which an app is published.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Used {
    app: Text,
    variant_of: Option<Text>,
    source: Option<Owner>,
    is_defined: bool,
    definition: Arc<Definition>,
    claims: BTreeSet<Claim>,
    /// The ports that were chosen for it, by the index of its port.
    assigned: BTreeMap<usize, u16>,
    /// Whether it has routes; not without tasks.
    is_shown: bool,
    /// Whether a port has no route, because no task has it.
    lacks_routes: bool,
}

/// Determines the routes of apps on a machine whose ports are all free.
pub fn routes(apps: &[App], options: &Options, memory: &Memory) -> Routed {
    routes_on_machine(apps, options, memory, &Owners::default(), &Names::default())
}

/// Determines the routes of apps. The same arguments always give the same routes.
pub fn routes_on_machine(
    apps: &[App],
    options: &Options,
    memory: &Memory,
    owners: &Owners,
    names: &Names,
) -> Routed {
    let mut absent = if options.keep_empty { memory.absent(apps) } else { Vec::new() };
    // Nobody could correct the labels of an app that is gone.
    absent.retain(|app| !is_withheld(app, &app.definition, options));

    let disagreeing = apps.iter().filter(|app| !app.variants.is_empty());
    let split: Vec<App> = disagreeing.flat_map(|app| variants::split(app, options)).collect();

    let all = apps.iter().filter(|app| app.variants.is_empty()).chain(&split).chain(&absent);
    let mut listed: Vec<&App> = all.filter(|app| !is_router(app.name(), options)).collect();
    listed.sort_by(|one, other| one.id.cmp(&other.id));

    let router = Router { options, memory, owners, names, routed: Routed::default() };
    let mut routed = settle(&listed, &router);
    routed.variants =
        split.iter().filter(|app| app.variant_of.is_some()).map(|app| app.id.clone()).collect();

    routed.diagnostics.extend(shadows::diagnostics(&routed.routes, options));
    if options.keeps_vacant_routes() {
        vacancies::add(&mut routed, &listed, options, memory, owners);
    }

    for route in routed.routes.iter_mut().filter(|route| route.is_vacant) {
        let app = route.app_name().clone();
        names.remove_hosts(route, owners.service_of(&app));
    }

    routed.yield_to_routes(&names.routed, owners);
    routed
}

/// What the apps that HAProxy serves have there.
type Served = BTreeMap<Text, BTreeSet<Claim>>;

/// Distributes ports and hosts until no app loses what it had without getting what it wants.
fn settle(apps: &[&App], router: &Router<'_>) -> Routed {
    let mut served = Served::from_iter(apps.iter().filter_map(|app| router.served_claims(app)));
    let mut staying = BTreeSet::new();

    for round in 1.. {
        let routed = router.clone().distribute(apps, &served, &staying);

        // An app that cannot move may have lost what its last good definition needs, so it now keeps all that it has.
        let known = staying.len();
        staying.extend(routed.left_out.iter().filter(|app| served.contains_key(*app)).cloned());
        if staying.len() > known {
            if round >= MAX_ROUNDS {
                staying.extend(served.keys().cloned());
            }
            continue;
        }

        // What such an app does not use after all is free for others.
        let claims = |app: &Text| routed.used_by(app).map(|used| &used.claims);
        if round >= MAX_ROUNDS || staying.iter().all(|app| claims(app) == served.get(app)) {
            return routed;
        }
        served = served
            .into_keys()
            .filter_map(|app| Some((app.clone(), claims(&app)?.clone())))
            .collect();
    }
    unreachable!("the rounds end when all apps stay")
}

impl Routed {
    /// The route to a backend without its servers, which change without a reload.
    pub fn route_to(&self, backend: &str) -> Option<LabelRoute> {
        let route = self.routes.iter().find(|route| route.backend == backend)?;

        Some(LabelRoute { servers: Vec::new(), is_vacant: false, ..route.clone() })
    }

    /// The routes of an app, of which only the tasks have changed since, with the new servers. `None` if this can change
    /// more than servers.
    pub fn with_tasks(
        &self,
        before: &App,
        now: &App,
        options: &Options,
        memory: &Memory,
    ) -> Option<Vec<LabelRoute>> {
        if self.vacant.contains(&now.id) || !now.variants.is_empty() {
            return None;
        }

        let has_same_rank = before.since == now.since;
        let Some(used) = self.used_by(&now.id) else {
            let is_unaffected = has_same_rank || !self.left_out.contains(&now.id);
            return is_unaffected.then(Vec::new);
        };
        // An app that has all that its newest definition claims keeps it, no matter how old it is.
        let has_all =
            used.definition == now.definition && memory.served(&now.id) == Some(&used.definition);
        let keeps_rank = has_same_rank || has_all;
        let mut definitions = [&now.definition, &used.definition].into_iter();
        let may_choose = definitions.any(|definition| may_choose_ports(definition, options));
        if !keeps_rank || may_choose || used.lacks_routes {
            return None;
        }
        let routes = self.routes_of(&now.id).iter();
        let with_servers = |route: &LabelRoute| {
            let servers = servers::servers(now, &used.definition, route, options);
            let route = LabelRoute { servers, ..route.clone() };
            (options.keep_empty || is_served(&route.servers)).then_some(route)
        };
        routes.map(with_servers).collect()
    }

    /// Whether these new owners of ports may change the routes. Most changes concern ports that no app wants.
    pub fn depends_on(&self, owners: &Owners) -> bool {
        let loses_a_port = |used: &Used| {
            let name = used.variant_of.as_ref().unwrap_or(&used.app);
            used.claims.iter().any(|claim| claim.denial(name, owners).is_some())
        };
        let gives_way = |route: &LabelRoute| {
            let port = Claim::Port(route.port, route.claimed_address().to_owned());
            route.is_vacant && port.denial(route.app_name(), owners).is_some()
        };

        self.has_conflicts
            || self.used.iter().any(loses_a_port)
            || self.routes.iter().any(gives_way)
    }

    /// The routes of an app.
    pub fn routes_of(&self, app: &str) -> &[LabelRoute] {
        let first = self.routes.partition_point(|route| route.app.as_str() < app);
        let end = self.routes.partition_point(|route| route.app.as_str() <= app);

        &self.routes[first..end]
    }

    /// What an app is published with.
    fn used_by(&self, app: &str) -> Option<&Used> {
        let at = self.used.binary_search_by(|used| used.app.as_str().cmp(app)).ok()?;
        Some(&self.used[at])
    }
}

/// Whether an app asks this router to publish it, whether or not its labels can be used.
pub fn is_for_router(app: &App, options: &Options) -> bool {
    let plan = plan(app, &app.definition, options, &BTreeMap::new());

    !is_router(app.name(), options) && !plan.is_ok_and(|plan| plan.is_empty())
}

/// Whether an app is this router itself, run by Marathon.
fn is_router(id: &str, options: &Options) -> bool {
    let own = options.own_app.as_deref().filter(|own| !own.is_empty());
    own.is_some_and(|own| id.strip_prefix('/') == Some(own))
}

#[derive(Clone)]
struct Router<'a> {
    options: &'a Options,
    memory: &'a Memory,
    owners: &'a Owners,
    names: &'a Names,
    /// The result so far.
    routed: Routed,
}

/// Why an app is not published with a definition.
enum Unusable {
    /// Its labels are wrong, or HAProxy refuses them.
    Faulty(Finding),
    /// See [`Rejection::Untrusted`].
    Untrusted(Vec<Text>),
}

impl From<Rejection> for Unusable {
    fn from(rejection: Rejection) -> Unusable {
        match rejection {
            Rejection::Mistakes(errors) => {
                Unusable::Faulty(Finding::bad_input("label cannot be used", errors.join("; ")))
            }
            Rejection::Untrusted(labels) => Unusable::Untrusted(labels),
        }
    }
}

/// A plan that gets what it claims.
type Given<'a> = (Plan<'a>, Vec<(Claim, usize)>);

impl Router<'_> {
    /// The newest definition of an app that can be used; `None` if there is none or if this router does not publish it.
    fn plan<'a>(&mut self, app: &'a App) -> Option<Plan<'a>> {
        match self.try_plan(app, &app.definition) {
            Ok(plan) => Some(plan).filter(|plan| !plan.is_empty()),
            Err(Unusable::Untrusted(labels)) => {
                self.withhold(app, &labels);
                None
            }
            Err(Unusable::Faulty(why)) => {
                let plan = self.last_good(app);
                self.diagnose(app, why, plan.is_some());
                plan
            }
        }
    }

    fn try_plan<'a>(
        &self,
        app: &'a App,
        definition: &Arc<Definition>,
    ) -> Result<Plan<'a>, Unusable> {
        let assigned = self.memory.assigned(&app.id);
        let mut plan = plan(app, definition, self.options, assigned)?;
        if let Some(reason) = self.memory.refusal(&app.id, definition)
            && !plan.ports.is_empty()
        {
            let detail = reason.replace(char::is_control, " ");
            return Err(Unusable::Faulty(Finding::bad_input("app is refused", detail)));
        }
        plan.finish();

        let service = self.owners.service_of(app.name());
        for port in &mut plan.ports {
            if let Some(conflict) = self.names.conflict(&port.route, service) {
                return Err(Unusable::Faulty(conflict));
            }
            plan.refused_hosts.extend(self.names.remove_hosts(&mut port.route, service));
        }
        Ok(plan)
    }

    /// The last good definition of an app, if that is not its newest one.
    fn last_good<'a>(&self, app: &'a App) -> Option<Plan<'a>> {
        // Another Marathon's app may have had this id.
        let remembered = self.memory.source_of(&app.id).zip(app.source.as_ref());
        if remembered.is_some_and(|(remembered, source)| remembered != source.as_str()) {
            return None;
        }

        let good = self.memory.good(&app.id).filter(|good| **good != app.definition)?;
        let plan = self.try_plan(app, good).ok()?;

        // The app no longer asks for these names, so the servers may have given them to another.
        let is_given_away = plan.ports.iter().any(|port| self.names.is_given_away(&port.route));
        (!plan.ports.is_empty() && !is_given_away).then_some(plan)
    }

    /// What an app has in the running HAProxy; `None` if it is not there.
    fn served_claims(&self, app: &App) -> Option<(Text, BTreeSet<Claim>)> {
        let plan = match self.memory.served(&app.id)? {
            same if *same == app.definition => self.try_plan(app, same).ok()?,
            _ => self.last_good(app)?,
        };

        let claims = claims_of(&plan, self.options).into_iter().map(|(claim, _)| claim);
        Some((app.id.clone(), claims.collect()))
    }

    /// Reports why the newest definition of an app is not used.
    fn diagnose(&mut self, app: &App, why: Finding, is_published: bool) {
        let result = match (is_published, &app.variant_of) {
            (true, _) => "until this is fixed, its last good definition is used",
            (false, None) => "until this is fixed, it is not published",
            (false, Some(_)) => "until this is fixed, only the labels of its other tasks are used",
        };
        let message = format_args!("{}; {result}", why.detail);
        self.report(app, why.cause, message);
        if !is_published {
            self.routed.left_out.insert(app.id.clone());
        }
    }

    /// Reports an app whose labels with these names are not trusted.
    fn withhold(&mut self, app: &App, untrusted: &[Text]) {
        let names =
            Vec::from_iter(untrusted.iter().take(MAX_UNTRUSTED).map(|name| labels::escaped(name)));
        let subject =
            if app.variant_of.is_some() { "some of its instances are" } else { "the app is" };

        // `rutter status` cuts a long message, so the remedy comes before the explanation.
        let message = format_args!(
            "{subject} withheld; remove the label {}, or add {:?} to the sink's `trusted_services`. The label has HAProxy's \
             syntax or the path of a file, and a load balancer that trusts a service gets no private keys",
            names.join(", "),
            app.name().as_str(),
        );

        self.report(app, "label is not trusted", message);
        self.routed.left_out.insert(app.id.clone());
    }

    fn report(&mut self, app: &App, cause: &'static str, message: impl std::fmt::Display) {
        let service = self.owners.service_of(app.name());

        self.routed
            .diagnostics
            .push(EdgeDiagnostic::of_app(app.name(), cause, message).about_service(service));
    }

    /// Closes the ports that no app can have on this machine. The app keeps its other ports and its hosts, because its
    /// definition may be right for all other routers.
    ///
    /// What another variant of the app has is dropped too, and is no mistake.
    fn close_unavailable(&mut self, (plan, claims): &mut Given<'_>, holders: &Holders) {
        if variants::yield_to_siblings(plan, holders, self.options) {
            *claims = claims_of(plan, self.options);
        }

        let mut has_closed = false;

        for route in plan.ports.iter_mut().map(|port| &mut port.route) {
            if let Some(Finding { cause, detail, .. }) = holders.unavailable(route) {
                self.report(plan.app, cause, detail);
                route.close_port();
                route.is_port_denied = true;
                has_closed = true;
            }
        }

        if has_closed {
            self.routed.has_conflicts = true;
            variants::drop_unreachable(plan, self.options);
            *claims = claims_of(plan, self.options);
        }
    }

    /// Publishes the apps that get all that they claim. Those in `staying` also keep what only their last good definition
    /// claims.
    fn distribute(mut self, apps: &[&App], served: &Served, staying: &BTreeSet<Text>) -> Routed {
        let plans = Vec::from_iter(apps.iter().filter_map(|app| self.plan(app)));
        let mut holders = Holders::new(self.options, self.owners, plans.len());
        plans.iter().for_each(|plan| holders.add_variant(plan.app));

        let mut pairs: Vec<Given<'_>> = Vec::with_capacity(plans.len());
        for plan in plans {
            let claims = claims_of(&plan, self.options);
            let app = &plan.app.id;

            // The name of a backend changes when its port is chosen.
            let is_provisional = |claim: &Claim| {
                let mut unchosen = plan.ports.iter().filter(|port| port.needs_port());
                unchosen.any(|port| *claim == Claim::Name(port.route.backend.clone()))
            };
            for claim in served.get(app).into_iter().flatten() {
                let is_wanted = claims.iter().any(|(own, _)| own == claim);
                if staying.contains(app) || (is_wanted && !is_provisional(claim)) {
                    holders.give(app, claim);
                }
            }
            pairs.push((plan, claims));
        }

        pairs.sort_by_cached_key(|(plan, _)| {
            let app = &plan.app;
            let is_new = self.memory.good(&app.id).is_none();
            // A variant gets what is left. Ports are chosen after the others, so that they are not those of other apps.
            (
                app.variant_of.is_some(),
                plan.needs_port(),
                is_new,
                app.is_suspended,
                app.distance,
                plan.definition.version.clone(),
                app.since,
                app.id.clone(),
            )
        });

        let given = pairs.into_iter().filter_map(|(plan, it)| self.give(plan, it, &mut holders));
        let mut given = Vec::from_iter(given);
        given.sort_unstable_by(|(one, _), (other, _)| one.app.id.cmp(&other.app.id));
        self.finish(given)
    }

    /// Gives an app what its plan claims. After a conflict it gets its last good plan instead, or nothing.
    fn give<'a>(
        &mut self,
        plan: Plan<'a>,
        claims: Vec<(Claim, usize)>,
        holders: &mut Holders,
    ) -> Option<Given<'a>> {
        let app = plan.app;
        let mut given =
            if plan.needs_port() { self.with_ports(plan, holders) } else { (plan, claims) };
        self.close_unavailable(&mut given, holders);

        if let Some((claim, mut conflict)) = holders.conflict(&app.id, &given.1) {
            self.routed.has_conflicts = true;
            if matches!(claim, Claim::Port(..)) {
                conflict.detail.extend(claims::label_with_bind(&given.0));
            }

            let mut good = self.last_good(app).map(|plan| self.with_ports(plan, holders));
            if let Some(good) = &mut good {
                self.close_unavailable(good, holders);
            }

            let good = good.filter(|(_, claims)| holders.conflict(&app.id, claims).is_none());
            self.diagnose(app, conflict, good.is_some());
            given = good?;
        }
        self.routed.diagnostics.extend(holders.shared(&app.id, &given.1));
        given.1.iter().for_each(|(claim, _)| holders.give(&app.id, claim));
        Some(given)
    }

    /// Chooses the ports that the app lacks.
    fn with_ports<'a>(&self, mut plan: Plan<'a>, holders: &Holders) -> Given<'a> {
        if plan.needs_port() {
            assign(&mut plan, holders, self.options);
        }
        let claims = claims_of(&plan, self.options);
        (plan, claims)
    }

    /// The routes with their servers.
    fn finish(mut self, given: Vec<Given<'_>>) -> Routed {
        for (plan, _) in &given {
            for refusal in &plan.refused_hosts {
                self.report(plan.app, refusal.cause, &refusal.detail);
            }
        }

        let Router { options, mut routed, .. } = self;
        let mut ignored = 0;
        for (plan, claims) in given {
            for label in &plan.ignored {
                ignored += 1;
                if ignored <= MAX_IGNORED {
                    routed.diagnostics.push(EdgeDiagnostic::of_app(
                        plan.app.name(),
                        label.cause(),
                        label,
                    ));
                }
            }
            let chosen = plan.ports.iter().filter(|port| port.is_assigned && port.route.port > 0);
            let assigned = chosen.map(|port| (port.route.index, port.route.port)).collect();
            let before = routed.routes.len();
            let app = plan.app;
            let planned = plan.ports.len();
            routed.routes.extend(plan.ports.into_iter().filter_map(|port| {
                let servers = servers::servers(app, &plan.definition, &port.route, options);
                let route = LabelRoute { servers, ..port.route };
                (options.keep_empty || is_served(&route.servers)).then_some(route)
            }));
            routed.routes[before..].sort_by_key(|route| (route.port, route.index));
            routed.used.push(Used {
                app: app.id.clone(),
                variant_of: app.variant_of.clone(),
                source: app.source.clone(),
                is_defined: app.is_defined,
                definition: plan.definition,
                claims: claims.into_iter().map(|(claim, _)| claim).collect(),
                assigned,
                is_shown: routed.routes.len() > before,
                lacks_routes: routed.routes.len() < before + planned,
            });
        }
        // The variants of an app have most of their labels in common.
        routed.diagnostics.sort();
        routed.diagnostics.dedup();
        routed
    }
}

#[cfg(test)]
mod tests;
