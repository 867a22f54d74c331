//! Schedules expensive work, so that it does not delay other requests.
//!
//! Evaluating, indenting or compressing a response of megabytes takes as long as a thousand normal requests,
//! and so may a search that finds nothing. Such work needs a permit (`admission`), of which there are fewer
//! than threads. The size of a response is known only afterwards, so the last size is remembered for each
//! path. For unknown paths, the priority class of the route decides.

mod permit;

pub use permit::{OnOverload, Permit, yield_permit};

use crate::admission::{Bounds, Class, Flow, PermitRequest};
use crate::answer::{Answer, Encoding};
use crate::cache::ResponseCache;
use crate::problem::{Problem, Stop};
use crate::read::{Body, ReadOutput};
use crate::routes::HandlerFuture;
use catalog::Authorizer;
use foldhash::quality::RandomState;
use net::http::Response;
use permit::{PermitQueue, is_single_threaded};
use std::hash::BuildHasher;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::runtime::Handle;

/// Responses of at least this size need a permit.
const LARGE_RESPONSE: usize = 256 << 10;

/// Lists of at least this size need a permit, because clients often request hundreds of them at once.
const LARGE_LIST: usize = 16 << 10;

/// The assumed size of a list whose last size is unknown.
const ASSUMED_SIZE: usize = 1 << 20;

/// The number of remembered paths.
const SLOTS: usize = 4096;

/// The most requests that wait for a permit. One endpoint of a client may have half of them. Further ones get
/// a 503.
const MAX_WAITING: usize = 8192;

/// The most bytes that waiting requests will produce, shared in the same way. It takes some seconds to
/// produce them.
const MAX_BACKLOG: usize = 1 << 30;

/// The most concurrent searches, because each keeps a thread even while it yields its permit.
const MAX_SEARCHES: usize = 32;

/// Issues permits for expensive work and remembers the response sizes of paths.
pub struct Scheduler {
    permits: Arc<PermitQueue>,
    /// Limits the number of searches.
    searches: Arc<PermitQueue>,
    hasher: RandomState,
    /// Hashes of paths. The lowest bits of each contain the magnitude of the response size, and the highest
    /// bits determine its slot.
    sizes: Box<[AtomicU64]>,
}

impl Default for Scheduler {
    fn default() -> Scheduler {
        let threads = std::thread::available_parallelism().map_or(1, usize::from);
        Scheduler::with(Bounds {
            permits: (threads - 1).max(1),
            waiting: MAX_WAITING,
            backlog: MAX_BACKLOG,
        })
    }
}

/// What the scheduler needs to know about a request.
#[derive(Debug, Clone, Copy)]
pub struct RequestInfo<'p> {
    /// The client's address.
    pub client: IpAddr,
    /// Its priority class.
    pub class: Class,
    /// Identifies the endpoint.
    pub endpoint: usize,
    /// The path.
    pub path: &'p str,
}

/// Work whose cost is estimated from the last response for the path.
#[derive(Debug, Clone, Copy)]
pub struct Work<'p> {
    /// The request that it belongs to.
    pub request_info: RequestInfo<'p>,
    /// The caller's permissions, if they decide how many rows the response has.
    pub auth: Option<&'p Authorizer>,
    /// Whether it lists what is below the path, which has another size than the path itself.
    pub is_list: bool,
    /// Whether it examines much more than it returns, so that it needs a permit whatever its size.
    pub is_search: bool,
    /// The size of the same request's previous result, if it is a blocking query that was woken.
    pub previous_size: Option<usize>,
}

impl<'p> Work<'p> {
    /// Work of which nothing is known but its request.
    pub fn of(request_info: RequestInfo<'p>) -> Work<'p> {
        Work { request_info, auth: None, is_list: false, is_search: false, previous_size: None }
    }

    fn class(self) -> Class {
        if self.is_list { Class::Bulk } else { self.request_info.class }
    }

    /// The estimated cost, or `None` if it needs no permit.
    fn cost(self, entry: &SizeEntry<'_>) -> Option<usize> {
        // Paths share slots, so any other request may have displaced the size during a long wait. All waiters wake at once,
        // and without a permit each worker thread would render the same large response.
        let size = entry.size().or(self.previous_size);

        match self.is_search {
            true => Some(size.unwrap_or(ASSUMED_SIZE)),
            false => cost(self.class(), size),
        }
    }
}

/// Where a read is evaluated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Execution {
    /// On a worker thread of the runtime, so it must not block.
    Inline,
    /// With a permit, on a thread that may block.
    Blocking,
}

const EMPTY_SLOT: u64 = 0;
/// The bits of a slot that contain the size's binary magnitude.
const MAGNITUDE_BITS: u64 = 63;

/// A slot of `sizes`, and its content when it was read.
struct SizeEntry<'a> {
    slot: &'a AtomicU64,
    hash: u64,
    content: u64,
}

impl SizeEntry<'_> {
    /// The approximate size of the last response, if it is known.
    fn size(&self) -> Option<usize> {
        let known = self.content & !MAGNITUDE_BITS == self.hash && self.content != EMPTY_SLOT;
        known.then(|| 1 << (self.content & MAGNITUDE_BITS))
    }

    fn note(&self, size: usize) {
        let now = self.hash | u64::from(size.max(1).ilog2());
        if now != self.content {
            self.slot.store(now, Ordering::Relaxed);
        }
    }
}

impl Scheduler {
    fn with(bounds: Bounds) -> Scheduler {
        Scheduler {
            permits: PermitQueue::new(bounds),
            searches: PermitQueue::new(Bounds { permits: MAX_SEARCHES, ..bounds }),
            hasher: RandomState::default(),
            sizes: (0..SLOTS).map(|_| AtomicU64::new(EMPTY_SLOT)).collect(),
        }
    }

    /// Evaluates a read. If it has to wait for a permit, `find_made` looks for a response that another
    /// request has made meanwhile.
    pub async fn evaluate(
        &self,
        work: Work<'_>,
        on_overload: OnOverload,
        find_made: impl FnOnce() -> Option<ReadOutput>,
        read: impl FnOnce(Execution) -> Result<ReadOutput, Stop>,
    ) -> Result<ReadOutput, Stop> {
        let entry = self.entry(work);
        let found = match work.cost(&entry) {
            None => read(Execution::Inline),
            Some(cost) => {
                let admission = self.admit(work, cost, on_overload).await?;
                // Checked before blocking: if thousands wait for the same response, each would need a thread
                // otherwise.
                find_made().map_or_else(|| admission.run(|| read(Execution::Blocking)), Ok)
            }
        };
        if let Ok(found) = &found {
            entry.note(size(&found.body));
        }
        found
    }

    /// Evaluates a read immediately, or returns `None` if it needs a permit.
    pub fn evaluate_at_once(
        &self,
        work: Work<'_>,
        read: impl FnOnce() -> Result<ReadOutput, Stop>,
    ) -> Option<Result<ReadOutput, Stop>> {
        let entry = self.entry(work);
        if work.cost(&entry).is_some() {
            return None;
        }
        let found = read();
        if let Ok(found) = &found {
            entry.note(size(&found.body));
        }
        Some(found)
    }

    /// Runs a handler that is not a read of a view.
    pub async fn act(&self, work: Work<'_>, handler: HandlerFuture) -> Result<Answer, Problem> {
        let entry = self.entry(work);
        let answer = match work.cost(&entry) {
            None => handler.await?,
            Some(cost) => {
                let admission = self.admit(work, cost, OnOverload::Reject).await?;
                match is_single_threaded() {
                    true => handler.await?,
                    false => admission.run(|| Handle::current().block_on(handler))?,
                }
            }
        };
        entry.note(answer.size());
        Ok(answer)
    }

    /// Runs work whose output size is known approximately.
    pub async fn make<T>(
        &self,
        request_info: RequestInfo<'_>,
        size: usize,
        on_overload: OnOverload,
        make: impl FnOnce() -> T,
    ) -> Result<T, Problem> {
        if size < permit_threshold(request_info.class) {
            return Ok(make());
        }
        let permit =
            self.permits.acquire(self.permit_request(request_info, size), on_overload).await?;
        Ok(run_with(permit.as_ref(), make))
    }

    /// Runs a search, whose duration cannot be estimated.
    pub async fn search<T>(
        &self,
        request_info: RequestInfo<'_>,
        on_overload: OnOverload,
        search: impl FnOnce() -> T,
    ) -> Result<T, Problem> {
        let work = Work { is_search: true, ..Work::of(request_info) };
        Ok(self.admit(work, 0, on_overload).await?.run(search))
    }

    /// Acquires a permit to finish a response, if one is needed. Such requests go before those of the same
    /// path that have not begun.
    pub async fn permit_to_finish(
        &self,
        request_info: RequestInfo<'_>,
        answer: &Answer,
        encoding: Encoding,
        on_overload: OnOverload,
    ) -> Result<Option<Permit>, Problem> {
        if can_finish_inline(answer, encoding) {
            return Ok(None);
        }
        let permit_request =
            PermitRequest { is_begun: true, ..self.permit_request(request_info, answer.size()) };
        self.permits.acquire(permit_request, on_overload).await
    }

    /// A hash of these bytes, under which the size of their response is remembered.
    pub fn fingerprint(&self, bytes: &[u8]) -> u64 {
        self.hasher.hash_one(bytes)
    }

    fn entry(&self, work: Work<'_>) -> SizeEntry<'_> {
        let RequestInfo { endpoint, path, .. } = work.request_info;
        let what = (endpoint, path, work.is_list, work.auth);
        // This bit makes sure that the hash is not `EMPTY_SLOT`.
        let hash = (self.hasher.hash_one(what) | (MAGNITUDE_BITS + 1)) & !MAGNITUDE_BITS;
        let slot = &self.sizes[usize::try_from(hash >> 32).unwrap_or_default() % SLOTS];
        SizeEntry { slot, hash, content: slot.load(Ordering::Relaxed) }
    }

    /// Waits until the work may begin.
    async fn admit(
        &self,
        work: Work<'_>,
        cost: usize,
        on_overload: OnOverload,
    ) -> Result<Admission, Problem> {
        let permit_request = self.permit_request(work.request_info, cost);
        let search = match work.is_search {
            true => self.searches.acquire(permit_request, on_overload).await?,
            false => None,
        };
        Ok(Admission {
            permit: self.permits.acquire(permit_request, on_overload).await?,
            _search: search,
        })
    }

    fn permit_request(&self, request_info: RequestInfo<'_>, size: usize) -> PermitRequest {
        let endpoint = request_info.endpoint as u64;
        let flow: Flow = [
            self.hasher.hash_one(request_info.client),
            endpoint,
            self.hasher.hash_one(request_info.path),
        ];
        PermitRequest { flow, size, is_begun: false, must_queue: false }
    }
}

/// The permits for a unit of work. The fields are dropped in this order.
struct Admission {
    permit: Option<Permit>,
    _search: Option<Permit>,
}

impl Admission {
    fn run<T>(&self, work: impl FnOnce() -> T) -> T {
        run_with(self.permit.as_ref(), work)
    }
}

/// Runs the work on this thread, while another thread takes over the runtime's other tasks.
fn run_with<T>(permit: Option<&Permit>, work: impl FnOnce() -> T) -> T {
    match permit {
        Some(permit) => permit.run(work),
        None if is_single_threaded() => work(),
        None => tokio::task::block_in_place(work),
    }
}

/// The estimated cost, or `None` if no permit is needed.
fn cost(class: Class, last_size: Option<usize>) -> Option<usize> {
    match last_size {
        Some(size) => (size >= permit_threshold(class)).then_some(size),
        None => (class == Class::Bulk).then_some(ASSUMED_SIZE),
    }
}

/// The response size from which on a permit is needed.
fn permit_threshold(class: Class) -> usize {
    if class == Class::Bulk { LARGE_LIST } else { LARGE_RESPONSE }
}

/// Whether a response can be finished without a permit.
pub fn can_finish_inline(answer: &Answer, encoding: Encoding) -> bool {
    answer.size() < LARGE_RESPONSE || answer.is_ready_to_send(encoding)
}

/// The bytes of a body; for a long list, an estimate.
pub(crate) fn size(body: &Body) -> usize {
    match body {
        Body::Json(bytes) | Body::Raw(bytes) => bytes.len(),
        Body::Long(list) => list.size(),
        Body::Absent | Body::NothingBelow => 0,
    }
}

/// Finishes a response. For a large one, another thread takes over the runtime's other tasks.
pub fn finish(
    permit: Option<&Permit>,
    answer: Answer,
    encoding: Encoding,
    cache: &ResponseCache,
) -> Response {
    match can_finish_inline(&answer, encoding) {
        true => answer.finish(encoding, cache),
        false => run_with(permit, || answer.finish(encoding, cache)),
    }
}

#[cfg(test)]
mod tests;
