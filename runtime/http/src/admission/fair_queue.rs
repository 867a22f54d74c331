//! A fair queue: the flow with the least usage is next.
//!
//! Each share counts the cost of its flows. When a share becomes active, its usage is raised to that of the
//! share that was served last, so that idle shares save nothing up. A share that used more than others waits
//! until they have caught up. The shares form a tree: those below a share divide what it gets in the same
//! way.
//!
//! Source: Goyal, Vin, Cheng, "Start-time Fair Queuing", SIGCOMM 1996; Bennett, Zhang, "Hierarchical packet
//! fair queueing algorithms", SIGCOMM 1996.

use super::Flow;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The most idle shares that are remembered because they used more than others.
const MAX_IDLE: usize = 1024;

/// A queued request.
#[derive(Debug)]
pub(super) struct QueuedRequest<W> {
    pub flow: Flow,
    pub number: u64,
    /// The approximate number of bytes that it will produce.
    pub size: usize,
    /// Whether it goes before those of its flow that have not begun.
    pub is_begun: bool,
    pub wakeup: W,
}

/// The number of queued requests and the bytes that they will produce.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Load {
    pub count: usize,
    pub size: usize,
}

/// The queue below one share. At the lowest level, requests are in the order of their arrival.
#[derive(Debug)]
pub(super) struct FairQueue<W> {
    load: Load,
    /// The usage of the share that was served last, which is the queue's virtual time.
    virtual_time: u64,
    shares: BTreeMap<u64, Share<W>>,
    /// The shares with queued requests, by usage and key.
    waiting: BTreeSet<(u64, u64)>,
    /// The shares without queued requests, by usage and key.
    idle: BTreeSet<(u64, u64)>,
    /// The requests, at the lowest level only.
    requests: VecDeque<QueuedRequest<W>>,
}

#[derive(Debug)]
struct Share<W> {
    usage: u64,
    queue: FairQueue<W>,
}

impl<W> Default for FairQueue<W> {
    fn default() -> FairQueue<W> {
        FairQueue {
            load: Load::default(),
            virtual_time: 0,
            shares: BTreeMap::new(),
            waiting: BTreeSet::new(),
            idle: BTreeSet::new(),
            requests: VecDeque::new(),
        }
    }
}

impl<W> FairQueue<W> {
    pub fn is_empty(&self) -> bool {
        self.load.count == 0
    }

    /// The load below this prefix of a flow.
    pub fn load(&self, of: &[u64]) -> Load {
        match of.split_first() {
            None => self.load,
            Some((key, below)) => {
                self.shares.get(key).map_or(Load::default(), |share| share.queue.load(below))
            }
        }
    }

    pub fn push(&mut self, request: QueuedRequest<W>) {
        self.push_at(0, request);
    }

    /// Removes and returns the next request.
    pub fn next(&mut self) -> Option<QueuedRequest<W>> {
        let Some(&(usage, key)) = self.waiting.first() else {
            let next = self.requests.pop_front()?;
            self.remove_load(&next);
            return Some(next);
        };
        self.virtual_time = self.virtual_time.max(usage);
        let next = self.change(key, |share| share.queue.next())?;
        self.remove_load(&next);
        Some(next)
    }

    /// Removes a request. Returns whether it was queued.
    pub fn remove(&mut self, flow: &[u64], number: u64) -> bool {
        self.take_out(flow, number).is_some()
    }

    /// Advances the virtual time when a flow gets a permit without waiting, so that it has nothing to make up
    /// for later.
    pub fn serve(&mut self, flow: &[u64]) {
        let Some((key, below)) = flow.split_first() else { return };
        let least = self.virtual_time;
        self.virtual_time = self.change(*key, |share| {
            share.queue.serve(below);
            share.usage = share.usage.max(least);
            share.usage
        });
    }

    /// Adds a cost to a flow's usage.
    pub fn charge(&mut self, flow: &[u64], cost: u64) {
        let Some((key, below)) = flow.split_first() else { return };
        let least = self.virtual_time;
        self.change(*key, |share| {
            share.usage = share.usage.max(least).saturating_add(cost);
            share.queue.charge(below, cost);
        });
    }

    fn push_at(&mut self, level: usize, request: QueuedRequest<W>) {
        self.load.count += 1;
        self.load.size = self.load.size.saturating_add(request.size);
        let Some(key) = request.flow.get(level).copied() else {
            let begun = self.requests.iter().take_while(|before| before.is_begun).count();
            let at = if request.is_begun { begun } else { self.requests.len() };
            self.requests.insert(at, request);
            return;
        };
        let least = self.virtual_time;
        self.change(key, |share| {
            if share.queue.is_empty() {
                share.usage = share.usage.max(least);
            }
            share.queue.push_at(level + 1, request);
        });
    }

    fn take_out(&mut self, flow: &[u64], number: u64) -> Option<QueuedRequest<W>> {
        let removed = match flow.split_first() {
            Some((key, below)) => self.change(*key, |share| share.queue.take_out(below, number))?,
            None => {
                let at = self.requests.iter().position(|waiting| waiting.number == number)?;
                self.requests.remove(at)?
            }
        };
        self.remove_load(&removed);
        Some(removed)
    }

    fn remove_load(&mut self, removed: &QueuedRequest<W>) {
        self.load.count -= 1;
        self.load.size = self.load.size.saturating_sub(removed.size);
    }

    /// Changes a share and updates its position in the indexes.
    fn change<T>(&mut self, key: u64, change: impl FnOnce(&mut Share<W>) -> T) -> T {
        let share = self
            .shares
            .entry(key)
            .or_insert_with(|| Share { usage: 0, queue: FairQueue::default() });
        let before = (share.usage, key);
        let changed = change(share);
        let now = (share.usage, key);
        let has_requests = !share.queue.is_empty();
        self.waiting.remove(&before);
        self.idle.remove(&before);
        let index = if has_requests { &mut self.waiting } else { &mut self.idle };
        index.insert(now);
        self.forget();
        changed
    }

    /// Removes idle shares that would start again with the same usage, and those with the least usage if
    /// there are too many.
    fn forget(&mut self) {
        while let Some(&(usage, key)) = self.idle.first()
            && (usage <= self.virtual_time || self.idle.len() > MAX_IDLE)
        {
            self.idle.pop_first();
            self.shares.remove(&key);
        }
    }
}
