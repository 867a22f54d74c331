//! `rutter operator usage`.
//!
//! Source: Consul, "Consul Operator Usage".

use clap::{Args, Subcommand};
use client::failure::Outcome;
use client::flags::ConnectionFlags;
use client::output::{self, cell, items, text};
use client::{Client, ClientError, Query};
use serde_json::Value;
use std::collections::BTreeMap;

/// Counts what is registered.
#[derive(Subcommand)]
pub enum Usage {
    /// Count services and their instances
    #[command(after_help = "Examples:\n  $ rutter operator usage instances")]
    Instances(Instances),
}

#[derive(Args)]
pub struct Instances {
    /// Show only the instances of applications, which Consul calls billable
    #[arg(long)]
    billable: bool,
    /// Show only proxies, gateways and other instances of a mesh
    #[arg(long)]
    connect: bool,
    /// Count in all datacenters
    #[arg(long)]
    all_datacenters: bool,
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: output::Format,
    #[command(flatten)]
    connection: ConnectionFlags,
}

impl Usage {
    /// Prints the tables.
    pub async fn run(self) -> Outcome {
        let Usage::Instances(flags) = self;
        if flags.billable && flags.connect {
            return Err("Cannot specify both -billable and -connect flags".into());
        }
        let usage = flags
            .read(&flags.connection.client()?)
            .await
            .map_err(|error| format!("cannot fetch usage information: {error}"))?;
        if flags.format == output::Format::Json {
            return output::print_json(&serde_json::json!(usage), "    ");
        }

        if !flags.connect {
            let rows = Vec::from_iter(usage.iter().map(|(name, it)| {
                [name.clone(), cell(&it["Services"]), cell(&it["BillableServiceInstances"])]
            }));
            output::print(&format!("Billable Service Instances Total: {}", total(&rows, 2)));
            rows.iter().for_each(|[name, _, count]| {
                output::print(&format!("{name} Billable Service Instances: {count}"))
            });
            output::print(&format!("\nBillable Services\n{}\n", flags.table("Services", rows)));
            output::print(&format!("Nodes\n{}\n", nodes(&usage)));
        }
        if !flags.billable {
            let rows = usage.iter().flat_map(|(name, it)| {
                it["ConnectServiceInstances"]
                    .as_object()
                    .into_iter()
                    .flatten()
                    .map(|(kind, count)| [name.clone(), kind.clone(), cell(count)])
            });
            output::print(&format!("Connect Services\n{}", flags.table("Type", rows.collect())));
        }
        Ok(())
    }
}

impl Instances {
    async fn read(&self, client: &Client) -> Result<BTreeMap<String, Value>, ClientError> {
        let mut queries = vec![self.connection.query()];
        let mut usage = BTreeMap::new();
        if self.all_datacenters {
            let names = client.get_json("/v1/catalog/datacenters", &Query::new()).await?;
            queries = items(&names)
                .iter()
                .map(|name| {
                    Query::new().with("dc", text(name)).with_flag("stale", self.connection.stale)
                })
                .collect();
        }
        for query in queries {
            usage.extend(
                client.get_json("/v1/operator/usage", &query).await?["Usage"]
                    .as_object()
                    .cloned()
                    .unwrap_or_default(),
            );
        }
        Ok(usage)
    }

    fn table(&self, title: &str, mut rows: Vec<[String; 3]>) -> String {
        if self.all_datacenters {
            rows.push(["Total".to_owned(), total(&rows, 1), total(&rows, 2)]);
        }
        rows.insert(0, ["Datacenter", title, "Service instances"].map(str::to_owned));
        output::columns(&Vec::from_iter(
            rows.iter().map(|row| row[usize::from(!self.all_datacenters)..].to_vec()),
        ))
    }
}

fn nodes(usage: &BTreeMap<String, Value>) -> String {
    let total: u64 = usage.values().filter_map(|it| it["Nodes"].as_u64()).sum();
    let mut rows = vec![vec!["Datacenter".to_owned(), "Count".to_owned()]];
    rows.extend(usage.iter().map(|(name, it)| vec![name.clone(), cell(&it["Nodes"])]));
    rows.push(vec!["Total".to_owned(), total.to_string()]);
    output::columns(&rows)
}

/// The sum of a column; empty if it has other text.
fn total(rows: &[[String; 3]], column: usize) -> String {
    rows.iter()
        .map(|row| row[column].parse::<u64>())
        .sum::<Result<u64, _>>()
        .map_or(String::new(), |sum| sum.to_string())
}
