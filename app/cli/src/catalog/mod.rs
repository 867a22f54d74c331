//! `rutter catalog`: lists datacenters, nodes and services.

pub mod datacenters;
mod nodes;
mod services;

use super::failure::Outcome;
use clap::Subcommand;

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

/// Rejects positional arguments: these commands take only flags.
fn no_arguments(arguments: &[String]) -> Result<(), String> {
    match arguments.len() {
        0 => Ok(()),
        given => Err(format!("Too many arguments (expected 0, got {given})")),
    }
}

/// Converts `key=value` of `-node-meta` to `key:value` of the query parameter.
fn meta(given: &[String]) -> impl Iterator<Item = String> {
    given.iter().map(|pair| match pair.split_once('=') {
        Some((key, value)) => format!("{key}:{value}"),
        None => pair.clone(),
    })
}
