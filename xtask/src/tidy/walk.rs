//! Checks the walks through the code in `docs/walks.md`: each name to search for must exist.
//!
//! A row is `| step | file | search for |` under this heading. A file is named `crate/path`, without `src` and `.rs`;
//! the names to search for must be defined in it.

use super::Diagnostic;
use super::checkout::Checkout;

const MAP: &str = "docs/walks.md";

/// The keywords before a name in its definition.
const DEFINITIONS: &[&str] =
    &["fn ", "struct ", "enum ", "trait ", "static ", "const ", "type ", "mod "];

/// Each name of a walk must be defined in the file next to it.
pub(super) fn walks_name_definitions(checkout: &Checkout) -> Vec<Diagnostic> {
    let map = checkout.texts.get(MAP).map_or("", String::as_str);
    let mut diagnostics = Vec::new();
    let mut inside = false;
    for (index, line) in map.lines().enumerate() {
        if line.starts_with("| step | file | search for |") {
            inside = true;
        } else if !line.starts_with('|') {
            inside = false;
        } else if inside && !line.starts_with("|--") {
            let message = broken_row(checkout, line);
            diagnostics.extend(message.map(|message| Diagnostic {
                path: MAP.into(),
                line: index + 1,
                rule: "walk",
                message,
            }));
        }
    }
    diagnostics
}

/// The error in a row, if there is one.
fn broken_row(checkout: &Checkout, line: &str) -> Option<String> {
    let cells: Vec<&str> = line.trim_matches('|').split('|').map(str::trim).collect();
    let [_step, file, search] = cells[..] else { return Some("a row has three cells".into()) };
    let Some((krate, path)) = file.trim_matches('`').split_once('/') else {
        return Some("a file is `crate/path`".into());
    };
    let crates = checkout.crates.iter().filter(|it| it.name == krate);
    let mut candidates = crates
        .flat_map(|it| [".rs", "/mod.rs"].map(|end| format!("{}/src/{path}{end}", it.directory)));
    let Some(text) = candidates.find_map(|path| checkout.texts.get(&path)) else {
        return Some(format!("there is no file {file}"));
    };
    let names = search.split('`').skip(1).step_by(2);
    let mut missing = names.filter(|name| !defines(text, name));
    missing.next().map(|name| format!("{file} defines no `{name}`"))
}

fn defines(text: &str, name: &str) -> bool {
    DEFINITIONS.iter().any(|kind| {
        let definition = format!("{kind}{name}");
        text.match_indices(&definition).any(|(at, found)| {
            let next = text[at + found.len()..].chars().next();
            next.is_none_or(|letter| !letter.is_alphanumeric() && letter != '_')
        })
    })
}

#[cfg(test)]
mod tests {
    use super::super::checkout::{checkout_of, messages};
    use super::*;

    #[track_caller]
    fn check(row: &str, expected: &[&str]) {
        let map = format!("# Map\n\n| step | file | search for |\n|---|---|---|\n{row}\n\nEnd.\n");
        let code = "//! Doc.\npub fn find(path: &str) {}\nstatic ROUTES: u8 = 0;\n";
        let checkout = checkout_of("m", &[(MAP, &map), ("crates/m/src/a/mod.rs", code)]);
        assert_eq!(messages(&walks_name_definitions(&checkout)), expected);
    }

    #[test]
    fn a_name_must_be_defined_in_its_file() {
        check("| It is found. | `m/a` | `find`, `ROUTES` |", &[]);
        let message = "docs/walks.md:5: `m/a` defines no `fin` [walk]";
        check("| It is found. | `m/a` | `fin` |", &[message]);
        check(
            "| It is found. | `m/b` | `find` |",
            &["docs/walks.md:5: there is no file `m/b` [walk]"],
        );
        check("| It is found. | `m/a` |", &["docs/walks.md:5: a row has three cells [walk]"]);
    }
}
