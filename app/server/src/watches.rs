//! Runs the watches of the configuration.
//!
//! Each is a task that sends blocking queries to this agent's HTTP API, within the process, and passes each new result
//! to its handler. It waits for the handler, so a slow one delays only its own watch, and gets the newest result next.

mod http;
mod query;
mod script;

pub use query::Agent;

use algorithms::Backoff;
use algorithms::sync::lock;
use client::watch::Watcher;
use config::watches::{Handler, Watch, Watches};
use net::secret::Echoes;
use query::QueryError;
use rutter_core::{Finding, FindingKind, Reporter, TokenInUse};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tracing::{debug, error, warn};

/// The time before a failed query is repeated; it doubles with each failure.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(10));

/// How long a failed query is reported: longer than the longest back-off plus the wait for a leader.
const QUERY_FAILURE_MEMORY: Duration = Duration::from_secs(20);

/// How much of a handler's output is logged, in bytes; as in Consul.
const OUTPUT_MAX: usize = 4096;

/// The watches of this process.
pub struct Running {
    agent: Agent,
    /// What was wrong with watches at the start, without the positions.
    tolerated: BTreeSet<String>,
    invalid: Reporter,
    /// `None` after the end.
    tasks: Mutex<Option<Vec<Task>>>,
}

struct Task {
    watch: Watch,
    stop: CancellationToken,
    ended: JoinHandle<()>,
    /// Reports that the last run of the handler failed.
    failure: Arc<Reporter>,
}

impl Running {
    /// Starts the valid watches and logs the others. These do not keep the agent from starting, as the manual of
    /// 0.3 promises.
    pub fn start(agent: Agent, watches: &Watches) -> Running {
        for error in watches.diagnostics() {
            error!(error, "a watch is not run; correct it and reload");
        }
        let tolerated = watches.invalid.iter().map(|(_, what)| what.clone()).collect();
        let running = Running {
            agent,
            tolerated,
            invalid: Reporter::immediate(),
            tasks: Mutex::new(Some(Vec::new())),
        };
        running.follow(watches);
        running
    }

    /// Rejects a new configuration with an invalid watch, unless the agent has started with the same error.
    pub fn check(&self, watches: &Watches) -> anyhow::Result<()> {
        if watches.invalid.iter().all(|(_, what)| self.tolerated.contains(what)) {
            return Ok(());
        }
        anyhow::bail!("{}", watches.diagnostics().collect::<Vec<_>>().join("\n"))
    }

    /// Starts the new watches and ends those that are gone. Unchanged ones go on, so that a reload repeats no event and
    /// interrupts no handler, which may itself have requested the reload.
    pub fn follow(&self, watches: &Watches) {
        self.invalid.set(watches.invalid.iter().map(|(place, _)| {
            FindingKind::ConfigNotApplied
                .finding(format!("the watch at {place} is invalid, and is not run"))
                .with_remedy(
                    "correct it and run `rutter reload` on that node, which prints the error",
                )
        }));

        let mut tasks = lock(&self.tasks);
        let Some(tasks) = tasks.as_mut() else { return };
        let mut old = std::mem::take(tasks);
        for watch in &watches.valid {
            tasks.push(match old.iter().position(|task| task.watch == *watch) {
                Some(at) => old.swap_remove(at),
                None => self.spawn(watch),
            });
        }
        old.iter().for_each(|task| task.stop.cancel());

        // A handler is not retried, and its next result may be months away, so a reload acknowledges its failure.
        tasks.iter().for_each(|task| task.failure.clear());
    }

    /// Ends all watches and their running handlers.
    pub async fn stop(&self) {
        let tasks = lock(&self.tasks).take().unwrap_or_default();
        tasks.iter().for_each(|task| task.stop.cancel());
        for task in tasks {
            // An error means that it has panicked, which was logged.
            let _ = task.ended.await;
        }
    }

    fn spawn(&self, watch: &Watch) -> Task {
        let stop = CancellationToken::new();
        let failure = Arc::new(Reporter::new());
        let ended = supervisor::Task::reported("watch").may_finish().spawn(run(
            self.agent.clone(),
            watch.clone(),
            stop.clone(),
            Arc::clone(&failure),
        ));
        Task { watch: watch.clone(), stop, ended, failure }
    }
}

/// The tokens of the watches, so that the servers warn before one expires.
pub fn tokens(watches: &Watches) -> Vec<TokenInUse> {
    let in_use = watches.valid.iter().map(|watch| {
        TokenInUse::new(query::own_token(watch), format!("a watch of type {}", watch.kind))
    });
    in_use.collect()
}

/// The finding leaves out the watched name and the error, which its readers may lack the permission to know.
fn failing(watch: &Watch, what: &str) -> Finding {
    FindingKind::WatchFailing
        .finding(format!("a watch of type {} {what}", watch.kind))
        .with_remedy("remove the cause that the node's log names, and run `rutter reload` there")
}

async fn run(agent: Agent, watch: Watch, stop: CancellationToken, failure: Arc<Reporter>) {
    let slow = Reporter::after(script::SLOW);
    let mut follower = Watcher::new(watch.plan.clone());
    let mut client = None;
    while let Some((index, json)) =
        stop.run_until_cancelled(next(&agent, &watch, &mut follower)).await
    {
        slow.set(
            [failing(&watch, "has waited for its handler for more than a minute").into_note()],
        );
        let mut output = Output::default();
        let handled = match &watch.handler {
            Handler::Script { words, shell } => {
                let program = script::Program { watch: &watch.name, words, shell: *shell };
                program.run(&index, &json, &mut output, &stop).await
            }
            Handler::Http(handler) => {
                let client = client.get_or_insert_with(|| http::client(handler));
                let sending = http::send(client, handler, &index, json, &mut output);
                stop.run_until_cancelled(sending).await.unwrap_or(Ok(()))
            }
        };
        slow.clear();
        failure
            .set(handled.is_err().then(|| failing(&watch, "has a handler whose last run failed")));

        let watch = &watch.name;
        let output = output.text();
        match handled {
            Ok(()) => debug!(watch, index, output, "watch handler ended"),
            Err(error) => error!(watch, index, error, output, "watch handler failed"),
        }
    }
}

/// Waits for a new result, and returns its index and its JSON.
async fn next(agent: &Agent, watch: &Watch, follower: &mut Watcher) -> (String, String) {
    let mut pause = PAUSES;
    let mut logged = None;
    let failure = Reporter::new();

    loop {
        // Subscribe before the query chooses its token, so that no change is missed.
        let tokens_changed = agent.tokens.changed();
        let response = agent.query(watch, follower).await;

        let result = response.and_then(|it| follower.accept(&it).map_err(QueryError::failed));
        let (what, error) = match result {
            Ok(Some((index, result))) => return (index, format!("{result}\n")),
            Ok(None) => {
                pause = PAUSES;
                logged = None;
                failure.clear();
                // A response may come without any waiting.
                tokio::task::yield_now().await;
                continue;
            }
            Err(QueryError::TokensChanged) => {
                // The new token may see other rows at the same index, so the next query must not wait.
                follower.restart();
                continue;
            }
            Err(QueryError::Denied(error)) => {
                // A permission changes the result, but not its index.
                follower.restart();
                ("is not run, because its token may not read what it watches", error)
            }
            Err(QueryError::Failed(error)) => ("cannot query the agent", error),
        };
        if logged.as_ref() != Some(&error) {
            warn!(watch = watch.name, error, "the query of a watch failed, trying again");
            logged = Some(error);
        }

        // A retry that succeeds may block for minutes, so the finding must end without a response.
        failure.repeat(failing(watch, what), QUERY_FAILURE_MEMORY);
        let _ = tokio::time::timeout(pause.step(), tokens_changed).await;
    }
}

/// The last [`OUTPUT_MAX`] bytes that a handler has returned.
#[derive(Default)]
struct Output {
    bytes: Vec<u8>,
    /// The secrets of the request, if the bytes are the response of an HTTP handler.
    echoes: Option<Echoes>,
}

impl Output {
    fn add(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
        self.bytes.drain(..self.bytes.len().saturating_sub(OUTPUT_MAX));
    }

    fn text(&self) -> String {
        let text = String::from_utf8_lossy(self.bytes.trim_ascii()).into_owned();

        match &self.echoes {
            Some(echoes) => echoes.hide_in(text),
            None => text,
        }
    }
}
