//! Serves the directory zones on a node with the sink, and on the client agents of a server with it.

use crate::naming::Directory;
use crate::{FACTORY, settings};
use integration::{Schemes, Setup};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// What a server tells its agents.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Description {
    ranges: Vec<String>,
    cluster_id: String,
}

/// Serves the directory zones while the sink is configured.
pub fn add_names(setup: &Setup, dns: &mut dns::Config) -> Result<(), dns::BadDomain> {
    if let Some(directory) = configured(setup) {
        dns.schemes.extend(directory.schemes()?);
    }
    Ok(())
}

/// What [`adopt_names`] reads on a client agent.
pub fn describe_names(setup: &Setup) -> Option<Value> {
    let Directory { ranges, cluster_id, .. } = configured(setup)?;
    let ranges = ranges.iter().map(ToString::to_string).collect();
    serde_json::to_value(Description { ranges, cluster_id }).ok()
}

/// Serves the names of the servers' virtual IPs, without a datapath.
pub fn adopt_names(description: &Value, setup: &Setup) -> anyhow::Result<Schemes> {
    let Description { ranges, cluster_id } = Description::deserialize(description)?;

    let ranges = ranges.iter().map(|range| range.parse().map_err(anyhow::Error::msg));
    let ranges = ranges.collect::<Result<_, _>>()?;
    Ok(Directory { ranges, cluster_id, address: setup.advertise }.schemes()?)
}

/// The zones of this node's sink. A node has at most one.
fn configured(setup: &Setup) -> Option<Directory> {
    let sink = setup.sinks.iter().find(|sink| sink.factory.kind == FACTORY.kind)?;

    Some(Directory {
        ranges: settings::Options::of(&sink.settings).0.ranges,
        cluster_id: sink.settings.text(&settings::CLUSTER_ID).to_owned(),
        address: setup.advertise,
    })
}
