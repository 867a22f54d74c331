//! Fetches the data that an xDS stream needs before it can respond, and ends the stream if that takes too long.
//!
//! A *lack* is one missing thing, for example rows that this agent has not fetched yet, or a token that it does not know.

use crate::catalogs::Lack;
use crate::hub::Hub;
use catalog::NotCached;
use futures_util::future::join_all;
use model::Text;
use rutter_core::{BoxFuture, CatalogReader, Consistency};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::Status;

/// How long a stream waits for its first request, and for what the agent lacks. gRPC gives a resource up after 15 s.
pub(super) const TIMEOUT: Duration = Duration::from_secs(8);

/// The time between two attempts to get what is lacking: at first, and after the timeout.
const RETRY: Duration = Duration::from_millis(200);
const LATE_RETRY: Duration = Duration::from_secs(2);

/// What a stream lacks at one moment.
#[derive(Default)]
pub(super) struct Lacks {
    all: Vec<Lack>,
    /// The index in `all` of the first fatal lack, which ends the stream if it lasts for `TIMEOUT`.
    fatal: Option<usize>,
}

/// The wait for what a stream lacks.
pub(super) struct Waiting {
    since: Instant,
    /// Since when the stream has had a fatal lack without interruption.
    fatal_since: Option<Instant>,
    fetch: Option<BoxFuture<'static, Vec<Fetched>>>,
    /// The catalogs whose leaders have just confirmed that they have all tokens.
    has_all_tokens: Vec<Arc<dyn CatalogReader>>,
}

/// The result of one attempt to fetch what is lacking.
enum Fetched {
    /// Nothing is confirmed, so the stream must check again what it lacks.
    Perhaps,
    /// The leader has confirmed that this catalog is current, so a token that it lacks does not exist.
    AllTokens(Arc<dyn CatalogReader>),
    /// The leader of this datacenter has confirmed that the catalog is current. `None` is the local datacenter.
    Current(Option<Text>),
}

impl Lacks {
    /// Adds something for which the stream can wait indefinitely.
    pub fn add(&mut self, lack: Lack) {
        self.all.push(lack);
    }

    /// Adds something that ends the stream if it is still lacking after [`TIMEOUT`].
    pub fn add_fatal(&mut self, lack: Lack) {
        self.fatal.get_or_insert(self.all.len());
        self.all.push(lack);
    }

    /// The lack to report: the first fatal one, or else the first of all.
    pub fn first(&self) -> Option<&Lack> {
        self.all.get(self.fatal.unwrap_or(0))
    }
}

/// Begins, continues or ends the wait. The error ends the stream.
pub(super) fn wait_for(
    waiting: &mut Option<Box<Waiting>>,
    lacks: Lacks,
    hub: &Arc<Hub>,
) -> Result<(), Status> {
    let Some(first) = lacks.first() else {
        *waiting = None;
        return Ok(());
    };

    let now = Instant::now();
    let waiting = waiting.get_or_insert_with(|| {
        Box::new(Waiting { since: now, fatal_since: None, fetch: None, has_all_tokens: Vec::new() })
    });

    // An unknown token may just be newer than the view. It is invalid only if a current catalog still lacks it.
    let is_confirmed = |reader| waiting.has_all_tokens.iter().any(|it| Arc::ptr_eq(it, reader));
    if lacks.all.iter().any(|lack| matches!(lack, Lack::Token(reader) if is_confirmed(reader))) {
        return Err(Status::unauthenticated("the token does not exist or has expired"));
    }

    if lacks.fatal.is_some() {
        waiting.fatal_since.get_or_insert(now);
    } else {
        waiting.fatal_since = None;
    }
    // Without a fatal lack, the deadline is always in the future and only limits the next attempt.
    let deadline = waiting.fatal_since.unwrap_or(now) + TIMEOUT;
    if now >= deadline {
        return Err(Status::unavailable(first.text()));
    }

    if waiting.fetch.is_none() {
        let pause = if now < waiting.since + TIMEOUT { RETRY } else { LATE_RETRY };

        // All at once, so that a datacenter that does not respond delays no other.
        let all = join_all(lacks.all.into_iter().map(|lack| fetch(lack, Arc::clone(hub), pause)));
        waiting.fetch =
            Some(Box::pin(async move { timeout_at(deadline, all).await.unwrap_or_default() }));
    }
    Ok(())
}

/// Waits for the end of the present attempt. Returns the datacenters whose catalogs are now known to be current.
///
/// Never returns if no attempt is running, so that the stream can always include it in its `select!`.
pub(super) async fn fetched(waiting: Option<&mut Waiting>) -> Vec<Option<Text>> {
    let Some(waiting) = waiting else { return std::future::pending().await };
    let Some(fetch) = &mut waiting.fetch else { return std::future::pending().await };

    let results = fetch.await;
    waiting.fetch = None;
    waiting.has_all_tokens.clear();

    let mut current = Vec::new();
    for result in results {
        match result {
            Fetched::Perhaps => {}
            Fetched::AllTokens(reader) => waiting.has_all_tokens.push(reader),
            Fetched::Current(datacenter) => current.push(datacenter),
        }
    }
    current
}

/// Makes one attempt to get what is lacking. Sleeps for `pause` after a failure, because the stream retries at once.
async fn fetch(lack: Lack, hub: Arc<Hub>, pause: Duration) -> Fetched {
    let is_current =
        async |reader: &Arc<dyn CatalogReader>| reader.current(Consistency::Default).await.is_ok();

    let fetched = match lack {
        Lack::Token(reader) => is_current(&reader).await.then_some(Fetched::AllTokens(reader)),
        Lack::Behind(reader, datacenter) => {
            is_current(&reader).await.then_some(Fetched::Current(datacenter))
        }
        Lack::Catalog(reader) => {
            (is_current(&reader).await && reader.is_complete()).then_some(Fetched::Perhaps)
        }
        Lack::Rows(reader, rows) => reader.hold(rows, TIMEOUT).await.ok().map(|_| Fetched::Perhaps),
        Lack::Unencoded(name) => encode(&hub, name).await.then_some(Fetched::Perhaps),
        Lack::Turn | Lack::Other(_) => None,
    };

    if fetched.is_none() {
        sleep(pause).await;
    }
    fetched.unwrap_or(Fetched::Perhaps)
}

/// Has DNS encode the zone of a name, on a thread that may block. Returns whether that has made progress.
async fn encode(hub: &Hub, name: dns::ZoneName) -> bool {
    // Only one stream encodes at a time, so that other streams that need the same zone find the work done.
    let permit = Arc::clone(&hub.encoding).acquire_owned().await;
    let dns = hub.topics.dns.clone();
    let encoded = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        dns.encode(&name)
    });

    match encoded.await {
        Ok(Ok(())) => true,
        Ok(Err(NotCached(rows))) => hub.topics.catalogs.own().hold(rows, TIMEOUT).await.is_ok(),
        Err(_) => false,
    }
}
