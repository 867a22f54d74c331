//! The command line: one file a command, one line each in [`Command`].
//!
//! Commands that query an agent print the same output as Consul's, because scripts parse it: results
//! on stdout, warnings and errors on stderr. [`go_flags`] and [`mod@line`] make clap parse flags as Go does.

mod acl;
mod agent;
mod catalog;
mod cluster_status;
mod completion;
mod config;
mod connect;
mod convention;
mod converge;
mod credentials;
mod debug;
mod dev;
mod dialect;
mod dns;
mod doctor;
mod drain;
mod entrypoint;
mod event;
mod flapping;
mod force_leave;
mod go_flags;
mod help;
mod history;
mod import;
mod info;
mod instance_name;
mod intention;
mod invite;
mod join;
mod key_flags;
mod keygen;
mod keyring;
mod kv;
mod leave;
mod line;
mod local_agent;
mod local_time;
mod lock;
mod login;
mod maint;
mod manual_pages;
mod members;
mod monitor;
mod next_start;
mod nodes;
mod operator;
mod progress;
mod reload;
mod requests;
mod restart;
mod route;
mod rtt;
mod service_token;
mod services;
mod setup;
mod sinks;
mod slips;
mod snapshot;
mod sources;
mod stateful_set;
mod tls;
mod upgrade;
mod validate;
mod version;
mod watch;
mod weight;
mod why;
mod wording;
mod wrapper;

use clap::error::ErrorKind;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use client::{child, failure, flags, output, status};
use dialect::Dialect;
use failure::{CommandFailure, Outcome};
use line::Line;
use std::ffi::OsString;
use std::process::ExitCode;

use flags::go_bool;

/// The exit code for an unknown command, as Consul's.
const UNKNOWN_COMMAND: u8 = 127;

/// Follows the error of a command that has found no agent on this machine.
const HOW_TO_START: &str = "\
No agent is running there. Pass -http-addr to use another, or start one:
  rutter dev                  to try things
  rutter init, rutter join    to set this machine up
  systemctl start rutter      if it is set up";

#[derive(Parser)]
#[command(
    name = "rutter",
    about = "Service discovery in one binary",
    disable_version_flag = true,
    after_help = "Long flags take one dash or two. `rutter COMMAND -h` shows examples of each command.\n\n\
                  Examples:\n  $ rutter dev\n  $ rutter status"
)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Manage access control: tokens, policies, roles and logins
    #[command(subcommand)]
    Acl(Box<acl::Acl>),
    /// Run an agent, which serves HTTP and DNS
    Agent(Box<agent::AgentFlags>),
    /// Show who gave each field of a service, node or key its value
    Blame(history::Blame),
    /// List the datacenters, nodes and services of the catalog
    #[command(subcommand)]
    Catalog(catalog::Catalog),
    /// Print a shell completion script
    Completion(completion::Completion),
    /// Store, read and delete config entries
    #[command(subcommand)]
    Config(config::Config),
    /// Inspect and change the certificate authority of the cluster
    #[command(subcommand)]
    Connect(connect::Connect),
    /// Wait until DNS and all sinks have applied the catalog
    Converge(converge::Converge),
    /// Write an archive for a bug report, without secrets
    Debug(debug::DebugFlags),
    /// Run one or more servers with a sample service, without configuration
    Dev(dev::DevFlags),
    /// Show how the catalog differs from an earlier state
    Diff(history::Diff),
    /// Make services resolve by name for all programs on this machine
    #[command(subcommand)]
    Dns(dns::Dns),
    /// Find registrations and clocks that are wrong
    Doctor(doctor::Doctor),
    /// Take the instances of a service on a node out of use gracefully
    Drain(drain::Drain),
    /// Fire an event
    Event(event::Event),
    /// List or release the instances that are withheld because they flap
    Flapping(flapping::Flapping),
    /// Mark a failed member as left
    ForceLeave(force_leave::ForceLeave),
    /// List what changed, when and by whom
    History(history::History),
    /// Take over the data or the configuration of another program
    #[command(subcommand)]
    Import(import::Import),
    /// Print statistics of the agent
    Info(info::Info),
    /// Create a secured cluster, with this machine as its first server
    Init(Box<setup::Init>),
    /// Read and change which services may connect to which
    #[command(subcommand)]
    Intention(intention::Intention),
    /// Invite a machine to a secured cluster
    Invite(invite::Invite),
    /// Add this machine to a cluster with an invitation, or make its agent join an address
    Join(Box<join::Join>),
    /// Generate a key for gossip encryption
    Keygen(keygen::Keygen),
    Credentials(credentials::SavedCredentials),
    /// List and replace the keys for gossip encryption on all members
    Keyring(keyring::Keyring),
    /// Read and write the key-value store
    #[command(subcommand)]
    Kv(kv::Kv),
    /// Make the agent leave the cluster and exit
    Leave(leave::Leave),
    /// Run a program while holding a lock
    Lock(lock::Lock),
    /// Get a token from an auth method
    Login(login::Login),
    /// Delete the token of a login
    Logout(login::Logout),
    /// Enable or disable maintenance mode for a node or a service
    Maint(maint::Maint),
    /// Write a page for `man` about each command
    #[command(hide = true)]
    ManualPages(manual_pages::ManualPages),
    /// List the members of the cluster
    Members(members::Members),
    /// Print the log of an agent as it is written
    Monitor(monitor::Monitor),
    /// List the machines of a secured cluster, change what they may do, and remove them
    #[command(subcommand)]
    Nodes(nodes::Nodes),
    /// Inspect and change the servers of the cluster
    #[command(subcommand)]
    Operator(operator::Operator),
    /// Make the agent reload its configuration
    Reload(reload::Reload),
    /// Undo init and join on this machine
    Reset(setup::Reset),
    /// Restart the agent without its clients noticing
    Restart(restart::Restart),
    /// Lead a host name or a port to a service, and switch between its versions
    #[command(subcommand)]
    Route(route::Route),
    /// Estimate the round-trip time between two nodes
    Rtt(rtt::Rtt),
    /// Run a program, and keep it registered meanwhile
    Run(Box<wrapper::Run>),
    /// List or find services, or register or deregister them with the local agent
    #[command(subcommand)]
    Services(services::Services),
    /// List the sinks that update other programs from the catalog, with their errors
    Sinks(sinks::Sinks),
    /// Save, inspect and restore backups of the catalog
    #[command(subcommand)]
    Snapshot(snapshot::Snapshot),
    /// List the sources that import services into the catalog, with their errors
    Sources(sources::Sources),
    /// Show the state of the cluster, and what needs attention
    Status(cluster_status::Status),
    /// Create a certificate authority and certificates as files
    #[command(subcommand)]
    Tls(tls::Tls),
    /// Check configuration files without starting an agent
    Validate(validate::ValidateFlags),
    /// Print the version
    #[command(short_flag_alias = 'v', long_flag_alias = "version")]
    Version(version::Version),
    /// Watch for changes and run a program on each
    Watch(watch::Watch),
    /// Set the share of the traffic that instances get
    Weight(weight::Weight),
    /// Explain why the instances of a service are returned or withheld
    Why(why::Why),
}

impl Command {
    /// Tells the commands that care whether the entry point of the container image has started them.
    fn note_image(&mut self, is_in_image: bool) {
        // `docker exec` bypasses the entry point, but must find the same node.
        let has_image = is_in_image || entrypoint::has_marker();

        match self {
            Command::Agent(flags) => flags.is_in_image = is_in_image,
            Command::Init(init) => init.setup.is_in_image = has_image,
            Command::Join(join) => join.setup.is_in_image = has_image,
            Command::Reset(reset) => reset.is_in_image = has_image,
            _ => {}
        }
    }

    /// Whether the command starts or removes an agent, or has its own advice about a missing one.
    fn expects_absent_agent(&self) -> bool {
        matches!(self, Command::Init(_) | Command::Join(_) | Command::Reset(_) | Command::Run(_))
    }

    fn run(self, invoked_as: &str, commit: &str) -> Outcome {
        let dialect = Dialect::of(invoked_as);

        match self {
            Command::Agent(flags) => agent::run(*flags, invoked_as, commit).map_err(Into::into),
            Command::Dev(flags) => dev::run(flags, commit).map_err(Into::into),
            Command::Acl(command) => client::run(command.run(dialect)),
            Command::Blame(command) => client::run(command.run()),
            Command::Catalog(command) => client::run(command.run()),
            Command::Completion(command) => command.run(tree(invoked_as), invoked_as),
            Command::Config(command) => client::run(command.run()),
            Command::Connect(command) => client::run(command.run()),
            Command::Converge(command) => client::run(command.run()),
            Command::Debug(command) => client::run(command.run()),
            Command::Diff(command) => client::run(command.run()),
            Command::Dns(command) => client::run(command.run()),
            Command::Doctor(command) => client::run(command.run()),
            Command::Drain(command) => client::run(command.run()),
            Command::Event(command) => client::run(command.run()),
            Command::Flapping(command) => client::run(command.run()),
            Command::ForceLeave(command) => client::run(command.run()),
            Command::History(command) => client::run(command.run()),
            Command::Import(import::Import::Consul(command)) => client::run(command.run()),
            Command::Info(command) => client::run(command.run()),
            Command::Init(command) => command.run().map_err(Into::into),
            Command::Intention(command) => client::run(command.run()),
            Command::Join(command) => command.run(),
            Command::Keygen(command) => command.run(),
            Command::Credentials(command) => command.run(),
            Command::Keyring(command) => client::run(command.run()),
            Command::Kv(command) => client::run(command.run(dialect)),
            Command::Leave(command) => client::run(command.run()),
            Command::Lock(command) => client::run(command.run(dialect)),
            Command::Login(command) => client::run(command.run()),
            Command::Logout(command) => client::run(command.run()),
            Command::Maint(command) => client::run(command.run()),
            Command::ManualPages(command) => command.run(tree(invoked_as)),
            Command::Members(command) => client::run(command.run()),
            Command::Monitor(command) => client::run(command.run()),
            Command::Operator(command) => client::run(command.run()),
            Command::Reload(command) => client::run(command.run()),
            Command::Reset(command) => command.run().map_err(Into::into),
            Command::Restart(command) => client::run(command.run()),
            Command::Route(command) => client::run(command.run()),
            Command::Rtt(command) => client::run(command.run()),
            Command::Run(command) => client::run(command.run()),
            Command::Services(command) => client::run(command.run()),
            Command::Sinks(command) => client::run(command.run()),
            Command::Snapshot(command) => client::run(command.run()),
            Command::Sources(command) => client::run(command.run()),
            Command::Status(command) => client::run(command.run()),
            Command::Tls(command) => command.run(),
            Command::Validate(flags) => flags.run(invoked_as),
            Command::Version(command) => command.run(invoked_as, commit),
            Command::Nodes(command) => client::run(command.run()),
            Command::Invite(command) => client::run(command.run()),
            Command::Weight(command) => client::run(command.run()),
            Command::Watch(command) => client::run(command.run(dialect)),
            Command::Why(command) => client::run(command.run()),
        }
    }
}

/// Parses the command line and runs the command. `commit` is that of the sources; empty if it is unknown.
pub fn run(
    integrations: &'static [&'static integration::Integration],
    commit: &str,
    arguments: Vec<OsString>,
) -> ExitCode {
    integration::install(integrations);

    match dispatch(commit, arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(CommandFailure { text, code }) => {
            if !text.is_empty() {
                output::eprint(&format!("Error: {text}"));
            }
            ExitCode::from(code)
        }
    }
}

fn dispatch(commit: &str, arguments: Vec<OsString>) -> Outcome {
    let invoked_as = invoked_as(&arguments);
    // Internal subcommands, hidden from help: the guards of check scripts and of `rutter lock`, and the witness of `rutter run`.
    if arguments.get(1).is_some_and(|argument| argument == os::child::WORD) {
        return os::child::run(&arguments[2..]).map_err(|error| error.to_string().into());
    }
    if arguments.get(1).is_some_and(|argument| argument == lock::guard::SUBCOMMAND) {
        return lock::guard::run().map_err(|error| error.to_string().into());
    }
    if arguments.get(1).is_some_and(|argument| argument == wrapper::witness::SUBCOMMAND) {
        return wrapper::witness::run().map_err(|error| error.to_string().into());
    }
    let is_in_image = arguments.get(1).is_some_and(|argument| argument == entrypoint::WORD);
    let arguments = if is_in_image { entrypoint::command_line(arguments) } else { arguments };
    if let Some(outcome) = run_program(&invoked_as, &arguments) {
        return outcome;
    }
    if let Some(change) = completion::requested_change(&arguments) {
        return completion::change_startup_files(change, &invoked_as);
    }
    let tree = tree(&invoked_as);
    if let Some(text) = help::topic(&tree, &arguments) {
        output::print(text.trim_end());
        return Ok(());
    }

    let line = Line::read(&tree, arguments);
    let is_known_command = !line.path.is_empty();
    let slips = slips::find(&line);
    let hint = convention::hint(&line).or_else(|| slips::hint(&line));
    let words = line.words;

    let matches = match tree.try_get_matches_from(words) {
        Ok(matches) => matches,
        Err(error) => return unparsed(error, is_known_command, hint),
    };
    slips::report(&slips, Dialect::of(&invoked_as))?;

    if let Some(outcome) = run_added(&matches) {
        return with_advice(outcome);
    }
    let Arguments { mut command } = Arguments::from_arg_matches(&matches)?;
    command.note_image(is_in_image);

    let needs_advice = !command.expects_absent_agent();
    let outcome = command.run(&invoked_as, commit);
    if needs_advice { with_advice(outcome) } else { outcome }
}

/// All commands with their flags, under the name by which the program was invoked.
fn tree(invoked_as: &str) -> clap::Command {
    let name = if invoked_as == "consul" { "consul" } else { "rutter" };
    let define =
        |it: &integration::Command| (it.define)(clap::Command::new(it.name)).about(it.about);
    let added = integration::each(|it| it.commands).map(|it| define(it).long_about(None));
    let importers = integration::each(|it| it.importers).map(define);
    // With one order for all, the help lists them by name.
    let all = Arguments::command().subcommands(added).mut_subcommands(|it| it.display_order(0));
    let all = all.mut_subcommand("import", |it| it.subcommands(importers));
    let mut tree = convention::extend(go_flags::with_go_rules(all, name)).name(name).bin_name(name);

    if name == "rutter" {
        let programs = integration::each(|it| it.programs);
        tree = tree.subcommands(programs.map(|it| (it.definition)().name(it.command)));
    }
    help::with_first_screen(tree)
}

/// Runs the command if it is that of an integration.
fn run_added(matches: &clap::ArgMatches) -> Option<Outcome> {
    let (mut commands, (name, given)) = match matches.subcommand()? {
        ("import", below) => (integration::each(|it| it.importers), below.subcommand()?),
        command => (integration::each(|it| it.commands), command),
    };
    commands.find(|it| it.name == name).map(|it| (it.run)(given))
}

/// Runs the replacement of a program that its name or the first argument selects; `None` if there is none.
fn run_program(invoked_as: &str, arguments: &[OsString]) -> Option<Outcome> {
    if let Some(program) =
        integration::each(|it| it.programs).find(|it| [it.file, it.command].contains(&invoked_as))
    {
        return Some((program.run)(invoked_as.to_owned(), arguments[1..].to_vec()));
    }
    let (command, arguments) = match arguments.get(1..)? {
        [help, command] if help == "help" => (command, vec!["--help".into()]),
        [command, arguments @ ..] => (command, arguments.to_vec()),
        [] => return None,
    };
    let program = integration::each(|it| it.programs).find(|it| command == it.command)?;
    Some((program.run)(format!("rutter {}", program.command), arguments))
}

/// Adds how to start an agent to the error of a command that has found none.
fn with_advice(mut outcome: Outcome) -> Outcome {
    if let Err(failure) = &mut outcome
        && !failure.text.is_empty()
        && client::absence::is_agent_absent()
    {
        let advice = dev::way_back().unwrap_or_else(|| HOW_TO_START.to_owned());
        failure.text = format!("{}\n{advice}", failure.text);
    }
    outcome
}

/// The outcome of a line at which clap has stopped: it is wrong, or it asks for help.
fn unparsed(error: clap::Error, is_known_command: bool, hint: Option<String>) -> Outcome {
    let code_without_command = if is_known_command { 1 } else { UNKNOWN_COMMAND };

    let mut failure = match error.kind() {
        ErrorKind::DisplayHelp => {
            output::print(error.to_string().trim_end());
            return Ok(());
        }
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => CommandFailure {
            text: format!("a command is missing\n\n{}", error.to_string().trim_end()),
            code: code_without_command,
        },
        ErrorKind::InvalidSubcommand => {
            CommandFailure { code: code_without_command, ..error.into() }
        }
        _ => error.into(),
    };

    if let Some(hint) = hint {
        failure.text = format!("{}\n{hint}", failure.text);
    }
    Err(failure)
}

/// The name by which the program was invoked, without its directory.
fn invoked_as(arguments: &[OsString]) -> String {
    let path = arguments.first().map(std::path::Path::new);
    let name = path.and_then(|path| path.file_name()).unwrap_or_default();
    name.to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_of_a_repeated_flag_wins_and_booleans_parse_as_in_go() {
        for (typed, dev) in [
            ("rutter agent -dev=1", "true"),
            ("rutter agent -dev -dev=F", "false"),
            ("rutter agent -bind=127.0.0.1 -bind 127.0.0.2 -dev", "true"),
        ] {
            let Ok(Command::Agent(flags)) = parse(typed) else { panic!("{typed}") };
            assert_eq!(flags.dev().to_string(), dev, "{typed}");
        }
        assert!(parse("rutter agent --dev=maybe").is_err());
    }

    fn parse(typed: &str) -> Result<Command, clap::Error> {
        let tree = tree("rutter");
        let arguments = typed.split(' ').map(OsString::from).collect();
        let matches = tree.clone().try_get_matches_from(Line::read(&tree, arguments).words)?;
        Arguments::from_arg_matches(&matches).map(|arguments| arguments.command)
    }

    /// Every command without subcommands, with its full name.
    fn leaves(command: &clap::Command, path: &str, found: &mut Vec<(String, clap::Command)>) {
        let path = format!("{path} {}", command.get_name());
        if command.has_subcommands() {
            let below = command.get_subcommands().filter(|below| below.get_name() != "help");
            below.for_each(|below| leaves(below, &path, found));
        } else {
            found.push((path.trim().to_owned(), command.clone()));
        }
    }

    #[test]
    fn the_help_of_each_command_has_an_example() {
        let mut found = Vec::new();
        leaves(&tree("rutter"), "", &mut found);
        assert!(found.len() > 20, "{}", found.len());
        for (path, command) in found {
            let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            assert!(help.contains(&format!("$ {path}")), "{path}: {help:?}");
            assert!(command.get_about().is_some(), "{path}");
        }
    }

    #[test]
    fn examples_use_the_name_consul_when_invoked_so() {
        let mut found = Vec::new();
        leaves(&tree("consul"), "", &mut found);
        for (path, command) in found {
            let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            assert!(help.contains("$ consul "), "{path}: {help:?}");
            assert!(!help.contains("rutter"), "{path}: {help:?}");
        }
    }

    #[test]
    fn the_command_definitions_are_consistent() {
        tree("rutter").debug_assert();
    }

    #[test]
    fn the_version_can_be_requested_by_a_flag() {
        for typed in ["rutter -v", "rutter -version", "rutter --version", "rutter version"] {
            assert!(matches!(parse(typed), Ok(Command::Version(_))), "{typed}");
        }
    }
}
