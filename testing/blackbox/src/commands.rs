//! Runs commands of the binary against a server and checks their output and exit code.

use std::io::{Read, Write};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use algorithms::sync::lock;
use anyhow::{Context, Result, anyhow, ensure};

use crate::binary::rutter;
use crate::server::{Launch, Server};
use crate::stand_in::{ANY_PORT, Background, response};
use crate::wait::until;

/// The longest that a command may take, on a busy machine too.
const LIMIT: Duration = Duration::from_secs(60);

/// The result of a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ran {
    /// Its exit code, or -1 if a signal ended it.
    pub code: i32,
    /// Its standard output.
    pub out: String,
    /// Its standard error, without the notices of a long wait.
    pub err: String,
}

impl Ran {
    /// Requires this exit code, and all these parts on stdout.
    pub fn has_output(&self, code: i32, parts: &[&str]) -> Result<()> {
        self.has(code, &self.out, parts)
    }

    /// Requires this exit code, and all these parts on stderr.
    pub fn has_error(&self, code: i32, parts: &[&str]) -> Result<()> {
        self.has(code, &self.err, parts)
    }

    fn has(&self, code: i32, text: &str, parts: &[&str]) -> Result<()> {
        let fits = self.code == code && parts.iter().all(|part| text.contains(part));
        ensure!(fits, "expected code {code} with {parts:?}: {self:?}");
        Ok(())
    }
}

/// How commands are run: the agent's address and the environment.
#[derive(Debug, Clone)]
pub struct Cli {
    program: std::path::PathBuf,
    /// The arguments before those of each command.
    leading: Vec<std::ffi::OsString>,
    env: Vec<(String, String)>,
}

impl Cli {
    /// Commands that do not need an agent.
    pub fn new() -> Cli {
        Cli { program: rutter().into(), leading: Vec::new(), env: Vec::new() }
    }

    /// Commands that begin with the program and the arguments of `start`, which ends with the path of rutter.
    pub fn through(start: &Command) -> Cli {
        let leading = start.get_args().map(ToOwned::to_owned).collect();
        Cli { program: start.get_program().into(), leading, env: Vec::new() }
    }

    /// Commands that query this server, whose address is in the environment.
    pub fn of(server: SocketAddr) -> Cli {
        Cli::new().env("CONSUL_HTTP_ADDR", &server.to_string())
    }

    /// The same with another path of the program.
    pub fn program(mut self, path: &Path) -> Cli {
        self.program = path.to_owned();
        self
    }

    /// The same under the name `consul`, through a link that it creates in `directory`.
    pub fn named_consul(&self, directory: &Path) -> Result<Cli> {
        let link = directory.join("consul");
        std::os::unix::fs::symlink(std::path::absolute(&self.program)?, &link)?;

        Ok(self.clone().program(&link))
    }

    /// The same with one more environment variable.
    pub fn env(mut self, name: &str, value: &str) -> Cli {
        self.env.push((name.to_owned(), value.to_owned()));
        self
    }

    /// The command, not started, without the `CONSUL_*` variables of the test's own environment.
    pub fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.args(&self.leading);
        for (name, _) in std::env::vars() {
            if name.starts_with("CONSUL_") || name.starts_with("RUTTER_HTTP_") {
                command.env_remove(name);
            }
        }
        command.env_remove("SHELL").args(words).stdin(Stdio::null());
        command.envs(self.env.iter().map(|(name, value)| (name, value)));
        command
    }

    /// Runs a command.
    pub fn run(&self, words: &[&str]) -> Result<Ran> {
        self.end(words, None)
    }

    /// Runs a command with this text on its stdin.
    pub fn run_with(&self, words: &[&str], stdin: &str) -> Result<Ran> {
        self.end(words, Some(stdin))
    }

    /// Waits until the command ends, and kills it after the time limit.
    fn end(&self, words: &[&str], stdin: Option<&str>) -> Result<Ran> {
        let mut command = self.command(words);
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        if stdin.is_some() {
            command.stdin(Stdio::piped());
        }
        let mut child = command.spawn().with_context(|| format!("{words:?}"))?;
        let out = all_of(child.stdout.take());
        let err = all_of(child.stderr.take());
        if let Some(text) = stdin {
            child.stdin.take().context("stdin is piped")?.write_all(text.as_bytes())?;
        }
        let ended = until("the end of the command", LIMIT, || {
            child.try_wait()?.ok_or_else(|| anyhow!("it is still running"))
        });
        let status = match ended {
            Ok(status) => status,
            Err(error) => {
                child.kill()?;
                child.wait()?;
                return Err(error.context(format!("{words:?}")));
            }
        };
        let text = |reader: Reader| match reader.join() {
            Ok(bytes) => Ok(String::from_utf8(bytes)?),
            Err(_) => Err(anyhow!("a reader panicked")),
        };
        Ok(Ran {
            code: status.code().unwrap_or(-1),
            out: text(out)?,
            err: without_wait_notices(&text(err)?),
        })
    }

    /// The output of a command that must succeed and write nothing to stderr.
    pub fn output(&self, words: &[&str]) -> Result<String> {
        let ran = self.run(words)?;
        ensure!(ran.code == 0 && ran.err.is_empty(), "{words:?}: {ran:?}");
        Ok(ran.out)
    }

    /// Requires exit code 0 and exactly this output.
    pub fn prints(&self, words: &[&str], expected: &str) -> Result<()> {
        let output = self.output(words)?;
        ensure!(output == expected, "{words:?} printed\n{output}\ninstead of\n{expected}");
        Ok(())
    }

    /// Requires this exit code, no output, and on stderr exactly this error after the common prefix; nothing if it is empty.
    pub fn fails(&self, words: &[&str], code: i32, diagnostic: &str) -> Result<()> {
        let ran = self.run(words)?;
        let prefix = if diagnostic.is_empty() { "" } else { "Error: " };
        let expected = Ran { code, out: String::new(), err: format!("{prefix}{diagnostic}") };
        ensure!(ran == expected, "{words:?}: {ran:?}\ninstead of {expected:?}");
        Ok(())
    }
}

impl Default for Cli {
    fn default() -> Cli {
        Cli::new()
    }
}

/// Starts an agent in memory, and returns it with commands that query it.
pub fn dev_agent() -> Result<(Server, Cli)> {
    let server = Launch::dev().start()?;
    let cli = server.cli();
    Ok((server, cli))
}

type Reader = std::thread::JoinHandle<Vec<u8>>;

/// Reads a pipe to its end on another thread.
fn all_of(pipe: Option<impl Read + Send + 'static>) -> Reader {
    std::thread::spawn(move || {
        let mut bytes = Vec::new();
        if let Some(mut pipe) = pipe {
            // A read error means that the program has ended; the part read so far is used.
            let _ = pipe.read_to_end(&mut bytes);
        }
        bytes
    })
}

/// Removes what a command says after two seconds of waiting, because that depends on the load of the machine.
pub fn without_wait_notices(text: &str) -> String {
    text.split_inclusive('\n').filter(|line| !line.starts_with("Still waiting for ")).collect()
}

/// The same text with each UUID as `<uuid>`.
pub fn without_ids(text: &str) -> String {
    let shape = |at: usize, c: char| match at {
        8 | 13 | 18 | 23 => c == '-',
        _ => c.is_ascii_hexdigit(),
    };
    let chars: Vec<char> = text.chars().collect();
    let mut out = String::new();
    let mut at = 0;
    while at < chars.len() {
        let is_id = chars.len() >= at + 36 && (0..36).all(|n| shape(n, chars[at + n]));
        if is_id {
            out.push_str("<uuid>");
            at += 36;
        } else {
            out.push(chars[at]);
            at += 1;
        }
    }
    out
}

/// A server that records the head of the last request and always returns the same response.
#[derive(Debug)]
pub struct Recorder {
    /// Where it listens.
    pub addr: SocketAddr,
    last: Arc<Mutex<String>>,
}

impl Recorder {
    /// Returns this status and body for each request.
    pub fn start(status: &'static str, body: &'static str) -> Result<Recorder> {
        let last = Arc::<Mutex<String>>::default();

        let recorded = Arc::clone(&last);
        let server = Background::answering(ANY_PORT, move |request| {
            lock(&recorded).clone_from(&request.head);
            response(status, body)
        })?;
        Ok(Recorder { addr: server.detach(), last })
    }

    /// The head of the last request.
    pub fn last(&self) -> String {
        lock(&self.last).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uuids_in_a_text_are_replaced() {
        let text = "a 11111111-2222-3333-4444-55555555abcd b 1111-";
        assert_eq!(without_ids(text), "a <uuid> b 1111-");
    }
}
