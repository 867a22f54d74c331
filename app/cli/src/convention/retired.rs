//! Accepts the flags in the table of retired switches, which no command reads and no help shows.

use super::hidden_switch;
use clap::Command;

pub(super) fn extend(path: &str, command: Command) -> Command {
    let flags = config::retired::flags_of(path)
        .map(|switch| hidden_switch(switch.name).value_parser(|value: &str| switch.check(value)));

    command.args(flags)
}
