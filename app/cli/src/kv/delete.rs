//! `rutter kv delete`.

use super::one_argument;
use crate::dialect::Dialect;
use crate::failure::Outcome;
use crate::flags::ConnectionFlags;
use crate::output::{self, items};
use clap::Args;
use client::{Client, path};
use http::Method;

/// Deletes a key, or all keys with a prefix.
#[derive(Args)]
#[command(
    after_help = "Examples:\n  $ rutter kv delete redis/config/connections\n  $ rutter kv delete -recurse redis/\n  \
                        $ rutter kv delete -cas -modify-index=844 redis/config/connections"
)]
pub struct Delete {
    /// Delete all keys
    #[arg(long, conflicts_with = "arguments")]
    all: bool,
    /// Delete only if the key's ModifyIndex still is -modify-index
    #[arg(long)]
    cas: bool,
    /// With -recurse, delete both a folder and its neighbours whose names begin alike
    #[arg(long)]
    force: bool,
    /// Index to compare with; see -cas
    #[arg(long, value_name = "INDEX", default_value_t = 0, hide_default_value = true)]
    modify_index: u64,
    /// Delete all keys with this prefix
    #[arg(long)]
    recurse: bool,
    #[command(flatten)]
    connection: ConnectionFlags,
    /// The key, or with -recurse a prefix
    #[arg(value_name = "KEY")]
    arguments: Vec<String>,
}

impl Delete {
    /// Deletes the key or keys and confirms it.
    pub async fn run(mut self, dialect: Dialect) -> Outcome {
        self.recurse |= self.all;
        let key = one_argument(&self.arguments)?;
        self.check(&key)?;

        let client = self.connection.client()?;
        if dialect == Dialect::Rutter && self.recurse && !self.force {
            self.spare_neighbours(&client, &key).await?;
        }

        let query = self.connection.write().with_flag("recurse", self.recurse);
        let query = if self.cas { query.with("cas", self.modify_index) } else { query };
        let path = path("/v1/kv/", &key);
        let done = client.request(Method::DELETE, &path, &query, "").await;
        let response = done.map_err(|error| match (self.recurse, self.cas) {
            (true, _) => format!("Did not delete prefix {key}: {error}"),
            (_, true) => format!("Did not delete key {key}: {error}"),
            _ => format!("cannot delete key {key}: {error}"),
        })?;
        if self.cas && !response.is_true() {
            return Err(format!("Did not delete key {key}: CAS failed").into());
        }
        let what = if self.recurse { "keys with prefix" } else { "key" };
        output::print(&format!("Success! Deleted {what}: {key}"));
        Ok(())
    }

    /// Refuses the prefix `app` if it selects both the folder `app/` and a neighbour such as `app2/`, because its user has
    /// probably forgotten the slash. A prefix that names no folder, such as `tmp-`, is meant as a prefix.
    async fn spare_neighbours(&self, client: &Client, prefix: &str) -> Outcome {
        if prefix.is_empty() || prefix.ends_with('/') {
            return Ok(());
        }

        let query = self.connection.query().with("keys", "").with("separator", "/");
        let found = client.find_json(&path("/v1/kv/", prefix), &query).await;
        let found = found.map_err(|error| format!("Did not delete prefix {prefix}: {error}"))?;
        let names = Vec::from_iter(found.iter().flat_map(items).filter_map(|name| name.as_str()));

        let folder = format!("{prefix}/");
        match names.iter().find(|name| **name != prefix && **name != folder) {
            Some(neighbour) if names.contains(&folder.as_str()) => Err(format!(
                "the prefix {prefix} also selects {neighbour}; for the folder alone, write {folder}, \
                 and for all of them, pass -force. Nothing was changed."
            )
            .into()),
            _ => Ok(()),
        }
    }

    fn check(&self, key: &str) -> Result<(), String> {
        let error = if key.is_empty() && !self.recurse {
            "Missing KEY argument"
        } else if self.cas && self.modify_index == 0 {
            "Cannot delete a key that does not exist. Provide a -modify-index greater than than 0."
        } else if self.modify_index != 0 && !self.cas {
            "Cannot specify -modify-index without -cas!"
        } else if self.recurse && self.cas {
            "Cannot specify both -cas and -recurse!"
        } else {
            return Ok(());
        };
        Err(error.to_owned())
    }
}
