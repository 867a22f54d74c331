//! Limits the bytes of all responses that are being sent, in total and per client.
//!
//! Several connections may send the same body, which is in memory only once. So it counts once in total, and
//! once for each client. Bodies are identified by their address in memory, which is unique and unchanged while
//! they are held. Responses that are made in chunks wait for space before each chunk, instead of being
//! rejected.

use crate::counts::Counts;
use algorithms::sync::lock;
use bytes::Bytes;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard};
use tokio::sync::Notify;

/// The limits, and the bytes that are being sent.
pub(super) struct ResponseBudget {
    all: usize,
    per_client: usize,
    held: Mutex<InUse>,
    /// Notified when bytes are released.
    released: Notify,
}

/// The address and length of a body in memory.
type BodyId = (usize, usize);

#[derive(Default)]
struct InUse {
    all: usize,
    by_client: Counts<IpAddr>,
    /// The number of responses that send a body.
    bodies: Counts<BodyId>,
    /// The number of responses to one client that send a body.
    of_clients: Counts<(IpAddr, BodyId)>,
}

/// A body that is being sent; released with its last byte.
struct Sending {
    bytes: Bytes,
    answers: Arc<ResponseBudget>,
    client: IpAddr,
}

impl ResponseBudget {
    pub fn new(all: usize, per_client: usize) -> Arc<ResponseBudget> {
        Arc::new(ResponseBudget {
            all,
            per_client,
            held: Mutex::default(),
            released: Notify::new(),
        })
    }

    /// Returns the bytes, which count against the limits until they are dropped; `None` if there is no space. A
    /// single body may exceed the limits.
    pub fn send(self: &Arc<ResponseBudget>, client: IpAddr, bytes: Bytes) -> Option<Bytes> {
        let is_acquired = self.lock().acquire(client, body_id(&bytes), self);
        is_acquired.then(|| Bytes::from_owner(Sending { bytes, answers: Arc::clone(self), client }))
    }

    /// Waits until `bytes` more may be sent, and reserves them.
    pub async fn reserve(self: &Arc<ResponseBudget>, client: IpAddr, bytes: usize) -> Reservation {
        let mut released = pin!(self.released.notified());
        loop {
            released.as_mut().enable();
            if self.lock().reserve(client, bytes, self) {
                return Reservation { answers: Arc::clone(self), client, bytes };
            }
            released.as_mut().await;
            released.set(self.released.notified());
        }
    }

    /// The counts stay consistent after a panic elsewhere, because each change is one step.
    fn lock(&self) -> MutexGuard<'_, InUse> {
        lock(&self.held)
    }
}

/// Space reserved for a chunk that is not made yet; released when dropped.
pub(super) struct Reservation {
    answers: Arc<ResponseBudget>,
    client: IpAddr,
    bytes: usize,
}

impl Reservation {
    /// Replaces the reservation with the chunk's actual size.
    pub fn fill(self, bytes: Bytes) -> Bytes {
        self.answers.lock().add(self.client, body_id(&bytes));
        Bytes::from_owner(Sending {
            bytes,
            answers: Arc::clone(&self.answers),
            client: self.client,
        })
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.answers.lock().free(self.client, self.bytes);
        self.answers.released.notify_waiters();
    }
}

fn body_id(bytes: &Bytes) -> BodyId {
    (bytes.as_ptr().addr(), bytes.len())
}

impl InUse {
    fn acquire(&mut self, client: IpAddr, id: BodyId, limits: &ResponseBudget) -> bool {
        let (_, bytes) = id;
        let client_has = self.of_clients.of(&(client, id)) > 0;
        let all_have = self.bodies.of(&id) > 0;
        let may = (client_has || self.client_may(client, bytes, limits))
            && (all_have || self.all_may(bytes, limits));
        if may {
            self.add(client, id);
        }
        may
    }

    fn client_may(&self, client: IpAddr, bytes: usize, limits: &ResponseBudget) -> bool {
        let of_client = self.by_client.of(&client);
        of_client == 0 || of_client + bytes <= limits.per_client
    }

    fn all_may(&self, bytes: usize, limits: &ResponseBudget) -> bool {
        self.all == 0 || self.all + bytes <= limits.all
    }

    fn add(&mut self, client: IpAddr, id: BodyId) {
        let (_, bytes) = id;
        if self.of_clients.of(&(client, id)) == 0 {
            self.by_client.add(client, bytes);
        }
        if self.bodies.of(&id) == 0 {
            self.all += bytes;
        }
        self.of_clients.add((client, id), 1);
        self.bodies.add(id, 1);
    }

    fn reserve(&mut self, client: IpAddr, bytes: usize, limits: &ResponseBudget) -> bool {
        let may = self.client_may(client, bytes, limits) && self.all_may(bytes, limits);
        if may {
            self.by_client.add(client, bytes);
            self.all += bytes;
        }
        may
    }

    fn free(&mut self, client: IpAddr, bytes: usize) {
        self.by_client.subtract(&client, bytes);
        self.all -= bytes;
    }

    fn release(&mut self, client: IpAddr, id: BodyId) {
        let (_, bytes) = id;
        if self.of_clients.subtract(&(client, id), 1) {
            self.by_client.subtract(&client, bytes);
        }
        if self.bodies.subtract(&id, 1) {
            self.all -= bytes;
        }
    }
}

impl AsRef<[u8]> for Sending {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Sending {
    fn drop(&mut self) {
        self.answers.lock().release(self.client, body_id(&self.bytes));
        self.answers.released.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::{Context, Poll, Waker};

    trait Now: Future + Sized {
        fn now_or_never(self) -> Option<Self::Output> {
            match pin!(self).poll(&mut Context::from_waker(Waker::noop())) {
                Poll::Ready(output) => Some(output),
                Poll::Pending => None,
            }
        }
    }

    impl<F: Future> Now for F {}

    const A: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1));
    const B: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 2));

    fn body(length: usize) -> Bytes {
        Bytes::from(vec![b'x'; length])
    }

    #[test]
    fn a_single_body_may_exceed_the_limits() {
        let answers = ResponseBudget::new(10, 6);
        let large = answers.send(A, body(20)).expect("alone");
        assert!(answers.send(A, body(1)).is_none() && answers.send(B, body(1)).is_none());
        drop(large);
        assert!(answers.send(B, body(1)).is_some());
    }

    #[test]
    fn one_client_cannot_use_all_space() {
        let answers = ResponseBudget::new(10, 6);
        let first = answers.send(A, body(6)).expect("its share");
        assert!(answers.send(A, body(1)).is_none());
        let second = answers.send(B, body(4)).expect("the rest");
        assert!(answers.send(B, body(1)).is_none(), "all together have a limit too");
        drop(first);
        assert!(answers.send(B, body(1)).is_some(), "released bytes can be acquired again");
        drop(second);
        let held = answers.lock();
        assert_eq!((held.all, held.by_client.len(), held.bodies.len()), (0, 0, 0));
        assert_eq!(held.of_clients.len(), 0);
    }

    #[tokio::test]
    async fn a_chunk_waits_for_space_and_counts_with_its_actual_size() {
        let answers = ResponseBudget::new(10, 6);
        let first = answers.send(A, body(5)).expect("its share");
        let mut waiting = Box::pin(answers.reserve(A, 2));
        let mut context = Context::from_waker(Waker::noop());
        assert!(waiting.as_mut().poll(&mut context).is_pending());
        assert!(answers.reserve(B, 2).now_or_never().is_some(), "another client has its own");
        drop(first);
        let chunk = waiting.await.fill(body(6));
        assert_eq!(answers.lock().all, 6);
        let shared = answers.reserve(B, 4).now_or_never().expect("room").fill(chunk.clone());
        assert_eq!(answers.lock().all, 6, "what many are sent counts once");
        drop((chunk, shared));
        let held = answers.lock();
        assert_eq!((held.all, held.by_client.len()), (0, 0));
    }

    #[test]
    fn a_shared_body_counts_once_in_total_and_once_per_client() {
        let answers = ResponseBudget::new(10, 6);
        let shared = body(5);
        let sent: Vec<Bytes> = (0..100)
            .map(|n| answers.send([A, B][n % 2], shared.clone()).expect("it is there anyway"))
            .collect();
        assert!(sent.iter().all(|sent| sent.as_ptr() == shared.as_ptr()), "nothing is copied");
        assert!(answers.send(A, body(2)).is_none(), "a client has it once");
        let last = answers.send(B, body(1)).expect("all have it once");
        assert!(answers.send(B, shared.slice(1..)).is_none(), "a part is another body");
        drop((sent, last));
        assert!(answers.send(A, body(6)).is_some(), "released with the last response");
    }
}
