//! Lists the objects of one kind page by page, and then follows them.
//!
//! The library's watcher resumes a watch that has ended. Every other error is returned, and the caller begins again
//! with a new client: the watcher would repeat a refused watch for ever, with the same credentials and version.

use crate::client::ApiError;
use algorithms::Backoff;
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use kube::runtime::watcher::{self, Error, Event};
use kube::{Api, Resource};
use serde::de::DeserializeOwned;
use std::time::Duration;
use tokio::time::timeout;
use tracing::debug;

/// How long a page may take: as long as the API server allows by default.
const PAGE_LIMIT: Duration = Duration::from_secs(60);

/// After this many seconds a watch is resumed, so that a connection that died silently is replaced.
const WATCH_SECONDS: u32 = 30;

/// How often everything is listed again.
///
/// After a cluster is restored from a backup, a watch may wait for a version that the cluster has not reached. Such a
/// watch reports neither changes nor an error.
pub const LIST_PERIOD: Duration = Duration::from_secs(1800);

/// The waits after failures.
pub const RETRY: Backoff = Backoff::new(Duration::from_millis(500), sources::deadline::RETRY);

/// A running watch on the objects of one kind.
pub struct Watched<K>(BoxStream<'static, watcher::Result<Event<K>>>);

/// A change of an object.
pub enum Change<K> {
    Put(K),
    Deleted(K),
}

impl<K> Watched<K>
where
    K: Resource<DynamicType = ()> + Clone + DeserializeOwned + std::fmt::Debug + Send + 'static,
{
    /// Passes all objects with these labels to `each`, and returns a watch on their later changes.
    ///
    /// After an error, `each` may have seen only some of the objects.
    pub async fn list(
        api: Api<K>,
        labels: Option<&str>,
        mut each: impl FnMut(K),
    ) -> Result<Watched<K>, ApiError> {
        let label_selector = labels.map(str::to_owned);
        let config =
            watcher::Config { label_selector, ..watcher::Config::default() }.timeout(WATCH_SECONDS);
        let mut watched = Watched(watcher::watcher(api, config).boxed());

        loop {
            let event = timeout(PAGE_LIMIT, watched.event()).await;
            match event.unwrap_or_else(|_| Err(Self::named(ApiError::late(PAGE_LIMIT))))? {
                Event::InitApply(object) => each(object),
                Event::InitDone => return Ok(watched),
                _ => {}
            }
        }
    }

    /// Waits for the next change. Dropping the future loses no change.
    pub async fn next(&mut self) -> Result<Change<K>, ApiError> {
        match self.event().await? {
            Event::Apply(object) => Ok(Change::Put(object)),
            Event::Delete(object) => Ok(Change::Deleted(object)),
            _ => Err(Self::named(ApiError::new("the watch cannot be resumed"))),
        }
    }

    async fn event(&mut self) -> Result<Event<K>, ApiError> {
        loop {
            let failure = match self.0.next().await.expect("a watcher never ends") {
                Ok(event) => return Ok(event),
                // The connection has broken. The watcher resumes from the last version, so nothing must be listed again.
                Err(Error::WatchFailed(kube::Error::ReadEvents(error))) => {
                    debug!(kind = %K::kind(&()), %error, "Kubernetes watch is resumed");
                    continue;
                }
                Err(
                    Error::InitialListFailed(error)
                    | Error::WatchStartFailed(error)
                    | Error::WatchFailed(error),
                ) => error.into(),
                Err(Error::WatchError(status)) => kube::Error::Api(status).into(),
                Err(error @ Error::NoResourceVersion) => ApiError::new(error.to_string()),
            };
            return Err(Self::named(failure));
        }
    }

    /// Adds the kind of the objects to a failure.
    fn named(failure: ApiError) -> ApiError {
        ApiError { text: format!("{}: {}", K::plural(&()), failure.text), ..failure }
    }
}

/// Parses a `resourceVersion`, or returns 0. Within one kind of object, a later version has a higher number.
pub fn version(text: Option<&String>) -> u64 {
    text.and_then(|it| it.parse().ok()).unwrap_or_default()
}
