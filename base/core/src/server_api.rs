//! Requests of the HTTP API that a client agent passes to its server, because it does not have their rows.

use crate::{BackupError, BoxFuture, WriteError};
use bytes::Bytes;
use std::net::SocketAddr;
use tokio::sync::mpsc::Receiver;

/// Names and values of headers.
pub type Headers = Vec<(String, Vec<u8>)>;

/// A request. Its headers have the caller's token, so it is never printed.
#[derive(Clone)]
pub struct ApiRequest {
    /// The method.
    pub method: String,
    /// The path with the query string.
    pub target: String,
    /// The headers that the server needs.
    pub headers: Headers,
    /// The body.
    pub body: Bytes,
    /// The address of the agent's client.
    pub client: SocketAddr,
    /// The address of the agent, which the server fills in.
    pub agent: SocketAddr,
}

impl ApiRequest {
    /// A request that the agent makes for itself, and for none of its clients.
    pub fn of_agent(method: &str, path: &str, token: &catalog::Token, body: Bytes) -> ApiRequest {
        let nobody = SocketAddr::from(([127, 0, 0, 1], 0));

        ApiRequest {
            method: method.to_owned(),
            target: path.to_owned(),
            headers: vec![("x-consul-token".to_owned(), token.secret().0.as_bytes().to_vec())],
            body,
            client: nobody,
            agent: nobody,
        }
    }
}

/// The response to an [`ApiRequest`].
pub struct ApiResponse {
    /// The status.
    pub status: u16,
    /// The headers that the client needs.
    pub headers: Headers,
    /// The body, not compressed; of a long one only the beginning.
    pub body: Bytes,
    /// The rest of a long body. After an error it is incomplete.
    pub rest: Option<Receiver<Result<Bytes, BackupError>>>,
}

/// The HTTP API of a server.
pub trait ServerApi: Send + Sync {
    /// Executes a request. What it has written is then visible on this node.
    fn send(&self, request: ApiRequest) -> BoxFuture<'_, Result<ApiResponse, WriteError>>;

    /// Whether a server responds at present, with or without a leader. Otherwise a request first waits for one.
    fn is_connected(&self) -> bool {
        true
    }

    /// Counts a write that the client of an agent makes in another way; false if it is above the limit of requests.
    fn admits_write(&self) -> bool {
        true
    }
}

impl std::fmt::Debug for dyn ServerApi {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("ServerApi")
    }
}
