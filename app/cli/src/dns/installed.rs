//! Switches the machine from one setup to another. Installing, updating, undoing and uninstalling are this one step.
//!
//! The record is written first and removed last, so the next command completes a switch that was interrupted.

use super::machine::{is_active, read, run};
use super::setup::{CHAIN, HEADER, Resolver, Setup, UNIT, UNIT_FILE};
use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// It is outside `/etc/rutter`, where the agent would read it as configuration.
const RECORD: &str = "/etc/rutter-dns.json";
const LOCK: &str = "/run/rutter-dns.lock";

#[derive(Serialize, Deserialize)]
struct Record<S> {
    setup: S,
    created_directories: Vec<PathBuf>,
}

/// Excludes other runs until the file is dropped.
pub fn lock() -> Result<File> {
    ensure!(
        nix::unistd::geteuid().is_root(),
        "only root can change the resolver; run the command with sudo, or preview it with -dry-run"
    );

    let file = os::files::private().write(true).create(true).truncate(true).open(LOCK);
    let file = file.with_context(|| format!("cannot open {LOCK}"))?;
    file.lock().with_context(|| format!("cannot lock {LOCK}"))?;
    Ok(file)
}

/// The setup that was installed last.
pub fn current() -> Result<Option<Setup>> {
    Ok(record()?.map(|record| record.setup))
}

fn record() -> Result<Option<Record<Setup>>> {
    if !Path::new(RECORD).exists() {
        return Ok(None);
    }

    serde_json::from_str(&read(RECORD))
        .with_context(|| format!("cannot read {RECORD}, which `rutter dns uninstall` removes"))
}

/// Those of our files that exist.
pub fn files() -> Vec<&'static str> {
    let mut paths = vec![UNIT_FILE];
    paths.extend(Resolver::ALL.map(Resolver::drop_in));
    paths.retain(|path| is_ours(path));

    if Path::new(RECORD).exists() {
        paths.push(RECORD);
    }
    paths
}

fn is_ours(path: &str) -> bool {
    read(path).contains(HEADER)
}

pub fn refuse_foreign_files(setup: &Setup) -> Result<()> {
    for file in setup.files() {
        ensure!(
            !Path::new(file.path).exists() || is_ours(file.path),
            "{} was not written by this command; rename it. Nothing was changed.",
            file.path
        );
    }
    Ok(())
}

/// Whether nothing of a setup has been edited, disabled, or flushed by a reload of the firewall.
pub fn is_intact(setup: &Setup) -> bool {
    if setup.files().iter().any(|file| read(file.path) != file.text) {
        return false;
    }
    if setup.has_unit() && run("systemctl", &["is-enabled", UNIT]).is_err() {
        return false;
    }

    // Only root can read the firewall's rules.
    if setup.containers.is_none() || !nix::unistd::geteuid().is_root() {
        return true;
    }
    [("nat", "PREROUTING"), ("filter", "INPUT")].into_iter().all(|(table, hook)| {
        run("iptables", &["-w", "-t", table, "-S", hook]).is_ok_and(|rules| rules.contains(CHAIN))
    })
}

/// Replaces whatever is installed. After an error, the machine is somewhere between the two setups.
pub fn switch_to(setup: Option<&Setup>) -> Result<()> {
    // A damaged record must not prevent its own removal.
    let previous = record().ok().flatten();
    let restarts = resolvers_to_restart(previous.as_ref().map(|record| &record.setup), setup);
    let mut created_directories =
        previous.map(|record| record.created_directories).unwrap_or_default();

    // A package can also be removed in a chroot, where there is no service to tell.
    let is_booted = Path::new("/run/systemd/system").exists();

    if is_ours(UNIT_FILE) {
        // The unit is stopped while systemd still has the commands that undo its start.
        if is_booted {
            run("systemctl", &["stop", UNIT])?;
            reset_failed(UNIT);
        }
        run("systemctl", &["disable", "--no-reload", UNIT])?;
    }
    for path in files().into_iter().filter(|path| *path != RECORD) {
        fs::remove_file(path).with_context(|| format!("cannot remove {path}"))?;
    }

    if let Some(setup) = setup {
        write_files(setup, &mut created_directories)?;
    }
    if is_booted {
        activate(setup, &restarts)?;
    }

    if setup.is_none() && Path::new(RECORD).exists() {
        for directory in created_directories {
            // It stays if the user has put a file into it.
            let _ = fs::remove_dir(directory);
        }
        fs::remove_file(RECORD).with_context(|| format!("cannot remove {RECORD}"))?;
    }
    Ok(())
}

/// The resolvers that have a file of ours before or after the switch.
fn resolvers_to_restart(previous: Option<&Setup>, next: Option<&Setup>) -> Vec<Resolver> {
    let mut paths = files();
    paths.extend(previous.into_iter().chain(next).flat_map(Setup::files).map(|file| file.path));

    Resolver::ALL.into_iter().filter(|resolver| paths.contains(&resolver.drop_in())).collect()
}

fn write_files(setup: &Setup, created_directories: &mut Vec<PathBuf>) -> Result<()> {
    let files = setup.files();
    let directories = files.iter().filter_map(|file| Path::new(file.path).parent());
    for directory in directories.filter(|directory| !directory.exists()) {
        fs::create_dir(directory)
            .and_then(|()| fs::set_permissions(directory, Permissions::from_mode(0o755)))
            .with_context(|| format!("cannot create {}", directory.display()))?;
        created_directories.push(directory.to_owned());
    }

    let record = Record { setup, created_directories: created_directories.clone() };
    write(RECORD, &serde_json::to_string_pretty(&record)?)?;
    files.iter().try_for_each(|file| write(file.path, &file.text))
}

/// Writes a file that everybody can read whatever the umask is, because systemd-resolved does not run as root.
fn write(path: &str, text: &str) -> Result<()> {
    os::files::replace(Path::new(path), text)
        .and_then(|()| fs::set_permissions(path, Permissions::from_mode(0o644)))
        .with_context(|| format!("cannot write {path}"))
}

fn activate(setup: Option<&Setup>, restarts: &[Resolver]) -> Result<()> {
    if setup.is_some_and(Setup::has_unit) {
        run("systemctl", &["enable", UNIT])?;
        run("systemctl", &["start", UNIT])?;
    } else {
        run("systemctl", &["daemon-reload"])?;
    }

    for resolver in restarts {
        let service = resolver.service();

        // A resolver that our file has made fail must come back, but one that the user has stopped must not.
        if is_active(*resolver) {
            reset_failed(service);
            run("systemctl", &[resolver.refresh_verb(), service])?;
        } else if run("systemctl", &["is-failed", service]).is_ok() {
            reset_failed(service);
            run("systemctl", &["restart", service])?;
        }
    }
    Ok(())
}

/// Resets a unit's count of starts, because systemd refuses the sixth start within ten seconds.
fn reset_failed(unit: &str) {
    // This fails for a unit that is not loaded, which has no count.
    let _ = run("systemctl", &["reset-failed", unit]);
}
