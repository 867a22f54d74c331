//! `rutter kv put`.

use super::{read_data, strip_leading_slash};
use crate::dialect::Dialect;
use crate::failure::Outcome;
use crate::flags::ConnectionFlags;
use crate::output;
use clap::Args;
use client::{Client, Query, path};

/// Writes a key.
#[derive(Args)]
#[command(
    after_help = "Examples:\n  $ rutter kv put redis/config/connections 5\n  $ rutter kv put program/license @license.lic\n  \
                        $ echo abcd | rutter kv put program/license -\n  \
                        $ rutter kv put -cas -modify-index=844 redis/config/connections 6"
)]
pub struct Put {
    /// Acquire the lock on the key for -session
    #[arg(long)]
    acquire: bool,
    /// Decode the value from Base64
    #[arg(long)]
    base64: bool,
    /// Write only if the key's ModifyIndex still is -modify-index
    #[arg(long)]
    cas: bool,
    /// Number to store with the value, for the client's own use
    #[arg(long, value_name = "NUMBER", default_value_t = 0, hide_default_value = true)]
    flags: u64,
    /// Index to compare with; see -cas
    #[arg(long, value_name = "INDEX", default_value_t = 0, hide_default_value = true)]
    modify_index: u64,
    /// Release the lock on the key
    #[arg(long)]
    release: bool,
    /// Session that acquires or releases the lock
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    session: String,
    #[command(flatten)]
    connection: ConnectionFlags,
    /// The key, and the value as text, @FILE or - for stdin
    #[arg(value_names = ["KEY", "VALUE"], num_args = 0.., allow_hyphen_values = true)]
    arguments: Vec<String>,
}

impl Put {
    /// Writes the key and confirms it.
    pub async fn run(self, dialect: Dialect) -> Outcome {
        let (key, value) = self.key_and_value()?;
        if (self.release || self.acquire) && self.session.is_empty() {
            return Err("Missing -session (required with -acquire and -release)".into());
        }
        if self.cas && self.modify_index == 0 {
            return Err("Must specify -modify-index with -cas!".into());
        }

        let client = self.connection.client()?;
        if dialect == Dialect::Rutter && self.may_have_lost_its_value() {
            self.refuse_to_erase(&client, &key).await?;
        }

        let done = client.put(&path("/v1/kv/", &key), &self.query(), value).await;
        match done {
            Err(error) if self.cas => Err(format!("Did not write to {key}: {error}").into()),
            Err(error) => Err(format!("Failed writing data: {error}").into()),
            Ok(response) => self.report(&key, response.is_true()),
        }
    }

    /// Whether the value may be a variable that was not set. Locks and `-cas` name what they expect, and often need no value.
    fn may_have_lost_its_value(&self) -> bool {
        let is_conditional = self.cas || self.acquire || self.release;

        !is_conditional && self.arguments.get(1).is_none_or(String::is_empty)
    }

    async fn refuse_to_erase(&self, client: &Client, key: &str) -> Outcome {
        let query = self.connection.write().with_flag("raw", true);
        let stored = client.find(&path("/v1/kv/", key), &query).await;
        let stored = stored.map_err(|error| format!("Failed writing data: {error}"))?;

        if stored.is_some_and(|response| !response.body.is_empty()) {
            let advice = "to erase its value, pass @/dev/null";
            return Err(
                format!("the new value of {key} is empty; {advice}. Nothing was changed.").into()
            );
        }
        Ok(())
    }

    fn key_and_value(&self) -> Result<(String, Vec<u8>), String> {
        let (key, value) = match self.arguments.as_slice() {
            [] => return Err("Missing KEY argument".to_owned()),
            [key] => (key, Vec::new()),
            [key, value] => (key, read_data(value)?),
            arguments => {
                let given = arguments.len();
                return Err(format!("Too many arguments (expected 1 or 2, got {given})"));
            }
        };
        let key = strip_leading_slash(key).to_owned();
        if !self.base64 {
            return Ok((key, value));
        }
        let text = algorithms::text::decode_lossy(&value);
        let decoded = gocompat::base64::decode(&text);
        Ok((key, decoded.map_err(|error| format!("Cannot base 64 decode data: {error}"))?))
    }

    fn query(&self) -> Query {
        let query = self.connection.write();
        let query = if self.flags == 0 { query } else { query.with("flags", self.flags) };
        if self.cas {
            query.with("cas", self.modify_index)
        } else if self.acquire {
            query.with("acquire", &self.session)
        } else if self.release {
            query.with("release", &self.session)
        } else {
            query
        }
    }

    fn report(&self, key: &str, done: bool) -> Outcome {
        let (success, failure) = if self.cas {
            ("Data written to", format!("Did not write to {key}: CAS failed"))
        } else if self.acquire {
            ("Lock acquired on", "Did not acquire lock".to_owned())
        } else if self.release {
            ("Lock released on", "Did not release lock".to_owned())
        } else {
            ("Data written to", format!("Did not write to {key}"))
        };
        if !done {
            return Err(failure.into());
        }
        output::print(&format!("Success! {success}: {key}"));
        Ok(())
    }
}
