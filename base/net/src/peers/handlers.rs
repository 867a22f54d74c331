//! The requests of a connection that are being handled.
//!
//! Each request gets a task, so that its work delays no other request. A notice has no response to wait for, and
//! therefore needs no task.

use super::frames::{CHUNK_BYTES, Frame, MAX_MESSAGE_BYTES, NOTICE};
use super::{Answer, BUDGET, Peer, cost};
use bytes::Bytes;
use std::collections::HashMap;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Waker};
use tokio::task::coop::unconstrained;
use tokio::task::{AbortHandle, JoinError, JoinSet};
use tracing::warn;

/// The requests of one connection. Dropping this cancels them.
pub(super) struct Handlers {
    answer: Arc<dyn Answer>,
    peer: Arc<Peer>,
    tasks: JoinSet<Handled>,
    running: HashMap<u64, Running>,
    cost: usize,
}

struct Running {
    task: AbortHandle,
    cost: usize,
}

/// A request whose handler has returned.
pub(super) struct Handled {
    request: u64,
    response: Option<Bytes>,
}

impl Handlers {
    pub(super) fn new(answer: Arc<dyn Answer>, peer: Arc<Peer>) -> Handlers {
        Handlers { answer, peer, tasks: JoinSet::new(), running: HashMap::new(), cost: 0 }
    }

    /// How many bytes further requests may have.
    pub(super) fn budget(&self) -> usize {
        BUDGET - self.cost
    }

    /// Begins to handle a message. An error means that the client has broken the protocol.
    pub(super) fn begin(&mut self, request: u64, kind: u8, body: Bytes) -> io::Result<()> {
        let peer = Arc::clone(&self.peer);

        if request == NOTICE && body.len() <= CHUNK_BYTES && self.answer.accepts_notices(kind) {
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

        let answer = Arc::clone(&self.answer);
        let handling =
            async move { Handled { request, response: answer.answer(peer, kind, body).await } };
        let task = self.tasks.spawn(handling);

        self.running.insert(request, Running { task, cost });
        self.cost += cost;
        Ok(())
    }

    pub(super) fn cancel(&mut self, request: u64) {
        let Some(Running { task, cost }) = self.running.remove(&request) else { return };

        self.cost -= cost;
        task.abort();
    }

    /// Waits until a handler ends; `None` if none is running. Dropping the future loses nothing.
    pub(super) async fn next_ended(&mut self) -> Option<Result<Handled, JoinError>> {
        self.tasks.join_next().await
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
