//! Moves a node's files into directories named `reset.N`.
//!
//! The data and the backups can be large, and each may be a volume of its own. So they stay on their file systems.

use super::node::Node;
use crate::output;
use crate::setup::place::Place;
use crate::setup::{docker, proxy, systemd};
use anyhow::Context;
use server::data_directory;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// The drop-ins of the unit that `init` and `join` may have written.
const DROP_INS: [&str; 2] = [proxy::DROP_IN, docker::DROP_IN];

const PREFIX: &str = "reset.";

const BACKUPS: &str = "backups";

/// What the agent remembers about the machine in its data directory. The next node must choose these anew.
const HINTS: [&str; 2] = ["advertised-address", "local-ports"];

/// Where one reset keeps the files of the former node. Its directories are created when they are first needed.
pub struct Leftovers<'n> {
    node: &'n Node,
    name: String,
}

impl<'n> Leftovers<'n> {
    pub fn new(node: &'n Node) -> Leftovers<'n> {
        Leftovers { node, name: free_name(&parents(node)) }
    }

    pub fn place(&self) -> &Place {
        &self.node.place
    }

    /// The directory for the configuration and the credentials, which the service's user must not read.
    pub fn of_settings(&self) -> PathBuf {
        parent_of_settings(self.place()).join(&self.name)
    }

    /// Creates the directory of the settings first, because only the last part of a new path is private.
    fn below_settings(&self, name: &str) -> anyhow::Result<PathBuf> {
        let directory = self.of_settings();
        os::files::create_directory(&directory)
            .with_context(|| format!("cannot create {}", directory.display()))?;

        Ok(directory.join(name))
    }

    /// The directories that this reset has created.
    pub fn used(&self) -> Vec<PathBuf> {
        let all = parents(self.node).into_iter().map(|parent| parent.join(&self.name));
        all.filter(|directory| directory.exists()).collect()
    }

    /// Moves those of these files that are in the node's own directory.
    pub fn move_written(&self, files: &[PathBuf]) -> anyhow::Result<()> {
        let parent = self.place().writable("");
        let destination = parent.join(&self.name);
        let mut own = files.iter().filter(|file| file.parent() == Some(&parent));

        self.place().as_agent(|| own.try_for_each(|file| move_into(&destination, file)))
    }

    /// The next server would delete these backups as its own old ones.
    pub fn move_backups(&self) -> anyhow::Result<()> {
        let destination = self.place().writable(&self.name);
        let backups = self.place().writable(BACKUPS);

        self.place().as_agent(|| move_directory(&backups, &destination, &backups.join(&self.name)))
    }

    pub fn move_data(&self) -> anyhow::Result<()> {
        let data = &self.node.data;
        let destination = data.join(&self.name);

        self.place().as_agent(|| {
            // Without the first of these files, no agent starts with a part of the data.
            for name in [config::steps::FILE].into_iter().chain(HINTS) {
                move_into(&destination, &data.join(name))?;
            }

            if data_directory::has_data(data) {
                data_directory::move_data(data, &destination).with_context(|| {
                    format!("cannot move the data to {}", destination.display())
                })?;
            }

            // It stays if the user keeps certificates there.
            let _ = fs::remove_dir(data.join("tls"));
            Ok(())
        })
    }

    /// Moves what `join` has written for the units `rutter-run@NAME`.
    pub fn move_application_files(&self) -> anyhow::Result<()> {
        let destination = self.below_settings("rutter-run")?;

        systemd::files_for_applications().iter().try_for_each(|file| move_into(&destination, file))
    }

    /// Moves the unit and the drop-ins that `init` or `join` has installed. The program stays, because the next command
    /// needs it.
    pub fn move_unit(&self) -> anyhow::Result<()> {
        let mut files = Vec::from(DROP_INS.map(systemd::drop_in));
        files.extend(systemd::installed_unit().map(Path::to_owned));

        self.move_unit_files(files)
    }

    pub fn move_unit_files(&self, mut files: Vec<PathBuf>) -> anyhow::Result<()> {
        files.retain(|file| file.exists());
        if files.is_empty() {
            return Ok(());
        }

        for file in &files {
            move_into(&self.of_settings(), file)?;
            output::print(&format!("Removed {}.", file.display()));
        }
        systemd::reload_units()
    }

    pub fn move_configuration(&self, names: &[&str]) -> anyhow::Result<()> {
        let destination = self.below_settings("config")?;

        names.iter().try_for_each(|name| move_into(&destination, &self.place().config().join(name)))
    }

    /// Must come last: until then, a repeated command still finds the node.
    pub fn move_records(&self) -> anyhow::Result<()> {
        move_into(&self.of_settings(), &self.place().records())
    }

    /// Deletes what this reset and all earlier ones have moved aside.
    pub fn delete_all(&self) -> anyhow::Result<()> {
        // The settings go last, because a repeated command looks for those.
        for directory in parents(self.node).iter().rev().flat_map(|parent| kept_in(parent)) {
            fs::remove_dir_all(&directory)
                .with_context(|| format!("cannot delete {}", directory.display()))?;
        }
        Ok(())
    }
}

/// Whether an earlier reset has kept files of this place.
pub fn exists(place: &Place) -> bool {
    !kept_in(&parent_of_settings(place)).is_empty()
}

/// The first of `reset.1`, `reset.2` and so on that none of these directories contains.
pub fn free_name(parents: &[PathBuf]) -> String {
    let mut names = (1..u64::MAX).map(|number| format!("{PREFIX}{number}"));
    let is_free = |name: &String| parents.iter().all(|parent| !parent.join(name).exists());

    names.find(is_free).expect("no directory has that many entries")
}

fn parent_of_settings(place: &Place) -> PathBuf {
    match place {
        Place::Service => place.config(),
        Place::Directory(directory) => directory.clone(),
    }
}

/// The directories in which a reset may create one of its own.
fn parents(node: &Node) -> Vec<PathBuf> {
    let place = &node.place;
    let mut parents = vec![
        parent_of_settings(place),
        place.writable(""),
        node.data.clone(),
        place.writable(BACKUPS),
    ];

    parents.dedup();
    parents
}

fn kept_in(parent: &Path) -> Vec<PathBuf> {
    let is_kept = |entry: &fs::DirEntry| {
        let name = entry.file_name();
        let number = name.to_str().and_then(|name| name.strip_prefix(PREFIX));
        number.is_some_and(|number| number.parse::<u64>().is_ok()) && entry.path().is_dir()
    };

    parent
        .read_dir()
        .into_iter()
        .flatten()
        .flatten()
        .filter(is_kept)
        .map(|entry| entry.path())
        .collect()
}

/// Moves a directory into `destination`. If it is a mount point or a link, its entries go into `inside` instead.
fn move_directory(directory: &Path, destination: &Path, inside: &Path) -> anyhow::Result<()> {
    if !directory.is_symlink() {
        match rename_into(destination, directory) {
            Err(error)
                if matches!(error.kind(), ErrorKind::CrossesDevices | ErrorKind::ResourceBusy) => {}
            moved => return moved.with_context(|| format!("cannot move {}", directory.display())),
        }
    }

    let entries = Vec::from_iter(
        directory.read_dir().into_iter().flatten().flatten().map(|entry| entry.path()),
    );
    entries.iter().filter(|path| path.is_file()).try_for_each(|file| move_into(inside, file))
}

/// Moves a file or a directory if it exists. Only a file can move to another file system.
fn move_into(destination: &Path, path: &Path) -> anyhow::Result<()> {
    let moved = match rename_into(destination, path) {
        Err(error) if error.kind() == ErrorKind::CrossesDevices && path.is_file() => fs::read(path)
            .and_then(|content| {
                os::files::replace(&destination.join(path.file_name().unwrap_or_default()), content)
            })
            .and_then(|()| fs::remove_file(path)),
        moved => moved,
    };

    moved.with_context(|| format!("cannot move {} to {}", path.display(), destination.display()))
}

fn rename_into(destination: &Path, path: &Path) -> io::Result<()> {
    match path.symlink_metadata() {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error),
        Ok(_) => {}
    }

    let target = destination.join(path.file_name().unwrap_or_default());
    os::files::create_directory(destination)?;
    fs::rename(path, &target)?;

    os::files::sync_name(&target)?;
    os::files::sync_name(path)
}
