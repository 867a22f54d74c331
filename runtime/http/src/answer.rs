//! Responses before they are encoded: the status, the content and the headers.

use crate::cache::ResponseCache;
use crate::read;
use crate::streaming::LongList;
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use http::header::{self, HeaderName, HeaderValue};
use http::{HeaderMap, StatusCode};
use net::http::NextChunk;
use net::http::{Body, ChunkSource, Response};
use rutter_core::BackupError;
use serde::Serialize;
use std::io::Write;
use std::sync::{Arc, Mutex};
use tokio::sync::mpsc::Receiver;

/// Smaller responses are not compressed, as in Consul.
const SMALLEST_COMPRESSED: usize = 1400;

/// A response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    /// The status.
    pub status: StatusCode,
    /// The content.
    pub content: Content,
    /// Additional headers.
    pub headers: Vec<(HeaderName, HeaderValue)>,
}

/// The content of a response, with its type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Content {
    /// Compact JSON.
    Json(Bytes),
    /// A long list in JSON, which consists of chunks.
    Long(Arc<LongList>),
    /// Plain text.
    Text(Bytes),
    /// Content with this `Content-Type`.
    Typed(&'static str, Bytes),
    /// JSON that is sent as it is, because many clients get the same; with whether it is compressed.
    Encoded(Bytes, bool),
    /// Content without a known end, which is sent as it comes. It is plain text unless a header has its type.
    Stream(Stream),
    /// No content and no `Content-Type`.
    Nothing,
}

/// The source of a text without a known end. Only one of its clones is sent.
#[derive(Clone)]
pub struct Stream(Arc<Mutex<Option<Body>>>);

struct Received {
    first: Option<Bytes>,
    rest: Receiver<Result<Bytes, BackupError>>,
    has_failed: bool,
}

impl ChunkSource for Received {
    fn next(mut self: Box<Self>) -> NextChunk {
        Box::pin(async move {
            let chunk = match self.first.take() {
                Some(first) => first,
                None => self.rest.recv().await?.unwrap_or_else(|error| {
                    tracing::warn!(%error, "response not sent completely");
                    self.has_failed = true;
                    Bytes::new()
                }),
            };
            Some((chunk, self as Box<dyn ChunkSource>))
        })
    }

    fn has_failed(&self) -> bool {
        self.has_failed
    }
}

impl Stream {
    /// The text that this source makes.
    pub fn new(source: impl ChunkSource + 'static) -> Stream {
        Stream(Arc::new(Mutex::new(Some(Body::chunks(source)))))
    }

    /// The bytes that another task sends, after a first chunk. After an error the client sees an incomplete response.
    pub fn received(first: Option<Bytes>, rest: Receiver<Result<Bytes, BackupError>>) -> Stream {
        Stream::new(Received { first, rest, has_failed: false })
    }

    fn take(&self) -> Body {
        let body = self.0.lock().ok().and_then(|mut body| body.take());
        body.unwrap_or_else(|| Body::whole(Bytes::new()))
    }
}

impl std::fmt::Debug for Stream {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("Stream")
    }
}

impl PartialEq for Stream {
    fn eq(&self, other: &Stream) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Stream {}

/// The value as compact JSON.
pub fn json<T: Serialize + ?Sized>(value: &T) -> Bytes {
    let mut out = Vec::with_capacity(256);
    append(&mut out, value);
    // The cache counts the length, not the capacity.
    out.shrink_to_fit();
    Bytes::from(out)
}

/// Appends the value as compact JSON.
pub fn append<T: Serialize + ?Sized>(out: &mut Vec<u8>, value: &T) {
    serde_json::to_writer(out, value)
        .expect("shapes have text keys, and writing to memory does not fail");
}

impl Answer {
    /// A response with this status and content.
    pub fn new(status: StatusCode, content: Content) -> Answer {
        Answer { status, content, headers: Vec::new() }
    }

    /// 200 with JSON.
    pub fn json<T: Serialize + ?Sized>(value: &T) -> Answer {
        Answer::new(StatusCode::OK, Content::Json(json(value)))
    }

    /// 200 with a list.
    pub fn list(list: read::Body) -> Answer {
        let content = match list {
            read::Body::Json(text) => Content::Json(text),
            read::Body::Long(list) => Content::Long(list),
            _ => Content::Nothing,
        };
        Answer::new(StatusCode::OK, content)
    }

    /// Plain text with this status.
    pub fn text(status: StatusCode, text: impl Into<Bytes>) -> Answer {
        Answer::new(status, Content::Text(text.into()))
    }

    /// 200 without a body, the response to writes at the agent.
    pub fn empty() -> Answer {
        Answer::text(StatusCode::OK, "")
    }

    /// Adds a header.
    pub fn with(mut self, name: HeaderName, value: HeaderValue) -> Answer {
        self.headers.push((name, value));
        self
    }

    /// The size of the content.
    pub fn size(&self) -> usize {
        match &self.content {
            Content::Json(body) | Content::Text(body) | Content::Typed(_, body) => body.len(),
            Content::Long(list) => list.size(),
            Content::Encoded(..) | Content::Stream(_) | Content::Nothing => 0,
        }
    }

    /// Whether the content can be sent as it is, or in chunks, without indenting or compressing all of it.
    pub fn is_ready_to_send(&self, encoding: Encoding) -> bool {
        match &self.content {
            Content::Encoded(..) => true,
            Content::Long(list) if !list.is_sent_whole() => true,
            Content::Json(_) | Content::Long(_) => !encoding.pretty && !encoding.gzip,
            _ => !encoding.gzip,
        }
    }

    /// Encodes the response. Small ones are not compressed.
    pub fn finish(self, encoding: Encoding, cache: &ResponseCache) -> Response {
        let has_own_type = matches!(self.content, Content::Stream(_))
            && self.headers.iter().any(|(name, _)| name == header::CONTENT_TYPE);
        let (kind, body, is_compressed) = self.content.finish(encoding, cache);
        let mut response = Response::new(body);
        *response.status_mut() = self.status;
        let headers = response.headers_mut();
        headers.reserve(self.headers.len() + 4);
        if let Some(kind) = kind
            && !has_own_type
        {
            headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
        }
        headers.insert(header::VARY, HeaderValue::from_static("Accept-Encoding"));
        if is_compressed {
            headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        }
        headers.extend(self.headers);
        response
    }
}

impl Content {
    /// The content's type, its encoded body, and whether that is compressed.
    fn finish(
        self,
        encoding: Encoding,
        cache: &ResponseCache,
    ) -> (Option<&'static str>, Body, bool) {
        let plain = Encoding { pretty: false, ..encoding };
        let (kind, text, encoding) = match self {
            Content::Json(text) => (JSON, text, encoding),
            Content::Long(list) => {
                let body = match list.whole(encoding) {
                    Some(text) => Body::whole(text),
                    None => Body::chunks(list.send(encoding)),
                };
                return (Some(JSON), body, encoding.gzip);
            }
            Content::Encoded(text, is_compressed) => {
                return (Some(JSON), Body::whole(text), is_compressed);
            }
            Content::Stream(stream) => return (Some(TEXT), stream.take(), false),
            Content::Text(text) => (TEXT, text, plain),
            Content::Typed(kind, text) => (kind, text, plain),
            Content::Nothing => return (None, Body::whole(Bytes::new()), false),
        };
        let compresses = encoding.gzip && text.len() >= SMALLEST_COMPRESSED;
        let (text, is_compressed) = if !encoding.pretty && !compresses {
            (text, false)
        } else if text.len() >= SMALLEST_COMPRESSED && !text.is_unique() {
            // The cache or other requests have the same text, so it will be sent again.
            (cache.encoded(&text, encoding, || encode(&text, encoding).0), encoding.gzip)
        } else {
            encode(&text, encoding)
        };
        (Some(kind), Body::whole(text), is_compressed)
    }
}

const JSON: &str = "application/json";
const TEXT: &str = "text/plain; charset=utf-8";

/// Indents and compresses a text. Returns whether it is compressed.
fn encode(text: &Bytes, encoding: Encoding) -> (Bytes, bool) {
    let text = if encoding.pretty { indented(text) } else { text.clone() };
    match encoding.gzip && text.len() >= SMALLEST_COMPRESSED {
        true => (compressed(&text), true),
        false => (text, false),
    }
}

/// The encoding that a client requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Encoding {
    /// Whether JSON is indented.
    pub pretty: bool,
    /// Whether the body is compressed with gzip, if it is large enough.
    pub gzip: bool,
}

/// Whether the client accepts gzip: it is listed, and not with `q=0`.
pub fn accepts_gzip(request: &HeaderMap) -> bool {
    let values = request.get_all(header::ACCEPT_ENCODING).iter();
    let mut encodings = values.filter_map(|value| value.to_str().ok()).flat_map(|v| v.split(','));
    encodings.any(|encoding| {
        let mut parts = encoding.split(';').map(str::trim);
        let named = parts.next().is_some_and(|name| name.eq_ignore_ascii_case("gzip"));
        let is_rejected = parts
            .filter_map(|part| part.strip_prefix("q="))
            .any(|q| q.parse::<f32>().is_ok_and(|q| q == 0.0));
        named && !is_rejected
    })
}

/// A text in gzip.
pub fn compressed(body: &[u8]) -> Bytes {
    let mut encoder = GzEncoder::new(Vec::with_capacity(body.len() / 4), Compression::fast());
    let written = encoder.write_all(body).and_then(|()| encoder.finish());
    // The cache counts the length, not the capacity.
    Bytes::from(written.expect("writing to memory does not fail").into_boxed_slice())
}

/// Indents compact JSON by four spaces and appends a line break.
pub fn indented(compact: &[u8]) -> Bytes {
    let mut out = Vec::with_capacity(compact.len() * 2);
    indent(compact, INDENT, 0, &mut out);
    out.push(b'\n');
    Bytes::from(out)
}

/// The number of spaces by which JSON is indented.
pub const INDENT: usize = 4;

/// Appends compact JSON, indented by `width` spaces a level. `depth` is the number of lists and objects that
/// contain it.
pub fn indent(compact: &[u8], width: usize, mut depth: usize, out: &mut Vec<u8>) {
    let mut in_text = false;
    let mut escaped = false;
    let line = |out: &mut Vec<u8>, depth: usize| {
        out.push(b'\n');
        out.resize(out.len() + width * depth, b' ');
    };
    for (at, byte) in compact.iter().copied().enumerate() {
        if in_text {
            out.push(byte);
            in_text = escaped || byte != b'"';
            escaped = !escaped && byte == b'\\';
            continue;
        }
        match byte {
            b'{' | b'[' => {
                out.push(byte);
                depth += 1;
                if !matches!(compact.get(at + 1), Some(b'}' | b']')) {
                    line(out, depth);
                }
            }
            b'}' | b']' => {
                depth = depth.saturating_sub(1);
                if !matches!(out.last(), Some(b'{' | b'[')) {
                    line(out, depth);
                }
                out.push(byte);
            }
            b',' => {
                out.push(byte);
                line(out, depth);
            }
            b':' => out.extend_from_slice(b": "),
            byte => {
                in_text = byte == b'"';
                out.push(byte);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indenting_changes_only_whitespace() {
        let value = serde_json::json!({"a": [], "b": {}, "c": [1, {"d\"": "e,\\"}], "f": "{:}"});
        let pretty = indented(&json(&value));
        let expected = "{\n    \"a\": [],\n    \"b\": {},\n    \"c\": [\n        1,\n        {\n            \
                        \"d\\\"\": \"e,\\\\\"\n        }\n    ],\n    \"f\": \"{:}\"\n}\n";
        assert_eq!(String::from_utf8_lossy(&pretty), expected);
        assert_eq!(&indented(b"true")[..], b"true\n");
    }

    #[test]
    fn gzip_is_used_if_the_client_accepts_it() {
        for (accepts, is_accepted) in [
            ("gzip", true),
            ("deflate, gzip;q=0.5", true),
            ("gzip;q=0", false),
            ("identity", false),
            ("", false),
        ] {
            let mut request = HeaderMap::new();
            request.insert(header::ACCEPT_ENCODING, HeaderValue::from_static(accepts));
            assert_eq!(accepts_gzip(&request), is_accepted, "{accepts}");
        }
    }
}
