//! Writes the files of a release: archives, Debian packages, the list of components, and their checksums.

mod archive;

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::architecture::{self, Architecture};
use crate::components::Components;
use crate::{dist, package, shell};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The arguments of `cargo xtask release`.
#[derive(clap::Args)]
pub struct Release {
    /// Build only for amd64 or arm64, and keep the files of the other; default: both
    #[arg(long, value_parser = Architecture::named, conflicts_with = "binary")]
    architecture: Option<Architecture>,
    /// Only pack this program into an archive, without Debian packages
    #[arg(long)]
    binary: Option<PathBuf>,
    /// Build with this profile of cargo, such as `dev` for a trial; default: as `dist` does
    #[arg(long, conflicts_with = "binary")]
    profile: Option<String>,
    /// Write into this directory instead of replacing `target/release-files`
    #[arg(long)]
    output: Option<PathBuf>,
}

impl Release {
    /// Writes the files and prints their paths.
    pub fn run(&self) -> Result<()> {
        let programs = self.programs()?;
        let components = Components::find()?;
        let output = self.prepare_output()?;

        shell::write(&output.join(components_name()), components.table())?;

        let is_trial = self.binary.is_some() || self.profile.as_deref() == Some("dev");
        for program in &programs {
            archive::pack(program, &components, &output, is_trial)?;
            if self.binary.is_none() {
                shell::copy_into(&package::build(program, &components)?, &output)?;
            }
        }

        write_checksums(&output)
    }

    /// The given program, or a new one for each selected architecture.
    fn programs(&self) -> Result<Vec<PathBuf>> {
        if let Some(program) = &self.binary {
            Architecture::of(program)?;
            return Ok(vec![program.clone()]);
        }

        let selected = match self.architecture {
            Some(architecture) => vec![architecture],
            None => architecture::ALL.to_vec(),
        };
        let build = |architecture| dist::build_static(architecture, self.profile.as_deref());
        selected.into_iter().map(build).collect()
    }

    /// Creates the directory. We remove earlier files only from our own, and not if they belong to this release.
    fn prepare_output(&self) -> Result<PathBuf> {
        if let Some(output) = &self.output {
            shell::make_directory(output)?;
            return Ok(output.clone());
        }

        let output = shell::target_directory()?.join("release-files");
        let has_this_version = output.join(components_name()).exists();
        if self.architecture.is_none() || !has_this_version {
            shell::empty_directory(&output)?;
        }
        Ok(output)
    }
}

fn components_name() -> String {
    format!("rutter-{VERSION}-components.tsv")
}

/// Writes the checksums of all files of this version in the directory, and prints the paths.
fn write_checksums(output: &Path) -> Result<()> {
    let mut names = vec![components_name()];
    for architecture in architecture::ALL {
        names.push(format!("{}.tar.gz", archive::name(architecture)));
        names.push(package::file_name(architecture));
    }
    names.retain(|name| output.join(name).exists());
    names.sort();

    let sums = shell::output(Command::new("sha256sum").args(&names).current_dir(output))?;
    shell::write(&output.join("SHA256SUMS"), sums)?;

    for name in names.iter().map(String::as_str).chain(["SHA256SUMS"]) {
        println!("{}", output.join(name).display());
    }
    Ok(())
}
