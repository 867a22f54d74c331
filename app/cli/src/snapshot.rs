//! `rutter snapshot`: saves, inspects and restores backups of the catalog.

use super::failure::{CommandFailure, Outcome};
use super::flags::ConnectionFlags;
use super::output::{self, Format, items};
use super::{local_time, progress};
use clap::{Args, Subcommand};
use client::{Client, ClientError, Query};
use cluster::Archive;
use indicatif::DecimalBytes;
use jiff::tz::TimeZone;
use model::acl::Secret;
use serde_json::{Value, json};
use server::snapshots::{BACKUP_SECRET_HEADER, Unverified, inspect, read_secret};
use std::io::{self, BufReader, IsTerminal, Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

const PATH: &str = "/v1/snapshot";

/// In the place of a file: standard output for `save`, and standard input otherwise.
const STANDARD_STREAM: &str = "-";

/// How long an agent may take to begin an archive, or to receive and restore one.
const TIMEOUT: Duration = Duration::from_secs(3600);

/// Saves, inspects and restores backups of the catalog.
#[derive(Subcommand)]
pub enum Snapshot {
    /// Verify a snapshot file and show what it contains
    Inspect(Inspect),
    /// List the snapshot files in a directory
    List(List),
    /// Replace the whole catalog by a snapshot file
    Restore(Restore),
    /// Save the whole catalog to a file
    Save(Save),
}

/// Saves the whole catalog to a file.
#[derive(Args)]
#[command(
    long_about = "Saves the whole catalog to a file, which is read back and verified before it gets its name. A \
                  cluster with a recovery secret encrypts it. With -stale it needs no leader, and may lack the last writes.",
    after_help = "Examples:\n  $ rutter snapshot save backup.snap\n  $ rutter snapshot save -stale backup.snap\n  \
                  $ rutter snapshot save - | ssh vault 'cat > backup.snap'"
)]
pub struct Save {
    /// File to write, or - for stdout; an existing one is replaced
    file: PathBuf,
    /// Add these to the file's name, separated by commas: version, dc, node, status
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = ["version", "dc", "node", "status"])]
    append_filename: Vec<String>,
    /// Encrypt with the secret in this file instead of the recovery secret
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
    #[command(flatten)]
    connection: ConnectionFlags,
}

/// Replaces the whole catalog by a snapshot file.
#[derive(Args)]
#[command(
    long_about = "Replaces the whole catalog of a running cluster by a snapshot file. Everything that was written since \
                  is lost, except changes of access control, and what agents and sources register again.",
    after_help = "Examples:\n  $ rutter snapshot restore backup.snap\n  $ rutter snapshot restore -force -secret-file=recovery.secret production.snap"
)]
pub struct Restore {
    /// File to read, or - for stdin
    file: PathBuf,
    /// Restore also a snapshot of another cluster, or one that loses the protection of ACLs
    #[arg(long)]
    force: bool,
    /// File with the secret, for another cluster's snapshot or to restore the CA's key
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
    #[command(flatten)]
    connection: ConnectionFlags,
}

/// Verifies a snapshot file and shows what it contains.
#[derive(Args)]
#[command(
    after_help = "Examples:\n  $ rutter snapshot inspect backup.snap\n  $ rutter snapshot inspect -format=json backup.snap"
)]
pub struct Inspect {
    /// File to read, or - for stdin
    file: PathBuf,
    /// File with the secret, to show the contents of an encrypted snapshot
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

/// Lists the snapshot files in a directory, for the container image, which has no `ls`.
#[derive(Args)]
#[command(after_help = "Examples:\n  $ rutter snapshot list /backups")]
pub struct List {
    /// Directory whose files end in .snap
    directory: PathBuf,
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

impl Snapshot {
    /// Runs the subcommand.
    pub async fn run(self) -> Outcome {
        match self {
            Snapshot::Inspect(command) => command.run(),
            Snapshot::List(command) => command.run(),
            Snapshot::Restore(command) => command.run().await,
            Snapshot::Save(command) => command.run().await,
        }
    }
}

impl Save {
    async fn run(self) -> Outcome {
        let client = client(&self.connection, self.secret_file.as_deref())?;

        let is_piped = self.file == Path::new(STANDARD_STREAM);
        let archive = match is_piped {
            true => self.save_to_stdout(&client).await?,
            false => self.save_to_file(&client).await?,
        };

        let saved = format!("Saved and verified snapshot to index {}", archive.index);
        match is_piped {
            true => output::eprint(&saved),
            false => output::print(&saved),
        }

        if self.secret_file.is_some() && archive.sealed_key.is_none() {
            return Err("The snapshot has the catalog, but not the key of the active root: no server has that key. \
                        See `rutter operator health`, and save another snapshot."
                .into());
        }

        Ok(())
    }

    async fn save_to_file(&self, client: &Client) -> Result<Archive, CommandFailure> {
        let path = self.path(client).await?;
        let unwritten = |error: io::Error| {
            let why = output::file_error(&error);
            format!("cannot write snapshot file {}: {why}", path.display())
        };
        let mut file = Unverified::beside(&path).map_err(unwritten)?;
        self.receive(client, |chunk| file.write_all(chunk).map_err(unwritten)).await?;
        let _progress = progress::waiting("Verifying".to_owned());
        let archive =
            file.verify().map_err(|error| format!("cannot verify snapshot file: {error}"))?;
        file.keep_as(&path).map_err(unwritten)?;
        Ok(archive)
    }

    /// A pipe cannot be read back, so a thread verifies a copy of what is written.
    async fn save_to_stdout(&self, client: &Client) -> Result<Archive, CommandFailure> {
        if io::stdout().is_terminal() {
            return Err(
                "Nothing was saved: a snapshot is binary, so redirect the output or give a file"
                    .into(),
            );
        } else if !self.append_filename.is_empty() {
            return Err("Nothing was saved: -append-filename needs a file instead of -".into());
        }
        let unwritten = |error: io::Error| format!("cannot write snapshot: {error}");
        let (copied, mut copy) = io::pipe().map_err(unwritten)?;
        let verifying = std::thread::spawn(move || inspect(copied));
        let write = move |chunk: &[u8]| {
            // It fails only if the thread has ended, whose result is reported.
            let _ = copy.write_all(chunk);
            io::stdout().write_all(chunk).and_then(|()| io::stdout().flush()).map_err(unwritten)
        };
        let unusable = |why| format!("{why}\nThe output is no complete snapshot; discard it.");
        self.receive(client, write).await.map_err(unusable)?;
        let verified = verifying.join().map_err(|_| unusable("cannot verify snapshot".into()))?;
        Ok(verified.map_err(|error| unusable(format!("cannot verify snapshot: {error}")))?)
    }

    /// Requests a snapshot, and passes its chunks to `write`.
    async fn receive(
        &self,
        client: &Client,
        mut write: impl FnMut(&[u8]) -> Result<(), String>,
    ) -> Result<(), String> {
        let failed = |error: ClientError| format!("cannot save snapshot: {error}");
        let progress = progress::bytes("Saving", None);
        let query = self.connection.query().with_timeout(TIMEOUT);
        let mut response = client.get_stream(PATH, &query).await.map_err(failed)?;
        while let Some(chunk) = response.next().await.map_err(failed)? {
            write(&chunk)?;
            progress.inc(chunk.len() as u64);
        }
        Ok(())
    }

    /// The file's path, with the parts of `-append-filename` before its extension.
    async fn path(&self, client: &Client) -> Result<PathBuf, CommandFailure> {
        if self.append_filename.is_empty() {
            return Ok(self.file.clone());
        }
        let agent = client.get_json("/v1/agent/self", &Query::new()).await;
        let agent = agent.map_err(|error| format!("cannot query the agent: {error}"))?;
        let config = |key: &str| output::cell(&agent["Config"][key]);
        let status =
            if agent["Stats"]["consul"]["leader"] == "true" { "leader" } else { "follower" };
        let parts = [
            ("version", config("Version")),
            ("dc", config("Datacenter")),
            ("node", config("NodeName")),
            ("status", status.to_owned()),
        ];
        let mut name = self.file.file_stem().unwrap_or_default().to_owned();
        for (_, part) in
            parts.iter().filter(|(key, _)| self.append_filename.iter().any(|it| it == key))
        {
            name.push(format!("-{part}"));
        }
        if let Some(extension) = self.file.extension() {
            name.push(".");
            name.push(extension);
        }
        Ok(self.file.with_file_name(name))
    }
}

impl Restore {
    async fn run(self) -> Outcome {
        let client = client(&self.connection, self.secret_file.as_deref())?;
        let length = self.file.metadata().map_or(0, |file| file.len());
        let read = algorithms::input::archive(open(&self.file, "Reading")?, length);
        let archive = read.map_err(|error| unopened(&self.file, &error))?;
        let progress =
            progress::waiting(format!("Restoring {}", DecimalBytes(archive.len() as u64)));
        let query = self.connection.write().with_flag("force", self.force).with_timeout(TIMEOUT);
        let restored = client.put(PATH, &query, archive).await;
        drop(progress);
        let restored = restored.map_err(|error| format!("cannot restore snapshot: {error}"))?;
        output::print("Restored snapshot");
        restored.print_warning();
        Ok(())
    }
}

impl Inspect {
    fn run(self) -> Outcome {
        let file = open(&self.file, "Verifying")?;
        let archive = match &self.secret_file {
            Some(path) => cluster::decrypt_archive(&mut BufReader::new(file), &secret_in(path)?),
            None => inspect(file),
        };
        let archive = archive.map_err(|error| format!("cannot read snapshot: {error}"))?;

        let report = report(&archive);
        match self.format {
            Format::Json => return output::print_json(&report, "   "),
            Format::Pretty => output::print(&pretty(&report)),
        }
        Ok(())
    }
}

impl List {
    fn run(self) -> Outcome {
        let unreadable = |error: io::Error| {
            format!("cannot list {}: {}", self.directory.display(), output::file_error(&error))
        };

        let mut files = Vec::new();
        for entry in std::fs::read_dir(&self.directory).map_err(unreadable)? {
            let path = entry.map_err(unreadable)?.path();
            if path.extension().is_some_and(|extension| extension == "snap") {
                files.push(path.display().to_string());
            }
        }

        // The names of a node's scheduled snapshots sort by their time.
        files.sort();

        self.format.print(&json!(files), || files.join("\n"))
    }
}

/// The client, which sends the secret in a file if there is one.
fn client(
    connection: &ConnectionFlags,
    secret_file: Option<&Path>,
) -> Result<Client, CommandFailure> {
    let client = connection.client()?;
    let Some(path) = secret_file else { return Ok(client) };

    let secret = secret_in(path)?;
    Ok(client.with_secret(BACKUP_SECRET_HEADER, &secret.0).map_err(|error| error.to_string())?)
}

fn secret_in(path: &Path) -> Result<Secret, String> {
    read_secret(path).map_err(|error| {
        format!("cannot read the secret in {}: {}", path.display(), output::file_error(&error))
    })
}

/// Opens a file or standard input, and shows how much of it was read.
fn open(path: &Path, what: &'static str) -> Result<impl Read + use<>, String> {
    let (source, length): (Box<dyn Read>, _) = if path == Path::new(STANDARD_STREAM) {
        (Box::new(io::stdin()), None)
    } else {
        let file = std::fs::File::open(path).map_err(|error| unopened(path, &error))?;
        let length = file.metadata().ok().filter(|it| it.is_file()).map(|it| it.len());
        (Box::new(file), length)
    };
    Ok(progress::bytes(what, length).wrap_read(source))
}

fn unopened(path: &Path, error: &io::Error) -> String {
    let why = output::file_error(error);
    format!(
        "cannot open snapshot file: open {}: {}",
        path.display(),
        why.trim_start_matches("open: ")
    )
}

/// What an archive contains, with the largest table first. What only the secret would reveal is `null`.
fn report(archive: &Archive) -> Value {
    let Archive { provenance, id, size, index, contents, sealed_key, .. } = archive;
    let time = i64::try_from(provenance.time_ms / 1000).ok();
    let time = time.and_then(|time| jiff::Timestamp::from_second(time).ok()).unwrap_or_default();

    let mut report = json!({
        "Meta": {
            "ID": id, "Size": size, "Index": index.0, "Term": provenance.term, "Version": 1,
            "Cluster": provenance.cluster.simple().to_string(), "Time": time.to_string(),
            "Format": contents.as_ref().map(|contents| contents.format),
            "Complete": sealed_key.is_some(), "Encrypted": archive.is_encrypted(),
        },
        "Stats": null,
        "TotalSize": null,
    });
    let Some(contents) = contents else { return report };

    let mut tables: Vec<_> = contents.tables.iter().collect();
    tables.sort_by_key(|(_, table)| std::cmp::Reverse(table.bytes));
    let stats =
        tables.iter().map(|(name, it)| json!({ "Name": name, "Sum": it.bytes, "Count": it.rows }));

    report["Stats"] = stats.collect();
    report["TotalSize"] = tables.iter().map(|(_, table)| table.bytes).sum::<u64>().into();
    report
}

fn pretty(report: &Value) -> String {
    let meta =
        report["Meta"].as_object().into_iter().flatten().filter(|(_, value)| !value.is_null());
    let cell = |value| local_time::time(&output::cell(value), &TimeZone::system());
    let meta: Vec<_> = meta.map(|(key, value)| vec![key.clone(), cell(value)]).collect();

    if report["Stats"].is_null() {
        let meta = output::columns(&meta);
        return format!("{meta}\n\nThe file is intact. To list its contents, add -secret-file.");
    }

    let row = |cells: [&str; 3]| cells.map(str::to_owned).to_vec();
    let mut tables = vec![row(["Type", "Count", "Size"]), row(["----"; 3])];
    for table in items(&report["Stats"]) {
        let [name, count] = ["Name", "Count"].map(|key| output::cell(&table[key]));
        tables.push(vec![name, count, size(&table["Sum"])]);
    }
    tables.extend([row(["----"; 3]), row(["Total", "", &size(&report["TotalSize"])])]);
    format!("{}\n\n{}", output::columns(&meta), output::columns(&tables))
}

/// A number of bytes as Consul prints it: `512B`, `1.5KB`.
fn size(bytes: &Value) -> String {
    let bytes = bytes.as_u64().unwrap_or_default();
    let power = (bytes.max(1).ilog2() / 10).min(3);
    let number = format!("{:.1}", bytes as f64 / f64::from(1 << (10 * power)));
    format!("{}{}", number.trim_end_matches(".0"), ["B", "KB", "MB", "GB"][power as usize])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_file_is_reported_as_by_go() {
        let text = unopened(Path::new("a.snap"), &io::ErrorKind::NotFound.into());
        assert_eq!(text, "cannot open snapshot file: open a.snap: no such file or directory");
    }
}
