//! The parts of `cargo metadata` that the project's commands use.

use std::path::PathBuf;

use anyhow::{Context, Result};
use serde::Deserialize;

use crate::shell::{self, cargo};

/// The workspace; paths are absolute.
#[derive(Debug, Deserialize)]
pub struct Metadata {
    pub packages: Vec<Package>,
    pub workspace_root: PathBuf,
    /// The directory of cargo's build results.
    pub target_directory: PathBuf,
}

/// One crate of the workspace.
#[derive(Debug, Deserialize)]
pub struct Package {
    pub name: String,
    pub manifest_path: PathBuf,
    pub dependencies: Vec<Dependency>,
    pub targets: Vec<Target>,
}

/// One dependency of a crate.
#[derive(Debug, Deserialize)]
pub struct Dependency {
    pub name: String,
    /// `dev` or `build`; `None` for a normal dependency.
    pub kind: Option<String>,
    /// Its directory, if it is a crate of the workspace.
    pub path: Option<PathBuf>,
    /// The features that this crate enables in it.
    pub features: Vec<String>,
}

/// One build target.
#[derive(Debug, Deserialize)]
pub struct Target {
    /// `lib`, `bin`, `test` and others.
    pub kind: Vec<String>,
    pub src_path: PathBuf,
    /// Whether `cargo test` builds it.
    pub test: bool,
}

impl Metadata {
    /// Calls cargo, without the crates of other projects.
    pub fn load() -> Result<Metadata> {
        let text = shell::output(&mut cargo(&["metadata", "--format-version", "1", "--no-deps"]))?;
        serde_json::from_str(&text).context("read what `cargo metadata` prints")
    }
}

/// The name of a package as its folder has it.
pub fn short_name(package: &str) -> &str {
    package.strip_prefix("rutter-").unwrap_or(package)
}

/// The package with this short or full name.
pub fn package_named(name: &str) -> Result<String> {
    let mut names = Metadata::load()?.packages.into_iter().map(|it| it.name);
    names
        .find(|it| short_name(it) == short_name(name))
        .context("there is no such crate; ARCHITECTURE.md lists them")
}
