//! The way to Marathon. Everything above [`Api`] runs without a socket, so recordings can replay in simulated time.

use super::read::MAX_RESPONSE;
use super::stream::{self, StreamUpdate};
use algorithms::sync::lock;
use net::secret::SecretUrl;
use rutter_core::BoxFuture;
use sources::deadline::Deadline;
use sources::upstream::{Upstream, UpstreamError};
use std::sync::{Arc, Mutex};
use tokio::sync::mpsc::Sender;
use url::Url;

/// The REST API and the event stream of one Marathon.
pub trait Api: Send + Sync {
    /// Reads a path, which may have a query.
    fn get<'a>(
        &'a self,
        path: &'a str,
        deadline: &'a Deadline,
    ) -> BoxFuture<'a, Result<Document, UpstreamError>>;

    /// Follows the event stream until the receiver of `updates` is dropped.
    fn follow(&self, updates: Sender<StreamUpdate>) -> BoxFuture<'_, ()>;
}

/// A complete response with a successful status.
pub struct Document {
    /// Where it came from.
    pub url: SecretUrl,
    /// Its body.
    pub body: Vec<u8>,
}

/// The servers of one Marathon, in the order in which they are tried. Clones share that order.
#[derive(Clone)]
pub struct Servers(Arc<Mutex<Order>>);

struct Order {
    urls: Vec<Url>,
    upstream: Upstream,
}

impl Servers {
    /// The servers with these URLs, which must be the servers of `upstream`.
    pub fn new(upstream: Upstream, urls: Vec<Url>) -> Servers {
        Servers(Arc::new(Mutex::new(Order { urls, upstream })))
    }

    /// The access to all servers.
    pub fn upstream(&self) -> Upstream {
        lock(&self.0).upstream.clone()
    }

    /// Their URLs, beginning with the preferred server.
    pub fn urls(&self) -> Vec<Url> {
        lock(&self.0).urls.clone()
    }

    /// Makes later requests try this server first.
    pub fn prefer(&self, server: &Url) {
        let mut order = lock(&self.0);
        if let Some(position) = order.urls.iter().position(|url| url == server) {
            order.urls.rotate_left(position);
            order.upstream = order.upstream.with_servers(&order.urls);
        }
    }
}

impl Api for Servers {
    fn get<'a>(
        &'a self,
        path: &'a str,
        deadline: &'a Deadline,
    ) -> BoxFuture<'a, Result<Document, UpstreamError>> {
        Box::pin(async move {
            let (url, body) = self.upstream().read(path, MAX_RESPONSE, deadline).await?;
            Ok(Document { url, body })
        })
    }

    fn follow(&self, updates: Sender<StreamUpdate>) -> BoxFuture<'_, ()> {
        Box::pin(stream::follow(self, updates))
    }
}
