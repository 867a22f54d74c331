//! `sink "webhook"`: one request for the whole cluster when a service goes down, and one when it recovers.
//!
//! | module | does |
//! |---|---|
//! | `settings` | reads the block |
//! | `tracker` | knows on every node which services have been up or down for long enough |
//! | `message` | fills in the body of a request |
//! | `record` | keeps in the catalog which services were reported as down |
//! | `sender` | sends the differences between the two, on the node that has the lease |

mod message;
mod record;
mod sender;
mod settings;
mod tracker;

use catalog::{InstanceKey, View, Watch};
use integration::{ConfigError, Integration};
use rutter_core::{Applied, BoxFuture, Finding, Job, Page, Sink, SinkAccess};
use sender::Sender;
use sinks::SinkFactory;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// What it adds to the program.
pub static INTEGRATION: Integration =
    Integration { sinks: &[FACTORY], ..Integration::new("webhook") };

const FACTORY: SinkFactory = SinkFactory {
    kind: "webhook",
    about: "a receiver of alerts",
    keys: settings::KEYS,
    holds: &[catalog::Interest::Registry(model::Tenant::DEFAULT)],
    exclusive: |_| Vec::new(),
    compares_paths: false,
    only_one: None,
    check: |settings| ConfigError::each(settings::Config::read(settings).err()),
    open: |name, settings, tools| Box::new(Webhook(Arc::new(Sender::new(name, settings, tools)))),
};

/// How often the services are examined. Following each change would cost more, and alerts are delayed on purpose anyway.
const PERIOD: Duration = Duration::from_secs(1);

#[derive(Clone)]
struct Webhook(Arc<Sender>);

impl Sink for Webhook {
    fn watches(&self) -> Vec<Watch> {
        Vec::new()
    }

    fn changed(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(tokio::time::sleep(PERIOD))
    }

    fn apply<'a>(&'a mut self, view: &'a Arc<View>) -> BoxFuture<'a, Applied> {
        let sender = &self.0;
        sender
            .tracker
            .send_modify(|tracker| tracker.update(view, &sender.config.services, Instant::now()));

        // No traffic depends on an alert, so a receiver that fails must not hold up `converge` or `drain`.
        Box::pin(std::future::ready(Applied {
            is_complete: true,
            diagnostics: sender.diagnostics(),
        }))
    }

    fn permissions_changed(&mut self) {
        // A service that the token may no longer read has not gone down.
        self.0.tracker.send_replace(tracker::Tracker::default());
    }

    fn writer(&self) -> Option<Arc<dyn Job>> {
        Some(Arc::clone(&self.0) as _)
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
