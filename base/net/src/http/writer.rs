//! Writes the response to a waiting request without the HTTP engine.
//!
//! A change may end the wait of thousands of clients at once, and an engine for each of them would need two
//! buffers of 8 KiB until its response is sent. So the response is written here, in the same format that the
//! engine would use.

use super::stream::Stream;
use super::{Body, Response};
use bytes::{Buf, Bytes};
use http::{HeaderMap, Method, StatusCode, Version, header, request, response};
use http_body_util::BodyExt;
use std::io::Result;
use std::time::SystemTime;
use tokio::io::AsyncWriteExt;

/// The properties of a request that determine the format of its response.
#[derive(Debug, Clone, Copy)]
pub(super) struct ResponseFormat {
    is_http_10: bool,
    is_head: bool,
    stays_open: bool,
}

/// The usual size of a response's head.
const USUAL_HEAD: usize = 512;

impl ResponseFormat {
    /// The format for a request without a body; `None` if only the engine can answer it.
    pub fn of(head: &request::Parts) -> Option<ResponseFormat> {
        let is_http_10 = match head.version {
            Version::HTTP_11 => false,
            Version::HTTP_10 => true,
            _ => return None,
        };
        // The response would switch to another protocol.
        if head.method == Method::CONNECT || head.headers.contains_key(header::UPGRADE) {
            return None;
        }

        let has = |word| connection_has(&head.headers, word);
        let stays_open = if is_http_10 { has("keep-alive") } else { !has("close") };
        Some(ResponseFormat { is_http_10, is_head: head.method == Method::HEAD, stays_open })
    }

    /// Writes a response, and closes the connection if `must_close` is set. Returns whether the connection stays
    /// open.
    ///
    /// The future keeps nothing of the head once that is sent, because the body of a stream may take days.
    pub fn write(
        self,
        stream: &mut Stream,
        response: Response,
        must_close: bool,
    ) -> impl Future<Output = Result<bool>> {
        let (head, body) = response.into_parts();
        let length = body.length();

        // HTTP/1.0 clients recognise the end of a body without a length by the end of the connection.
        let is_self_delimiting = length.is_some() || !self.is_http_10;
        let stays_open = self.stays_open
            && !must_close
            && is_self_delimiting
            && !connection_has(&head.headers, "close");

        let body = if self.has_body(head.status) { body } else { Body::whole(Bytes::new()) };
        let head = Bytes::from(self.encode_head(&head, length, stays_open));

        async move {
            match body.into_whole() {
                Ok(body) => stream.write_all_buf(&mut head.chain(body)).await?,
                Err(chunks) => {
                    stream.write_all(&head).await?;
                    drop(head);
                    self.write_chunks(stream, chunks).await?;
                }
            }

            stream.flush().await?;
            if !stays_open {
                stream.shutdown().await?;
            }
            Ok(stays_open)
        }
    }

    /// Writes a body in chunks, with chunked encoding for HTTP/1.1.
    async fn write_chunks(self, stream: &mut Stream, mut chunks: Body) -> Result<()> {
        while let Some(frame) = chunks.frame().await {
            let Ok(chunk) = frame?.into_data() else { continue };
            // The client would take an empty chunk for the end of the body.
            if chunk.is_empty() {
                continue;
            }

            if self.is_http_10 {
                stream.write_all_buf(&mut chunk.clone()).await?;
            } else {
                let length = Bytes::from(format!("{:X}\r\n", chunk.len()));
                stream.write_all_buf(&mut length.chain(chunk).chain(&b"\r\n"[..])).await?;
            }
            // Resets the time limit for slow clients.
            stream.flush().await?;
        }

        // An empty chunk ends the body.
        if !self.is_http_10 {
            stream.write_all(b"0\r\n\r\n").await?;
        }
        Ok(())
    }

    fn has_body(self, status: StatusCode) -> bool {
        !self.is_head && has_length(status)
    }

    /// Encodes the status line and the headers, and adds the headers that the engine would add.
    fn encode_head(
        self,
        response: &response::Parts,
        length: Option<usize>,
        stays_open: bool,
    ) -> Vec<u8> {
        let mut out = Vec::with_capacity(USUAL_HEAD);
        let mut put = |parts: &[&[u8]]| parts.iter().for_each(|part| out.extend_from_slice(part));

        let version: &[u8] = if self.is_http_10 { b"HTTP/1.0 " } else { b"HTTP/1.1 " };
        let reason = response.status.canonical_reason().unwrap_or("<none>");
        put(&[version, response.status.as_str().as_bytes(), b" ", reason.as_bytes(), b"\r\n"]);
        for (name, value) in &response.headers {
            put(&[title_case(name.as_str()).as_bytes(), b": ", value.as_bytes(), b"\r\n"]);
        }

        let has_header = |name| response.headers.contains_key(name);
        if !has_header(header::CONNECTION) {
            // The header is only needed to depart from the version's default.
            match (self.is_http_10, stays_open) {
                (false, false) => put(&[b"Connection: close\r\n"]),
                (true, true) => put(&[b"Connection: keep-alive\r\n"]),
                (false, true) | (true, false) => {}
            }
        }

        if has_length(response.status) && !has_header(header::CONTENT_LENGTH) {
            match length {
                Some(length) => {
                    put(&[b"Content-Length: ", length.to_string().as_bytes(), b"\r\n"]);
                }
                None if self.is_http_10 => {}
                None => put(&[b"Transfer-Encoding: chunked\r\n"]),
            }
        }

        if !has_header(header::DATE) {
            let now = httpdate::fmt_http_date(SystemTime::now());
            put(&[b"Date: ", now.as_bytes(), b"\r\n"]);
        }

        put(&[b"\r\n"]);
        out
    }
}

/// Whether responses with this status have a length header.
pub(super) fn has_length(status: StatusCode) -> bool {
    !matches!(status, StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED)
}

/// Whether the `Connection` header contains a word.
fn connection_has(headers: &HeaderMap, word: &str) -> bool {
    let values = headers.get_all(header::CONNECTION).iter().filter_map(|v| v.to_str().ok());
    values.flat_map(|value| value.split(',')).any(|value| value.trim().eq_ignore_ascii_case(word))
}

/// A header's name in title case, for old clients.
fn title_case(name: &str) -> String {
    let mut starts_word = true;
    let letter = |letter: char| {
        let shown = if starts_word { letter.to_ascii_uppercase() } else { letter };
        starts_word = letter == '-';
        shown
    };
    name.chars().map(letter).collect()
}
