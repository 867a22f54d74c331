//! The steps from a new configuration to a HAProxy that has loaded it.

use super::attempts::Attempts;
use super::bind_lines::{BindLine, Unusable, bind_lines};
use super::candidate::{Candidate, Files};
use super::culprits::Subject;
use super::file::{self, Target};
use super::master;
use super::not_written;
use super::pace::MAX_OLD_WORKERS;
use super::reload::{self, Replaced};
use super::renewal::Loaded;
use super::running::{self, Running};
use super::status::LastReload;
use super::trial::Trials;
use super::{DeployError, Deployed, Inner, Omissions, SOCKET_LIMIT, ports};
use crate::configuration::Configuration;
use crate::diagnostic::EdgeDiagnostic;
use crate::renaming;
use crate::version::Support;
use algorithms::sync::lock;
use rutter_core::Finding;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};
use tracing::{info, warn};

impl Inner {
    /// Blocks until HAProxy has loaded the newest configuration.
    pub fn deploy(
        &self,
        subject: &mut dyn Subject,
        reason: String,
    ) -> Result<Deployed, DeployError> {
        let _changing = self.config_lock.lock();
        if self.config_lock.is_superseded() {
            let detail = format!("a newer sink has the file {}", self.launch.config.display());
            return Err(Finding::failure("HAProxy not updated", detail).into());
        }

        let _sites = self.sites.lock();
        let began = Instant::now();
        lock(&self.pace).begin(began);
        let running = reload::find_started(&self.launch.config);
        let mut result = self.load(subject, running.as_ref());
        if let Err(error) = &mut result {
            let started = self.start_last(running.is_some());

            if let (DeployError::Other(finding), Some(started)) = (error, started) {
                finding.detail += &match started {
                    Ok(()) => "; HAProxy was started with the last configuration".to_owned(),
                    Err(why) => format!("; HAProxy does not run: {why}"),
                };
            }
        }

        let took = began.elapsed();
        let outcome = result.as_ref().map(|_| ()).map_err(|error| error.finding().detail);
        lock(&self.state).last = Some(LastReload { reason, at: SystemTime::now(), took, outcome });
        result.map(|deployed| Deployed { took, ..deployed })
    }

    /// Starts HAProxy with the file on disk if it has ended, and returns whether it could be started. A file that rutter did
    /// not write is used only if HAProxy had it before.
    pub fn start_last(&self, had_it: bool) -> Option<Result<(), String>> {
        let text = std::fs::read_to_string(&self.launch.config).ok()?;
        let may_start = self.start && !self.config_lock.is_superseded();
        let is_needed = may_start && (had_it || file::is_ours(&text));
        (is_needed && running::find(&self.launch.config).is_none()).then(|| {
            self.restore_run_directory().map_err(|diagnostic| diagnostic.detail)?;
            self.convert_for_program(&text)?;

            let file = self.launch.config.display();
            info!(%file, "HAProxy does not run, and is started with its last file");
            self.start_with_sites(&text)
        })
    }

    /// Rewrites the present file if HAProxy was upgraded to a version that would refuse it. There may be no catalog yet from
    /// which to build a new one.
    fn convert_for_program(&self, text: &str) -> Result<(), String> {
        let version = self.read_version();
        if let Some(Support::TooOld(detail)) = version.map(|version| version.support()) {
            return Err(detail);
        }

        let naming = lock(&self.state).naming;
        let converted = renaming::apply(text.to_owned(), naming);
        if converted != text {
            let target = Target::open(&self.launch.config)?;
            target.prepare(&Files { text: converted, ..target.read().unwrap_or_default() })?;
            target.install(true)?;
        }
        Ok(())
    }

    /// See [`Process::adopt`](super::Process::adopt).
    pub fn adopt(&self, configuration: &Configuration) -> Option<Omissions> {
        let _changing = self.config_lock.lock();
        let _sites = self.sites.lock();
        let target = self.target().ok()?;
        let running = running::find(&self.launch.config);
        self.read_version();

        // The earlier agent's copies tell which certificates HAProxy has, and so which must not be replaced.
        let named = certificates(&bind_lines(&configuration.text())).map(str::to_owned).collect();
        lock(&self.state).certificates = Some(Loaded::earlier(&named, &self.copies));

        let mut attempts = Attempts::new(self, &target, running.as_ref());
        let verdict = attempts.run(configuration.clone());
        let candidate = attempts.last;
        target.discard(&candidate.files);

        if verdict != Ok(Ok(())) || !candidate.has_binds_of(&target.read()?.text) {
            return None;
        }

        lock(&self.state).unusable = Some(candidate.unusable.clone());
        Some(candidate.omissions())
    }

    /// Blocks until the files have the servers and maps of the configuration.
    pub fn write(&self, configuration: &Configuration) -> Result<bool, Finding> {
        let Some(_changing) = self.config_lock.try_lock() else { return Ok(false) };
        let target = self.target()?;
        let present = target.read().unwrap_or_default();
        if !file::is_ours(&present.text) || !present.text.contains(&configuration.structure()) {
            return Ok(false);
        }
        let written = lock(&self.state).written;
        // A version that was changed by hand is kept by a deploy.
        if written.is_some() && written != file::version(&self.launch.config) {
            return Ok(false);
        }

        // Without a deploy or an adoption, it is unknown which ports the file must leave out.
        let Some(known) = lock(&self.state).unusable.clone() else { return Ok(false) };
        let naming = lock(&self.state).naming;
        let candidate = Candidate::new(configuration.clone(), naming, |binds| {
            let missing = self.copies.bad(certificates(binds), &BTreeMap::new());
            // One that is there again was not validated yet.
            let certificates = missing.into_iter().chain(known.certificates).collect();
            Unusable { certificates, ..known }
        });

        if candidate.files != present {
            target
                .prepare(&candidate.files)
                .and_then(|_| target.install(false))
                .map_err(not_written)?;
        }
        self.has_written();
        Ok(true)
    }

    /// Notes that the present file is ours.
    fn has_written(&self) {
        lock(&self.state).written = file::version(&self.launch.config);
    }

    fn load(
        &self,
        subject: &mut dyn Subject,
        running: Option<&Running>,
    ) -> Result<Deployed, DeployError> {
        let support = self.read_version().map(|version| version.support());
        if let Some(too_old @ Support::TooOld(_)) = support {
            return Err(too_old.finding().expect("it is not supported").into());
        }

        self.restore_run_directory()?;
        let target = self.target()?;
        if !self.replaces_others
            && let Some(section) =
                target.read().and_then(|files| file::section_of_others(&files.text))
        {
            let config = self.launch.config.display();
            let detail = format!(
                "{config}: it has `{section}`, which rutter did not write; move that file, or set `config` to another one"
            );
            return Err(Finding::failure("configuration file has other sections", detail).into());
        }
        if let Some(running) = running {
            let ready = is_ready(running);
            lock(&self.state).is_blocked = ready.is_err();
            ready?;
        }
        let candidate = Attempts::new(self, &target, running).isolate(subject)?;
        let previous = target.read();
        if previous.as_ref() == Some(&candidate.files) {
            // Otherwise the older versions would soon all be this one while HAProxy does not run.
            target.discard(&candidate.files);
        } else if let Some(kept) = target.install(true).map_err(not_written)? {
            let file = self.launch.config.display();
            let kept = kept.display();
            warn!(%file, %kept, "a configuration file that rutter did not write was replaced");
        }
        let mut omissions = candidate.omissions();
        let diagnostics = &mut omissions.diagnostics;
        diagnostics.extend(
            running.and_then(|running| self.superfluous(running)).map(EdgeDiagnostic::from),
        );
        // A failure is reported after the reload, when all are copied.
        let _ = self.copies.keep_new(&candidate.certificates, &candidate.unusable.certificates);
        match self.apply(running, previous.as_ref()) {
            Ok(diagnostic) => {
                lock(&self.state).is_missing = diagnostic.is_some();
                diagnostics.extend(diagnostic.map(EdgeDiagnostic::from));
            }
            Err(why) => {
                let diagnostic = restore(&target, previous, running.is_some(), why);
                self.has_written();
                // The next deploy finds out whether an app is the cause.
                lock(&self.state).trials = Trials::All;
                return Err(diagnostic.into());
            }
        }
        if let Err(error) = self.copies.keep(&candidate.certificates, &candidate.unusable) {
            let detail = format!("{}: {error}", self.launch.run_directory.display());
            diagnostics
                .push(Finding::failure("certificates not copied", detail).into_note().into());
        }
        if let Some(delivered) = &candidate.unusable.delivered {
            // A list that stays has no key, and is deleted after the next reload.
            let _ = delivered.delete_others(&self.sites);
        }
        self.has_written();
        let mut state = lock(&self.state);
        state.unusable = Some(candidate.unusable);
        state.certificates = Some(candidate.versions);
        drop(state);

        Ok(Deployed { configuration: candidate.configuration, omissions, took: Duration::ZERO })
    }

    /// The path of the runtime socket and another notation of it, if its file is gone.
    ///
    /// A new worker takes over the sockets of the old one by their paths, and creates no file for those.
    pub fn new_socket(&self, loaded: &str) -> Option<(String, String)> {
        let path = self.socket();
        let directory = path.parent()?.to_str()?;
        let name = path.file_name()?.to_str()?;
        let other = format!("{directory}/./{name}");
        (!loaded.contains(&other) && master::is_gone(&path, SOCKET_LIMIT))
            .then(|| (path.display().to_string(), other))
    }

    /// Makes HAProxy load the file.
    fn apply(
        &self,
        running: Option<&Running>,
        previous: Option<&Files>,
    ) -> Result<Option<Finding>, String> {
        let config = self.launch.config.display();
        match running {
            Some(running) if running.is_master => reload::reload(running)?,
            Some(single) => {
                let socket = previous.and_then(|files| socket_with_ports(&files.text));
                self.launch.start(Some(&Replaced {
                    pid: single.pid,
                    pid_file: single.pid_file.clone(),
                    socket,
                }))?;
            }
            None if self.start => self.launch.start(None)?,
            None => {
                let detail =
                    format!("start it with `haproxy -W -D -f {config}`, or set `start = true`");
                return Ok(Some(Finding::failure("HAProxy does not run", detail)));
            }
        }
        Ok(None)
    }

    fn superfluous(&self, running: &Running) -> Option<Finding> {
        // One that was replaced has only its last connections. A master has ports by its workers.
        let accepts = |pid: &&i32| {
            running::children(**pid).into_iter().chain([**pid]).any(ports::is_listening)
        };
        let others: Vec<String> =
            running.others.iter().filter(accepts).map(i32::to_string).collect();
        let detail = format!(
            "{}: process {} is used; end the others: {}",
            self.launch.config.display(),
            running.pid,
            others.join(", ")
        );
        (!others.is_empty())
            .then_some(Finding::failure("several HAProxys have the same file", detail))
    }
}

/// Puts the files back that HAProxy still has, and returns why it could not load the new ones.
fn restore(target: &Target, previous: Option<Files>, was_running: bool, why: String) -> Finding {
    let restored = match previous {
        Some(files) => target.prepare(&files).and_then(|_| target.install(false)).map(drop),
        None => target.remove(),
    };
    let detail = match restored {
        Ok(()) => why,
        Err(error) => format!("{why}; the last configuration was not restored: {error}"),
    };
    Finding::failure(
        if was_running { "HAProxy not reloaded" } else { "HAProxy not started" },
        detail,
    )
    .quoting_output()
}

fn certificates(binds: &[BindLine]) -> impl Iterator<Item = &str> {
    binds.iter().flat_map(BindLine::certificates)
}

/// Whether the HAProxy can be reloaded now.
pub fn is_ready(running: &Running) -> Result<(), Finding> {
    let processes = reload::processes(running).map_err(|why| {
        Finding::failure(
            "HAProxy does not respond",
            format!("process {}: {why}; restart it", running.pid),
        )
    })?;
    let old = processes.map(|processes| processes.old_workers.len()).unwrap_or_default();
    if old < MAX_OLD_WORKERS {
        return Ok(());
    }
    Err(Finding::failure(
        "HAProxy not reloaded",
        format!(
            "{old} old workers still have connections; lower `hard_stop_after` to end them earlier"
        ),
    ))
}

/// The socket of a configuration that passes on open ports.
fn socket_with_ports(text: &str) -> Option<PathBuf> {
    let mut lines = text.lines().map(|line| line.split_ascii_whitespace().collect::<Vec<_>>());
    let line = lines
        .find(|words| words.starts_with(&["stats", "socket"]) && words.contains(&"expose-fd"))?;
    line.get(2).map(PathBuf::from).filter(|socket| socket.exists())
}
