//! The archive of one program, with one top directory of the archive's name.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use super::VERSION;
use crate::architecture::Architecture;
use crate::components::{self, Components};
use crate::{package, shell};

/// The files of the checkout that an archive has unchanged.
const FILES: [&str; 3] = ["LICENSE-APACHE", "LICENSE-MIT", "packaging/debian/rutter.hcl"];

/// The members have the same owner, modes and order for each user who packs them.
const NORMALISED: [&str; 5] =
    ["--sort=name", "--owner=0", "--group=0", "--numeric-owner", "--mode=u+w,go=rX"];

/// The name of the top directory, and that of the archive without `.tar.gz`.
pub fn name(architecture: Architecture) -> String {
    format!("rutter-{VERSION}-linux-{}", architecture.name)
}

/// Writes the archive into `output`. With `is_quick` it is compressed less.
pub fn pack(program: &Path, components: &Components, output: &Path, is_quick: bool) -> Result<()> {
    let name = name(Architecture::of(program)?);
    let archive = format!("{name}.tar.gz");
    let staging = output.join(format!(".{name}"));
    shell::empty_directory(&staging)?;
    lay(program, components, &staging.join(&name))?;
    let mut tar = Command::new("tar");
    tar.args(["--create", "--force-local", "--file"]).arg(output.join(&archive)).args(NORMALISED);
    tar.arg(format!("--use-compress-program=gzip --no-name -{}", if is_quick { 1 } else { 9 }));
    let packed = shell::output(tar.arg("--directory").arg(&staging).arg(&name));
    std::fs::remove_dir_all(&staging).with_context(|| format!("remove {}", staging.display()))?;
    packed.map(drop)
}

fn lay(program: &Path, components: &Components, top: &Path) -> Result<()> {
    shell::make_directory(top)?;
    shell::copy(program, &top.join("rutter"))?;
    for file in FILES {
        shell::copy_into(Path::new(file), top)?;
    }
    package::copy_examples_and_docs(top)?;

    // `/usr/bin` belongs to the package manager.
    let units = [
        ("packaging/debian/service", "rutter.service"),
        (package::APPLICATION_UNIT, "rutter-run@.service"),
    ];
    for (source, name) in units {
        let unit = std::fs::read_to_string(source).with_context(|| format!("read {source}"))?;
        shell::write(&top.join(name), unit.replace("=/usr/bin/", "=/usr/local/bin/"))?;
    }

    shell::write(&top.join(components::LICENCES), components.licences()?)
}
