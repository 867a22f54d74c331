//! What commands say on stderr besides errors: warnings, what they wait for, and on a terminal a progress line.

use algorithms::sync::lock;
use client::ClientError;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressFinish, ProgressStyle};
use std::io::Write;
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::Instant;

/// The bounds of the back-off between two attempts of [`poll`].
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(100);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// How long the last attempt of [`poll`] may run past the time limit.
const LAST_ATTEMPT_GRACE: Duration = Duration::from_secs(10);

/// How long a command waits in silence.
const QUIET_TIME: Duration = Duration::from_secs(2);

/// How often the line is drawn while nothing is counted, to show that the command still runs.
const TICK: Duration = Duration::from_millis(200);

/// A line that counts bytes, as a bar if their `total` is known. It is cleared when it is dropped.
pub fn bytes(what: &'static str, total: Option<u64>) -> ProgressBar {
    let template = match total {
        Some(_) => "{msg} [{bar:30}] {decimal_bytes} of {decimal_total_bytes}, {elapsed}",
        None => "{msg} {decimal_bytes}, {elapsed}",
    };
    line(what.to_owned(), total, template)
}

/// A line with the time that has passed, for a step that cannot be counted. It is cleared when it is dropped.
pub fn waiting(what: String) -> ProgressBar {
    line(what, None, "{msg}, {elapsed}")
}

fn line(what: String, total: Option<u64>, template: &str) -> ProgressBar {
    let style = ProgressStyle::with_template(template).expect("the templates are constant");
    let line = ProgressBar::with_draw_target(total, ProgressDrawTarget::stderr())
        .with_style(style.progress_chars("=> "))
        .with_message(what)
        .with_finish(ProgressFinish::AndClear);
    if !line.is_hidden() {
        line.tick();
        line.enable_steady_tick(TICK);
    }
    line
}

/// A wait that says what it waits for if it takes long, and again whenever its obstacle changes.
#[derive(Default)]
pub struct Wait {
    obstacle: Mutex<String>,
}

impl Wait {
    /// Records why the wait is not over.
    pub fn set_obstacle(&self, obstacle: String) {
        *lock(&self.obstacle) = obstacle;
    }

    /// The last obstacle; empty if none is known.
    pub fn obstacle(&self) -> String {
        lock(&self.obstacle).clone()
    }

    /// Runs `work`. The text `goal` completes "Still waiting for".
    pub async fn announcing<T>(&self, goal: &str, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        let mut announced = None;

        loop {
            if let Ok(result) = tokio::time::timeout(QUIET_TIME, &mut work).await {
                return result;
            }

            let obstacle = self.obstacle();
            if announced.as_ref() != Some(&obstacle) {
                let separator = if obstacle.is_empty() { "" } else { ": " };
                remark(&format!("Still waiting for {goal}{separator}{obstacle}"));
                announced = Some(obstacle);
            }
        }
    }
}

/// What one attempt of [`poll`] has seen.
pub struct Observation<T> {
    /// The agent's response.
    pub value: T,
    /// Why the wait is not over; `None` once it is.
    pub obstacle: Option<String>,
}

/// Retries `attempt` until it sees no obstacle or `limit` has passed, and returns its last result.
///
/// Transient errors are retried too, because the agent may start at the same time as the command. Without a limit,
/// there is a single attempt.
pub async fn poll<T>(
    goal: &str,
    limit: Option<Duration>,
    attempt: impl AsyncFn() -> Result<Observation<T>, ClientError>,
) -> Result<Observation<T>, ClientError> {
    let Some(limit) = limit else { return attempt().await };
    let began = Instant::now();
    let wait = Wait::default();

    let attempts = async {
        loop {
            let result = attempt().await;
            if began.elapsed() >= limit {
                return result;
            }

            match result {
                Ok(Observation { obstacle: Some(obstacle), .. }) => wait.set_obstacle(obstacle),
                Err(error) if error.is_transient() => wait.set_obstacle(error.to_string()),
                result => return result,
            }

            let back_off = (began.elapsed() / 10).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL);
            tokio::time::sleep(back_off).await;
        }
    };

    match tokio::time::timeout(limit + LAST_ATTEMPT_GRACE, wait.announcing(goal, attempts)).await {
        Ok(result) => result,
        Err(_) => Err(ClientError::NoResponse("the agent did not respond in time".to_owned())),
    }
}

/// Whether a condition of this machine comes to hold within `limit`. Blocks meanwhile.
pub fn holds_within(limit: Duration, condition: impl Fn() -> bool) -> bool {
    const INTERVAL: Duration = Duration::from_millis(25);

    let began = Instant::now();
    while !condition() {
        if began.elapsed() >= limit {
            return false;
        }
        std::thread::sleep(INTERVAL);
    }
    true
}

/// Prints each warning on a line of its own.
pub fn warn(warnings: &[String]) {
    for warning in warnings {
        remark(&format!("Warning: {warning}"));
    }
}

/// Unlike an error, a remark must not change the exit status, even if stderr is closed.
fn remark(line: &str) {
    let _is_lost = writeln!(std::io::stderr(), "{line}");
}
