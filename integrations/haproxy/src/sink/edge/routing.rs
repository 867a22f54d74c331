//! What the sink keeps for the routes of the catalog from one view to the next.

use super::Edge;
use crate::configuration::Entries;
use crate::process::Process;
use crate::routes::Reader;
use crate::routes::lanes::Lanes;
use crate::runtime::{Identity, Running};
use crate::settings::Options;
use crate::sink::build::Built;
use crate::sink::closing::Closing;
use crate::sink::effect::{Comparison, InEffect};
use crate::sink::old_workers::OldWorkers;
use algorithms::sync::lock;
use model::route::RouteName;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tracing::debug;

/// How often old workers are asked again while their connections hold back a route.
const OLD_WORKERS_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(super) struct Routing {
    pub reader: Reader,
    pub lanes: Arc<Lanes>,
    /// When old workers are asked again; `None` unless they hold back a route.
    pub next_look: Option<Instant>,
    pub closing: Closing,
    in_effect: Arc<InEffect>,
    /// What `lanes` knows of the running HAProxy; `None` if it may lack one of its pools.
    observed: Option<Observed>,
}

struct Observed {
    identity: Identity,
    entries: Entries,
}

impl Routing {
    /// See [`Lanes::observe`].
    pub fn observe(&mut self, running: &Running, options: &Options) -> bool {
        let entries = running.route_entries(options).cloned().unwrap_or_default();
        let lanes = Arc::make_mut(&mut self.lanes);
        let now = Instant::now().into();

        let has_surprise = match &self.observed {
            Some(before) if before.identity == running.identity => {
                lanes.observe_changes(&before.entries, &entries, now)
            }
            _ => lanes.observe(running.backends.keys().map(String::as_str), entries.values(), now),
        };
        self.observed = Some(Observed { identity: running.identity.clone(), entries });
        has_surprise
    }

    /// Takes over the lanes of a new build.
    pub fn note_built(&mut self, built: &Built) {
        self.lanes = Arc::new(built.inputs.stored.lanes.clone());

        // They lack the pools that the build does not need, which HAProxy keeps until its reload.
        self.observed.take_if(|observed| observed.identity.structure != built.structure);
    }

    /// Takes back the changes that an old worker could still contradict. Returns whether the same names are still listed.
    async fn hold_back(
        &mut self,
        next: &mut InEffect,
        process: &Process,
        running: &Running,
        options: &Options,
    ) -> bool {
        let mut held = next.changed_since(&self.in_effect);
        if held.is_empty() {
            return true;
        }

        // A worker that does not respond could contradict any of them.
        if let Some(old) = OldWorkers::read(process, options).await {
            held.retain(|name| old.disagree(name, next.backend(name), running, options));
        }

        let is_in_both =
            |name: &RouteName| next.modified(name).and(self.in_effect.modified(name)).is_some();
        let has_same_names = held.iter().all(is_in_both);

        for name in &held {
            debug!(route = %name, "a route waits for the idle connections of an old worker");
            next.take_back(name, &self.in_effect);
            self.next_look = Some(Instant::now() + OLD_WORKERS_INTERVAL);
        }
        has_same_names
    }
}

impl Edge {
    /// Closes the connections that must end, and publishes which routes are in effect.
    ///
    /// Returns whether that list is current. A reader takes a route that a complete sink does not list for another's.
    pub(super) async fn note_routes(&mut self, built: &Built) -> bool {
        let routing = &mut self.routing;
        let running = self.live.running();
        routing.next_look = None;

        if let Some(running) = running
            && !routing.closing.follow(&self.process, running, built, self.probes.silent()).await
        {
            // A route is not in effect while its former instances keep their clients.
            routing.next_look = Some(Instant::now() + OLD_WORKERS_INTERVAL);
            return false;
        }

        // During a reload it is unknown which worker has answered, and which ports the new one has opened.
        if self.deploying.as_ref().is_some_and(|deploying| lock(&deploying.loading).is_some()) {
            return built.inputs.stored.routes.is_empty() && routing.in_effect.is_empty();
        }

        let mut is_current = true;
        let next = match running {
            Some(running) => {
                let none = BTreeSet::new();
                let closed = self.omissions.as_ref().map_or(&none, |omissions| &omissions.closed);
                let loaded = self.loaded.as_ref().map(|loaded| &loaded.built);
                let mut next = routing.in_effect.next(&Comparison::new(
                    built,
                    loaded,
                    running,
                    self.live.server_counts(),
                    closed,
                ));

                let options = &built.inputs.options;
                is_current = routing.hold_back(&mut next, &self.process, running, options).await;

                // `-wait` must not return before a redirect is set or cleared.
                for name in self.sites.unsettled_routes() {
                    next.take_back(&name, &routing.in_effect);
                    is_current = false;
                }
                next
            }
            None => routing.in_effect.without_haproxy(),
        };

        routing.in_effect = Arc::new(next);
        self.access.publish_routes(Arc::clone(&routing.in_effect));
        is_current
    }
}
