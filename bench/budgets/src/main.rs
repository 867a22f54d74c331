//! Work of a fixed size, whose instructions callgrind counts: `cargo xtask budgets`.
//!
//! The number of instructions has no noise, so it shows a change of 3 % that a clock on a shared machine cannot show.
//! Only the work within [`measured`] is counted, on one thread with inputs that are always the same. The seeds of hash
//! tables differ from run to run; many rounds average that.
//!
//! `budgets` lists the tasks; `budgets TASK` runs one and prints its number of rounds.

mod answer;
mod read;
mod register;
mod wake;
mod world;

use anyhow::{Context, Result};

/// The program's own allocator.
#[global_allocator]
static ALLOCATOR: os::Allocator = os::Allocator;

/// A task: it prepares its data, calls [`measured`] once, and returns the number of rounds.
type Task = (&'static str, fn() -> Result<usize>);

const TASKS: &[Task] = &[
    ("dns_answer", answer::run),
    ("registration_applied", register::run),
    ("health_read_3", read::three),
    ("health_read_100", read::hundred),
    ("health_read_100_after_a_change", read::changed),
    ("wake_up", wake::run),
];

/// The function whose instructions callgrind counts, by this name.
#[expect(unsafe_code, reason = "no other symbol has this name")]
#[unsafe(no_mangle)]
#[inline(never)]
pub fn budgets_measured(work: &mut dyn FnMut()) {
    work();
}

/// Runs the work that is to be counted.
fn measured(mut work: impl FnMut()) {
    budgets_measured(&mut work);
}

fn main() -> Result<()> {
    let Some(requested) = std::env::args().nth(1) else {
        TASKS.iter().for_each(|(name, _)| println!("{name}"));
        return Ok(());
    };
    let task = TASKS.iter().find(|(name, _)| *name == requested);
    let (_, run) = task.with_context(|| format!("no task {requested}"))?;
    println!("{}", run()?);
    Ok(())
}
