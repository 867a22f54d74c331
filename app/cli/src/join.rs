//! `rutter join`. With addresses it is Consul's command, and with an invitation it sets up a node (see `setup`).

use super::failure::Outcome;
use super::flags::ClientFlags;
use super::output;
use super::setup::{self, SetupFlags};
use anyhow::{Context, anyhow};
use clap::Args;
use client::{Query, path};
use server::joining::{Invitation, Patience};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Adds this machine to a cluster.
#[derive(Args)]
#[command(
    long_about = "With an invitation from `rutter invite`, sets up this machine as a node of a secured cluster. As root, \
                  it starts the systemd service. Run it again to continue after an interruption, or to start the node.\n\n\
                  With addresses, makes the running agent join the members there.",
    after_help = "Examples:\n  $ rutter join INVITATION\n  $ rutter join -dir=./node -invitation-file=invitation.txt\n  \
                  $ rutter join 10.0.0.2\n  $ rutter join -wan dc2-server.example:8302",
    mut_args = SetupFlags::shorten_help
)]
pub struct Join {
    /// Join the WAN pool, which has the servers of all datacenters
    #[arg(long)]
    wan: bool,
    /// Read the invitation from this file, or from standard input for -
    #[arg(long, value_name = "FILE", conflicts_with = "addresses")]
    invitation_file: Option<PathBuf>,
    /// With an invitation: wait until its servers respond; by default for 10m
    #[arg(long, value_name = "DURATION", num_args = 0..=1, require_equals = true, default_missing_value = "10m", value_parser = crate::status::duration)]
    wait: Option<Duration>,
    #[command(flatten)]
    pub(crate) setup: SetupFlags,
    #[command(flatten)]
    client: ClientFlags,
    /// An invitation or its file; or addresses of members: HOST or HOST:PORT
    #[arg(value_name = "INVITATION|ADDRESS")]
    addresses: Vec<String>,
}

impl Join {
    /// Runs the form of the command that the arguments select.
    pub fn run(mut self) -> Outcome {
        if let Some(limit) = self.wait {
            self.setup.patience = Patience::Wait(limit);
        }

        match self.invitation() {
            None if self.wait.is_some() => {
                Err("-wait needs an invitation; nothing changed.".into())
            }
            None => client::run(self.join_addresses()),
            Some(_) if self.wan => {
                Err("-wan takes only the addresses of servers; nothing changed.".into())
            }
            Some(invitation) => Ok(setup::join(invitation, self.setup)?),
        }
    }

    /// The invitation, or why there is none; `None` if the arguments are addresses.
    fn invitation(&self) -> Option<anyhow::Result<Invitation>> {
        if let Some(file) = &self.invitation_file {
            return Some(read_invitation(file));
        }

        if let [word] = &self.addresses[..] {
            if word == "-" || word.starts_with('@') {
                return Some(read_invitation(Path::new(word.trim_start_matches('@'))));
            }

            // A host may have the name of an unrelated file, which must not change what the command does.
            let is_path = word.starts_with(['/', '.']);
            if is_path || Path::new(word).is_file() {
                let read = read_invitation(Path::new(word));
                if read.is_ok() || is_path || self.setup.are_given() {
                    return Some(read);
                }
            }
        }

        if !Invitation::is_meant(&self.addresses) && !self.setup.are_given() {
            return None;
        }
        if self.addresses.is_empty() {
            return Some(Err(anyhow!(
                "give an invitation, which `rutter invite` prints on a server"
            )));
        }
        Some(Invitation::parse(&self.addresses.concat()).map_err(Into::into))
    }

    /// Tries every address; succeeds if at least one member was joined.
    async fn join_addresses(self) -> Outcome {
        if self.addresses.is_empty() {
            return Err("At least one address to join must be specified.".into());
        }
        let client = self.client.client_of_own_agent()?;
        let query = match self.wan {
            true => Query::new().with("wan", "1"),
            false => Query::new(),
        };

        let mut failures = Vec::new();
        for address in &self.addresses {
            if let Err(error) = client.put(&path("/v1/agent/join/", address), &query, "").await {
                failures.push(format!("cannot join address '{address}': {error}"));
            }
        }

        let joined = self.addresses.len() - failures.len();
        if joined == 0 {
            return Err(format!("{}\nFailed to join any nodes.", failures.join("\n")).into());
        }

        crate::progress::warn(&failures);
        output::print(&format!("Successfully joined cluster by contacting {joined} nodes."));
        Ok(())
    }
}

fn read_invitation(file: &Path) -> anyhow::Result<Invitation> {
    if file == Path::new("-") {
        return Ok(Invitation::read(std::io::stdin())?);
    }

    let failure = format!("cannot read the invitation in {}", file.display());
    Invitation::read(File::open(file).context(failure.clone())?).context(failure)
}
