//! Runs one task: its process, and its health checks.

use std::net::SocketAddr;
use std::process::{ExitStatus, Stdio};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep, timeout};

use super::program::Plan;
use super::{Order, Shared, cluster};

/// How long a process may take to exit after SIGTERM.
const GRACE: Duration = Duration::from_secs(3);

/// How long a container serves requests after its task began to be killed. Programs behind a load balancer do that, because
/// it needs a moment to notice.
const LAST_REQUESTS: Duration = Duration::from_secs(3);

/// How long a health check may take.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// The pause before a task that failed to start is replaced.
const BACK_OFF: Duration = Duration::from_secs(1);

/// A check that Marathon, or the agent, runs on a task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Check {
    /// A status from 200 to 399.
    Http { to: SocketAddr, path: String },
    /// A connection.
    Tcp { to: SocketAddr },
}

impl Check {
    async fn run(&self) -> Result<()> {
        let run = async {
            match self {
                Check::Tcp { to } => drop(TcpStream::connect(to).await?),
                Check::Http { to, path } => {
                    let mut stream = TcpStream::connect(to).await?;
                    let request =
                        format!("GET {path} HTTP/1.1\r\nHost: {to}\r\nConnection: close\r\n\r\n");
                    stream.write_all(request.as_bytes()).await?;
                    let mut head = [0; 12];
                    stream.read_exact(&mut head).await?;
                    let status = std::str::from_utf8(&head[9..])?;
                    ensure!(matches!(status.parse()?, 200..=399), "status {status}");
                }
            }
            Ok(())
        };
        timeout(CHECK_TIMEOUT, run).await.context("timed out")?
    }
}

/// The process group of a task.
#[derive(Debug, Clone, Default)]
pub(crate) struct Group(Arc<Mutex<Option<Pid>>>);

impl Group {
    /// Kills all its processes, unless the first one has ended: its id may have been reused then.
    pub fn kill(&self) {
        self.signal(Signal::SIGKILL);
    }

    fn signal(&self, signal: Signal) {
        if let Some(group) = *self.0.lock().expect("no holder panics") {
            let _ = killpg(group, signal);
        }
    }

    fn set(&self, group: Option<Pid>) {
        *self.0.lock().expect("no holder panics") = group;
    }
}

/// A process. When this value is dropped, the process and its children are killed.
struct Process(Child, Group);

impl Process {
    fn start(plan: &Plan, group: Group) -> Result<Process> {
        let die_with_us = ["setpriv", "--pdeathsig", "KILL", "--"].map(str::to_owned);
        let mut words = plan.enter.iter().chain(&die_with_us).chain(&plan.words);
        let mut command = Command::new(words.next().context("a program has a name")?);
        command.args(words).envs(plan.env.iter().map(|(name, value)| (name, value)));
        command.current_dir(&plan.sandbox).process_group(0);
        let log = std::fs::File::create(plan.sandbox.join("stderr"))?;
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        let child = command.spawn().with_context(|| format!("{:?}", plan.words))?;
        group.set(child.id().and_then(|id| id.try_into().ok()).map(Pid::from_raw));
        Ok(Process(child, group))
    }

    async fn wait(&mut self) -> bool {
        let ended = self.0.wait().await;
        self.1.set(None);
        ended.as_ref().is_ok_and(ExitStatus::success)
    }

    async fn end(&mut self) {
        self.1.signal(Signal::SIGTERM);
        let _ = timeout(GRACE, self.wait()).await;
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.1.kill();
        self.1.set(None);
    }
}

/// Runs a task to its end and reports each of its states to the cluster.
pub(super) async fn run(
    shared: Weak<Shared>,
    plan: Plan,
    group: Group,
    mut orders: watch::Receiver<Order>,
) {
    let report = |state: &'static str| {
        if let Some(cluster) = cluster(&shared) {
            let app = cluster.world().set_state(&plan.task, state);
            app.into_iter().for_each(|app| cluster.settle(&app));
        }
    };
    let mut process = match Process::start(&plan, group) {
        Ok(process) => process,
        Err(error) => {
            eprintln!("fakes: {}: {error:#}", plan.task);
            sleep(BACK_OFF).await;
            return report("TASK_FAILED");
        }
    };
    tokio::select! {
        () = listening(&plan) => report("TASK_RUNNING"),
        _ = process.wait() => {
            let log = std::fs::read_to_string(plan.sandbox.join("stderr")).unwrap_or_default();
            eprintln!("fakes: {} ended at once: {log}", plan.task);
            sleep(BACK_OFF).await;
            return report("TASK_FAILED");
        }
        _ = orders.changed() => {}
    }
    let every = cluster(&shared).map_or(BACK_OFF, |cluster| cluster.0.check_every);
    // Until the first check, a replacement is listed with the results of its predecessor.
    let mut ticks = interval_at(Instant::now() + every, every);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let order = *orders.borrow_and_update();
        match order {
            Order::Run => {}
            Order::Kill => {
                report("TASK_KILLING");
                if plan.is_container {
                    sleep(LAST_REQUESTS).await;
                }
                process.end().await;
                return report("TASK_KILLED");
            }
            Order::Crash => {
                drop(process);
                return report("TASK_FAILED");
            }
            // The states of a lost agent's tasks are not reported.
            Order::Lose => return,
        }
        tokio::select! {
            well = process.wait() => {
                return report(if well { "TASK_FINISHED" } else { "TASK_FAILED" });
            }
            _ = orders.changed() => {}
            _ = ticks.tick(), if !plan.checks.is_empty() => {
                let mut results = Vec::new();
                for check in &plan.checks {
                    results.push(check.run().await.map_err(|error| format!("{error:#}")));
                }
                if let Some(cluster) = cluster(&shared) {
                    let app = cluster.world().set_health(&plan.task, &results);
                    app.into_iter().for_each(|app| cluster.settle(&app));
                }
            }
        }
    }
}

/// Returns when the first port accepts connections, so that a running task can be reached.
async fn listening(plan: &Plan) {
    if let Some(port) = plan.listens {
        while TcpStream::connect(port).await.is_err() {
            sleep(Duration::from_millis(5)).await;
        }
    }
}
