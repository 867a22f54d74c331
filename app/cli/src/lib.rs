//! The command line: one file a command, which [`commands`] lists.
//!
//! Commands that query an agent print the same output as Consul's, because scripts parse it: results
//! on stdout, warnings and errors on stderr. [`go_flags`] and [`mod@line`] make clap parse flags as Go does.

mod acl;
mod agent;
mod catalog;
mod cluster_status;
mod commands;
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

use clap::FromArgMatches;
use clap::error::ErrorKind;
use client::{child, failure, flags, output, status};
use commands::{Command, tree};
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
    let tree = commands::tree_for(&invoked_as, &arguments);
    if let Some(text) = help::topic(&tree, &arguments) {
        output::print(text.trim_end());
        return Ok(());
    }

    let line = Line::read(&tree, arguments.clone());
    let slips = slips::find(&line);
    let words = line.words;

    let matches = match tree.try_get_matches_from(words) {
        Ok(matches) => matches,
        Err(error) => return unparsed(error, &invoked_as, arguments),
    };
    slips::report(&slips, Dialect::of(&invoked_as))?;

    if let Some(outcome) = run_added(&matches) {
        return with_advice(outcome);
    }
    let mut command = Command::from_arg_matches(&matches)?;
    command.note_image(is_in_image);

    let needs_advice = !command.expects_absent_agent();
    let outcome = command.run(&invoked_as, commit);
    if needs_advice { with_advice(outcome) } else { outcome }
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
fn unparsed(error: clap::Error, invoked_as: &str, arguments: Vec<OsString>) -> Outcome {
    if error.kind() == ErrorKind::DisplayHelp {
        output::print(error.to_string().trim_end());
        return Ok(());
    }

    // A hint can name any command.
    let tree = tree(invoked_as);
    let line = Line::read(&tree, arguments);
    let code_without_command = if line.path.is_empty() { UNKNOWN_COMMAND } else { 1 };

    let mut failure = match error.kind() {
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => CommandFailure {
            text: format!("a command is missing\n\n{}", error.to_string().trim_end()),
            code: code_without_command,
        },
        ErrorKind::InvalidSubcommand => {
            CommandFailure { code: code_without_command, ..error.into() }
        }
        _ => error.into(),
    };

    if let Some(hint) = convention::hint(&line).or_else(|| slips::hint(&line)) {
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
