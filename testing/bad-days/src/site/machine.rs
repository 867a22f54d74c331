//! One machine: its network, disk and clock, and the service manager that keeps rutter running on it.
//!
//! Mishaps overlap, so several can keep one node down. The node starts again when the last of them lets go.

use std::io::{BufRead, BufReader};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use blackbox::binary::rutter;
use blackbox::clock::WallClock;
use blackbox::cluster::CLIENT;
use blackbox::http::Http;
use blackbox::netns::{Host, Network};
use blackbox::server::{Launch, Process};
use blackbox::sync_delay::SyncDelay;
use blackbox::tools::{printed, run};
use nix::sys::signal::Signal;
use serde_json::Value;

use crate::cast::Node;
use crate::chronicle::Trouble;
use crate::diary::Diary;

/// The size of a disk. It is a tmpfs, so only its content costs memory.
const DISK_SIZE: &str = "size=8g";

/// How long a process may take to stop in order before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);

/// How long a request to the node's API may take.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a command may take, in seconds.
const COMMAND_TIMEOUT: &str = "25";

/// The node prints this when it has read its configuration and handles signals.
const READY: &str = "agent running";

/// `init` and `join` print this when the node's files are complete, just before they become the agent.
const SET_UP: &str = "credentials are saved";

/// A part of the last line of a server that could not write its log.
const LOG_MEETS_FULL_DISK: &str = "the disk is full; free some space and restart the server";

/// How long the ports of a process may have been closed when we notice its exit.
const EXIT_TIME: Duration = Duration::from_secs(1);

/// A machine and its node.
pub struct Machine {
    pub host: Host,
    pub clock: WallClock,
    pub sync_delay: SyncDelay,
    node: Node,
    directory: PathBuf,
    launch: Launch,
    state: Mutex<State>,
    diary: &'static Diary,
}

struct State {
    process: Option<Process>,
    /// How many reasons keep the node down. At first there is one: the node has not been started.
    outages: usize,
    needs_reload: bool,
    /// The output of the processes that have ended.
    earlier_output: String,
}

/// Keeps a node down until it is dropped. The data of a node can be replaced only through this value.
#[must_use]
pub struct Outage<'m>(&'m Machine);

impl Machine {
    /// Mounts the disk of the machine that will have this directory.
    ///
    /// A host sees only the mounts that exist when it is made, and the operator writes to all disks from any server. So all
    /// disks come before the first machine.
    pub(super) fn mount_disk(directory: &Path) -> Result<()> {
        let disk = directory.join("disk");
        std::fs::create_dir_all(&disk)?;

        run(&["mount", "-t", "tmpfs", "-o", DISK_SIZE, "tmpfs", &disk.to_string_lossy()]).map(drop)
    }

    pub(super) fn new(
        node: Node,
        network: &Network,
        directory: &Path,
        diary: &'static Diary,
    ) -> Result<Machine> {
        std::fs::create_dir(directory.join("config"))?;

        let host = network.host(node.name(), node.address())?;
        host.resolv_conf(&format!("nameserver {CLIENT}\noptions timeout:1 attempts:1\n"))?;

        let clock = WallClock::new()?;
        let sync_delay = SyncDelay::new()?;
        let mut launch = Launch::bare(&["agent", "-config-dir"])
            .args(&[directory.join("config")])
            .under(&host.enter())
            .env("NO_PROXY", "*")
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .env("AWS_CONFIG_FILE", "/dev/null")
            .env("AWS_SHARED_CREDENTIALS_FILE", "/dev/null")
            // A debug build of the SDK requires a root certificate.
            .env("SSL_CERT_FILE", "/etc/ssl/cert.pem");

        let mut libraries = Vec::new();
        for (name, value) in clock.env()?.into_iter().chain(sync_delay.env()?) {
            if name == "LD_PRELOAD" {
                libraries.push(value);
            } else {
                launch = launch.env(name, value);
            }
        }
        let launch = launch.env("LD_PRELOAD", std::env::join_paths(libraries)?);

        let state =
            State { process: None, outages: 1, needs_reload: false, earlier_output: String::new() };
        let directory = directory.to_owned();
        Ok(Machine {
            host,
            clock,
            sync_delay,
            node,
            directory,
            launch,
            state: Mutex::new(state),
            diary,
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no thread panics while it holds a machine")
    }

    /// A file that is not on the disk of the data directory.
    pub fn file(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    pub fn data(&self) -> PathBuf {
        self.file("disk/data")
    }

    /// Replaces a file of the configuration in one step.
    pub fn configure(&self, name: &str, text: &str) -> Result<()> {
        self.replace_file("config", name, text)
    }

    /// Replaces a file in a directory of the machine in one step, so that the node never reads a part of it.
    pub fn replace_file(&self, directory: &str, name: &str, text: &str) -> Result<()> {
        let draft = self.file(&format!("{name}.new"));
        std::fs::write(&draft, text)?;
        Ok(std::fs::rename(draft, self.file(directory).join(name))?)
    }

    /// Runs `init` or `join` until the node's files are complete. Only the service manager starts the node, because
    /// another mishap may keep it down.
    pub(super) fn set_up(&self, words: &[&str]) -> Result<()> {
        let mut command = self.command_as_user(words);
        command.arg("-dir").arg(&self.directory).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().context("start rutter")?;

        let output = BufReader::new(child.stdout.take().expect("the output is piped"));
        let is_set_up = output.lines().map_while(Result::ok).any(|line| line.contains(SET_UP));

        child.kill()?;
        let errors = child.wait_with_output()?.stderr;
        ensure!(is_set_up, "{}", String::from_utf8_lossy(&errors).trim());
        Ok(())
    }

    /// The token that [`Machine::set_up`] has saved for the machine's user.
    pub(super) fn saved_token(&self) -> Result<String> {
        printed(self.command_as_user(&["credentials", "-token"]))
    }

    fn command_as_user(&self, words: &[&str]) -> Command {
        let mut command = self.host.command(&[&rutter().to_string_lossy()]);
        command.env("HOME", self.file("home"));
        command.args(words).env("XDG_CONFIG_HOME", self.file("home")).env_remove("SUDO_USER");

        command
    }

    /// Starts the node for the first time.
    pub(super) fn switch_on(&self) {
        drop(Outage(self));
    }

    /// Ends the process with a signal.
    pub fn end(&self, signal: Signal) -> Result<Outage<'_>> {
        let mut state = self.state();
        state.outages += 1;

        if let Some(mut process) = state.process.take() {
            process.signal(signal)?;
            process.signal(Signal::SIGCONT)?;
            if process.wait_end(STOP_TIMEOUT).is_err() {
                self.diary.note(format!("{} ignored {signal}, and was killed", self.node));
            }
            state.earlier_output += &process.output();
        }

        Ok(Outage(self))
    }

    pub fn kill(&self) -> Result<Outage<'_>> {
        self.end(Signal::SIGKILL)
    }

    /// Whether the machine has died for good.
    pub fn is_lost(&self) -> bool {
        self.diary.chronicle().loses(self.node)
    }

    /// Sends a signal to the process, if one runs.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        match &self.state().process {
            Some(process) => process.signal(signal),
            None => Ok(()),
        }
    }

    /// Makes the node read its configuration again, as soon as it can.
    pub fn reload(&self) {
        self.state().needs_reload = true;
    }

    /// Does what a service manager does: starts the node again if it has exited, and delivers reloads.
    pub fn supervise(&self) -> Result<()> {
        let mut guard = self.state();
        let state = &mut *guard;
        if state.outages > 0 {
            return Ok(());
        }

        let Some(process) = &mut state.process else {
            state.process = Some(self.launch.spawn()?);
            return Ok(());
        };

        if let Some(status) = process.ended()? {
            process.wait_end(STOP_TIMEOUT)?;
            let output = process.output();
            let last_line = output.lines().last().unwrap_or_default();

            // A node that cannot start says the same several times a second.
            if !state.earlier_output.trim_end().ends_with(last_line) {
                self.diary.note(format!("{} ended by itself ({status}): {last_line}", self.node));
            }

            // `durability.md`: "If a write of the log fails nevertheless, the process exits with a message".
            if last_line.contains(LOG_MEETS_FULL_DISK) {
                self.diary.record_past(Trouble::Down(self.node), EXIT_TIME);
            }

            state.earlier_output += &output;
            state.process = None;
            return Ok(());
        }

        // Before the node handles SIGHUP, the signal would end it.
        if state.needs_reload && process.output().contains(READY) {
            process.signal(Signal::SIGHUP)?;
            state.needs_reload = false;
        }

        Ok(())
    }

    /// Everything that the node has printed today.
    pub fn log(&self) -> String {
        let state = self.state();
        let current = state.process.as_ref().map(Process::output).unwrap_or_default();

        state.earlier_output.clone() + &current
    }

    /// Shrinks the disk to what it contains.
    pub fn fill_disk(&self) -> Result<()> {
        // The node may write between the measurement and the change, which is then refused.
        blackbox::wait::until("a full disk", blackbox::wait::SOON, || {
            let usage = nix::sys::statvfs::statvfs(&self.file("disk"))?;
            let used = usage.blocks() - usage.blocks_free();
            // No blocks would mean no limit.
            self.remount(&format!("nr_blocks={}", used.max(1)))
        })
    }

    /// Makes the disk large and writable.
    pub fn mend_disk(&self) -> Result<()> {
        self.remount(&format!("rw,{DISK_SIZE}"))
    }

    fn remount(&self, options: &str) -> Result<()> {
        let disk = self.file("disk");
        run(&["mount", "-o", &format!("remount,{options}"), &disk.to_string_lossy()]).map(drop)
    }

    /// Runs a command of rutter on this machine, and returns its output. It must exit with 0.
    pub fn rutter(&self, token: &str, words: &[&str]) -> Result<String> {
        let program = rutter().to_string_lossy();
        let mut command = self.host.command(&["timeout", COMMAND_TIMEOUT, &program]);
        command.args(words).env("CONSUL_HTTP_TOKEN", token).env("NO_PROXY", "*");

        let output = command.output().context("start rutter")?;
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        ensure!(output.status.success(), "{}", text.trim());
        Ok(text)
    }

    /// A client of the node's API, for a thread that has entered the machine's network.
    pub fn local_client() -> Http {
        Http::new(SocketAddr::from((Ipv4Addr::LOCALHOST, 8500))).timeout(CALL_TIMEOUT)
    }

    /// Sends a request to the node's API from its own machine. The response must have the status 200.
    pub fn call(&self, method: &str, path: &str, token: &str, body: &Value) -> Result<Value> {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let headers = [("X-Consul-Token", token)];

        let response = self.host.in_its_network(|| {
            Machine::local_client().send_with(method, path, &headers, body.as_bytes())
        })?;

        let response = response.expect_status(200).with_context(|| format!("{method} {path}"))?;
        if response.body.is_empty() { Ok(Value::Null) } else { response.json() }
    }
}

impl Outage<'_> {
    /// Replaces the disk by an empty one.
    pub fn wipe(&self) -> Result<()> {
        let _trouble = self.0.diary.begin(Trouble::Wiped(self.0.node));

        self.remove_data()
    }

    fn remove_data(&self) -> Result<()> {
        let _exclusive = self.0.state();
        self.0.mend_disk()?;

        run(&["rm", "-rf", &self.0.data().to_string_lossy()]).map(drop)
    }

    /// Replaces the machine by a new one, which also lacks the secret by which the servers would recognise it.
    pub fn reinstall(&self) -> Result<()> {
        self.wipe()?;

        run(&["rm", "-rf", &self.0.file("setup").to_string_lossy()]).map(drop)
    }

    /// Replaces the data directory by a copy of another one.
    pub fn replace_data(&self, with: &Path) -> Result<()> {
        self.remove_data()?;

        let _exclusive = self.0.state();
        run(&["cp", "-aT", &with.to_string_lossy(), &self.0.data().to_string_lossy()]).map(drop)
    }

    /// Makes the disk read-only. The kernel allows that only while no file on it is open for writing.
    pub fn protect_disk(&self) -> Result<()> {
        self.0.remount("ro")
    }
}

impl Drop for Outage<'_> {
    fn drop(&mut self) {
        self.0.state().outages -= 1;
    }
}
