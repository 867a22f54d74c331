//! Keeps the direction of the imports that `lib.rs` describes. The compiler would accept any cycle within a crate.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

/// The modules above the core, the lowest first. Each may import the core and those before it.
const ABOVE_CORE: [&str; 7] =
    ["authority", "invitations", "backups", "client", "federation", "agents", "node"];

/// Files and directories with these names are not shipped, and may import anything.
const TEST_CODE: [&str; 3] = ["tests", "sim", "fake"];

/// The names that each top-level module takes from the root of the crate.
type Imports = BTreeMap<String, BTreeSet<String>>;

fn imports() -> Imports {
    let mut imports = Imports::new();
    add_directory(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), &[], &mut imports);

    assert!(ABOVE_CORE.iter().all(|module| imports.contains_key(*module)), "{imports:?}");
    imports
}

fn add_directory(directory: &Path, parent: &[&str], imports: &mut Imports) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_stem().unwrap().to_str().unwrap();
        if name == "lib" || TEST_CODE.contains(&name) {
            continue;
        }

        let module = if name == "mod" { parent.to_vec() } else { [parent, &[name]].concat() };
        if path.is_dir() {
            add_directory(&path, &module, imports);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let mut names = names_from_root(&fs::read_to_string(&path).unwrap(), module.len());
            names.remove(module[0]);
            imports.entry(module[0].to_owned()).or_default().extend(names);
        }
    }
}

/// What follows `crate::` in the shipped code of a module that is nested so deep. The name is empty for `crate::{`.
fn names_from_root(text: &str, depth: usize) -> BTreeSet<String> {
    let shipped = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let lines = shipped.lines().filter(|line| !line.trim_start().starts_with("//"));
    let code = Vec::from_iter(lines).join("\n").replace(&"super::".repeat(depth), "crate::");

    let paths = code.split("crate::").skip(1);
    paths
        .map(|path| path.chars().take_while(|it| it.is_alphanumeric() || *it == '_').collect())
        .collect()
}

#[test]
fn no_module_imports_a_room_above_it() {
    let imports = imports();
    // The core has `None`, which is less than any position.
    let floor = |module: &str| ABOVE_CORE.iter().position(|it| *it == module);

    for (module, names) in &imports {
        for name in names {
            assert!(
                imports.contains_key(name),
                "`{module}` uses `crate::{name}`; import it from its own module"
            );
            assert!(
                floor(name) <= floor(module),
                "`{module}` imports `{name}`, which is above it; connect them in `node`"
            );
        }
    }
}

#[test]
fn the_modules_form_no_cycle() {
    let mut remaining = imports();

    loop {
        // A module that imports none of the remaining ones is on no cycle.
        let modules = BTreeSet::from_iter(remaining.keys().cloned());
        remaining.retain(|_, names| !names.is_disjoint(&modules));
        if remaining.len() == modules.len() {
            break;
        }
    }

    assert!(
        remaining.is_empty(),
        "these modules are on a cycle, or import one: {:?}",
        remaining.keys()
    );
}
