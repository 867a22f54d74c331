//! Blocking queries, which wait for their result to change (invariant 2).
//!
//! A read returns the catalog keys that its result depends on. If the request has an index that is not older
//! than the result's, it waits until one of those keys changes, evaluates the read again, and responds only
//! if the result differs. When its time is over, it evaluates the read once more with the requested
//! consistency. An unchanged result keeps its index, so that changes of unrelated rows do not affect it. The
//! exceptions are an empty list of keys, see [`Body::NothingBelow`], and reads whose index is a signal, see
//! [`super::ReadFormat::signals_by_index`].

use super::{Body, ReadOutput, ReadRequest, is_large};
use crate::cache::WaiterGroup;
use crate::imported::{FOREIGN_WAIT, catch_up, is_imported};
use crate::metrics::Wake;
use crate::problem::Problem;
use crate::scheduler::OnOverload;
use crate::streaming::Recipients;
use catalog::Watch;
use model::Index;
use rutter_core::{CatalogReader, ReadError, Subscription};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// If only the index of its result has changed, a query waits at least this long before it returns. However often the
/// rows change, its client then repeats its reads at most once in this time.
const SIGNAL_PACE: Duration = Duration::from_secs(1);

/// What a waiting request remembers of its previous result. The result itself may be large and is dropped.
pub(super) struct PreviousResult {
    /// A hash of the body.
    pub fingerprint: u64,
    /// The index that the result is reported with.
    index: Index,
    /// The catalog keys that the result depends on.
    watches: Vec<Watch>,
    /// The index of the view that it was evaluated on.
    at: Index,
    /// Whether the response is large enough to be shared.
    is_large: bool,
    /// The subscription to these keys and to the token. It is kept as long as they stay the same.
    subscription: Option<Subscription>,
    /// Whether there was a token to subscribe to. A stream gets one when ACLs are enabled.
    has_token: bool,
    /// Whether a new index alone ends the wait.
    signals_by_index: bool,
}

impl PreviousResult {
    pub fn of(found: &ReadOutput, fingerprint: u64, at: Index) -> PreviousResult {
        PreviousResult {
            fingerprint,
            index: found.index,
            watches: found.watches.clone(),
            at,
            is_large: is_large(&found.body),
            subscription: None,
            has_token: false,
            signals_by_index: false,
        }
    }

    /// Remembers a result that is sent.
    fn replace(&mut self, now: &ReadOutput, fingerprint: u64, at: Index) {
        self.fingerprint = fingerprint;
        self.index = now.index;
        self.is_large = is_large(&now.body);
        self.evaluated(now, at);
    }

    /// Remembers the keys and the view of any later evaluation.
    fn evaluated(&mut self, now: &ReadOutput, at: Index) {
        self.at = at;
        if now.watches != self.watches {
            self.watches = now.watches.clone();
            self.subscription = None;
        }
    }
}

impl ReadRequest<'_> {
    /// The result, once it is newer than the request's index or the time is over.
    pub(super) async fn wait(&mut self, reader: &dyn CatalogReader) -> Result<ReadOutput, Problem> {
        if self.options.consistency.is_none() && self.options.index > reader.view().index().0 {
            // The client got this index from another server, so an older result would go back in time.
            Box::pin(catch_up(reader, Index(self.options.index), self.options.wait)).await;
        }

        // The block drops the result, which may be large, before the wait begins.
        let mut previous = {
            let (found, at) = Box::pin(self.evaluate_current(reader)).await?;
            if self.options.index == 0 || found.index.0 > self.options.index {
                return Ok(found);
            }

            self.on_overload = OnOverload::Wait;
            self.call.request.waits();
            PreviousResult::of(&found, self.fingerprint(&found.body, Recipients::None).await, at)
        };
        previous.signals_by_index = self.read.format.signals_by_index(&self.call);

        // If the catalog was imported, the client's index may come from the previous system and be too high. The client
        // would then miss all changes while it waits, so the wait is shortened.
        if previous.index.0 < self.options.index && Box::pin(is_imported(reader)).await {
            self.options.wait = self.options.wait.min(FOREIGN_WAIT);
        }
        self.wait_on(reader, &mut previous).await
    }

    /// Waits for a result that differs from the previous one, which it then replaces.
    ///
    /// Evaluations are boxed, so that a request needs no memory for them while it waits.
    pub(super) async fn wait_on(
        &mut self,
        reader: &dyn CatalogReader,
        previous: &mut PreviousResult,
    ) -> Result<ReadOutput, Problem> {
        let began = Instant::now();
        let mut deadline = began + self.options.wait + jitter(self.options.wait);
        let shared = Arc::clone(&self.call.shared);
        let has_token = self.call.caller.is_some();
        let mut waiting = None;

        if previous.has_token != has_token {
            previous.has_token = has_token;
            previous.subscription = None;
        }

        let mut pauses = 0;
        loop {
            // The order is subscribe, evaluate, wait, so that no change is missed. If no view was published
            // since the last evaluation, that one is still valid.
            let is_new_subscription = previous.subscription.is_none();
            let subscription = previous.subscription.get_or_insert_with(|| {
                let mut subscription = reader.subscribe(&previous.watches);
                if has_token {
                    subscription.extend(&[self.call.token.watch()]);
                }
                subscription
            });
            let is_up_to_date = !is_new_subscription || reader.view().index() == previous.at;
            let group = previous.is_large.then(|| self.join_group(reader));
            // The metric counts the request only from here on, because now only a change of its keys wakes it.
            waiting.get_or_insert_with(|| shared.context.metrics.track_waiting());

            if is_up_to_date {
                tokio::select! {
                    biased;
                    () = subscription.changed(), if Instant::now() < deadline => {}
                    () = sleep_until(deadline) => break,
                    () = shared.draining.cancelled() => break,
                }
            }

            let changed = self.evaluate_changed(reader, previous, group.as_ref(), is_up_to_date);
            if let Some(now) = Box::pin(changed).await? {
                return Ok(now);
            }

            // The content is the same, but the client also waits for the new index, so the wait is cut short.
            if previous.signals_by_index && previous.index.0 > self.options.index {
                deadline = deadline.min(began + SIGNAL_PACE + jitter(SIGNAL_PACE));
            }

            // A broad query that was woken in vain may pause, so that frequent changes do not keep it evaluating.
            if let Some(pause) = self.pace.pause(&previous.watches, pauses) {
                pauses += 1;
                let end = deadline.min(Instant::now() + pause);
                if shared.draining.run_until_cancelled(sleep_until(end)).await.is_none() {
                    break;
                }
            }
        }

        // Only a shutdown is an error. Before a restart, the query responds as if its time were over.
        if shared.ending.is_cancelled() {
            return Err(ReadError::Stopped.into());
        }
        Box::pin(self.evaluate_at_timeout(reader, previous)).await
    }

    /// Joins the requests that wait for the same read, to share its response.
    fn join_group(&self, reader: &dyn CatalogReader) -> Arc<WaiterGroup> {
        self.call.cache.join(&self.read_key(&reader.view().authorizer(&self.call.token)))
    }

    /// Evaluates the read again, and returns the result if it has changed.
    ///
    /// `is_touched` is true if a change of a watched key woke the request, and false if it only may have missed one.
    async fn evaluate_changed(
        &mut self,
        reader: &dyn CatalogReader,
        previous: &mut PreviousResult,
        group: Option<&Arc<WaiterGroup>>,
        is_touched: bool,
    ) -> Result<Option<ReadOutput>, Problem> {
        let (now, at) = self.evaluate_current(reader).await?;
        if let Some(group) = group {
            group.set(&now.body);
        }

        let has_other_waiters = group.is_some_and(|group| Arc::strong_count(group) > 1);
        let recipients = if has_other_waiters { Recipients::Many } else { Recipients::One };
        let fingerprint = self.fingerprint(&now.body, recipients).await;

        // If the request's index is higher than the catalog's, the client has seen another history, and the query
        // waits until the catalog has reached it.
        let has_changed = now.index.0 >= self.options.index && fingerprint != previous.fingerprint;
        let metrics = &self.call.context.metrics;
        if has_changed || (is_touched && now.body == Body::NothingBelow) {
            metrics.count_wake(Wake::Changed);
            previous.replace(&now, fingerprint, at);
            return Ok(Some(now));
        }

        metrics.count_wake(Wake::Unchanged);

        // Only these two kinds of read adopt the new index for an unchanged result. The index of any other read may
        // belong to a whole table, and so increase with unrelated changes.
        if self.read.format.follows_rows() || previous.signals_by_index {
            previous.index = now.index;
        }
        previous.evaluated(&now, at);
        Ok(None)
    }

    /// Evaluates the read when the time is over. An unchanged result keeps its index. If the required
    /// consistency needs a leader and there is none, this is an error.
    async fn evaluate_at_timeout(
        &mut self,
        reader: &dyn CatalogReader,
        previous: &mut PreviousResult,
    ) -> Result<ReadOutput, Problem> {
        self.call.context.metrics.count_wake(Wake::TimedOut);
        let (mut now, at) = self.evaluate_current(reader).await?;
        let fingerprint = self.fingerprint(&now.body, Recipients::One).await;

        if fingerprint == previous.fingerprint && !previous.signals_by_index {
            now.index = previous.index;
        }
        previous.replace(&now, fingerprint, at);
        Ok(now)
    }

    /// A hash of the body, by which changes are detected.
    pub(super) async fn fingerprint(&self, body: &Body, recipients: Recipients) -> u64 {
        match body {
            Body::Long(list) => Box::pin(list.fingerprint(recipients)).await,
            body => self.call.cache.fingerprint(body),
        }
    }
}

/// A random duration of up to a sixteenth of `wait`, so that requests that began together do not end together.
pub fn jitter(wait: Duration) -> Duration {
    wait / 16 * u32::from(fastrand::u16(..)) / 0x1_0000
}
