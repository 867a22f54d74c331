//! The periodic reads: the list of clusters, and for each cluster its own loops.

use super::Poller;
use crate::aws::{AwsError, TASKS_PER_CALL};
use crate::cluster::Polled;
use crate::read;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use model::Text;
use rutter_core::{Consistency, Finding};
use sources::deadline::RETRY;
use sources::upstream::Backoff;
use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};

/// How often the tasks are described that wait for their start or their health.
const SOON: Duration = Duration::from_secs(1);

impl Poller {
    /// Follows each cluster for as long as it is listed; never returns.
    pub(super) async fn polls(&self) {
        let listed = Notify::new();
        let mut loops = FuturesUnordered::new();
        let mut names = BTreeSet::new();
        let mut lists = pin!(self.lists(&listed));
        loop {
            tokio::select! {
                () = &mut lists => {}
                () = listed.notified() => {}
                Some(name) = loops.next() => {
                    names.remove(&name);
                }
            }
            let state = self.shared.lock();
            let new =
                state.known.clusters.iter().filter(|(name, _)| names.insert(Text::clone(name)));
            loops.extend(
                new.map(|(name, it)| self.cluster(name.clone(), it.cluster.reference.clone())),
            );
        }
    }

    async fn lists(&self, listed: &Notify) {
        let mut backoff = Backoff::default();
        loop {
            let began = Instant::now();
            let found = match &self.config.clusters[..] {
                [] => self.aws.list_clusters().await.map_err(Finding::from),
                configured => Ok(configured.to_vec()),
            };
            let result =
                found.map(|found| self.shared.lock().known.set_clusters(&found, self.shared.now()));
            self.shared.lock().listed = Some(result.clone());
            listed.notify_one();
            self.rest(began + self.config.intervals.services, result.is_ok(), &mut backoff).await;
        }
    }

    /// Returns the name of the cluster when it is no longer listed.
    async fn cluster(&self, name: Text, reference: Text) -> Text {
        tokio::select! {
            () = self.tasks(&name, &reference) => {}
            () = self.services(&name, &reference) => {}
            () = self.waiting(&name, &reference) => {}
        }
        name
    }

    async fn tasks(&self, name: &str, reference: &str) {
        let mut backoff = Backoff::default();
        let mut full_at = Duration::ZERO;
        loop {
            let began = self.shared.now();
            let tasks = self.shared.lock().known.tasks();
            let is_full = self.shared.lock().schedule.is_full(full_at, began, tasks);
            let to_describe =
                |listed: &[Text]| self.shared.lock().known.to_describe(name, listed, is_full);
            let polled = read::tasks(&self.aws, reference, to_describe).await;
            if polled.as_ref().is_err_and(|error| error.has_code(&["ClusterNotFoundException"]))
                && let Some(it) = self.shared.lock().known.clusters.get_mut(name)
            {
                // It was deleted, or the credentials are those of another account: the loss guard decides.
                it.cluster.apply_poll(Polled::default(), began);
            }
            let mut polled = polled.map_err(|error| about(name, error));
            // A server that has just taken over may not have the newest services yet.
            if let Err(error) = self.catalog.current(Consistency::Default).await {
                polled =
                    polled.and(Err(Finding::failure("catalog cannot be read", error.to_string())));
            }
            let is_read = polled.is_ok();
            full_at = if is_read && is_full { began } else { full_at };
            let interval = {
                let mut state = self.shared.lock();
                state.known.apply_poll(name, polled, [began, self.shared.now()]);
                state.schedule.interval(state.known.tasks())
            };
            self.rest(self.shared.began + began + interval, is_read, &mut backoff).await;
        }
    }

    async fn services(&self, name: &str, reference: &str) {
        let mut backoff = Backoff::default();
        loop {
            let began = Instant::now();
            let services =
                read::services(&self.aws, reference).await.map_err(|error| about(name, error));
            let is_read = services.is_ok();
            self.shared.lock().known.apply_services(name, services);
            self.rest(began + self.config.intervals.services, is_read, &mut backoff).await;
        }
    }

    /// Describes the tasks that wait, and has failed lookups repeated. A failure is left to the next poll.
    async fn waiting(&self, name: &str, reference: &str) {
        while self.shared.lock().known.clusters.contains_key(name) {
            let began = self.shared.now();
            let next = sleep(SOON);
            let arns = self.shared.lock().known.waiting(name, TASKS_PER_CALL, began);
            if !self.shared.lock().known.due.is_empty() {
                self.shared.changed.notify_one();
            }
            if !arns.is_empty()
                && let Ok(described) = self.aws.describe_tasks(reference, &arns).await
                && let Some(it) = self.shared.lock().known.clusters.get_mut(name)
            {
                described
                    .found
                    .into_iter()
                    .for_each(|task| it.cluster.apply_description(task, began));
                self.shared.changed.notify_one();
            }
            next.await;
        }
    }

    /// Has a read published, and waits for the `next` one, which is sooner after a failure.
    async fn rest(&self, next: Instant, is_read: bool, backoff: &mut Backoff) {
        self.shared.changed.notify_one();
        if is_read {
            backoff.reset();
            sleep_until(next).await;
        } else {
            sleep_until(next.min(Instant::now() + backoff.next_wait().min(RETRY))).await;
        }
    }
}

fn about(cluster: &str, error: AwsError) -> Finding {
    let Finding { cause, detail, .. } = error.into();
    Finding::failure(cause, format!("cluster {cluster}: {detail}"))
}
