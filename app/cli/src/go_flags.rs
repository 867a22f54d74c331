//! Gives the definitions of all commands the rules of Go's `flag` package.
//!
//! The value of a flag is the next argument, even if that begins with a dash. A boolean accepts a value only after `=`.
//! The last of a repeated flag wins. Only the single dash is beyond clap, see [`crate::line`].

use clap::{Arg, ArgAction, Command};
use client::flags::go_bool;
use std::any::TypeId;

/// Changes the definitions to Go's rules. In the examples, `name` replaces the program's name.
pub fn with_go_rules(command: Command, name: &str) -> Command {
    let command = command.args_override_self(true).mut_args(|arg| match arg.get_action() {
        // Clap would list it under the heading of the preceding flags.
        _ if arg.is_positional() => arg.help_heading(None),
        ArgAction::SetTrue => boolean(arg),
        _ if arg.get_value_parser().type_id() == TypeId::of::<bool>()
            && arg.is_require_equals_set() =>
        {
            arg.value_name("BOOL")
        }
        action if action.takes_values() && !arg.is_require_equals_set() => {
            arg.allow_hyphen_values(true)
        }
        _ => arg,
    });
    let help = command.get_after_help().map(ToString::to_string);
    let command = match help {
        Some(help) => command.after_help(help.replace("rutter", name)),
        None => command,
    };
    command.mut_subcommands(|below| with_go_rules(below, name))
}

fn boolean(arg: Arg) -> Arg {
    arg.action(ArgAction::Set)
        .num_args(0..=1)
        .require_equals(true)
        .default_value("false")
        .default_missing_value("true")
        .hide_default_value(true)
        .value_parser(go_bool)
        .value_name("BOOL")
}
