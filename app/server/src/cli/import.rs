//! `rutter import`: takes over the data or the configuration of other programs.

mod consul;
mod mesos_dns;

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
    Consul(Box<consul::Consul>),
    /// Convert the configuration file of Mesos-DNS
    MesosDnsConfig(mesos_dns::MesosDnsConfig),
}

impl Import {
    /// Runs the subcommand.
    pub async fn run(self) -> Outcome {
        match self.command {
            Command::Consul(command) => command.run().await,
            Command::MesosDnsConfig(command) => command.run(),
        }
    }
}
