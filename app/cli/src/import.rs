//! `rutter import`: takes over the data or the configuration of other programs.

use super::failure::Outcome;
use clap::Subcommand;

/// Takes over the data or the configuration of other programs.
#[derive(Subcommand)]
pub enum Import {
    /// Copy a running Consul, follow it, compare, switch, and go back
    Consul(Box<import::Consul>),
}

impl Import {
    /// Runs the subcommand.
    pub async fn run(self) -> Outcome {
        match self {
            Import::Consul(command) => command.run().await,
        }
    }
}
