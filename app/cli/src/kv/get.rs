//! `rutter kv get`.

use super::one_argument;
use super::pair::{Pair, for_each_row};
use crate::failure::Outcome;
use crate::flags::ConnectionFlags;
use crate::output::{self, items};
use clap::Args;
use client::{Client, Query, path};
use serde_json::json;

/// Prints the value of a key, or lists keys.
#[derive(Args)]
#[command(
    after_help = "Examples:\n  $ rutter kv get redis/config/connections\n  $ rutter kv get -detailed redis/config/connections\n  \
                        $ rutter kv get -recurse redis/\n  $ rutter kv get -keys redis/"
)]
pub struct Get {
    /// Print values in Base64
    #[arg(long)]
    base64: bool,
    /// Print the key's indexes, flags and session too
    #[arg(long)]
    detailed: bool,
    /// List the names of keys with this prefix, up to the next separator; with -recurse, all of them
    #[arg(long)]
    keys: bool,
    /// Print all keys with this prefix and their values
    #[arg(long)]
    recurse: bool,
    /// Separator at which -keys cuts names off
    #[arg(long, value_name = "TEXT", default_value = "/")]
    separator: String,
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: output::Format,
    #[command(flatten)]
    connection: ConnectionFlags,
    /// The key, or with -recurse or -keys a prefix
    #[arg(value_name = "KEY")]
    arguments: Vec<String>,
}

impl Get {
    /// Prints the value or the list; fails if a single key does not exist.
    pub async fn run(self) -> Outcome {
        let key = one_argument(&self.arguments)?;
        if key.is_empty() && !self.recurse && !self.keys {
            return Err("Missing KEY argument".into());
        }
        let client = self.connection.client()?;
        if self.keys {
            return self.print_names(&client, &key).await;
        }
        if self.format == output::Format::Json {
            return self.print_json(&client, &key).await;
        }
        if self.recurse {
            return self.print_pairs(&client, &key).await;
        }
        let found = client.find(&path("/v1/kv/", &key), &self.connection.query()).await;
        let found = found.and_then(|it| it.as_ref().map_or(Ok(Vec::new()), Pair::all));
        let found = found.map_err(|error| format!("cannot query the agent: {error}"))?;
        let Some(pair) = found.first() else {
            return Err(format!("No key exists at: {key}").into());
        };
        match self.detailed {
            true => output::print_bytes(&detailed(pair, self.base64)),
            false => output::print_bytes(&pair.shown(self.base64)),
        }
        Ok(())
    }

    /// Prints the names of all keys with the prefix.
    pub async fn list(self) -> Outcome {
        Get { recurse: true, keys: true, ..self }.run().await
    }

    /// Prints the rows as the agent returns them, so with their values in Base64.
    async fn print_json(&self, client: &Client, key: &str) -> Outcome {
        let query = self.connection.query().with_flag("recurse", self.recurse);
        let found = client.find_json(&path("/v1/kv/", key), &query).await;

        match found.map_err(|error| format!("cannot query the agent: {error}"))? {
            Some(rows) => output::print_json(&rows, "    "),
            None if self.recurse => output::print_json(&json!([]), "    "),
            None => Err(format!("No key exists at: {key}").into()),
        }
    }

    async fn print_names(&self, client: &Client, prefix: &str) -> Outcome {
        let mut query: Query = self.connection.query().with("keys", "");
        if !self.recurse {
            query.add_some("separator", Some(&self.separator));
        }

        let found = client.find_json(&path("/v1/kv/", prefix), &query).await;
        let found = found.map_err(|error| format!("cannot query the agent: {error}"))?;
        if self.format == output::Format::Json {
            return output::print_json(&found.unwrap_or_else(|| json!([])), "    ");
        }

        let names = found.unwrap_or_default();
        for name in items(&names) {
            output::print(&output::cell(name));
        }
        Ok(())
    }

    async fn print_pairs(&self, client: &Client, prefix: &str) -> Outcome {
        let query = self.connection.query().with("recurse", "");
        let mut is_first = true;
        let listed = for_each_row(client, prefix, &query, &mut |row| {
            let pair = Pair::read(row)?;
            if !self.detailed {
                output::print_bytes(&line(&pair, self.base64));
                return Ok(());
            }
            if !std::mem::take(&mut is_first) {
                output::print("");
            }
            output::print_bytes(&detailed(&pair, self.base64));
            Ok(())
        })
        .await;
        listed.map_err(|error| format!("cannot query the agent: {error}"))?;
        Ok(())
    }
}

/// `key:value`; the value is not escaped.
fn line(pair: &Pair, base64: bool) -> Vec<u8> {
    [output::escaped(&pair.key).as_bytes(), b":", &pair.shown(base64)].concat()
}

fn detailed(pair: &Pair, base64: bool) -> Vec<u8> {
    let session = if pair.session.is_empty() { "-" } else { &pair.session };
    let rows = [
        ("CreateIndex", pair.create_index.to_string()),
        ("Flags", pair.flags.to_string()),
        ("Key", pair.key.clone()),
        ("LockIndex", pair.lock_index.to_string()),
        ("ModifyIndex", pair.modify_index.to_string()),
        ("Session", session.to_owned()),
        ("Value", String::new()),
    ];
    let mut shown = output::pairs(&rows.map(|(name, value)| (name.to_owned(), value))).into_bytes();
    shown.extend(pair.shown(base64));
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_escaped_and_values_are_not() {
        let key = "a\u{1b}[2J\n\u{202e}b".to_owned();
        let value = b"\x1b[2J\n".to_vec();
        let pair = Pair { key, value, ..Pair::default() };
        assert_eq!(line(&pair, false), b"a\\x1b[2J\\n\\u202eb:\x1b[2J\n");
    }

    #[test]
    fn a_key_without_a_session_shows_a_dash() {
        let pair = Pair { key: "a".into(), value: b"x".to_vec(), flags: 42, ..Pair::default() };
        let expected = [
            "CreateIndex      0",
            "Flags            42",
            "Key              a",
            "LockIndex        0",
            "ModifyIndex      0",
            "Session          -",
            "Value            eA==",
        ];
        assert_eq!(String::from_utf8(detailed(&pair, true)), Ok(expected.join("\n")));
    }
}
