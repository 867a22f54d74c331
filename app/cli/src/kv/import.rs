//! `rutter kv import`: reads the input in chunks and writes the keys in transactions.
//!
//! A server may reject a transaction although it would accept most of its keys: because it is too long, because one
//! key is not allowed, or because transactions are disabled. The keys are then written one by one, which also shows
//! which of them is rejected.

use super::entry::Entry;
use super::entry_reader::EntryReader;
use super::strip_leading_slash;
use crate::failure::Outcome;
use crate::flags::ConnectionFlags;
use crate::{output, progress};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use client::{Client, ClientError, Query, path};
use indicatif::ProgressBar;
use serde_json::{Value, json};

/// The maximum number of operations in a transaction.
const MAX_OPERATIONS: usize = 128;

/// The maximum length of a transaction; servers can set another one (`limits.txn_max_req_len`).
const MAX_LENGTH: usize = 512 << 10;

/// Imports the output of `kv export`.
#[derive(Args)]
#[command(
    long_about = "Writes the keys of a JSON array, in the format of `kv export` or of GET /v1/kv/?recurse. Keys are \
                  written in transactions; the name of each is printed once it is written. A file is checked first: \
                  if it is damaged, nothing is written.",
    after_help = "Examples:\n  $ rutter kv import @backup.json\n  $ rutter kv export redis/ | rutter kv import -\n  \
                        $ rutter kv import -prefix=copy/ @backup.json"
)]
pub struct Import {
    /// Prefix to add to every key
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    prefix: String,
    #[command(flatten)]
    connection: ConnectionFlags,
    /// The JSON text, @FILE or - for stdin
    #[arg(value_name = "DATA", allow_hyphen_values = true)]
    arguments: Vec<String>,
}

impl Import {
    /// Writes the keys in their order and prints the name of each.
    pub async fn run(self) -> Outcome {
        let mut reader = self.open_input()?;
        let client = self.connection.client()?;
        reader.check().map_err(|error| format!("Cannot unmarshal data: {error}"))?;
        let progress = progress::bytes("0 keys", reader.length());
        let query = self.connection.write();
        let mut writer = Writer::new(&client, query, progress);
        let written = self.write(&mut reader, &mut writer).await;
        writer.progress.finish_and_clear();
        written.map_err(|error| format!("{error}\n{}", writer.summary()).into())
    }

    fn open_input(&self) -> Result<EntryReader, String> {
        match self.arguments.as_slice() {
            [] => Err("Missing DATA argument".to_owned()),
            [argument] if argument.is_empty() => Err("Empty DATA argument".to_owned()),
            [argument] => EntryReader::open(argument),
            arguments => Err(format!("Too many arguments (expected 1, got {})", arguments.len())),
        }
    }

    async fn write(&self, reader: &mut EntryReader, writer: &mut Writer<'_>) -> Result<(), String> {
        let prefix = strip_leading_slash(&self.prefix);
        loop {
            let entries = match reader.next() {
                Ok(Some(entries)) => entries,
                Ok(None) => return writer.flush().await,
                Err(error) => {
                    writer.flush().await?;
                    return Err(format!("Cannot unmarshal data: {error}"));
                }
            };
            writer.read = reader.bytes_read;
            for entry in entries {
                let key = format!("{prefix}{}", entry.key);
                writer.add(Entry { key, ..entry }).await?;
            }
        }
    }
}

/// The length of an operation without its key and value, plus a comma and the brackets of the array.
const OPERATION_OVERHEAD: usize =
    r#"{"KV":{"Verb":"set","Key":,"Value":"","Flags":18446744073709551615}},[]"#.len();

/// A key to write.
struct PendingWrite {
    key: String,
    flags: u64,
    value: Vec<u8>,
    namespace: String,
    /// The maximum length that it adds to a transaction.
    length: usize,
}

/// Writes keys in their order, in transactions as large as the server accepts.
struct Writer<'c> {
    client: &'c Client,
    query: Query,
    progress: ProgressBar,
    /// Bytes read so far.
    read: u64,
    /// The keys of the next transaction.
    pending: Vec<PendingWrite>,
    /// The length of the next transaction.
    length: usize,
    max_operations: usize,
    max_length: usize,
    written: u64,
    /// The last key that was written.
    last: String,
    /// The first and last key of a request without a response: it is unknown whether they were written.
    unknown: Option<(String, String)>,
}

impl<'c> Writer<'c> {
    fn new(client: &'c Client, query: Query, progress: ProgressBar) -> Writer<'c> {
        Writer {
            client,
            query,
            progress,
            read: 0,
            pending: Vec::new(),
            length: 0,
            max_operations: MAX_OPERATIONS,
            max_length: MAX_LENGTH,
            written: 0,
            last: String::new(),
            unknown: None,
        }
    }

    /// Adds a key; writes the pending ones first if it does not fit into their transaction.
    async fn add(&mut self, entry: Entry) -> Result<(), String> {
        let write = match PendingWrite::from_entry(entry) {
            Ok(write) => write,
            Err(error) => {
                self.flush().await?;
                return Err(error);
            }
        };
        let length = write.length;
        if self.pending.len() >= self.max_operations || self.length + length > self.max_length {
            self.flush().await?;
        }
        self.length += length;
        self.pending.push(write);
        Ok(())
    }

    /// Writes all pending keys.
    async fn flush(&mut self) -> Result<(), String> {
        self.length = 0;
        let pending = std::mem::take(&mut self.pending);
        let mut rest = pending.as_slice();
        while !rest.is_empty() {
            let (now, later) = rest.split_at(self.fitting(rest).max(1));
            let done = match now {
                [write] => self.write(write).await?,
                writes => self.transact(writes).await?,
            };
            if done {
                rest = later;
            }
        }
        Ok(())
    }

    /// How many of these keys fit into a transaction. Keys with a namespace are written alone: transactions ignore it,
    /// but a single write with an unknown namespace is rejected.
    fn fitting(&self, writes: &[PendingWrite]) -> usize {
        let mut length = 0;
        let fits = |write: &&PendingWrite| {
            length += write.length;
            length <= self.max_length && write.namespace.is_empty()
        };
        writes.iter().take(self.max_operations).take_while(fits).count()
    }

    /// Writes several keys in a transaction, or one by one if the server rejects it. Returns false if the caller must
    /// retry with fewer keys.
    async fn transact(&mut self, writes: &[PendingWrite]) -> Result<bool, String> {
        let operations: Vec<String> = writes.iter().map(PendingWrite::operation).collect();
        let body = format!("[{}]", operations.join(","));
        let length = body.len();
        match self.client.put("/v1/txn", &self.query, body).await {
            Ok(_) => self.done(writes),
            Err(ClientError::ErrorStatus { code: 413, .. }) => {
                self.max_operations = writes.len() / 2;
                self.max_length = length / 2;
                return Ok(false);
            }
            Err(ClientError::ErrorStatus { code, .. }) => {
                // These statuses mean that transactions are not available at all; others concern only these keys.
                if matches!(code, 403..=405 | 501) {
                    self.max_operations = 1;
                }
                for write in writes {
                    self.write(write).await?;
                }
            }
            Err(error) => return Err(self.failed(&error, writes)),
        }
        Ok(true)
    }

    /// Writes one key.
    async fn write(&mut self, write: &PendingWrite) -> Result<bool, String> {
        let query = self.query.clone().with_some("ns", Some(&write.namespace));
        let query = if write.flags == 0 { query } else { query.with("flags", write.flags) };
        let path = path("/v1/kv/", &write.key);
        let written = self.client.put(&path, &query, write.value.clone()).await;
        let write = std::slice::from_ref(write);
        match written {
            Ok(_) => self.done(write),
            Err(error) => return Err(self.failed(&error, write)),
        }
        Ok(true)
    }

    /// Prints the names of keys that were written.
    fn done(&mut self, writes: &[PendingWrite]) {
        let lines: Vec<String> =
            writes.iter().map(|write| format!("Imported: {}", write.key)).collect();
        self.progress.suspend(|| output::print(&lines.join("\n")));
        self.written += writes.len() as u64;
        if let Some(write) = writes.last() {
            self.last.clone_from(&write.key);
        }
        self.progress.set_position(self.read);
        self.progress.set_message(format!("{} keys", self.written));
    }

    fn failed(&mut self, error: &ClientError, writes: &[PendingWrite]) -> String {
        let [first, ..] = writes else { return error.to_string() };
        if error.may_have_been_applied() {
            let last = writes.last().unwrap_or(first);
            self.unknown = Some((first.key.clone(), last.key.clone()));
        }
        format!("Failed writing data for key {}: {error}", first.key)
    }

    /// What had been written when the import failed.
    fn summary(&self) -> String {
        let written = match self.written {
            0 => "No key was written".to_owned(),
            1 => format!("1 key was written: {}", self.last),
            n => format!("{n} keys were written, the last of them {}", self.last),
        };
        match &self.unknown {
            None => format!("{written}."),
            Some((first, last)) if first == last => {
                format!("{written}. It is unknown whether {first} was written.")
            }
            Some((first, last)) => {
                format!(
                    "{written}. It is unknown whether the keys from {first} to {last} were written."
                )
            }
        }
    }
}

impl PendingWrite {
    fn from_entry(entry: Entry) -> Result<PendingWrite, String> {
        let Entry { key, flags, value, namespace } = entry;
        let value = gocompat::base64::decode(&value)
            .map_err(|error| format!("cannot decode the Base64 value for key {key}: {error}"))?;
        let length = OPERATION_OVERHEAD
            + Value::from(key.as_str()).to_string().len()
            + value.len().div_ceil(3) * 4;
        Ok(PendingWrite { key, flags, value, namespace, length })
    }

    /// The JSON of an operation in a transaction.
    fn operation(&self) -> String {
        let value = STANDARD.encode(&self.value);
        let set = json!({ "Verb": "set", "Key": self.key, "Value": value, "Flags": self.flags });
        json!({ "KV": set }).to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operation_is_at_most_as_long_as_calculated() {
        for (key, value, flags) in [("a", "", 0), ("\"\n日", "YWI=", u64::MAX), ("b/c", "YWJj", 7)]
        {
            let key = key.to_owned();
            let value = value.to_owned();
            let write =
                PendingWrite::from_entry(Entry { key, flags, value, namespace: String::new() });
            let write = write.expect("valid Base64");
            assert!(write.operation().len() + "[],".len() <= write.length, "{}", write.operation());
        }
    }
}
