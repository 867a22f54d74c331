//! Tells the receiver of each service whose state differs from the one that it was told last.
//!
//! There is no queue that could grow: after an outage, the receiver gets only the present state.

use crate::PERIOD;
use crate::message::{Alert, Dialect, Event, Level};
use crate::receiver::{Receiver, SendError, is_reachable};
use crate::record::{Alerts, Record};
use crate::settings::Config;
use crate::tracker::{Change, FORGOTTEN_AFTER, Tracker};
use algorithms::Backoff;
use gocompat::settings::Settings;
use jiff::{SignedDuration, Timestamp};
use model::Folded;
use rutter_core::{BoxFuture, CatalogReader, Credential, Finding, Job, JobStatus, RunsOn, Trial};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::info;

/// How often Alertmanager gets all alerts again, and for how long these include an alert that has ended.
///
/// Source: Alertmanager, "Alerts API", expectations from clients.
const RESEND_PERIOD: Duration = Duration::from_secs(30);
const RESEND_ENDED_FOR: SignedDuration = SignedDuration::from_mins(5);

/// The most services whose alerts are sent again in one request.
const RESEND_BATCH: usize = 64;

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

/// What the holder of the lease knows.
struct Term<'s> {
    receiver: Receiver<'s>,
    /// The alerts that the receiver has got, and those that the record has.
    reported: Alerts,
    stored: Alerts,
    /// For Alertmanager: the last alert of each service that has ended recently.
    ended: BTreeMap<Folded, Event<'s>>,
    next_resend: Instant,
    /// The last service that was tried. The next round begins behind it, so one refused message does not block the others.
    last_tried: Folded,
}

impl Sender {
    pub fn new(name: &str, settings: &Settings, tools: &sinks::Tools) -> Sender {
        let datacenters = tools.datacenters.as_ref().expect("an agent gives its sinks the catalog");
        let credential = Credential::configured(tools.tokens.of_sink(settings).own());
        let config = Config::read(settings).expect("the block was checked");

        Sender {
            tracker: watch::Sender::new(Tracker::new(config.services.clone(), config.delay)),
            config,
            datacenter: datacenters.own().to_owned(),
            record: Record {
                access: datacenters.here().acting_as(credential),
                prefix: format!("rutter/webhook/{name}/"),
            },
            runs_on: tools.runs_on.clone(),
            last_failure: watch::Sender::default(),
        }
    }

    pub fn reader(&self) -> &dyn CatalogReader {
        &*self.record.access.reader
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
            SendError::Refused { status, .. } => {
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
                term.reported.retain(|service, _| self.tracker.borrow().knows(service));
            }

            let result = self.send_changes(&mut term).await;
            if result.is_ok() {
                retry.reset();
            }
            let pause = match &result {
                Ok(()) => PERIOD,
                Err(SendError::Refused { retry_after, .. }) => retry.next_wait().max(*retry_after),
                Err(_) => retry.next_wait(),
            };

            self.last_failure.send_replace(result.err());
            sleep(pause).await;
        }
    }

    async fn begin_term(&self) -> Term<'_> {
        let stored = loop {
            match self.record.read().await {
                Ok(stored) => break stored,
                Err(error) => {
                    self.last_failure.send_replace(Some(SendError::NotRecorded(error.to_string())))
                }
            };
            sleep(PERIOD).await;
        };

        // A service whose last instance went before this node started is still down.
        self.tracker.send_modify(|tracker| {
            stored.keys().for_each(|service| tracker.add(service, Instant::now()));
        });

        Term {
            receiver: Receiver::new(&self.config),
            reported: stored.clone(),
            stored,
            ended: BTreeMap::new(),
            next_resend: Instant::now(),
            last_tried: Folded::default(),
        }
    }

    async fn send_changes<'s>(&'s self, term: &mut Term<'s>) -> Result<(), SendError> {
        let mut changes = self
            .tracker
            .borrow()
            .changes(|service| Some(term.reported.get(service)?.level), Instant::now());
        let tried = changes.partition_point(|change| change.service <= term.last_tried);
        changes.rotate_left(tried);

        // Slack accepts one message per second, which is the pause between two rounds.
        if self.config.body.dialect == Dialect::Slack {
            changes.truncate(1);
        }

        // Alerts matter most when the cluster is in trouble, so they go on while the record cannot be written.
        let mut recorded = self.record.update(&mut term.stored, &term.reported).await;

        for change in changes {
            term.last_tried = change.service.clone();
            self.send(term, change).await?;

            if recorded.is_ok() {
                recorded = self.record.update(&mut term.stored, &term.reported).await;
            }
        }

        if self.config.body.dialect == Dialect::Alertmanager && Instant::now() >= term.next_resend {
            self.resend(term).await?;
        }
        recorded.map_err(SendError::NotRecorded)
    }

    /// Ends the reported alert of a service, if it has one, and begins its next alert, if it deserves one.
    async fn send<'s>(&'s self, term: &mut Term<'s>, change: Change) -> Result<(), SendError> {
        let Change { service, level } = change;
        let ended = term.reported.get(&service).map(|alert| self.event(&service, *alert, None));
        let next = level.map(|level| Alert { level, began: Timestamp::now() });

        let mut events = Vec::from_iter(ended.clone());
        if let Some(alert) = next {
            // The token may have lost its permission during an earlier request of this round.
            let Some(firing) = self.firing(&service, alert) else { return Ok(()) };
            events.push(firing);
        }

        term.receiver.post(self.config.body.render(&events)).await?;
        info!(%service, is_down = level == Some(Level::Down), status = level.map_or("up", Level::word), "alert delivered");

        if let Some(ended) = ended
            && self.config.body.dialect == Dialect::Alertmanager
        {
            term.ended.insert(service.clone(), ended);
        }
        match next {
            Some(alert) => term.reported.insert(service, alert),
            None => term.reported.remove(&service),
        };
        Ok(())
    }

    /// Sends all alerts again, because Alertmanager forgets them when it restarts.
    async fn resend(&self, term: &mut Term<'_>) -> Result<(), SendError> {
        term.ended.retain(|_, event| Timestamp::now() < event.time + RESEND_ENDED_FOR);
        let services = BTreeSet::from_iter(term.ended.keys().chain(term.reported.keys()));

        for batch in Vec::from_iter(services).chunks(RESEND_BATCH) {
            let mut events = Vec::new();
            for &service in batch {
                events.extend(term.ended.get(service).cloned());
                events.extend(
                    term.reported.get(service).and_then(|alert| self.firing(service, *alert)),
                );
            }

            if !events.is_empty() {
                term.receiver.post(self.config.body.render(&events)).await?;
            }
        }

        term.next_resend = Instant::now() + RESEND_PERIOD;
        Ok(())
    }

    /// An alert with its present cause; `None` if its service is no longer followed.
    fn firing(&self, service: &Folded, alert: Alert) -> Option<Event<'_>> {
        let cause = self.tracker.borrow().cause(service, Instant::now())?;

        Some(self.event(service, alert, Some(cause)))
    }

    fn event(&self, service: &Folded, alert: Alert, cause: Option<String>) -> Event<'_> {
        Event {
            service: service.clone(),
            datacenter: &self.datacenter,
            alert,
            cause,
            time: Timestamp::now(),
        }
    }
}

impl Job for Sender {
    fn work(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move { self.run().await })
    }

    fn try_out(&self) -> BoxFuture<'_, Trial> {
        Box::pin(async move {
            if is_reachable(&self.config).await { Trial::Succeeded } else { Trial::Failed }
        })
    }

    fn status(&self) -> JobStatus {
        // A receiver that hangs or refuses a message would do the same to any node.
        let is_failing = matches!(*self.last_failure.borrow(), Some(SendError::Unreachable(_)));

        // Without a success, `converge` and `drain` on other nodes would wait for this sink.
        JobStatus { is_failing, since_success: Some(Duration::ZERO), ..JobStatus::default() }
    }
}
