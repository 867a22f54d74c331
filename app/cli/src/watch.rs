//! `rutter watch`: prints the result of a query, or runs a program each time it changes.
//!
//! Without a program, the command prints the first result and exits. A program is run for the first
//! result and each new one, with the JSON on its stdin and the index in `CONSUL_INDEX`.

use client::watch::{Plan, Subject, Watcher};

use super::child::{self, Forwarded, ProcessTree};
use super::dialect::Dialect;
use super::failure::{CommandFailure, Outcome};
use super::flags::ConnectionFlags;
use super::output;
use bytes::Bytes;
use clap::{ArgAction, Args};
use client::Client;
use http::Method;
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use serde_json::Value;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::AsyncWriteExt;

/// The time before a retry; multiplied by the square of the number of failures in a row.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// The maximum time before a retry.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(180);

/// Watches for changes and runs a program on each.
#[derive(Args)]
#[command(
    long_about = "Prints the result of a query as JSON. Given a program, runs it on every change of the result, with the \
                  JSON on its stdin and the index in CONSUL_INDEX, until the program fails. It then exits with the \
                  program's status, or with 1 under the name consul.",
    after_help = "Examples:\n  $ rutter watch -type=services\n  $ rutter watch -type=service -service=web -passingonly=true\n  \
                  $ rutter watch -type=key -key=redis/config 'cat > /tmp/config.json'\n  \
                  $ rutter watch -type=checks -state=critical -shell=false ./alarm"
)]
pub struct Watch {
    #[command(flatten)]
    subject: Subject,
    /// Run the program through $SHELL or /bin/sh
    #[arg(long, action = ArgAction::Set, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_value = "true",
          default_missing_value = "true", value_parser = super::go_bool)]
    shell: bool,
    #[command(flatten)]
    connection: ConnectionFlags,
    /// The program with its arguments
    #[arg(value_name = "PROGRAM", allow_hyphen_values = true)]
    program: Vec<String>,
}

impl Watch {
    /// Prints the result once, or runs the program until it fails.
    pub async fn run(self, dialect: Dialect) -> Outcome {
        let plan =
            Plan::of(&self.subject, self.connection.datacenter.as_deref(), self.connection.stale)
                .map_err(|error| error.to_string())?;
        let client = self.connection.client()?;
        let mut shutdown = child::listen_for_stop()?;
        client.check_agent().await?;

        let mut handler = None;
        tokio::select! {
            done = self.follow(&client, plan, &mut handler) => {
                return match dialect {
                    Dialect::Rutter => done,
                    Dialect::Consul => done.map_err(|failure| CommandFailure { code: 1, ..failure }),
                };
            }
            _ = shutdown.next() => {}
        }

        // Nobody would wait for the program any more, and it could overlap with that of a restarted watch.
        if let Some(mut handler) = handler {
            handler.signal(Signal::SIGTERM);
        }
        Ok(())
    }

    /// While the program runs, `handler` has its processes.
    async fn follow(
        &self,
        client: &Client,
        plan: Plan,
        handler: &mut Option<ProcessTree>,
    ) -> Outcome {
        let path = plan.path.clone();
        let mut follower = Watcher::new(plan);
        let mut failures = 0;
        loop {
            let response = client.send(Method::GET, &path, &follower.query(), Bytes::new()).await;
            let change = match response.and_then(|response| follower.accept(&response)) {
                Ok(change) => change,
                // A watch with a program continues when the agent restarts.
                Err(error) if !self.program.is_empty() && error.is_transient() => {
                    failures += 1;
                    let pause = retry_delay(failures);
                    let kind = &self.subject.kind;
                    let seconds = pause.as_secs();
                    output::eprint(&format!(
                        "Watch (type: {kind}) errored: {error}, retry in {seconds}s"
                    ));
                    tokio::time::sleep(pause).await;
                    follower.restart();
                    continue;
                }
                Err(error) => return Err(format!("cannot query the agent: {error}").into()),
            };
            failures = 0;
            let Some((index, result)) = change else { continue };
            if self.program.is_empty() {
                return output::print_json(result, "    ");
            }
            self.run_program(&index, result, handler).await?;
        }
    }

    async fn run_program(
        &self,
        index: &str,
        result: &Value,
        handler: &mut Option<ProcessTree>,
    ) -> Outcome {
        let mut forwarded = Forwarded::listen()?;
        let mut command =
            child::command(&self.program, self.shell).map_err(|error| error.to_string())?;
        command.env("CONSUL_INDEX", index).env_remove(os::child::NOTIFY_SOCKET);
        command.stdin(Stdio::piped());
        let spawned = command.spawn();
        let mut child = spawned.map_err(|error| format!("cannot start the program: {error}"))?;
        *handler = child.id().map(|id| ProcessTree::of(Pid::from_raw(id.cast_signed())));

        let stdin = child.stdin.take();
        let text = format!("{result}\n");
        let written = async {
            if let Some(mut stdin) = stdin {
                // A program may exit without reading its stdin.
                let _ = stdin.write_all(text.as_bytes()).await;
            }
        };
        let (_, ended) = tokio::join!(written, child::wait(&mut child, &mut forwarded));
        *handler = None;

        ended.map_err(|error| CommandFailure {
            text: format!("the program has failed: {error}"),
            code: error.exit_code(),
        })
    }
}

fn retry_delay(failures: u32) -> Duration {
    RETRY_DELAY.saturating_mul(failures.saturating_mul(failures)).min(MAX_RETRY_DELAY)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_retry_delay_grows_to_three_minutes() {
        assert_eq!(retry_delay(1), Duration::from_secs(5));
        assert_eq!(retry_delay(3), Duration::from_secs(45));
        assert_eq!(retry_delay(u32::MAX), Duration::from_secs(180));
    }
}
