//! Compares the dependencies between crates with the table in `ARCHITECTURE.md`.
//!
//! A row is `| name | what it holds | what it may use | IO, clock |` under a heading that begins with `| crate | holds
//! | may use`. The third cell has names in backticks, or the words `all`, `base` or `shared`.

use std::collections::{BTreeMap, BTreeSet};

use super::checkout::{Checkout, Crate};
use super::{Diagnostic, PURE_CRATES};

const MAP: &str = "ARCHITECTURE.md";

/// The folders whose crates have no row.
const UNLISTED: &[&str] = &["bench", "fuzz", "testing", "third_party", "xtask"];

/// What the words `base` and `shared` stand for.
const BASE: &str = "`algorithms` `api` `model` `gocompat` `policy` `catalog` `findings` `reconcile` `core` `dnswire` `net` `os` `pki` `supervisor`";
const SHARED: &str = "base `integration` `client` `sources` `sinks` `http` `dns` `agent`";

/// Libraries that give a pure crate a runtime, sockets, a clock or random numbers.
const RUNTIMES: &[&str] = &[
    "tokio",
    "tokio-util",
    "futures-util",
    "hyper",
    "hyper-util",
    "tokio-rustls",
    "socket2",
    "nix",
    "libc",
    "getrandom",
    "rand",
    "tracing",
];

/// The dependencies that the table allows a crate.
#[derive(Debug, PartialEq, Eq)]
enum MayUse {
    All,
    Only(BTreeSet<String>),
}

/// Each crate must be in the table, and use only what the table allows.
pub(super) fn edges_match_the_table(checkout: &Checkout) -> Vec<Diagnostic> {
    let Some(map) = checkout.texts.get(MAP) else {
        return vec![diagnostic_at(MAP, 1, "the file is missing, which lists the allowed edges")];
    };
    let table = table(map);
    let is_shipped = |it: &&Crate| !UNLISTED.iter().any(|top| it.directory.starts_with(top));
    let mut diagnostics = Vec::new();
    for krate in checkout.crates.iter().filter(is_shipped) {
        let manifest = krate.manifest();
        let Some((line, may_use)) = table.get(&krate.name) else {
            let message = format!("crate {} has no row in {MAP}", krate.name);
            diagnostics.push(diagnostic_at(&manifest, 1, &message));
            continue;
        };
        let MayUse::Only(allowed) = may_use else { continue };
        for used in
            krate.ours.iter().filter(|used| **used != krate.name && !allowed.contains(*used))
        {
            let message = format!(
                "{} may not use {used} ({MAP}:{line}); a new edge needs a decision record",
                krate.name
            );
            diagnostics.push(diagnostic_at(&manifest, 1, &message));
        }
    }
    for (name, (line, _)) in &table {
        if !checkout.crates.iter().any(|krate| krate.name == *name) {
            diagnostics.push(diagnostic_at(MAP, *line, &format!("there is no crate {name}")));
        }
    }
    diagnostics
}

/// A pure crate must not depend on libraries with side effects.
pub(super) fn no_runtime_in_pure_crates(checkout: &Checkout) -> Vec<Diagnostic> {
    let pure = checkout.crates.iter().filter(|krate| PURE_CRATES.contains(&krate.name.as_str()));
    pure.flat_map(|krate| {
        let manifest = krate.manifest();
        let impure = krate.foreign.iter().filter(|name| RUNTIMES.contains(&name.as_str()));
        impure
            .map(|name| {
                diagnostic_at(&manifest, 1, &format!("{} is pure: no {name} in it", krate.name))
            })
            .collect::<Vec<_>>()
    })
    .collect()
}

/// The feature with simulated disks and planted faults.
const FOR_TESTS: &str = "simulation";

/// Only tests may enable the simulation.
pub(super) fn no_simulation_in_the_program(checkout: &Checkout) -> Vec<Diagnostic> {
    let enables = |krate: &&Crate| krate.features.iter().any(|feature| feature == FOR_TESTS);
    let message = format!("only dev-dependencies may enable the feature `{FOR_TESTS}`");
    let crates = checkout.crates.iter().filter(enables);
    crates.map(|krate| diagnostic_at(&krate.manifest(), 1, &message)).collect()
}

/// Each crate must use the workspace's lints, which include documentation of public items.
pub(super) fn lints_are_the_workspaces(checkout: &Checkout) -> Vec<Diagnostic> {
    let mut diagnostics = Vec::new();
    for krate in &checkout.crates {
        let manifest = krate.manifest();
        let text = checkout.texts.get(&manifest).map_or("", String::as_str);
        // `one-build` has no code, and cargo lets a crate either inherit its lints or name them.
        let is_exempt = manifest == "testing/one-build/Cargo.toml";

        if !is_exempt && !text.contains("[lints]\nworkspace = true") {
            diagnostics.push(Diagnostic {
                rule: "lints",
                ..diagnostic_at(&manifest, 1, "add `[lints] workspace = true`")
            });
        }
    }
    let silenced = concat!("allow(", "missing_docs");
    for file in &checkout.rust {
        if let Some(line) = file.text.lines().position(|line| line.contains(silenced)) {
            diagnostics.push(Diagnostic {
                rule: "docs",
                ..diagnostic_at(
                    &file.path,
                    line + 1,
                    "document public items instead of disabling the lint",
                )
            });
        }
    }
    diagnostics
}

fn table(map: &str) -> BTreeMap<String, (usize, MayUse)> {
    let mut rows = BTreeMap::new();
    let mut inside = false;
    for (index, line) in map.lines().enumerate() {
        if line.starts_with("| crate | holds | may use") {
            inside = true;
        } else if !line.starts_with('|') {
            inside = false;
        } else if inside && !line.starts_with("|--") && !line.starts_with("| --") {
            let cells: Vec<&str> = line.trim_matches('|').split('|').map(str::trim).collect();
            let [name, _holds, may_use, ..] = cells[..] else { continue };
            let name = name.trim_matches('`').to_owned();
            rows.insert(
                name,
                (index + 1, MayUse::read(&may_use.replace("shared", SHARED).replace("base", BASE))),
            );
        }
    }
    rows
}

impl MayUse {
    fn read(cell: &str) -> Self {
        if cell == "all" {
            return MayUse::All;
        }
        // Names are between backticks: every second piece.
        let names = cell.split('`').skip(1).step_by(2);
        MayUse::Only(names.map(str::to_owned).collect())
    }
}

fn diagnostic_at(path: &str, line: usize, message: &str) -> Diagnostic {
    Diagnostic { path: path.into(), line, rule: "edges", message: message.into() }
}

#[cfg(test)]
mod tests {
    use super::super::checkout::{checkout_of, messages};
    use super::*;

    const TABLE: &str = "\
# Map
| crate | holds | may use | IO, clock |
|---|---|---|---|
| `model` | nouns | – | no |
| `dns` | the face | `model`, `net` | yes |
| `cmd` | the program | all | yes |
";

    fn checkout(crates: &[(&str, &[&str])], map: &str) -> Checkout {
        let mut checkout = checkout_of("model", &[(MAP, map)]);
        checkout.crates = crates
            .iter()
            .map(|(name, ours)| Crate {
                name: (*name).into(),
                directory: format!("crates/{name}"),
                ours: ours.iter().map(|used| (*used).to_owned()).collect(),
                ..Crate::default()
            })
            .collect();
        checkout
    }

    #[test]
    fn the_table_is_read_row_by_row() {
        let table = table(TABLE);
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        assert_eq!(table["model"], (4, MayUse::Only(names(&[]))));
        assert_eq!(table["dns"], (5, MayUse::Only(names(&["model", "net"]))));
        assert_eq!(table["cmd"], (6, MayUse::All));
        assert_eq!(table.len(), 3);
    }

    #[test]
    fn an_edge_missing_in_the_table_is_a_diagnostic() {
        let good: &[(&str, &[&str])] =
            &[("model", &[]), ("dns", &["net", "model"]), ("cmd", &["dns", "model"])];
        assert_eq!(messages(&edges_match_the_table(&checkout(good, TABLE))), [""; 0]);
        let bad: &[(&str, &[&str])] = &[("model", &["dns"]), ("dns", &[]), ("cmd", &[])];
        assert_eq!(
            messages(&edges_match_the_table(&checkout(bad, TABLE))),
            ["crates/model/Cargo.toml:1: model may not use dns (ARCHITECTURE.md:4); \
              a new edge needs a decision record [edges]"]
        );
    }

    #[test]
    fn the_table_and_the_workspace_have_the_same_crates() {
        let crates: &[(&str, &[&str])] = &[("model", &[]), ("cmd", &[]), ("extra", &[])];
        assert_eq!(
            messages(&edges_match_the_table(&checkout(crates, TABLE))),
            [
                "crates/extra/Cargo.toml:1: crate extra has no row in ARCHITECTURE.md [edges]",
                "ARCHITECTURE.md:5: there is no crate dns [edges]",
            ]
        );
        assert_eq!(edges_match_the_table(&Checkout::default()).len(), 1);
    }

    #[test]
    fn a_pure_crate_depends_on_no_runtime() {
        let mut checkout = checkout(&[("model", &[]), ("dns", &[])], TABLE);
        checkout.crates[0].foreign = vec!["thiserror".into(), "tokio".into()];
        checkout.crates[1].foreign = vec!["tokio".into()];
        assert_eq!(
            messages(&no_runtime_in_pure_crates(&checkout)),
            ["crates/model/Cargo.toml:1: model is pure: no tokio in it [edges]"]
        );
    }

    #[test]
    fn only_tests_enable_the_simulation() {
        let mut checkout = checkout(&[("consensus", &[]), ("cluster", &["consensus"])], TABLE);
        assert_eq!(messages(&no_simulation_in_the_program(&checkout)), [""; 0]);
        checkout.crates[1].features = vec!["simulation".into()];
        assert_eq!(
            messages(&no_simulation_in_the_program(&checkout)),
            ["crates/cluster/Cargo.toml:1: only dev-dependencies may enable the feature \
              `simulation` [edges]"]
        );
    }

    #[test]
    fn lints_are_the_workspaces_and_not_disabled() {
        let manifest = ("crates/model/Cargo.toml", "[package]\n\n[lints]\nworkspace = true\n");
        let silent = format!("//! Doc.\n#![{}s)]\n", concat!("allow(", "missing_doc"));
        let good = checkout_of("model", &[manifest, ("crates/model/src/lib.rs", "//! Doc.\n")]);
        assert_eq!(messages(&lints_are_the_workspaces(&good)), [""; 0]);
        let bad = checkout_of("model", &[("crates/model/src/lib.rs", &silent)]);
        let rules: Vec<_> = lints_are_the_workspaces(&bad).iter().map(|c| c.rule).collect();
        assert_eq!(rules, ["lints", "docs"]);
    }
}
