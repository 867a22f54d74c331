//! Accepts the flags in the table of retired switches, which no command reads and no help shows.

use super::with_optional_value;
use clap::Command;

pub(super) fn extend(path: &str, command: Command) -> Command {
    let flags = config::retired::flags_of(path).map(|switch| {
        with_optional_value(switch.name)
            .hide(true)
            .default_missing_value("true")
            .value_parser(|value: &str| switch.check(value))
    });

    command.args(flags)
}
