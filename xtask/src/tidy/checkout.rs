//! The checkout as the rules see it: the files that git would commit, and the crates from cargo's metadata.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use super::{Diagnostic, modules};
use crate::metadata::{Dependency, Metadata, Package, short_name};
use crate::shell;

/// Everything that the rules check; paths are relative to the root, with `/`.
#[derive(Default)]
pub(super) struct Checkout {
    pub crates: Vec<Crate>,
    /// All text files by path.
    pub texts: BTreeMap<String, String>,
    /// All Rust files that could be parsed.
    pub rust: Vec<RustFile>,
}

/// One crate of the workspace.
#[derive(Default)]
pub(super) struct Crate {
    pub name: String,
    /// Its directory; empty for the package in the root.
    pub directory: String,
    /// The workspace's crates on which its library or program depends.
    pub ours: Vec<String>,
    /// The other projects' crates on which its library or program depends.
    pub foreign: Vec<String>,
    /// The features that its library or program enables in other crates.
    pub features: Vec<String>,
    /// The root files of its targets, and whether they are built for tests only.
    pub roots: Vec<(String, bool)>,
}

/// One Rust file.
pub(super) struct RustFile {
    pub path: String,
    pub text: String,
    pub syntax: syn::File,
    /// Whether it is compiled for tests only.
    pub is_test: bool,
}

impl Checkout {
    /// Reads the checkout. Files that cannot be parsed are diagnostics.
    pub fn load() -> Result<(Self, Vec<Diagnostic>)> {
        let metadata = Metadata::load()?;
        let crates = metadata.packages.iter().map(|package| Crate::of(package, &metadata));
        let (checkout, diagnostics) = Self::build(crates.collect(), committed_texts()?);
        Ok((checkout, diagnostics))
    }

    /// The same from given files, for tests of the rules.
    pub fn build(crates: Vec<Crate>, texts: BTreeMap<String, String>) -> (Self, Vec<Diagnostic>) {
        let mut checkout = Checkout { crates, texts, rust: Vec::new() };
        let mut diagnostics = Vec::new();
        for (path, text) in checkout.texts.iter().filter(|(path, _)| path.ends_with(".rs")) {
            match syn::parse_file(text) {
                Ok(syntax) => {
                    let path = path.clone();
                    let text = text.clone();
                    checkout.rust.push(RustFile { path, text, syntax, is_test: false });
                }
                Err(error) => diagnostics.push(Diagnostic {
                    path: path.clone(),
                    line: error.span().start().line,
                    rule: "parse",
                    message: error.to_string(),
                }),
            }
        }
        let reached = modules::reached(&checkout);
        for file in &mut checkout.rust {
            let compiled_for_tests = reached.get(&file.path).copied();
            file.is_test = compiled_for_tests.unwrap_or(false) || is_test_path(&file.path);
        }
        (checkout, diagnostics)
    }
}

impl Crate {
    /// The path of its `Cargo.toml`.
    pub fn manifest(&self) -> String {
        modules::normal(&format!("{}/Cargo.toml", self.directory))
    }

    fn of(package: &Package, metadata: &Metadata) -> Self {
        let root = &metadata.workspace_root;
        let relative =
            |path: &Path| path.strip_prefix(root).unwrap_or(path).to_string_lossy().into_owned();
        let (ours, foreign): (Vec<_>, Vec<_>) =
            package.dependencies.iter().partition(|dependency| dependency.path.is_some());
        let is_shipped = |dependency: &&Dependency| dependency.kind.as_deref() != Some("dev");
        let shipped = package.dependencies.iter().filter(is_shipped);
        let directory = package.manifest_path.parent().map(relative).unwrap_or_default();
        Self {
            name: short_name(&package.name).to_owned(),
            directory,
            ours: ours
                .iter()
                .copied()
                .filter(is_shipped)
                .map(|dependency| short_name(&dependency.name).to_owned())
                .collect(),
            foreign: foreign
                .iter()
                .copied()
                .filter(is_shipped)
                .map(|dependency| dependency.name.clone())
                .collect(),
            features: shipped.flat_map(|dependency| dependency.features.clone()).collect(),
            roots: package
                .targets
                .iter()
                .map(|target| {
                    (relative(&target.src_path), target.kind.iter().any(|kind| kind == "test"))
                })
                .collect(),
        }
    }
}

/// Files in `testing/` or in a `tests` directory are tests, whichever file includes them.
fn is_test_path(path: &str) -> bool {
    path.starts_with("testing/") || path.contains("/tests/") || path.ends_with("/tests.rs")
}

/// Inputs of the fuzzer, which are not written by hand.
const NOISE: &str = "fuzz/corpus/";

/// All text files that git tracks or would add, by path.
pub fn committed_texts() -> Result<BTreeMap<String, String>> {
    let mut list = Command::new("git");
    list.args(["ls-files", "--cached", "--others", "--exclude-standard", "-z"]);
    let names = shell::output(&mut list).context("list the files of the checkout")?;
    let mut texts = BTreeMap::new();
    for name in names.split('\0').filter(|name| !name.is_empty() && !name.starts_with(NOISE)) {
        // Skips files that were removed but are still tracked, and binary files.
        let Ok(bytes) = std::fs::read(name) else { continue };
        if let Ok(text) = String::from_utf8(bytes) {
            texts.insert(name.to_owned(), text);
        }
    }
    Ok(texts)
}

/// A checkout of a few files in one library crate, for tests of the rules.
#[cfg(test)]
pub(super) fn checkout_of(name: &str, files: &[(&str, &str)]) -> Checkout {
    let directory = format!("crates/{name}");
    let root = (format!("{directory}/src/lib.rs"), false);
    let krate = Crate { name: name.into(), directory, roots: vec![root], ..Crate::default() };
    let texts = files.iter().map(|(path, text)| ((*path).to_owned(), (*text).to_owned()));
    let (checkout, diagnostics) = Checkout::build(vec![krate], texts.collect());
    assert_eq!(diagnostics, [], "the snippet parses");
    checkout
}

/// The messages of diagnostics, as they are printed.
#[cfg(test)]
pub(super) fn messages(diagnostics: &[Diagnostic]) -> Vec<String> {
    diagnostics.iter().map(ToString::to_string).collect()
}
