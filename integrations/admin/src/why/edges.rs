//! What the proxies of this agent's sinks say of instances.

use catalog::InstanceKey;
use rutter_http::read::ReadInput;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// A [`rutter_core::AtEdge`], with its sink.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct EdgeShape {
    sink: String,
    server: String,
    served: bool,
    state: String,
    last_check: String,
    #[serde(rename = "Complaints")]
    diagnostics: Vec<String>,
}

/// The states of these instances. Diagnostics can name other apps, so they need the right to read the agent.
pub fn of(
    input: &ReadInput,
    instances: &BTreeSet<InstanceKey>,
) -> BTreeMap<InstanceKey, Vec<EdgeShape>> {
    let call = input.call;
    let mut found = BTreeMap::<_, Vec<_>>::new();
    if input.view.is_past() {
        return found;
    }
    let Some(sinks) = &call.context.sinks else { return found };

    let datacenter = call.remote.as_ref().map(|datacenter| datacenter.name.as_str());
    let may_read = call.must_read_agent().is_ok();
    for report in sinks.reports() {
        for (key, edge) in sinks
            .find(report.kind, &report.name)
            .iter()
            .flat_map(|it| it.explain(instances, datacenter))
        {
            found.entry(key).or_default().push(EdgeShape {
                sink: format!("{}/{}", report.kind, report.name),
                server: edge.server,
                served: edge.is_served,
                state: edge.state,
                last_check: edge.last_check,
                diagnostics: if may_read { edge.diagnostics } else { Vec::new() },
            });
        }
    }
    found
}
