//! `-json`, which is short for `-format=json`.

use super::{change_flag, switch};
use crate::line::Line;
use crate::line::find_flag;
use clap::{Arg, Command};

/// The commands that print nothing but JSON. They accept both flags, so that nobody has to remember which they are.
const ALWAYS_JSON: &[&str] = &["config read", "connect ca get-config", "kv export", "watch"];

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
        format.help(format!("{help}; -json is short for -format=json"))
    });
    command.arg(switch("json").hide(true))
}

fn offers_json(format: &Arg) -> bool {
    let mut values = format.get_value_parser().possible_values().into_iter().flatten();

    values.any(|value| value.get_name() == "json")
}

pub(super) fn rewrite(line: &mut Line<'_>) {
    if line.definition("json").is_some() && line.is_on("json") {
        line.remove("json");
        line.set("format", Some("json"));
    }
}
