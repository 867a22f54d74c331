//! An instance without an agent needs the token of its service at every server, and no other permission.

use super::{Caller, ROOT, protected};
use anyhow::Result;
use blackbox::cluster::{eventually, on_hosts};
use serde_json::{Value, json};

/// The requests that change the instance, in an order in which each of them finds its target.
const CHANGES: [&str; 4] = [
    "check/pass/service:shop",
    "service/maintenance/shop?enable=true",
    "check/deregister/service:shop",
    "service/deregister/shop",
];

#[test]
#[ignore = "full tier: root"]
fn only_its_own_token_changes_the_guest_of_another_server() -> Result<()> {
    on_hosts(3, |cluster| {
        for node in &mut cluster.nodes {
            node.start_by(&protected(node.launch()?, ""))?;
        }

        let root = Caller::new(cluster.nodes[0].server(), ROOT);
        for name in [r#""n1""#, r#""n2""#, r#""n3""#] {
            root.sees("/v1/catalog/service/consul", name)?;
        }

        let stranger = root.issue("other", r#"service "other" { policy = "write" }"#)?;
        let owner = root.issue("shop", r#"service "shop" { policy = "write" }"#)?;
        let shop = json!({ "Name": "shop", "Address": "10.1.0.7", "Check": { "TTL": "10m" } });
        owner.put("/v1/agent/service/register", &shop)?;

        // Some changes move the instance, so two servers take turns.
        for (change, node) in CHANGES.iter().zip(cluster.nodes[1..].iter().cycle()) {
            let path = format!("/v1/agent/{change}");
            let stranger = stranger.at(node.server());

            eventually(change, || {
                stranger.refused("PUT", &path, &Value::Null, 403, "service:write")
            })?;
            owner.at(node.server()).put(&path, &Value::Null)?;
        }

        ["n1", "n2", "n3"].iter().try_for_each(|node| root.finds_on(node, &["consul"]))
    })
}
