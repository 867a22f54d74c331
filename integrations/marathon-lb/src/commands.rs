//! The commands that replace Marathon-LB, servicerouter and the bridge, also under the names of their files.
//!
//! They need no agent. Their flags follow Python's `argparse` and not Go's rules, so they are parsed here.
//!
//! | part | module |
//! |---|---|
//! | the commands | `marathon_lb` with the modes of its image in `container`, `servicerouter`, `bridge` |
//! | one update, or one after each event | `updates`; `ports` serves HTTP meanwhile |
//! | what they need of HAProxy | `driver` |
//! | values of flags; log lines | `values`, `log` |

pub mod bridge;
mod container;
mod driver;
mod files;
mod log;
mod marathon_lb;
mod ports;
mod servicerouter;
mod updates;
mod values;

pub use driver::{
    Destination, Driver, Outcome, Reload, Retries, Router, Setup, UpdateError, Validation,
};
pub use files::replace_file;

use clap::error::ErrorKind;
use clap::{CommandFactory, Parser};
use client::failure::CommandFailure;
use client::output;
use integration::Program;
use std::ffi::OsString;
use std::sync::Arc;

/// The exit code for wrong arguments, as `argparse`'s.
const USAGE: u8 = 2;

/// The commands, which drive HAProxy with `D`.
pub const fn programs<D: Driver + Default + 'static>() -> [Program; 3] {
    [
        Program {
            command: bridge::NAME,
            file: bridge::NAME,
            definition: bridge::Flags::command,
            run: |name, arguments| bridge::run(Invocation::new::<D>(name, arguments)),
        },
        Program {
            command: "marathon-lb",
            file: "marathon_lb.py",
            definition: marathon_lb::Flags::command,
            run: |name, arguments| marathon_lb::run(Invocation::new::<D>(name, arguments)),
        },
        Program {
            command: "servicerouter",
            file: "servicerouter.py",
            definition: servicerouter::Flags::command,
            run: |name, arguments| servicerouter::run(Invocation::new::<D>(name, arguments)),
        },
    ]
}

/// How a command was called.
struct Invocation {
    /// What was typed before the arguments.
    name: String,
    arguments: Vec<OsString>,
    driver: Arc<dyn Driver>,
}

impl Invocation {
    fn new<D: Driver + Default + 'static>(name: String, arguments: Vec<OsString>) -> Invocation {
        Invocation { name, arguments, driver: Arc::new(D::default()) }
    }

    /// The definition of the flags under this name. As in `argparse`, a prefix of a flag is enough, and the last wins.
    fn definition<F: Parser>(&self) -> clap::Command {
        let command = F::command().name(self.name.clone()).no_binary_name(true);
        // Clap would break the examples in the help.
        command.infer_long_args(true).args_override_self(true).term_width(0)
    }

    /// The flags; help is printed and ends the command like an error without a message.
    fn parse<F: Parser>(&self) -> Result<F, CommandFailure> {
        let matches = self.definition::<F>().try_get_matches_from(&self.arguments);
        matches.and_then(|matches| F::from_arg_matches(&matches)).map_err(unparsed)
    }

    /// The help of the flags.
    fn help<F: Parser>(&self) -> String {
        self.definition::<F>().render_help().to_string().trim_end().to_owned()
    }

    /// The failure for flags that cannot be used as they are.
    fn misuse<F: Parser>(&self, why: &str) -> CommandFailure {
        unparsed(self.definition::<F>().error(ErrorKind::ValueValidation, why))
    }
}

fn unparsed(error: clap::Error) -> CommandFailure {
    if error.kind() != ErrorKind::DisplayHelp {
        return CommandFailure { code: USAGE, ..error.into() };
    }
    output::print(error.to_string().trim_end());
    CommandFailure::silent(0)
}
