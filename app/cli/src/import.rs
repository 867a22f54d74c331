//! `rutter import`: takes over the data or the configuration of other programs.

use super::failure::Outcome;
use clap::{Args, Subcommand};

/// Takes over the data or the configuration of other programs.
#[derive(Args)]
pub struct Import {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Copy a running Consul, follow it, compare, switch, and go back
    Consul(Box<import::Consul>),
}

impl Import {
    /// Runs the subcommand.
    pub async fn run(self) -> Outcome {
        match self.command {
            Command::Consul(command) => command.run().await,
        }
    }
}
