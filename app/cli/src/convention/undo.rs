//! `-undo`, which takes back what a command has done.

use super::{change_flag, switch};
use crate::line::Line;
use clap::Command;

/// How a command without a flag `-undo` of its own is undone.
#[derive(Clone, Copy)]
enum Undo {
    /// By this flag.
    Flag(&'static str),
    /// By this subcommand of the same parent, which takes the same arguments.
    Sibling(&'static str),
    /// By this last argument.
    Argument(&'static str),
}

/// `route set` is not here: after a switch, its user would expect the former tag, and would lose the route.
const UNDONE_BY: &[(&str, Undo)] = &[
    ("dns install", Undo::Sibling("uninstall")),
    ("maint", Undo::Flag("disable")),
    ("nodes grant", Undo::Sibling("revoke")),
    ("route acme", Undo::Flag("remove")),
    ("route allow", Undo::Sibling("disallow")),
    ("route certificate", Undo::Flag("remove")),
    ("route domains", Undo::Flag("reset")),
    ("services min-healthy", Undo::Argument("0")),
    ("services port", Undo::Flag("release")),
    ("weight", Undo::Flag("reset")),
];

fn of(path: &str) -> Option<Undo> {
    UNDONE_BY.iter().find(|(command, _)| *command == path).map(|(_, undo)| *undo)
}

pub(super) fn extend(path: &str, command: Command) -> Command {
    let help = match of(path) {
        None => return command,
        Some(Undo::Flag(name)) => {
            return change_flag(command, name, |flag| flag.visible_alias("undo"));
        }
        Some(Undo::Sibling(name)) => format!("Undo this command, as `{name}` does"),
        Some(Undo::Argument(value)) => format!("Undo this command, as the value {value} does"),
    };

    command.arg(switch("undo").help(help))
}

pub(super) fn rewrite(line: &mut Line<'_>) {
    if !line.is_on("undo") {
        return;
    }

    match of(&line.path.join(" ")) {
        Some(Undo::Sibling(name)) => {
            line.remove("undo");
            line.path.pop();
            line.path.push(name);
        }
        Some(Undo::Argument(value)) => {
            line.remove("undo");
            line.rest.push(value.into());
        }
        Some(Undo::Flag(_)) | None => {}
    }
}
