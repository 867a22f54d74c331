//! What an integration adds to the program. Each crate in `integrations` has one [`Integration`].

use client::failure::Outcome;
use httpapi::dialect::{Route, WebPage};
use std::ffi::OsString;

/// The parts of an integration.
pub struct Integration {
    /// The name of its crate.
    pub name: &'static str,
    /// Its kinds of `source` blocks.
    pub sources: &'static [sources::Plug],
    /// Its kinds of `sink` blocks.
    pub sinks: &'static [sinks::Plug],
    /// Its commands.
    pub commands: &'static [Command],
    /// The programs that it replaces.
    pub programs: &'static [Program],
    /// Its endpoints on the agent's HTTP port, which have the errors and headers of Consul's API.
    pub routes: &'static [Route],
    /// Its web page on that port.
    pub web_page: Option<WebPage>,
}

impl Integration {
    /// One without any part.
    pub const fn new(name: &'static str) -> Integration {
        Integration {
            name,
            sources: &[],
            sinks: &[],
            commands: &[],
            programs: &[],
            routes: &[],
            web_page: None,
        }
    }
}

/// A command of `rutter`, whose flags follow Go's rules.
pub struct Command {
    /// Its name.
    pub name: &'static str,
    /// Its line in the list of commands.
    pub about: &'static str,
    /// Adds its flags and its help.
    pub define: fn(clap::Command) -> clap::Command,
    /// Runs it.
    pub run: fn(&clap::ArgMatches) -> Outcome,
}

/// The flags of a [`Command`].
pub trait Run: clap::Args {
    /// Runs the command.
    fn execute(self) -> Outcome;
}

impl Command {
    /// The command with these flags.
    pub const fn of<F: Run>(name: &'static str, about: &'static str) -> Command {
        Command {
            name,
            about,
            define: F::augment_args,
            run: |given| F::from_arg_matches(given).map_err(|error| error.to_string())?.execute(),
        }
    }
}

/// A command that replaces a program, also under the name of its file. It parses its arguments itself.
pub struct Program {
    /// Its name as a command of `rutter`.
    pub command: &'static str,
    /// The name of the program's file.
    pub file: &'static str,
    /// Its flags, for help, manual pages and completions.
    pub definition: fn() -> clap::Command,
    /// Runs it, with what was typed before the arguments, and these.
    pub run: fn(String, Vec<OsString>) -> Outcome,
}
