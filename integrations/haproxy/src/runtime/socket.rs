//! The client of HAProxy's runtime socket.
//!
//! A connection lasts for one batch of commands, because an open one would keep the worker alive after a reload. In
//! interactive mode each reply is followed by a prompt, so replies can be matched with their commands; without it, some
//! replies end with an empty line and others do not.

use super::state::Identity;
use std::io;
use std::path::PathBuf;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

/// How long HAProxy may take for a batch.
const LIMIT: Duration = Duration::from_secs(3);

/// The longest response to a batch. The state of 100,000 servers has 10 MB.
const MAX_RESPONSE: u64 = 64 << 20;

/// What follows each reply.
const PROMPT: &str = "\n> ";

/// HAProxy's runtime socket.
#[derive(Debug, Clone)]
pub struct Socket {
    path: PathBuf,
}

impl Socket {
    /// Does not connect yet.
    pub fn new(path: PathBuf) -> Socket {
        Socket { path }
    }

    /// Executes commands in this order and returns the reply to each, without the empty lines at its end.
    ///
    /// After an error any number of them may have been executed.
    pub async fn execute(&self, commands: &[String]) -> io::Result<Vec<String>> {
        self.run(None, commands).await
    }

    /// Like [`Socket::execute`], but fails without executing anything if another worker has taken over the socket.
    pub async fn execute_in(&self, worker: u32, commands: &[String]) -> io::Result<Vec<String>> {
        self.run(Some(worker), commands).await
    }

    /// Sends a command whose response has no end. The connection keeps its worker alive after a reload, until it is dropped.
    pub async fn follow(&self, command: &str) -> io::Result<UnixStream> {
        let mut stream = UnixStream::connect(&self.path).await?;

        stream.write_all(format!("set timeout cli 86400; {command}\n").as_bytes()).await?;
        Ok(stream)
    }

    async fn run(&self, worker: Option<u32>, commands: &[String]) -> io::Result<Vec<String>> {
        if commands.is_empty() {
            return Ok(Vec::new());
        }
        let response = tokio::time::timeout(LIMIT, self.exchange(worker, commands))
            .await
            .map_err(|_| {
                let detail = format!("no response within {} seconds", LIMIT.as_secs());
                io::Error::new(io::ErrorKind::TimedOut, detail)
            })??;
        replies(&response, commands.len()).ok_or_else(|| {
            io::Error::new(io::ErrorKind::UnexpectedEof, "the response does not end as expected")
        })
    }

    async fn exchange(&self, worker: Option<u32>, commands: &[String]) -> io::Result<String> {
        let (reader, mut writer) = UnixStream::connect(&self.path).await?.into_split();
        let mut reader = reader.take(MAX_RESPONSE);
        let mut request = format!("{}\nquit\n", commands.join("\n"));
        let mut response = Vec::new();

        match worker {
            None => request.insert_str(0, "prompt\n"),
            Some(worker) => {
                writer.write_all(b"prompt\nshow info\n").await?;
                expect_worker(&mut reader, worker).await?;
                response.extend_from_slice(PROMPT.as_bytes());
            }
        }

        // Reads meanwhile, because HAProxy stops reading when nobody takes its replies.
        let (_, _) = tokio::try_join!(
            async { writer.write_all(request.as_bytes()).await },
            reader.read_to_end(&mut response)
        )?;
        Ok(String::from_utf8_lossy(&response).into_owned())
    }
}

/// Reads the reply to `show info`, and requires that it comes from this worker.
async fn expect_worker(reader: &mut (impl AsyncRead + Unpin), worker: u32) -> io::Result<()> {
    let mut reply = Vec::new();

    // The first prompt precedes the reply.
    while reply.len() <= PROMPT.len() || !reply.ends_with(PROMPT.as_bytes()) {
        if reader.read_buf(&mut reply).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }

    match Identity::parse(&String::from_utf8_lossy(&reply)) {
        Some(identity) if identity.pid == worker => Ok(()),
        _ => Err(io::Error::other("another worker has taken over")),
    }
}

/// The replies in a response; `None` if their number is wrong.
fn replies(response: &str, count: usize) -> Option<Vec<String>> {
    let mut parts = response.split(PROMPT);
    let greeting = parts.next()?;
    let replies: Vec<String> =
        parts.by_ref().take(count).map(|reply| reply.trim_end().to_owned()).collect();
    let rest = parts.next()?;
    let is_whole = greeting.is_empty()
        && replies.len() == count
        && rest.trim().is_empty()
        && parts.next().is_none();
    is_whole.then_some(replies)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(response: &str, count: usize, expected: Option<&[&str]>) {
        let expected =
            expected.map(|replies| replies.iter().map(|reply| (*reply).to_owned()).collect());
        assert_eq!(replies(response, count), expected, "{response:?}");
    }

    #[test]
    fn each_reply_belongs_to_its_command() {
        check(
            "\n> \n> No such server.\n> New server registered.\n\n> ",
            3,
            Some(&["", "No such server.", "New server registered."]),
        );
        check("\n> 1\n# be_id\n3 b\n\n> ", 1, Some(&["1\n# be_id\n3 b"]));
        check("\n> \n> ", 2, None);
        check("\n> \n> \n> ", 1, None);
        check("\n> No such", 1, None);
        check("", 1, None);
    }

    #[tokio::test]
    async fn a_missing_socket_is_an_error() {
        let directory = tempfile::tempdir().unwrap();
        let socket = Socket::new(directory.path().join("none"));
        let error = socket.execute(&["show info".to_owned()]).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::NotFound);
    }

    #[tokio::test(start_paused = true)]
    async fn a_haproxy_that_hangs_is_an_error() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("socket");
        let _listener = tokio::net::UnixListener::bind(&path).unwrap();
        let error = Socket::new(path).execute(&["show info".to_owned()]).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }
}
