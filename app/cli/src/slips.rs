//! Warnings about command lines that are valid, but probably not what was meant.
//!
//! Scripts may rely on such lines, so the command still runs, and nothing is asked.

use crate::line::{Flag, Line};
use crate::status;
use std::ffi::OsString;

/// The flags of a command that narrow its selection, and are ignored if they are empty.
struct Selectors {
    command: &'static str,
    flags: &'static str,
    /// Completes "-FLAG is empty, so".
    consequence: &'static str,
}

const UNRESTRICTED: &str = "it does not restrict the selection";

const SELECTORS: &[Selectors] = &[
    Selectors { command: "maint", flags: "service", consequence: "this applies to the whole node" },
    Selectors { command: "weight", flags: "id node tag", consequence: UNRESTRICTED },
    Selectors { command: "event", flags: "node service tag", consequence: UNRESTRICTED },
    Selectors {
        command: "operator silence",
        flags: "node service component",
        consequence: UNRESTRICTED,
    },
    Selectors { command: "import consul", flags: "prefix", consequence: UNRESTRICTED },
    Selectors { command: "catalog nodes", flags: "service filter", consequence: UNRESTRICTED },
    Selectors { command: "catalog services", flags: "node", consequence: UNRESTRICTED },
    Selectors { command: "config list", flags: "filter", consequence: UNRESTRICTED },
    Selectors { command: "diff", flags: "service node", consequence: UNRESTRICTED },
    Selectors { command: "history", flags: "service node", consequence: UNRESTRICTED },
    Selectors { command: "members", flags: "status filter", consequence: UNRESTRICTED },
    Selectors { command: "route list", flags: "service", consequence: UNRESTRICTED },
    Selectors { command: "watch", flags: "tag filter", consequence: UNRESTRICTED },
    Selectors { command: "why", flags: "tag", consequence: UNRESTRICTED },
];

/// A command that takes `list` for a name.
struct TakesListAsName {
    command: &'static str,
    /// What its user can do instead.
    advice: &'static str,
}

const TAKE_LIST_AS_NAME: &[TakesListAsName] = &[
    TakesListAsName { command: "route domains", advice: "leave it out to list all domains" },
    TakesListAsName {
        command: "services min-healthy",
        advice: "`status` lists the services that are below their minimum",
    },
];

/// The warnings about a line. `typed` is the line before its translation.
pub fn warnings(line: &Line<'_>, typed: &[OsString]) -> Vec<String> {
    let mut warnings = empty_selectors(line);
    warnings.extend(list_taken_as_name(line));
    warnings.extend(duration_after_wait(line, typed));

    // Whoever types `--` knows that data follows.
    if !typed.iter().any(|word| word == "--") {
        warnings.extend(flag_taken_as_data(line));
    }

    // `kv delete` warns by itself, also if the prefix is missing.
    let lists_keys = line.flag("recurse").is_some() || line.flag("keys").is_some();
    let reads_prefix = line.is("kv export") || (line.is("kv get") && lists_keys);
    if reads_prefix && line.words.iter().any(|word| word.is_empty()) {
        warnings.push("the prefix is empty, so this selects all keys".to_owned());
    }
    warnings
}

fn list_taken_as_name(line: &Line<'_>) -> Option<String> {
    let TakesListAsName { advice, .. } = TAKE_LIST_AS_NAME.iter().find(|it| line.is(it.command))?;
    let arguments = Vec::from_iter(line.words.iter().filter(|word| Flag::parse(word).is_none()));

    match arguments[..] {
        [word] if word == "list" || word == "ls" => {
            Some(format!("{} is taken as a name; {advice}", word.display()))
        }
        _ => None,
    }
}

/// The warning about `-wait 30s`. The flag's value is optional, so the next word is an argument.
pub fn duration_after_wait(line: &Line<'_>, typed: &[OsString]) -> Option<String> {
    line.definition("wait")?;

    let flags = typed.split(|word| word == "--").next()?;
    let position = flags.iter().position(|word| word == "-wait" || word == "--wait")?;
    let next = flags.get(position + 1)?.to_str()?;

    // A bare number, such as a port or a weight, may well follow the flag.
    let is_duration = next.ends_with(char::is_alphabetic) && status::duration(next).is_ok();
    if !is_duration {
        return None;
    }

    Some(format!("{next} is taken as an argument; to limit the wait, write -wait={next}"))
}

/// An empty value is usually a variable that was not set.
fn empty_selectors(line: &Line<'_>) -> Vec<String> {
    let Some(selectors) = SELECTORS.iter().find(|it| line.is(it.command)) else {
        return Vec::new();
    };

    let mut warnings = Vec::new();
    for name in selectors.flags.split(' ') {
        if line.flag(name).is_some_and(|flag| flag.value == Some("")) {
            warnings.push(format!("-{name} is empty, so {}", selectors.consequence));
        }
    }
    warnings
}

/// The warning about one of the command's own flags that comes after the argument that has ended the flags.
fn flag_taken_as_data(line: &Line<'_>) -> Option<String> {
    let names = line.command.get_positionals().filter_map(clap::Arg::get_value_names);
    if names.flatten().any(|name| name == "PROGRAM" || name == "COMMAND") {
        // A program has flags of its own.
        return None;
    }

    let word = line.rest.iter().filter_map(|word| word.to_str()).find(|word| {
        let Some(flag) = word.strip_prefix('-') else { return false };
        let name = flag.trim_start_matches('-').split('=').next().unwrap_or_default();

        matches!(name, "h" | "help") || line.definition(name).is_some()
    })?;

    Some(format!(
        "{word} is taken as a value, because it follows an argument; put flags first, or -- before the arguments"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{go_flags, tree};

    #[test]
    fn only_probable_slips_get_a_warning() {
        let tree = tree("rutter");

        for (typed, expected) in [
            ("maint -enable -service=", Some("whole node")),
            ("maint -enable -service=web", None),
            ("maint -enable", None),
            ("weight web 3 -tag=", Some("-tag is empty")),
            ("services register -name=web -id=", None),
            ("route domains list", Some("leave it out")),
            ("services min-healthy ls", Some("ls is taken as a name")),
            ("services min-healthy list 3", None),
            ("lock -wait 2s job ls", Some("write -wait=2s")),
            ("drain web@n1 -wait 1m30s", Some("write -wait=1m30s")),
            ("drain -wait web@n1", None),
            ("kv put mode --help", Some("--help is taken as a value")),
            ("kv put mode -flags=3", Some("-flags=3 is taken as a value")),
            ("kv put -- mode --help", None),
            ("kv put offset -1", None),
            ("kv export ", Some("all keys")),
            ("kv export", None),
            ("kv put mode -", None),
            ("lock job ls -h", None),
            ("run -name=web server -port=80", None),
        ] {
            let words = Vec::from_iter(format!("rutter {typed}").split(' ').map(OsString::from));
            let line = Line::parse(&tree, &go_flags::translate(&tree, words.clone()));
            let found = warnings(&line, &words).concat();

            assert_eq!(found.is_empty(), expected.is_none(), "{typed}: {found}");
            assert!(found.contains(expected.unwrap_or_default()), "{typed}: {found}");
        }
    }
}
