//! TLS in the real program: on the ports for clients, between nodes, and for a cluster that runs.

mod names;
mod nodes;
mod ports;
mod secure;

use anyhow::{Context, Result, ensure};
use blackbox::commands::Cli;
use blackbox::server::Launch;
use blackbox::tools::printed;
use std::process::Command;
use tempfile::TempDir;

/// An authority from `rutter tls`, with the files that it has issued.
struct Authority(TempDir);

/// The files of a certificate.
#[derive(Clone)]
struct Pair {
    cert: String,
    key: String,
}

impl Authority {
    fn new() -> Result<Authority> {
        let authority = Authority(TempDir::new()?);
        authority.run(&["tls", "ca", "create"])?;
        Ok(authority)
    }

    fn run(&self, words: &[&str]) -> Result<String> {
        let mut command = Cli::new().command(words);
        command.current_dir(self.0.path());
        printed(command)
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    fn file(&self) -> String {
        self.path("consul-agent-ca.pem")
    }

    fn issue(&self, flags: &[&str]) -> Result<Pair> {
        let output = self.run(&[&["tls", "cert", "create"], flags].concat())?;
        let mut saved = output
            .lines()
            .filter_map(|line| line.strip_prefix("==> Saved "))
            .map(|name| self.path(name));
        Ok(Pair {
            cert: saved.next().context("no certificate")?,
            key: saved.next().context("no key")?,
        })
    }

    /// Configures this authority and a certificate as the defaults, with more keys of the block `tls`.
    fn configure(&self, launch: Launch, pair: &Pair, more: &str) -> Launch {
        let files = format!(
            "ca_file = {:?} cert_file = {:?} key_file = {:?}",
            self.file(),
            pair.cert,
            pair.key
        );
        launch.hcl(&format!("tls {{ defaults {{ {files} }} {more} }}"))
    }
}

/// What curl prints for a URL; an error if it fails.
fn curl(url: &str, args: &[&str]) -> Result<String> {
    let mut command = Command::new("curl");
    command.args(["--silent", "--show-error", "--max-time", "60"]).args(args).arg(url);
    printed(command)
}

/// Requires that an agent does not start, and says this.
fn does_not_start(launch: &Launch, words: &str) -> Result<()> {
    let (status, output) = launch.run()?;
    ensure!(!status.success() && output.contains(words), "{status}, without {words:?}:\n{output}");
    Ok(())
}
