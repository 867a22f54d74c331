//! `sink "webhook"`: one request for the whole cluster when a service goes down or is degraded, and one when it recovers.
//!
//! | module | does |
//! |---|---|
//! | `settings` | reads the block |
//! | `census` | counts the healthy instances of a service |
//! | `alarm` | decides whether a fault has lasted or repeated enough, and whether it is over |
//! | `tracker` | knows on every node which alert each service deserves |
//! | `message` | fills in the body of a request |
//! | `record` | keeps in the catalog which alerts were reported |
//! | `sender` | sends the differences between tracker and record, on the node that has the lease |
//! | `receiver` | makes the HTTP requests |
//!
//! Decision 0050.

mod alarm;
mod census;
mod message;
mod receiver;
mod record;
mod sender;
mod settings;
mod tracker;

use catalog::{InstanceKey, Interest, ServiceKey, View, Watch};
use integration::{ConfigError, Integration};
use model::Tenant;
use rutter_core::traffic::Trouble;
use rutter_core::{Applied, BoxFuture, Finding, Job, Page, Proxies, Sink, SinkAccess};
use sender::Sender;
use sinks::SinkFactory;
use sinks::permissions::{Permissions, denied};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};
use tracker::{Observation, Tracker};

/// What it adds to the program.
pub static INTEGRATION: Integration =
    Integration { sinks: &[FACTORY], ..Integration::new("webhook") };

const FACTORY: SinkFactory = SinkFactory {
    kind: "webhook",
    about: "a receiver of alerts",
    is_for_cluster: true,
    keys: settings::KEYS,
    holds: ROWS,
    reader: rutter_core::Reader::Sink,
    exclusive: |_| Vec::new(),
    compares_paths: false,
    only_one: None,
    check: |settings| ConfigError::each(settings::Config::read(settings).err()),
    open: |name, settings, tools| {
        Box::new(Webhook {
            sender: Arc::new(Sender::new(name, settings, tools)),
            permissions: tools.tokens.of_sink(settings),
            proxies: Arc::clone(&tools.proxies),
            troubles: Vec::new(),
            next_survey: Instant::now(),
        })
    },
};

/// How often the services are examined. Following each change would cost more, and alerts are delayed on purpose anyway.
const PERIOD: Duration = Duration::from_secs(1);

/// How often the load balancers are asked.
const SURVEY_PERIOD: Duration = Duration::from_secs(4);

/// The rows that the sink reads. Config entries have the minimums of services, and the history has the crashes.
const ROWS: &[Interest] = &[
    Interest::Registry(Tenant::DEFAULT),
    Interest::ConfigEntries(Tenant::DEFAULT),
    Interest::History,
];

/// How long a client agent waits for rows.
const FETCH_LIMIT: Duration = Duration::from_secs(5);

#[derive(Clone)]
struct Webhook {
    sender: Arc<Sender>,
    permissions: Permissions,
    proxies: Arc<OnceLock<Weak<dyn Proxies>>>,
    /// What the load balancers have said last.
    troubles: Vec<Trouble>,
    next_survey: Instant,
}

impl Webhook {
    /// Asks the load balancers for failing requests, if that is due.
    async fn survey(&mut self) {
        let Some(proxies) = self.proxies.get().and_then(Weak::upgrade) else { return };

        if Instant::now() >= self.next_survey {
            self.troubles = Trouble::all(&*proxies).await;
            self.next_survey = Instant::now() + SURVEY_PERIOD;
        }
    }

    /// Gives the newest view to the tracker. Returns a finding for each service that the block names and the token may
    /// not read. Fails if the token may read no instance at all.
    async fn observe(&self) -> Result<Vec<Finding>, Finding> {
        let reader = self.sender.reader();
        for rows in ROWS {
            // The tracker leaves out what this node lacks, so a missing history does not cost the other alerts.
            if let Err(error) = reader.hold(rows.clone(), FETCH_LIMIT).await {
                tracing::debug!(%error, "webhook lacks rows");
            }
        }

        let view = &reader.view();
        let permissions = &self.permissions.of(view, false)?;
        let troubles = &self.troubles;
        let seen = Observation {
            view,
            permissions,
            troubles,
            now: Instant::now(),
            log_time: reader.now(),
        };

        self.sender.tracker.send_modify(|tracker| tracker.update(&seen));

        let mut findings = Vec::new();
        for service in &self.sender.config.services {
            let key = ServiceKey { tenant: Tenant::DEFAULT, service: service.clone() };
            if let Some(missing) = permissions.lacks_for(&Interest::Service(key)) {
                findings.push(denied(&missing, "no alert is sent for this service"));
            }
        }
        Ok(findings)
    }
}

impl Sink for Webhook {
    fn watches(&self) -> Vec<Watch> {
        Vec::new()
    }

    /// A view that is filtered for a sink has no history, so the tracker checks the permissions itself.
    fn fetches_rows(&self) -> bool {
        true
    }

    fn needs_all_sources(&self) -> bool {
        false
    }

    fn changed(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(tokio::time::sleep(PERIOD))
    }

    fn apply<'a>(&'a mut self, _: &'a Arc<View>) -> BoxFuture<'a, Applied> {
        Box::pin(async move {
            self.survey().await;

            match self.observe().await {
                // No traffic depends on an alert, so a receiver that fails must not hold up `converge` or `drain`.
                Ok(mut diagnostics) => {
                    diagnostics.extend(self.sender.diagnostics());
                    Applied { is_complete: true, diagnostics }
                }
                Err(denial) => Applied { is_complete: false, diagnostics: vec![denial] },
            }
        })
    }

    fn permissions_changed(&mut self) {
        // A service that the token may no longer read has not gone down.
        self.sender.tracker.send_modify(Tracker::reset);
    }

    fn writer(&self) -> Option<Arc<dyn Job>> {
        Some(Arc::clone(&self.sender) as _)
    }

    fn access(&self) -> Arc<dyn SinkAccess> {
        Arc::new(self.clone())
    }
}

impl SinkAccess for Webhook {
    fn connections(&self, _: InstanceKey) -> BoxFuture<'_, Result<Option<u64>, Finding>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    fn page<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Option<Result<Page, Finding>>> {
        Box::pin(std::future::ready(None))
    }
}
