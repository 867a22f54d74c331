//! Follows `mod` lines as the compiler does, to find Rust files that no crate includes.

use std::collections::BTreeMap;

use syn::Item;

use super::Diagnostic;
use super::checkout::Checkout;
use super::lengths::has_cfg_test;

/// Every file that the compiler reaches, and whether only for tests.
pub(super) fn reached(checkout: &Checkout) -> BTreeMap<String, bool> {
    let syntax: BTreeMap<&str, &syn::File> =
        checkout.rust.iter().map(|file| (file.path.as_str(), &file.syntax)).collect();
    let mut reached = BTreeMap::new();
    let roots = checkout.crates.iter().flat_map(|krate| &krate.roots);
    let mut queue: Vec<(String, String, bool)> = roots
        .map(|(path, is_test)| (path.clone(), directory_of(path).to_owned(), *is_test))
        .collect();
    while let Some((path, directory, is_test)) = queue.pop() {
        let Some(file) = syntax.get(path.as_str()) else { continue };
        // A file that is reached twice is production code if one of the two is.
        match reached.get(&path) {
            Some(false) => continue,
            Some(true) if is_test => continue,
            _ => reached.insert(path.clone(), is_test),
        };
        let mut desired = Vec::new();
        declared(&file.items, &directory, directory_of(&path), is_test, &mut desired);
        for (candidates, is_test) in desired {
            let found = candidates.into_iter().find(|(path, _)| syntax.contains_key(path.as_str()));
            if let Some((path, directory)) = found {
                queue.push((path, directory, is_test));
            }
        }
    }
    reached
}

/// For each `mod` line: the files that it may mean, each with the directory of its own modules, and whether it is for
/// tests.
type Desired = Vec<(Vec<(String, String)>, bool)>;

fn declared(items: &[Item], children: &str, beside: &str, is_test: bool, desired: &mut Desired) {
    for item in items {
        let Item::Mod(module) = item else { continue };
        let is_test = is_test || has_cfg_test(&module.attrs);
        let name = module.ident.to_string();
        let own = format!("{children}/{name}");
        match (&module.content, path_attribute(&module.attrs)) {
            (Some((_, items)), _) => declared(items, &own, beside, is_test, desired),
            (None, Some(path)) => {
                let path = normal(&format!("{beside}/{path}"));
                let directory = directory_of(&path).to_owned();
                desired.push((vec![(path, directory)], is_test));
            }
            (None, None) => {
                let flat = (format!("{own}.rs"), own.clone());
                let nested = (format!("{own}/mod.rs"), own);
                desired.push((vec![flat, nested], is_test));
            }
        }
    }
}

fn path_attribute(attributes: &[syn::Attribute]) -> Option<String> {
    attributes.iter().find_map(|attribute| {
        let syn::Meta::NameValue(pair) = &attribute.meta else { return None };
        let syn::Expr::Lit(literal) = &pair.value else { return None };
        let syn::Lit::Str(text) = &literal.lit else { return None };
        pair.path.is_ident("path").then(|| text.value())
    })
}

/// Reports Rust files that belong to no crate.
pub(super) fn no_dead_files(checkout: &Checkout) -> Vec<Diagnostic> {
    let reached = reached(checkout);
    let dead = checkout.rust.iter().filter(|file| !reached.contains_key(&file.path));
    dead.filter(|file| !included_as_text(checkout, &file.path))
        .map(|file| diagnostic_at(&file.path, "dead-file", "no crate includes this file"))
        .collect()
}

/// Whether a file includes this one by `include!`.
fn included_as_text(checkout: &Checkout, path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or(path);
    let call = format!("include!(\"{name}\")");
    checkout.rust.iter().any(|file| file.text.contains(&call))
}

/// Each file must begin with a description.
pub(super) fn files_begin_with_a_description(checkout: &Checkout) -> Vec<Diagnostic> {
    let silent = checkout.rust.iter().filter(|file| !file.text.starts_with("//! "));
    silent
        .map(|file| {
            diagnostic_at(&file.path, "header", "a file must begin with `//! ` and a description")
        })
        .collect()
}

fn directory_of(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(directory, _)| directory)
}

/// A path without `.` and `..`.
pub fn normal(path: &str) -> String {
    let mut kept: Vec<&str> = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(kept.pop()),
            part => kept.push(part),
        }
    }
    kept.join("/")
}

fn diagnostic_at(path: &str, rule: &'static str, message: &str) -> Diagnostic {
    Diagnostic { path: path.into(), line: 1, rule, message: message.into() }
}

#[cfg(test)]
mod tests {
    use super::super::checkout::{checkout_of, messages};
    use super::*;

    const LIB: &str = "crates/m/src/lib.rs";

    #[track_caller]
    fn check(files: &[(&str, &str)], expected: &[&str]) {
        let checkout = checkout_of("m", files);
        let mut diagnostics = no_dead_files(&checkout);
        diagnostics.extend(files_begin_with_a_description(&checkout));
        assert_eq!(messages(&diagnostics), expected);
    }

    #[test]
    fn a_file_without_a_mod_line_is_dead() {
        let dead = "crates/m/src/old.rs";
        let message = "crates/m/src/old.rs:1: no crate includes this file [dead-file]";
        check(&[(LIB, "//! Doc.\n"), (dead, "//! Doc.\n")], &[message]);
        check(&[(LIB, "//! Doc.\nmod old;\n"), (dead, "//! Doc.\n")], &[]);
    }

    #[test]
    fn mod_lines_are_followed_as_the_compiler_does() {
        check(
            &[
                (LIB, "//! Doc.\nmod a;\nmod b { mod c; }\n#[path = \"x/y.rs\"]\nmod z;\n"),
                ("crates/m/src/a/mod.rs", "//! Doc.\nmod deep;\n"),
                ("crates/m/src/a/deep.rs", "//! Doc.\nmod deeper;\n"),
                ("crates/m/src/a/deep/deeper.rs", "//! Doc.\n"),
                ("crates/m/src/b/c.rs", "//! Doc.\n"),
                ("crates/m/src/x/y.rs", "//! Doc.\n"),
            ],
            &[],
        );
    }

    #[test]
    fn a_module_for_tests_is_a_test() {
        let kit = "crates/m/src/kit.rs";
        let checkout =
            checkout_of("m", &[(LIB, "//! Doc.\n#[cfg(test)]\nmod kit;\n"), (kit, "//! Doc.\n")]);
        assert!(reached(&checkout)[kit]);
        assert!(!reached(&checkout)[LIB]);
    }

    #[test]
    fn a_file_must_begin_with_a_description() {
        let message =
            "crates/m/src/lib.rs:1: a file must begin with `//! ` and a description [header]";
        check(&[(LIB, "// A note.\n")], &[message]);
    }
}
