//! What people type first. It works if it has one meaning, and gets a hint otherwise.

use crate::line::{Flag, Line};
use clap::Command;
use std::ffi::OsString;

/// Subcommands that mean the same. Each stands for the one that its parent has.
const SYNONYMS: &[&[&str]] = &[&["list", "ls"], &["remove", "delete", "rm"]];

/// What is typed, and the command that it stands for. `list` also matches `ls`.
const SHORTCUTS: &[(&str, &str)] = &[
    ("backup", "snapshot save"),
    ("credentials list", "credentials"),
    ("drain list", "drain -list"),
    ("flapping list", "flapping"),
    ("keyring list", "keyring -list"),
    ("kv list", "kv get -recurse -keys"),
    ("kv set", "kv put"),
    ("list", "services list"),
    ("logs", "monitor"),
    ("maint list", "maint"),
    ("members list", "members"),
    ("operator silence list", "operator silence"),
    ("route certificate list", "route certificate"),
    ("sinks list", "sinks"),
    ("sources list", "sources"),
];

/// Words that are no command, and what their user probably wants.
const UNKNOWN_WORDS: &[(&str, &[&str])] = &[
    ("start", &["dev", "init", "join"]),
    ("up", &["dev", "init", "join"]),
    ("stop", &["leave", "drain"]),
    ("ps", &["services list", "members"]),
    ("health", &["status"]),
    ("undrain", &["drain -undo"]),
];

/// The commands that take no `-undo`, and what comes closest.
const OPPOSITES: &[(&str, &str)] = &[
    ("init", "reset"),
    ("invite", "invite revoke ID"),
    ("join", "reset"),
    ("kv put", "kv delete KEY"),
    ("route set", "route remove ROUTE"),
    ("services register", "services deregister -id=ID"),
];

/// The most commands that a hint names.
const MAX_SUGGESTIONS: usize = 4;

/// Lets the subcommands be called by their synonyms.
pub(super) fn with_synonyms(command: Command) -> Command {
    let taken = Vec::from_iter(command.get_subcommands().map(|below| below.get_name().to_owned()));

    command.mut_subcommands(|below| {
        let Some(words) = SYNONYMS.iter().find(|words| words.contains(&below.get_name())) else {
            return below;
        };

        let free = words.iter().copied().filter(|word| !taken.iter().any(|name| name == word));
        below.aliases(free)
    })
}

/// Replaces a shortcut at the beginning of the arguments, of which the first is the program.
pub fn expand_shortcut(mut arguments: Vec<OsString>) -> Vec<OsString> {
    if drains_by_tag(&arguments) {
        return arguments;
    }

    for (shortcut, command) in SHORTCUTS {
        let words = Vec::from_iter(shortcut.split(' '));
        let Some(typed) = arguments.get(1..=words.len()) else { continue };

        let mut pairs = words.iter().zip(typed);
        if pairs.all(|(word, typed)| typed == word || (*word == "list" && typed == "ls")) {
            arguments.splice(1..=words.len(), command.split(' ').map(OsString::from));
            break;
        }
    }
    arguments
}

/// Whether `list` would be the name of a service, as in `drain list -tag=blue`.
fn drains_by_tag(arguments: &[OsString]) -> bool {
    let is_tag =
        |word: &str| word.starts_with('-') && word.trim_start_matches('-').starts_with("tag");

    arguments.get(1).is_some_and(|command| command == "drain")
        && arguments.iter().filter_map(|word| word.to_str()).any(is_tag)
}

/// What to try in place of a line that clap refuses.
pub fn hint(line: &Line<'_>) -> Option<String> {
    let name = line.root.get_name();
    let mut commands = Vec::new();

    if line.path.is_empty() {
        let first = line.words.first().filter(|word| Flag::parse(word).is_none())?.to_str()?;
        match UNKNOWN_WORDS.iter().find(|(word, _)| *word == first) {
            Some((_, meant)) => commands.extend(meant.iter().map(ToString::to_string)),
            None => find_below(line.root, "", first, &mut commands),
        }
        commands.truncate(MAX_SUGGESTIONS);
    } else if line.is_on("undo") {
        let opposite = OPPOSITES.iter().find(|(command, _)| line.is(command));
        commands.extend(opposite.map(|(_, opposite)| (*opposite).to_owned()));
    }

    if commands.is_empty() {
        return None;
    }
    let commands = Vec::from_iter(commands.iter().map(|command| format!("`{name} {command}`")));
    Some(format!("Did you mean {}?", commands.join(" or ")))
}

/// Collects the paths of all subcommands with this name.
fn find_below(command: &Command, parent: &str, name: &str, found: &mut Vec<String>) {
    for below in command.get_subcommands() {
        let path = format!("{parent}{}", below.get_name());

        find_below(below, &format!("{path} "), name, found);
        if below.get_name() == name {
            found.push(path);
        }
    }
}
