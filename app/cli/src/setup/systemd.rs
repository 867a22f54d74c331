//! Installs, controls and removes the system service. A unit that exists, such as the package's, is used as it is.

pub mod compatibility;

use crate::output;
use anyhow::{Context, ensure};
use nix::unistd::User;
use os::files::Draft;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const UNIT: &str = "rutter.service";
const UNIT_TEXT: &str = include_str!("../../../../packaging/debian/service");
const UNIT_FILE: &str = "/etc/systemd/system/rutter.service";
const DROP_INS: &str = "/etc/systemd/system/rutter.service.d";
const USER: &str = "rutter";

/// The settings of the units that run applications.
pub const APPLICATIONS: &str = "/etc/rutter-run";

/// Where the package puts the program.
const PACKAGED_PROGRAM: &str = "/usr/bin/rutter";

/// Where a program from an archive is copied, because the service cannot read home directories.
const LOCAL_PROGRAM: &str = "/usr/local/bin/rutter";

/// Whether systemd manages this machine, by the test of `sd_booted(3)`.
pub fn is_running() -> bool {
    Path::new("/run/systemd/system").is_dir()
}

/// The user of the service.
pub fn user() -> anyhow::Result<User> {
    User::from_name(USER)?.with_context(|| format!("the user {USER} does not exist"))
}

/// Creates the user, the program and the unit, as far as they are missing. Does not enable the service.
pub fn install() -> anyhow::Result<()> {
    if user().is_err() {
        let account = ["--home-dir=/var/lib/rutter", "--shell=/usr/sbin/nologin", USER];
        run("/usr/sbin/useradd", &[&["--system", "--user-group"], &account[..]].concat())?;
    }
    if systemctl("cat").is_ok() {
        return Ok(());
    }

    let own = std::env::current_exe().context("cannot find this program")?;
    let program = if own == Path::new(PACKAGED_PROGRAM) { PACKAGED_PROGRAM } else { LOCAL_PROGRAM };
    if own != Path::new(program) {
        install_file(program, &fs::read(&own)?, 0o755)?;
    }

    install_file(UNIT_FILE, UNIT_TEXT.replace(PACKAGED_PROGRAM, program).as_bytes(), 0o644)?;
    reload_units()
}

/// Removes what would keep the service from working on this distribution.
pub fn prepare_start() -> anyhow::Result<()> {
    restore_selinux_labels();
    compatibility::adapt()
}

/// Gives the service's files the labels of their directories. A file that was moved from a home directory keeps its old
/// label, and SELinux then forbids systemd to read or execute it.
fn restore_selinux_labels() {
    let files = [LOCAL_PROGRAM, PACKAGED_PROGRAM, UNIT_FILE];
    let files = Vec::from_iter(files.into_iter().filter(|file| Path::new(file).exists()));

    // Only machines with SELinux have this program. If it fails, the start of the service shows whether that matters.
    if run("restorecon", &files).is_err() {
        let _ = run("/usr/sbin/restorecon", &files);
    }
}

/// Makes systemd notice a unit that was added or removed.
pub fn reload_units() -> anyhow::Result<()> {
    if is_running() {
        run("systemctl", &["daemon-reload"])?;
    }
    Ok(())
}

/// The path of a drop-in of the unit.
pub fn drop_in(name: &str) -> PathBuf {
    Path::new(DROP_INS).join(name)
}

/// Adds settings to the unit. They apply from the next start of the service.
pub fn write_drop_in(name: &str, text: &str) -> anyhow::Result<()> {
    fs::create_dir_all(DROP_INS).with_context(|| format!("cannot create {DROP_INS}"))?;
    install_file(&format!("{DROP_INS}/{name}"), text.as_bytes(), 0o644)?;

    reload_units()
}

/// The unit that [`install`] has written. `None` for the package's unit, and for one that a user has written or edited.
pub fn installed_unit() -> Option<&'static Path> {
    let file = Path::new(UNIT_FILE);
    let text = fs::read_to_string(file).ok().filter(|_| !file.is_symlink())?;

    (text.replace(LOCAL_PROGRAM, PACKAGED_PROGRAM) == UNIT_TEXT).then_some(file)
}

/// Whether the service runs, or starts at the next boot.
pub fn is_in_use() -> bool {
    systemctl("is-active").is_ok() || systemctl("is-enabled").is_ok()
}

/// Stops the service, and keeps it from starting at the next boot, when the package's file would make it a server.
pub fn disable() -> anyhow::Result<()> {
    // This also works in a chroot, where `cat` does not.
    if systemctl("is-enabled").is_ok() {
        systemctl("disable")?;
    }

    if is_running() && systemctl("cat").is_ok() {
        systemctl("stop")?;
    }

    compatibility::remove()
}

fn install_file(path: &str, content: &[u8], mode: u32) -> anyhow::Result<()> {
    let written = Draft::beside(Path::new(path)).and_then(|draft| {
        draft.file().set_permissions(Permissions::from_mode(mode))?;
        draft.with(content)?.commit(Path::new(path))
    });
    written.with_context(|| format!("cannot write {path}"))?;

    output::print(&format!("Installed {path}."));
    Ok(())
}

/// Writes a file of one line for the units `rutter-run@NAME`. Only root may read it, and systemd passes it on.
pub fn write_for_applications(name: &str, line: &str) -> anyhow::Result<()> {
    ensure!(!name.contains('/'), "{name:?} cannot be the name of a file");

    let file = Path::new(APPLICATIONS).join(name);
    let written = fs::create_dir_all(APPLICATIONS)
        .and_then(|()| os::files::replace(&file, format!("{line}\n")));
    written.with_context(|| format!("cannot write {}", file.display()))
}

/// The files for the units `rutter-run@NAME` that belong to the node: the tokens, and the agent's address.
pub fn files_for_applications() -> Vec<PathBuf> {
    let is_of_node = |file: &PathBuf| {
        if !file.ends_with("agent.conf") {
            return file.extension().is_some_and(|extension| extension == "token");
        }

        // The user may have put further settings there.
        let text = fs::read_to_string(file).unwrap_or_default();
        text.lines().count() == 1 && text.starts_with("CONSUL_HTTP_ADDR=")
    };

    let entries = fs::read_dir(APPLICATIONS).into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).filter(is_of_node).collect()
}

/// Runs a command of `systemctl` on the unit.
pub fn systemctl(verb: &str) -> anyhow::Result<()> {
    run("systemctl", &[verb, UNIT]).map(drop)
}

/// Runs a program, and returns its standard output if it succeeds.
fn run(program: &str, arguments: &[&str]) -> anyhow::Result<String> {
    let result = Command::new(program).args(arguments).stdin(Stdio::null()).output();
    let result = result.with_context(|| format!("cannot run {program}"))?;

    let said = String::from_utf8_lossy(&result.stderr);
    ensure!(result.status.success(), "`{program} {}` failed: {}", arguments.join(" "), said.trim());
    Ok(String::from_utf8_lossy(&result.stdout).into_owned())
}

/// The stopped service. If it was running, it is started again when this is dropped.
pub struct Pause {
    resumes: bool,
}

impl Pause {
    /// Stops the service.
    pub fn begin() -> anyhow::Result<Pause> {
        let resumes = systemctl("is-active").is_ok();
        systemctl("stop")?;

        Ok(Pause { resumes })
    }

    /// Leaves the service stopped.
    pub fn keep_stopped(mut self) {
        self.resumes = false;
    }
}

impl Drop for Pause {
    fn drop(&mut self) {
        if self.resumes
            && let Err(error) = systemctl("start")
        {
            output::eprint(&format!("Warning: the service was not started again: {error:#}"));
        }
    }
}
