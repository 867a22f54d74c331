//! `rutter debug`: collects the state, metrics and log of an agent for a bug report.
//!
//! Source: Consul, "Consul Debug", for the flags and the names of the files.

mod pseudonyms;
mod selection;

use clap::Args;
use client::failure::Outcome;
use client::flags::{ClientFlags, go_bool};
use client::{Client, ClientError, Query, child, output};
use flate2::write::GzEncoder;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::time::Duration;

/// The most bytes of the log, and of the metrics.
const MAX_BYTES: usize = 64 << 20;
/// How long the agent may take for a response.
const TIMEOUT: Duration = Duration::from_secs(10);

/// What is read once: the target of `-capture`, the file, and the endpoint.
const ONCE: [(&str, &str, &str); 5] = [
    ("agent", "agent.json", "/v1/agent/self"),
    ("host", "host.json", "/v1/agent/host"),
    ("members", "members.json", "/v1/agent/members"),
    ("members", "raft.json", "/v1/operator/raft/configuration"),
    ("members", "health.json", "/v1/rutter/health"),
];

/// Flags of `rutter debug`.
#[derive(Args)]
#[command(
    long_about = "Writes an archive with the state, the metrics and the log of an agent. It has names and addresses, but no \
                  tokens, keys, values of keys or metadata. An interrupt ends the capture early and keeps it.",
    after_help = "Examples:\n  $ rutter debug -duration=1s"
)]
pub struct DebugFlags {
    /// How long to capture metrics and the log
    #[arg(long, default_value = "2m", value_parser = duration)]
    duration: Duration,
    /// The time between two readings of the metrics
    #[arg(long, default_value = "30s", value_parser = duration)]
    interval: Duration,
    /// The name of the result, without `.tar.gz`; by default it has the time
    #[arg(long, value_name = "PATH")]
    output: Option<String>,
    /// With `false`, write a directory
    #[arg(long, default_missing_value = "true", num_args = 0..=1, require_equals = true, value_parser = go_bool)]
    archive: Option<bool>,
    /// Capture only this; may be repeated. `cluster` is `members`, and `pprof` adds nothing
    #[arg(long, value_name = "TARGET", value_parser = ["agent", "cluster", "host", "logs", "members", "metrics", "pprof"])]
    capture: Vec<String>,
    #[command(flatten)]
    client: ClientFlags,
}

fn duration(text: &str) -> anyhow::Result<Duration> {
    model::Nanos(gocompat::duration::parse(text)?)
        .positive()
        .ok_or_else(|| anyhow::anyhow!("it must be more than 0"))
}

/// The contents of files by their names.
type Files = BTreeMap<&'static str, String>;

impl DebugFlags {
    /// Captures until the time is over or a signal arrives, and writes the result.
    pub async fn run(self) -> Outcome {
        let client = self.client.client()?;
        let mut stop = child::listen_for_stop()?;
        let name = self.output.clone().unwrap_or_else(|| {
            jiff::Timestamp::now().strftime("rutter-debug-%Y-%m-%dT%H-%M-%SZ").to_string()
        });
        let name = name.trim_end_matches(".tar.gz");
        let path =
            if self.archive == Some(false) { name.to_owned() } else { format!("{name}.tar.gz") };
        let unwritable = |error| format!("cannot write {path}: {error}");
        if Path::new(&path).exists() {
            return Err(format!(
                "Capture validation failed: {path} already exists; choose another -output"
            )
            .into());
        }
        os::files::Draft::beside(Path::new(&path)).map_err(unwritable)?;
        let agent = read(&client, "/v1/agent/self")
            .await
            .map_err(|error| format!("Capture validation failed: {error}"))?;
        output::print(&format!("==> Capturing for {:?}", self.duration));
        let mut files = Files::new();
        let mut errors = Vec::new();
        for (_, file, endpoint) in ONCE.iter().filter(|(target, ..)| self.captures(target)) {
            match read(&client, endpoint).await {
                Ok(value) => {
                    drop(files.insert(file, format!("{:#}\n", selection::document(value))))
                }
                Err(error) => errors.push(format!("{file}: {error}")),
            }
        }
        let mut metrics = String::new();
        let mut log = Vec::new();
        let following = async {
            let log = async {
                errors.extend(
                    self.follow_log(&client, &mut log)
                        .await
                        .err()
                        .map(|error| format!("log: {error}")),
                )
            };
            tokio::join!(log, self.follow_metrics(&client, &mut metrics));
        };
        tokio::select! {
            _ = tokio::time::timeout(self.duration, following) => {}
            _ = stop.next() => {}
        }
        files.extend(self.captures("metrics").then_some(("metrics.json", metrics)));
        files.extend(self.captures("logs").then(|| ("consul.log", selection::log(&log))));
        errors.iter().for_each(|error| output::eprint(&format!("Not captured: {error}")));
        let index = json!({
            "Version": 2, "AgentVersion": agent["Config"]["Version"], "RutterVersion": env!("CARGO_PKG_VERSION"),
            "Interval": format!("{:?}", self.interval), "Duration": format!("{:?}", self.duration), "Errors": errors,
        });
        files.insert("index.json", format!("{index:#}\n"));
        pseudonyms::replace_ids(files.values_mut());

        let written = if self.archive == Some(false) {
            write_directory(Path::new(name), &files)
        } else {
            write_archive(Path::new(&path), Path::new(name), &files)
        };
        written.map_err(unwritable)?;
        output::print(&format!("Saved debug archive: {path}"));
        Ok(())
    }

    fn captures(&self, target: &str) -> bool {
        self.capture.is_empty()
            || self.capture.iter().any(|it| it == target || it == "cluster" && target == "members")
    }

    async fn follow_metrics(&self, client: &Client, lines: &mut String) {
        while self.captures("metrics") && lines.len() < MAX_BYTES {
            let read = read(client, "/v1/agent/metrics").await;
            let metrics = read.unwrap_or_else(|error| json!({ "Error": error.to_string() }));
            *lines += &format!("{metrics}\n");
            tokio::time::sleep(self.interval).await;
        }
    }

    async fn follow_log(&self, client: &Client, log: &mut Vec<u8>) -> Result<(), ClientError> {
        if !self.captures("logs") {
            return Ok(());
        }
        let query = Query::new().with("loglevel", "debug").with_flag("logjson", true);
        let mut response = client.get_stream("/v1/agent/monitor", &query).await?;
        while log.len() < MAX_BYTES
            && let Some(chunk) = response.next_without_timeout().await?
        {
            log.extend_from_slice(&chunk);
        }
        Ok(())
    }
}

/// Reads without the leader, and also what an unhealthy agent says with the status of an error.
async fn read(client: &Client, endpoint: &str) -> Result<Value, ClientError> {
    let query = Query::new().with_flag("stale", true).with_timeout(TIMEOUT);
    let response = client.send(http::Method::GET, endpoint, &query, bytes::Bytes::new()).await?;
    response.json().map_err(|_| response.status_error())
}

fn write_directory(path: &Path, files: &Files) -> io::Result<()> {
    fs::DirBuilder::new().mode(0o700).create(path)?;
    files.iter().try_for_each(|(name, text)| fs::write(path.join(name), text))
}

fn write_archive(path: &Path, directory: &Path, files: &Files) -> io::Result<()> {
    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), flate2::Compression::default()));
    for (name, text) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(jiff::Timestamp::now().as_second().unsigned_abs());
        archive.append_data(
            &mut header,
            Path::new(directory.file_name().unwrap_or_default()).join(name),
            text.as_bytes(),
        )?;
    }
    os::files::Draft::beside(path)?.with(archive.into_inner()?.finish()?)?.commit_new(path)
}
