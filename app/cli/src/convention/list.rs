//! The word `list`, or `ls`. A command whose argument is a name tells the two apart itself.

use super::change_flag;
use clap::builder::ArgPredicate;
use clap::{Arg, Command};

const WORDS: [&str; 2] = ["list", "ls"];

/// The commands that take no argument, and that list by default or with their flag `-list`.
const LISTING: &[&str] =
    &["flapping", "keyring", "maint", "members", "route certificate", "sinks", "sources"];

/// Whether an argument asks for a list.
pub fn is_list(word: &str) -> bool {
    WORDS.contains(&word)
}

pub(super) fn extend(path: &str, command: Command) -> Command {
    if command.get_name() == "list" {
        return command.alias("ls");
    }
    if !LISTING.contains(&path) {
        return command;
    }

    let word = Arg::new("word").value_name("list").value_parser(WORDS).hide(true);
    change_flag(command.arg(word), "list", |flag| {
        flag.default_value_if("word", ArgPredicate::IsPresent, "true")
    })
}
