//! The configuration file of a command and its maps: validated, replaced, and restored if HAProxy does not load them.

use super::handover::Channel;
use super::reload::{self, processes};
use crate::configuration::Configuration;
use crate::process::attempts::{Attempts, Prepared, Rejected, Stage};
use crate::process::bind_lines::{BindLine, Unusable, bind_lines};
use crate::process::candidate::{Candidate, Files};
use crate::process::certificates::BadCertificate;
use crate::process::culprits::{IsolationFailure, Sites, Subject};
use crate::process::reload::Launch;
use crate::process::running;
use crate::process::trial::Trials;
use crate::process::validate::{Rejection, validate};
use crate::renaming::Naming;
use crate::version::Version;
use marathon_lb::commands::{Destination, Outcome, Reload, UpdateError, Validation, replace_file};
use os::files::Draft;
use std::fs;
use std::path::{Path, PathBuf};
use tracing::warn;

/// Marathon-LB's name for the last file that HAProxy has rejected, in the working directory.
const REJECTED: &str = "haproxy_tmp_conf_fail";

/// The map files, with Marathon-LB's names for their copies.
const MAPS: [(&str, &str); 2] =
    [("domain2backend.map", "domain_map"), ("app2backend.map", "app_map")];

/// The files of one HAProxy.
#[derive(Debug)]
pub struct Installation {
    pub destination: Destination,
    /// For the checks, whose files are temporary.
    launch: Launch,
    trials: Trials,
    /// Whether the head is the built-in one, which a command may adapt to this machine.
    pub has_default_head: bool,
    /// The way to the running worker, once it is known.
    pub channel: Option<Channel>,
    /// Whether HAProxy may differ from the files, because the last reload has failed or a handover has changed it.
    pub owes_reload: bool,
    /// The configuration that was tried last.
    pub last: Candidate,
}

/// The directory for temporary files. That of the configuration may not be writable.
struct Temporary<'a> {
    installation: &'a Installation,
    /// The text of the present file.
    present: String,
    is_running: bool,
    drafts: Vec<Draft>,
    /// Whether the next rejected text is kept for the operator.
    keeps_rejected: bool,
}

impl Installation {
    pub fn new(mut destination: Destination) -> Installation {
        destination.config = std::path::absolute(&destination.config).unwrap_or(destination.config);
        let launch = Launch {
            program: "haproxy".to_owned(),
            config: destination.config.clone(),
            run_directory: std::env::temp_dir(),
        };

        Installation {
            destination,
            launch,
            trials: Trials::Risky,
            has_default_head: false,
            channel: None,
            owes_reload: false,
            last: Candidate::default(),
        }
    }

    /// The present text.
    pub fn text(&self) -> Option<String> {
        fs::read_to_string(&self.launch.config).ok()
    }

    /// Whether these are the present files.
    pub fn has(&self, files: &Files) -> bool {
        let has = |path: &Path, text: &str| fs::read(path).is_ok_and(|it| it == text.as_bytes());
        has(&self.launch.config, &files.text)
            && files.maps.iter().all(|(name, text)| has(&self.map(name), text))
    }

    /// The files of a configuration, without any check.
    pub fn preview(&self, configuration: Configuration) -> Candidate {
        let attempts = self.attempts();

        attempts.stage.candidate(configuration, attempts.naming, &attempts.rejected)
    }

    /// Whether HAProxy would load a configuration.
    pub fn accepts(&self, configuration: Configuration) -> bool {
        self.attempts().run(configuration, self.trials()) == Ok(Ok(()))
    }

    /// Installs the newest configuration that works.
    pub fn deploy(&mut self, subject: &mut dyn Subject) -> Result<Outcome, UpdateError> {
        self.choose(subject, self.trials())?;
        let failed = self.last.files.clone();

        let installed = self.install(&failed);
        let is_not_loaded =
            matches!(installed, Err(UpdateError::Restored(_) | UpdateError::NotReloaded(_)));
        if !is_not_loaded || self.destination.validation != Validation::ByApp {
            return installed;
        }

        // A real start shows whether an app is the cause.
        if self.choose(subject, Trials::All).is_err() || self.last.files == failed {
            return installed;
        }
        self.install(&self.last.files.clone()).inspect(|_| self.trials = Trials::All)
    }

    /// Makes the newest configuration that HAProxy accepts the last one.
    fn choose(&mut self, subject: &mut dyn Subject, trials: Trials) -> Result<(), UpdateError> {
        let mut attempts = self.attempts();
        attempts.stage.keeps_rejected = self.destination.archived.is_some();

        let chosen = match self.destination.validation {
            Validation::ByApp => attempts.isolate(subject, Sites::Served, trials),
            Validation::None | Validation::Whole => {
                match attempts.run(subject.newest(), Trials::None) {
                    Ok(verdict) => verdict.map_err(|fault| IsolationFailure::Shared(fault.text)),
                    Err(why) => Err(IsolationFailure::Other(why)),
                }
            }
        };
        self.last = attempts.last;

        chosen.map_err(|failure| match failure {
            IsolationFailure::Shared(why) => rejected(&why),
            IsolationFailure::Template(fault) => UpdateError::Template(fault.to_string()),
            IsolationFailure::Established { app, reason } => {
                UpdateError::Invalid(format!("app {}: {reason}", app.escape_debug()))
            }
            IsolationFailure::Other(why) => UpdateError::Invalid(why),
        })
    }

    fn attempts(&self) -> Attempts<'_, Temporary<'_>> {
        let stage = Temporary {
            installation: self,
            present: self.text().unwrap_or_default(),
            is_running: !processes(&self.launch.config).is_empty(),
            drafts: Vec::new(),
            keeps_rejected: false,
        };

        Attempts::new(&self.launch, stage, Naming::of(Version::of_program(&self.launch.program)))
    }

    fn trials(&self) -> Trials {
        let starts = self.destination.reload == Reload::Own;

        self.trials.beside(running::find(&self.launch.config).as_ref(), starts)
    }

    /// Replaces the files and reloads HAProxy. If that fails, the last files are restored, so that the next update
    /// finds a change again.
    fn install(&mut self, files: &Files) -> Result<Outcome, UpdateError> {
        if self.has(files) {
            return if self.owes_reload { self.reload_present() } else { Ok(Outcome::Unchanged) };
        }
        let last = self.text().map(|text| {
            let read =
                |name: &str| Some((name.to_owned(), fs::read_to_string(self.map(name)).ok()?));
            Files { text, maps: MAPS.iter().filter_map(|(name, _)| read(name)).collect() }
        });
        if let Err(why) = self.write(files) {
            // Only maps can have changed.
            let maps = last.iter().flat_map(|last| &last.maps);
            maps.for_each(|(name, text)| {
                drop(replace_file(&self.map(name), text.as_bytes(), None))
            });
            return Err(UpdateError::NotWritten(why));
        }
        let reloaded = reload::load(&self.destination.reload, &self.launch.config, last.as_ref());
        // A service that is stopped cannot be reloaded, and is started with the new file.
        let is_stopped = || {
            matches!(self.destination.reload, Reload::Service(..))
                && processes(&self.launch.config).is_empty()
        };
        let result = reloaded.map_err(|why| match last {
            Some(last) if !is_stopped() => match self.write(&last) {
                Ok(()) => UpdateError::Restored(why),
                Err(error) => UpdateError::NotReloaded(format!("{why}; {error}")),
            },
            _ => UpdateError::NotReloaded(why),
        });
        if !matches!(result, Err(UpdateError::Restored(_))) {
            self.owes_reload = result.is_err();
            self.archive(files);
        }
        result
    }

    /// Validates the present file and reloads HAProxy.
    pub fn reload_present(&mut self) -> Result<Outcome, UpdateError> {
        if self.destination.validation != Validation::None {
            require_program().map_err(|why| UpdateError::Invalid(why.to_owned()))?;
            let verdict = validate(&self.launch.program, Path::new("."), &self.launch.config);
            verdict.map_err(UpdateError::Invalid)?.map_err(|it| rejected(&it.text()))?;
        }
        let outcome = reload::load(&self.destination.reload, &self.launch.config, None)
            .map_err(UpdateError::NotReloaded)?;
        self.owes_reload = false;
        Ok(outcome)
    }

    fn map(&self, name: &str) -> PathBuf {
        self.launch.config.with_file_name(name)
    }

    /// The maps are first: the file may refer to one that does not exist yet. Marathon-LB empties those that are not used.
    fn write(&self, files: &Files) -> Result<(), String> {
        for (name, _) in MAPS {
            let is_stale = self.destination.archived.is_some() && self.map(name).exists();
            if let Some(text) = files.maps.get(name).map(String::as_str).or(is_stale.then_some(""))
            {
                replace_file(&self.map(name), text.as_bytes(), None)?;
            }
        }
        replace_file(&self.launch.config, files.text.as_bytes(), None)
    }

    /// Adds the files as `hap_cfg.1` and so on, after moving the older versions on by one.
    fn archive(&self, files: &Files) {
        let Some(versions) = self.destination.archived.filter(|versions| *versions > 0) else {
            return;
        };
        let maps = MAPS.iter().filter_map(|(name, copy)| Some((*copy, files.maps.get(*name)?)));
        for (name, text) in maps.chain([("hap_cfg", &files.text)]) {
            let version = |number: usize| std::env::temp_dir().join(format!("{name}.{number}"));
            let present = (1..versions).take_while(|number| version(*number).exists()).count();
            let moved =
                (1..=present).rev().try_for_each(|at| fs::rename(version(at), version(at + 1)));
            let kept = moved.and_then(|()| os::files::replace(&version(1), text));
            if let Err(error) = kept {
                warn!(file = %version(1).display(), %error, "the configuration is not archived");
            }
        }
    }
}

impl Stage for Temporary<'_> {
    fn candidate(
        &self,
        mut configuration: Configuration,
        naming: Naming,
        rejected: &Rejected,
    ) -> Candidate {
        if self.installation.has_default_head {
            super::dialects::adapt_head(&mut configuration, self.installation.channel.as_ref());
        }

        let bad = rejected.iter().map(|(path, why)| (path.clone(), BadCertificate::new(path, why)));
        Candidate::new(configuration, naming, |_| Unusable {
            certificates: bad.collect(),
            ..Unusable::default()
        })
    }

    fn prepare(
        &mut self,
        Candidate { files, .. }: &mut Candidate,
        trials: Trials,
    ) -> Result<Prepared, String> {
        let installation = self.installation;
        let is_proven =
            installation.has(files) && !(installation.owes_reload && trials == Trials::All);
        if is_proven || installation.destination.validation == Validation::None {
            return Ok(Prepared::Accepted);
        }
        require_program()?;

        self.drafts.clear();
        let mut text = files.text.clone();
        for (name, content) in &files.maps {
            let map = self.write(name, content)?;
            text = text.replace(&*installation.map(name).to_string_lossy(), &map.to_string_lossy());
        }
        self.write("haproxy.cfg", &text).map(Prepared::File)
    }

    fn directory(&self) -> &Path {
        Path::new(".")
    }

    fn loaded(&self) -> &str {
        if self.is_running { &self.present } else { "" }
    }

    /// A port that HAProxy has opened is not closed because its certificate is being replaced.
    fn can_spare(&self, certificate: &str) -> bool {
        self.installation.destination.validation == Validation::ByApp
            && !bind_lines(&self.present)
                .iter()
                .flat_map(BindLine::certificates)
                .any(|it| it == certificate)
    }

    fn learn(&mut self, candidate: &Candidate, _: &Rejection, _: &mut Rejected) -> bool {
        if std::mem::take(&mut self.keeps_rejected)
            && let Err(error) = os::files::replace(Path::new(REJECTED), &candidate.files.text)
        {
            warn!(file = REJECTED, %error, "the rejected configuration is not kept");
        }
        false
    }
}

impl Temporary<'_> {
    fn write(&mut self, name: &str, content: &str) -> Result<PathBuf, String> {
        let path = std::env::temp_dir().join(format!("rutter-{}-{name}", std::process::id()));
        let draft = Draft::at(&path).and_then(|draft| draft.with(content));

        self.drafts.push(draft.map_err(|error| format!("{}: {error}", path.display()))?);
        Ok(path)
    }
}

fn require_program() -> Result<PathBuf, &'static str> {
    os::child::find_program("haproxy")
        .ok_or("there is no program haproxy; install it, or use --skip-validation")
}

fn rejected(why: &str) -> UpdateError {
    UpdateError::Invalid(format!("HAProxy rejects it: {why}"))
}
