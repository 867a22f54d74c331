//! Passes requests of the HTTP API to the server that this agent follows.

use super::Shared;
use super::link::PAUSE;
use crate::forward::route::TIMEOUT;
use crate::protocol::agents::{Cause, Failure, Forwarded, Header, Operation, Response};
use catalog::Token;
use model::Index;
use rutter_core::{ApiRequest, ApiResponse, BoxFuture, Credential, ServerApi, WriteError};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long a server may take for a blocking query, and for other requests.
const READ_LIMIT: Duration = Duration::from_secs(24 * 3600);
const WRITE_LIMIT: Duration = Duration::from_secs(60);

impl ServerApi for Shared {
    fn send(&self, request: ApiRequest) -> BoxFuture<'_, Result<ApiResponse, WriteError>> {
        Box::pin(async move {
            let (id, is_read) = (super::replicator::random(), request.method == "GET");
            let response = self.pass_on(Forwarded::new(id, request), is_read).await?;
            let (mut body, mut has_more) = (Vec::from(response.bytes), response.has_more);
            while has_more {
                let page = self
                    .link
                    .call(Operation::NextSaved(id).own(), Instant::now() + TIMEOUT)
                    .await?;
                body.extend_from_slice(&page.bytes);
                has_more = page.has_more;
            }
            self.reach(Index(response.index)).await;
            let status = u16::try_from(response.status).unwrap_or_default();
            Ok(ApiResponse { status, headers: Header::read(response.headers), body: body.into() })
        })
    }
}

impl Shared {
    /// Repeats a request at the next server, unless it may have changed something.
    async fn pass_on(&self, request: Forwarded, is_read: bool) -> Result<Response, Failure> {
        let request = (Operation::Forward(request), Credential::of(&Token::default()));
        let (limit, mut deadline) = (if is_read { READ_LIMIT } else { WRITE_LIMIT }, None);
        loop {
            let sent = Instant::now();
            let failure = match self.link.call_within(request.clone(), sent + TIMEOUT, limit).await
            {
                Err(failure)
                    if failure.cause() == Cause::Unavailable
                        || is_read && failure.cause() == Cause::Unknown =>
                {
                    failure
                }
                result => return result,
            };
            // A blocking query may outlive several servers.
            deadline.take_if(|_| sent.elapsed() > TIMEOUT);
            if Instant::now() >= *deadline.get_or_insert(Instant::now() + TIMEOUT) {
                return Err(failure);
            }
            self.link.wake();
            sleep(PAUSE).await;
        }
    }
}
