//! The requests of a connection that are being handled.
//!
//! Each request gets a task, so that its work delays no other request. The connection's own task polls the few whose
//! handlers only wait, which saves two handovers between tasks for each message of the log.

use super::frames::{CHUNK_BYTES, Frame, MAX_MESSAGE_BYTES, NOTICE};
use super::{Answer, BUDGET, BoxFuture, Peer, cost};
use bytes::Bytes;
use std::collections::HashMap;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use tokio::task::coop::unconstrained;
use tokio::task::{AbortHandle, JoinError, JoinSet};
use tracing::warn;

/// The most requests without a task. All of them are polled whenever the connection wakes, so further ones get a task.
const MAX_INLINE: usize = 4;

/// The requests of one connection. Dropping this cancels them.
pub(super) struct Handlers {
    answer: Arc<dyn Answer>,
    peer: Arc<Peer>,
    tasks: JoinSet<Handled>,
    inline: Vec<Inline>,
    running: HashMap<u64, Running>,
    cost: usize,
}

struct Inline {
    request: u64,
    response: BoxFuture<'static, Option<Bytes>>,
}

struct Running {
    /// `None` for a request that is handled inline.
    task: Option<AbortHandle>,
    cost: usize,
}

/// A request whose handler has returned.
pub(super) struct Handled {
    request: u64,
    response: Option<Bytes>,
}

impl Handlers {
    pub(super) fn new(answer: Arc<dyn Answer>, peer: Arc<Peer>) -> Handlers {
        let running = HashMap::new();
        Handlers { answer, peer, tasks: JoinSet::new(), inline: Vec::new(), running, cost: 0 }
    }

    /// How many bytes further requests may have.
    pub(super) fn budget(&self) -> usize {
        BUDGET - self.cost
    }

    /// Begins to handle a message. An error means that the client has broken the protocol.
    pub(super) fn begin(&mut self, request: u64, kind: u8, body: Bytes) -> io::Result<()> {
        let peer = Arc::clone(&self.peer);
        let is_light = body.len() <= CHUNK_BYTES && self.answer.is_light(kind, &body);

        if request == NOTICE && is_light {
            let handling = pin!(unconstrained(self.answer.answer(peer, kind, body)));
            let _nobody_waits = handling.poll(&mut Context::from_waker(Waker::noop()));
            return Ok(());
        }

        let cost = cost(body.len());
        let invalid = |text| Err(io::Error::new(io::ErrorKind::InvalidData, text));
        if cost > self.budget() {
            return invalid("too many requests at once");
        }
        if self.running.contains_key(&request) {
            return invalid("a repeated number of a request");
        }

        let task = if is_light && self.inline.len() < MAX_INLINE {
            self.inline.push(Inline { request, response: self.answer.answer(peer, kind, body) });
            None
        } else {
            let answer = Arc::clone(&self.answer);
            Some(self.tasks.spawn(async move {
                Handled { request, response: answer.answer(peer, kind, body).await }
            }))
        };
        self.running.insert(request, Running { task, cost });
        self.cost += cost;
        Ok(())
    }

    pub(super) fn cancel(&mut self, request: u64) {
        let Some(Running { task, cost }) = self.running.remove(&request) else { return };

        self.cost -= cost;
        match task {
            Some(task) => task.abort(),
            None => self.inline.retain(|inline| inline.request != request),
        }
    }

    /// Waits until a handler ends. Dropping the future loses nothing.
    pub(super) async fn next_ended(&mut self) -> Result<Handled, JoinError> {
        poll_fn(|context| {
            for place in 0..self.inline.len() {
                if let Poll::Ready(response) = self.inline[place].response.as_mut().poll(context) {
                    let request = self.inline.remove(place).request;
                    return Poll::Ready(Ok(Handled { request, response }));
                }
            }

            match self.tasks.poll_join_next(context) {
                Poll::Ready(Some(ended)) => Poll::Ready(ended),
                Poll::Ready(None) | Poll::Pending => Poll::Pending,
            }
        })
        .await
    }

    /// A task that has ended already.
    pub(super) fn try_next_ended(&mut self) -> Option<Result<Handled, JoinError>> {
        self.tasks.try_join_next()
    }

    /// The response of a request that has ended; `None` if it was cancelled.
    pub(super) fn end(&mut self, ended: Result<Handled, JoinError>) -> io::Result<Option<Frame>> {
        let Handled { request, response } = match ended {
            Ok(handled) => handled,
            Err(error) if error.is_cancelled() => return Ok(None),
            Err(error) => return Err(io::Error::other(error)),
        };
        let Some(running) = self.running.remove(&request) else { return Ok(None) };
        self.cost -= running.cost;

        Ok(Some(match response {
            Some(body) if body.len() > MAX_MESSAGE_BYTES => {
                warn!(bytes = body.len(), "response to a server is too long");
                Frame::Refuse(request)
            }
            Some(body) => Frame::Message { request, kind: 0, body },
            None => Frame::Refuse(request),
        }))
    }
}
