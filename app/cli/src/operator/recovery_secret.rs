//! `rutter operator recovery-secret`.
//!
//! The new secret is printed before it is sent. So however the command ends, the servers never use a secret that the
//! operator has not seen.

use crate::failure::{CommandFailure, Outcome};
use crate::flags::ClientFlags;
use crate::{output, status};
use api::{RecoverySecretChange, RecoverySecretHolder};
use clap::Args;
use client::{Client, Query};
use model::acl::Secret;
use std::path::PathBuf;

const PATH: &str = "/v1/rutter/recovery-secret";

/// Replaces the recovery secret on all servers.
#[derive(Args)]
#[command(
    long_about = "Replaces the recovery secret on all servers of the datacenter, and prints the new secret. Servers that \
                  are down get it when they return. Nodes with scheduled backups then save a new backup; earlier \
                  backups still need the old secret. Run it on a server, or with an operator's credentials. It needs \
                  acl:write.",
    after_help = "Examples:\n  $ rutter operator recovery-secret -replace\n  \
                  $ rutter operator recovery-secret -replace -secret-file=new.secret"
)]
pub struct RecoverySecret {
    /// Replace the secret, or give a cluster its first secret
    #[arg(long, required = true)]
    replace: bool,
    /// File with the new secret; default: a random secret
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
    #[command(flatten)]
    client: ClientFlags,
}

impl RecoverySecret {
    /// Replaces the secret, and says what is left to do.
    pub async fn run(self) -> Outcome {
        if !self.replace {
            return Err("Nothing changed. To replace the recovery secret, add -replace".into());
        }
        let client = self.client.client()?;
        let secret = self.new_secret()?;

        // A refusal must not print a secret, and a client agent must not receive it.
        let trial = put(&client, &Query::new().with_flag("dry-run", true), String::new()).await;
        trial.map_err(|cause| format!("The recovery secret was not replaced: {cause}"))?;

        if self.secret_file.is_none() {
            output::print(&format!("Recovery secret: {}\n", secret.0));
        }

        let change = RecoverySecretChange { secret: secret.0.to_string() };
        let body = serde_json::to_string(&change).map_err(|error| error.to_string())?;
        let holders = put(&client, &Query::new(), body).await.map_err(|cause| {
            format!(
                "The replacement did not finish: {cause}\nBackups may now use either secret. Keep both, and rerun the \
                 command."
            )
        })?;

        output::print(&summary(&holders));
        if has_other_datacenters(&client).await {
            output::print(
                "The other datacenters keep their secret. To give them this secret, run the command with -secret-file \
                 in each of them.",
            );
        }
        Ok(())
    }

    fn new_secret(&self) -> Result<Secret, CommandFailure> {
        let Some(file) = &self.secret_file else {
            return Ok(Secret(pki::random_secret().map_err(|error| error.to_string())?.into()));
        };

        server::snapshots::read_secret(file).map_err(|error| {
            let cause = output::file_error(&error);
            format!("cannot read the secret in {}: {cause}; nothing changed", file.display()).into()
        })
    }
}

async fn put(
    client: &Client,
    query: &Query,
    body: String,
) -> Result<Vec<RecoverySecretHolder>, String> {
    let response = client.put(PATH, query, body).await;

    response.and_then(|response| response.parse()).map_err(status::reason)
}

async fn has_other_datacenters(client: &Client) -> bool {
    let datacenters = client.get_json("/v1/catalog/datacenters", &Query::new()).await;
    datacenters.is_ok_and(|names| output::items(&names).len() > 1)
}

fn summary(holders: &[RecoverySecretHolder]) -> String {
    let current = holders.iter().filter(|holder| holder.current).count();
    let mut lines = vec![format!(
        "Replaced the recovery secret on {current} of {} servers. New scheduled backups follow within seconds.\n\
         Keep the secret away from the servers. To rebuild from an earlier backup, you need the old secret.",
        holders.len()
    )];

    for RecoverySecretHolder { address, current, secret_file } in holders {
        if !current {
            lines.push(format!(
                "The server at {address} gets the secret once it is reachable and able to store it."
            ));
        }
        if let Some(file) = secret_file {
            lines.push(format!(
                "The scheduled backups of {address} still use the secret in {file}. Replace that too, or remove \
                 snapshot.secret_file there."
            ));
        }
    }
    lines.join("\n")
}
