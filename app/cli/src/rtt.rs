//! `rutter rtt`.

use super::failure::Outcome;
use super::output::{items, text};
use super::requests::Common;
use clap::Args;
use client::{Client, Query};
use model::{Coordinate, Folded, NodeCoordinate};
use serde_json::Value;

/// Estimates the round-trip time between two nodes from their coordinates.
#[derive(Args)]
#[command(after_help = "Examples:\n  $ rutter rtt n1 n2\n  $ rutter rtt -wan n1.dc1")]
pub struct Rtt {
    /// Use the coordinates of servers between datacenters; nodes are named NODE.DATACENTER
    #[arg(long)]
    wan: bool,
    #[command(flatten)]
    common: Common,
    /// One or two nodes; the second is the agent's by default
    #[arg(value_name = "NODE")]
    nodes: Vec<String>,
}

impl Rtt {
    /// Prints the estimate.
    pub async fn run(self) -> Outcome {
        let (first, second) = match self.nodes.as_slice() {
            [first] => (first, None),
            [first, second] => (first, Some(second.clone())),
            _ => return Err("One or two node names must be specified".into()),
        };
        let client = self.common.client()?;
        let second = &match second {
            Some(second) => second,
            None => self.own_name(&client).await?,
        };
        if self.wan && !(first.contains('.') && second.contains('.')) {
            return Err("Node names must be specified as <node name>.<datacenter> with -wan".into());
        }
        let all = self.coordinates(&client).await?;
        let of = |node: &str| -> Vec<_> {
            all.iter().filter(|row| Folded::same(row.node.as_str(), node)).collect()
        };
        let one = of(first);
        let other = of(second);
        let rtt = NodeCoordinate::distance(&one, &other).ok_or_else(|| {
            let node = if one.is_empty() { first } else { second };
            format!("Could not find a coordinate for node {}", gocompat::quote(node))
        })?;
        let ms = rtt.as_secs_f64() * 1000.0;
        let network = if self.wan { "WAN" } else { "LAN" };
        let estimate =
            serde_json::json!({ "Nodes": [first, second], "Milliseconds": ms, "Network": network });
        self.common.format.print(&estimate, || {
            format!("Estimated {first} <-> {second} rtt: {ms:.3} ms (using {network} coordinates)")
        })
    }

    async fn own_name(&self, client: &Client) -> Result<String, String> {
        let identity = client.identity().await;
        let [node, dc] =
            identity.map_err(|error| format!("Unable to look up agent info: {error}"))?;
        Ok(if self.wan { format!("{node}.{dc}") } else { node })
    }

    /// All coordinates, under the names that the arguments use.
    async fn coordinates(&self, client: &Client) -> Result<Vec<NodeCoordinate>, String> {
        let path = if self.wan { "/v1/coordinate/datacenters" } else { "/v1/coordinate/nodes" };
        let list = client.get_json(path, &Query::new()).await;
        let list = list.map_err(|error| format!("cannot get coordinates: {error}"))?;
        if !self.wan {
            return Ok(rows(&list, ""));
        }
        let of_datacenter =
            |of: &Value| rows(&of["Coordinates"], &format!(".{}", text(&of["Datacenter"])));
        Ok(items(&list).iter().flat_map(of_datacenter).collect())
    }
}

/// The coordinates in a list, with a suffix after each node's name.
fn rows(list: &Value, suffix: &str) -> Vec<NodeCoordinate> {
    let row = |row: &Value| {
        let given = &row["Coord"];
        let coordinate = Coordinate {
            vec: serde_json::from_value(given["Vec"].clone()).ok()?,
            error: given["Error"].as_f64()?,
            adjustment: given["Adjustment"].as_f64()?,
            height: given["Height"].as_f64()?,
        };
        let node = format!("{}{suffix}", text(&row["Node"])).as_str().into();
        Some(NodeCoordinate { node, segment: text(&row["Segment"]).into(), coordinate })
    };
    items(list).iter().filter_map(row).collect()
}
