//! gRPC on HTTP/2. tonic decodes requests and writes the status. A response is framed here, because tonic would copy its
//! resources for each stream.
//!
//! Source: gRPC, "gRPC over HTTP2".

use crate::hub::Hub;
use crate::messages::{DiscoveryRequest, DiscoveryResponse};
use crate::session::Response;
use crate::stream::Stream;
use bytes::{Buf, Bytes};
use futures_util::stream::{self, BoxStream, StreamExt};
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue};
use http_body_util::StreamBody;
use net::http2::{Frame, Incoming, Service};
use prost::Message as _;
use std::collections::VecDeque;
use std::convert::Infallible;
use std::io::IoSlice;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use tonic::codec::{BufferSettings, DecodeBuf, Decoder};
use tonic::{Status, Streaming};
use tracing::debug;

const METHOD: &str =
    "/envoy.service.discovery.v3.AggregatedDiscoveryService/StreamAggregatedResources";

/// The most bytes of a request.
const MAX_REQUEST: usize = 2 << 20;

/// The first byte of a gRPC message that is not compressed. The length of the message follows.
const UNCOMPRESSED: u8 = 0;

impl Service for Hub {
    type Body = StreamBody<BoxStream<'static, Result<Frame<Message>, Infallible>>>;

    fn call(
        self: &Arc<Hub>,
        request: http::Request<Incoming>,
        client: SocketAddr,
    ) -> http::Response<Self::Body> {
        let (head, body) = request.into_parts();
        let stream = match head.uri.path() {
            METHOD => Stream::begin(
                self,
                client,
                token(&head.headers),
                Streaming::new_request(RequestDecoder, body, None, Some(MAX_REQUEST)),
            ),
            _ => Err(Status::unimplemented(
                "rutter serves only StreamAggregatedResources of xDS v3: ADS, state of the world",
            )),
        };

        // The body is a data frame for each response, and then trailers with the status. After those, the state is `None`.
        let frames = stream::unfold(Some(stream), move |stream| async move {
            let status = match stream? {
                Ok(mut stream) => match stream.next().await {
                    Ok(message) => return Some((Ok(Frame::data(message)), Some(Ok(stream)))),
                    Err(status) => status,
                },
                Err(status) => status,
            };
            debug!(%client, code = ?status.code(), cause = status.message(), "xds stream ends");

            let mut trailers = HeaderMap::new();
            // This cannot fail, because tonic escapes the message.
            drop(status.add_header(&mut trailers));
            Some((Ok(Frame::trailers(trailers)), None))
        });

        let mut response = http::Response::new(StreamBody::new(frames.boxed()));
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
        response
    }

    fn admits(&self, client: IpAddr) -> bool {
        Hub::admits(self, client)
    }

    fn dismissals(&self) -> tokio::sync::watch::Receiver<()> {
        self.dismissals.subscribe()
    }
}

/// The ACL token in `x-consul-token`, or else the bearer token in `Authorization`.
fn token(headers: &HeaderMap) -> Option<String> {
    let text = |value: &HeaderValue| String::from_utf8_lossy(value.as_bytes()).trim().to_owned();
    let bearer = || {
        let value = text(headers.get(AUTHORIZATION)?);
        let (scheme, secret) = value.split_once(' ')?;
        scheme.eq_ignore_ascii_case("bearer").then(|| secret.trim().to_owned())
    };
    headers.get("x-consul-token").map(text).filter(|it| !it.is_empty()).or_else(bearer)
}

struct RequestDecoder;

impl Decoder for RequestDecoder {
    /// Boxed, so that an idle stream does not reserve the memory for a request.
    type Item = Box<DiscoveryRequest>;
    type Error = Status;

    fn decode(&mut self, bytes: &mut DecodeBuf<'_>) -> Result<Option<Self::Item>, Status> {
        Box::decode(bytes).map(Some).map_err(|error| Status::invalid_argument(error.to_string()))
    }

    fn buffer_settings(&self) -> BufferSettings {
        // Enough for an acknowledgement.
        BufferSettings::new(256, 256)
    }
}

/// A response as a list of buffers: first the fields that are specific to this stream, then the encoded resources that
/// streams share. This works because Protobuf allows the fields of a message in any order.
pub struct Message(VecDeque<Bytes>);

impl Message {
    pub fn of(Response { kind, nonce, resources }: Response, version: String) -> Message {
        let own = DiscoveryResponse {
            version_info: version,
            type_url: kind.type_url().to_owned(),
            nonce: nonce.to_string(),
            ..DiscoveryResponse::default()
        };

        let own_length = own.encoded_len();
        let length = own_length + resources.iter().map(Bytes::len).sum::<usize>();
        let length = u32::try_from(length).unwrap_or(u32::MAX).to_be_bytes();

        let mut head = Vec::with_capacity(1 + length.len() + own_length);
        head.push(UNCOMPRESSED);
        head.extend(length);
        own.encode(&mut head).expect("a vector grows as needed");

        // `Buf::chunk` may be empty only at the end, so no part may be empty.
        Message([head.into()].into_iter().chain(resources).filter(|it| !it.is_empty()).collect())
    }
}

impl Buf for Message {
    fn remaining(&self) -> usize {
        self.0.iter().map(Bytes::len).sum()
    }

    fn chunk(&self) -> &[u8] {
        self.0.front().map_or(&[], |it| it)
    }

    fn chunks_vectored<'m>(&'m self, slices: &mut [IoSlice<'m>]) -> usize {
        for (slice, part) in slices.iter_mut().zip(&self.0) {
            *slice = IoSlice::new(part);
        }
        slices.len().min(self.0.len())
    }

    fn advance(&mut self, mut count: usize) {
        while let Some(part) = self.0.pop_front_if(|it| it.len() <= count) {
            count -= part.len();
        }
        if let Some(part) = self.0.front_mut() {
            part.advance(count);
        }
    }
}
