//! Translates command lines in the syntax of Go's `flag` package into clap's.
//!
//! A long flag has one dash or two. Its value is the next argument, even if that begins with a dash. A
//! boolean accepts a value only after `=`. Where a command ends with arbitrary arguments (a value to
//! store, a program to run), the first positional argument ends the flags. Only `lock` reads on until its program.

use clap::{Arg, ArgAction, Command};
use client::flags::go_bool;
use std::ffi::OsString;

/// Rewrites arguments for clap: `-bind x` becomes `--bind=x`, and `--` is inserted where flags end.
pub fn translate(tree: &Command, arguments: Vec<OsString>) -> Vec<OsString> {
    let mut arguments = arguments.into_iter();
    let mut translated: Vec<OsString> = arguments.next().into_iter().collect();
    let mut command = tree;
    let mut has_positional = false;
    // The argument before a program. It is held back, because clap takes no flag after it.
    let mut held = None;
    while let Some(argument) = arguments.next() {
        // A word that is no text is neither a flag nor a subcommand.
        let text = argument.to_str().unwrap_or_default();
        if text == "--" {
            translated.push(argument);
            translated.extend(held.take());
            break;
        }
        if translated.len() == 1 && matches!(text, "-v" | "-version" | "--version") {
            translated.push("version".into());
            return translated;
        }
        if let Some(flag) = long_flag(command, text) {
            let takes_next = !flag.contains('=') && find(command, flag).is_some_and(takes_a_value);
            let mut rewritten = OsString::from(format!("--{flag}"));
            if takes_next && let Some(value) = arguments.next() {
                rewritten.push("=");
                rewritten.push(value);
            }
            translated.push(rewritten);
            continue;
        }
        if text.len() > 1 && text.starts_with('-') {
            translated.push(argument);
        } else if !has_positional && let Some(below) = command.find_subcommand(text) {
            command = below;
            translated.push(argument);
        } else if held.is_none() && has_argument_before_program(command) {
            held = Some(argument);
        } else if command.get_positionals().any(Arg::is_allow_hyphen_values_set) {
            translated.push("--".into());
            translated.extend(held.take());
            translated.push(argument);
            break;
        } else {
            has_positional = true;
            translated.push(argument);
        }
    }
    translated.extend(held);
    translated.extend(arguments);
    translated
}

/// Whether the command is like `lock PREFIX PROGRAM`. No program begins with a dash, so flags may come between the two.
fn has_argument_before_program(command: &Command) -> bool {
    let mut names = command.get_positionals().filter_map(Arg::get_value_names);

    names.any(|names| matches!(names, [_, second] if second == "PROGRAM"))
}

/// The long flag without its dashes. `-h` and `-1` are not long flags; `-n` is if the command defines it.
fn long_flag<'a>(command: &Command, argument: &'a str) -> Option<&'a str> {
    let flag = argument.strip_prefix("--").or_else(|| argument.strip_prefix('-'))?;
    let name = flag.split('=').next().unwrap_or_default();
    let begins = name.starts_with(|c: char| c.is_ascii_alphabetic());
    (begins && (name.len() > 1 || find(command, flag).is_some())).then_some(flag)
}

fn find<'c>(command: &'c Command, flag: &str) -> Option<&'c Arg> {
    let name = flag.split('=').next().unwrap_or_default();
    let aliases = |arg: &Arg| arg.get_all_aliases().unwrap_or_default().contains(&name);
    command.get_arguments().find(|arg| arg.get_long() == Some(name) || aliases(arg))
}

fn takes_a_value(flag: &Arg) -> bool {
    flag.get_action().takes_values() && !flag.is_require_equals_set()
}

/// Changes the definitions to Go's rules: booleans accept `=false`, and the last of a repeated flag
/// wins. In the examples, `name` replaces the program's name.
pub fn with_go_rules(command: Command, name: &str) -> Command {
    let command = command.args_override_self(true).mut_args(|arg| match arg.get_action() {
        // Clap would list it under the heading of the preceding flags.
        _ if arg.is_positional() => arg.help_heading(None),
        ArgAction::SetTrue => boolean(arg),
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

/// Help text with long flags written with one dash, as in Consul's.
pub fn one_dash(help: &str) -> String {
    let line = |line: &str| {
        if line.starts_with("Usage: ") {
            // Two dashes alone end the flags, and stay.
            return line.replace(" --", " -").replace(" - ", " -- ");
        }

        let flag = line.trim_start();
        match flag.starts_with("--") || flag.starts_with("-h, --") {
            true => line.replacen("--", "-", 1),
            false => line.to_owned(),
        }
    };
    help.lines().map(line).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::super::tree;
    use super::*;

    #[track_caller]
    fn check(typed: &str, expected: &str) {
        let arguments = typed.split(' ').map(OsString::from).collect();
        let joined = translate(&tree("rutter"), arguments).join(std::ffi::OsStr::new(" "));
        assert_eq!(joined.to_str(), Some(expected));
    }

    #[test]
    fn a_long_flag_has_one_dash_or_two() {
        check("rutter agent -dev -bind=127.0.0.1", "rutter agent --dev --bind=127.0.0.1");
        check("rutter agent --dev", "rutter agent --dev");
        check("rutter agent -h", "rutter agent -h");
        check("rutter agent -help", "rutter agent --help");
    }

    #[test]
    fn the_value_of_a_flag_may_begin_with_a_dash() {
        check("rutter agent -dns-port -1", "rutter agent --dns-port=-1");
        check("rutter kv get -token -x a", "rutter kv get --token=-x a");
        check("rutter kv get -recurse a", "rutter kv get --recurse a");
        check("rutter kv get -stale=false a", "rutter kv get --stale=false a");
        check("rutter lock -n 2 p sleep -5", "rutter lock --n=2 -- p sleep -5");
    }

    #[test]
    fn arguments_of_a_program_and_values_are_not_parsed_as_flags() {
        check("rutter lock p sh -ec x", "rutter lock -- p sh -ec x");
        check("rutter lock p -timeout 5s sh -ec x", "rutter lock --timeout=5s -- p sh -ec x");
        check("rutter lock p -- sh", "rutter lock -- p sh");
        check("rutter lock -- p -x", "rutter lock -- p -x");
        check("rutter kv put a -cas", "rutter kv put -- a -cas");
        check("rutter watch -type key -key a cat -n", "rutter watch --type=key --key=a -- cat -n");
    }

    #[test]
    fn help_shows_flags_with_one_dash() {
        let help = "      --stale  Say --stale\n  -h, --help   Print help\n  $ x --y";
        let expected = "      -stale  Say --stale\n  -h, -help   Print help\n  $ x --y";
        assert_eq!(one_dash(help), expected);
        assert_eq!(one_dash("Usage: run --name <N> -- <C>"), "Usage: run -name <N> -- <C>");
    }

    #[test]
    fn flags_of_other_commands_may_follow_positional_arguments() {
        check("rutter kv get a -detailed", "rutter kv get a --detailed");
    }
}
