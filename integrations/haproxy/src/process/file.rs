//! The configuration file and its maps on disk.
//!
//! HAProxy always finds a file that was validated, with maps that belong to it, even if this process was killed between
//! any two steps and a person reloads HAProxy. A single file is replaced by a rename. If maps change
//! too, the new file first refers to new maps beside the old ones:
//!
//! | step | `haproxy.cfg` | reads |
//! |---|---|---|
//! | before | old | `hosts.map`, old |
//! | `haproxy.cfg.new` is renamed | new | `hosts.map.new` |
//! | `hosts.map` is replaced | new | `hosts.map.new` |
//! | the final text is renamed | new | `hosts.map`, new |

use super::candidate::Files;
use crate::configuration::split_after_last;
use os::files::Draft;
use std::fs::{self, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};
use std::string::FromUtf8Error;
use std::time::SystemTime;

/// The beginning of each file that we write.
const MARK: &str = "# Written by rutter";

/// How many older versions are kept.
const KEPT_VERSIONS: usize = 3;

/// How many files of others are kept.
const MAX_FOREIGN: usize = 100;

/// The mode of a new file, which may contain encrypted passwords.
const NEW_MODE: u32 = 0o640;

/// The name of a file that is not in use yet.
const NEW: &str = ".new";

/// What changes when a file is written or replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Version {
    modified: SystemTime,
    length: u64,
    inode: u64,
}

/// The present version of a file; `None` if there is none.
pub fn version(path: &Path) -> Option<Version> {
    let found = fs::metadata(path).ok()?;
    Some(Version { modified: found.modified().ok()?, length: found.len(), inode: found.ino() })
}

/// The text of a configuration. Only the first part names maps, and the second is not copied when those names change.
struct Parts<'t> {
    head: String,
    backends: &'t str,
}

impl<'t> Parts<'t> {
    fn of(text: &'t str) -> Parts<'t> {
        let (head, backends) = split_after_last(text, "map");

        Parts { head: head.to_owned(), backends }
    }

    fn rename_map(&mut self, old: &str, new: &str) {
        self.head = self.head.replace(&format!("/{old}"), &format!("/{new}"));
    }
}

/// The configuration file, whose directory can be written.
#[derive(Debug, Clone)]
pub struct Target {
    path: PathBuf,
    directory: PathBuf,
}

impl Target {
    /// Checks that the file can be replaced. Changes nothing.
    pub fn open(path: &Path) -> Result<Target, String> {
        let problem = |why: String| Err(format!("{}: {why}", path.display()));
        let directory = match path.parent() {
            Some(directory) if path.is_absolute() => directory,
            _ => return problem("the path must begin with /".into()),
        };
        if !directory.is_dir() {
            return problem(format!("there is no directory {}; create it", directory.display()));
        }
        match fs::symlink_metadata(path) {
            Ok(found) if found.is_dir() => {
                problem("it is a directory; set `config` to a file in it".into())
            }
            Ok(found) if found.is_symlink() => {
                let to = fs::canonicalize(path).map(|to| to.display().to_string());
                let to = to.unwrap_or_else(|_| "a file that does not exist".into());
                problem(format!("it is a link to {to}; set `config` to the file itself"))
            }
            Ok(found) if !found.is_file() => problem("it is not a regular file".into()),
            Err(error) if error.kind() != io::ErrorKind::NotFound => problem(error.to_string()),
            _ => Ok(Target { path: path.to_owned(), directory: directory.to_owned() }),
        }
    }

    /// The text and the maps that are there; `None` if there is no file.
    pub fn read(&self) -> Option<Files> {
        let text = self.text()?;
        let maps = maps_in(&Parts::of(&text), &self.directory).into_iter().map(|name| {
            let content = fs::read_to_string(self.directory.join(&name)).unwrap_or_default();
            (name, content)
        });
        Some(Files { maps: maps.collect(), text })
    }

    fn text(&self) -> Option<String> {
        let bytes = fs::read(&self.path).ok()?;

        Some(String::from_utf8(bytes).unwrap_or_else(FromUtf8Error::into_utf8_lossy))
    }

    /// Writes the new file and its maps beside the present ones, and returns the path, to validate it.
    pub fn prepare(&self, files: &Files) -> Result<PathBuf, String> {
        self.write_beside(&self.text().unwrap_or_default(), files)?;

        Ok(self.beside(NEW))
    }

    /// Replaces our own file, which has the text `present`, without a validation and without keeping it.
    pub fn update(&self, present: &str, files: &Files) -> Result<(), String> {
        let prepared = self.write_beside(present, files)?;

        self.put_in_place()?;
        self.settle(prepared)
    }

    /// Returns the text that was written, which refers to the new maps.
    fn write_beside<'f>(&self, present: &str, files: &'f Files) -> Result<Parts<'f>, String> {
        // The present file may still refer to the names that are written now.
        self.settle(Parts::of(present))?;

        let like = fs::metadata(&self.path).ok();
        let mut text = Parts::of(&files.text);
        for (name, content) in &files.maps {
            let new = format!("{name}{NEW}");
            write(&self.directory.join(&new), &[content], like.as_ref())?;
            text.rename_map(name, &new);
        }

        write(&self.beside(NEW), &[&text.head, text.backends], like.as_ref())?;
        Ok(text)
    }

    fn put_in_place(&self) -> Result<(), String> {
        self.rename(&self.beside(NEW), &self.path)?;
        self.sync()
    }

    /// Removes prepared files that are not installed.
    pub fn discard(&self, files: &Files) {
        let maps = files.maps.keys().map(|name| self.directory.join(format!("{name}{NEW}")));
        for path in maps.chain([self.beside(NEW)]) {
            let _ = fs::remove_file(path);
        }
    }

    /// Puts the prepared files in place. `keep` is whether the present version is kept as an older one.
    ///
    /// Returns where a file was kept that rutter had not written.
    pub fn install(&self, keep: bool) -> Result<Option<PathBuf>, String> {
        let present = self.read();
        let foreign = match &present {
            Some(present) if !is_ours(&present.text) => self.keep_foreign(present)?,
            _ => None,
        };
        if keep && let Some(present) = &present {
            self.keep_version(present)?;
        }
        self.put_in_place()?;
        self.settle(Parts::of(&self.text().unwrap_or_default()))?;
        Ok(foreign)
    }

    /// Removes the file.
    pub fn remove(&self) -> Result<(), String> {
        fs::remove_file(&self.path).map_err(|error| format!("{}: {error}", self.path.display()))
    }

    /// Gives the maps their final names if the file, which has this text, refers to new ones.
    fn settle(&self, mut text: Parts<'_>) -> Result<(), String> {
        let maps = maps_in(&text, &self.directory);
        let names = Vec::from_iter(maps.iter().filter_map(|name| name.strip_suffix(NEW)));
        if names.is_empty() {
            return Ok(());
        }

        for name in &names {
            // If somebody has deleted the new map, the next file must still be able to replace this one.
            let new = self.directory.join(format!("{name}{NEW}"));
            if new.exists() {
                self.link(&new, &self.directory.join(name))?;
            }
            text.rename_map(&format!("{name}{NEW}"), name);
        }

        let like = fs::metadata(&self.path).ok();
        write(&self.beside(NEW), &[&text.head, text.backends], like.as_ref())?;
        self.sync()?;
        self.put_in_place()?;
        for name in names {
            let _ = fs::remove_file(self.directory.join(format!("{name}{NEW}")));
        }
        Ok(())
    }

    fn beside(&self, ending: &str) -> PathBuf {
        let mut path = self.path.clone().into_os_string();
        path.push(ending);
        path.into()
    }

    /// Keeps a file that rutter has not written, once for each content.
    fn keep_foreign(&self, present: &Files) -> Result<Option<PathBuf>, String> {
        for number in 1..=MAX_FOREIGN {
            let ending = if number == 1 {
                ".before-rutter".into()
            } else {
                format!(".before-rutter.{number}")
            };
            let path = self.beside(&ending);
            match fs::read(&path) {
                Ok(kept) if kept == present.text.as_bytes() => return Ok(None),
                Ok(_) => {}
                Err(_) => return self.link(&self.path, &path).map(|()| Some(path)),
            }
        }
        Err(format!(
            "{}: it was not written by rutter, and {MAX_FOREIGN} such files were kept already; remove some",
            self.path.display()
        ))
    }

    /// Moves the older versions on by one and adds the present one.
    fn keep_version(&self, present: &Files) -> Result<(), String> {
        let names = present.maps.keys().map(|name| self.directory.join(name));
        for path in std::iter::once(self.path.clone()).chain(names) {
            let version = |number: usize| PathBuf::from(format!("{}.{number}", path.display()));
            for number in (1..KEPT_VERSIONS).rev() {
                if version(number).exists() {
                    self.rename(&version(number), &version(number + 1))?;
                }
            }
            if path.exists() {
                self.link(&path, &version(1))?;
            }
        }
        Ok(())
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<(), String> {
        fs::rename(from, to).map_err(|error| format!("{}: {error}", to.display()))
    }

    /// Gives a file a second name, which replaces a file there. No file is ever changed in place.
    fn link(&self, from: &Path, to: &Path) -> Result<(), String> {
        let temporary = self.beside(".link");
        let _ = fs::remove_file(&temporary);
        fs::hard_link(from, &temporary).map_err(|error| format!("{}: {error}", to.display()))?;
        self.rename(&temporary, to)?;
        // If both names had the same file already, the rename has done nothing.
        let _ = fs::remove_file(&temporary);
        Ok(())
    }

    /// Makes the names of files survive a power failure.
    fn sync(&self) -> Result<(), String> {
        let synced = os::files::sync_name(&self.path);
        synced.map_err(|error| format!("{}: {error}", self.directory.display()))
    }
}

/// Whether a file was written by us.
pub fn is_ours(text: &str) -> bool {
    text.starts_with(MARK)
}

/// What the files of Marathon-LB, its predecessor servicerouter and the bridge contain, which rutter replaces.
const PREDECESSORS: [&str; 2] =
    ["\nfrontend marathon_http_", "\nlisten stats\n  bind 127.0.0.1:9090\n  balance\n"];

/// The first line of a section that publishes something else than rutter and its predecessors.
pub fn section_of_others(text: &str) -> Option<String> {
    if is_ours(text) || PREDECESSORS.iter().any(|part| text.contains(part)) {
        return None;
    }
    let is_published = |line: &&str| {
        matches!(line.split_whitespace().next(), Some("frontend" | "backend" | "listen"))
    };
    text.lines().find(is_published).map(|line| line.trim().escape_debug().to_string())
}

/// The names of the maps in the directory that the text refers to.
fn maps_in(Parts { head, .. }: &Parts<'_>, directory: &Path) -> Vec<String> {
    let mut names = Vec::new();
    for rest in ["map(", "map_beg("].into_iter().flat_map(|converter| head.split(converter).skip(1))
    {
        let path = rest.split([')', ',']).next().unwrap_or_default().trim_matches('"');
        let name = Path::new(path).strip_prefix(directory).ok().and_then(Path::to_str);
        let is_new = |name: &&str| {
            !name.is_empty() && !name.contains('/') && !names.iter().any(|found| found == name)
        };
        if let Some(name) = name.filter(is_new) {
            names.push(name.to_owned());
        }
    }
    names
}

/// Writes and syncs a new file, with the mode and owner of another.
fn write(path: &Path, parts: &[&str], like: Option<&Metadata>) -> Result<(), String> {
    let write = || {
        let draft = Draft::at(path)?;
        let file = draft.file();
        if let Some(like) = like {
            let own = file.metadata()?;
            if (own.uid(), own.gid()) != (like.uid(), like.gid()) {
                fchown(file, Some(like.uid()), Some(like.gid()))?;
            }
        }

        // Everyone may read the file of Debian's package.
        let has_hashes = parts.iter().copied().any(crate::render::protection::has_hashes);
        let widest = if has_hashes { 0o770 } else { 0o777 };
        let mode = like.map_or(NEW_MODE, |like| like.mode() & widest);
        file.set_permissions(Permissions::from_mode(mode))?;
        parts.iter().try_fold(draft, Draft::with)?.keep()
    };
    write().map_err(|error| not_written(path, &error))
}

/// Why a file could not be written. The agent of a package has a user of its own.
fn not_written(path: &Path, error: &io::Error) -> String {
    let solution = match error.kind() {
        io::ErrorKind::PermissionDenied => {
            "; set `config` to a file in a directory that the agent may write, such as /var/lib/rutter"
        }
        _ => "",
    };
    format!("{}: {error}{solution}", path.display())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_permission_is_reported_with_the_solution() {
        let path = Path::new("/etc/haproxy/haproxy.cfg.new");
        let text = not_written(path, &io::ErrorKind::PermissionDenied.into());
        assert!(text.ends_with("; set `config` to a file in a directory that the agent may write, such as /var/lib/rutter"));
        let text = not_written(path, &io::ErrorKind::StorageFull.into());
        assert_eq!(text, "/etc/haproxy/haproxy.cfg.new: no storage space");
    }

    #[test]
    fn only_a_file_that_publishes_something_else_belongs_to_others() {
        let check = |text: &str, expected: Option<&str>| {
            assert_eq!(section_of_others(text).as_deref(), expected, "{text}");
        };
        // As Debian's package installs it.
        check("global\n\tlog /dev/log local0\ndefaults\n\tmode http\n", None);
        check("global\n\nfrontend  mysite\n  bind *:80\n", Some("frontend  mysite"));
        check("global\n listen a\n", Some("listen a"));
        check("# Written by rutter\nfrontend a\n", None);
        check("global\n\nfrontend marathon_http_in\n  bind *:80\n", None);
        check("global\n\nfrontend marathon_http_appid_in\n  bind *:9091\n", None);
        let bridge = "\nlisten stats\n  bind 127.0.0.1:9090\n  balance\n  mode http\n";
        check(&format!("{bridge}\nlisten web-80\n  bind 0.0.0.0:80\n"), None);
    }

    #[test]
    fn a_file_whose_new_map_is_gone_can_be_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("haproxy.cfg");
        let text =
            format!("{MARK}\n  use_backend %[path,map({}/a.map)]\n", directory.path().display());
        fs::write(&path, text.replace("a.map", "a.map.new")).unwrap();

        let files = Files { text, maps: [("a.map".to_owned(), "/ web\n".to_owned())].into() };
        let target = Target::open(&path).unwrap();
        target.prepare(&files).unwrap();
        target.install(false).unwrap();

        assert_eq!(target.read(), Some(files));
    }
}
