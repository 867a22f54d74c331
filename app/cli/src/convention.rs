//! The spellings that all commands share: `-wait[=DURATION]`, `-undo`, `list` and `-json` (decision 0105).
//!
//! [`extend`] declares those that a command need not read. A command declares its own `-undo` and `-wait`.

mod guesses;
mod json;
mod list;
mod retired;
#[cfg(test)]
mod tests;
mod wait;

pub use guesses::hint;
pub use list::is_list;
pub use wait::WaitLimit;

use clap::{Arg, Command};

/// Adds the shared spellings to all commands.
pub fn extend(root: Command) -> Command {
    root.mut_subcommands(|command| extend_below("", command))
}

fn extend_below(parent: &str, command: Command) -> Command {
    let path = format!("{parent} {}", command.get_name());
    let path = path.trim_start();

    let command = json::extend(path, command);
    let command = list::extend(path, command);
    let command = retired::extend(path, command);

    command.mut_subcommands(|below| extend_below(path, below))
}

/// A flag that no help shows, and that is true unless a value follows its `=`.
fn hidden_switch(name: &'static str) -> Arg {
    let switch = Arg::new(name).long(name).value_name("BOOL").hide(true);

    switch.num_args(0..=1).require_equals(true).default_missing_value("true")
}

/// Changes the definition of a flag. Clap's `mut_arg` would move it to the end of the help.
fn change_flag(command: Command, name: &str, change: impl Fn(Arg) -> Arg) -> Command {
    command.mut_args(|flag| if flag.get_long() == Some(name) { change(flag) } else { flag })
}
