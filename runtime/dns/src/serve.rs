//! The loop that answers UDP queries. Each thread is pinned to a CPU and reads one socket. It answers queries in
//! batches, and needs only two pointer loads per batch to get the current state.

use crate::answer::{Channel, Outcome};
use crate::metrics::{Count, Tally};
use crate::responder::Responder;
use crate::slow::Job;
use net::udp::{Batch, Socket};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;

/// Packets per system call.
const SLOTS: usize = 64;

/// The longest accepted query; longer ones are dropped and counted.
const MAX_QUESTION: usize = 4096;

/// The largest UDP payload. Memory pages are allocated only when responses need them.
const MAX_ANSWER: usize = 65_507;

/// The pause after the socket could not be read, so that a lasting error does not keep a CPU busy.
const ERROR_PAUSE: Duration = Duration::from_millis(100);

/// The state of one thread.
pub(crate) struct Worker {
    pub responder: Responder,
    pub socket: Arc<Socket>,
    /// Index of the thread, which selects its CPU.
    pub nth: usize,
    /// The queue of the slow path, for queries that cannot be answered from the table at once.
    pub slow: mpsc::Sender<Job>,
    pub tally: Arc<Tally>,
    pub stop: Arc<AtomicBool>,
}

impl Worker {
    /// Answers queries until it is stopped.
    ///
    /// If the thread ended, queries that the kernel assigns to its socket would be lost. So a panic is logged
    /// and counted, and loses only the current batch.
    pub fn run(mut self) {
        if let Err(error) = net::udp::pin_to_cpu(self.nth) {
            tracing::debug!(%error, "dns thread cannot be pinned to a cpu");
        }

        while !self.stop.load(Ordering::Relaxed) {
            if catch_unwind(AssertUnwindSafe(|| self.serve())).is_err() {
                self.tally.count(Count::Panics);
                tracing::error!("dns thread panicked and continues");
                crate::findings::thread_panicked();
                self.responder.start_over();
            }
        }
    }

    /// Receives and answers batches of queries until the worker is stopped.
    fn serve(&mut self) {
        let mut batch = Batch::new(SLOTS, MAX_QUESTION, MAX_ANSWER);
        while !self.stop.load(Ordering::Relaxed) {
            match self.socket.receive(&mut batch) {
                Ok(0) => {}
                Ok(_) => self.answer(&mut batch),
                Err(error) => {
                    self.tally.count(Count::ReceiveErrors);
                    tracing::warn!(%error, "dns socket cannot be read");
                    crate::findings::socket_failed(&error);
                    std::thread::sleep(ERROR_PAUSE);
                }
            }
        }
    }

    /// Answers all queries of a batch from the same view, and sends the responses together.
    fn answer(&mut self, batch: &mut Batch) {
        let mut round = self.responder.round();
        for slot in 0..batch.received() {
            let client = batch.client(slot);
            let (packet, out) = batch.exchange(slot);
            let Some(packet) = packet else {
                self.tally.count(Count::Oversized);
                continue;
            };

            match round.answer_from(client, Channel::Udp, packet, out) {
                Outcome::Reply(reply) => {
                    self.tally.answered(&reply);
                    batch.reply(slot, reply.length);
                }
                Outcome::Ignored => self.tally.count(Count::Ignored),
                Outcome::Detour(reason) => {
                    self.tally.detoured(reason);
                    let packet = packet.into();
                    let job = Job { packet, peer: batch.peer(slot), socket: self.socket.clone() };

                    // This thread must never wait. If the slow path is full, the query is dropped and the client retries.
                    if self.slow.try_send(job).is_err() {
                        self.tally.count(Count::Shed);
                    }
                }
            }
        }

        let sent = self.socket.send(batch);
        if sent.dropped > 0 {
            self.tally.add(Count::Unsent, sent.dropped);
        }
    }
}
