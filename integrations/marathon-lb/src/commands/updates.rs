//! Reads Marathon and updates HAProxy: once, or after each event and signal.
//!
//! A request only sets a flag, so all that arrive during an update cause one more.

use super::{Router, UpdateError};
use algorithms::sync::lock;
use client::failure::{CommandFailure, Outcome};
use client::output;
use client::signals;
use mesos::{AppsConfigured, MarathonClient, MarathonError, MarathonEvents};
use rutter_core::Finding;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};
use tracing::{debug, error, info, warn};

/// After so long without an event, Marathon-LB reads everything.
pub const RESYNC: Duration = Duration::from_secs(300);

/// The first wait after a failure, and its growth.
const FIRST_WAIT: Duration = Duration::from_secs(3);
const GROWTH: f64 = 1.5;

/// After a stream that has lasted so long, the waits begin anew.
const STEADY: Duration = Duration::from_secs(600);

/// How often a HAProxy that this process runs is looked for.
const SUPERVISION: Duration = Duration::from_secs(2);

/// How soon Marathon is read again while a task may become usable without an event.
const WAITING: Duration = Duration::from_secs(1);

/// Between two such reads, Marathon gets at least so many times as long as one read takes.
const REST: u32 = 4;

/// How long an update may go on after a signal to end.
const LAST_UPDATE: Duration = Duration::from_secs(5);

/// What can be requested of the loop.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Request {
    /// To read Marathon and update HAProxy.
    Read,
    /// The same, with another chance for the apps that HAProxy has rejected.
    Everything,
    /// To reload HAProxy with the present file.
    Reload,
}

/// What the loop shares with those who make requests.
#[derive(Default)]
pub struct UpdateState {
    requests: Mutex<BTreeSet<Request>>,
    requested: Notify,
    diagnostics: Mutex<BTreeSet<Finding>>,
}

/// Marathon, and the router that follows it.
pub struct Updates {
    pub marathon: MarathonClient,
    pub shared: Arc<UpdateState>,
    configured: AppsConfigured,
    router: Arc<Mutex<Box<dyn Router>>>,
    /// When Marathon is read again for a task that is waiting.
    next_poll: Option<Instant>,
}

/// Runs a command to its end. Its error is logged, because the log may be all that is read of a service.
pub fn run(command: impl Future<Output = Result<(), String>>) -> Outcome {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| format!("cannot start: {error}"))?;
    let result = runtime.block_on(command);
    runtime.shutdown_timeout(LAST_UPDATE);
    result.map_err(|error| {
        error!("{error}");
        CommandFailure::silent(1)
    })
}

/// The error for a Marathon that cannot be read.
pub fn unread(why: MarathonError) -> String {
    format!("Marathon cannot be read, so the configuration is unchanged: {why}")
}

impl UpdateState {
    /// Makes the loop do something soon.
    pub fn request(&self, request: Request) {
        lock(&self.requests).insert(request);
        self.requested.notify_one();
    }

    /// What is wrong with apps, a line for each cause.
    pub fn diagnostics(&self) -> String {
        let diagnostics = lock(&self.diagnostics);
        diagnostics.iter().map(|it| format!("{}: {}\n", it.cause, it.detail)).collect()
    }

    /// Logs the diagnostics that are new.
    fn report(&self, diagnostics: BTreeSet<Finding>) {
        let mut known = lock(&self.diagnostics);
        diagnostics.difference(&known).for_each(|new| warn!("{}: {}", new.cause, new.detail));
        *known = diagnostics;
    }

    /// Requests a read after each event, for ever. The waits between connections grow up to `longest`.
    pub async fn follow(
        &self,
        open: impl AsyncFn() -> Result<MarathonEvents, MarathonError>,
        longest: Duration,
    ) {
        let mut wait = FIRST_WAIT;
        loop {
            let began = Instant::now();
            let why = match open().await {
                Ok(events) => self.receive(events).await,
                Err(why) => why,
            };
            if began.elapsed() > STEADY {
                wait = FIRST_WAIT;
            }
            // So that the routers of a cluster do not all return at once.
            let pause = algorithms::backoff::Jitter::default().below(wait.min(longest));
            warn!(error = %why, wait_s = pause.as_secs(), "events cannot be received");
            sleep(pause).await;
            wait = wait.mul_f64(GROWTH).min(longest);
        }
    }

    async fn receive(&self, mut events: MarathonEvents) -> MarathonError {
        info!("receiving events");
        loop {
            // Also at the beginning, for what has happened while there was no stream.
            self.request(Request::Read);
            if let Err(why) = events.changed().await {
                return why;
            }
        }
    }
}

impl Updates {
    /// Nothing is read yet.
    pub fn new(
        marathon: MarathonClient,
        configured: AppsConfigured,
        router: Box<dyn Router>,
    ) -> Updates {
        let router = Arc::new(Mutex::new(router));
        Updates { marathon, shared: Arc::default(), configured, router, next_poll: None }
    }

    /// Prints the configuration, unless the file has it already.
    pub async fn print(&mut self) -> Result<(), String> {
        let (apps, diagnostics) = self.marathon.apps(self.configured).await.map_err(unread)?;
        let mut router = lock(&self.router);
        let text = router.preview(&apps).map_err(|error| error.to_string())?;
        self.shared.report(diagnostics.iter().chain(router.diagnostics()).cloned().collect());
        match text {
            Some(text) => output::print_bytes(text.as_bytes()),
            None => info!("configuration unchanged"),
        }
        Ok(())
    }

    /// Reads Marathon and updates HAProxy.
    pub async fn update(&mut self) -> Result<(), String> {
        // After a failure, the back-off decides about the next read.
        self.next_poll = None;

        let began = Instant::now();
        let (apps, diagnostics) = self.marathon.apps(self.configured).await.map_err(unread)?;
        let rest = WAITING.max(began.elapsed() * REST);

        let shared = Arc::clone(&self.shared);
        let count = apps.len();
        let updated = self.with_router(move |router| {
            let outcome = router.update(&apps);
            shared.report(diagnostics.iter().chain(router.diagnostics()).cloned().collect());
            outcome
        });
        let outcome = updated.await?;
        if self.marathon.is_waiting() {
            self.next_poll = Some(Instant::now() + rest);
        }

        let elapsed_s = format!("{:.3}", began.elapsed().as_secs_f64());
        match outcome {
            super::Outcome::Unchanged => debug!(apps = count, "configuration unchanged"),
            super::Outcome::Written => {
                info!(apps = count, %elapsed_s, "configuration written; there is no HAProxy to reload");
            }
            super::Outcome::Reloaded => {
                info!(apps = count, %elapsed_s, "configuration written and HAProxy reloaded");
            }
        }
        Ok(())
    }

    /// Serves requests and reads everything after each `period`, until a signal ends the process. `beside` runs meanwhile.
    pub async fn keep(
        &mut self,
        period: Duration,
        beside: impl Future<Output = ()>,
    ) -> Result<(), String> {
        let listening = |error| format!("cannot receive signals: {error}");
        let mut stop = signals::Stop::listen().map_err(listening)?;
        let mut hangup = signals::Reload::listen().map_err(listening)?;
        let mut user = signal(SignalKind::user_defined1()).map_err(listening)?;
        let shared = Arc::clone(&self.shared);
        let signals = async {
            loop {
                tokio::select! {
                    () = hangup.next() => shared.request(Request::Everything),
                    _ = user.recv() => shared.request(Request::Reload),
                    signal = stop.next() => break info!(%signal, "ending"),
                }
            }
        };
        let working = async { tokio::join!(self.serve(period), beside) };
        tokio::select! {
            () = signals => Ok(()),
            _ = working => unreachable!("requests are served for ever"),
        }
    }

    async fn serve(&mut self, period: Duration) {
        let mut due = Instant::now();
        let mut wait = FIRST_WAIT;
        let mut last_failure = None;
        loop {
            let woken = due.min(Instant::now() + SUPERVISION).min(self.next_poll.unwrap_or(due));
            let _ = timeout_at(woken, self.shared.requested.notified()).await;
            let requests = std::mem::take(&mut *lock(&self.shared.requests));
            let is_thorough = requests.contains(&Request::Everything) || due <= Instant::now();
            if is_thorough {
                lock(&self.router).forget_refusals();
            }

            let is_polling = self.next_poll.is_some_and(|poll| poll <= Instant::now());
            if is_thorough || is_polling || requests.contains(&Request::Read) {
                let is_done = self.update().await.inspect_err(|error| error!("{error}")).is_ok();
                due = Instant::now() + if is_done { period } else { wait.min(period) };
                wait = if is_done { FIRST_WAIT } else { wait.mul_f64(GROWTH).min(RESYNC) };
            }
            if requests.contains(&Request::Reload) {
                let _ = self
                    .with_router(|router| router.reload())
                    .await
                    .inspect_err(|error| error!("{error}"));
            }
            if self.with_router(|router| Ok(router.review())).await == Ok(true) {
                self.shared.request(Request::Read);
            }
            let supervised = self.with_router(|router| router.supervise()).await;
            match &supervised {
                Ok(true) => info!("HAProxy started"),
                Err(error) if last_failure.as_ref() != Some(error) => error!("{error}"),
                _ => {}
            }
            last_failure = supervised.err();
        }
    }

    async fn with_router<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut dyn Router) -> Result<T, UpdateError> + Send + 'static,
    ) -> Result<T, String> {
        let router = Arc::clone(&self.router);
        let done = tokio::task::spawn_blocking(move || work(&mut **lock(&router))).await;
        done.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
    }
}
