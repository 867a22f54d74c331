//! Passes requests of the HTTP API to the server that this agent follows.

use super::ClientState;
use super::link::{Answered, PAUSE};
use crate::forward::route::TIMEOUT;
use crate::protocol::agents::{Cause, Forwarded, Header, Operation, RpcFailure};
use bytes::Bytes;
use catalog::Token;
use model::Index;
use net::peers::Target;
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

/// How long a server may take for a page. Before the first page of a backup it reads the whole catalog.
pub(super) const PAGE_LIMIT: Duration = Duration::from_secs(60);

/// The HTTP API of the agent's server.
pub(super) struct Api(pub Arc<ClientState>);

impl ServerApi for Api {
    fn is_connected(&self) -> bool {
        self.0.link.contact.borrow().server.is_some()
    }

    fn send(&self, request: ApiRequest) -> BoxFuture<'_, Result<ApiResponse, WriteError>> {
        Box::pin(async move {
            // The server keeps the rest of a long response under this ID, as it does with a backup.
            let id = super::replicator::random();
            let is_read = request.method == "GET";
            let Answered { server, response } =
                self.0.pass_on(Forwarded::new(id, request), is_read).await?;

            let rest = response.has_more.then(|| {
                let (pages, rest) = mpsc::channel(1);
                tokio::spawn(Arc::clone(&self.0).pass_pages(server, id, pages));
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
    /// Requests the pages of a backup, or the rest of a long response, as fast as the client reads it.
    ///
    /// Only `server` has the pages, even if the agent has moved to another server since the response began.
    pub(super) async fn pass_pages(
        self: Arc<Self>,
        server: Target,
        id: u64,
        pages: mpsc::Sender<Result<Bytes, BackupError>>,
    ) {
        while let Ok(room) = pages.reserve().await {
            let request = Operation::NextSaved(id).own();
            match self.link.send(&server, request, PAGE_LIMIT).await {
                Ok(page) if page.has_more => room.send(Ok(page.bytes)),
                Ok(_) => return,
                Err(failure) => return room.send(Err(failure.into())),
            }
        }
    }

    /// Sends a request to the server. If that server is lost, repeats the request at the next
    /// server, unless it is a write that may have been executed.
    async fn pass_on(&self, request: Forwarded, is_read: bool) -> Result<Answered, RpcFailure> {
        // The client's token is in the HTTP request, and the agent lends it none of its own.
        let request = Operation::Forward(request).authorized_by(Credential::of(&Token::default()));
        let limit = if is_read { READ_LIMIT } else { WRITE_LIMIT };

        let mut deadline = None;
        loop {
            let sent = Instant::now();
            let result = self.link.call_followed(request.clone(), sent + TIMEOUT, limit).await;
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::cache::Cache;
    use crate::client::link::{Link, Route, SimulatedNetwork};
    use crate::client::tokens::Presenter;
    use crate::machine::Published;
    use crate::protocol::agents::Response;
    use catalog::{Acl, Interests};
    use model::Node;
    use rutter_core::Waiters;
    use std::net::SocketAddr;

    /// Servers whose responses never end. Each page holds the address of its server.
    struct EndlessPages;

    impl SimulatedNetwork for EndlessPages {
        fn call(&self, server: &Target, _: Bytes) -> BoxFuture<'_, Result<Response, RpcFailure>> {
            let bytes = Bytes::from(server.address.clone());
            let page = Response { bytes, has_more: true, ..Response::default() };
            Box::pin(std::future::ready(Ok(page)))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn all_pages_of_a_response_come_from_one_server() {
        let route = Route::Simulated(Arc::new(EndlessPages));
        let link = Link::new(route, Presenter::new("n1", None), None);
        let published = Arc::new(Published::new(Acl::Off, Vec::new(), Waiters::default()));
        let cache = Cache::new(Acl::Off, Arc::clone(&published), Interests::default(), 1 << 20);
        let api = Api(ClientState::new(Node::default(), published, cache, link, None));
        let follow = |address: &str| {
            let server = Target { address: address.to_owned(), ..Target::default() };
            api.0.link.contact.send_modify(|contact| contact.server = Some(server));
        };

        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        let request = ApiRequest {
            method: "GET".to_owned(),
            target: "/v1/kv/?recurse".to_owned(),
            headers: Vec::new(),
            body: Bytes::new(),
            client: address,
            agent: address,
        };

        follow("first");
        let mut pages = api.send(request).await.unwrap().rest.unwrap();
        follow("second");

        // One page may have been fetched before the move.
        for _ in 0..2 {
            assert_eq!(pages.recv().await, Some(Ok(Bytes::from("first"))));
        }
    }
}
