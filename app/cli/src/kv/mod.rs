//! `rutter kv`: reads and writes the key-value store.

mod delete;
mod entry;
mod entry_reader;
mod export;
mod get;
mod import;
mod list_splitter;
mod pair;
mod put;

pub use pair::Pair;

use super::dialect::Dialect;
use super::failure::Outcome;
use super::output;
use clap::Subcommand;
use std::fs::File;

/// Reads and writes the key-value store.
#[derive(Subcommand)]
pub enum Kv {
    /// Delete a key, or all keys with a prefix
    Delete(delete::Delete),
    /// Print all keys with a prefix as JSON
    Export(export::Export),
    /// Print the value of a key, or list keys
    Get(get::Get),
    /// Import the output of `kv export`
    Import(import::Import),
    /// List all keys with a prefix, as `get -recurse -keys` does
    #[command(hide = true, after_help = "Examples:\n  $ rutter kv list redis/")]
    List(get::Get),
    /// Write a key
    Put(put::Put),
}

impl Kv {
    /// Runs the subcommand.
    pub async fn run(self, dialect: Dialect) -> Outcome {
        match self {
            Kv::Delete(command) => command.run(dialect).await,
            Kv::Export(command) => command.run(dialect).await,
            Kv::Get(command) => command.run().await,
            Kv::Import(command) => command.run().await,
            Kv::List(command) => command.list().await,
            Kv::Put(command) => command.run(dialect).await,
        }
    }
}

/// The only positional argument, without a leading slash; empty if it is missing.
fn one_argument(arguments: &[String]) -> Result<String, String> {
    match arguments {
        [] => Ok(String::new()),
        [argument] => Ok(strip_leading_slash(argument).to_owned()),
        _ => Err(format!("Too many arguments (expected 1, got {})", arguments.len())),
    }
}

/// Removes one leading slash, as Consul's commands do: users type paths, but keys do not begin with a slash.
fn strip_leading_slash(key: &str) -> &str {
    key.strip_prefix('/').unwrap_or(key)
}

/// Opens a file; the error is worded as in Go.
fn open(file: &str) -> Result<File, String> {
    File::open(file).map_err(|error| {
        let error = output::file_error(&error).replacen("open:", &format!("open {file}:"), 1);
        format!("Failed to read file: {error}")
    })
}

/// Reads the data that an argument names: `@FILE`, `-` for stdin, or the argument itself.
pub(super) fn read_data(argument: &str) -> Result<Vec<u8>, String> {
    if let Some(file) = argument.strip_prefix('@') {
        let read = algorithms::input::document(open(file)?);
        read.map_err(|error| format!("Failed to read file: read {file}: {error}"))
    } else if argument == "-" {
        let read = algorithms::input::document(std::io::stdin().lock());
        read.map_err(|error| format!("Failed to read stdin: {error}"))
    } else {
        Ok(argument.as_bytes().to_vec())
    }
}
