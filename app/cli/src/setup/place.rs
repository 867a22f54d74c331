//! Where a node keeps its files: in the directories of the system service, or in the directory of `-dir`.

use super::systemd;
use anyhow::{Context, ensure};
use nix::unistd::{getegid, geteuid, setegid, seteuid};
use os::files::Draft;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Path, PathBuf};

/// How a node runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Place {
    /// As a service of systemd, with a user of its own.
    Service,
    /// In the foreground, with all files below this absolute path.
    Directory(PathBuf),
}

impl Place {
    /// The place that `-dir` selects. `command` is shown in the advice if there is none.
    pub fn choose(directory: Option<&Path>, command: &str) -> anyhow::Result<Place> {
        if let Some(directory) = directory {
            let directory = std::path::absolute(directory).context("-dir")?;
            ensure!(directory.to_str().is_some(), "the path of -dir is not valid UTF-8");
            return Ok(Place::Directory(directory.components().collect()));
        }

        let foreground = format!(
            "To keep all files in one directory and run the agent in the foreground:\n\n  \
             rutter {command} -dir=\"$HOME/rutter-node\""
        );
        ensure!(
            systemd::is_running(),
            "systemd does not run on this machine, so no service was set up. {foreground}"
        );
        ensure!(
            geteuid().is_root(),
            "only root can set up the system service; nothing changed. Run:\n\n  sudo rutter {command}\n\n{foreground}"
        );
        Ok(Place::Service)
    }

    fn path(&self, of_service: &str, in_directory: &str) -> PathBuf {
        match self {
            Place::Service => of_service.into(),
            Place::Directory(directory) => directory.join(in_directory),
        }
    }

    /// The directory whose files the agent reads as its configuration.
    pub fn config(&self) -> PathBuf {
        self.path("/etc/rutter", "config")
    }

    /// The data directory, unless the configuration names another.
    pub fn data(&self) -> PathBuf {
        self.path("/var/lib/rutter", "data")
    }

    /// The private directory of `init` and `join`. It is apart from the data, so that they notice when that is lost.
    pub fn records(&self) -> PathBuf {
        self.path("/etc/rutter/setup", "setup")
    }

    /// A path at which the agent may create a file or a directory.
    pub fn writable(&self, name: &str) -> PathBuf {
        self.path("/var/lib/rutter", "").join(name)
    }

    /// The flag that selects this place, with a leading space.
    pub fn flag(&self) -> String {
        match self {
            Place::Service => String::new(),
            Place::Directory(directory) => format!(" -dir={}", directory.display()),
        }
    }

    /// Does work as the agent's user, so that the agent owns the new files even if this process is killed.
    pub fn as_agent<T>(&self, work: impl FnOnce() -> anyhow::Result<T>) -> anyhow::Result<T> {
        if *self != Place::Service {
            return work();
        }

        let user = systemd::user()?;
        let own_user = geteuid();
        let own_group = getegid();
        setegid(user.gid)?;
        seteuid(user.uid)?;

        let result = work();

        seteuid(own_user)?;
        setegid(own_group)?;
        result
    }

    /// Writes a configuration file that only the agent and this user can read, because it may contain tokens.
    pub fn write_config(&self, name: &str, text: &str) -> anyhow::Result<()> {
        // The agent would warn about a draft that an interruption has left among its files.
        let draft = Draft::at(self.records().join("draft"))?.with(text)?;

        if *self == Place::Service {
            chown(draft.path(), None, Some(systemd::user()?.gid.as_raw()))?;
            draft.file().set_permissions(Permissions::from_mode(0o640))?;
        }

        let file = self.config().join(name);
        match draft.commit(&file) {
            // In a container, the configuration may be a volume of its own.
            Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {
                Ok(os::files::replace(&file, text)?)
            }
            committed => Ok(committed?),
        }
    }
}

/// The directories that a command has created. Those that are still empty are removed when this is dropped.
#[derive(Default)]
pub struct NewDirectories(Vec<PathBuf>);

impl NewDirectories {
    /// Creates a directory with this mode if it is missing, and checks that it is writable.
    pub fn create(&mut self, directory: &Path, mode: u32) -> anyhow::Result<()> {
        self.create_writable(directory, mode)
            .with_context(|| format!("cannot write to the directory {}", directory.display()))
    }

    fn create_writable(&mut self, directory: &Path, mode: u32) -> io::Result<()> {
        if !directory.exists() {
            os::files::create_directory(directory)?;
            self.0.push(directory.to_owned());
            fs::set_permissions(directory, Permissions::from_mode(mode))?;
        }

        Ok(nix::unistd::access(directory, nix::unistd::AccessFlags::W_OK)?)
    }
}

impl Drop for NewDirectories {
    fn drop(&mut self) {
        for directory in self.0.iter().rev() {
            // This fails for a directory that is in use.
            let _ = fs::remove_dir(directory);
        }
    }
}

/// Whether a running agent uses this data directory.
pub fn is_in_use(data: &Path) -> bool {
    File::open(data.join("lock")).is_ok_and(|file| file.try_lock().is_err())
}
