//! `rutter catalog nodes`.

use super::{Common, meta};
use crate::failure::Outcome;
use crate::output::{self, Format, cell, items};
use clap::Args;
use client::path;
use serde_json::Value;

/// Lists the nodes of a datacenter.
#[derive(Args)]
#[command(
    after_help = "Examples:\n  $ rutter catalog nodes\n  $ rutter catalog nodes -detailed\n  \
                        $ rutter catalog nodes -service=web\n  $ rutter catalog nodes -node-meta=rack=r1"
)]
pub struct ListNodes {
    /// Print full ids, tagged addresses and metadata
    #[arg(long)]
    detailed: bool,
    /// List only nodes that match a filter expression
    #[arg(long, value_name = "EXPRESSION")]
    filter: Option<String>,
    /// Node to sort by distance from
    #[arg(long, value_name = "NODE")]
    near: Option<String>,
    /// List only nodes with this metadata; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    node_meta: Vec<String>,
    /// List only nodes with an instance of this service
    #[arg(long, value_name = "SERVICE")]
    service: Option<String>,
    #[command(flatten)]
    common: Common,
}

impl ListNodes {
    /// Prints a table. If nothing matches, prints a note on stderr and still succeeds.
    pub async fn run(self) -> Outcome {
        let client = self.common.client()?;
        let mut query = self
            .common
            .connection
            .query()
            .with_some("near", self.near.as_deref())
            .with_some("filter", self.filter.as_deref());
        for pair in meta(&self.node_meta) {
            query.add_some("node-meta", Some(&pair));
        }
        let service = self.service.as_deref().filter(|service| !service.is_empty());
        let (path, what) = match service {
            Some(service) => (path("/v1/catalog/service/", service), "nodes for service"),
            None => ("/v1/catalog/nodes".to_owned(), "nodes"),
        };
        let found = client.get_json(&path, &query).await;
        let found = found.map_err(|error| format!("cannot list {what}: {error}"))?;
        if self.common.format == Format::Json {
            return output::print_json(&found, "    ");
        }
        match items(&found) {
            [] => output::eprint("No nodes match the given query - try expanding your search."),
            rows => output::print(&table(rows, self.detailed)),
        }
        Ok(())
    }
}

fn table(nodes: &[Value], detailed: bool) -> String {
    let header: &[&str] = match detailed {
        true => &["Node", "ID", "Address", "DC", "TaggedAddresses", "Meta"],
        false => &["Node", "ID", "Address", "DC"],
    };
    let mut rows = vec![header.iter().map(ToString::to_string).collect::<Vec<_>>()];
    for node in nodes {
        let id = cell(&node["ID"]);
        let id = if detailed { id } else { id.chars().take(8).collect() };
        let mut row =
            vec![cell(&node["Node"]), id, cell(&node["Address"]), cell(&node["Datacenter"])];
        if detailed {
            // In responses about a service, the node's metadata has another name.
            let meta = if node["NodeMeta"].is_object() { &node["NodeMeta"] } else { &node["Meta"] };
            row.extend([output::map(&node["TaggedAddresses"]), output::map(meta)]);
        }
        rows.push(row);
    }
    output::columns(&rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_shortened_unless_detailed() {
        let nodes = [serde_json::json!({
            "Node": "n1", "ID": "11111111-2222-3333-4444-555555555555", "Address": "10.0.0.1",
            "Datacenter": "dc1", "TaggedAddresses": { "wan": "10.0.0.1", "lan": "10.0.0.1" },
            "Meta": { "rack": "r1" },
        })];
        let short = "Node  ID        Address   DC\nn1    11111111  10.0.0.1  dc1";
        assert_eq!(table(&nodes, false), short);
        let detailed = table(&nodes, true);
        let line = "n1    11111111-2222-3333-4444-555555555555  10.0.0.1  dc1  \
                    lan=10.0.0.1, wan=10.0.0.1  rack=r1";
        assert_eq!(detailed.lines().nth(1), Some(line));
    }
}
