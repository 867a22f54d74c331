//! The code of other projects that the program contains, with its licences.
//!
//! `cargo tree` selects the crates, since it resolves features for the program alone, as a build does.
//! `cargo metadata` has their licences and directories.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use serde::Deserialize;

use crate::shell::{self, cargo};
use crate::{architecture, tools};

/// The name of the file with the texts of the licences, in archives and packages.
pub const LICENCES: &str = "THIRD-PARTY-LICENSES.txt";

/// How the names of files with licences begin, in upper case.
const LICENCE_FILES: [&str; 5] = ["LICENSE", "LICENCE", "COPYING", "COPYRIGHT", "NOTICE"];

/// How deep such files are looked for. Crates that bundle a C library have its licence beside its source.
const DEPTH: usize = 4;

/// All components, sorted by name.
pub struct Components(Vec<Component>);

#[derive(Deserialize)]
struct Component {
    name: String,
    version: String,
    license: Option<String>,
    repository: Option<String>,
    /// The registry; `None` for our own crates.
    source: Option<String>,
    manifest_path: Option<PathBuf>,
    /// Instead of a manifest: the file of its licence, if that is on this machine.
    #[serde(skip)]
    licence_file: Option<PathBuf>,
}

#[derive(Deserialize)]
struct Resolved {
    packages: Vec<Component>,
}

impl Components {
    /// Those of the program with its default features, on any architecture of a release.
    pub fn find() -> Result<Components> {
        let mut tree = cargo(&["tree", "--locked", "--package=rutter", "--prefix=none"]);
        tree.args(["--edges=normal,no-proc-macro", "--format={p}"]);
        let mut metadata = cargo(&["metadata", "--locked", "--format-version=1"]);
        for target in architecture::ALL.map(|it| it.target()) {
            tree.args(["--target", &target]);
            metadata.args(["--filter-platform", &target]);
        }
        let tree = shell::output(&mut tree)?;
        let linked: BTreeSet<&str> = tree.lines().map(|it| it.trim_end_matches(" (*)")).collect();
        let Resolved { mut packages } = serde_json::from_str(&shell::output(&mut metadata)?)
            .context("read what `cargo metadata` prints")?;
        packages.retain(|it| {
            it.source.is_some() && linked.contains(&*format!("{} v{}", it.name, it.version))
        });
        packages.extend(of_the_toolchain()?);
        packages.push(marathon_lb());
        packages.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(Components(packages))
    }

    /// One line for each, with tabs between the fields.
    pub fn table(&self) -> String {
        let lines = self.0.iter().map(|it| it.fields().join("\t") + "\n");
        format!("name\tversion\tlicense\trepository\n{}", lines.collect::<String>())
    }

    /// The table, and then each text of a licence once, below the components that have it.
    pub fn licences(&self) -> Result<String> {
        let mut texts: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for component in &self.0 {
            let mut files = Vec::from_iter(component.licence_file.clone());
            if let Some(source) = component.manifest_path.as_deref().and_then(Path::parent) {
                files.extend(licence_files(source, DEPTH)?);
            }
            for file in files {
                let text = std::fs::read(&file).with_context(|| format!("read {}", file.display()));
                let text = String::from_utf8_lossy(&text?).trim_end().to_owned();
                texts.entry(text).or_default().insert(component.fields()[..2].join(" "));
            }
        }
        let mut file = format!("rutter contains these components.\n\n{}", self.table());
        for (text, users) in texts {
            let rule = "=".repeat(80);
            let users = Vec::from_iter(users).join("\n");
            file += &format!("\n{rule}\n{users}\n{rule}\n\n{text}\n");
        }
        Ok(file)
    }
}

impl Component {
    fn fields(&self) -> [&str; 4] {
        let [licence, repository] = [&self.license, &self.repository].map(Option::as_deref);
        [&self.name, &self.version, licence.unwrap_or("see its file"), repository.unwrap_or("")]
    }
}

/// The built-in templates for HAProxy have its interface, and about half of its texts.
fn marathon_lb() -> Component {
    Component {
        name: "marathon-lb".to_owned(),
        version: "1.15".to_owned(),
        license: Some("Apache-2.0".to_owned()),
        repository: Some("https://github.com/mesosphere/marathon-lb".to_owned()),
        source: None,
        manifest_path: None,
        licence_file: Some("LICENSE-APACHE".into()),
    }
}

/// What the compiler adds to a static program. Rust's targets lack the texts of the C libraries' licences; Zig has them.
fn of_the_toolchain() -> Result<[Component; 3]> {
    let rust = shell::output(Command::new("rustc").arg("--version"))?;
    let version =
        format!("of Rust {}", rust.split(' ').nth(1).context("rustc prints its version")?);
    let zig = tools::zig_directory()?.join("ziglang/lib");
    let component = |name: &str, licence: &str, address: &str, file: Option<&str>| Component {
        name: name.to_owned(),
        version: version.clone(),
        license: Some(licence.to_owned()),
        repository: Some(format!("https://{address}")),
        source: None,
        manifest_path: None,
        licence_file: file.map(|it| zig.join(it)).filter(|it| it.exists()),
    };
    let llvm = "Apache-2.0 WITH LLVM-exception";
    Ok([
        component("std", "MIT OR Apache-2.0", "github.com/rust-lang/rust", None),
        component("musl", "MIT", "musl.libc.org", Some("libc/musl/COPYRIGHT")),
        component("libunwind", llvm, "llvm.org", Some("libunwind/LICENSE.TXT")),
    ])
}

fn licence_files(directory: &Path, depth: usize) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    let listed = std::fs::read_dir(directory);
    for entry in listed.with_context(|| format!("read {}", directory.display()))? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().to_uppercase();
        let is_licence = LICENCE_FILES.iter().any(|it| name.starts_with(it));
        match entry.file_type()?.is_dir() {
            true if depth > 0 => files.extend(licence_files(&entry.path(), depth - 1)?),
            false if is_licence && !name.ends_with(".RS") => files.push(entry.path()),
            _ => {}
        }
    }
    Ok(files)
}
