//! Debian's Docker daemon for a test on a [machine of its own](crate::own_machine).
//!
//! The machine has its own `/run`, so the default socket is this daemon's. No image is pulled: `busybox` is imported
//! from Debian's package.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal;
use tempfile::TempDir;

use crate::binary::{rutter, workspace};
use crate::netns::Host;
use crate::server::{Launch, Process};
use crate::tools::{self, clients, installed, printed, skip};
use crate::wait::until_at_ease;

/// The programs that the tests with Docker need, besides those that are unpacked.
pub const TOOLS: &[&str] = &["curl", "dig", "make", "nsenter", "strip"];

/// The name server of containers: an address of the machine, at which a test may start one.
pub const NAME_SERVER: &str = "10.20.0.5";

/// Long enough for a daemon or a container to start, on a busy machine too.
const LIMIT: Duration = Duration::from_secs(90);

/// Makes the shell find the unpacked programs in `$0`, and makes their client use no other daemon.
const ENVIRONMENT: &str = r#". "$0/environment"
unset DOCKER_CONTEXT DOCKER_TLS_VERIFY DOCKER_CERT_PATH
export DOCKER_HOST=unix:///run/docker.sock DOCKER_CONFIG="$HOME/client" DOCKER_BUILDKIT=0
"#;

const IMPORT: &str = r#"mkdir -p busybox/bin
mkdir -m 1777 busybox/tmp
cp "$(command -v busybox)" busybox/bin
for name in $(busybox --list | grep -vx busybox); do ln busybox/bin/busybox "busybox/bin/$name"; done
tar -C busybox -c . | docker import - busybox"#;

/// Skips the calling test unless a daemon can run here.
pub fn require_docker() {
    installed("docker");
    if !nix::unistd::geteuid().is_root() {
        skip("Docker's daemon needs root");
    }
}

/// Waits for something that a daemon or a container takes part in.
pub fn eventually<T>(what: &str, probe: impl FnMut() -> Result<T>) -> Result<T> {
    until_at_ease(what, LIMIT, Duration::from_millis(100), probe)
}

/// A daemon, which is restarted when it ends. Dropped, it ends with its containers.
#[derive(Debug)]
pub struct Docker {
    supervisor: Process,
    /// Another host than the machine itself.
    host: Option<Host>,
    files: TempDir,
}

impl Docker {
    /// Starts the daemon of the machine, with these options.
    pub fn start(options: &str) -> Result<Docker> {
        Docker::start_on(None, options)
    }

    /// Starts a daemon on another host, which has no network.
    pub fn start_elsewhere() -> Result<Docker> {
        Docker::start_on(Some("elsewhere"), "")
    }

    fn start_on(host: Option<&str>, options: &str) -> Result<Docker> {
        ensure!(crate::own_machine::is_inside(), "this would change the real machine's network");
        let files = TempDir::with_prefix("rutter-docker-")?;
        // The storage driver copies the whole image for each container.
        tools::run(&["mount", "-t", "tmpfs", "tmpfs", &files.path().to_string_lossy()])?;
        let host = host.map(Host::alone).transpose()?;
        if let Some(host) = &host {
            host.run(&["mount", "-t", "tmpfs", "tmpfs", "/run"])?;
        }
        let line = format!("{ENVIRONMENT} exec \"$1\" \"$HOME\" --dns={NAME_SERVER} {options}");
        let supervisor = Launch::bare(&["-ec", &line])
            .args(&[clients("docker"), workspace().join("examples/cluster/daemon")])
            .program(Path::new("sh"))
            .env("HOME", files.path())
            .under(&host.as_ref().map(Host::enter).unwrap_or_default())
            .spawn()?;
        let docker = Docker { supervisor, host, files };
        eventually("the daemon", || docker.sh("docker version")).with_context(|| {
            let log = std::fs::read_to_string(docker.files.path().join("log")).unwrap_or_default();
            format!("{}{log}", docker.supervisor.output())
        })?;
        docker.sh(IMPORT)?;
        Ok(docker)
    }

    /// Its address, as programs on the machine reach it.
    pub fn address(&self) -> String {
        let root = self.host.as_ref().map(|host| format!("/proc/{}/root", host.pid()));
        format!("unix://{}/run/docker.sock", root.unwrap_or_default())
    }

    /// Runs a line of the shell on its host, which must end with status 0, and returns its trimmed output. `$0` is the
    /// directory of the unpacked packages, and `$1` the workspace.
    pub fn sh(&self, line: &str) -> Result<String> {
        let mut shell =
            self.host.as_ref().map_or_else(|| Command::new("sh"), |host| host.command(&["sh"]));
        shell
            .args(["-ec", &format!("{ENVIRONMENT} cd\n{line}")])
            .arg(clients("docker"))
            .arg(workspace());
        shell.env("HOME", self.files.path()).env("RUTTER_BIN", rutter());
        Ok(printed(shell)?.trim().to_owned())
    }

    /// Waits until a line of the shell prints this text, on stdout or stderr, and returns all that it prints.
    pub fn prints(&self, line: &str, text: &str) -> Result<String> {
        eventually(&format!("{text:?} from `{line}`"), || {
            let output = self.sh(&format!("{{ {line}; }} 2>&1 || true"))?;
            ensure!(output.contains(text), "{output}");
            Ok(output)
        })
    }

    /// Builds the image `rutter` as users do, from the program under test.
    pub fn build_image(&self) -> Result<()> {
        // Other tests build it at the same time.
        let line = r#"mkdir -p "$1/target/image"
            mount -t tmpfs tmpfs "$1/target/image"
            make -C "$1" image BINARY="$RUTTER_BIN""#;
        self.sh(line).map(drop)
    }
}

impl Drop for Docker {
    fn drop(&mut self) {
        // It removes its control groups, which are not part of the machine's namespaces.
        let _ = self.supervisor.signal(Signal::SIGTERM);
        let _ = self.supervisor.wait_end(LIMIT);
    }
}
