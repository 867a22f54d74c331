//! What the commands need of the crate that renders the configuration and reloads HAProxy. All methods block.

use crate::Options;
use os::child::find_program;
use rutter_core::{BalancedApp, Finding};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The files of systemd's service, below the root.
const UNITS: [&str; 3] = [
    "usr/lib/systemd/system/haproxy.service",
    "lib/systemd/system/haproxy.service",
    "etc/systemd/system/haproxy.service",
];

/// The HAProxy of this machine.
pub trait Driver: Send + Sync {
    /// A router that has written nothing yet.
    fn router(&self, setup: Setup, destination: Destination) -> Box<dyn Router>;

    /// Installs those of the bridge's sections that HAProxy accepts, and returns why others are left out.
    fn install(
        &self,
        sections: &str,
        destination: Destination,
    ) -> Result<(Outcome, Vec<Finding>), UpdateError>;

    /// The ids of all processes of HAProxy that run with this file: masters, workers, and old ones.
    fn processes(&self, config: &Path) -> BTreeSet<i32>;

    /// Ends the HAProxy that runs with this file.
    fn stop(&self, config: &Path);
}

/// Keeps one configuration file up to date.
pub trait Router: Send {
    /// The text for these apps, without validation; `None` if the files are up to date. Changes no file.
    fn preview(&mut self, apps: &[BalancedApp]) -> Result<Option<String>, UpdateError>;

    /// Writes the configuration for these apps and reloads HAProxy, unless nothing has changed.
    fn update(&mut self, apps: &[BalancedApp]) -> Result<Outcome, UpdateError>;

    /// Tries again what the last update left out, if it is time. Returns whether another update is useful.
    fn review(&mut self) -> bool;

    /// Gives the apps that HAProxy has rejected another chance at the next update.
    fn forget_refusals(&mut self);

    /// Validates the file as it is and reloads HAProxy, for example because a certificate has changed.
    fn reload(&mut self) -> Result<Outcome, UpdateError>;

    /// Starts HAProxy again if it is this process's task to run it, and it has ended. Returns whether it had.
    fn supervise(&mut self) -> Result<bool, UpdateError>;

    /// What is wrong with the apps of the last update or preview.
    fn diagnostics(&self) -> &[Finding];
}

/// What decides about the text of the configuration.
#[derive(Debug, Clone, Default)]
pub struct Setup {
    /// The dialect, and the options that the command's flags set.
    pub flags: Options,
    /// The variables of the environment, with templates and `FRAMEWORK_NAME`.
    pub environment: BTreeMap<String, String>,
    /// The directories with templates; a later one overrides the others.
    pub template_directories: Vec<PathBuf>,
    /// Where this process serves the paths of port 9090 that HAProxy cannot.
    pub admin: Option<SocketAddr>,
    /// How long old processes of HAProxy may finish their connections, in its format.
    pub hard_stop_after: Option<String>,
    /// Whether the running worker gets the new servers before each reload, where that is possible.
    pub hands_over: bool,
}

/// Where a configuration goes.
#[derive(Debug)]
pub struct Destination {
    /// The file, which need not exist yet.
    pub config: PathBuf,
    /// Whether HAProxy checks it first.
    pub validation: Validation,
    /// How HAProxy gets it.
    pub reload: Reload,
    /// If set, so many of the last versions are kept as Marathon-LB keeps them, and so is the last rejected one.
    pub archived: Option<usize>,
}

/// Whether a new configuration is validated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Validation {
    /// No.
    None,
    /// Yes, and one that HAProxy rejects is not used.
    Whole,
    /// Yes, and what HAProxy rejects is left out.
    ByApp,
}

/// What an update has done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// Nothing: the files are up to date.
    Unchanged,
    /// The files were written, and there is no HAProxy to reload.
    Written,
    /// HAProxy was reloaded.
    Reloaded,
}

/// Why HAProxy does not have the new configuration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UpdateError {
    /// A template of the operator is wrong. Nothing has changed.
    #[error("{0}; the configuration is unchanged")]
    Template(String),
    /// HAProxy rejects the new configuration, or cannot be run to validate it. Nothing has changed.
    #[error("the new configuration is not validated: {0}; the last one stays")]
    Invalid(String),
    /// A file cannot be written. HAProxy was not reloaded.
    #[error("the new configuration is not written: {0}")]
    NotWritten(String),
    /// The reload failed, and the file is the one that HAProxy has.
    #[error("HAProxy is not reloaded: {0}; the last configuration was restored")]
    Restored(String),
    /// The reload failed, and the file is the new one.
    #[error("HAProxy is not reloaded: {0}; the file has the new configuration")]
    NotReloaded(String),
}

/// How HAProxy is reloaded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reload {
    /// Not at all.
    None,
    /// By the operator's command, in words.
    Command(Vec<String>, Retries),
    /// By the command of a service manager.
    Service(Vec<String>, Retries),
    /// By this process, if one runs with the file.
    IfRunning,
    /// By this process, which also starts it.
    Own,
}

/// The limits of a reload by a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retries {
    /// How long the command may run.
    pub timeout: Duration,
    /// How often it is run until HAProxy has a new process; with 0 once, and its exit status decides.
    pub attempts: u64,
    /// How long a new process is waited for each time.
    pub interval: Duration,
}

impl Reload {
    /// The reload by the service manager that has HAProxy's service below this root: upstart, systemd or init.
    pub fn of_system(root: &Path, retries: Retries) -> Option<Reload> {
        let has = |path: &str| root.join(path).is_file();
        let script = root.join("etc/init.d/haproxy");
        let by = |program: &str, arguments: &[&str]| {
            let program = find_program(program)?.to_string_lossy().into_owned();
            let words =
                [program].into_iter().chain(arguments.iter().map(|word| (*word).to_owned()));
            Some(Reload::Service(words.collect(), retries))
        };
        let upstart = (has("etc/init/haproxy.conf") && !root.join("run/systemd/system").is_dir())
            .then(|| by("reload", &["haproxy"]));
        // As sd_booted(3). Below another root nothing runs, and the files decide.
        let is_booted = root != Path::new("/") || root.join("run/systemd/system").is_dir();
        let systemd = || {
            (is_booted && UNITS.into_iter().any(has))
                .then(|| by("systemctl", &["reload", "haproxy"]))
        };
        let init = || by(&std::path::absolute(script).ok()?.to_string_lossy(), &["reload"]);
        upstart.flatten().or_else(|| systemd().flatten()).or_else(init)
    }
}
