//! The steps from a new configuration to a HAProxy that has loaded it.

use super::bind_lines::{BindLine, Unusable, bind_lines};
use super::candidate::{Candidate, Files};
use super::culprits::Subject;
use super::file::{self, Target};
use super::master;
use super::not_written;
use super::reload;
use super::renewal::Loaded;
use super::running::{self, Running};
use super::status::LastReload;
use super::trial::Trials;
use super::{DeployError, Deployed, Inner, Omissions, SOCKET_LIMIT, ports};
use crate::configuration::Configuration;
use crate::renaming;
use crate::runtime::Identity;
use crate::version::Support;
use algorithms::sync::lock;
use marathon_lb::EdgeDiagnostic;
use rutter_core::Finding;
use std::collections::BTreeMap;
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
        if matches!(result, Err(DeployError::Needless)) {
            return result;
        }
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
        lock(&self.state).is_missing = false;

        // The earlier agent's copies tell which certificates HAProxy has, and so which must not be replaced.
        let named = certificates(&bind_lines(&configuration.text())).map(str::to_owned).collect();
        lock(&self.state).certificates = Some(Loaded::earlier(&named, &self.copies));

        let candidate = self.try_out(configuration.clone(), &target, running.as_ref())?;
        if !candidate.has_binds_of(&target.read()?.text) {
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
        if !file::is_ours(&present.text) {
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

        if !candidate.files.has_structure_of(&present) {
            return Ok(false);
        }

        if !candidate.files.has_content_of(&present) {
            target.update(&present.text, &candidate.files).map_err(not_written)?;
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
        let candidate = self.isolate(subject, &target, running)?;

        // HAProxy is also silent for a moment while an operator starts or replaces it.
        if subject.only_revives() && self.responds() {
            target.discard(&candidate.files);
            return Err(DeployError::Needless);
        }

        let previous = target.read();
        if previous.as_ref().is_some_and(|files| files.has_content_of(&candidate.files)) {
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

    fn responds(&self) -> bool {
        master::request(&self.socket(), "show info", SOCKET_LIMIT)
            .is_ok_and(|info| Identity::parse(&info).is_some())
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

    /// Makes HAProxy load the file. The finding says that somebody else must start it.
    fn apply(
        &self,
        running: Option<&Running>,
        previous: Option<&Files>,
    ) -> Result<Option<Finding>, String> {
        if running.is_none() && !self.start {
            let config = self.launch.config.display();
            let detail =
                format!("start it with `haproxy -W -D -f {config}`, or set `start = true`");
            return Ok(Some(Finding::failure("HAProxy does not run", detail)));
        }

        self.launch.load(running, previous).map(|()| None)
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
    reload::processes(running).map(drop).map_err(|why| {
        let detail = format!("process {}: {why}; restart it", running.pid);
        Finding::failure("HAProxy does not respond", detail)
    })
}
