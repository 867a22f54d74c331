//! Sends the result of a watch to an HTTP server.

use super::Output;
use config::watches::HttpHandler;
use http::header::{CONTENT_TYPE, HeaderValue};
use net::client::{Client, Limits, Request};
use net::secret::{Echoes, SecretUrl};
use net::tls::{Trust, system_authorities};
use rustls::RootCertStore;

/// A client for the server of a handler.
pub fn client(handler: &HttpHandler) -> Client {
    let trust = match (handler.url.scheme(), handler.tls_skip_verify) {
        (_, true) => Trust::Anybody,
        // Reading the system's authorities takes long.
        ("http", false) => Trust::Authorities(RootCertStore::empty()),
        (_, false) => Trust::Authorities(system_authorities()),
    };
    Client::new(std::slice::from_ref(&handler.url), trust)
}

/// Sends one result. A status other than 2xx is an error.
pub async fn send(
    client: &Client,
    handler: &HttpHandler,
    index: &str,
    json: String,
    output: &mut Output,
) -> Result<(), String> {
    let HttpHandler { url, method, headers, timeout, .. } = handler.clone();
    let limits = Limits { connect: timeout, silence: timeout, total: Some(timeout) };
    let url = SecretUrl::with_secret_path(url);
    output.echoes = Some(Echoes::of(&url, &headers));

    let mut request = Request { method, url, headers, body: json.into(), limits };
    request.headers.entry(CONTENT_TYPE).or_insert(HeaderValue::from_static("application/json"));
    let index = HeaderValue::from_str(index).map_err(|error| error.to_string())?;
    request.headers.insert("x-consul-index", index);
    let mut response = client.send(request).await.map_err(|error| error.to_string())?;
    while let Some(bytes) = response.body.next().await.map_err(|error| error.to_string())? {
        output.add(&bytes);
    }
    match response.status.is_success() {
        true => Ok(()),
        false => Err(format!("the handler responded with {}", response.status)),
    }
}
