//! `rutter lock`: runs a program while holding a lock or a slot of a semaphore.
//!
//! The keys in the store are those of Consul's own clients, so that both exclude each other. `mutex` and `semaphore`
//! implement the two protocols; `session` keeps their session alive; `lease` calculates when the program has to end if
//! renewals fail, and `guard` ends it even if this process fails. `ending` chooses the exit code.

mod ending;
pub mod guard;
mod lease;
mod mutex;
mod semaphore;
mod session;

use super::child::{self, ChildError, Forwarded, ProcessTree};
use super::convention::WaitLimit;
use super::dialect::Dialect;
use super::failure::{CommandFailure, Outcome};
use super::flags::ConnectionFlags;
use super::output;
use clap::{ArgAction, Args};
use client::Client;
use client::signals::Stop;
use ending::Ending;
use guard::Guard;
use lease::GRACE;
use mutex::Mutex;
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use semaphore::Semaphore;
use session::Session;
use std::future::pending;
use std::process::Stdio;
use std::time::Duration;
use tokio::process::Child;
use tokio::time::{Instant, timeout};

/// The time between a failed query for the lock and the next.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The wait time of a blocking query for the lock.
const WAIT: Duration = Duration::from_secs(15);

/// The timeout of requests. It is short, so that an agent that hangs does not block the command for long.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The timeout for releasing a lock that may be lost; it is released when its session expires anyway.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(3);

/// The interval at which the program's descendants are checked for their exit.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Runs a program while holding a lock.
#[derive(Args)]
#[command(
    long_about = "Acquires a lock at PREFIX, runs a program, and releases the lock when the program has exited. If the \
                  lock is lost, or may soon expire because the agent does not respond, the program and its child \
                  processes get SIGTERM, and SIGKILL 5 s later. -n allows several holders at a time. The command \
                  exits with the program's status, and with 1 if it has lost the lock. Under the name consul, a \
                  program's failure counts only with -child-exit-code.",
    after_help = "Examples:\n  $ rutter lock backup/nightly 'echo only one at a time'\n  \
                  $ rutter lock -n=3 -shell=false workers echo 'at most three'\n  \
                  $ rutter lock -timeout=10s deploy ./deploy.sh"
)]
pub struct Lock {
    /// Exit with 2 if the program fails, whatever its status is
    #[arg(long)]
    child_exit_code: bool,
    /// Maximum number of holders at a time
    #[arg(long = "n", value_name = "NUMBER", default_value_t = 1)]
    limit: i64,
    /// Number of retries, one second apart, if the agent fails; then the lock counts as lost
    #[arg(long, value_name = "NUMBER", default_value_t = 3)]
    monitor_retry: i64,
    /// Name of the session; default: one that contains the program and PREFIX
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
    name: String,
    /// Pass stdin to the program
    #[arg(long)]
    pass_stdin: bool,
    /// Run the program through $SHELL or /bin/sh
    #[arg(long, action = ArgAction::Set, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_value = "true",
          default_missing_value = "true", value_parser = super::go_bool)]
    shell: bool,
    /// Maximum time to wait for the lock, such as 10s; default: unlimited
    #[arg(long, value_name = "DURATION", alias = "try", default_value = "0", hide_default_value = true,
          value_parser = gocompat::duration::parse)]
    timeout: i64,
    /// Print each step
    #[arg(long)]
    verbose: bool,
    /// Wait at most this long, as with -timeout
    #[arg(long, value_name = "DURATION", num_args = 0..=1, require_equals = true, default_value = "true", default_missing_value = "true", hide_default_value = true)]
    wait: WaitLimit,
    #[command(flatten)]
    connection: ConnectionFlags,
    /// Key prefix of the lock
    prefix: Option<String>,
    /// The program with its arguments
    #[arg(value_name = "PROGRAM", trailing_var_arg = true)]
    program: Vec<String>,
}

/// A lock with one holder or several.
enum AnyLock<'c> {
    Mutex(Mutex<'c>),
    Semaphore(Semaphore<'c>),
}

impl Lock {
    /// Acquires the lock, runs the program and releases the lock.
    pub async fn run(self, dialect: Dialect) -> Outcome {
        if self.limit <= 0 {
            return Err("Lock holder limit must be positive".into());
        }

        let (Some(prefix), program @ [name, ..]) = (&self.prefix, &self.program[..]) else {
            return Err("Key prefix and child command must be specified".into());
        };
        if name.starts_with('-') {
            return Err(format!("{name} is neither a flag nor a program; nothing was run").into());
        }
        if self.timeout < 0 {
            return Err("Timeout must be positive".into());
        }
        if self.monitor_retry < 0 {
            return Err("Number for 'monitor-retry' must be >= 0".into());
        }
        let prefix = normalise(prefix.strip_prefix('/').unwrap_or(prefix));
        let client = self.connection.client()?;
        let ending = self.run_with_session(&client, &prefix, program).await?;

        ending.outcome(dialect, self.child_exit_code)
    }

    fn verbose(&self, line: &str) {
        if self.verbose {
            output::print(line);
        }
    }

    async fn run_with_session(
        &self,
        client: &Client,
        prefix: &str,
        program: &[String],
    ) -> Result<Ending, CommandFailure> {
        let mut shutdown = child::listen_for_stop()?;
        client.check_agent().await?;
        let name = match self.name.as_str() {
            "" => format!("Consul lock for '{}' at '{prefix}'", program.join(" ")),
            name => name.to_owned(),
        };
        let query = self.connection.write().with_timeout(REQUEST_TIMEOUT);
        let session = Session::create(client, &name, &query).await;
        let session = session.map_err(|error| format!("Lock acquisition failed: {error}"))?;
        let renewing = session.renew();
        tokio::pin!(renewing);
        // The session is renewed until the lock is released.
        let done = tokio::select! {
            done = self.run_locked(&session, prefix, program, &mut shutdown) => done,
            never = &mut renewing => match never {},
        };
        if !session.lease.is_over() {
            session.destroy().await;
        }
        done
    }

    async fn run_locked(
        &self,
        session: &Session<'_>,
        prefix: &str,
        program: &[String],
        shutdown: &mut Stop,
    ) -> Result<Ending, CommandFailure> {
        let key = join_key(prefix, ".lock");
        let lock = if self.limit == 1 {
            self.verbose(&format!("Setting up lock at path: {key}"));
            AnyLock::Mutex(Mutex::new(session, key))
        } else {
            let limit = self.limit;
            self.verbose(&format!("Setting up semaphore (limit {limit}) at prefix: {prefix}"));
            AnyLock::Semaphore(Semaphore::new(session, prefix, limit))
        };
        self.verbose("Attempting lock acquisition");
        let timeout_flag = u64::try_from(self.timeout).ok().filter(|nanos| *nanos > 0);
        let limit = self.wait.in_place_of_timeout().or(timeout_flag.map(Duration::from_nanos));
        let deadline = limit.map(|limit| Instant::now() + limit);

        let wait = crate::progress::Wait::default();
        let goal = format!("the lock at {prefix}");
        let acquired = tokio::select! {
            acquired = wait.announcing(&goal, lock.acquire(deadline)) => acquired,
            _ = shutdown.next() => Ok(false),
        };
        match acquired {
            Err(error) => {
                lock.withdraw().await;
                return Err(format!("Lock acquisition failed: {error}").into());
            }
            Ok(false) => {
                lock.withdraw().await;
                return Err("Shutdown triggered or timeout during lock acquisition".into());
            }
            Ok(true) if session.lease.is_over() => {
                let _ = lock.release().await;
                return Err(
                    "Lock acquisition failed: the agent did not renew the session in time".into()
                );
            }
            Ok(true) => {}
        }

        let ending = self.run_child(session, &lock, program, shutdown).await;
        let was_held = if session.lease.is_over() {
            let silent = "Lock release failed: the agent does not respond";
            timeout(RELEASE_TIMEOUT, self.release(&lock)).await.map_err(|_| silent)??
        } else {
            self.release(&lock).await?
        };

        // A program can end before the loss is noticed, and another holder may have run beside it.
        Ok(if was_held { ending } else { Ending::LockLost })
    }

    /// Runs the program, and ends it if the lock is lost.
    async fn run_child(
        &self,
        session: &Session<'_>,
        lock: &AnyLock<'_>,
        program: &[String],
        shutdown: &mut Stop,
    ) -> Ending {
        self.verbose("Starting handler");
        let mut forwarded = match Forwarded::listen() {
            Ok(forwarded) => forwarded,
            Err(error) => return Ending::NotStarted(error.text),
        };
        let mut guard = start_guard();
        let mut child = match self.start(program) {
            Ok(child) => child,
            Err(error) => return Ending::NotStarted(format!("cannot start the program: {error}")),
        };
        if let (Some(guard), Some(id)) = (&mut guard, child.id()) {
            guard.report_program(id).await;
        }
        let retries = u32::try_from(self.monitor_retry).unwrap_or(u32::MAX);
        let guarded = async {
            match &mut guard {
                Some(guard) => guard.report_renewals(&session.lease).await,
                None => pending().await,
            }
        };
        let is_lost = tokio::select! {
            ended = child::wait(&mut child, &mut forwarded) => {
                self.verbose("Child terminated, releasing lock");
                return match ended {
                    // This is how a shell says that it cannot execute or find the program.
                    Err(error @ ChildError::Exited(126 | 127)) if self.shell => {
                        Ending::NotStarted(format!("the program has failed: {error}"))
                    }
                    ended => Ending::Finished(ended),
                };
            }
            () = lock.lost(retries) => true,
            () = session.lease.over() => true,
            _ = shutdown.next() => false,
            never = guarded => match never {},
        };

        self.verbose(if is_lost {
            "Lock lost, killing child"
        } else {
            "Shutdown triggered, killing child"
        });
        if let Some(guard) = &mut guard {
            guard.report_ending().await;
        }
        self.kill(&mut child, session.lease.grace()).await;

        if is_lost {
            return Ending::LockLost;
        }
        let status = child.try_wait().ok().flatten();
        Ending::Interrupted(status.map_or(Err(ChildError::UnknownStatus), child::check_status))
    }

    fn start(&self, program: &[String]) -> Result<Child, String> {
        let mut command = child::command(program, self.shell).map_err(|error| error.to_string())?;
        command.env("CONSUL_LOCK_HELD", "true");
        command.stdin(if self.pass_stdin { Stdio::inherit() } else { Stdio::null() });
        command.spawn().map_err(|error| error.to_string())
    }

    /// Ends the program and its descendants: SIGTERM, then SIGKILL after `grace`.
    async fn kill(&self, child: &mut Child, grace: Duration) {
        let Some(id) = child.id() else { return };
        self.verbose(&format!("Terminating child pid {id}"));
        let mut processes = ProcessTree::of(Pid::from_raw(id.cast_signed()));
        processes.signal(Signal::SIGTERM);
        let ended = async {
            let _ = child.wait().await;
            while processes.is_running() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        if timeout(grace, ended).await.is_ok() {
            self.verbose("Child terminated");
            return;
        }
        self.verbose(&format!("Child did not exit after grace period of {}s", GRACE.as_secs()));
        self.verbose(&format!("Killing child pid {id}"));
        processes.signal(Signal::SIGKILL);
        if let Err(error) = child.wait().await {
            output::eprint(&format!("Warning: cannot kill {id}: {error}"));
        }
    }

    /// Releases the lock and deletes its key. Returns whether the lock was still held.
    async fn release(&self, lock: &AnyLock<'_>) -> Result<bool, CommandFailure> {
        let was_held =
            lock.release().await.map_err(|error| format!("Lock release failed: {error}"))?;
        match lock.clean_up().await {
            Ok(true) => self.verbose("Cleanup succeeded"),
            Ok(false) => self.verbose("Cleanup aborted, lock in use"),
            Err(error) => return Err(format!("Lock cleanup failed: {error}").into()),
        }
        Ok(was_held)
    }
}

impl AnyLock<'_> {
    async fn acquire(&self, deadline: Option<Instant>) -> Result<bool, String> {
        match self {
            AnyLock::Mutex(mutex) => mutex.acquire(deadline).await,
            AnyLock::Semaphore(semaphore) => semaphore.acquire(deadline).await,
        }
    }

    /// Waits until the lock is lost. Up to `retries` failed queries in a row are tolerated.
    async fn lost(&self, retries: u32) {
        let mut retries_left = retries;
        let mut index = 0;
        loop {
            let result = match self {
                AnyLock::Mutex(mutex) => mutex.is_held(index).await,
                AnyLock::Semaphore(semaphore) => semaphore.is_held(index).await,
            };
            match result {
                Ok(Some(new_index)) => {
                    retries_left = retries;
                    index = new_index;
                }
                Ok(None) => return,
                Err(error) if retries_left > 0 && error.is_transient() => {
                    retries_left -= 1;
                    index = 0;
                    tokio::time::sleep(RETRY_INTERVAL).await;
                }
                Err(_) => return,
            }
        }
    }

    async fn release(&self) -> Result<bool, String> {
        match self {
            AnyLock::Mutex(mutex) => mutex.release().await,
            AnyLock::Semaphore(semaphore) => semaphore.release().await,
        }
    }

    /// Removes what an unsuccessful attempt has left in the store.
    async fn withdraw(&self) {
        if let AnyLock::Semaphore(semaphore) = self {
            semaphore.withdraw().await;
        }
    }

    /// Deletes the lock's key unless another client uses it. Returns whether it was deleted.
    async fn clean_up(&self) -> Result<bool, String> {
        match self {
            AnyLock::Mutex(mutex) => mutex.clean_up().await,
            AnyLock::Semaphore(semaphore) => semaphore.clean_up().await,
        }
    }
}

/// Starts a guard for the program; prints a warning if that fails.
fn start_guard() -> Option<Guard> {
    match Guard::start() {
        Ok(guard) => Some(guard),
        Err(error) => {
            output::eprint(&format!("Warning, the program runs without a guard: {error}"));
            None
        }
    }
}

/// Normalises `//`, `.` and `..` in a prefix as Consul's command does, so that both use the same key.
///
/// Source: Go, `path.Join`.
fn normalise(prefix: &str) -> String {
    let is_rooted = prefix.starts_with('/');
    let mut parts: Vec<&str> = Vec::new();
    for part in prefix.split('/') {
        match part {
            "" | "." => {}
            ".." if parts.last().is_some_and(|last| *last != "..") => drop(parts.pop()),
            ".." if is_rooted => {}
            part => parts.push(part),
        }
    }
    let root = if is_rooted && !parts.is_empty() { "/" } else { "" };
    format!("{root}{}", parts.join("/"))
}

/// Joins a prefix, which may be empty, and a name.
fn join_key(prefix: &str, name: &str) -> String {
    if prefix.is_empty() { name.to_owned() } else { format!("{prefix}/{name}") }
}

/// The wait time of the next blocking query; `None` if the deadline has passed.
fn wait_time(deadline: Option<Instant>) -> Option<Duration> {
    let Some(deadline) = deadline else { return Some(WAIT) };
    let left = deadline.saturating_duration_since(Instant::now());
    (!left.is_zero()).then(|| left.min(WAIT))
}

/// Sleeps for `length`, but not beyond the deadline.
async fn pause(length: Duration, deadline: Option<Instant>) {
    let end = Instant::now() + length;
    tokio::time::sleep_until(deadline.map_or(end, |deadline| deadline.min(end))).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_is_normalised_as_by_consul() {
        for (prefix, expected) in [
            ("a/b", "a/b"),
            ("a/b//", "a/b"),
            ("a//b", "a/b"),
            ("./a/../b/.", "b"),
            ("../a", "../a"),
            ("a/../..", ".."),
            ("/a", "/a"),
            ("/../a", "/a"),
            ("/", ""),
            ("", ""),
        ] {
            assert_eq!(normalise(prefix), expected, "{prefix:?}");
        }
    }
}
