//! The commands that replace Marathon-LB, servicerouter and the bridge, also under the names of their files.
//!
//! They need no agent. Their flags follow Python's `argparse` and not Go's rules, so they are parsed here.
//!
//! | part | module |
//! |---|---|
//! | the commands | `marathon_lb` with the modes of its image in `container`, `servicerouter`, `bridge` |
//! | one update, or one after each event | `updates`; `ports` serves HTTP meanwhile |
//! | values of flags; log lines | `values`, `log` |

mod bridge;
mod container;
mod log;
mod marathon_lb;
mod ports;
mod servicerouter;
mod updates;
mod values;

use super::failure::{Failure, Outcome};
use super::output;
use clap::error::ErrorKind;
use clap::{CommandFactory, Parser};
use std::ffi::OsString;

/// The exit code for wrong arguments, as `argparse`'s.
const USAGE: u8 = 2;

/// A command that replaces a program.
struct DropIn {
    /// Its name as a command of `rutter`.
    command: &'static str,
    /// The name of the program's file.
    file: &'static str,
    definition: fn() -> clap::Command,
    run: fn(Invocation) -> Outcome,
}

const DROP_INS: &[DropIn] = &[
    DropIn {
        command: bridge::NAME,
        file: bridge::NAME,
        definition: bridge::Flags::command,
        run: bridge::run,
    },
    DropIn {
        command: "marathon-lb",
        file: "marathon_lb.py",
        definition: marathon_lb::Flags::command,
        run: marathon_lb::run,
    },
    DropIn {
        command: "servicerouter",
        file: "servicerouter.py",
        definition: servicerouter::Flags::command,
        run: servicerouter::run,
    },
];

/// How a command was called.
struct Invocation {
    /// What was typed before the arguments.
    name: String,
    arguments: Vec<OsString>,
}

/// The definitions of the commands, for help, manual pages and completions.
pub fn commands() -> impl Iterator<Item = clap::Command> {
    DROP_INS.iter().map(|drop_in| (drop_in.definition)().name(drop_in.command))
}

/// Whether this is the name of one of the commands.
pub fn is_command(name: &str) -> bool {
    DROP_INS.iter().any(|drop_in| drop_in.command == name)
}

/// Runs the command that the program's name or the first argument selects; `None` if it is none of these.
pub fn run(invoked_as: &str, arguments: &[OsString]) -> Option<Outcome> {
    let by_name = DROP_INS.iter().find(|it| [it.file, it.command].contains(&invoked_as));
    if let Some(drop_in) = by_name {
        let arguments = arguments[1..].to_vec();
        return Some((drop_in.run)(Invocation { name: invoked_as.to_owned(), arguments }));
    }
    let (command, arguments) = match arguments.get(1..)? {
        [help, command] if help == "help" => (command, vec!["--help".into()]),
        [command, arguments @ ..] => (command, arguments.to_vec()),
        [] => return None,
    };
    let drop_in = DROP_INS.iter().find(|drop_in| command == drop_in.command)?;
    Some((drop_in.run)(Invocation { name: format!("rutter {}", drop_in.command), arguments }))
}

impl Invocation {
    /// The definition of the flags under this name. As in `argparse`, a prefix of a flag is enough, and the last wins.
    fn definition<F: Parser>(&self) -> clap::Command {
        let command = F::command().name(self.name.clone()).no_binary_name(true);
        command.infer_long_args(true).args_override_self(true)
    }

    /// The flags; help is printed and ends the command like an error without a message.
    fn parse<F: Parser>(&self) -> Result<F, Failure> {
        let matches = self.definition::<F>().try_get_matches_from(&self.arguments);
        matches.and_then(|matches| F::from_arg_matches(&matches)).map_err(unparsed)
    }

    /// The help of the flags.
    fn help<F: Parser>(&self) -> String {
        self.definition::<F>().render_help().to_string().trim_end().to_owned()
    }

    /// The failure for flags that cannot be used as they are.
    fn misuse<F: Parser>(&self, why: &str) -> Failure {
        unparsed(self.definition::<F>().error(ErrorKind::ValueValidation, why))
    }
}

fn unparsed(error: clap::Error) -> Failure {
    let text = error.render().to_string().trim_end().to_owned();
    if error.kind() != ErrorKind::DisplayHelp {
        return Failure { text, code: USAGE };
    }
    output::print(&text);
    Failure::silent(0)
}
