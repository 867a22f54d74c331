//! Docker checks: a program runs in a container, and its exit code counts as that of a script.
//!
//! Docker's API cannot end such a program, so it keeps running after a timeout. Errors have Consul's texts.

use super::script::timed_out;
use super::tail::Tail;
use super::{Limits, Observation, Probe};
use model::{CheckDefinition, Status};
use net::client::{self, Response};
use net::docker::{Daemon, DockerError};
use os::SecretCommand;
use rutter_core::BoxFuture;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The most bytes of a response in JSON.
const MAX_RESPONSE: usize = 1 << 20;
/// The pause between two requests for the exit code of a program that has closed its output.
const POLL: Duration = Duration::from_millis(50);

/// The Docker probe.
pub const PROBE: Probe = Probe {
    name: "docker",
    matches: |check| !check.script_args.is_empty() && !check.docker_container_id.is_empty(),
    run,
};

fn run(definition: Arc<CheckDefinition>, limits: Limits) -> BoxFuture<'static, Observation> {
    Box::pin(async move {
        let mut output = Tail::new(limits.output);
        let ended =
            timeout(limits.timeout, execute(&definition, limits.timeout, &mut output)).await;
        let output = without_command_line(output.captured(), &definition);
        match ended {
            Ok(Ok(0)) => Observation { status: Status::Passing, output },
            Ok(Ok(1)) => Observation { status: Status::Warning, output },
            Ok(Ok(_)) => Observation::critical(output),
            Ok(Err(why)) => Observation::critical(why),
            Err(_) => Observation::critical(timed_out(limits.timeout, &output)),
        }
    })
}

/// Docker quotes a program that it cannot find, which happens whenever a whole command line is given as the program.
fn without_command_line(output: String, definition: &CheckDefinition) -> String {
    match definition.script_args.first() {
        Some(line) if line.contains(' ') => {
            output.replace(line.as_str(), &SecretCommand::new(line.as_str()).to_string())
        }
        _ => output,
    }
}

/// Runs the program and returns its exit code.
async fn execute(
    definition: &CheckDefinition,
    limit: Duration,
    output: &mut Tail,
) -> Result<i64, String> {
    let daemon = Daemon::from_environment().map_err(|error| error.to_string())?;
    // The timeout of the check ends the run before these do.
    let longer = limit.saturating_mul(2);
    let limits = client::Limits { connect: longer, silence: longer, total: None };
    let container = definition.docker_container_id.as_str().trim_start_matches('/');
    let failed = |step| move |error| explain(step, container, error);

    let words: Vec<&str> = definition.script_args.iter().map(|word| word.as_str()).collect();
    let body = json!({"AttachStdout": true, "AttachStderr": true, "Cmd": words}).to_string();
    let created = daemon.post(&["containers", container, "exec"], body, limits).await;
    let created = read(created).await.map_err(failed("create"))?;
    let id = created["Id"].as_str();
    let id =
        id.ok_or_else(|| format!("create exec response for container {container} has no id"))?;

    let body = json!({"Detach": false, "Tty": false}).to_string();
    let mut started =
        daemon.post(&["exec", id, "start"], body, limits).await.map_err(failed("start"))?;
    let mut frames = Frames::default();
    // The exit code decides, also if the daemon resets the connection at the end of the output.
    while let Ok(Some(part)) = started.body.next().await {
        frames.push(&part, output);
    }
    loop {
        let state = read(daemon.get(&["exec", id, "json"], &[], limits).await).await;
        let state = state.map_err(failed("inspect"))?;
        match state["ExitCode"].as_i64() {
            Some(code) if state["Running"] != true => return Ok(code),
            _ => sleep(POLL).await,
        }
    }
}

async fn read(response: Result<Response, DockerError>) -> Result<Value, DockerError> {
    let body = response?.body.read(MAX_RESPONSE).await?;
    serde_json::from_slice(&body)
        .map_err(|error| DockerError::Failed(format!("the response cannot be parsed: {error}")))
}

fn explain(step: &str, container: &str, error: DockerError) -> String {
    match error {
        DockerError::Status { status: 404, .. } => {
            format!("{step} exec failed for unknown container {container}")
        }
        DockerError::Status { status: 409, .. } => {
            format!("{step} exec failed since container {container} is paused or stopped")
        }
        DockerError::Status { .. } => {
            format!("{step} exec failed for container {container} with {error}")
        }
        DockerError::Failed(why) => format!("{step} exec failed for container {container}: {why}"),
    }
}

/// Joins the frames in which Docker sends stdout and stderr. Each begins with the number of its stream, three zeros and
/// its length in four bytes.
#[derive(Default)]
struct Frames {
    header: Vec<u8>,
    /// How many bytes of the current frame are still to come.
    left: usize,
}

impl Frames {
    fn push(&mut self, mut bytes: &[u8], output: &mut Tail) {
        while let Some((first, rest)) = bytes.split_first() {
            if self.left > 0 {
                let (content, rest) = bytes.split_at(self.left.min(bytes.len()));
                output.push(content);
                self.left -= content.len();
                bytes = rest;
                continue;
            }
            self.header.push(*first);
            bytes = rest;
            if let [_, _, _, _, a, b, c, d] = self.header[..] {
                self.left = u32::from_be_bytes([a, b, c, d]) as usize;
                self.header.clear();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_joined_wherever_they_are_cut() {
        let stream = b"\x01\0\0\0\0\0\0\x04out \x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\x03err";
        for size in 1..=stream.len() {
            let mut frames = Frames::default();
            let mut output = Tail::new(100);
            stream.chunks(size).for_each(|part| frames.push(part, &mut output));
            assert_eq!(output.text(), "out err", "parts of {size}");
        }
    }
}
