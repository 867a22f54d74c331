//! Tells the receiver of each service whose state differs from the one that it was told last.
//!
//! There is no queue that could grow: after an outage, the receiver gets only the present state.

use crate::PERIOD;
use crate::message::Event;
use crate::record::Record;
use crate::settings::Config;
use crate::tracker::{Change, FORGOTTEN_AFTER, Tracker};
use algorithms::Backoff;
use gocompat::settings::Settings;
use http::{Method, StatusCode};
use model::Folded;
use net::client::{Client, ClientError, Request};
use net::tls::{Trust, system_authorities};
use rutter_core::{BoxFuture, Credential, Finding, Job, JobStatus, RunsOn, Trial};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::info;

/// How long the receiver may take to respond.
const REQUEST_LIMIT: Duration = Duration::from_secs(10);

/// The waits after failures.
const RETRY: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

pub struct Sender {
    pub config: Config,
    pub tracker: watch::Sender<Tracker>,
    datacenter: String,
    record: Record,
    runs_on: Option<watch::Receiver<RunsOn>>,
    last_failure: watch::Sender<Option<SendError>>,
}

enum SendError {
    /// This node cannot even connect to the receiver.
    Unreachable(String),
    NoResponse(String),
    Refused(StatusCode),
    NotRecorded(String),
}

/// What the holder of the lease knows.
struct Term {
    client: Client,
    /// The services that the receiver takes for down, and those that the record has.
    reported: BTreeSet<Folded>,
    stored: BTreeSet<Folded>,
    /// The last service that was tried. The next round begins behind it, so one refused message does not block the others.
    last_tried: Folded,
}

impl Sender {
    pub fn new(name: &str, settings: &Settings, tools: &sinks::Tools) -> Sender {
        let datacenters = tools.datacenters.as_ref().expect("an agent gives its sinks the catalog");
        let credential = Credential::configured(tools.tokens.of_sink(settings).own());

        Sender {
            config: Config::read(settings).expect("the block was checked"),
            tracker: watch::Sender::default(),
            datacenter: datacenters.own().to_owned(),
            record: Record {
                access: datacenters.here().acting_as(credential),
                prefix: format!("rutter/webhook/{name}/"),
            },
            runs_on: tools.runs_on.clone(),
            last_failure: watch::Sender::default(),
        }
    }

    /// What is wrong on this node.
    pub fn diagnostics(&self) -> Vec<Finding> {
        let runs_on =
            self.runs_on.as_ref().map_or(RunsOn::ThisNode, |runs_on| runs_on.borrow().clone());
        if runs_on != RunsOn::ThisNode {
            return Vec::from_iter(runs_on.obstacle().cloned());
        }

        let receiver = self.config.url.host_and_port();
        let not_delivered = |detail| Finding::failure("alert is not delivered", detail);

        Vec::from_iter(self.last_failure.borrow().as_ref().map(|failure| match failure {
            SendError::Unreachable(why) | SendError::NoResponse(why) => {
                not_delivered(format!("{receiver}: {why}"))
            }
            SendError::Refused(status) => {
                not_delivered(format!("{receiver} responds with {status}"))
            }
            SendError::NotRecorded(why) => Finding::failure(
                "alert is not recorded",
                format!("the keys below {}: {why}", self.record.prefix),
            ),
        }))
    }

    async fn run(&self) {
        let began = Instant::now();
        let mut term = self.begin_term().await;
        let mut retry = RETRY;

        loop {
            // A node that has just started has not seen the services that are gone, which may still come back.
            if began.elapsed() > FORGOTTEN_AFTER {
                term.reported.retain(|service| self.tracker.borrow().knows(service));
            }

            let result = self.send_changes(&mut term).await;
            if result.is_ok() {
                retry.reset();
            }
            let pause = if result.is_ok() { PERIOD } else { retry.next_wait() };

            self.last_failure.send_replace(result.err());
            sleep(pause).await;
        }
    }

    async fn begin_term(&self) -> Term {
        let stored = loop {
            match self.record.read().await {
                Ok(stored) => break stored,
                Err(error) => {
                    self.last_failure.send_replace(Some(SendError::NotRecorded(error.to_string())))
                }
            };
            sleep(PERIOD).await;
        };

        let client = Client::new(
            std::slice::from_ref(self.config.url.expose()),
            Trust::Authorities(system_authorities()),
        );
        Term { client, reported: stored.clone(), stored, last_tried: Folded::default() }
    }

    async fn send_changes(&self, term: &mut Term) -> Result<(), SendError> {
        let mut changes =
            self.tracker.borrow().changes(&term.reported, self.config.delay, Instant::now());
        let tried = changes.partition_point(|change| change.service <= term.last_tried);
        changes.rotate_left(tried);

        // Alerts matter most when the cluster is in trouble, so they go on while the record cannot be written.
        let mut recorded = self.record.update(&mut term.stored, &term.reported).await;

        for change in changes {
            term.last_tried = change.service.clone();
            self.send(&term.client, &change).await?;
            info!(service = %change.service, is_down = change.cause.is_some(), "alert delivered");

            match change.cause {
                Some(_) => term.reported.insert(change.service),
                None => term.reported.remove(&change.service),
            };
            if recorded.is_ok() {
                recorded = self.record.update(&mut term.stored, &term.reported).await;
            }
        }

        recorded.map_err(SendError::NotRecorded)
    }

    async fn send(&self, client: &Client, change: &Change) -> Result<(), SendError> {
        let event = Event {
            service: change.service.as_str(),
            datacenter: &self.datacenter,
            cause: change.cause.as_deref(),
            time: jiff::Timestamp::now(),
        };

        let mut request = Request::new(Method::POST, self.config.url.clone());
        request.body = self.config.body.render(&event).into();
        request.headers = self.config.headers.clone();
        request.limits.total = Some(REQUEST_LIMIT);

        match client.send(request).await {
            Ok(response) if response.status.is_success() => Ok(()),
            Ok(response) => Err(SendError::Refused(response.status)),
            Err(ClientError::Failed { why, .. }) => match self.try_out().await {
                Trial::Succeeded => Err(SendError::NoResponse(why)),
                _ => Err(SendError::Unreachable(why)),
            },
            Err(ClientError::Elsewhere { .. }) => {
                Err(SendError::NoResponse("it redirects to another server".to_owned()))
            }
            Err(ClientError::TooLarge { .. }) => {
                Err(SendError::NoResponse("its response is too large".to_owned()))
            }
        }
    }
}

impl Job for Sender {
    fn work(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move { self.run().await })
    }

    /// Only connects, because any request could raise an alert.
    fn try_out(&self) -> BoxFuture<'_, Trial> {
        let url = self.config.url.expose();
        let address = format!(
            "{}:{}",
            url.host_str().unwrap_or_default(),
            url.port_or_known_default().unwrap_or_default()
        );

        Box::pin(async move {
            match timeout(REQUEST_LIMIT, TcpStream::connect(address)).await {
                Ok(Ok(_)) => Trial::Succeeded,
                _ => Trial::Failed,
            }
        })
    }

    fn status(&self) -> JobStatus {
        // A receiver that hangs or refuses a message would do the same to any node.
        let is_failing = matches!(*self.last_failure.borrow(), Some(SendError::Unreachable(_)));

        // Without a success, `converge` and `drain` on other nodes would wait for this sink.
        JobStatus { is_failing, since_success: Some(Duration::ZERO), ..JobStatus::default() }
    }
}
