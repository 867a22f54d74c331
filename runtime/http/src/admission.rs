//! Admission control for expensive requests: a pure state machine that issues permits.
//!
//! A permit allows a request to keep a processor busy for long, with a response of megabytes or a search.
//! There are fewer permits than threads, so requests that need none (heartbeats, writes, normal reads) always
//! find a thread. Permits are shared fairly by cost (`fair_queue`): between clients, between the endpoints of
//! a client, and between the paths of an endpoint, so that nobody gets more by sending more requests. The
//! queue's length and the bytes that its requests will produce are limited. Requests beyond a limit are
//! rejected immediately, because their response would come after the client has given up.

mod fair_queue;

use fair_queue::{FairQueue, QueuedRequest};

/// The priority class of a request, the most urgent first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Class {
    /// Reports that something is alive: check updates and session renewals. Never waits and is never rejected
    /// here.
    Heartbeat,
    /// Changes something. The log has its own queue, which rejects excess writes.
    Write,
    /// A read with a response of normal size. It needs a permit if the previous response for the path was
    /// large.
    Read,
    /// Lists everything of a kind. It needs a permit unless the previous response for the path was small.
    Bulk,
}

/// The limits of an admission queue.
#[derive(Debug, Clone, Copy)]
pub struct Bounds {
    /// The number of permits.
    pub permits: usize,
    /// The most requests in the queue. An endpoint of a client may have as many as there is space left for.
    pub waiting: usize,
    /// The most bytes that queued requests will produce, shared in the same way.
    pub backlog: usize,
}

/// What permits are shared between: hashes or ids of a client, an endpoint and a path.
pub type Flow = [u64; 3];

/// The length of the part of a flow that identifies an endpoint of a client.
const ENDPOINT: usize = 2;

/// The minimum cost of a permit, in the unit of the caller's costs, so that requests that find their response
/// already made are not free.
pub const LEAST_COST: u64 = 20;

/// A request for a permit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PermitRequest {
    /// The flow that it belongs to.
    pub flow: Flow,
    /// The approximate number of bytes that it will produce.
    pub size: usize,
    /// Whether part of the work is done already. Such requests go before others of the same flow.
    pub is_begun: bool,
    /// Whether it is queued even if the queue is full.
    pub must_queue: bool,
}

/// The answer to a request for a permit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decision {
    /// It has a permit, which must be released.
    Admitted,
    /// It is queued under this number.
    Queued(u64),
    /// The queue is full.
    Rejected,
}

/// The permits and the queue for them. `W` is what wakes a queued request.
#[derive(Debug)]
pub struct AdmissionQueue<W> {
    bounds: Bounds,
    issued: usize,
    last_number: u64,
    queue: FairQueue<W>,
}

impl<W> AdmissionQueue<W> {
    /// An empty queue, with all permits available.
    pub fn new(bounds: Bounds) -> AdmissionQueue<W> {
        AdmissionQueue { bounds, issued: 0, last_number: 0, queue: FairQueue::default() }
    }

    /// Requests a permit.
    pub fn acquire(&mut self, request: PermitRequest, wakeup: W) -> Decision {
        if self.issued < self.bounds.permits {
            self.issued += 1;
            self.queue.serve(&request.flow);
            self.queue.charge(&request.flow, LEAST_COST);
            return Decision::Admitted;
        }
        if !request.must_queue && !self.has_space(&request) {
            return Decision::Rejected;
        }
        Decision::Queued(self.enqueue(request, wakeup))
    }

    /// Releases a permit and charges its cost to the flow. Returns the wakeup of the request that has the
    /// permit now.
    pub fn release(&mut self, flow: &Flow, cost: u64) -> Option<W> {
        self.queue.charge(flow, cost.saturating_sub(LEAST_COST));
        let next = self.queue.next();
        match next {
            Some(next) => {
                self.queue.charge(&next.flow, LEAST_COST);
                Some(next.wakeup)
            }
            None => {
                self.issued -= 1;
                None
            }
        }
    }

    /// Yields a permit that has cost this much to the request that is next. Returns the number under which
    /// the yielding request is queued, and the wakeup of the next one. Returns `None` if the caller keeps its
    /// permit.
    pub fn yield_permit(&mut self, flow: &Flow, cost: u64, wakeup: W) -> Option<(u64, W)> {
        if self.queue.is_empty() {
            self.queue.charge(flow, cost);
            return None;
        }
        let request = PermitRequest { flow: *flow, size: 0, is_begun: true, must_queue: true };
        let number = self.enqueue(request, wakeup);
        self.queue.charge(flow, cost);
        let next = self.queue.next()?;
        if next.number == number {
            return None;
        }
        self.queue.charge(&next.flow, LEAST_COST);
        Some((number, next.wakeup))
    }

    /// Removes a request from the queue. Returns false if it was woken already and has a permit to release.
    pub fn cancel(&mut self, flow: &Flow, number: u64) -> bool {
        self.queue.remove(flow, number)
    }

    fn enqueue(&mut self, request: PermitRequest, wakeup: W) -> u64 {
        self.last_number += 1;
        let PermitRequest { flow, size, is_begun, .. } = request;
        self.queue.push(QueuedRequest { flow, number: self.last_number, size, is_begun, wakeup });
        self.last_number
    }

    /// Whether the queue has space: an endpoint of a client may occupy as much as is left. A single request
    /// may have any size.
    fn has_space(&self, request: &PermitRequest) -> bool {
        let all = self.queue.load(&[]);
        let own = self.queue.load(&request.flow[..ENDPOINT]);
        let left = self.bounds.waiting.saturating_sub(all.count);
        let bytes_left = self.bounds.backlog.saturating_sub(all.size);
        own.count < left && (own.size == 0 || own.size.saturating_add(request.size) <= bytes_left)
    }
}

#[cfg(test)]
mod tests;
