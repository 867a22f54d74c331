//! `rutter operator autopilot`.
//!
//! Source: Consul, `command/operator/autopilot`, whose output this is.

use crate::failure::Outcome;
use crate::flags::ConnectionFlags;
use crate::go_bool;
use crate::output::{self, Format, cell, items};
use clap::{Args, Subcommand};
use client::Query;
use serde_json::Value;

const CONFIGURATION: &str = "/v1/operator/autopilot/configuration";

/// Inspects and changes how the leader manages the servers.
#[derive(Subcommand)]
pub enum Autopilot {
    /// Print the configuration of autopilot
    GetConfig(GetConfig),
    /// Change the configuration of autopilot for the whole cluster
    SetConfig(SetConfig),
    /// Print the health of each server
    State(State),
}

/// Prints the configuration of autopilot.
#[derive(Args)]
#[command(after_help = "Examples:\n  $ rutter operator autopilot get-config")]
pub struct GetConfig {
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    connection: ConnectionFlags,
}

/// Changes the configuration of autopilot for the whole cluster; what has no flag stays.
#[derive(Args)]
#[command(after_help = "Examples:\n  $ rutter operator autopilot set-config -min-quorum=5\n  \
                        $ rutter operator autopilot set-config -cleanup-dead-servers=false")]
pub struct SetConfig {
    /// Whether the leader removes servers that have failed
    #[arg(long, value_name = "BOOL", value_parser = go_bool)]
    cleanup_dead_servers: Option<bool>,
    /// By how much a healthy server's contact with the leader may be overdue
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    last_contact_threshold: Option<String>,
    /// How many of the leader's entries a healthy server may lack
    #[arg(long, value_name = "NUMBER")]
    max_trailing_logs: Option<u64>,
    /// No failed server is removed if fewer voters would remain
    #[arg(long, value_name = "NUMBER")]
    min_quorum: Option<u64>,
    /// How long a new server must be healthy before it gets a vote
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    server_stabilization_time: Option<String>,
    /// Stored without effect
    #[arg(long, value_name = "TAG")]
    redundancy_zone_tag: Option<String>,
    /// Stored without effect
    #[arg(long, value_name = "BOOL", value_parser = go_bool)]
    disable_upgrade_migration: Option<bool>,
    /// Stored without effect
    #[arg(long, value_name = "TAG")]
    upgrade_version_tag: Option<String>,
    #[command(flatten)]
    connection: ConnectionFlags,
}

/// Prints the health of each server.
#[derive(Args)]
#[command(after_help = "Examples:\n  $ rutter operator autopilot state\n  \
                        $ rutter operator autopilot state -format=json")]
pub struct State {
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    connection: ConnectionFlags,
}

fn duration(text: &str) -> Result<String, String> {
    gocompat::duration::parse(text).map(|_| text.to_owned()).map_err(|error| error.to_string())
}

impl Autopilot {
    /// Runs the subcommand.
    pub async fn run(self) -> Outcome {
        match self {
            Autopilot::GetConfig(command) => command.run().await,
            Autopilot::SetConfig(command) => command.run().await,
            Autopilot::State(command) => command.run().await,
        }
    }
}

impl GetConfig {
    async fn run(self) -> Outcome {
        let client = self.connection.client()?;
        let found = client.get_json(CONFIGURATION, &self.connection.query()).await;
        let found =
            found.map_err(|error| format!("cannot query Autopilot configuration: {error}"))?;
        let names = [
            "CleanupDeadServers",
            "LastContactThreshold",
            "MaxTrailingLogs",
            "MinQuorum",
            "ServerStabilizationTime",
            "RedundancyZoneTag",
            "DisableUpgradeMigration",
            "UpgradeVersionTag",
        ];
        let lines = names.map(|name| {
            let value = cell(&found[name]);
            let value =
                if name.ends_with("Tag") { gocompat::quote(&value).to_string() } else { value };
            format!("{name} = {value}")
        });

        self.format.print(&found, || lines.join("\n"))
    }
}

impl SetConfig {
    async fn run(self) -> Outcome {
        let client = self.connection.client()?;
        let given: [(&str, Value); 8] = [
            ("CleanupDeadServers", self.cleanup_dead_servers.into()),
            ("LastContactThreshold", self.last_contact_threshold.into()),
            ("MaxTrailingLogs", self.max_trailing_logs.into()),
            ("MinQuorum", self.min_quorum.into()),
            ("ServerStabilizationTime", self.server_stabilization_time.into()),
            ("RedundancyZoneTag", self.redundancy_zone_tag.into()),
            ("DisableUpgradeMigration", self.disable_upgrade_migration.into()),
            ("UpgradeVersionTag", self.upgrade_version_tag.into()),
        ];
        let found = client
            .get_json(CONFIGURATION, &self.connection.write())
            .await
            .map_err(|error| error.to_string());
        let found = found
            .and_then(|it| it.as_object().cloned().ok_or_else(|| "it is no object".to_owned()));
        let mut found =
            found.map_err(|error| format!("cannot query Autopilot configuration: {error}"))?;
        let given = given.into_iter().filter(|(_, value)| !value.is_null());
        found.extend(given.map(|(name, value)| (name.to_owned(), value)));
        let body = Value::Object(found);
        let query: Query = self.connection.write().with("cas", &body["ModifyIndex"]);
        let written = client.put(CONFIGURATION, &query, body.to_string()).await;
        let written =
            written.map_err(|error| format!("cannot set Autopilot configuration: {error}"))?;
        if !written.is_true() {
            return Err("Configuration could not be atomically updated, please try again".into());
        }
        output::print("Configuration updated!");
        Ok(())
    }
}

impl State {
    async fn run(self) -> Outcome {
        let client = self.connection.client()?;
        let found = client.get_json("/v1/operator/autopilot/state", &self.connection.query()).await;
        let found = found.map_err(|error| format!("cannot query Autopilot state: {error}"))?;
        self.format.print(&found, || pretty(&found))
    }
}

fn pretty(state: &Value) -> String {
    // A label is the name of its field, with spaces.
    let line = |of: &Value, label: &str, indent: usize, width: usize| {
        let value = cell(&of[label.replace(' ', "")]);
        format!("{:indent$}{:width$}{value}", "", format!("{label}:"))
    };
    let head = ["Healthy", "Failure Tolerance", "Optimistic Failure Tolerance", "Leader"];
    let mut lines = Vec::from(head.map(|label| line(state, label, 0, 30)));
    lines.push("Voters:".to_owned());
    lines.extend(items(&state["Voters"]).iter().map(|id| format!("   {}", cell(id))));
    lines.push("Servers:".to_owned());
    let mut servers: Vec<_> = state["Servers"].as_object().into_iter().flatten().collect();
    servers.sort_by_key(|(id, _)| *id);
    for (_, server) in servers {
        lines.push(format!("   {}", cell(&server["ID"])));
        let labels =
            ["Name", "Address", "Version", "Status", "Node Type", "Node Status", "Healthy"];
        let labels = labels.into_iter().chain(["Last Contact", "Last Term", "Last Index"]);
        lines.extend(labels.map(|label| line(server, label, 6, 17)));
    }
    lines.join("\n")
}
