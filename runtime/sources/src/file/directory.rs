//! A directory and the contents of its files.

use super::changes::Due;
use super::list;
use crate::factory::{Defined, Definitions};
use model::Text;
use rutter_core::{Finding, Item, Listed, Part, Set, Unread};
use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The most files in a directory; if there are more, none is read.
const MAX_FILES: usize = 10_000;
/// The largest file, in bytes.
const MAX_FILE: u64 = 64 << 20;
/// The most instances in a directory; if there are more, none is published.
const MAX_INSTANCES: usize = 200_000;

/// The state of each file: size, inode and modification time.
pub type Fingerprint = BTreeMap<PathBuf, Mark>;

pub type Mark = (u64, u64, i64, i64);

/// The directory.
pub struct Directory {
    path: PathBuf,
    parse: Definitions,
    files: BTreeMap<PathBuf, File>,
}

/// The contents of a file when it was last read.
#[derive(Default)]
struct File {
    instances: Vec<Listed>,
    diagnostics: Vec<Finding>,
    /// Whether it was read without errors before, so that missing instances are known to be removed.
    was_whole: bool,
}

impl Directory {
    pub fn new(path: PathBuf, parse: Definitions) -> Directory {
        Directory { path, parse, files: BTreeMap::new() }
    }

    /// Reads the state of the files, not their contents.
    pub fn scan(&mut self) -> Result<Fingerprint, Finding> {
        let unreadable = |error: io::Error| {
            Finding::failure(
                "directory cannot be read",
                format!("{}: {error}", self.path.display()),
            )
        };
        let whole = std::fs::metadata(&self.path).map_err(unreadable)?;
        if !whole.is_dir() {
            return Ok(BTreeMap::from([(self.path.clone(), mark(&whole))]));
        }
        let mut seen = BTreeMap::new();
        for entry in std::fs::read_dir(&self.path).map_err(unreadable)? {
            let path = entry.map_err(unreadable)?.path();
            if !is_ignored(&path) {
                match std::fs::metadata(&path) {
                    Ok(is) if is.is_dir() => {}
                    Ok(is) => drop(seen.insert(path, mark(&is))),
                    // The file was removed since the directory was listed, or is a broken link.
                    Err(_) => drop(seen.insert(path, Mark::default())),
                }
            }
        }
        if seen.len() > MAX_FILES {
            let detail = format!(
                "{} has {} files; at most {MAX_FILES} are read",
                self.path.display(),
                seen.len()
            );
            return Err(Finding::failure("too many files", detail));
        }
        Ok(seen)
    }

    /// Reads all files. A file with errors keeps the instances that it listed before.
    pub fn read(&mut self, due: &Due) -> Result<Set, Finding> {
        let mut known = std::mem::take(&mut self.files);
        for path in due.busy.keys() {
            self.files.insert(path.clone(), known.remove(path).unwrap_or_default());
        }
        for path in &due.complete {
            let known = known.remove(path).unwrap_or_default();
            self.files.insert(path.clone(), read(path, self.parse).after(path, known));
        }
        let count = self.files.values().map(|file| file.instances.len()).sum::<usize>();
        if count > MAX_INSTANCES {
            let detail = format!(
                "{} lists {count} instances; at most {MAX_INSTANCES} are taken",
                self.path.display()
            );
            return Err(Finding::failure("too many instances", detail));
        }

        let busy = due.busy.iter().filter(|(_, is_long)| **is_long).map(|(path, _)| {
            Finding::bad_input(
                "file is being written",
                format!("{}: it is read once it is complete", path.display()),
            )
        });
        let mut set = Set::default();
        set.notes = busy.collect();
        for (path, file) in &self.files {
            let name = Text::from(format!("file {}", path.display()));
            set.put(
                &name,
                Item {
                    instances: file.instances.clone(),
                    diagnostics: file.diagnostics.clone(),
                    faults: file.instances.iter().filter_map(|it| list::doubt(path, it)).collect(),
                    ..Item::default()
                },
            );
            let part = Part {
                error: file.diagnostics.first().map(|it| it.detail.clone()),
                unread: (!file.was_whole).then(Unread::any),
            };
            set.parts.extend((part != Part::default()).then_some((name, part)));
        }
        Ok(set)
    }
}

impl File {
    /// Reads a file, given its former contents. As long as it has errors, none of its former instances is removed.
    fn after(mut self, path: &Path, before: File) -> File {
        self.was_whole = self.diagnostics.is_empty() || before.was_whole;
        if !self.diagnostics.is_empty() {
            let lacks = |old: &Listed| !self.instances.iter().any(|new| is_same(old, new));
            let kept: Vec<Listed> = before.instances.into_iter().filter(lacks).collect();
            if let Some(first) = kept.first() {
                let count = kept.len();
                let first = first.registration.instance.id.as_str();
                let path = path.display();
                self.diagnostics.push(Finding::bad_input("instances are kept", format!(
                        "{path}: {count} that it listed before, such as {first}, until its mistakes are corrected"
                    )));
            }
            self.instances.extend(kept);
        }
        self
    }
}

fn is_same(one: &Listed, other: &Listed) -> bool {
    let id = |listed: &Listed| listed.registration.instance.id.fold();
    one.host == other.host && id(one) == id(other)
}

fn mark(is: &std::fs::Metadata) -> Mark {
    (is.len(), is.ino(), is.mtime(), is.mtime_nsec())
}

/// Whether a file belongs to an editor or a package manager and is ignored.
fn is_ignored(path: &Path) -> bool {
    const ENDINGS: &[&str] = &[
        "~",
        ".bak",
        ".swp",
        ".swo",
        ".tmp",
        ".orig",
        ".old",
        ".save",
        ".disabled",
        ".md",
        ".dpkg-old",
        ".dpkg-dist",
        ".dpkg-new",
        ".rpmsave",
        ".rpmnew",
        ".rpmorig",
        ".pacnew",
        ".pacsave",
    ];
    let name = path.file_name().unwrap_or_default().to_string_lossy().to_ascii_lowercase();
    name.starts_with('.') || name.starts_with('#') || ENDINGS.iter().any(|end| name.ends_with(end))
}

fn read(path: &Path, parse: Definitions) -> File {
    let shown = path.display();
    let unreadable = |cause, detail| File {
        diagnostics: vec![Finding::bad_input(cause, detail)],
        ..File::default()
    };
    match std::fs::metadata(path) {
        Ok(is) if is.len() > MAX_FILE => {
            let detail = format!("{shown} has {} bytes; at most {MAX_FILE} are read", is.len());
            return unreadable("file is too large", detail);
        }
        // Reading a pipe or a device may never end. A link to /dev/null is a way to disable a file.
        Ok(is)
            if !is.is_file()
                && !path.canonicalize().is_ok_and(|it| it == Path::new("/dev/null")) =>
        {
            return unreadable("file cannot be read", format!("{shown} is no regular file"));
        }
        Ok(_) => {}
        Err(error) => return unreadable("file cannot be read", format!("{shown}: {error}")),
    }
    let ending = path.extension().and_then(|ending| ending.to_str()).map(str::to_ascii_lowercase);
    if matches!(ending.as_deref(), Some("hcl" | "json")) {
        return definitions(path, parse(path));
    }
    let bytes = match std::fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) => return unreadable("file cannot be read", format!("{shown}: {error}")),
    };
    let text = match algorithms::text::decode(&bytes) {
        Ok(text) => text,
        Err(error) => {
            return unreadable("file is no text", format!("{shown}: {error}"));
        }
    };
    let (instances, refused) = list::parse(&text);
    let diagnostic =
        |(line, why)| Finding::bad_input("line cannot be read", format!("{shown}:{line}: {why}"));
    let diagnostics = refused.into_iter().map(diagnostic).collect();
    File { instances, diagnostics, was_whole: false }
}

/// A service runs at its address, or on this node if it has none.
fn definitions(path: &Path, mut defined: Defined) -> File {
    // The parser has seen each block alone, but checks may be defined outside of their service.
    defined.services.retain(|service| {
        let Err(error) = catalog::copies::admit_registration(service) else { return true };

        let id = service.instance.id.as_str();
        defined.diagnostics.push(format!("{}: service {id:?}: {error}", path.display()));
        false
    });

    let listed = |registration: model::Registration| Listed {
        host: registration.instance.address.clone(),
        registration,
    };
    let diagnostic = |detail| Finding::bad_input("definition cannot be read", detail);
    File {
        instances: defined.services.into_iter().map(listed).collect(),
        diagnostics: defined.diagnostics.into_iter().map(diagnostic).collect(),
        was_whole: false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{Check, Instance, Registration};

    #[test]
    fn a_service_that_grows_too_large_for_its_checks_stays_as_it_was() {
        let path = Path::new("web.hcl");
        let with_checks = |count| {
            let tags = ["x".repeat(1 << 20).into()].into();
            let instance = Instance { id: "web".into(), tags, ..Instance::default() };
            let checks = vec![Check::default(); count];
            let services = vec![Registration { instance, checks, token: None }];
            definitions(path, Defined { services, diagnostics: Vec::new() })
        };

        let file = with_checks(32).after(path, with_checks(31));

        assert_eq!(file.instances[0].registration.checks.len(), 31);
        assert!(file.diagnostics[0].detail.contains("registration is too large"));
    }
}
