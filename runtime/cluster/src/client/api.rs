//! Passes requests of the HTTP API to the server that this agent follows.

use super::ClientState;
use super::link::PAUSE;
use crate::forward::route::TIMEOUT;
use crate::protocol::agents::{Cause, Failure, Forwarded, Header, Operation, Response};
use bytes::Bytes;
use catalog::Token;
use model::Index;
use rutter_core::{
    ApiRequest, ApiResponse, BackupError, BoxFuture, Credential, ServerApi, WriteError,
};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

/// How long a server may take for a blocking query, and for other requests.
const READ_LIMIT: Duration = Duration::from_secs(24 * 3600);
const WRITE_LIMIT: Duration = Duration::from_secs(60);

/// The HTTP API of the agent's server.
pub(super) struct Api(pub Arc<ClientState>);

impl ServerApi for Api {
    fn send(&self, request: ApiRequest) -> BoxFuture<'_, Result<ApiResponse, WriteError>> {
        Box::pin(async move {
            // The server keeps the rest of a long response under this ID, as it does with a backup.
            let id = super::replicator::random();
            let is_read = request.method == "GET";
            let response = self.0.pass_on(Forwarded::new(id, request), is_read).await?;

            let rest = response.has_more.then(|| {
                let (pages, rest) = mpsc::channel(1);
                tokio::spawn(Arc::clone(&self.0).pass_pages(id, pages));
                rest
            });

            // The client's next read at this agent must show what this request has written or seen.
            self.0.reach(Index(response.index)).await;

            let status = u16::try_from(response.status).unwrap_or_default();
            Ok(ApiResponse {
                status,
                headers: Header::read(response.headers),
                body: response.bytes,
                rest,
            })
        })
    }
}

impl ClientState {
    /// Requests the rest of a long response as fast as the client reads it.
    async fn pass_pages(self: Arc<Self>, id: u64, pages: mpsc::Sender<Result<Bytes, BackupError>>) {
        while let Ok(room) = pages.reserve().await {
            let request = Operation::NextSaved(id).own();
            let deadline = Instant::now() + TIMEOUT;
            match self.link.call_within(request, deadline, WRITE_LIMIT).await {
                Ok(page) if page.has_more => room.send(Ok(page.bytes)),
                Ok(_) => return,
                Err(failure) => return room.send(Err(failure.into())),
            }
        }
    }

    /// Sends a request to the server. If that server is lost, repeats the request at the next
    /// server, unless it is a write that may have been executed.
    async fn pass_on(&self, request: Forwarded, is_read: bool) -> Result<Response, Failure> {
        // The client's token is in the HTTP request, and the agent lends it none of its own.
        let request = Operation::Forward(request).authorized_by(Credential::of(&Token::default()));
        let limit = if is_read { READ_LIMIT } else { WRITE_LIMIT };

        let mut deadline = None;
        loop {
            let sent = Instant::now();
            let result = self.link.call_within(request.clone(), sent + TIMEOUT, limit).await;
            let failure = match result {
                Err(failure) if failure.cause() == Cause::Unavailable => failure,
                Err(failure) if failure.cause() == Cause::Unknown && is_read => failure,
                result => return result,
            };

            // A blocking query may outlive several servers. After each long attempt, the time for
            // finding another server starts again.
            if sent.elapsed() > TIMEOUT {
                deadline = None;
            }
            if Instant::now() >= *deadline.get_or_insert(Instant::now() + TIMEOUT) {
                return Err(failure);
            }

            self.link.wake();
            sleep(PAUSE).await;
        }
    }
}
