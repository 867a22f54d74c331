//! The log file: it is rotated by size or age, and the oldest files are removed.
//!
//! File names are those of Consul: `NAME-NANOSECONDS.log`, of which the newest is written. A line is never split.
//!
//! Source: Consul, "Agents command-line reference", `-log-file`, `-log-rotate-bytes`,
//! `-log-rotate-duration`, `-log-rotate-max-files`.

use config::Rotation;
use rutter_core::{FindingKind, Reporter};
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

/// The present log file.
#[derive(Debug)]
pub struct RotatingFile {
    directory: PathBuf,
    stem: String,
    ending: String,
    rotation: Rotation,
    mode: u32,
    file: File,
    began: Instant,
    written: u64,
    /// The number in the newest file's name, so that names are never reused.
    stamp: u128,
    /// Reports that the last write or rotation failed, which the log itself cannot tell.
    failure: Reporter,
}

impl RotatingFile {
    /// Creates a log file. A path that ends in `/` is a directory, in which the file is named after `name`; a name
    /// without an extension gets `.log`. Its owner and group may read it.
    pub fn open(path: &Path, name: &str, rotation: Rotation) -> io::Result<RotatingFile> {
        RotatingFile::with_mode(path, name, rotation, 0o640)
    }

    /// The same for a log that only its owner may read, including the files of earlier runs.
    pub fn open_private(path: &Path, name: &str, rotation: Rotation) -> io::Result<RotatingFile> {
        let opened = RotatingFile::with_mode(path, name, rotation, 0o600)?;
        for (_, earlier) in opened.files() {
            // It may belong to another user.
            let _ = os::files::restrict(&earlier);
        }
        Ok(opened)
    }

    fn with_mode(
        path: &Path,
        name: &str,
        rotation: Rotation,
        mode: u32,
    ) -> io::Result<RotatingFile> {
        let is_directory = path.as_os_str().as_encoded_bytes().ends_with(b"/") || path.is_dir();
        let (directory, file) = match is_directory {
            true => (path, None),
            false => (path.parent().unwrap_or(Path::new("")), path.file_name()),
        };
        let file = Path::new(file.unwrap_or(name.as_ref()));
        let text = |part: Option<&std::ffi::OsStr>, usual: &str| {
            part.map_or(usual.to_owned(), |part| part.to_string_lossy().into_owned())
        };
        let stem = text(file.file_stem(), name);
        let ending = text(file.extension(), "log");
        let directory = match directory.as_os_str().is_empty() {
            true => PathBuf::from("."),
            false => directory.to_owned(),
        };
        let (stamp, file) = begin(&directory, &stem, &ending, 0, mode)?;
        let began = Instant::now();
        let opened = RotatingFile {
            directory,
            stem,
            ending,
            rotation,
            mode,
            file,
            began,
            written: 0,
            stamp,
            failure: Reporter::new(),
        };
        opened.remove_old();
        Ok(opened)
    }

    /// Writes a line. If no new file can be created, the old one is used. If a line cannot be written, it is missing in
    /// the file, but not on the terminal.
    pub fn write(&mut self, line: &[u8]) {
        let full = self.rotation.bytes.is_some_and(|most| self.written >= most);
        let is_due = full || self.began.elapsed() >= self.rotation.after;
        let rotated = if is_due { self.rotate() } else { Ok(()) };

        let written = self.file.write_all(line);
        if written.is_ok() {
            self.written += line.len() as u64;
        }

        match written.and(rotated) {
            Ok(()) => self.failure.clear(),
            Err(error) => {
                let path = self.directory.join(&self.stem);
                let detail =
                    format!("the log {} cannot be written or rotated: {error}", path.display());
                let remedy = "free space in that directory, or make it writable for the agent";
                self.failure.set([FindingKind::LogFailing.finding(detail).with_remedy(remedy)]);
            }
        }
    }

    fn rotate(&mut self) -> io::Result<()> {
        let (stamp, file) =
            begin(&self.directory, &self.stem, &self.ending, self.stamp, self.mode)?;

        self.file = file;
        self.stamp = stamp;
        self.began = Instant::now();
        self.written = 0;
        self.remove_old();
        Ok(())
    }

    /// Removes the oldest files beyond the number to keep.
    fn remove_old(&self) {
        let Some(keep) = self.rotation.keep else { return };
        let mut old = self.files();
        old.retain(|(stamp, _)| *stamp < self.stamp);
        old.sort();
        let beyond = old.len().saturating_sub(keep);
        for (_, path) in &old[..beyond] {
            // Another process may have removed it. Files that remain are tried again at the next rotation.
            let _ = std::fs::remove_file(path);
        }
    }

    /// All files of this log, with the numbers in their names.
    fn files(&self) -> Vec<(u128, PathBuf)> {
        let entries = std::fs::read_dir(&self.directory).into_iter().flatten().flatten();
        let stamped = entries.filter_map(|entry| {
            let name = entry.file_name();
            let rest = name.to_str()?.strip_prefix(&self.stem)?.strip_prefix('-')?;
            let stamp = rest.strip_suffix(&self.ending)?.strip_suffix('.')?;
            Some((stamp.parse().ok()?, entry.path()))
        });
        stamped.collect()
    }
}

/// Creates a file with a higher number than all others.
fn begin(
    directory: &Path,
    stem: &str,
    ending: &str,
    after: u128,
    mode: u32,
) -> io::Result<(u128, File)> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
    let stamp = now.max(after + 1);
    let path = directory.join(format!("{stem}-{stamp}.{ending}"));
    let file = OpenOptions::new().create(true).append(true).mode(mode).open(path)?;
    Ok((stamp, file))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    const DAY: Duration = Duration::from_secs(86_400);

    fn names(directory: &Path) -> Vec<String> {
        let entries = std::fs::read_dir(directory).expect("it is there");
        let names = entries.map(|entry| entry.expect("an entry").file_name().into_string());
        let mut names: Vec<String> = names.map(|name| name.expect("text")).collect();
        names.sort();
        names
    }

    #[track_caller]
    fn written(path: &str, rotation: Rotation, lines: usize) -> (tempfile::TempDir, Vec<String>) {
        let directory = tempfile::tempdir().expect("a directory");
        let full = PathBuf::from(format!("{}/{path}", directory.path().display()));
        let mut file = RotatingFile::open(&full, "rutter", rotation).expect("it opens");
        for _ in 0..lines {
            file.write(b"12345\n");
        }
        let names = names(directory.path());
        (directory, names)
    }

    #[test]
    fn a_log_file_is_named_as_by_consul() {
        let rotation = Rotation { bytes: None, after: DAY, keep: None };
        for (path, stem, ending) in
            [("", "rutter-", ".log"), ("agent", "agent-", ".log"), ("a.txt", "a-", ".txt")]
        {
            let (_directory, names) = written(path, rotation, 100);
            assert!(names[0].starts_with(stem) && names[0].ends_with(ending), "{names:?}");
            assert_eq!(names.len(), 1, "{names:?}");
        }
    }

    #[test]
    fn a_full_log_file_is_rotated_between_lines() {
        let rotation = Rotation { bytes: Some(10), after: DAY, keep: None };
        let (directory, names) = written("a.log", rotation, 5);
        assert_eq!(names.len(), 3, "{names:?}");
        let text = |name| std::fs::read_to_string(directory.path().join(name)).expect("text");
        assert_eq!(names.iter().map(text).collect::<String>(), "12345\n".repeat(5));
    }

    #[test]
    fn an_old_log_file_is_rotated() {
        let rotation = Rotation { bytes: None, after: Duration::ZERO, keep: None };
        assert_eq!(written("a.log", rotation, 3).1.len(), 4);
    }

    #[test]
    fn only_the_oldest_log_files_are_removed() {
        let rotation = Rotation { bytes: Some(1), after: DAY, keep: Some(2) };
        let (directory, left) = written("a.log", rotation, 9);
        assert_eq!(left.len(), 3, "{left:?}");
        std::fs::write(directory.path().join("a-b.log"), "").expect("a file of others");
        let path = directory.path().join("a.log");
        let none = Rotation { keep: Some(0), ..rotation };
        drop(RotatingFile::open(&path, "rutter", none).expect("it opens"));
        assert_eq!(names(directory.path()).len(), 2);
    }

    #[test]
    fn a_missing_log_directory_is_an_error() {
        let rotation = Rotation { bytes: None, after: DAY, keep: None };
        assert!(RotatingFile::open(Path::new("/nowhere/at/all"), "rutter", rotation).is_err());
    }

    #[test]
    fn a_private_log_restricts_its_earlier_files_too() {
        use std::os::unix::fs::MetadataExt;
        let directory = tempfile::tempdir().unwrap();
        let rotation = Rotation { bytes: Some(0), after: DAY, keep: None };
        RotatingFile::open(directory.path(), "audit", rotation).unwrap();
        let mut log = RotatingFile::open_private(directory.path(), "audit", rotation).unwrap();
        log.write(b"rotated");
        let modes =
            log.files().into_iter().map(|(_, file)| file.metadata().unwrap().mode() & 0o777);
        assert_eq!(modes.collect::<Vec<_>>(), [0o600; 3]);
    }
}
