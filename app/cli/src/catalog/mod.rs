//! `rutter catalog`: lists datacenters, nodes and services.

pub mod datacenters;
mod nodes;
mod services;

use super::failure::{CommandFailure, Outcome};
use super::flags::ConnectionFlags;
use super::output::Format;
use clap::{Args, Subcommand};
use client::Client;

/// Lists the datacenters, nodes and services of the catalog.
#[derive(Subcommand)]
pub enum Catalog {
    /// List the datacenters
    Datacenters(datacenters::ListDatacenters),
    /// List the nodes of a datacenter
    Nodes(nodes::ListNodes),
    /// List the services of a datacenter
    Services(services::ListServices),
}

impl Catalog {
    /// Runs the subcommand.
    pub async fn run(self) -> Outcome {
        match self {
            Catalog::Datacenters(command) => command.run().await,
            Catalog::Nodes(command) => command.run().await,
            Catalog::Services(command) => command.run().await,
        }
    }
}

#[derive(Args)]
struct Common {
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    connection: ConnectionFlags,
    #[arg(hide = true)]
    arguments: Vec<String>,
}

impl Common {
    /// Rejects positional arguments: these commands take only flags.
    fn client(&self) -> Result<Client, CommandFailure> {
        match self.arguments.len() {
            0 => self.connection.client(),
            given => Err(format!("Too many arguments (expected 0, got {given})").into()),
        }
    }
}

/// Converts `key=value` of `-node-meta` to `key:value` of the query parameter.
fn meta(given: &[String]) -> impl Iterator<Item = String> {
    given.iter().map(|pair| match pair.split_once('=') {
        Some((key, value)) => format!("{key}:{value}"),
        None => pair.clone(),
    })
}
