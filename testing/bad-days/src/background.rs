//! The threads of a day. They are never joined: the day is a process, and they end with it.

use std::time::Duration;

use anyhow::Result;
use blackbox::wait::let_pass;

/// Runs work on a thread. An error is a fault of the test and not of the product, so it ends the day without a verdict.
pub fn spawn(name: &str, work: impl FnOnce() -> Result<()> + Send + 'static) {
    let name = name.to_owned();

    std::thread::spawn(move || {
        if let Err(error) = work() {
            eprintln!("{name}: {error:#}");
            std::process::exit(1);
        }
    });
}

/// Repeats a step for the rest of the day, with a pause after each.
pub fn repeat(pause: Duration, mut step: impl FnMut() -> Result<()>) -> Result<()> {
    loop {
        step()?;
        let_pass(pause);
    }
}

/// Makes a value live as long as the day, so that its threads can share it.
pub fn for_the_day<T>(value: T) -> &'static T {
    Box::leak(Box::new(value))
}
