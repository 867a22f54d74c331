//! Makes the tests of one crate build incrementally.
//!
//! Cargo builds a crate again when its profile changes, so `CARGO_INCREMENTAL=1` would rebuild the whole workspace after
//! `make dev`. We change the profile only of the tested crate and of the crates that an edit in it rebuilds anyway. Cargo
//! keeps both builds, so a later `make test` is not affected.

use std::collections::BTreeSet;

use crate::metadata::Package;

/// Cargo's arguments for the tests of one package.
pub fn arguments(tested: &str, workspace: &[Package]) -> Vec<String> {
    let mut found = BTreeSet::new();
    let mut pending = vec![tested];

    while let Some(name) = pending.pop() {
        if found.insert(name) {
            let dependents = workspace.iter().filter(|package| links(package, name));
            pending.extend(dependents.map(|package| package.name.as_str()));
        }
    }

    found
        .iter()
        .map(|name| format!("--config=profile.dev.package.{name}.incremental=true"))
        .collect()
}

/// Whether the package's library depends on this one. Dependencies of its tests do not count.
fn links(package: &Package, name: &str) -> bool {
    package
        .dependencies
        .iter()
        .any(|dependency| dependency.name == name && dependency.kind.is_none())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::Metadata;

    #[test]
    fn only_the_tested_crate_and_the_crates_above_it_are_incremental() {
        let workspace = Metadata::load().unwrap().packages;

        for (tested, other, expected) in [
            ("rutter-dns", "rutter-dns", true),
            ("rutter-dns", "harness", true),
            ("rutter-dns", "rutter", true),
            ("rutter-dns", "rutter-catalog", false),
            ("testkit", "rutter-catalog", false),
        ] {
            let argument = format!("--config=profile.dev.package.{other}.incremental=true");
            let is_incremental = arguments(tested, &workspace).contains(&argument);
            assert_eq!(is_incremental, expected, "{other} in the tests of {tested}");
        }
    }
}
