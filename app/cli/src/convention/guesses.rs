//! Hints for what people type first, but is no command.

use crate::line::Line;
use clap::Command;

/// Words that are no command, and what their user probably wants.
const UNKNOWN_WORDS: &[(&str, &[&str])] = &[
    ("start", &["dev", "init", "join"]),
    ("up", &["dev", "init", "join"]),
    ("stop", &["leave", "drain"]),
    ("ps", &["services list", "members"]),
    ("ls", &["services list", "members"]),
    ("list", &["services list", "members"]),
    ("logs", &["monitor"]),
    ("backup", &["snapshot save"]),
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

/// What to try in place of a line that clap refuses.
pub fn hint(line: &Line<'_>) -> Option<String> {
    let name = line.root.get_name();
    let mut commands = Vec::new();

    if line.path.is_empty() {
        let first = line.arguments.first()?.to_str()?;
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
