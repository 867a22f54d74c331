//! Script checks: exit code 0 is passing, 1 is warning, everything else is critical.
//!
//! A script runs without a shell, under a guard process ([`os::child`]). The guard kills the
//! script and all its child processes on timeout, when the script itself has exited, and when this
//! agent ends for any reason.

use super::tail::Tail;
use super::{Limits, Observation, Probe};
use model::{CheckDefinition, Status};
use os::SecretCommand;
use os::child::{Guarded, Message, OURSELVES};
use rutter_core::BoxFuture;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// The default timeout of a script.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

/// The script probe.
pub const PROBE: Probe = Probe {
    name: "script",
    matches: |check| !check.script_args.is_empty() && check.docker_container_id.is_empty(),
    run,
};

fn run(definition: Arc<CheckDefinition>, limits: Limits) -> BoxFuture<'static, Observation> {
    Box::pin(async move {
        let words = definition.script_args.iter().map(|word| word.as_str());
        match Guarded::start(words, limits.open_files) {
            Ok(guarded) => observe(guarded, &definition, limits).await,
            Err(error) => Observation::critical(format!(
                "the guard of the script could not be started from {OURSELVES}: {error}"
            )),
        }
    })
}

async fn observe(mut script: Guarded, definition: &CheckDefinition, limits: Limits) -> Observation {
    let mut output = Tail::new(limits.output);
    let ended = timeout(limits.timeout, script.ended(|bytes| output.push(bytes))).await;
    script.finish(|bytes| output.push(bytes)).await;
    let output = output.captured();
    match ended {
        Ok(Some(Message::Exited(0))) => Observation { status: Status::Passing, output },
        Ok(Some(Message::Exited(1))) => Observation { status: Status::Warning, output },
        Ok(Some(Message::Exited(_) | Message::Signalled(_))) => Observation::critical(output),
        Ok(Some(Message::NotStarted(number))) => {
            let error = io::Error::from_raw_os_error(number);
            Observation::critical(not_started(definition, &error))
        }
        Ok(None) => Observation::critical("the guard of the script was killed"),
        Err(_) => Observation::critical(timed_out(limits.timeout, &output)),
    }
}

/// The output of a run that took too long.
pub fn timed_out(limit: Duration, output: &str) -> String {
    let nanos = i64::try_from(limit.as_nanos()).unwrap_or(i64::MAX);
    let text = format!("Timed out ({}) running check", gocompat::duration::format(nanos));
    if output.is_empty() { text } else { format!("{text}\n\n{output}") }
}

/// Go's error text for a program that cannot be started.
fn not_started(definition: &CheckDefinition, error: &io::Error) -> String {
    let program = definition.script_args.first().map_or("", |word| word.as_str());
    let program = SecretCommand::new(program);

    let why = match error.kind() {
        io::ErrorKind::NotFound if !program.expose().contains('/') => {
            let program = gocompat::quote(&program.to_string());
            return format!("exec: {program}: executable file not found in $PATH");
        }
        io::ErrorKind::NotFound => "no such file or directory".to_owned(),
        io::ErrorKind::PermissionDenied => "permission denied".to_owned(),
        _ => error.to_string(),
    };
    format!("fork/exec {program}: {why}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timed_out_script_shows_its_output_until_then() {
        let half_a_minute = Duration::from_secs(30);
        assert_eq!(timed_out(half_a_minute, ""), "Timed out (30s) running check");
        assert_eq!(timed_out(half_a_minute, "x"), "Timed out (30s) running check\n\nx");
        assert_eq!(timed_out(Duration::from_millis(1500), ""), "Timed out (1.5s) running check");
    }

    #[test]
    fn a_program_that_cannot_be_started_is_named() {
        let check = |program: &str, number, expected: &str| {
            let definition =
                CheckDefinition { script_args: vec![program.into()], ..Default::default() };
            let error = io::Error::from_raw_os_error(number);
            assert_eq!(not_started(&definition, &error), expected);
        };
        check("nope", 2, "exec: \"nope\": executable file not found in $PATH");
        check("/nope", 2, "fork/exec /nope: no such file or directory");
        check("/etc/passwd", 13, "fork/exec /etc/passwd: permission denied");
    }
}
