//! Reads that a client agent has its server evaluate, because their rows are many.
//!
//! The agent keeps the last results, which stale reads get in an outage. A result that is too long for that makes the agent
//! hold the rows when the read is repeated.

use super::{Body, ReadOutput, ReadRequest};
use crate::access::forward;
use crate::answer::Answer;
use crate::problem::Problem;
use algorithms::sync::lock;
use bytes::Bytes;
use catalog::Authorizer;
use model::Index;
use model::acl::SecretDigest;
use rutter_core::{ApiResponse, CatalogReader, ReadError};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The most bytes of all last results; each counts for [`ENTRY_BYTES`] more than its length. The older half is then dropped.
const MAX_BYTES: usize = 32 << 20;
const ENTRY_BYTES: usize = 512;

/// A read with a long result counts as repeated within this time.
const REPEATED_WITHIN: Duration = Duration::from_secs(600);

/// How often a blocking query looks for a server during an outage.
const PAUSE: Duration = Duration::from_millis(250);

/// A read with its parameters, and the token.
type Key = (String, SecretDigest);

/// The last results from servers.
#[derive(Default)]
struct LastResults(Mutex<(HashMap<Key, LastResult>, usize)>);

#[derive(Clone)]
struct LastResult {
    /// `None` if it was too long.
    output: Option<ReadOutput>,
    permissions: Authorizer,
    at: Instant,
    bytes: usize,
}

impl LastResults {
    fn get(&self, key: &Key, permissions: &Authorizer) -> Option<LastResult> {
        self.lock().0.get(key).filter(|last| last.permissions == *permissions).cloned()
    }

    fn insert(&self, key: Key, last: LastResult) {
        let (all, bytes) = &mut *self.lock();
        *bytes += last.bytes;
        *bytes -= all.insert(key, last).map_or(0, |old| old.bytes);
        if *bytes > MAX_BYTES {
            let mut times: Vec<_> = all.values().map(|last| last.at).collect();
            let middle = *times.select_nth_unstable(all.len() / 2).1;
            all.retain(|_, last| last.at >= middle);
            *bytes = all.values().map(|last| last.bytes).sum();
        }
    }

    fn lock(&self) -> MutexGuard<'_, (HashMap<Key, LastResult>, usize)> {
        lock(&self.0)
    }
}

impl ReadRequest<'_> {
    /// Whether this is a client agent that does not fetch many rows for this read.
    pub(super) fn prefers_server(&self) -> bool {
        let is_repeated =
            |last: LastResult| last.output.is_none() && last.at.elapsed() < REPEATED_WITHIN;
        self.read.format.is_remote(&self.call)
            && self.call.may_forward()
            && !self.last_result().is_some_and(is_repeated)
    }

    /// The server's response, or in an outage the last one. `problem` is why this agent has no rows for it.
    pub(super) async fn answer_remotely(
        &mut self,
        mut problem: Problem,
        reader: &dyn CatalogReader,
    ) -> Result<Answer, Problem> {
        let deadline = Instant::now() + self.options.wait;
        let accepts_last = self.options.consistency.is_none() || self.options.cached;
        let mut is_due = matches!(problem, Problem::Read(ReadError::TooLarge(_)));
        loop {
            let last = self.last_result().filter(|it| accepts_last && it.output.is_some());
            if is_due && (last.is_none() || reader.contact().has_leader) {
                match self.call.send_to_server().await {
                    Ok(Some(response)) => return Ok(self.remember(response)),
                    Ok(None) => {}
                    Err(failure) => problem = failure,
                }
            }
            let Some(LastResult { output: Some(output), at, .. }) = last else {
                return Err(problem);
            };
            let age = at.elapsed().max(Duration::from_millis(1));
            if self.options.most_behind.is_some_and(|most| age > most) {
                return Err(problem);
            }
            let is_time_over = Instant::now() >= deadline || self.call.draining.is_cancelled();
            if output.index.0 > self.options.index || is_time_over {
                self.options.consistency = None;
                self.options.age = Some(age);
                return Ok(self.found(output, reader));
            }
            self.call.ending.run_until_cancelled(sleep(PAUSE)).await.ok_or(ReadError::Stopped)?;
            is_due = true;
        }
    }

    /// Keeps the result in a response, and returns the response for the client.
    pub(super) fn remember(&self, response: ApiResponse) -> Answer {
        let header = |name: &str| {
            let (_, value) = response.headers.iter().find(|(it, _)| it == name)?;
            std::str::from_utf8(value).ok()
        };
        let number = |name| header(name)?.parse::<u64>().ok();
        let is_json = header("content-type") == Some("application/json");
        let body = match response.status {
            // It must not keep the buffer of the connection.
            200 if is_json => Some(Body::Json(Bytes::copy_from_slice(&response.body))),
            404 => Some(Body::Absent),
            _ => None,
        };
        if let Some((body, index)) = body.zip(number("x-consul-index").map(Index)) {
            let filtered = header("x-consul-results-filtered-by-acls").is_some();
            let output = response.rest.is_none().then(|| ReadOutput {
                body,
                index,
                watches: Vec::new(),
                filtered,
            });
            let key = self.remote_key();
            let age = Duration::from_millis(number("x-consul-lastcontact").unwrap_or(0));
            let bytes =
                ENTRY_BYTES + key.0.len() + output.as_ref().map_or(0, |_| response.body.len());
            let at = Instant::now().checked_sub(age).unwrap_or_else(Instant::now);
            self.last_results()
                .insert(key, LastResult { output, permissions: self.permissions(), at, bytes });
        }
        forward::answer(response)
    }

    fn last_result(&self) -> Option<LastResult> {
        self.last_results().get(&self.remote_key(), &self.permissions())
    }

    fn last_results(&self) -> Arc<LastResults> {
        self.call.shared.state(LastResults::default)
    }

    fn permissions(&self) -> Authorizer {
        self.call.here().reader.view().authorizer(&self.call.token)
    }

    fn remote_key(&self) -> Key {
        let pairs =
            self.call.query.pairs().filter(|(name, _)| !self.read.format.ignored().contains(name));
        let pairs = std::collections::BTreeSet::from_iter(pairs);
        (format!("{} {pairs:?}", self.call.request.head.uri.path()), self.call.token.digest())
    }
}
