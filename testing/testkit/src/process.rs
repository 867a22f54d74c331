//! The launcher of tests and benchmarks: starts a program, keeps its output, waits for it, and ends it by its process id.

mod signals;

use std::fmt::Debug;
use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::wait::{SOON, until};

/// A process that ended before it responded.
#[derive(Debug, Clone, Copy)]
pub struct Died(pub ExitStatus);

impl std::fmt::Display for Died {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the process ended: {}", self.0)
    }
}

impl std::error::Error for Died {}

impl Died {
    /// Whether it was killed by a signal.
    pub fn killed(error: &anyhow::Error) -> bool {
        error.downcast_ref::<Died>().is_some_and(|died| died.0.code().is_none())
    }
}

/// Whether a process exists and has not ended; it need not be a child of the test.
pub fn is_running(pid: impl std::fmt::Display) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit_once(") ").is_some_and(|(_, rest)| !rest.starts_with(['Z', 'X']))
}

/// A started process, which is killed when this value is dropped.
#[derive(Debug)]
pub struct Process {
    child: Mutex<Child>,
    output: Output,
    readers: Vec<JoinHandle<()>>,
    kept: Vec<Box<dyn Debug + Send + Sync>>,
}

/// Where stdout and stderr go, both together.
#[derive(Debug)]
enum Output {
    Memory(Arc<Mutex<String>>),
    File(PathBuf),
    /// Where the caller has sent them.
    Elsewhere,
}

impl Process {
    /// Starts a command without input, and keeps its output in memory.
    pub fn capture(command: &mut Command) -> Result<Process> {
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut process = Process::spawn(command)?;

        let text = Arc::default();
        let stdout = process.take_stdout()?;
        let stderr = lock(&process.child).stderr.take().context("stderr is not piped")?;
        process.readers = vec![read_lines(stdout, &text), read_lines(stderr, &text)];
        process.output = Output::Memory(text);
        Ok(process)
    }

    /// Starts a command without input, and writes its output to a new file. This needs no threads, which would disturb a
    /// benchmark with hundreds of processes.
    pub fn log_to(command: &mut Command, path: &Path) -> Result<Process> {
        let log = File::create(path).with_context(|| format!("create {}", path.display()))?;
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);

        let mut process = Process::spawn(command)?;
        process.output = Output::File(path.to_owned());
        Ok(process)
    }

    /// Starts a command with the input and output that the caller has chosen.
    pub fn spawn(command: &mut Command) -> Result<Process> {
        let child = command.spawn().with_context(|| format!("{command:?}"))?;

        let child = Mutex::new(child);
        Ok(Process { child, output: Output::Elsewhere, readers: Vec::new(), kept: Vec::new() })
    }

    /// Keeps something that the process needs, such as its directory, until the process is gone.
    pub fn keep(&mut self, value: impl Debug + Send + Sync + 'static) {
        self.kept.push(Box::new(value));
    }

    /// Its process id.
    pub fn pid(&self) -> u32 {
        lock(&self.child).id()
    }

    /// The pipe to its input, if the command had one.
    pub fn take_stdin(&mut self) -> Result<ChildStdin> {
        lock(&self.child).stdin.take().context("stdin is not piped")
    }

    /// The pipe from its output, if the command had one.
    pub fn take_stdout(&mut self) -> Result<ChildStdout> {
        lock(&self.child).stdout.take().context("stdout is not piped")
    }

    /// All output so far.
    pub fn output(&self) -> String {
        match &self.output {
            Output::Memory(text) => lock(text).clone(),
            Output::File(path) => {
                String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).into_owned()
            }
            Output::Elsewhere => String::new(),
        }
    }

    /// Waits until the output contains all these texts, and returns it. Output may arrive later than the event that it
    /// describes, because other threads read the pipes.
    pub fn wait_for_output(&self, words: &[&str]) -> Result<String> {
        until("its output", SOON, || {
            let output = self.output();
            match words.iter().find(|word| !output.contains(**word)) {
                Some(missing) => bail!("{missing:?} is not in:\n{output}"),
                None => Ok(output),
            }
        })
    }

    /// Waits until `probe` succeeds. If the process ends before that, the error is [`Died`]. Each error has the output.
    pub fn wait_until<T>(
        &self,
        what: &str,
        limit: Duration,
        mut probe: impl FnMut() -> Result<T>,
    ) -> Result<T> {
        let outcome = until(what, limit, || match probe() {
            Ok(found) => Ok(Ok(found)),
            Err(not_yet) => match lock(&self.child).try_wait()? {
                Some(status) => Ok(Err(Died(status))),
                None => Err(not_yet),
            },
        });

        let found = outcome.and_then(|found| Ok(found?));
        found.with_context(|| {
            format!("its threads:\n{}its output:\n{}", self.threads(), self.output())
        })
    }

    /// Its status, if it has ended.
    pub fn ended(&mut self) -> Result<Option<ExitStatus>> {
        Ok(lock(&self.child).try_wait()?)
    }

    /// Sends a signal to this process alone.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        Ok(kill(Pid::from_raw(self.pid().try_into()?), signal)?)
    }

    /// Kills it with SIGKILL, and waits until it is gone. It may have ended already.
    pub fn kill(&mut self) {
        let mut child = lock(&self.child);
        let _ = child.kill();
        let _ = child.wait();
    }

    /// Whether a signal (SIGSTOP) has stopped it.
    pub fn is_stopped(&self) -> bool {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.pid()));
        stat.is_ok_and(|stat| stat.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with('T')))
    }

    /// Waits until it has ended and all its output was read.
    pub fn wait_end(&mut self, limit: Duration) -> Result<ExitStatus> {
        let ended =
            until("the end of the process", limit, || self.ended()?.context("it is still running"));
        let status = ended.with_context(|| format!("its output:\n{}", self.output()))?;

        for reader in self.readers.drain(..) {
            let _ = reader.join();
        }
        Ok(status)
    }

    /// Each thread's name, state and processor time, to distinguish a thread that hangs from one that is starved.
    fn threads(&self) -> String {
        let tasks = std::fs::read_dir(format!("/proc/{}/task", self.pid())).into_iter().flatten();
        let stat = |task: std::fs::DirEntry| std::fs::read_to_string(task.path().join("stat")).ok();
        let stats = tasks.flatten().filter_map(stat);
        let lines = stats.filter_map(|stat| {
            let (name, rest) = stat.split_once('(')?.1.rsplit_once(") ")?;
            let fields: Vec<&str> = rest.split(' ').collect();
            let state = fields.first()?;
            let user = fields.get(11)?;
            let system = fields.get(12)?;
            Some(format!("  {name}: {state}, {user} and {system} ticks in user and system mode\n"))
        });
        lines.collect()
    }

    /// A value of `/proc/PID/status` in KiB, such as `VmRSS`.
    pub fn memory_kib(&self, name: &str) -> Result<u64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.pid()))?;
        let line = status.lines().find_map(|l| l.strip_prefix(name)?.strip_prefix(':'));
        let words = line.with_context(|| format!("no {name}"))?;
        Ok(words.trim().trim_end_matches(" kB").parse()?)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();

        if std::thread::panicking() || std::env::var_os("RUTTER_SAID").is_some() {
            eprintln!("---- process {} output:\n{}----", self.pid(), self.output());
        }
    }
}

/// Appends whole lines, so that those of two pipes do not mix.
fn read_lines(pipe: impl Read + Send + 'static, text: &Arc<Mutex<String>>) -> JoinHandle<()> {
    let text = Arc::clone(text);

    std::thread::spawn(move || {
        for line in BufReader::new(pipe).split(b'\n').map_while(Result::ok) {
            let mut text = lock(&text);
            text.push_str(&String::from_utf8_lossy(&line));
            text.push('\n');
        }
    })
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no thread panics while it holds this")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_ends_with_its_process_and_reports_the_output() -> Result<()> {
        let mut process =
            Process::capture(Command::new("sh").args(["-c", "echo why >&2; exit 3"]))?;
        process.wait_end(SOON)?;

        let error = process.wait_until::<()>("a port", SOON, || bail!("not yet")).unwrap_err();

        assert_eq!(error.downcast_ref::<Died>().and_then(|died| died.0.code()), Some(3));
        assert!(error.to_string().ends_with("its output:\nwhy\n"), "{error}");
        Ok(())
    }
}
