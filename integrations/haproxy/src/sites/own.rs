//! The operator's own certificates give way to delivered ones with the same name.
//!
//! HAProxy chooses among certificates for one name by the kind of their keys, and then by their age. So an own certificate
//! that competes is loaded through a `crt-list` that has only its other names. It remains the default for unknown names.

use super::leaf::Leaf;
use super::list::{self, Entry};
use super::store::{self, Store};
use crate::process::certificates::entries as files_in;
use crate::process::run_directory::short_hash;
use model::route::Host;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

/// How the names of these lists begin.
const PREFIX: &str = "own-";

/// The files in a directory of certificates that HAProxy reads only as additions to another.
const ADDITIONS: [&str; 4] = ["key", "ocsp", "issuer", "sctl"];

/// A line without a name would get all names of its certificate.
const NO_NAME: &str = " replaced.invalid";

/// What the `bind` lines with delivered certificates depend on.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Delivered {
    /// The path of their list.
    pub list: String,
    /// The names in that list.
    pub names: BTreeSet<Host>,
    /// The files and directories of the operator on the same lines.
    own: BTreeSet<String>,
    /// The lists that replace some of those.
    pub replacements: BTreeMap<String, Replacement>,
}

/// A `crt-list` in place of a `crt`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Replacement {
    /// It has a hash of the text, so the configuration in use keeps its list while another is tried.
    name: String,
    pub path: String,
    pub text: String,
}

impl Delivered {
    /// Compares the operator's certificates with the delivered `entries`.
    pub fn plan(store: &Store, entries: &[Entry], own: BTreeSet<String>) -> Delivered {
        let mut replacements = BTreeMap::new();

        for path in &own {
            let Some(text) = list_without_delivered(Path::new(path), entries, store) else {
                continue;
            };

            let name = format!("{PREFIX}{}", short_hash(text.as_bytes()));
            let list = store.path(&name).display().to_string();
            replacements.insert(path.clone(), Replacement { name, path: list, text });
        }

        let list = store.path(store::LIST).display().to_string();
        let names = entries.iter().flat_map(|entry| entry.names.clone()).collect();
        Delivered { list, names, own, replacements }
    }

    /// Whether the operator's certificates must get other names than they were loaded with.
    pub fn is_outdated(&self, store: &Store, entries: &[Entry]) -> bool {
        Delivered::plan(store, entries, self.own.clone()).replacements != self.replacements
    }

    pub fn save(&self, store: &Store) -> io::Result<()> {
        self.replacements.values().try_for_each(|list| store.write(&list.name, &list.text))
    }

    /// Deletes the lists of earlier configurations.
    pub fn delete_others(&self, store: &Store) -> io::Result<()> {
        let is_used = |name: &str| self.replacements.values().any(|list| list.name == name);

        store.delete(|name| name.starts_with(PREFIX) && !is_used(name))
    }
}

/// The list for a file or directory; `None` if it competes with no entry.
fn list_without_delivered(path: &Path, entries: &[Entry], store: &Store) -> Option<String> {
    if entries.is_empty() {
        return None;
    }

    let delivered: BTreeSet<&Host> = entries.iter().flat_map(|entry| &entry.names).collect();
    let is_delivered = |name: &Host| {
        delivered.contains(name) || name.wildcard().is_some_and(|it| delivered.contains(&it))
    };
    let leaves = store.leaves(entries.iter().map(|entry| entry.fingerprint));

    let mut text = String::new();
    let mut competes = false;
    for file in files(path) {
        // A list cannot quote a path.
        let name = file.to_str().filter(|name| !name.contains(char::is_whitespace))?;
        let Some(leaf) = store.leaf(&file) else {
            text += &format!("{name}\n");
            continue;
        };

        let all = selecting_names(&leaf);
        let kept: Vec<Host> = all.iter().filter(|name| !is_delivered(name)).cloned().collect();
        let excluded = list::outranked(&leaf, &kept, entries, &leaves);

        let filters = if kept.len() == all.len() && excluded.is_empty() {
            String::new()
        } else if kept.is_empty() {
            NO_NAME.to_owned()
        } else {
            list::filters(&kept, &excluded)
        };
        competes |= !filters.is_empty();
        text += &format!("{name}{filters}\n");
    }

    competes.then_some(text)
}

/// The names by which HAProxy selects a certificate.
fn selecting_names(leaf: &Leaf) -> BTreeSet<Host> {
    leaf.names.iter().chain(&leaf.common_name).cloned().collect()
}

/// The files that HAProxy loads for a path, in its order.
fn files(path: &Path) -> Vec<PathBuf> {
    if !path.is_dir() {
        return vec![path.to_owned()];
    }

    let is_addition =
        |file: &PathBuf| file.extension().is_some_and(|it| ADDITIONS.iter().any(|own| it == *own));
    let mut files: Vec<PathBuf> = files_in(path).filter(|file| !is_addition(file)).collect();
    files.sort();
    files
}
