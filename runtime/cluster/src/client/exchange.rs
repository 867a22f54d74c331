//! One request for changes with all pages of its response, for the agent's rows or for a copy of them.

use super::ClientState;
use super::link::Link;
use crate::protocol::agents::{Cause, Follow, Operation, Response, RpcFailure, encode_interests};
use bytes::Bytes;
use catalog::{Changes, Interest, Interests, Replica, format};
use net::peers::Target;
use std::time::Duration;

/// How long a server may take for all rows of interests, and for each further page.
pub(super) const FETCH_LIMIT: Duration = Duration::from_secs(30);

/// The most bytes of one list of changes.
const MAX_BYTES: usize = 2 << 30;

/// Larger lists of changes are applied on a thread that may block.
const BLOCKING_BYTES: usize = 64 << 10;

/// An agent's end of a feed: a sequence of requests for changes, between which the server remembers
/// the agent's interests (the sets of rows that it follows).
pub(super) struct Feed {
    /// A random ID, under which the server keeps its state of this feed.
    agent: u64,
    /// The number of the last request.
    sequence: u64,
}

impl Feed {
    pub fn new() -> Feed {
        Feed { agent: super::replicator::random(), sequence: 0 }
    }

    /// Builds the next request for changes to `replica`; the caller adds the tokens. A first
    /// request lists all interests, because the server does not know them yet. `requested` are new
    /// interests, whose rows must be sent in full.
    pub fn request(
        &mut self,
        replica: &Replica,
        cluster: &Bytes,
        is_first: bool,
        requested: &[Interest],
    ) -> Follow {
        let position = replica.position();
        let added =
            if is_first { encode_interests(replica.interests().iter()) } else { Vec::new() };

        self.sequence += 1;
        Follow {
            agent: self.agent,
            sequence: self.sequence,
            is_first,
            cluster: cluster.clone(),
            index: position.index.0,
            changed: position.changed.0,
            changed_at: position.changed_at.0,
            added,
            requested: encode_interests(requested),
            visibility: replica.visibility(),
            ..Follow::default()
        }
    }

    /// Takes the changes out of a response, and requests their further pages. Calls `on_page` for each page but the last.
    pub async fn read(
        &self,
        link: &Link,
        server: &Target,
        response: &mut Response,
        on_page: impl Fn(),
    ) -> Result<Vec<u8>, RpcFailure> {
        let mut bytes = Vec::from(std::mem::take(&mut response.bytes));
        let mut has_more = response.has_more;
        while has_more {
            if bytes.len() >= MAX_BYTES {
                let text = format!("the changes have more than {MAX_BYTES} bytes");
                return Err(RpcFailure::new(Cause::Unsupported, text));
            }

            on_page();
            let page =
                link.send(server, Operation::NextPage(self.agent).own(), FETCH_LIMIT).await?;
            bytes.extend_from_slice(&page.bytes);
            has_more = page.has_more;
        }
        Ok(bytes)
    }
}

impl ClientState {
    /// If the request is for another datacenter, adds the names of the prepared queries among the
    /// interests. The local server that relays the request needs them.
    pub(super) fn add_queries(
        &self,
        request: &mut Follow,
        held: &Interests,
        requested: &[Interest],
    ) {
        if self.remote_datacenter.is_some() {
            let new = Interests::from_iter(requested.iter().cloned());
            request.queries = held.queries().chain(new.queries()).map(str::to_owned).collect();
        }
    }
}

/// Decodes changes and applies them. A long list is handled on a blocking thread, so that it does
/// not stall other tasks.
pub(super) async fn apply<T: Send + 'static, F: Future<Output = Result<T, RpcFailure>>>(
    bytes: Vec<u8>,
    apply: impl FnOnce(Changes) -> F + Send + 'static,
) -> Result<T, RpcFailure> {
    let unsupported = |error: &dyn ToString| RpcFailure::new(Cause::Unsupported, error.to_string());
    let is_long = bytes.len() > BLOCKING_BYTES;
    let decode =
        move || format::decode_changes(&bytes).map(apply).map_err(|error| unsupported(&error));
    if !is_long {
        return decode()?.await;
    }

    let runtime = tokio::runtime::Handle::current();
    let applied = tokio::task::spawn_blocking(move || runtime.block_on(decode()?)).await;
    applied.unwrap_or_else(|error| Err(unsupported(&error)))
}
