//! HTTP responses: streamed in chunks, or read completely.

use super::ClientError;
use super::idle::Connection;
use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::time::Duration;

/// The maximum length of a body that is read into memory.
const MAX_BODY_LENGTH: usize = 1 << 30;

/// The timeout for the next chunk of a body.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);

/// A response whose body is still being received.
pub struct ResponseStream {
    /// The status code.
    pub status: StatusCode,
    /// All headers.
    pub headers: HeaderMap,
    /// The rest of the body.
    pub(super) body: Incoming,
    /// Drives the connection, and closes it when the response is dropped.
    pub(super) connection: Connection,
}

/// A complete response.
#[derive(Debug)]
pub struct Response {
    /// The status code.
    pub status: StatusCode,
    /// All headers.
    pub headers: HeaderMap,
    /// The body.
    pub body: Bytes,
}

/// A response of our own API.
#[derive(Debug)]
pub struct Typed<T> {
    /// What this version understands of it.
    pub body: T,
    /// All that the agent has sent, including the fields of newer versions. `-format=json` prints this.
    pub json: Value,
}

impl ResponseStream {
    /// The next chunk of the body; `None` at its end.
    pub async fn next(&mut self) -> Result<Option<Bytes>, ClientError> {
        let chunk = tokio::time::timeout(CHUNK_TIMEOUT, self.next_without_timeout()).await;
        chunk.map_err(|_| incomplete("i/o timeout"))?
    }

    /// The same for a body that may pause for any time. TCP keepalive detects a lost host.
    pub async fn next_without_timeout(&mut self) -> Result<Option<Bytes>, ClientError> {
        loop {
            let chunk = self.body.frame().await.transpose();
            let chunk = chunk.map_err(|error| incomplete(&error.to_string()))?;
            match chunk.map(|frame| frame.into_data()) {
                None => return Ok(None),
                Some(Ok(data)) => return Ok(Some(data)),
                // Trailers are ignored.
                Some(Err(_)) => {}
            }
        }
    }

    /// Reads the whole body; an error if it is too long.
    pub async fn read_all(mut self) -> Result<Response, ClientError> {
        self.read_to_end().await
    }

    /// The same, without closing the connection.
    pub(super) async fn read_to_end(&mut self) -> Result<Response, ClientError> {
        let mut body = Vec::new();
        while let Some(chunk) = self.next().await? {
            if body.len() + chunk.len() > MAX_BODY_LENGTH {
                return Err(incomplete("length limit exceeded"));
            }
            body.extend_from_slice(&chunk);
        }
        let headers = std::mem::take(&mut self.headers);
        Ok(Response { status: self.status, headers, body: body.into() })
    }
}

fn incomplete(error: &str) -> ClientError {
    ClientError::NoResponse(format!("reading the response: {error}"))
}

fn unexpected_form(error: serde_json::Error) -> ClientError {
    ClientError::InvalidResponse(format!(
        "the response has an unexpected form: {error}; use the `rutter` program of the agent's version"
    ))
}

impl Response {
    /// The value of a header.
    pub fn header(&self, name: &str) -> Option<&str> {
        str::from_utf8(self.headers.get(name)?.as_bytes()).ok()
    }

    /// Prints the agent's warning about a write that succeeded, if there is one.
    pub fn print_warning(&self) {
        if let Some(warning) = self.header("x-rutter-warning") {
            crate::output::eprint(&format!("Warning: {warning}"));
        }
    }

    /// The body as JSON.
    pub fn json(&self) -> Result<Value, ClientError> {
        serde_json::from_slice(&self.body).map_err(|error| {
            ClientError::InvalidResponse(format!("the response is not JSON: {error}"))
        })
    }

    /// The body as a type of the crate `api`.
    pub fn parse<T: DeserializeOwned>(&self) -> Result<T, ClientError> {
        self.typed().map(|typed| typed.body)
    }

    /// The body as a type of the crate `api`, for a command that can also print it as JSON.
    pub fn typed<T: DeserializeOwned>(&self) -> Result<Typed<T>, ClientError> {
        let json = self.json()?;
        let body = T::deserialize(&json).map_err(unexpected_form)?;

        Ok(Typed { body, json })
    }

    /// Whether the body is `true`.
    pub fn is_true(&self) -> bool {
        self.body.trim_ascii() == b"true"
    }

    /// The header `X-Consul-Index`; 0 if it is missing.
    pub fn index(&self) -> u64 {
        let header = self.headers.get("x-consul-index").and_then(|value| value.to_str().ok());
        header.and_then(|text| text.parse().ok()).unwrap_or(0)
    }

    /// Whether the agent says that the token's permissions, or its own settings, may hide some results.
    pub fn may_hide_results(&self) -> bool {
        self.headers.contains_key(crate::HIDDEN)
    }

    /// The error for a response that is not a success.
    pub fn status_error(&self) -> ClientError {
        let body = String::from_utf8_lossy(self.body.trim_ascii()).into_owned();
        ClientError::ErrorStatus { code: self.status.as_u16(), body }
    }
}
