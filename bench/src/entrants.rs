//! Starts the programs that take part in a contest.

use std::path::PathBuf;

use anyhow::Result;

use crate::peers::Setup;
use crate::process;

/// A running program, with its name in the report.
pub struct Entrant<P> {
    pub name: String,
    pub process: P,
}

/// Calls `start` twice for the measured program, because the second copy is the control, and then once for each program
/// in `RUTTER_BESIDE`, a list like `PATH`.
pub fn rutters<P>(start: impl Fn() -> Result<P>) -> Result<Vec<Entrant<P>>> {
    let mut entrants = Vec::new();

    for name in ["rutter", "its second copy"] {
        entrants.push(Entrant { name: name.to_owned(), process: start()? });
    }
    for program in further_programs() {
        let name = program.display().to_string();
        entrants.push(Entrant { name, process: process::with_program(program, &start)? });
    }

    Ok(entrants)
}

/// The programs in `RUTTER_BESIDE`.
pub fn further_programs() -> Vec<PathBuf> {
    match std::env::var_os("RUTTER_BESIDE") {
        Some(list) if !list.is_empty() => std::env::split_paths(&list).collect(),
        _ => Vec::new(),
    }
}

/// Starts a peer once in each of its configurations.
pub fn peers<S: Copy, P>(
    peer: &str,
    setups: &[Setup<S>],
    start: impl Fn(S) -> Result<P>,
) -> Result<Vec<Entrant<P>>> {
    let start_one = |&(setup, settings): &Setup<S>| {
        Ok(Entrant { name: format!("{peer} ({setup})"), process: start(settings)? })
    };
    setups.iter().map(start_one).collect()
}
