//! `rutter operator`: inspect and change the servers of the cluster.

mod agents;
mod allow_join;
mod autopilot;
pub mod health;
mod history;
mod owner;
mod raft;
mod recover;
mod recovery_secret;
mod reset_time;
mod secure;
pub(crate) mod silence;
mod usage;

use super::failure::Outcome;
use clap::Subcommand;

/// Inspects and changes the servers of the cluster.
#[derive(Subcommand)]
pub enum Operator {
    /// Show or set what servers allow client agents
    Agents(agents::Agents),
    /// Let other servers join a server whose data is from a version without clusters
    AllowJoin(allow_join::AllowJoin),
    /// Inspect and change how the leader manages the servers
    #[command(subcommand)]
    Autopilot(autopilot::Autopilot),
    /// Show what in the cluster needs attention
    Health(health::Health),
    /// Show or change how much history the cluster keeps
    History(history::History),
    /// Inspect and change the servers of the replicated log
    #[command(subcommand)]
    Raft(raft::Raft),
    /// Replace the recovery secret on all servers
    RecoverySecret(recovery_secret::RecoverySecret),
    /// Set the cluster's time to that of the servers' clocks
    ResetTime(reset_time::ResetTime),
    /// Silence findings that are intended
    Silence(silence::Silence),
    /// Give a running cluster TLS, a gossip key and ACLs
    Secure(secure::Secure),
    /// Shut a client agent out of the cluster
    ShutOut(agents::ShutOut),
    /// Count services and instances
    #[command(subcommand)]
    Usage(usage::Usage),
}

impl Operator {
    /// Runs the subcommand.
    pub async fn run(self) -> Outcome {
        match self {
            Operator::Agents(command) => command.run().await,
            Operator::AllowJoin(command) => command.run().await,
            Operator::Autopilot(command) => command.run().await,
            Operator::Health(command) => command.run().await,
            Operator::History(command) => command.run().await,
            Operator::Raft(command) => command.run().await,
            Operator::RecoverySecret(command) => command.run().await,
            Operator::Silence(command) => command.run().await,
            Operator::ResetTime(command) => command.run().await,
            Operator::Secure(command) => command.run().await,
            Operator::ShutOut(command) => command.run().await,
            Operator::Usage(command) => command.run().await,
        }
    }
}
