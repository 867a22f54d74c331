//! Acquires, holds and yields permits for expensive work.
//!
//! A search may take seconds, while most requests need their permit for a millisecond. So a search yields its
//! permit regularly to the requests that wait, and continues when it gets one again. It keeps its thread
//! meanwhile. It must not hold a lock while it yields, because the next holder of the permit may need that
//! lock.

use crate::admission::{AdmissionQueue, Bounds, Decision, Flow, PermitRequest};
use crate::problem::{Overload, Problem};
use algorithms::sync::lock;
use std::cell::RefCell;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::oneshot;

/// The longest time that any request waits for a permit. It gets a 503 afterwards.
pub const MAX_WAIT: Duration = Duration::from_secs(10);

/// The time after which a search yields its permit. Each search delays other requests by at most this long.
const YIELD_AFTER: Duration = Duration::from_millis(5);

/// What happens to a request when there is no permit for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnOverload {
    /// It is rejected if the queue is full, and after `MAX_WAIT`.
    Reject,
    /// It is queued even if the queue is full, because part of the work is done or it waited for a change
    /// before. It is rejected after `MAX_WAIT`.
    Wait,
    /// It is queued even if the queue is full, and proceeds without a permit after `MAX_WAIT`, because it
    /// has changed something and the client must get the result.
    Proceed,
}

/// The permits and the queue for them.
pub struct PermitQueue(Mutex<AdmissionQueue<Wakeup>>);

/// Wakes a request that waits for a permit.
enum Wakeup {
    Task(oneshot::Sender<()>),
    Thread(SyncSender<()>),
}

impl Wakeup {
    fn send(self) {
        // The receiver is alive: a task leaves the queue before it drops its receiver, and a thread does
        // nothing but wait.
        match self {
            Wakeup::Task(sender) => drop(sender.send(())),
            Wakeup::Thread(sender) => drop(sender.send(())),
        }
    }
}

impl PermitQueue {
    /// An empty queue.
    pub fn new(bounds: Bounds) -> Arc<PermitQueue> {
        Arc::new(PermitQueue(Mutex::new(AdmissionQueue::new(bounds))))
    }

    /// Waits for a permit. Returns `None` if the request proceeds without one.
    pub async fn acquire(
        self: &Arc<PermitQueue>,
        request: PermitRequest,
        on_overload: OnOverload,
    ) -> Result<Option<Permit>, Problem> {
        let (wakeup, woken) = oneshot::channel();
        let request = PermitRequest { must_queue: on_overload != OnOverload::Reject, ..request };
        let decision = self.lock().acquire(request, Wakeup::Task(wakeup));
        let number = match decision {
            Decision::Admitted => return Ok(Some(self.permit(request.flow))),
            Decision::Rejected => return Err(Problem::Overloaded(Overload::QueueFull)),
            Decision::Queued(number) => number,
        };
        let mut position =
            QueuePosition { queue: self, flow: request.flow, number, woken, is_woken: false };
        // The sender is not dropped before this future.
        match tokio::time::timeout(MAX_WAIT, &mut position.woken).await {
            Ok(_) => {
                position.is_woken = true;
                Ok(Some(self.permit(request.flow)))
            }
            Err(_) if on_overload == OnOverload::Proceed => Ok(None),
            Err(_) => Err(Problem::Overloaded(Overload::TimedOut)),
        }
    }

    fn permit(self: &Arc<PermitQueue>, flow: Flow) -> Permit {
        let since = Mutex::new(Instant::now());
        Permit(Arc::new(PermitState { queue: Arc::clone(self), flow, since }))
    }

    fn release(&self, flow: &Flow, cost: u64) {
        let mut queue = self.lock();
        if let Some(next) = queue.release(flow, cost) {
            // A waiting request leaves the queue under the same lock before it drops its receiver, so it gets
            // this message.
            next.send();
        }
    }

    fn lock(&self) -> MutexGuard<'_, AdmissionQueue<Wakeup>> {
        lock(&self.0)
    }
}

/// A request's place in the queue. If it is dropped before the request has its permit, the request leaves the
/// queue.
struct QueuePosition<'q> {
    queue: &'q PermitQueue,
    flow: Flow,
    number: u64,
    woken: oneshot::Receiver<()>,
    is_woken: bool,
}

impl Drop for QueuePosition<'_> {
    fn drop(&mut self) {
        if self.is_woken {
            return;
        }
        let was_queued = self.queue.lock().cancel(&self.flow, self.number);
        if !was_queued {
            self.queue.release(&self.flow, 0);
        }
    }
}

/// A permit, which is released on drop.
pub struct Permit(Arc<PermitState>);

struct PermitState {
    queue: Arc<PermitQueue>,
    flow: Flow,
    /// The time since which the permit's cost is not charged yet.
    since: Mutex<Instant>,
}

/// The cost of holding a permit for this long, in microseconds.
fn cost(length: Duration) -> u64 {
    u64::try_from(length.as_micros()).unwrap_or(u64::MAX)
}

impl PermitState {
    fn yield_if_due(&self) {
        let mut since = lock(&self.since);
        let elapsed = since.elapsed();
        if elapsed < YIELD_AFTER {
            return;
        }
        let (sender, receiver) = sync_channel(1);
        let yielded =
            self.queue.lock().yield_permit(&self.flow, cost(elapsed), Wakeup::Thread(sender));
        if let Some((_, next)) = yielded {
            next.send();
            // Every holder releases its permit, so this request is woken eventually.
            let _ = receiver.recv();
        }
        *since = Instant::now();
    }
}

impl Drop for PermitState {
    fn drop(&mut self) {
        let elapsed = lock(&self.since).elapsed();
        self.queue.release(&self.flow, cost(elapsed));
    }
}

thread_local! {
    /// The permit under which this thread works.
    static CURRENT: RefCell<Option<Arc<PermitState>>> = const { RefCell::new(None) };
}

impl Permit {
    /// Runs work under this permit, while another thread takes over the runtime's other tasks.
    pub fn run<T>(&self, work: impl FnOnce() -> T) -> T {
        if is_single_threaded() {
            return work();
        }
        tokio::task::block_in_place(|| {
            let _restore = RestorePermit(CURRENT.replace(Some(Arc::clone(&self.0))));
            work()
        })
    }
}

/// Restores the thread's previous permit on drop, also after a panic.
struct RestorePermit(Option<Arc<PermitState>>);

impl Drop for RestorePermit {
    fn drop(&mut self) {
        CURRENT.replace(self.0.take());
    }
}

/// Yields this thread's permit to waiting requests if it was held for a while, and returns when the thread
/// has a permit again. The caller must not hold a lock.
pub fn yield_permit() {
    let state = CURRENT.with_borrow(Clone::clone);
    if let Some(state) = state {
        state.yield_if_due();
    }
}

/// Whether the runtime has only one thread.
pub fn is_single_threaded() -> bool {
    Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread
}
