//! `rutter catalog services`.

use super::{Common, meta};
use crate::failure::Outcome;
use crate::output::{self, Format, cell, items};
use clap::Args;
use client::{Client, ClientError, Query, path};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Lists the services of a datacenter.
#[derive(Args)]
#[command(
    after_help = "Examples:\n  $ rutter catalog services\n  $ rutter catalog services -tags\n  \
                        $ rutter catalog services -node=db-1"
)]
pub struct ListServices {
    /// List only services of this node, by name or id
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    /// List only services of nodes with this metadata; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    node_meta: Vec<String>,
    /// Print the tags of each service
    #[arg(long)]
    tags: bool,
    #[command(flatten)]
    common: Common,
}

/// Tags by service name.
type Services = BTreeMap<String, Vec<String>>;

impl ListServices {
    /// Prints one service per line. If there is none, prints a note on stderr and still succeeds.
    pub async fn run(self) -> Outcome {
        let client = self.common.client()?;
        let mut query = self.common.connection.query();
        for pair in meta(&self.node_meta) {
            query.add_some("node-meta", Some(&pair));
        }
        let found = match self.node.as_deref().filter(|node| !node.is_empty()) {
            Some(node) => services_of_node(&client, node, &query)
                .await
                .map_err(|error| format!("cannot list services for node: {error}"))?,
            None => all_services(&client, &query)
                .await
                .map_err(|error| format!("cannot list services: {error}"))?,
        };
        if self.common.format == Format::Json {
            return output::print_json(&json!(found), "    ");
        }
        if found.is_empty() {
            output::eprint("No services match the given query - try expanding your search.");
            return Ok(());
        }
        output::print(&format_services(found, self.tags));
        Ok(())
    }
}

async fn all_services(client: &Client, query: &Query) -> Result<Services, ClientError> {
    let found = client.get_json("/v1/catalog/services", query).await?;
    let members = found.as_object().into_iter().flatten();
    Ok(members.map(|(name, tags)| (name.clone(), texts(tags))).collect())
}

async fn services_of_node(
    client: &Client,
    node: &str,
    query: &Query,
) -> Result<Services, ClientError> {
    let found = client.get_json(&path("/v1/catalog/node/", node), query).await?;
    let mut services = Services::new();
    for (_, instance) in found["Services"].as_object().into_iter().flatten() {
        let tags = services.entry(cell(&instance["Service"])).or_default();
        tags.extend(texts(&instance["Tags"]));
    }
    Ok(services)
}

fn texts(list: &Value) -> Vec<String> {
    items(list).iter().map(cell).collect()
}

fn format_services(services: Services, tags: bool) -> String {
    if !tags {
        return services.keys().map(|name| output::escaped(name)).collect::<Vec<_>>().join("\n");
    }
    let row = |(name, mut tags): (String, Vec<String>)| {
        tags.sort();
        (name, tags.join(","))
    };
    output::pairs(&services.into_iter().map(row).collect::<Vec<_>>()).trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_are_aligned_after_the_longest_name() {
        let services = Services::from([
            ("web".to_owned(), vec!["v2".to_owned(), "v1".to_owned()]),
            ("database".to_owned(), vec![]),
        ]);
        assert_eq!(format_services(services.clone(), false), "database\nweb");
        assert_eq!(format_services(services, true), "database      \nweb           v1,v2");
    }
}
