//! A run of the HAProxy program that ends soon: to validate a file, or to start a HAProxy in the background.

use os::child::find_program;
use std::io::{self, PipeReader, Read};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// The most output that is kept; HAProxy writes a line for each error.
const MAX_OUTPUT: u64 = 1 << 20;

/// How often its end is looked for.
const POLL: Duration = Duration::from_millis(2);

/// How such a run ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finished {
    /// The exit status; `None` if a signal ended it.
    pub code: Option<i32>,
    /// What it wrote to its standard output and error.
    pub output: String,
}

/// Runs the program until it ends; one that takes longer is killed. Relative paths in the configuration begin at
/// `directory`.
pub fn run(
    program: &str,
    directory: &Path,
    arguments: &[&str],
    limit: Duration,
) -> Result<Finished, String> {
    run_until(program, directory, arguments, limit, &|| false)
        .map(|it| it.expect("it is never stopped"))
}

/// The same, but it is killed as soon as a condition holds, with the result `None`.
pub fn run_until(
    program: &str,
    directory: &Path,
    arguments: &[&str],
    limit: Duration,
    holds: &dyn Fn() -> bool,
) -> Result<Option<Finished>, String> {
    let found = if program.contains('/') { None } else { find_program(program) };

    let began = Instant::now();
    let (mut child, pipe) = spawn(&found.unwrap_or_else(|| program.into()), directory, arguments)
        .map_err(|error| {
        format!("{program:?} cannot be started: {error}; install HAProxy, or set `program`")
    })?;
    let reader = std::thread::spawn(move || {
        let mut output = Vec::new();
        // What follows is read too, or the program would block.
        let mut pipe = pipe;
        let _ = pipe.by_ref().take(MAX_OUTPUT).read_to_end(&mut output);
        let _ = io::copy(&mut pipe, &mut io::sink());
        String::from_utf8_lossy(&output).into_owned()
    });

    let is_overdue = || began.elapsed() >= limit;
    if let Ok(Some(status)) = os::child::wait_until(&mut child, POLL, || is_overdue() || holds()) {
        let output = reader.join().unwrap_or_default();
        return Ok(Some(Finished { code: status.code(), output }));
    }

    let _ = child.kill();
    let _ = child.wait();
    if is_overdue() { Err(format!("{program:?} did not end within {limit:?}")) } else { Ok(None) }
}

/// Starts the program, and returns it with the pipe that has all its output.
fn spawn(program: &Path, directory: &Path, arguments: &[&str]) -> io::Result<(Child, PipeReader)> {
    let (reader, writer) = io::pipe()?;

    let child = Command::new(program)
        .args(arguments)
        .current_dir(directory)
        // With it, HAProxy would report to the service manager that the agent is ready, or ends.
        .env_remove(os::child::NOTIFY_SOCKET)
        .stdin(Stdio::null())
        .stdout(writer.try_clone()?)
        .stderr(writer)
        .spawn()?;
    Ok((child, reader))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(program: &str, arguments: &[&str], limit: Duration) -> Result<Finished, String> {
        super::run(program, Path::new("/"), arguments, limit)
    }

    #[test]
    fn a_run_returns_its_status_and_messages() {
        let finished = run("sh", &["-c", "echo no >&2; exit 3"], Duration::from_secs(60)).unwrap();
        assert_eq!(finished, Finished { code: Some(3), output: "no\n".into() });
    }

    #[test]
    fn a_program_that_is_missing_or_never_ends_is_an_error() {
        let error = run("/no/haproxy", &[], Duration::from_secs(60)).unwrap_err();
        assert!(error.contains("\"/no/haproxy\" cannot be started"), "{error}");
        let error = run("sleep", &["1000"], Duration::from_millis(20)).unwrap_err();
        assert!(error.contains("did not end"), "{error}");
    }
}
