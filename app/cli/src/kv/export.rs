//! `rutter kv export`: prints the keys while they are received, so memory use does not depend on their number.

use super::one_argument;
use super::pair::{Listing, for_each_row};
use crate::dialect::Dialect;
use crate::failure::Outcome;
use crate::flags::ConnectionFlags;
use crate::output::escaped_json;
use clap::Args;
use serde::Deserialize;
use std::io::{self, BufWriter, Write};

/// Prints all keys with a prefix as JSON.
#[derive(Args)]
#[command(
    after_help = "Examples:\n  $ rutter kv export redis/\n  $ rutter kv export > backup.json"
)]
pub struct Export {
    #[command(flatten)]
    connection: ConnectionFlags,
    /// Prefix of the keys to export; default: all keys
    #[arg(value_name = "PREFIX")]
    arguments: Vec<String>,
}

/// The members of a response's row that are printed.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Row {
    key: String,
    #[serde(default)]
    flags: u64,
    value: Option<String>,
}

impl Export {
    /// Prints a JSON array of keys, flags and Base64 values.
    pub async fn run(self, dialect: Dialect) -> Outcome {
        let prefix = one_argument(&self.arguments)?;
        let query = self.connection.query().with("recurse", "");
        let client = self.connection.client()?;
        let mut out = ArrayWriter::new(BufWriter::new(io::stdout().lock()));
        let read = for_each_row(&client, &prefix, &query, &mut |row| {
            let row: Row = serde_json::from_slice(row).map_err(|error| error.to_string())?;
            out.row(&row).unwrap_or_else(closed);
            Ok(())
        })
        .await;
        // On an error the array is left unterminated, so that a partial export is not mistaken for a complete one.
        let listing = read.map_err(|error| format!("cannot query the agent: {error}"))?;

        // An empty export would pass for a backup.
        if listing == Listing::Hidden && dialect == Dialect::Rutter {
            return Err("nothing was exported, because the token may read no key there. Use a token with key:read.".into());
        }
        out.end().unwrap_or_else(closed);
        Ok(())
    }
}

/// A closed pipe ends the program without a message.
fn closed(_: io::Error) {
    std::process::exit(1);
}

/// Writes the JSON array with the indentation of Consul's command.
struct ArrayWriter<W> {
    out: W,
    has_rows: bool,
}

impl<W: Write> ArrayWriter<W> {
    fn new(out: W) -> ArrayWriter<W> {
        ArrayWriter { out, has_rows: false }
    }

    fn row(&mut self, row: &Row) -> io::Result<()> {
        let begin = if self.has_rows { ",\n" } else { "[\n" };
        self.has_rows = true;
        let key = serde_json::to_string(&row.key)?;
        let key = escaped_json(&key);
        let flags = row.flags;
        write!(
            self.out,
            "{begin}\t{{\n\t\t\"key\": {key},\n\t\t\"flags\": {flags},\n\t\t\"value\": "
        )?;
        serde_json::to_writer(&mut self.out, row.value.as_deref().unwrap_or_default())?;
        self.out.write_all(b"\n\t}")
    }

    fn end(&mut self) -> io::Result<()> {
        self.out.write_all(if self.has_rows { b"\n]\n" } else { b"[]\n" })?;
        self.out.flush()
    }
}
