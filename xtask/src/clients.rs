//! The clients of other projects, which the black-box tests run with the programs in `testing/clients`.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::packages::{self, Set, npm, pip};
use crate::shell;

const SETS: &[Set] = &[
    Set { name: "python", pins: &["requirements.txt"], install: pip },
    Set { name: "consul2", pins: &["requirements.txt"], install: pip },
    Set { name: "aws", pins: &["requirements.txt"], install: pip },
    Set { name: "patroni", pins: &["requirements.txt"], install: pip },
    Set { name: "node", pins: &["package.json", "package-lock.json"], install: npm },
    Set { name: "browser", pins: &["package.json", "package-lock.json"], install: npm },
    Set { name: "java", pins: &["pom.xml"], install: maven },
    Set { name: "docker", pins: &["packages.txt"], install: debian },
    Set { name: "resolved", pins: &["packages.txt"], install: debian },
];

/// Unpacks the Debian packages of `packages.txt`, whose installation would change the machine.
fn debian(to: &Path) -> Command {
    let mut unpack = Command::new("xargs");
    unpack.arg("--arg-file").arg(to.join("packages.txt")).arg("testing/clients/unpack").arg(to);
    unpack
}

/// Maven stores all downloads, its own plugins too, next to the libraries, and so within `target`.
fn maven(to: &Path) -> Command {
    let property =
        |name: &str, directory: &str| format!("-D{name}={}", to.join(directory).display());
    let mut maven = Command::new("mvn");
    maven.args([
        "--quiet",
        "--batch-mode",
        "dependency:copy-dependencies",
        "-DincludeScope=runtime",
    ]);
    maven.arg(property("outputDirectory", "lib")).arg(property("maven.repo.local", "repository"));
    maven.current_dir(to);
    maven
}

/// Installs the clients that are missing into `target/clients`. If one cannot be installed, that is a warning, and its
/// tests are skipped; if all are `required`, it is an error.
pub fn install(required: bool) -> Result<PathBuf> {
    let root = shell::target_directory()?.join("clients");
    for set in SETS {
        packages::install(set, Path::new("testing/clients"), &root, required)?;
    }
    Ok(root)
}
