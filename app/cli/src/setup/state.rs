//! What `init` and `join` remember about a node. It is written before the first change, and contains secrets.

use super::place::Place;
use anyhow::Context;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::{fs, io};

const FILE: &str = "state.json";

/// The command that has set up a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Origin {
    /// `rutter init`.
    #[default]
    Init,
    /// `rutter init -restore`, with the ID of the backup.
    Restore(String),
    /// `rutter join`, with the public ID of the invitation.
    Join(String),
}

/// What a running agent must do to apply the files that a command has written. A restart includes a reload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Owed {
    Reload,
    Restart,
}

/// Where containers reach the agent; `None` for a port that is off.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerPorts {
    pub http: Option<SocketAddr>,
    pub dns: Option<SocketAddr>,
}

/// The record of a node.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    pub origin: Origin,
    pub node: String,
    pub datacenter: String,
    pub is_server: bool,
    /// The token for the credentials of the user who runs the command.
    pub user_token: String,
    /// The first server's DNS token, so that a repeated `init` creates no second one.
    pub dns_token: String,
    /// The token that the servers have issued for the load balancer, so that joining again can tell whether it is new.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub load_balancer_token: String,
    /// The services that the invitation has granted.
    pub services: Vec<String>,
    /// The directory into which earlier data is being moved; `None` when all of it is there.
    pub moving_to: Option<PathBuf>,
    /// Whether the configuration and the data directory are complete. Until then, the agent was never started.
    pub is_complete: bool,
    /// Whether the recovery secret has yet to be printed.
    pub owes_secret: bool,
    /// What the running agent has yet to do. It is stored, so that a repeated command continues an interrupted one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owed: Option<Owed>,
    /// The paths of `-config-file` and `-config-dir`.
    pub config_paths: Vec<PathBuf>,
    /// Whether the last command had `-dns`.
    pub installs_dns: bool,
    /// Whether the last command had `-docker`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub serves_docker: bool,
    /// What that command tells its user about the block `containers`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub container_ports: Option<ContainerPorts>,
    /// Whether the last command has founded a datacenter, and so waits for the primary. Later starts do not.
    pub awaits_primary: bool,
}

impl State {
    /// Reads the record; `None` if neither command has run here.
    pub fn load(place: &Place) -> anyhow::Result<Option<State>> {
        let file = place.records().join(FILE);
        let bytes = match fs::read(&file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read.with_context(|| format!("cannot read {}", file.display()))?,
        };

        // The parser's error may quote a secret.
        let state = serde_json::from_slice(&bytes).ok().with_context(|| {
            format!(
                "{} is damaged; nothing changed. You can still start the node with `rutter agent -config-dir={}`",
                file.display(),
                place.config().display()
            )
        })?;
        Ok(Some(state))
    }

    /// Writes the record durably. An unchanged record is not written, so that a node also starts on a full disk.
    pub fn store(&self, place: &Place) -> anyhow::Result<()> {
        if State::load(place)?.as_ref() == Some(self) {
            return Ok(());
        }

        let file = place.records().join(FILE);
        os::files::replace(&file, serde_json::to_string_pretty(self)? + "\n")
            .with_context(|| format!("cannot write {}", file.display()))
    }
}
