//! `rutter services`: registers and deregisters services with the local agent.

mod deregister;
mod files;
mod register;

use super::failure::Outcome;
use clap::{Args, Subcommand};

/// Registers or deregisters services with the local agent.
#[derive(Args)]
pub struct Services {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Deregister services from the local agent
    Deregister(Box<deregister::Deregister>),
    /// Register services with the local agent
    Register(Box<register::Register>),
}

impl Services {
    /// Runs the subcommand.
    pub async fn run(self) -> Outcome {
        match self.command {
            Command::Deregister(command) => command.run().await,
            Command::Register(command) => command.run().await,
        }
    }
}
