//! `rutter keyring`.
//!
//! Source: Consul, `command/keyring`, whose output this is.

use super::failure::Outcome;
use super::output::{self, cell, escaped, items};
use super::requests::Common;
use clap::Args;
use client::{Client, ClientError, Query};
use http::Method;
use serde_json::{Value, json};
use std::fmt::Write;
use std::time::Duration;

const PATH: &str = "/v1/operator/keyring";

/// The agent lists the keys of all members and then changes them, each within 30 s.
const TIMEOUT: Duration = Duration::from_secs(70);

/// Lists and replaces the keys for gossip encryption on all members.
#[derive(Args)]
#[command(
    long_about = "Lists and replaces the keys for gossip encryption on all members that are alive. To replace a key: \
                  -install the new one, -use it, and -remove the old one.",
    after_help = "Examples:\n  $ rutter keyring -list\n  $ rutter keyring -install=\"$(rutter keygen)\""
)]
pub struct Keyring {
    /// Add a key, with which the members then also decrypt
    #[arg(long, value_name = "KEY", default_value = "", hide_default_value = true)]
    install: String,
    /// Encrypt with this key, which must be installed on all members
    #[arg(long = "use", value_name = "KEY", default_value = "", hide_default_value = true)]
    primary: String,
    /// Remove a key with which no member encrypts
    #[arg(long, value_name = "KEY", default_value = "", hide_default_value = true)]
    remove: String,
    /// List all keys, and how many members have each
    #[arg(long)]
    list: bool,
    /// List the keys with which members encrypt
    #[arg(long)]
    list_primary: bool,
    /// Accepted from 0 to 5; without effect, because each member responds by TCP
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    relay_factor: i64,
    /// With -list: leave out the section of the servers, WAN
    #[arg(long)]
    local_only: bool,
    #[command(flatten)]
    common: Common,
}

impl Keyring {
    /// Makes the one request that the flags select.
    pub async fn run(self) -> Outcome {
        let changes = [
            (Method::POST, &self.install, "Installing new gossip encryption key"),
            (Method::PUT, &self.primary, "Changing primary gossip encryption key"),
            (Method::DELETE, &self.remove, "Removing gossip encryption key"),
        ];
        let mut changes: Vec<_> =
            changes.into_iter().filter(|(_, key, _)| !key.is_empty()).collect();
        match changes.len() + usize::from(self.list || self.list_primary) {
            0 => {
                return Err(
                    "One of -list, -list-primary, -install, -use and -remove is required".into()
                );
            }
            1 => {}
            _ => return Err("Only a single action is allowed".into()),
        }
        if !(0..=5).contains(&self.relay_factor) {
            return Err("Relay factor must be in range: [0, 5]".into());
        }
        if self.local_only && !self.list {
            return Err("local-only can only be set for list requests".into());
        }
        let client = self.common.client()?;
        let query = Query::new().with_timeout(TIMEOUT);
        let done = match changes.pop() {
            Some((method, key, announcement)) => {
                output::print(&format!("==> {announcement}..."));
                change(&client, method, key, &query).await
            }
            None if self.common.format == output::Format::Json => {
                match self.pools(&client, query).await {
                    Ok(pools) => return output::print_json(&pools, "    "),
                    Err(error) => Err(error),
                }
            }
            None => self.print_keys(&client, query).await,
        };
        Ok(done.map_err(|error| error.to_string())?)
    }

    async fn pools(&self, client: &Client, query: Query) -> Result<Value, ClientError> {
        client
            .get_json(PATH, &query.with_some("local-only", self.local_only.then_some("true")))
            .await
    }

    async fn print_keys(&self, client: &Client, query: Query) -> Result<(), ClientError> {
        let (which, field) = if self.list { ("", "Keys") } else { ("primary ", "PrimaryKeys") };
        output::print(&format!("==> Gathering installed {which}encryption keys..."));
        let pools = self.pools(client, query).await?;
        items(&pools).iter().for_each(|pool| output::print(&section(pool, field)));
        Ok(())
    }
}

/// Makes a change, and warns of the members that it cannot have reached.
async fn change(
    client: &Client,
    method: Method,
    key: &str,
    query: &Query,
) -> Result<(), ClientError> {
    client.request(method, PATH, query, json!({ "Key": key }).to_string()).await?;
    // The change is made, whether or not the members can be read.
    let members = client.get_json("/v1/agent/members", &Query::new()).await;
    let members = members.unwrap_or_default();
    // Consul's number for a failed member.
    let failed = items(&members).iter().filter(|member| member["Status"] == 4);
    let failed: Vec<String> = failed.map(|member| cell(&member["Name"])).collect();
    if !failed.is_empty() {
        output::eprint(&format!(
            "Warning: failed members were not changed: {}. Each catches up when it returns, if it has one of the \
             installed keys",
            failed.join(", ")
        ));
    }
    Ok(())
}

fn section(pool: &Value, field: &str) -> String {
    let mut text = match pool["WAN"] == true {
        true => "\nWAN:".to_owned(),
        false => format!("\n{} (LAN):", cell(&pool["Datacenter"])),
    };
    // Writing to a string does not fail.
    for (member, message) in pool["Messages"].as_object().into_iter().flatten() {
        let _ = write!(text, "\n  ===> {}: {}", escaped(member), cell(message));
    }
    for (key, count) in pool[field].as_object().into_iter().flatten() {
        let _ = write!(text, "\n  {} [{count}/{}]", escaped(key), pool["NumNodes"]);
    }
    text
}
