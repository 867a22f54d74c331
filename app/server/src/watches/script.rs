//! Runs a program with the result of a watch.
//!
//! Unlike the program of a check, it has no guard (`os::child`): handlers often start or restart a daemon, which must
//! outlive them. Only a handler that has to be ended is killed with its process group.

use super::Output;
use client::child;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use os::SecretCommand;
use std::convert::Infallible;
use std::io;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::unix::pipe::Receiver;
use tokio::process::Child;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::warn;

/// After this time, a warning shows that a handler delays its watch.
pub const SLOW: Duration = Duration::from_secs(60);

/// After this time, a handler is ended, so that its watch goes on.
const RUN_LIMIT: Duration = Duration::from_secs(3600);

/// The time between SIGTERM and SIGKILL.
const END_LIMIT: Duration = Duration::from_secs(1);

/// How long the last output of a handler is awaited; what it has started may keep the pipe open.
const LAST_OUTPUT: Duration = Duration::from_millis(100);

/// The program of a watch.
pub struct Program<'w> {
    /// The name of the watch.
    pub watch: &'w str,
    /// The program with its arguments.
    pub words: &'w [String],
    /// Whether the words are a command line for a shell.
    pub shell: bool,
}

impl Program<'_> {
    /// Runs it with the JSON on its standard input, until it exits or `stop` is cancelled.
    pub async fn run(
        &self,
        index: &str,
        json: &str,
        output: &mut Output,
        stop: &CancellationToken,
    ) -> Result<(), String> {
        let started = self.start(index);
        let (mut child, mut pipe) = started.map_err(|error| {
            format!("cannot start {:?}: {error}", SecretCommand::new(&self.words[0]))
        })?;
        let stdin = child.stdin.take();
        let write = async {
            if let Some(mut stdin) = stdin {
                // A program may exit without reading it.
                let _ = stdin.write_all(json.as_bytes()).await;
            }
        };
        let talk = async {
            tokio::join!(write, read(&mut pipe, output));
            std::future::pending::<Infallible>().await
        };
        let result = tokio::select! {
            status = child.wait() => match status {
                Ok(status) => child::check_status(status).map_err(|error| error.to_string()),
                Err(error) => Err(error.to_string()),
            },
            never = talk => match never {},
            () = self.too_long() => Err(format!("it was ended after {} s", RUN_LIMIT.as_secs())),
            () = stop.cancelled() => Ok(()),
        };
        end(&mut child).await;
        if timeout(LAST_OUTPUT, read(&mut pipe, output)).await.is_err() {
            // With the pipe closed, a daemon would get SIGPIPE.
            tokio::spawn(async move { tokio::io::copy(&mut pipe, &mut tokio::io::sink()).await });
        }
        result
    }

    fn start(&self, index: &str) -> io::Result<(Child, Receiver)> {
        let (pipe, written) = io::pipe()?;
        let pipe = Receiver::from_owned_fd(pipe.into())?;
        let mut command = child::command(self.words, self.shell).map_err(io::Error::other)?;
        command.env("CONSUL_INDEX", index).env_remove(os::child::NOTIFY_SOCKET);
        command.stdin(Stdio::piped()).stdout(written.try_clone()?).stderr(written);
        Ok((command.process_group(0).spawn()?, pipe))
    }

    async fn too_long(&self) {
        sleep(SLOW).await;
        warn!(
            watch = self.watch,
            "a watch handler has run for a minute; later results wait for it"
        );
        sleep(RUN_LIMIT - SLOW).await;
    }
}

/// Reads until all writers have closed the pipe.
async fn read(pipe: &mut Receiver, output: &mut Output) {
    let mut chunk = [0; 4096];
    while let Ok(length @ 1..) = pipe.read(&mut chunk).await {
        output.add(&chunk[..length]);
    }
}

/// Ends a program that still runs, with its process group.
async fn end(child: &mut Child) {
    // Until the program is waited for, no other group can have its number.
    let Some(group) = child.id().and_then(|id| i32::try_from(id).ok()) else { return };
    // Errors mean that all of it has ended.
    let _ = killpg(Pid::from_raw(group), Signal::SIGTERM);
    sleep(END_LIMIT).await;
    let _ = killpg(Pid::from_raw(group), Signal::SIGKILL);
    let _ = timeout(END_LIMIT, child.wait()).await;
}
