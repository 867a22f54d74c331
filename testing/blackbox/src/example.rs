//! Runs the script `play` of an example, which starts real programs on a machine of its own.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::binary::{rutter, workspace};
use crate::server::{Launch, Process};
use crate::tools::{present, skip};

/// How long a script may take on a busy machine.
pub const PLAY: Duration = Duration::from_secs(120);

/// The program `fakes`: the one that was built with `rutter`, or else one that is built now.
fn fakes() -> Result<PathBuf> {
    let built = rutter().with_file_name("fakes");
    if !built.exists() || std::env::var_os("RUTTER_BIN").is_none() {
        let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
        cargo.args(["build", "--quiet", "--package", "fakes", "--bins"]).current_dir(workspace());
        ensure!(cargo.status()?.success(), "fakes does not build");
    }
    Ok(built)
}

/// Starts a script, if these programs are installed and network namespaces are allowed here. Its files are in a directory
/// of the test.
pub fn play(test: &str, script: &str, tools: &[&str]) -> Result<Option<(Launch, Process)>> {
    play_with(test, script, tools, |launch| launch)
}

/// The same for a script that needs more, such as a variable.
pub fn play_with(
    test: &str,
    script: &str,
    tools: &[&str],
    prepare: impl FnOnce(Launch) -> Launch,
) -> Result<Option<(Launch, Process)>> {
    if !present(test, tools) {
        return Ok(None);
    }
    let network =
        Command::new("unshare").args(["--net", "--mount", "--pid", "--fork", "true"]).output()?;
    if !network.status.success() {
        skip(test, "no private network");
        return Ok(None);
    }
    let launch = Launch::bare(&[])
        .program(&workspace().join(script))
        .env("RUTTER_BIN", rutter())
        .env("FAKES_BIN", fakes()?);
    let temporary = launch.dir().join("tmp");
    std::fs::create_dir(&temporary)?;
    let launch = prepare(launch.env("TMPDIR", temporary));
    let process = launch.spawn()?;
    Ok(Some((launch, process)))
}

/// The number of files that a script left in its temporary directory.
pub fn left(launch: &Launch) -> Result<usize> {
    Ok(std::fs::read_dir(launch.dir().join("tmp"))?.count())
}
