//! Replaces a file so that it is always whole, and so that the last good one remains after any failure.
//!
//! | file beside the destination | exists |
//! |---|---|
//! | `.NAME.rutter-new` | while the new text is written and validated |
//! | `.NAME.rutter-old` | while the new file is in place and may have to be taken back |
//! | `.NAME.rutter-pending` | until the commands for the new file have succeeded; it is locked while they run |
//!
//! So the next attempt can finish or undo what a killed process has begun. All are in the destination's directory, so
//! they are on its file system.

use super::command;
use super::error::{Cause, UpdateError};
use super::settings::Options;
use os::SecretCommand;
use os::files::Draft;
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// In a check, the path of the new file, as in bamboo's.
const PLACEHOLDER: &str = "{{.}}";

/// The most symbolic links that are followed, as in Linux.
const MAX_LINKS: usize = 40;

/// The file that a path leads to; it need not exist. Links stay, and their target is replaced.
pub fn resolved(path: &Path) -> PathBuf {
    let mut path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    for _ in 0..MAX_LINKS {
        let Ok(target) = fs::read_link(&path) else { break };
        path.pop();
        path.push(target);
    }
    let mut existing = path.ancestors().skip(1);
    let found = existing
        .find_map(|above| Some(above.canonicalize().ok()?.join(path.strip_prefix(above).ok()?)));
    found.unwrap_or(path)
}

/// Whether the file has this text, with nothing left to do.
pub fn is_current(file: &Path, options: &Options, text: &[u8]) -> bool {
    let Ok(found) = fs::metadata(file) else { return false };
    let is_alike = found.is_file() && found.len() == text.len() as u64;
    let is_set = options.mode.is_none_or(|mode| found.mode() & 0o7777 == mode)
        && owner(options).is_ok_and(|(user, group)| {
            user.is_none_or(|user| user == found.uid())
                && group.is_none_or(|group| group == found.gid())
        });
    is_alike
        && is_set
        && !beside(file, "pending").exists()
        && fs::read(file).is_ok_and(|old| old == text)
}

/// Whether the check reads the file at its destination, as `nginx -t` does.
pub fn checks_in_place(options: &Options) -> bool {
    !options.check.is_empty() && !options.check.expose().contains(PLACEHOLDER)
}

/// Validates the text, replaces the file and reloads. The error says which file is in place.
pub fn install(file: &Path, options: &Options, text: &[u8]) -> Result<(), UpdateError> {
    let unwritten = |error: io::Error| UpdateError {
        cause: Cause::NotWritten,
        detail: format!("{}: {error}", file.display()),
    };
    let (lock, was_pending) = begin(file, options).map_err(unwritten)?;
    let done = replace(file, options, text);
    // What is left of these two is removed by the next attempt.
    let _ = fs::remove_file(beside(file, "new"));
    let is_settled = match &done {
        Ok(Ok(())) => true,
        Ok(Err(error)) => error.cause == Cause::Rejected && !was_pending,
        Err(_) => !was_pending && !beside(file, "old").exists(),
    };
    if is_settled {
        let _ = fs::remove_file(beside(file, "pending"));
    }
    drop(lock);
    done.map_err(unwritten)?
}

/// Puts the last good file back if a process was killed while a new one was tried.
pub fn recover(file: &Path, options: &Options) {
    if beside(file, "old").exists() {
        // The first install fails in the same way, and reports it.
        drop(begin(file, options));
    }
}

/// Locks the destination; returns the lock, and whether an earlier attempt is unfinished.
fn begin(file: &Path, options: &Options) -> io::Result<(File, bool)> {
    if fs::metadata(file).is_ok_and(|found| !found.is_file()) {
        return Err(io::Error::other("it is not a regular file"));
    }
    if options.creates_directories
        && let Some(directory) = file.parent()
    {
        fs::create_dir_all(directory)?;
    }
    let path = beside(file, "pending");
    let was_pending = path.exists();
    let lock = File::options()
        .create(true)
        .append(true)
        .custom_flags(nix::libc::O_NOFOLLOW)
        .open(&path)?;
    // The process that had the lock before may have removed this file.
    if lock.try_lock().is_err() || lock.metadata()?.nlink() == 0 {
        return Err(io::Error::other(
            "another process is replacing it; give each its own destination",
        ));
    }
    take_back(file)?;
    Ok((lock, was_pending))
}

fn replace(file: &Path, options: &Options, text: &[u8]) -> io::Result<Result<(), UpdateError>> {
    let new = beside(file, "new");
    let old = beside(file, "old");
    let run = |command: &SecretCommand| {
        if command.is_empty() { Ok(()) } else { command::run(command, options.command_timeout) }
    };
    let failed = |cause, what: String, state| {
        Ok(Err(UpdateError { cause, detail: format!("{}: {what}; {state}", file.display()) }))
    };
    write(&new, file, options, text)?;
    if !checks_in_place(options) {
        let path = format!("'{}'", new.display().to_string().replace('\'', r"'\''"));
        // The path is quoted here, so quotes around the placeholder must go.
        let check = options
            .check
            .expose()
            .replace("\"{{.}}\"", PLACEHOLDER)
            .replace("'{{.}}'", PLACEHOLDER);
        if let Err(what) = run(&SecretCommand::new(check.replace(PLACEHOLDER, &path))) {
            return failed(Cause::Rejected, what, "the file stays as it is");
        }
    }
    let had_file = file.exists();
    if had_file && options.keeps_backup && fs::read(file)? != text {
        keep(file, &file.with_added_extension("bak"))?;
    }
    if had_file {
        keep(file, &old)?;
    }
    move_over(&new, file)?;
    if let Some(Err(what)) = checks_in_place(options).then(|| run(&options.check)) {
        if had_file {
            take_back(file)?
        } else {
            fs::remove_file(file)?
        }
        return failed(Cause::Rejected, what, "the file is as it was");
    }
    // Without a check, only the reload shows whether the file is good.
    if !options.check.is_empty() {
        remove(&old)?;
    }
    match run(&options.reload) {
        Ok(()) => remove(&old).map(Ok),
        Err(what) if old.exists() => take_back(file)
            .and_then(|()| failed(Cause::NotReloaded, what, "the previous file is back")),
        Err(what) => failed(Cause::NotReloaded, what, "the new file stays"),
    }
}

fn beside(file: &Path, role: &str) -> PathBuf {
    file.with_file_name(format!(
        ".{}.rutter-{role}",
        file.file_name().unwrap_or_default().display()
    ))
}

fn remove(path: &Path) -> io::Result<()> {
    fs::remove_file(path)
        .or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

fn owner(options: &Options) -> io::Result<(Option<u32>, Option<u32>)> {
    let find = |name: &str, id_of: fn(&str) -> Option<u32>| {
        let unknown = || io::Error::other(format!("there is no user or group {name:?}"));
        (!name.is_empty()).then(|| id_of(name).ok_or_else(unknown)).transpose()
    };
    let user = find(&options.user, os::users::user_id)?;
    Ok((user, find(&options.group, os::users::group_id)?))
}

fn write(new: &Path, file: &Path, options: &Options, text: &[u8]) -> io::Result<()> {
    let draft = Draft::at(new)?;
    let out = draft.file();
    let found = fs::metadata(file).ok();
    if let Some(found) = &found {
        // Only root may do this; the file of another user is still replaced.
        let _ = std::os::unix::fs::fchown(out, Some(found.uid()), Some(found.gid()));
    }
    let (user, group) = owner(options)?;
    std::os::unix::fs::fchown(out, user, group)?;
    let mode = options.mode.or(found.map(|found| found.mode() & 0o7777)).unwrap_or(0o644);
    out.set_permissions(Permissions::from_mode(mode))?;
    draft.with(text)?.keep()
}

/// Gives the file a second name, or if that is impossible, a copy that is whole once it has the name.
fn keep(file: &Path, name: &Path) -> io::Result<()> {
    remove(name)?;
    fs::hard_link(file, name).or_else(|_| {
        let copy = Draft::at(beside(file, "copy"))?.with(fs::read(file)?)?;
        copy.file().set_permissions(fs::metadata(file)?.permissions())?;
        copy.commit(name)
    })
}

fn take_back(file: &Path) -> io::Result<()> {
    let old = beside(file, "old");
    // A rename does nothing if both are names of one file.
    if old.exists() { move_over(&old, file).and_then(|()| remove(&old)) } else { Ok(()) }
}

/// A file that is a mount point, as in a container, cannot be renamed over; it is overwritten.
fn move_over(from: &Path, file: &Path) -> io::Result<()> {
    match fs::rename(from, file) {
        Err(error)
            if matches!(error.kind(), ErrorKind::ResourceBusy | ErrorKind::CrossesDevices) =>
        {
            let mut out = File::options().write(true).open(file)?;
            let length = io::copy(&mut File::open(from)?, &mut out)?;
            out.set_len(length).and_then(|()| out.sync_all())
        }
        renamed => renamed.and_then(|()| os::files::sync_name(file)),
    }
}
