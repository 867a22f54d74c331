//! Child programs that cannot outlive this process.
//!
//! Each runs under a [`guard`], in a process group of its own. All that it has started is killed when it has
//! ended, when its caller finishes or drops it, and when this process ends, in whatever way. The guard does it,
//! since it finds what has left the group too; this side only closes its end of the socket, and kills the group
//! where the guard could not.

mod guard;
mod search;
mod wait;

pub use guard::{Message, NOTIFY_SOCKET, WORD, children_of, run};
pub use search::find_program;
pub use wait::{kill_group, wait_until};

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use std::ffi::OsStr;
use std::io;
use std::os::fd::OwnedFd;
use std::process::{Output, Stdio};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::net::unix::pipe;
use tokio::process::{Child, Command};
use tokio::time::timeout;

/// This program, as it was started, even if its file was replaced since.
pub const OURSELVES: &str = "/proc/self/exe";

/// How long the last output of a group that was killed is waited for: what was left alive may hold the
/// pipe open.
const LAST_OUTPUT: Duration = Duration::from_secs(1);

/// How long a guard may take to end what it guards, before its group is killed over its head.
const END_LIMIT: Duration = guard::SWEEP_LIMIT.saturating_mul(2);

/// The longest message of a guard.
const MAX_MESSAGE: usize = 64;

/// The most bytes that are read of each output of an [`Unguarded`] program.
const MAX_OUTPUT: u64 = 1 << 20;

/// A running program with its guard. Dropped, it ends.
pub struct Guarded {
    group: Group,
    guard: UnixStream,
    output: pipe::Receiver,
    /// Whether the guard has reported the end, or is gone.
    is_over: bool,
}

impl Guarded {
    /// Starts a program by its words, with a soft limit on open files or this process's own.
    ///
    /// Its standard input is empty. The error is about the guard; of the program itself
    /// [`Message::NotStarted`] reports it.
    pub fn start(
        words: impl IntoIterator<Item = impl AsRef<OsStr>>,
        open_files: Option<u64>,
    ) -> io::Result<Guarded> {
        let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
        ours.set_nonblocking(true)?;
        let (output, written) = io::pipe()?;
        let mut command = Command::new(OURSELVES);
        command
            .arg0("rutter")
            .arg(WORD)
            .arg(guard::limit_word(open_files))
            .args(words)
            .stdin(Stdio::from(OwnedFd::from(theirs)))
            .stdout(written.try_clone()?)
            .stderr(written);
        Ok(Guarded {
            group: Group::start(&mut command)?,
            guard: UnixStream::from_std(ours)?,
            output: pipe::Receiver::from_owned_fd(output.into())?,
            is_over: false,
        })
    }

    /// Waits until the program and all that it has started have ended, and hands over what they write
    /// meanwhile; `None` where the guard was killed.
    pub async fn ended(&mut self, mut written: impl FnMut(&[u8])) -> Option<Message> {
        let Guarded { guard, output, .. } = self;
        let mut line = Vec::new();
        let mut is_open = true;
        while line.len() < MAX_MESSAGE {
            let mut part = [0; MAX_MESSAGE];
            tokio::select! {
                read = guard.read(&mut part) => match read {
                    Ok(length) if length > 0 => line.extend_from_slice(&part[..length]),
                    _ => break,
                },
                more = take_output(output, &mut written), if is_open => is_open = more,
            }
        }
        self.is_over = true;
        Message::read(std::str::from_utf8(&line).ok()?)
    }

    /// Ends whatever still runs, and hands over the rest of the output.
    pub async fn finish(mut self, mut written: impl FnMut(&[u8])) {
        if !self.is_over {
            // The guard ends everything, and itself last: with it goes its end of the socket.
            let _ = self.guard.shutdown().await;
            let _ = timeout(END_LIMIT, self.ended(&mut written)).await;
        }
        // Before the guard is waited for: until then nobody else can have the group's number.
        self.group.kill();
        let last = async { while take_output(&mut self.output, &mut written).await {} };
        let _ = timeout(LAST_OUTPUT, last).await;
        let _ = self.group.0.wait().await;
    }
}

/// Takes some output; returns whether there may be more.
async fn take_output(output: &mut pipe::Receiver, written: &mut impl FnMut(&[u8])) -> bool {
    let mut chunk = [0; 4096];
    match output.read(&mut chunk).await {
        Ok(0) | Err(_) => false,
        Ok(length) => {
            written(&chunk[..length]);
            true
        }
    }
}

/// A guard that was not waited for, and all that runs in its group.
///
/// It is not killed where it is dropped: the socket closes then, and the guard ends everything.
struct Group(Child);

impl Group {
    fn start(command: &mut Command) -> io::Result<Group> {
        command.env_remove(NOTIFY_SOCKET).process_group(0).spawn().map(Group)
    }

    fn kill(&self) {
        // Without an id the child was waited for, and the number may belong to another process.
        let id = self.0.id().and_then(|id| i32::try_from(id).ok());
        if let Some(id) = id {
            // Fails only where all of it has ended.
            let _ = killpg(Pid::from_raw(id), Signal::SIGKILL);
        }
    }
}

/// A program without a guard, whose two outputs are kept apart. Its group is killed if it is dropped while it runs.
pub struct Unguarded(Group);

impl Unguarded {
    /// Starts a program with an empty standard input, and a pipe for each output.
    pub fn start(command: &mut Command) -> io::Result<Unguarded> {
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());

        Group::start(command).map(Unguarded)
    }

    /// Waits for the program's end, without a time limit. Each output is closed after its first MiB.
    pub async fn output(mut self) -> io::Result<Output> {
        let child = &mut self.0.0;
        let (stdout, stderr) =
            tokio::try_join!(read_limited(child.stdout.take()), read_limited(child.stderr.take()))?;

        // This comes last, because the group can no longer be killed once its leader was waited for.
        let status = child.wait().await?;

        Ok(Output { status, stdout, stderr })
    }
}

impl Drop for Unguarded {
    fn drop(&mut self) {
        self.0.kill();
    }
}

async fn read_limited(output: Option<impl AsyncRead + Unpin>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    output.expect("both outputs are pipes").take(MAX_OUTPUT).read_to_end(&mut bytes).await?;

    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_outputs_of_a_program_are_kept_apart_and_limited() {
        let mut command = Command::new("sh");
        command.args(["-c", "echo why >&2; head -c 2000000 /dev/zero 2> /dev/null; exit 3"]);

        let output = Unguarded::start(&mut command).unwrap().output().await.unwrap();

        assert_eq!(output.status.code(), Some(3));
        assert_eq!(output.stdout.len() as u64, MAX_OUTPUT);
        assert_eq!(output.stderr, b"why\n");
    }
}
