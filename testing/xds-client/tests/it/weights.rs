//! The weights that an operator sets, as a client of xDS receives them.

use std::collections::BTreeMap;

use anyhow::Result;
use blackbox::commands::Cli;
use blackbox::server::Launch;
use envoy_types::pb::envoy::config::endpoint::v3::ClusterLoadAssignment;
use serde_json::json;
use xds_client::socket;

use super::{XDS, open, register};

#[test]
#[ignore = "full tier: Envoy's generated code"]
fn each_locality_has_the_weight_of_its_instance() -> Result<()> {
    let server = Launch::dev().args(&[XDS]).start()?;
    register(&server, "web", 1, json!({ "Tags": ["canary"] }))?;
    register(&server, "web", 2, json!({ "Tags": ["stable"] }))?;

    let cli = Cli::of(server.http);
    cli.output(&["weight", "web", "9"])?;
    cli.output(&["weight", "web", "1", "-tag=canary"])?;
    cli.output(&["converge"])?;

    // gRPC chooses by the weight of an endpoint's locality, and ignores that of the endpoint.
    let assignments = open(&server, "client", &["web"])?.receive::<ClusterLoadAssignment>()?;
    let mut weights = BTreeMap::new();
    for locality in assignments.iter().flat_map(|assignment| &assignment.endpoints) {
        let weight = locality.load_balancing_weight.unwrap_or_default().value;
        weights.insert(socket(&locality.lb_endpoints[0]), weight);
    }

    assert_eq!(json!(weights), json!({ "10.0.0.1:80": 1, "10.0.0.2:80": 9 }));
    Ok(())
}
