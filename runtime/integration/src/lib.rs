//! What an integration adds to the program. Each crate in `integrations` has one [`Integration`].

pub mod addresses;
pub mod block;
mod extension;
pub mod join;
mod key_error;
pub mod sink_review;
pub mod sockaddr;

use client::failure::Outcome;
use gocompat::settings::{Diagnostic, Key, Settings};
use gocompat::tree::Tree;
use rutter_http::dialect::{Route, WebPage};
use std::ffi::OsString;
use std::sync::{Arc, OnceLock};

pub use extension::{Bridge, Extension, OwnPorts, Parts, Port, Served, Setup};
pub use gocompat::settings::ConfigError;
pub use key_error::KeyError;

static INSTALLED: OnceLock<&[&Integration]> = OnceLock::new();

/// Names the integrations of this program. Only the first call has an effect.
pub fn install(all: &'static [&'static Integration]) {
    INSTALLED.get_or_init(|| all);
}

/// The integrations of this program.
pub fn all() -> &'static [&'static Integration] {
    INSTALLED.get().copied().unwrap_or_default()
}

/// The parts of one kind that they have.
pub fn each<T>(
    of: fn(&'static Integration) -> &'static [T],
) -> impl Iterator<Item = &'static T> + Clone {
    all().iter().copied().flat_map(of)
}

/// Their blocks.
pub fn blocks() -> impl Iterator<Item = &'static Block> + Clone {
    each(|it| it.block.as_slice())
}

/// Starts a task with what the endpoints of the agent share.
pub type Task = fn(Arc<rutter_http::call::HttpState>) -> rutter_core::BoxFuture<'static, ()>;

/// Naming schemes of DNS.
pub type Schemes = Vec<Arc<dyn dns::Scheme>>;

/// The parts of an integration.
pub struct Integration {
    /// The name of its crate.
    pub name: &'static str,
    /// Its kinds of `source` blocks.
    pub sources: &'static [sources::SourceFactory],
    /// Its kinds of `sink` blocks.
    pub sinks: &'static [sinks::SinkFactory],
    /// Whether this machine can run its sink with these settings. `join` asks before it uses an invitation.
    pub check_machine: fn(&Settings) -> sink_review::Fitness,
    /// Whether its sinks withhold a service that has this label with this value, unless they trust the service.
    pub label_needs_trust: fn(&str, &str) -> bool,
    /// Removes what its sink with these settings has left running on this machine. `reset` calls it once the agent has
    /// stopped.
    pub clean_up: fn(&Settings) -> Result<sink_review::Cleanup, sink_review::CleanupError>,
    /// Its providers in `retry_join`.
    pub join_providers: &'static [join::Provider],
    /// Its commands.
    pub commands: &'static [Command],
    /// The programs that it replaces.
    pub programs: &'static [Program],
    /// Its endpoints on the agent's HTTP port, which have the errors and headers of Consul's API.
    pub routes: &'static [Route],
    /// Its task beside those endpoints, which runs as long as they are served.
    pub task: Option<Task>,
    /// Its web UI on that port.
    pub web_page: Option<WebPage>,
    /// Adds the names and ports under which it offers these instances of one service.
    pub add_entry_points: fn(&catalog::View, &[catalog::Offer<'_>], &mut rutter_core::EntryPoints),
    /// Its subcommands of `rutter import`.
    pub importers: &'static [Command],
    /// Its block in the configuration.
    pub block: Option<Block>,
    /// The name of its ports in `tls.dialects`.
    pub tls_name: Option<&'static str>,
    /// Makes the naming schemes with which a client agent serves what [`Extension::describe_names`] has described.
    pub adopt_names: fn(&serde_json::Value, &Setup) -> anyhow::Result<Schemes>,
    /// Makes what it serves, with the settings at the start.
    pub extension: fn(&Setup) -> Option<Box<dyn Extension>>,
}

impl Integration {
    /// One without any part.
    pub const fn new(name: &'static str) -> Integration {
        Integration {
            name,
            sources: &[],
            sinks: &[],
            check_machine: |_| sink_review::Fitness::Fit,
            label_needs_trust: |_, _| false,
            clean_up: |_| Ok(sink_review::Cleanup::default()),
            commands: &[],
            join_providers: &[],
            programs: &[],
            routes: &[],
            task: None,
            web_page: None,
            add_entry_points: |_, _, _| {},
            importers: &[],
            block: None,
            tls_name: None,
            adopt_names: |_, _| Ok(Vec::new()),
            extension: |_| None,
        }
    }
}

/// A block of the configuration without labels. A reload cannot add or remove it.
pub struct Block {
    /// Its name.
    pub name: &'static str,
    /// Reads it into [`Setup::blocks`]. The error is everything that is wrong with it.
    pub read: fn(Tree, &mut http::Extensions) -> Result<(), Vec<Diagnostic>>,
    /// The domain that it reserves.
    pub domain: fn(&http::Extensions) -> Option<String>,
    /// All its keys if it concerns the whole cluster, so that new servers get it. Empty if it belongs to one machine.
    pub cluster_keys: &'static [Key],
    /// The keys that need a restart.
    pub fixed: &'static [Key],
    /// The rows that a client agent with this block always holds.
    pub holds: &'static [catalog::Interest],
}

impl Block {
    /// Whether a reload applies a key, given as `BLOCK.KEY`.
    pub fn is_reloadable(&self, path: &str) -> bool {
        let key = path.strip_prefix(self.name).and_then(|rest| rest.strip_prefix('.'));
        key.is_some_and(|key| !self.fixed.iter().any(|fixed| fixed.name.eq_ignore_ascii_case(key)))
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
