//! How soon the instances of a large source are in the catalog and in DNS.
//!
//! A file source lists 10,000 instances with a check each, on 500 nodes. The time of a change is the
//! server's own: from the read of the source until its last row is committed and published. The checks
//! follow their instances, so that nothing is probed.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::http::Connection;
use crate::measure::{self, ROUNDS, Spread};
use crate::process::Server;

const INSTANCES: usize = 10_000;
const NODES: usize = 500;

/// How long unchanged reads are measured. The source is read once a second.
const STILL: Duration = Duration::from_secs(20);

/// What the server logs when it has written a source's changes.
const SYNCED: &str = "source synced";

/// Writes the file of a source, changes one line of it, then leaves it unchanged.
pub fn run() -> Result<()> {
    let mut all = Vec::new();
    let mut one = Vec::new();
    let mut still = Vec::new();
    for _ in 0..ROUNDS {
        let mut listed = Listed::start()?;
        all.push(listed.write(0)?);
        one.push(listed.write(1)?);
        still.push(listed.unchanged()?);
    }
    println!("  {INSTANCES} instances with a check each, on {NODES} nodes");
    for (what, figures) in [("all new", all), ("one changed", one)] {
        println!("  {what}: ms until published   {}", Spread::of(figures).show(1));
    }
    println!("  unchanged: CPU ms of a read   {}", Spread::of(still).show(1));
    Ok(())
}

/// A server with a source.
struct Listed {
    server: Server,
    file: PathBuf,
}

impl Listed {
    fn start() -> Result<Listed> {
        let server = Server::rutter_with(|directory| {
            let path = directory.join("services.d");
            std::fs::create_dir_all(&path).context("make the source's directory")?;
            let path = path.display().to_string();
            Ok(vec![format!(
                "-hcl=source \"file\" \"bench\" {{ path = {path:?} interval = \"1s\" }}"
            )])
        })?;
        let file = server.directory().join("services.d/all.json");
        Ok(Listed { server, file })
    }

    /// Writes the file with another port of the first instance; returns the milliseconds until all changes
    /// were published.
    fn write(&mut self, change: usize) -> Result<f64> {
        let before = synced(&self.server)?.len();
        std::fs::write(&self.file, definitions(change)).context("write the source's file")?;
        self.server.wait(|server| Ok(synced(server)?.len() > before))?;
        Ok(synced(&self.server)?[before] * 1e3)
    }

    /// The CPU milliseconds of a read that finds no change.
    fn unchanged(&self) -> Result<f64> {
        let index = last_index(&self.server)?;
        let before = measure::tree_seconds(self.server.pid())?;
        std::thread::sleep(STILL);
        let spent = measure::tree_seconds(self.server.pid())? - before;
        ensure!(last_index(&self.server)? == index, "unchanged reads wrote to the log");
        Ok(spent * 1e3 / STILL.as_secs_f64())
    }
}

/// The index of the last entry in a server's log.
pub fn last_index(server: &Server) -> Result<String> {
    let (_, body) = Connection::open(server.http_port)?.get("/v1/agent/self")?;
    let body = String::from_utf8_lossy(&body).into_owned();
    let (_, after) = body.split_once("\"last_log_index\":").context("no index")?;
    Ok(after.split([',', '}']).next().unwrap_or_default().to_owned())
}

/// The seconds that each change of the source took so far.
fn synced(server: &Server) -> Result<Vec<f64>> {
    let log = server.log()?;
    let lines = log.lines().filter(|line| line.contains(SYNCED));
    let seconds = lines.map(|line| {
        let (_, after) = line.split_once("elapsed_s=").context("the line has no time")?;
        let number = after.split_whitespace().next().unwrap_or_default();
        number.parse().with_context(|| format!("{number:?} is no time"))
    });
    seconds.collect()
}

/// The file's text: each service with a check that follows it.
fn definitions(change: usize) -> String {
    let mut text = String::from("{\"services\":[");
    for number in 0..INSTANCES {
        let node = number % NODES;
        let comma = if number == 0 { "" } else { "," };
        let port = 20_000 + if number == 0 { change } else { number };
        let _ = write!(
            text,
            r#"{comma}{{"id":"app-{number}","name":"app-{}","address":"10.1.{}.{}","port":{port},"tags":["marathon"],"check":{{"alias_service":"app-{number}"}}}}"#,
            number / 10,
            node / 250,
            node % 250 + 1
        );
    }
    text.push_str("]}");
    text
}
