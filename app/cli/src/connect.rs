//! `rutter connect ca`: reads and changes the configuration of the cluster's certificate authority.

use super::failure::Outcome;
use super::flags::ConnectionFlags;
use super::output;
use clap::{Args, Subcommand};
use client::{Client, Query};
use serde_json::{Value, json};
use std::path::PathBuf;

const PATH: &str = "/v1/connect/ca/configuration";
const FORCE: &str = "ForceWithoutCrossSigning";

/// Manages the certificate authority.
#[derive(Subcommand)]
pub enum Connect {
    /// Inspect and change the certificate authority of the cluster
    #[command(subcommand)]
    Ca(CaCommand),
}

#[derive(Subcommand)]
pub enum CaCommand {
    /// Print the configuration as JSON
    #[command(after_help = "Examples:\n  $ rutter connect ca get-config")]
    GetConfig(ConnectionFlags),
    /// Replace the root by a new one, and keep the configuration
    #[command(after_help = "Examples:\n  $ rutter connect ca rotate")]
    Rotate(Change),
    /// Replace the configuration with the contents of a JSON file
    #[command(after_help = "Examples:\n  $ rutter connect ca set-config -config-file ca.json")]
    SetConfig {
        /// The file
        #[arg(long, value_name = "FILE")]
        config_file: Option<PathBuf>,
        #[command(flatten)]
        change: Change,
    },
}

#[derive(Args)]
pub struct Change {
    /// Do not let the old root sign the new one; services then reject new certificates until they have the new root, whereas nodes follow
    #[arg(long)]
    force_without_cross_signing: bool,
    #[command(flatten)]
    connection: ConnectionFlags,
}

impl Connect {
    /// Runs the subcommand.
    pub async fn run(self) -> Outcome {
        let Connect::Ca(command) = self;
        match command {
            CaCommand::GetConfig(connection) => {
                let client = connection.client()?;
                output::print_json(&read(&client, &connection).await?, "\t")
            }
            CaCommand::Rotate(change) => rotate(change).await,
            CaCommand::SetConfig { config_file, change } => set(config_file, change).await,
        }
    }
}

async fn read(client: &Client, connection: &ConnectionFlags) -> Result<Value, String> {
    let response = client.get_json(PATH, &connection.query()).await;
    response.map_err(|error| format!("cannot query CA configuration: {error}"))
}

async fn write(client: &Client, query: &Query, configuration: &Value, done: &str) -> Outcome {
    let response = client.put(PATH, query, configuration.to_string()).await;
    response.map_err(|error| format!("cannot set CA configuration: {error}"))?;
    output::print(done);
    Ok(())
}

async fn set(
    file: Option<PathBuf>,
    Change { force_without_cross_signing, connection }: Change,
) -> Outcome {
    let file = file.ok_or("The -config-file flag is required")?;
    let text = std::fs::File::open(&file)
        .and_then(algorithms::text::read)
        .map_err(|error| format!("cannot read config file: {}: {error}", file.display()))?;
    let parsed = serde_json::from_str(&text)
        .map_err(|error| format!("cannot parse config file: {error}"))?;
    let Value::Object(mut configuration) = parsed else {
        return Err("cannot parse config file: it must have one object".into());
    };
    if force_without_cross_signing {
        configuration.shift_remove(FORCE);
        configuration.insert(FORCE.to_owned(), true.into());
    }
    let client = connection.client()?;
    write(&client, &connection.write(), &configuration.into(), "Configuration updated!").await
}

async fn rotate(Change { force_without_cross_signing, connection }: Change) -> Outcome {
    let client = connection.client()?;
    let old = read(&client, &connection).await?;
    let mut config = old["Config"].as_object().cloned().unwrap_or_default();
    config.insert("Rotate".to_owned(), true.into());
    let new = json!({ "Provider": old["Provider"], "Config": config, FORCE: force_without_cross_signing });
    let query = connection.write().with_some("cas", Some(&old["ModifyIndex"].to_string()));
    write(&client, &query, &new, "Root rotated!").await
}
