//! Publishes the hosts and ports that only some tasks of an app declare (decision 0040).
//!
//! Each further set of labels becomes an app of its own, with the id `web.labels-HASH`. So it is refused, remembered and
//! kept without tasks like any other app, and a mistake in it never touches what the other tasks declare. It gets only
//! the hosts and ports that no other variant of its app has.

use super::claims::{Claim, Holders};
use super::is_for_router;
use super::plan::{Plan, is_withheld};
use crate::Options;
use crate::app::{App, Definition, Kind};
use crate::route::LabelRoute;
use catalog::InstanceKey;
use model::Text;
use sha1::{Digest, Sha1};
use std::collections::HashSet;
use std::sync::Arc;

/// An app whose tasks disagree, as one app for each set of labels that is meant for this router.
pub fn split(app: &App, options: &Options) -> Vec<App> {
    let mut whole = App { variants: Vec::new(), ..app.clone() };

    // Tasks serve the labels of other tasks too, which would be a way around a label that is not trusted.
    let withheld = withheld_instances(app, options);
    whole.tasks.retain(|task| !withheld.contains(&task.instance));

    // The sets that are not trusted come last, and are only reported.
    let mut definitions = Vec::from_iter(definitions(app));
    definitions.sort_by_cached_key(|definition| is_withheld(app, definition, options));

    let mut published = definitions.into_iter().filter_map(|definition| {
        let app = App { definition: Arc::clone(definition), ..whole.clone() };
        is_for_router(&app, options).then_some(app)
    });

    // All tasks serve the first set, so that a rollout can stop the old tasks before HAProxy has the new labels.
    let Some(first) = published.next() else { return vec![whole] };

    // The further sets share their tasks: a host that two of them declare must survive the loss of either.
    let mut tasks = whole.tasks.clone();
    tasks.retain(|task| app.definition_of(&task.instance) != &first.definition);

    let further = published.map(|variant| App {
        id: id(&app.id, &variant.definition),
        variant_of: Some(app.id.clone()),
        is_defined: false,
        tasks: tasks.clone(),
        ..variant
    });
    let mut apps: Vec<App> = further.collect();
    apps.push(first);
    apps
}

/// The rows of the tasks that get no traffic, because a label is not trusted.
pub fn withheld_instances<'a>(app: &'a App, options: &Options) -> HashSet<&'a InstanceKey> {
    let withheld = Vec::from_iter(definitions(app).filter(|it| is_withheld(app, it, options)));
    if withheld.is_empty() {
        return HashSet::new();
    }

    // In Marathon, the present labels are meant for the older tasks too.
    let is_whole_app = app.definition.kind == Kind::App && withheld.contains(&&app.definition);

    let instances = app.tasks.iter().map(|task| &task.instance);
    instances.filter(|it| is_whole_app || withheld.contains(&app.definition_of(it))).collect()
}

fn definitions(app: &App) -> impl Iterator<Item = &Arc<Definition>> {
    [&app.definition].into_iter().chain(app.variants.iter().map(|variant| &variant.definition))
}

/// The id of a variant, which is the same on every load balancer and after a restart.
pub fn id(app: &Text, definition: &Definition) -> Text {
    let mut hash = Sha1::new();
    for (name, value) in &definition.labels {
        hash.update(format!("{name}={value}\0"));
    }
    hash.update(format!("{:?}", definition.service_ports));

    format!("{app}.labels-{}", hex::encode(&hash.finalize()[..4])).into()
}

/// Removes from a plan what another variant of its app has. Returns whether the plan has changed.
pub fn yield_to_siblings(plan: &mut Plan<'_>, holders: &Holders, options: &Options) -> bool {
    let app = plan.app;
    if !holders.has_variants(app.name()) {
        return false;
    }

    for route in plan.ports.iter_mut().map(|port| &mut port.route) {
        if holders.sibling_has(app, &Claim::Port(route.port, route.claimed_address().to_owned())) {
            route.close_port();
        }

        let hosts = std::mem::take(&mut route.hosts);
        route.hosts =
            hosts.into_iter().filter(|host| !is_taken(host, route, app, holders)).collect();
    }

    drop_unreachable(plan, options);
    true
}

/// Removes the routes of a variant that have neither a port nor a host. Only the app itself is reached by its id.
pub fn drop_unreachable(plan: &mut Plan<'_>, options: &Options) {
    if plan.app.variant_of.is_none() {
        return;
    }

    let has_host = |route: &LabelRoute| options.bind_http_https && !route.hosts.is_empty();
    plan.ports.retain(|port| port.route.port > 0 || has_host(&port.route));
}

/// Whether a sibling gets the requests for an entry of the route's hosts. A path must not take a part of a host either.
fn is_taken(entry: &str, route: &LabelRoute, app: &App, holders: &Holders) -> bool {
    let is_whole_host_taken =
        |host| app.variant_of.is_some() && holders.sibling_has(app, &Claim::host(host, None));

    entry.split(' ').any(|host| {
        holders.sibling_has(app, &Claim::host(host, route.path.as_deref()))
            || is_whole_host_taken(host)
    })
}
