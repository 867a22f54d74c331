//! The HAProxy process and its configuration file.
//!
//! | part | module |
//! |---|---|
//! | which HAProxy runs with the file | `running` |
//! | start and reload | `reload`, with the commands of `master` |
//! | the file and its maps on disk | `file` |
//! | validation, and the apps at fault | `attempts`, with `stage`, `validate` and `trial`; `culprits` |
//! | ports in use, missing certificates | `ports` and `listening`, `certificates`, `bind_lines` |
//! | renewed and expiring certificates | `renewal`, `validity` |
//! | the certificates that the servers deliver | `delivered` |
//! | when the next reload may begin | `pace` |
//! | the limit of old workers | `excess` |
//!
//! HAProxy lives on when this process ends, in whatever way, and is found again afterwards. At every moment the file on
//! disk is one that HAProxy accepts.

pub mod attempts;
pub mod bind_lines;
pub mod candidate;
pub mod certificates;
mod config_lock;
pub mod culprits;
mod delivered;
mod deploy;
pub mod excess;
pub(crate) mod file;
mod listening;
pub mod master;
mod pace;
pub mod ports;
pub(crate) mod program;
pub mod reload;
pub(crate) mod renewal;
pub mod run_directory;
pub mod running;
mod stage;
pub mod status;
#[cfg(test)]
pub mod tests;
pub mod trial;
pub mod user;
pub mod validate;
pub mod validity;

use super::configuration::Configuration;
use crate::renaming::Naming;
use crate::sites::Store;
use crate::sites::own::Delivered;
use crate::version;
use algorithms::sync::lock;
use bind_lines::Unusable;
use certificates::Copies;
use config_lock::ConfigLock;
use culprits::Subject;
use file::{Target, Version};
use marathon_lb::EdgeDiagnostic;
use marathon_lb::templates::faults::TemplateFault;
use model::Text;
use nix::sys::resource::{Resource, getrlimit};
use pace::Pace;
use reload::Launch;
use renewal::Loaded;
use rutter_core::Finding;
use status::LastReload;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// How HAProxy is found and started.
#[derive(Debug, Clone)]
pub struct Setup {
    /// The configuration file.
    pub config: PathBuf,
    /// Whether a file that publishes something else may be replaced.
    pub replaces_others: bool,
    /// The program.
    pub program: String,
    /// Whether HAProxy is started if none runs with this file.
    pub start: bool,
    /// The directory for sockets; `None` for one that is derived from the file's path.
    pub run_dir: Option<PathBuf>,
    /// The shortest time between two reloads.
    pub reload_interval: Duration,
}

/// A configuration that HAProxy has loaded.
#[derive(Debug, Clone)]
pub struct Deployed {
    /// As it was built.
    pub configuration: Configuration,
    pub omissions: Omissions,
    /// How long it took, without the time until the reload was allowed.
    pub took: Duration,
}

/// What the running HAProxy lacks of its configuration.
#[derive(Debug, Clone, Default)]
pub struct Omissions {
    /// The addresses that are not open, as the configuration writes them.
    pub closed: BTreeSet<String>,
    /// Those of them that a certificate would not open, with the reason.
    pub blocked: BTreeMap<String, String>,
    /// The addresses that are closed, or lack one of their certificates.
    pub troubled: BTreeSet<String>,
    /// Why, and what else is wrong with the process.
    pub diagnostics: Vec<EdgeDiagnostic>,
}

/// Why a deploy has left the last good configuration in use.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DeployError {
    /// A template is at fault.
    Template(TemplateFault),
    /// HAProxy rejects an app that it serves with the same definition. The finding does not name the app.
    Established {
        app: Text,
        finding: Finding,
    },
    /// The deploy was only to revive HAProxy, which responds again.
    Needless,
    Other(Finding),
}

impl DeployError {
    /// The error as an operator sees it.
    pub fn finding(&self) -> Finding {
        match self {
            DeployError::Template(fault) => fault.finding("HAProxy is not reloaded"),
            DeployError::Established { app, finding } => {
                EdgeDiagnostic::about(app, finding.clone()).into()
            }
            DeployError::Needless => {
                Finding::failure("HAProxy not reloaded", "it responds again".to_owned())
            }
            DeployError::Other(finding) => finding.clone(),
        }
    }
}

impl From<Finding> for DeployError {
    fn from(finding: Finding) -> DeployError {
        DeployError::Other(finding)
    }
}

/// The HAProxy that runs with one configuration file. Clones are the same one.
#[derive(Debug, Clone)]
pub struct Process(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    launch: Launch,
    /// The directory for sockets, if it is set.
    run_dir: Option<PathBuf>,
    replaces_others: bool,
    start: bool,
    copies: Copies,
    /// Its lock is taken after that of `config_lock`, whenever HAProxy reads its files.
    sites: Store,
    pace: Mutex<Pace>,
    /// Its lock is held while files or the process change.
    config_lock: ConfigLock,
    state: Mutex<State>,
}

/// How long a socket may take to accept a connection.
const SOCKET_LIMIT: Duration = Duration::from_secs(1);

/// What is known since the last deploy.
#[derive(Debug, Default)]
struct State {
    last: Option<LastReload>,
    /// What was left out of the file because HAProxy could not use it.
    unusable: Option<Unusable>,
    /// The certificates that HAProxy has.
    certificates: Option<Loaded>,
    /// The version of the program when it was last read, and that of the program's file then.
    version: Option<version::Version>,
    program_file: Option<Version>,
    naming: Naming,
    /// The version of the file that we wrote.
    written: Option<Version>,
    /// Whether HAProxy could not be reloaded, because it hung.
    is_blocked: bool,
    /// The finding about the last old worker that was ended, and when that was.
    excess: Option<(Finding, Instant)>,
    /// Whether HAProxy did not run and was not to be started.
    is_missing: bool,
    trials: trial::Trials,
}

impl Process {
    /// Creates the directory for sockets. Does not look for HAProxy yet.
    ///
    /// An earlier `Process` of the same file no longer deploys, writes or starts anything.
    pub fn open(setup: Setup) -> Result<Process, Finding> {
        let run_directory = run_directory::create(setup.run_dir.as_deref(), &setup.config)
            .map_err(|detail| Finding::failure("HAProxy's directory cannot be used", detail))?;
        Ok(Process(Arc::new(Inner {
            copies: Copies::new(run_directory.join("certificates")),
            sites: Store::beside(&setup.config),
            config_lock: ConfigLock::new(&setup.config),
            launch: Launch { program: setup.program, config: setup.config, run_directory },
            run_dir: setup.run_dir,
            replaces_others: setup.replaces_others,
            start: setup.start,
            pace: Mutex::new(Pace::new(setup.reload_interval)),
            state: Mutex::default(),
        })))
    }

    /// The directory for sockets and other files of this HAProxy; nobody else can read it.
    pub fn run_directory(&self) -> &Path {
        &self.0.launch.run_directory
    }

    /// The path of the configuration file with a further extension, for what must outlive a reboot.
    pub fn beside_config(&self, extension: &str) -> PathBuf {
        self.0.launch.config.with_added_extension(extension)
    }

    pub fn launch(&self) -> &Launch {
        &self.0.launch
    }

    /// The delivered certificates as they were at the last reload; `None` if that is unknown, or the file takes none.
    pub fn delivered(&self) -> Option<Delivered> {
        lock(&self.0.state).unusable.as_ref()?.delivered.clone()
    }

    /// The copies of the files that HAProxy has loaded for one of the operator's certificates.
    pub fn loaded_copies(&self, certificate: &str) -> Vec<PathBuf> {
        self.0.copies.loaded_files(certificate).into_iter().map(|file| file.copy).collect()
    }

    /// The path of the runtime socket that the configuration must open.
    pub fn socket(&self) -> PathBuf {
        self.0.socket()
    }

    /// The most open files that HAProxy can have; it does not start with a configuration that needs more.
    pub fn open_files(&self) -> usize {
        let running = running::find(&self.0.launch.config);
        let limit = running.and_then(|running| running::open_files(running.pid));
        let own = || getrlimit(Resource::RLIMIT_NOFILE).map_or(u64::MAX, |(_, hard)| hard);
        usize::try_from(limit.unwrap_or_else(own)).unwrap_or(usize::MAX)
    }

    /// Whether HAProxy's workers can have its own user instead of root.
    pub fn has_own_user(&self) -> bool {
        let running = running::find(&self.0.launch.config).filter(|running| running.is_master);
        user::is_possible(running.map_or(std::process::id().cast_signed(), |running| running.pid))
    }

    /// Notes a change that needs a reload, so that changes which follow each other are loaded together.
    pub fn changed(&self) {
        lock(&self.0.pace).changed(Instant::now());
    }

    /// Makes HAProxy load the newest configuration: validates it, writes it, and starts or reloads HAProxy.
    ///
    /// First waits until a reload is allowed; a future that is dropped meanwhile does nothing. Afterwards it goes on to its
    /// end. An error means that the last good configuration is still in use.
    pub async fn deploy<S: Subject + 'static>(
        &self,
        mut subject: S,
        reason: String,
    ) -> Result<(Deployed, S), DeployError> {
        loop {
            let wait = lock(&self.0.pace).wait(Instant::now());
            if wait.is_zero() {
                break;
            }
            tokio::time::sleep(wait).await;
        }
        let process = self.clone();
        self.in_background(move || Ok((process.0.deploy(&mut subject, reason)?, subject))).await?
    }

    /// Takes over a HAProxy that an earlier agent or an operator has given this configuration, without a reload.
    ///
    /// Returns what a deploy would have reported, or `None` if a deploy is needed, for example to open a port.
    pub async fn adopt(&self, configuration: Arc<Configuration>) -> Option<Omissions> {
        let process = self.clone();

        self.in_background(move || process.0.adopt(&configuration)).await.ok().flatten()
    }

    /// Whether the last deploy has only written the file, because somebody else starts HAProxy.
    pub fn was_missing(&self) -> bool {
        lock(&self.0.state).is_missing
    }

    /// Why the program is not supported, if it is not. Blocks for some milliseconds if its file has changed.
    pub fn version_finding(&self) -> Option<Finding> {
        let is_known = lock(&self.0.state).program_file == self.0.program_file();
        let version = if is_known { lock(&self.0.state).version } else { self.0.read_version() };

        version?.support().finding()
    }

    /// Whether HAProxy would load a configuration. Changes nothing, and blocks.
    pub fn accepts(&self, configuration: Configuration) -> bool {
        let _changing = self.0.config_lock.lock();
        let _sites = self.0.sites.lock();
        let Ok(target) = self.0.target() else { return false };
        self.0.read_version();
        self.0
            .try_out(configuration, &target, running::find(&self.0.launch.config).as_ref())
            .is_some()
    }

    /// Starts HAProxy with the last configuration if it does not run, so that there is traffic before the newest one is
    /// known. Does nothing if there is none yet.
    pub async fn start_last(&self) -> Result<(), Finding> {
        let process = self.clone();
        let start = move || {
            let _changing = process.0.config_lock.lock();
            let _sites = process.0.sites.lock();
            process.0.start_last(false).unwrap_or(Ok(()))
        };
        let started = self.in_background(start).await?;
        started.map_err(|detail| Finding::failure("HAProxy not started", detail).quoting_output())
    }

    /// Writes the configuration without a reload, after its changes were made in the running HAProxy.
    ///
    /// Returns false if it has other changes too or a deploy runs; then the file is written by the next deploy.
    pub async fn write(&self, configuration: Arc<Configuration>) -> Result<bool, Finding> {
        let process = self.clone();
        self.in_background(move || process.0.write(&configuration)).await?
    }

    async fn in_background<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Finding> {
        tokio::task::spawn_blocking(work).await.map_err(|error| {
            Finding::failure(
                "HAProxy not updated",
                format!("{}: {error}", self.0.launch.config.display()),
            )
        })
    }

    /// Why another deploy is useful although nothing was changed: something happened to HAProxy or its file, or what the
    /// last deploy lacked is there now. Blocks for some milliseconds.
    pub fn outdated(&self) -> Option<&'static str> {
        let inner = &*self.0;
        let _changing = inner.config_lock.try_lock()?;
        let Some(running) = running::find(&inner.launch.config) else {
            return inner.start.then_some("HAProxy has ended");
        };
        let state = lock(&inner.state);
        let is_blocked = state.is_blocked;
        let unusable = state.unusable.clone();
        let written = state.written;
        drop(state);
        let has_deployed = unusable.is_some();
        let Unusable { ports, certificates, .. } = unusable.unwrap_or_default();
        let present = file::version(&inner.launch.config);
        let is_other_file = present.is_none() || written.is_some() && present != written;
        let has_other_certificate = || {
            certificates.iter().any(|(path, bad)| bad.has_changed(path))
                || inner.has_old_certificates()
        };
        if has_deployed && master::is_gone(&inner.socket(), SOCKET_LIMIT) {
            Some("HAProxy's socket is gone")
        } else if is_other_file {
            Some("the configuration file was changed or removed")
        } else if ports.keys().any(|port| ports::is_free(*port)) {
            Some("a port is free that was in use")
        } else if has_other_certificate() {
            Some("a certificate has changed")
        } else if is_blocked && deploy::is_ready(&running).is_ok() {
            Some("HAProxy can be reloaded again")
        } else {
            None
        }
    }

    /// Makes HAProxy use certificates that were renewed, and returns their paths. Blocks for some milliseconds.
    ///
    /// Where that needs a reload, [`Process::outdated`] has the reason afterwards.
    pub fn renew_certificates(&self) -> Vec<PathBuf> {
        self.0.renew_certificates()
    }
}

impl Inner {
    fn socket(&self) -> PathBuf {
        self.launch.run_directory.join("haproxy.sock")
    }

    /// Runs the program to read its version, and remembers the result for the next files.
    fn read_version(&self) -> Option<version::Version> {
        let program_file = self.program_file();
        let version = version::Version::of_program(&self.launch.program);

        let mut state = lock(&self.state);
        // What a rejection has shown about the names holds for as long as the program is the same.
        if state.program_file != program_file || state.version != version {
            state.naming = Naming::of(version);
        }
        state.program_file = program_file;
        state.version = version;
        version
    }

    fn program_file(&self) -> Option<Version> {
        file::version(&os::child::find_program(&self.launch.program)?)
    }

    /// Creates the directory for sockets again if it was removed: without it, HAProxy ends at a reload.
    fn restore_run_directory(&self) -> Result<(), Finding> {
        if self.launch.run_directory.is_dir() {
            return Ok(());
        }
        let created = run_directory::create(self.run_dir.as_deref(), &self.launch.config);
        let cause = "HAProxy's directory cannot be used";
        match created {
            Ok(directory) if directory == self.launch.run_directory => Ok(()),
            Ok(_) => {
                let directory = self.launch.run_directory.display();
                let detail = format!("{directory}: it was removed; create it again");
                Err(Finding::failure(cause, detail))
            }
            Err(detail) => Err(Finding::failure(cause, detail)),
        }
    }

    fn target(&self) -> Result<Target, Finding> {
        Target::open(&self.launch.config).map_err(not_written)
    }
}

fn not_written(detail: String) -> Finding {
    Finding::failure("configuration file not written", detail)
}
