//! The configuration file and its maps: validated, replaced, and restored if HAProxy does not load them.

use super::UpdateError;
use super::find_program;
use super::handover::Channel;
use super::reload::{Reload, processes};
use crate::process::candidate::Files;
use crate::process::trial::Trials;
use crate::process::validate::{Rejection, validate};
use os::files::Draft;
use std::fs::{self, OpenOptions, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};
use tracing::warn;

/// The mode of a file that replaces none.
const NEW_MODE: u32 = 0o644;

/// Marathon-LB's name for the last file that HAProxy has rejected, in the working directory.
const REJECTED: &str = "haproxy_tmp_conf_fail";

/// The map files, with Marathon-LB's names for their copies.
const MAPS: [(&str, &str); 2] =
    [("domain2backend.map", "domain_map"), ("app2backend.map", "app_map")];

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

/// Where a configuration goes.
#[derive(Debug)]
pub struct Destination {
    pub(super) config: PathBuf,
    pub(super) validation: Validation,
    pub(super) reload: Reload,
    pub(super) trials: Trials,
    /// How many of the last versions are kept in the directory for temporary files.
    archived: Option<usize>,
    /// The way to the running worker, once it is known.
    pub(super) channel: Option<Channel>,
    /// Whether HAProxy may differ from the files, because the last reload has failed or a handover has changed it.
    pub(super) owes_reload: bool,
}

impl Destination {
    /// The file of this path, which need not exist yet.
    pub fn new(config: &Path, validation: Validation, reload: Reload) -> Destination {
        let config = std::path::absolute(config).unwrap_or_else(|_| config.to_owned());
        Destination {
            config,
            validation,
            reload,
            trials: Trials::Risky,
            archived: None,
            channel: None,
            owes_reload: false,
        }
    }

    /// Keeps files as Marathon-LB does: so many of the last versions, and the last one that was rejected.
    pub fn archiving(self, versions: usize) -> Destination {
        Destination { archived: Some(versions), ..self }
    }

    /// The present text.
    pub(super) fn text(&self) -> Option<String> {
        fs::read_to_string(&self.config).ok()
    }

    /// Whether these are the present files.
    pub(super) fn has(&self, files: &Files) -> bool {
        let has = |path: &Path, text: &str| fs::read(path).is_ok_and(|it| it == text.as_bytes());
        has(&self.config, &files.text)
            && files.maps.iter().all(|(name, text)| has(&self.map(name), text))
    }

    /// HAProxy's verdict on files that are not the present ones. The outer error is not about the files.
    pub(super) fn validate(
        &self,
        files: &Files,
        trials: Trials,
    ) -> Result<Result<(), Rejection>, String> {
        if self.validation == Validation::None
            || self.has(files) && !(self.owes_reload && trials == Trials::All)
        {
            return Ok(Ok(()));
        }
        let mut text = files.text.clone();
        let mut maps = Vec::new();
        for (name, content) in &files.maps {
            let map = temporary(name, content)?;
            text = text.replace(&*self.map(name).to_string_lossy(), &map.path().to_string_lossy());
            maps.push(map);
        }
        let file = temporary("haproxy.cfg", &text)?;
        if let Err(rejection) = check(file.path())? {
            return Ok(Err(rejection));
        }
        let loaded = match self.text() {
            Some(text) if !processes(&self.config).is_empty() => text,
            _ => String::new(),
        };
        trials.run(&program()?, Path::new("."), file.path(), &loaded, &std::env::temp_dir())
    }

    /// Requires that HAProxy accepts the files as a whole.
    pub(super) fn accept(&self, files: &Files) -> Result<(), UpdateError> {
        let verdict = self.validate(files, Trials::None).map_err(UpdateError::Invalid)?;
        verdict.inspect_err(|_| self.keep_rejected(files)).map_err(rejected)
    }

    /// Keeps a text that HAProxy has rejected, for the operator.
    pub(super) fn keep_rejected(&self, files: &Files) {
        if self.archived.is_some()
            && let Err(error) = os::files::replace(Path::new(REJECTED), &files.text)
        {
            warn!(file = REJECTED, %error, "the rejected configuration is not kept");
        }
    }

    /// Replaces the files and reloads HAProxy. If that fails, the last files are restored, so that the next update
    /// finds a change again.
    pub(super) fn install(&mut self, files: &Files) -> Result<Outcome, UpdateError> {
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
        let reloaded = self.reload.run(&self.config);
        // A service that is stopped cannot be reloaded, and is started with the new file.
        let is_stopped =
            || matches!(self.reload, Reload::Service(..)) && processes(&self.config).is_empty();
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
    pub(super) fn reload_present(&mut self) -> Result<Outcome, UpdateError> {
        if self.validation != Validation::None {
            check(&self.config).map_err(UpdateError::Invalid)?.map_err(rejected)?;
        }
        let outcome = self.reload.run(&self.config).map_err(UpdateError::NotReloaded)?;
        self.owes_reload = false;
        Ok(outcome)
    }

    fn map(&self, name: &str) -> PathBuf {
        self.config.with_file_name(name)
    }

    /// The maps are first: the file may refer to one that does not exist yet. Marathon-LB empties those that are not used.
    fn write(&self, files: &Files) -> Result<(), String> {
        for (name, _) in MAPS {
            let is_stale = self.archived.is_some() && self.map(name).exists();
            if let Some(text) = files.maps.get(name).map(String::as_str).or(is_stale.then_some(""))
            {
                replace_file(&self.map(name), text.as_bytes(), None)?;
            }
        }
        replace_file(&self.config, files.text.as_bytes(), None)
    }

    /// Adds the files as `hap_cfg.1` and so on, after moving the older versions on by one.
    fn archive(&self, files: &Files) {
        let Some(versions) = self.archived.filter(|versions| *versions > 0) else { return };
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

fn check(file: &Path) -> Result<Result<(), Rejection>, String> {
    validate(&program()?, Path::new("."), file)
}

pub(super) fn program() -> Result<String, String> {
    let program = find_program("haproxy")
        .ok_or("there is no program haproxy; install it, or use --skip-validation")?;
    Ok(program.to_string_lossy().into_owned())
}

pub(super) fn temporary_path(name: &str) -> PathBuf {
    std::env::temp_dir().join(format!("rutter-{}-{name}", std::process::id()))
}

fn rejected(rejection: Rejection) -> UpdateError {
    UpdateError::Invalid(format!("HAProxy rejects it: {}", rejection.text()))
}

/// Gives a file new content at once, by a rename. It keeps its owner, and its mode unless one is given; a link stays.
///
/// A file that is a mount point, or in a directory that cannot be written, is changed in place.
pub fn replace_file(path: &Path, content: &[u8], mode: Option<u32>) -> Result<(), String> {
    let target = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let present = fs::metadata(&target).ok();
    if present.as_ref().is_some_and(|present| !present.is_file()) {
        return Err(format!("{}: it is not a regular file", path.display()));
    }
    let by_rename = || {
        let draft = Draft::beside(&target)?.with(content)?;
        let file = draft.file();
        if let Some(present) = &present {
            // Only root can give a file away.
            let _ = fchown(file, Some(present.uid()), Some(present.gid()));
        }
        let mode = mode.or(present.as_ref().map(|present| present.mode() & 0o777));
        file.set_permissions(Permissions::from_mode(mode.unwrap_or(NEW_MODE)))?;
        draft.commit(&target)
    };
    let is_fixed = |error: &io::Error| {
        use ErrorKind::{CrossesDevices, PermissionDenied, ReadOnlyFilesystem, ResourceBusy};
        matches!(
            error.kind(),
            CrossesDevices | PermissionDenied | ReadOnlyFilesystem | ResourceBusy
        )
    };
    let written = match by_rename() {
        Err(error) if present.is_some() && is_fixed(&error) => overwrite(&target, content),
        written => written,
    };
    written.map_err(|error| format!("{}: {error}", path.display()))
}

/// Changes a file in place. It is not emptied first, so that its last content fits again if the disk is full.
fn overwrite(path: &Path, content: &[u8]) -> io::Result<()> {
    let write = |content: &[u8]| {
        let mut file = OpenOptions::new().write(true).open(path)?;
        file.write_all(content)?;
        file.set_len(content.len() as u64)?;
        file.sync_all()
    };
    let last = fs::read(path)?;
    write(content).inspect_err(|_| drop(write(&last)))
}

/// A new file in the directory for temporary files.
fn temporary(name: &str, content: &str) -> Result<Draft, String> {
    let path = temporary_path(name);
    Draft::at(&path)
        .and_then(|draft| draft.with(content))
        .map_err(|error| format!("{}: {error}", path.display()))
}
