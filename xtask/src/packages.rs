//! Installs packages of other projects into directories of `target`, in pinned versions.
//!
//! Nothing is installed outside of `target`, and nothing is downloaded again until the pinned versions change.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result};

use crate::shell;

/// Packages that are installed by one command.
pub struct Set {
    /// The name of their directory, of the pinned versions and of the installation.
    pub name: &'static str,
    /// The files with the pinned versions.
    pub pins: &'static [&'static str],
    /// The command that installs into this directory, which has the files with the versions.
    pub install: fn(&Path) -> Command,
}

/// Installs the packages of `requirements.txt`.
pub fn pip(to: &Path) -> Command {
    let mut pip = Command::new("python3");
    pip.args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-deps"]);
    pip.arg("--target").arg(to).arg("--requirement").arg(to.join("requirements.txt"));
    pip
}

/// Installs the packages of `package-lock.json`.
pub fn npm(to: &Path) -> Command {
    let mut npm = Command::new("npm");
    npm.args(["ci", "--silent", "--no-audit", "--no-fund", "--ignore-scripts"]).current_dir(to);
    // By default npm needs minutes to find out that there is no network.
    npm.args(["--fetch-retry-mintimeout=1000", "--fetch-retry-maxtimeout=5000"]);
    npm
}

/// Installs a set into `root`, if it is not there yet, and returns whether it is there. If it cannot be installed, that is
/// a warning; if it is `required`, it is an error.
pub fn install(set: &Set, pinned_in: &Path, root: &Path, required: bool) -> Result<bool> {
    let from = pinned_in.join(set.name);
    let to = root.join(set.name);
    if installed(&from, &to, set.pins) {
        return Ok(true);
    }
    let Err(error) = anew(&from, &to, set) else { return Ok(true) };
    let _ = std::fs::remove_file(to.join(READY));
    let what =
        format!("the packages of {} are not installed (is there a network?)", from.display());
    if required {
        return Err(error.context(what));
    }
    eprintln!("warning: {what}: {error:#}");
    Ok(false)
}

/// Whether a set is in `root`, in the pinned versions.
pub fn is_installed(set: &Set, pinned_in: &Path, root: &Path) -> bool {
    installed(&pinned_in.join(set.name), &root.join(set.name), set.pins)
}

/// The file that marks a complete installation; it contains the pinned versions.
const READY: &str = "ready";

fn installed(from: &Path, to: &Path, pins: &[&str]) -> bool {
    let desired = pinned(from, pins).ok();
    desired.is_some() && desired == std::fs::read_to_string(to.join(READY)).ok()
}

fn pinned(from: &Path, pins: &[&str]) -> Result<String> {
    let texts = pins.iter().map(|pin| {
        let path = from.join(pin);
        std::fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))
    });
    texts.collect()
}

fn anew(from: &Path, to: &Path, set: &Set) -> Result<()> {
    if to.exists() {
        std::fs::remove_dir_all(to).with_context(|| format!("remove {}", to.display()))?;
    }
    shell::make_directory(to)?;
    for pin in set.pins {
        std::fs::copy(from.join(pin), to.join(pin)).with_context(|| format!("copy {pin}"))?;
    }
    shell::run((set.install)(to).stdin(Stdio::null()))?;
    std::fs::write(to.join(READY), pinned(from, set.pins)?)
        .context("mark the installation as complete")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_installation_is_valid_only_if_complete_and_for_the_pinned_versions() {
        let directory = std::env::temp_dir().join(format!("xtask-packages-{}", std::process::id()));
        let from = directory.join("from");
        let to = directory.join("to");
        std::fs::create_dir_all(&from).unwrap();
        let set = Set { name: "x", pins: &["list"], install: |_| Command::new("true") };
        assert!(!installed(&from, &to, set.pins), "nothing is pinned");
        std::fs::write(from.join("list"), "a==1").unwrap();
        assert!(!installed(&from, &to, set.pins));
        anew(&from, &to, &set).unwrap();
        assert!(installed(&from, &to, set.pins));
        std::fs::write(from.join("list"), "a==2").unwrap();
        assert!(!installed(&from, &to, set.pins), "another version is pinned");
        let failing = Set { install: |_| Command::new("false"), ..set };
        assert!(anew(&from, &to, &failing).is_err());
        assert!(!installed(&from, &to, failing.pins), "it is incomplete");
        std::fs::remove_dir_all(directory).unwrap();
    }

    #[test]
    fn a_failed_installation_is_an_error_only_if_required() {
        let directory = std::env::temp_dir().join(format!("xtask-install-{}", std::process::id()));
        let pinned_in = directory.join("pinned");
        let root = directory.join("root");
        std::fs::create_dir_all(pinned_in.join("a")).unwrap();
        std::fs::write(pinned_in.join("a/list"), "a==1").unwrap();
        let set = |install| Set { name: "a", pins: &["list"], install };
        let failing = set(|_| Command::new("false"));

        let error = install(&failing, &pinned_in, &root, true).unwrap_err();
        let expected = format!(
            "the packages of {}/a are not installed (is there a network?)",
            pinned_in.display()
        );
        assert_eq!(error.to_string(), expected);
        assert!(!install(&failing, &pinned_in, &root, false).unwrap());
        assert!(install(&set(|_| Command::new("true")), &pinned_in, &root, true).unwrap());
        assert!(install(&failing, &pinned_in, &root, true).unwrap(), "it is there already");
        std::fs::remove_dir_all(directory).unwrap();
    }
}
