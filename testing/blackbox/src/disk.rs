//! Simulates a power failure: a directory as it would be afterwards.
//!
//! A process runs with a preloaded library (`testing/shim/power_failure.c`) that records creations, renames, removals
//! and syncs. [`Disk::lose_power`] then reverts everything that was not synced: names whose directory was not synced,
//! and the end of each file beyond its last synced length. Where a real disk might keep or lose something, the seed
//! decides. What a failed sync has covered reads as zeros, even if a later sync of the file has succeeded.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs;
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use tempfile::TempDir;

use crate::rng::Rng;
use crate::shim;

/// A directory whose changes are recorded.
#[derive(Debug)]
pub struct Disk {
    root: TempDir,
    /// Files that were completely on disk when the process started: inode and length.
    baseline: BTreeMap<u64, u64>,
}

/// What a simulated power failure removed.
#[derive(Debug, Default, PartialEq)]
pub struct Lost {
    /// Files that were shortened.
    pub cut: usize,
    /// Names that were reverted: creations, renames and removals.
    pub undone: usize,
    /// Calls that violate the rules for durable files.
    pub violations: Vec<String>,
    /// Syncs of files and directories since the process started.
    pub syncs: usize,
}

impl Disk {
    /// An empty directory.
    pub fn new() -> Result<Disk> {
        let root = TempDir::with_prefix("rutter-disk-")?;
        fs::create_dir(root.path().join("disk"))?;
        fs::create_dir(root.path().join("saved"))?;
        Ok(Disk { root, baseline: BTreeMap::new() })
    }

    /// The directory in which a program creates its own directories.
    pub fn path(&self) -> PathBuf {
        self.root.path().join("disk")
    }

    fn journal(&self) -> PathBuf {
        self.root.path().join("journal")
    }

    /// The environment variables that record a program's calls.
    pub fn env(&self) -> Result<Vec<(&'static str, OsString)>> {
        Ok(vec![
            ("LD_PRELOAD", shim::library()?.into()),
            ("SHIM_WATCH", self.path().into()),
            ("SHIM_JOURNAL", self.journal().into()),
            ("SHIM_SAVED", self.root.path().join("saved").into()),
        ])
    }

    /// The number of file syncs recorded since the last start.
    pub fn syncs(&self) -> Result<usize> {
        Ok(self
            .lines()?
            .iter()
            .filter(|l| matches!(l, Line::Synced { .. } | Line::DirSynced(_)))
            .count())
    }

    fn lines(&self) -> Result<Vec<Line>> {
        let text = fs::read_to_string(self.journal()).unwrap_or_default();
        text.lines()
            .map(|line| Line::read(line).with_context(|| format!("journal line {line:?}")))
            .collect()
    }

    /// Reverts what was not synced. The process must have ended. The remaining files count as synced from now on. Seed
    /// 0 removes everything that a disk could lose.
    pub fn lose_power(&mut self, seed: u64) -> Result<Lost> {
        let mut rng = Rng::new(seed);
        let mut forgotten = Lost::default();
        let mut names = Vec::new();
        let mut synced = self.baseline.clone();
        let mut unwritten = BTreeMap::<u64, Range<u64>>::new();
        for line in self.lines()? {
            match line {
                Line::SyncFailed { ino, length } => {
                    let start = synced.get(&ino).copied().unwrap_or(0);
                    unwritten.entry(ino).or_insert(start..length).end = length;
                }
                Line::Synced { ino, length } => {
                    forgotten.syncs += 1;
                    let kept = synced.entry(ino).or_default();
                    *kept = length.max(*kept);
                }
                Line::Cut { ino, length } => {
                    let kept = synced.entry(ino).or_default();
                    *kept = length.min(*kept);
                    if let Some(range) = unwritten.get_mut(&ino) {
                        range.end = range.end.min(length);
                    }
                }
                Line::DirSynced(dir) => {
                    forgotten.syncs += 1;
                    names.retain(|name: &Name| name.dir() != Some(&dir));
                }
                Line::Violation(what) => forgotten.violations.push(what),
                Line::Name(name) => {
                    if let Name::Created { ino, .. } = name {
                        synced.entry(ino).or_default();
                    }
                    names.push(name);
                }
            }
        }
        // A disk may have kept the first of the unsynced names, in their order; usually it kept none.
        let kept = if seed == 0 || names.is_empty() || rng.below(2) == 0 {
            0
        } else {
            rng.below(names.len() as u64) as usize
        };
        for name in names[kept..].iter().rev() {
            // It may also have kept a removal without what came before it.
            let is_kept = matches!(name, Name::Removed { .. }) && seed != 0 && rng.below(3) == 0;
            forgotten.undone += usize::from(!is_kept && name.undo()?);
        }
        let torn = seed != 0 && rng.below(3) == 0;
        forgotten.cut = cut_tails(&self.path(), &synced, torn.then_some(&mut rng))?;
        erase(&self.path(), &unwritten)?;
        self.keep_all()?;
        Ok(forgotten)
    }

    /// Treats the present content as synced and begins a new journal.
    pub fn keep_all(&mut self) -> Result<()> {
        let saved = self.root.path().join("saved");
        fs::remove_dir_all(&saved)?;
        fs::create_dir(&saved)?;
        let _ = fs::remove_file(self.journal());
        self.baseline =
            files(&self.path())?.into_iter().map(|(_, ino, length)| (ino, length)).collect();
        Ok(())
    }
}

/// Cuts each file to its synced length or, with a generator, to a random length between that and its end.
fn cut_tails(dir: &Path, synced: &BTreeMap<u64, u64>, mut torn: Option<&mut Rng>) -> Result<usize> {
    let mut cut = 0;
    for (path, ino, length) in files(dir)? {
        let Some(&kept) = synced.get(&ino) else {
            fs::remove_file(&path)?; // created, but the process was killed before the journal recorded it
            cut += 1;
            continue;
        };
        if kept < length {
            let kept = kept + torn.as_mut().map_or(0, |rng| rng.below(length - kept + 1));
            fs::OpenOptions::new().write(true).open(&path)?.set_len(kept)?;
            cut += 1;
        }
    }
    Ok(cut)
}

/// Overwrites a range of each of these inodes with zeros, as far as the file still reaches.
fn erase(dir: &Path, ranges: &BTreeMap<u64, Range<u64>>) -> Result<()> {
    for (path, ino, length) in files(dir)? {
        let Some(range) = ranges.get(&ino) else { continue };

        let zeros = vec![0; range.end.min(length).saturating_sub(range.start) as usize];
        fs::OpenOptions::new().write(true).open(&path)?.write_all_at(&zeros, range.start)?;
    }
    Ok(())
}

/// All regular files below a directory: path, inode, length.
pub fn files(dir: &Path) -> Result<Vec<(PathBuf, u64, u64)>> {
    let mut found = Vec::new();
    let mut dirs = vec![dir.to_owned()];
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(&dir)? {
            let entry = entry?;
            let meta = entry.metadata()?;
            if meta.is_dir() {
                dirs.push(entry.path());
            } else if meta.is_file() {
                found.push((entry.path(), meta.ino(), meta.len()));
            }
        }
    }
    found.sort();
    Ok(found)
}

#[derive(Debug)]
enum Line {
    Synced { ino: u64, length: u64 },
    SyncFailed { ino: u64, length: u64 },
    Cut { ino: u64, length: u64 },
    DirSynced(PathBuf),
    Violation(String),
    Name(Name),
}

/// A change of names, which is durable once its directory is synced.
#[derive(Debug)]
enum Name {
    Created { ino: u64, path: PathBuf },
    MadeDir(PathBuf),
    RemovedDir(PathBuf),
    Renamed { from: PathBuf, to: PathBuf, saved: Option<PathBuf> },
    Removed { path: PathBuf, saved: Option<PathBuf> },
}

impl Line {
    fn read(line: &str) -> Result<Line> {
        let fields: Vec<&str> = line.split('\t').collect();
        let saved = |text: &str| (text != "-").then(|| PathBuf::from(text));
        Ok(match fields[..] {
            ["S", ino, length] => Line::Synced { ino: ino.parse()?, length: length.parse()? },
            ["F", ino, length] => Line::SyncFailed { ino: ino.parse()?, length: length.parse()? },
            ["T", ino, length] => Line::Cut { ino: ino.parse()?, length: length.parse()? },
            ["D", path] => Line::DirSynced(path.into()),
            ["V", what, path] => Line::Violation(format!("{what} {path}")),
            ["C", ino, path] => Line::Name(Name::Created { ino: ino.parse()?, path: path.into() }),
            ["M", path] => Line::Name(Name::MadeDir(path.into())),
            ["X", path] => Line::Name(Name::RemovedDir(path.into())),
            ["R", from, to, old] => {
                Line::Name(Name::Renamed { from: from.into(), to: to.into(), saved: saved(old) })
            }
            ["U", path, old] => Line::Name(Name::Removed { path: path.into(), saved: saved(old) }),
            _ => bail!("unknown"),
        })
    }
}

impl Name {
    fn dir(&self) -> Option<&Path> {
        match self {
            Name::Created { path, .. } | Name::MadeDir(path) | Name::RemovedDir(path) => {
                path.parent()
            }
            Name::Renamed { to, .. } => to.parent(),
            Name::Removed { path, .. } => path.parent(),
        }
    }

    /// Reverts the change. Returns whether there was anything to revert.
    fn undo(&self) -> Result<bool> {
        Ok(match self {
            Name::Created { ino, path } => {
                let ours = fs::symlink_metadata(path).is_ok_and(|meta| meta.ino() == *ino);
                ours && fs::remove_file(path).map(|()| true)?
            }
            Name::MadeDir(path) => path.is_dir() && fs::remove_dir_all(path).map(|()| true)?,
            Name::RemovedDir(path) => !path.exists() && fs::create_dir(path).is_ok(),
            Name::Renamed { from, to, saved } => {
                let moved = to.exists() && fs::rename(to, from).map(|()| true)?;
                if let Some(old) = saved {
                    fs::hard_link(old, to).or_else(ignore_missing_parent)?;
                }
                moved
            }
            Name::Removed { path, saved } => match saved {
                Some(old) if !path.exists() => {
                    fs::hard_link(old, path).or_else(ignore_missing_parent)?;
                    true
                }
                _ => false,
            },
        })
    }
}

/// If a directory itself was never synced, its files are lost with it.
fn ignore_missing_parent(error: std::io::Error) -> Result<()> {
    if error.kind() == std::io::ErrorKind::NotFound { Ok(()) } else { Err(error.into()) }
}

/// The names in a directory, for messages.
pub fn listing(dir: &Path) -> BTreeSet<String> {
    let names = files(dir).unwrap_or_default().into_iter();
    names.map(|(path, _, length)| format!("{} {length}", path.display())).collect()
}
