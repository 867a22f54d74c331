//! The spellings that all commands share: `-wait[=DURATION]`, `-undo`, `list` and `-json` (decision 0105).
//!
//! Commands keep their own flags, which scripts use. [`extend`] adds the shared spellings to their definitions, and
//! [`rewrite`] turns them into those flags before clap parses the line.

mod guesses;
mod json;
mod retired;
#[cfg(test)]
mod tests;
mod undo;
mod wait;

pub use guesses::{expand_shortcut, hint};

use crate::flags::go_bool;
use crate::line::Line;
use clap::{Arg, Command};

/// Adds the shared spellings to all commands, which must have Go's rules already.
pub fn extend(root: Command) -> Command {
    root.mut_subcommands(|command| extend_below("", command))
}

fn extend_below(parent: &str, command: Command) -> Command {
    let path = format!("{parent} {}", command.get_name());
    let path = path.trim_start();

    let command = json::extend(path, command);
    let command = undo::extend(path, command);
    let command = wait::extend(path, command);
    let command = retired::extend(path, command);
    let command = guesses::with_synonyms(command);

    command.mut_subcommands(|below| extend_below(path, below))
}

/// Replaces the shared spellings by the command's own.
pub fn rewrite(line: &mut Line<'_>) {
    json::rewrite(line);
    wait::rewrite(line);
    undo::rewrite(line);
}

/// A boolean flag with Go's rules.
fn switch(name: &'static str) -> Arg {
    with_optional_value(name).value_name("BOOL").default_missing_value("true").value_parser(go_bool)
}

fn with_optional_value(name: &'static str) -> Arg {
    // Clap would list it under the heading of the preceding flags.
    Arg::new(name).long(name).num_args(0..=1).require_equals(true).help_heading(None)
}

/// Changes the definition of a flag. Clap's `mut_arg` would move it to the end of the help.
fn change_flag(command: Command, name: &str, change: impl Fn(Arg) -> Arg) -> Command {
    command.mut_args(|flag| if flag.get_long() == Some(name) { change(flag) } else { flag })
}
