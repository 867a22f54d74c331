//! A request of the HTTP API on its way from an agent to its server.

use bytes::Bytes;
use prost::Message;
use rutter_core::{ApiRequest, Headers};
use std::net::{IpAddr, SocketAddr};

/// An [`ApiRequest`].
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub(crate) struct Forwarded {
    /// A random number, with which the rest of a long response is requested.
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    #[prost(string, tag = "2")]
    method: String,
    #[prost(string, tag = "3")]
    target: String,
    #[prost(message, repeated, tag = "4")]
    headers: Vec<Header>,
    #[prost(bytes = "bytes", tag = "5")]
    body: Bytes,
    #[prost(string, tag = "6")]
    client: String,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Header {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

impl Forwarded {
    pub fn new(id: u64, request: ApiRequest) -> Forwarded {
        let ApiRequest { method, target, headers, body, client, .. } = request;
        Forwarded {
            id,
            method,
            target,
            headers: Header::all(headers),
            body,
            client: client.to_string(),
        }
    }

    /// Whether it is a blocking query.
    pub fn is_blocking(&self) -> bool {
        let query = self.target.split_once('?').map_or("", |(_, query)| query);
        let mut indexes = query.split('&').filter_map(|pair| pair.strip_prefix("index="));
        self.method == "GET" && indexes.any(|index| index != "0")
    }

    /// Converts the message back into a request. `agent` is the address of the agent that forwarded it.
    pub fn read(self, agent: IpAddr) -> ApiRequest {
        let Forwarded { method, target, headers, body, client, .. } = self;
        let agent = SocketAddr::new(agent, 0);
        ApiRequest {
            method,
            target,
            headers: Header::read(headers),
            body,
            client: client.parse().unwrap_or(agent),
            agent,
        }
    }
}

impl Header {
    pub fn all(headers: Headers) -> Vec<Header> {
        headers.into_iter().map(|(name, value)| Header { name, value }).collect()
    }

    pub fn read(headers: Vec<Header>) -> Headers {
        headers.into_iter().map(|it| (it.name, it.value)).collect()
    }
}

// Not derived, because the headers, the target and the body may contain secrets.
impl std::fmt::Debug for Forwarded {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("Forwarded")
    }
}
