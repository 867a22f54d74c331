//! Says which fronts lead to an instance, or why none does, and where each route ends. Pure.

use crate::endpoints::Endpoint;
use crate::plan::Front;
use crate::planner::Planned;
use catalog::{InstanceKey, NodeKey};
use model::Tenant;
use rutter_core::{AtEdge, Finding, RouteAtEdge, RouteState};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A plan that the datapaths have accepted.
#[derive(Default)]
pub struct InEffect {
    pub planned: Arc<Planned>,
    /// The fronts that could not be opened.
    pub closed: BTreeMap<Front, Finding>,
}

impl InEffect {
    /// See [`rutter_core::SinkAccess::explain`].
    ///
    /// An endpoint without weight gets no state, because the sink checks nothing itself: the catalog has the cause.
    pub fn explain(&self, instances: &BTreeSet<InstanceKey>) -> Vec<(InstanceKey, AtEdge)> {
        let mut states = Vec::new();
        let mut refusals: BTreeMap<InstanceKey, Vec<String>> = BTreeMap::new();

        for (front, served) in &self.planned.served {
            for endpoint in served.endpoints.iter() {
                let Some(key) = key_among(endpoint, instances) else { continue };

                if let Some(finding) = self.closed.get(front) {
                    refusals.entry(key).or_default().push(finding.detail.clone());
                } else if self.gets_connections(front, endpoint) {
                    states.push((key, served_at(front)));
                }
            }
        }
        for (endpoint, reason) in &self.planned.refused_endpoints {
            if let Some(key) = key_among(endpoint, instances) {
                refusals.entry(key).or_default().push(reason.clone());
            }
        }

        // One open front is enough. The others remain findings.
        for (key, _) in &states {
            refusals.remove(key);
        }
        for (key, diagnostics) in refusals {
            let state = "not published".to_owned();
            states.push((key, AtEdge { state, diagnostics, ..AtEdge::default() }));
        }
        states
    }

    /// See [`rutter_core::SinkAccess::routes`].
    pub fn routes(&self) -> Vec<RouteAtEdge> {
        let mut routes = Vec::new();

        for (front, route) in &self.planned.routes {
            let state = match self.closed.get(front) {
                Some(finding) => RouteState::Refused(finding.detail.clone()),
                None => route.state.clone(),
            };
            routes.push(route.at_edge(state));
        }
        routes
    }

    fn gets_connections(&self, front: &Front, endpoint: &Endpoint) -> bool {
        let Some(targets) = self.planned.plan.get(front) else { return false };

        targets.iter().any(|target| target.address == endpoint.address && target.weight > 0)
    }
}

fn key_among(endpoint: &Endpoint, instances: &BTreeSet<InstanceKey>) -> Option<InstanceKey> {
    let instance = &endpoint.instance;
    let key = NodeKey::new(Tenant::DEFAULT, &instance.node).instance(&instance.id);

    instances.contains(&key).then_some(key)
}

fn served_at(front: &Front) -> AtEdge {
    AtEdge {
        server: front.to_string(),
        is_served: true,
        state: "served".to_owned(),
        ..AtEdge::default()
    }
}
