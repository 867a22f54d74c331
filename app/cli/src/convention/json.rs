//! `-json`, which is short for `-format=json`.

use super::{change_flag, hidden_switch};
use crate::flags::go_bool;
use crate::line::find_flag;
use clap::{Arg, Command};

/// The commands that print nothing but JSON. They accept both flags, so that nobody has to remember which they are.
const ALWAYS_JSON: &[&str] = &["config read", "connect ca get-config", "kv export", "watch"];

/// Go's spellings of true. Clap compares a value as it was typed.
const TRUE: [&str; 6] = ["1", "t", "T", "true", "True", "TRUE"];

pub(super) fn extend(path: &str, mut command: Command) -> Command {
    if ALWAYS_JSON.contains(&path) {
        let format = Arg::new("format").long("format").value_name("FORMAT").help("Output format");
        command = command.arg(format.value_parser(["json"]).help_heading(None));
    }
    if !find_flag(&command, "format").is_some_and(offers_json) {
        return command;
    }

    let command = change_flag(command, "format", |format| {
        let help = format.get_help().map(ToString::to_string).unwrap_or_default();
        format
            .help(format!("{help}; -json is short for -format=json"))
            .default_value_ifs(TRUE.map(|value| ("json", value, "json")))
    });
    command.arg(hidden_switch("json").value_parser(go_bool).overrides_with("format"))
}

fn offers_json(format: &Arg) -> bool {
    let mut values = format.get_value_parser().possible_values().into_iter().flatten();

    values.any(|value| value.get_name() == "json")
}
