//! Sends the requests of `instant-acme` with our own HTTP client.
//!
//! The library's errors lack the status and the `Retry-After` of their response, so this keeps both.

use super::Refusal;
use algorithms::sync::lock;
use bytes::Bytes;
use http::header::{HeaderValue, RETRY_AFTER, USER_AGENT};
use http::{Method, StatusCode};
use http_body_util::BodyExt;
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient};
use model::site::{AcmeAccount, FailureKind};
use net::client::{Client, Limits, Proxy, Request};
use net::tls::{self, Trust};
use rutter_core::BoxFuture;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use url::Url;

/// The most bytes of a response. A chain has a few thousand.
const MAX_RESPONSE_BYTES: usize = 256 << 10;

/// The longest `Retry-After` that is obeyed. No limit of Let's Encrypt lasts longer.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(7 * 24 * 3600);

const LIMITS: Limits = Limits {
    connect: Duration::from_secs(10),
    silence: Duration::from_secs(30),
    total: Some(Duration::from_secs(60)),
};

/// RFC 8555, 6.1, asks for the names of the client and its library.
const AGENT: &str = concat!("rutter/", env!("CARGO_PKG_VERSION"), " instant-acme");

#[derive(Clone)]
pub(super) struct Transport {
    client: Client,
    last: Arc<Mutex<LastResponse>>,
}

/// What the library does not report of a response.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct LastResponse {
    /// `None` if no whole response has arrived.
    pub status: Option<StatusCode>,
    pub retry_after: Option<Duration>,
}

impl Transport {
    pub async fn new(account: &AcmeAccount) -> Result<Transport, Refusal> {
        let roots = match tls::authorities_in(&account.directory_roots) {
            Some(own) => own,
            None => tokio::task::spawn_blocking(tls::system_authorities)
                .await
                .map_err(|error| Refusal::new(FailureKind::CaUnavailable, error.to_string()))?,
        };

        Ok(Transport { client: Client::new(&[], Trust::Authorities(roots)), last: Arc::default() })
    }

    pub fn last(&self) -> LastResponse {
        *lock(&self.last)
    }

    /// What an error of the last request means.
    pub fn refusal(&self, error: Error) -> Refusal {
        Refusal::of_request(&error, self.last())
    }

    async fn send(self, sent: http::Request<BodyWrapper<Bytes>>) -> Result<BytesResponse, Error> {
        *lock(&self.last) = LastResponse::default();

        let (head, body) = sent.into_parts();
        let url = Url::parse(&head.uri.to_string()).map_err(other)?;
        if url.scheme() != "https" {
            return Err(Error::Str("a URL of the CA with HTTPS"));
        }

        let proxy = Proxy::for_url(&url).map_err(other)?;
        let client = self.client.for_servers(std::slice::from_ref(&url)).through(proxy);
        let is_head = head.method == Method::HEAD;
        let is_get = head.method == Method::GET;

        let mut request = Request::new(head.method, url.into());
        request.limits = LIMITS;
        request.body = body.collect().await.map_err(other)?.to_bytes();
        request.headers = head.headers;
        request.headers.insert(USER_AGENT, HeaderValue::from_static(AGENT));

        let mut response = client.send(request).await.map_err(other)?;
        let body = if is_head {
            Vec::new()
        } else {
            response.body.read(MAX_RESPONSE_BYTES).await.map_err(other)?
        };

        let retry_after = response.retry_after().map(|wait| wait.min(MAX_RETRY_AFTER));
        *lock(&self.last) = LastResponse { status: Some(response.status), retry_after };

        let (mut parts, ()) = http::Response::new(()).into_parts();
        parts.status = response.status;
        parts.headers = response.headers;
        if is_get {
            // The library drops the advice on a renewal without this header, which RFC 9773 only recommends.
            parts.headers.entry(RETRY_AFTER).or_insert(HeaderValue::from_static("21600"));
        }
        Ok(BytesResponse { parts, body: Box::new(Bytes::from(body)) })
    }
}

impl HttpClient for Transport {
    fn request(
        &self,
        request: http::Request<BodyWrapper<Bytes>>,
    ) -> BoxFuture<'static, Result<BytesResponse, Error>> {
        Box::pin(self.clone().send(request))
    }
}

fn other(error: impl std::error::Error + Send + Sync + 'static) -> Error {
    Error::Other(Box::new(error))
}
