//! What the proxies of this agent's sinks say of instances.

use super::own;
use api::Edge;
use catalog::InstanceKey;
use rutter_http::read::ReadInput;
use std::collections::{BTreeMap, BTreeSet};

/// The states of these instances. Diagnostics can name other apps, so they need the right to read the agent.
pub fn of(
    input: &ReadInput,
    instances: &BTreeSet<InstanceKey>,
) -> BTreeMap<InstanceKey, Vec<Edge>> {
    let call = input.call;
    let mut found = BTreeMap::<_, Vec<_>>::new();
    if input.view.is_past() {
        return found;
    }
    let Some(sinks) = own::sinks(call) else { return found };

    let datacenter = call.remote.as_ref().map(|datacenter| datacenter.name.as_str());
    let may_read = call.must_read_agent().is_ok();
    for report in sinks.reports() {
        for (key, edge) in sinks
            .find(report.kind, &report.name)
            .iter()
            .flat_map(|it| it.explain(instances, datacenter))
        {
            found.entry(key).or_default().push(Edge {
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
