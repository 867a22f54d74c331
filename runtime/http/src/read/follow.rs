//! Follows a read: its result now, and each different one after it.
//!
//! It is a series of blocking queries. Results between two calls are skipped, so a slow client needs no queue.

use super::blocking::PreviousResult;
use super::{Read, ReadOptions, ReadOutput, ReadRequest};
use crate::answer::Answer;
use crate::call::Call;
use crate::problem::Problem;
use crate::scheduler::OnOverload;
use crate::streaming::Recipients;
use model::Index;
use rutter_core::{CatalogReader, Consistency, ReadError};
use std::sync::Arc;
use std::time::Duration;

/// A read that is followed.
pub struct Watcher {
    request: ReadRequest<'static>,
    reader: Arc<dyn CatalogReader>,
    previous: PreviousResult,
}

impl Watcher {
    /// Evaluates the read. `seen` is an index that the client has got before, perhaps from another node. Without a
    /// leader the result is the last known one, unless the request is `consistent`.
    pub async fn start(
        call: Box<Call>,
        read: &'static Read,
        seen: Index,
    ) -> Result<(Watcher, ReadOutput), Problem> {
        let options = read.format.options(&call)?;
        let reader = Arc::clone(&read.format.access(&call)?.reader);
        let is_consistent = options.consistency == Some(Consistency::Consistent);
        let options = ReadOptions { index: 0, cached: !is_consistent, ..options };
        let mut request = ReadRequest::new(call, read, options);
        reader.reached(seen).await;
        let (found, at) = request.evaluate_current(&*reader).await?;
        request.on_overload = OnOverload::Wait;
        if !is_consistent {
            // The views of this node only move forward from here.
            request.options.consistency = None;
            request.options.cached = false;
        }
        let fingerprint = request.fingerprint(&found.body, Recipients::One).await;
        let previous = PreviousResult::of(&found, fingerprint, at);
        Ok((Watcher { request, reader, previous }, found))
    }

    /// Waits for a different result; `None` if there is none in this time. After an error it must not be called again.
    pub async fn next(&mut self, wait: Duration) -> Result<Option<ReadOutput>, Problem> {
        if self.request.call.draining.is_cancelled() {
            return Err(ReadError::Stopped.into());
        }

        // The token may have expired, or the leader may be gone for too long.
        self.request.call.check_token().transpose()?;
        let known = self.previous.fingerprint;
        self.request.options.wait = wait;
        let found = self.request.wait_on(&*self.reader, &mut self.previous).await?;
        Ok((self.previous.fingerprint != known).then_some(found))
    }

    /// The catalog that it reads.
    pub fn reader(&self) -> &dyn CatalogReader {
        &*self.reader
    }

    /// The response that a blocking query would get for this error.
    pub fn failed(&self, problem: &Problem) -> Answer {
        self.request.failed(problem)
    }
}
