//! Finds the faults of bad days: it lets mishaps overlap on a real cluster, and judges only what a user can see.
//!
//! | to find | look in |
//! |---|---|
//! | the command line, and a run of many days | `campaign`, `runner`, `plan`, `reduction`, `verdict` |
//! | the course of one day | `day`, `operator`, `stalls` |
//! | the cluster, and the applications on it | `site`, `world`, `cast` |
//! | what goes wrong | `mishaps` |
//! | the clients, and what they record | `observers`, `diary`, `chronicle` |
//! | the promises of the product, and those that it breaks today | `judge`, `known` |
//!
//! Decision 0048.

mod background;
mod campaign;
mod cast;
mod chronicle;
mod day;
mod diary;
mod dice;
mod judge;
mod known;
mod mishaps;
mod observers;
mod operator;
mod plan;
mod reduction;
mod runner;
mod site;
mod stage;
mod stalls;
mod verdict;
mod world;

use std::process::ExitCode;

use clap::Parser;

fn main() -> ExitCode {
    // A day whose observer or mishap has panicked must not be judged.
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        std::process::exit(1);
    }));

    match campaign::Campaign::parse().run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}
