//! Keeps the routes of an app that has lost its last task, so that neither the loss nor the return needs a reload
//! (decision 0097).
//!
//! A vacant route has no rights: it is added after all ports and hosts are given, and only where it is in nobody's way.
//! The running HAProxy refuses connections to its port, and passes its hosts on as if it did not exist.

use super::claims::{Holders, claims_of};
use super::plan::{Plan, plan};
use super::{Memory, Routed, servers, variants};
use crate::Options;
use crate::app::{App, Condition};
use crate::route::LabelRoute;
use model::Text;
use sinks::ports::Owners;
use std::collections::BTreeSet;

/// The most apps with vacant routes. The routes of any further app are removed by a reload.
const MAX_VACANT: usize = 1_000;

/// Adds the routes that HAProxy has loaded, and that only lack tasks now. `apps` is sorted by id.
pub fn add(
    routed: &mut Routed,
    apps: &[&App],
    options: &Options,
    memory: &Memory,
    owners: &Owners,
) {
    let lacking = memory.loaded().filter(|(id, loaded)| !missing(routed, id, loaded).is_empty());
    let lacking: Vec<_> = lacking.take(MAX_VACANT).collect();
    if lacking.is_empty() {
        return;
    }

    let mut holders = Holders::new(options, owners, routed.used.len());
    for app in apps.iter().filter(|app| app.variant_of.is_some()) {
        holders.add_variant(app);
    }
    for used in &routed.used {
        used.claims.iter().for_each(|claim| holders.give(&used.app, claim));
    }

    let mut vacant = Vec::new();
    for (id, loaded) in lacking {
        let listed = apps.binary_search_by(|app| app.id.cmp(id)).ok().map(|at| apps[at]);
        let absent = if listed.is_none() { memory.as_absent(id) } else { None };
        let Some(app) = listed.or(absent.as_ref()) else { continue };

        // Another variant may be about to take over its hosts, which its running backend must serve until the reload.
        if absent.as_ref().is_some_and(|app| has_other_variant(app, apps)) {
            continue;
        }

        holders.add_variant(app);
        let Some(mut plan) = loaded_plan(app, routed, options, memory) else { continue };
        variants::yield_to_siblings(&mut plan, &holders, options);

        let missing = missing(routed, id, loaded);
        plan.ports.retain(|port| missing.contains(&port.route.index));
        vacant.extend(vacate(plan, &mut holders, options));
    }

    routed.vacant = vacant.iter().map(|route| route.app.clone()).collect();
    routed.routes.extend(vacant);
    routed.routes.sort_by_cached_key(|route| (route.app.clone(), route.port, route.index));
}

fn has_other_variant(app: &App, apps: &[&App]) -> bool {
    app.variant_of.is_some() && apps.iter().any(|other| other.variant_of == app.variant_of)
}

/// The indexes of those loaded ports of an app that have no route.
fn missing(routed: &Routed, app: &Text, loaded: &BTreeSet<usize>) -> Vec<usize> {
    let routes = routed.routes_of(app);
    let has_route = |index: usize| routes.iter().any(|route| route.index == index);

    loaded.iter().copied().filter(|index| !has_route(*index)).collect()
}

/// The plan with which HAProxy runs an app. A newer definition has to wait until it has a task.
fn loaded_plan<'a>(
    app: &'a App,
    routed: &Routed,
    options: &Options,
    memory: &Memory,
) -> Option<Plan<'a>> {
    let definition = match routed.used_by(&app.id) {
        Some(used) if used.is_shown => &used.definition,
        _ => memory.good(&app.id)?,
    };

    let mut plan = plan(app, definition, options, memory.assigned(&app.id)).ok()?;
    plan.finish();
    Some(plan)
}

/// The routes of a plan as vacant ones; none if another app needs something of it.
fn vacate(mut plan: Plan<'_>, holders: &mut Holders, options: &Options) -> Vec<LabelRoute> {
    for route in plan.ports.iter_mut().map(|port| &mut port.route) {
        route.servers = servers::servers(plan.app, &plan.definition, route, options);
        route.is_vacant = true;

        // A port that this machine cannot give to the app was not open while the app had tasks, either.
        if holders.unavailable(route).is_some() {
            route.close_port();
        }
    }

    // A port that has tasks and no route is no longer meant for this router.
    plan.ports.retain(|port| !servers::is_served(&port.route.servers));

    let claims = claims_of(&plan, options);
    if holders.conflict(&plan.app.id, &claims).is_some() {
        return Vec::new();
    }
    claims.iter().for_each(|(claim, _)| holders.give(&plan.app.id, claim));

    let mut routes: Vec<LabelRoute> = plan.ports.into_iter().map(|port| port.route).collect();
    for server in routes.iter_mut().flat_map(|route| &mut route.servers) {
        // A task that is being killed only finishes its connections, as it would after a reload.
        server.condition = Condition::Withdrawn;
    }
    routes
}
