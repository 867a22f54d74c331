//! A command line after [`crate::go_flags`] has translated it, split into its parts.

use crate::flags::go_bool;
use clap::{Arg, Command};
use std::ffi::OsString;

/// A translated command line.
pub struct Line<'t> {
    /// The definitions of all commands.
    pub root: &'t Command,
    program: OsString,
    /// The definition of the command that the line names.
    pub command: &'t Command,
    /// The names of that command and of its parents, without the program's: `kv`, `get`.
    pub path: Vec<&'t str>,
    /// The flags and arguments before `--`. Each flag is one word, `--NAME` or `--NAME=VALUE`.
    pub words: Vec<OsString>,
    /// `--` and all that follows it.
    pub rest: Vec<OsString>,
}

/// A long flag as it was given.
#[derive(Clone, Copy)]
pub struct Flag<'w> {
    /// Its name, without dashes.
    pub name: &'w str,
    /// What follows the `=`.
    pub value: Option<&'w str>,
}

impl<'w> Flag<'w> {
    /// Reads a translated word; `None` if it is no long flag.
    pub fn parse(word: &'w OsString) -> Option<Flag<'w>> {
        let flag = word.to_str()?.strip_prefix("--")?;

        Some(match flag.split_once('=') {
            Some((name, value)) => Flag { name, value: Some(value) },
            None => Flag { name: flag, value: None },
        })
    }
}

impl<'t> Line<'t> {
    /// Splits translated arguments, of which the first is the program.
    pub fn parse(tree: &'t Command, arguments: &[OsString]) -> Line<'t> {
        let mut command = tree;
        let mut path = Vec::new();
        let mut remaining = arguments.get(1..).unwrap_or_default();

        while let Some((first, others)) = remaining.split_first()
            && let Some(below) = command.find_subcommand(first)
        {
            command = below;
            path.push(below.get_name());
            remaining = others;
        }

        let end = remaining.iter().position(|word| word == "--").unwrap_or(remaining.len());
        let (words, rest) = remaining.split_at(end);
        let program = arguments.first().cloned().unwrap_or_default();

        Line { root: tree, program, command, path, words: words.to_vec(), rest: rest.to_vec() }
    }

    /// Whether the line names this command, such as `kv get`.
    pub fn is(&self, command: &str) -> bool {
        command.split(' ').eq(self.path.iter().copied())
    }

    /// The last flag with this name, which is the one that counts.
    pub fn flag(&self, name: &str) -> Option<Flag<'_>> {
        self.words.iter().filter_map(Flag::parse).rfind(|flag| flag.name == name)
    }

    /// Whether a boolean flag is given and true.
    pub fn is_on(&self, name: &str) -> bool {
        self.flag(name).is_some_and(|flag| go_bool(flag.value.unwrap_or("true")).unwrap_or(false))
    }

    /// Removes all flags with this name.
    pub fn remove(&mut self, name: &str) {
        self.words.retain(|word| Flag::parse(word).is_none_or(|flag| flag.name != name));
    }

    /// Adds a flag in place of all that have its name.
    pub fn set(&mut self, name: &str, value: Option<&str>) {
        self.remove(name);
        self.words.push(match value {
            Some(value) => format!("--{name}={value}").into(),
            None => format!("--{name}").into(),
        });
    }

    /// The arguments for clap.
    pub fn into_arguments(self) -> Vec<OsString> {
        let path = self.path.into_iter().map(OsString::from);

        [self.program].into_iter().chain(path).chain(self.words).chain(self.rest).collect()
    }

    /// The command's definition of a flag.
    pub fn definition(&self, name: &str) -> Option<&'t Arg> {
        find_flag(self.command, name)
    }
}

/// The definition of the flag of a command that has this long name.
pub(crate) fn find_flag<'c>(command: &'c Command, name: &str) -> Option<&'c Arg> {
    command.get_arguments().find(|flag| flag.get_long() == Some(name))
}
