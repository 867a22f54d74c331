//! Reads a command line as Go's `flag` package would, and gives each long flag the second dash that clap needs.
//!
//! Clap reads `-token` as the short flags `-t -o -k -e -n`, and has no setting for long flags with one dash. That dash is
//! all that changes here. It takes a walk along the definitions, because a flag's value, a value to store and the
//! arguments of a program may look like flags too. `slips` and the hints use what the walk has found.

use crate::flags::go_bool;
use clap::{Arg, Command};
use std::ffi::{OsStr, OsString};

/// A command line, split into its parts.
pub struct Line<'t> {
    /// The definitions of all commands.
    pub root: &'t Command,
    /// The definition of the command that the line names.
    pub command: &'t Command,
    /// The names of that command and of its parents, without the program's: `kv`, `get`.
    pub path: Vec<&'t str>,
    /// The long flags, including unknown ones.
    pub flags: Vec<Flag>,
    /// The words that are neither commands, nor long flags, nor their values.
    pub arguments: Vec<OsString>,
    /// The whole line for clap, beginning with the program.
    pub words: Vec<OsString>,
}

/// A long flag as it was given.
pub struct Flag {
    /// Its name, without dashes.
    pub name: String,
    /// What follows the `=`, or else the next word if the flag needs a value.
    pub value: Option<String>,
    /// Whether the value is the next word.
    pub is_value_separate: bool,
    /// Its index in [`Line::words`].
    pub position: usize,
}

impl<'t> Line<'t> {
    /// Reads the words of a line, of which the first is the program.
    pub fn read(root: &'t Command, words: Vec<OsString>) -> Line<'t> {
        let mut line = Line {
            root,
            command: root,
            path: Vec::new(),
            flags: Vec::new(),
            arguments: Vec::new(),
            words,
        };

        let mut position = 1;
        while let Some(word) = line.words.get(position).cloned() {
            if word == "--" {
                position += 1;
                break;
            }

            if let Some(flag) = line.long_flag(&word) {
                position += line.take_flag(flag, position);
            } else if line.arguments.is_empty()
                && let Some(below) = line.command.find_subcommand(&word)
            {
                line.command = below;
                line.path.push(below.get_name());
                position += 1;
            } else if line.next_argument_ends_flags() {
                break;
            } else {
                line.arguments.push(word);
                position += 1;
            }
        }

        line.arguments.extend(line.words.iter().skip(position).cloned());
        line
    }

    /// The word without its dashes, if it is a long flag. `-h` and `-1` are none; `-n` is if the command defines it.
    fn long_flag<'w>(&self, word: &'w OsStr) -> Option<&'w str> {
        let word = word.to_str()?;
        let flag = word.strip_prefix("--").or_else(|| word.strip_prefix('-'))?;
        let name = flag.split('=').next()?;

        let begins_with_letter = name.starts_with(|first: char| first.is_ascii_alphabetic());
        (begins_with_letter && (name.len() > 1 || self.definition(name).is_some())).then_some(flag)
    }

    /// Records a flag and gives it two dashes. Returns how many words belong to it.
    fn take_flag(&mut self, flag: &str, position: usize) -> usize {
        self.words[position] = format!("--{flag}").into();

        let (name, mut value) = match flag.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (flag, None),
        };
        let is_value_separate = value.is_none() && self.definition(name).is_some_and(needs_value);
        if is_value_separate {
            value = self.words.get(position + 1).map(|next| next.to_string_lossy().into_owned());
        }

        self.flags.push(Flag { name: name.to_owned(), value, is_value_separate, position });
        if is_value_separate { 2 } else { 1 }
    }

    /// Whether clap takes the next argument and all that follows as data, such as a program with its own flags.
    fn next_argument_ends_flags(&self) -> bool {
        let next = self.command.get_positionals().nth(self.arguments.len());

        next.is_some_and(|it| it.is_trailing_var_arg_set() || it.is_allow_hyphen_values_set())
    }

    /// Whether the line names this command, such as `kv get`.
    pub fn is(&self, command: &str) -> bool {
        command.split(' ').eq(self.path.iter().copied())
    }

    /// The last flag with this name, which is the one that counts.
    pub fn flag(&self, name: &str) -> Option<&Flag> {
        self.flags.iter().rfind(|flag| flag.name == name)
    }

    /// Whether a boolean flag is given and true.
    pub fn is_on(&self, name: &str) -> bool {
        match self.flag(name) {
            Some(flag) => go_bool(flag.value.as_deref().unwrap_or("true")).unwrap_or(false),
            None => false,
        }
    }

    /// The command's definition of a flag.
    pub fn definition(&self, name: &str) -> Option<&'t Arg> {
        find_flag(self.command, name)
    }
}

fn needs_value(flag: &Arg) -> bool {
    flag.get_action().takes_values() && !flag.is_require_equals_set()
}

/// The definition of the flag of a command that has this long name or alias.
pub(crate) fn find_flag<'c>(command: &'c Command, name: &str) -> Option<&'c Arg> {
    command.get_arguments().find(|flag| {
        flag.get_long() == Some(name) || flag.get_all_aliases().unwrap_or_default().contains(&name)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree;
    use clap::error::ErrorKind;

    #[track_caller]
    fn check(rows: &[(&str, &str)]) {
        let tree = tree("rutter");

        for (typed, expected) in rows {
            let words = format!("rutter {typed}").split(' ').map(OsString::from).collect();
            let words = Line::read(&tree, words).words;
            assert_eq!(words[1..].join(OsStr::new(" ")), *expected);

            if let Err(error) = tree.clone().try_get_matches_from(words) {
                assert_eq!(error.kind(), ErrorKind::DisplayHelp, "{typed}: {error}");
            }
        }
    }

    /// If this fails, clap has learnt Go's syntax, and the second dash can go.
    #[test]
    fn clap_alone_refuses_a_long_flag_with_one_dash() {
        let parse = |flag| tree("rutter").try_get_matches_from(["rutter", "kv", "get", flag]);

        assert!(parse("--token=x").is_ok());
        assert_eq!(parse("-token=x").unwrap_err().kind(), ErrorKind::UnknownArgument);
    }

    #[test]
    fn a_long_flag_has_one_dash_or_two() {
        check(&[
            ("agent -dev -bind=127.0.0.1", "agent --dev --bind=127.0.0.1"),
            ("agent --dev", "agent --dev"),
            ("agent -h", "agent -h"),
            ("agent -help", "agent --help"),
        ]);
    }

    #[test]
    fn the_value_of_a_flag_may_begin_with_a_dash() {
        check(&[
            ("agent -dns-port -1", "agent --dns-port -1"),
            ("kv get -token -stale a", "kv get --token -stale a"),
            ("kv get -token -- -keys", "kv get --token -- --keys"),
            ("kv get -recurse -stale=false a", "kv get --recurse --stale=false a"),
            ("lock -n 2 p sleep -5", "lock --n 2 p sleep -5"),
        ]);
    }

    #[test]
    fn arguments_of_a_program_and_values_are_not_parsed_as_flags() {
        check(&[
            ("lock p sh -ec x", "lock p sh -ec x"),
            ("lock p -timeout 5s sh -timeout", "lock p --timeout 5s sh -timeout"),
            ("lock -- p -name", "lock -- p -name"),
            ("kv put a -cas", "kv put a -cas"),
            ("watch -type key -key a cat -key", "watch --type key --key a cat -key"),
        ]);
    }

    #[test]
    fn flags_of_other_commands_may_follow_positional_arguments() {
        check(&[("kv get a -detailed", "kv get a --detailed")]);
    }
}
