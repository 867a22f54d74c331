//! `rutter operator raft recover`.

use super::owner::as_agent_of;
use crate::failure::Outcome;
use crate::output;
use anyhow::anyhow;
use catalog::format::FORMAT;
use clap::Args;
use std::path::PathBuf;

/// Makes the last server of a cluster that has lost its majority the first one of a new cluster.
#[derive(Args)]
#[command(
    long_about = "Makes the last server of a cluster that has lost its majority for good the first one of a new cluster \
                  with its data. The agent must be stopped. What the lost servers had acknowledged and this one never \
                  received is lost. The other servers must begin with empty data directories.",
    after_help = "Examples:\n  $ rutter operator raft recover -data-dir=/var/lib/rutter"
)]
pub struct Recover {
    /// Data directory of the stopped agent
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
}

impl Recover {
    /// Changes the data directory and says what to do next.
    pub fn run(self) -> Outcome {
        as_agent_of(&self.data_dir, |data| {
            consensus::recover(data, FORMAT).map_err(|error| anyhow!("{error}"))
        })
        .map_err(|error| format!("cannot recover {}: {error:#}", self.data_dir.display()))?;
        output::print(
            "This server is now the only one of a new cluster. Start it, and then the others with empty data \
             directories. In a cluster from `rutter init`, each of them needs a new invitation.",
        );
        Ok(())
    }
}
