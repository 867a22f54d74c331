//! Writes, conditional writes and reads of a key can be explained by an order in which each happened at
//! one moment between its request and its response.
//!
//! The search for this order takes exponential time, so each key gets few operations. Each value is
//! written once, so a write under the condition of an index is one under the condition of a value.

use consensus::sim::Violations;
use stateright::semantics::{ConsistencyTester, LinearizabilityTester, SequentialSpec};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

/// The most operations on a key.
const OPERATIONS: usize = 10;

/// An operation on a key.
#[derive(Debug, Clone, PartialEq)]
pub(in crate::sim) enum Op {
    Read,
    Write(u64),
    /// Writes the second value if the key has the first.
    Swap(Option<u64>, u64),
}

#[derive(Debug, Clone, PartialEq)]
pub(in crate::sim) enum Response {
    Value(Option<u64>),
    /// Whether it was written.
    Did(bool),
}

/// The value of a key.
#[derive(Debug, Clone, Default)]
struct Key(Option<u64>);

impl SequentialSpec for Key {
    type Op = Op;
    type Ret = Response;

    fn invoke(&mut self, op: &Op) -> Response {
        match *op {
            Op::Read => return Response::Value(self.0),
            Op::Swap(old, _) if self.0 != old => return Response::Did(false),
            Op::Write(new) | Op::Swap(_, new) => self.0 = Some(new),
        }
        Response::Did(true)
    }
}

/// A request with its response. The numbers are moments in the order of the world.
#[derive(Debug, Clone)]
struct Event {
    op: Op,
    began: u64,
    ended: Option<(u64, Response)>,
}

#[derive(Default)]
struct Histories {
    keys: BTreeMap<u64, Vec<Event>>,
    moments: u64,
}

#[derive(Clone)]
pub(in crate::sim) struct Linearizable {
    histories: Arc<Mutex<Histories>>,
    violations: Violations,
}

impl Linearizable {
    pub fn new(violations: Violations) -> Linearizable {
        Linearizable { histories: Arc::default(), violations }
    }

    fn histories(&self) -> MutexGuard<'_, Histories> {
        self.histories.lock().unwrap()
    }

    /// A key for the next operation.
    pub fn key(&self) -> u64 {
        let histories = self.histories();
        let newest = histories.keys.last_key_value();
        newest.map_or(0, |(key, events)| if events.len() < OPERATIONS { *key } else { key + 1 })
    }

    /// Records that a client sends a request. Returns its number for [`end`](Self::end).
    pub fn begin(&self, key: u64, op: Op) -> usize {
        let mut histories = self.histories();
        histories.moments += 1;
        let began = histories.moments;
        let events = histories.keys.entry(key).or_default();
        events.push(Event { op, began, ended: None });
        events.len() - 1
    }

    /// Records the response. A request that had no effect is removed.
    pub fn end(&self, key: u64, number: usize, response: Response) {
        let mut histories = self.histories();
        histories.moments += 1;
        let ended = Some((histories.moments, response));
        let events = histories.keys.get_mut(&key).expect("the request was recorded");
        events[number].ended = ended;
    }

    /// Records that a request was refused, and so is as if it had never been sent.
    pub fn refuse(&self, key: u64, number: usize) {
        let mut histories = self.histories();
        let events = histories.keys.get_mut(&key).expect("the request was recorded");
        // A read without a response explains nothing, and excludes nothing.
        events[number].op = Op::Read;
    }

    /// Checks all histories.
    pub fn check(&self) {
        for (key, events) in &self.histories().keys {
            self.violations.check(is_linearizable(events), || {
                format!("no order explains the operations on key {key}: {events:#?}")
            });
        }
    }
}

/// Each operation has a thread of its own: the real order between threads is what counts.
fn is_linearizable(events: &[Event]) -> bool {
    let mut moments = BTreeMap::new();
    for (thread, event) in events.iter().enumerate() {
        match &event.ended {
            Some((ended, response)) => {
                moments.insert(*ended, (thread, None, Some(response.clone())));
            }
            None if event.op == Op::Read => continue,
            None => {}
        }
        moments.insert(event.began, (thread, Some(event.op.clone()), None));
    }
    let mut tester = LinearizabilityTester::new(Key::default());
    for (thread, op, response) in moments.into_values() {
        let recorded = match (op, response) {
            (Some(op), _) => tester.on_invoke(thread, op).map(|_| ()),
            (None, Some(response)) => tester.on_return(thread, response).map(|_| ()),
            (None, None) => Ok(()),
        };
        recorded.expect("each thread has one operation");
    }
    tester.is_consistent()
}

#[test]
fn a_read_that_misses_an_acknowledged_write_has_no_explanation() {
    let event = |op, began, ended| Event { op, began, ended };
    let write = event(Op::Write(7), 1, Some((3, Response::Did(true))));
    let read = |began, value| event(Op::Read, began, Some((began + 2, Response::Value(value))));
    assert!(is_linearizable(&[write.clone(), read(4, Some(7))]));
    assert!(!is_linearizable(&[write.clone(), read(4, None)]));
    assert!(is_linearizable(&[write, read(2, None)]), "they happen at the same time");
    let lost = event(Op::Write(8), 1, None);
    assert!(is_linearizable(&[lost.clone(), read(2, None), read(5, Some(8))]));
    assert!(!is_linearizable(&[lost, read(2, Some(8)), read(5, None)]), "it is not reverted");
}
