//! The body of a response: read in parts, decompressed, within its limits.

use super::connection::explain;
use super::{ClientError, Limits};
use crate::secret::SecretUrl;
use bytes::Bytes;
use flate2::write::MultiGzDecoder;
use http::HeaderMap;
use http::header::{CONTENT_ENCODING, HeaderValue};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use std::io::{self, Write};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// How much compressed data is decompressed at once. gzip compresses to a thousandth at best, so a part has at most
/// 16 MiB.
const COMPRESSED_PART: usize = 16 << 10;

/// The body of a response.
pub struct Body {
    url: SecretUrl,
    limits: Limits,
    deadline: Option<Instant>,
    frames: Option<Incoming>,
    gzip: Option<Gzip>,
    _connection: super::connection::Task,
}

struct Gzip {
    decoder: MultiGzDecoder<Vec<u8>>,
    compressed: Bytes,
    /// Whether anything was received: an empty body has not even a header of gzip.
    has_begun: bool,
}

impl Body {
    /// The body of the response to a request that is about to be sent. It is empty until [`Body::with`] is called.
    pub(super) fn new(
        url: &SecretUrl,
        limits: Limits,
        deadline: Option<Instant>,
        connection: super::connection::Task,
    ) -> Body {
        let url = url.clone();
        Body { url, limits, deadline, frames: None, gzip: None, _connection: connection }
    }

    /// Adds the data that arrives, and a decoder if the headers of the response require one.
    pub(super) fn with(
        mut self,
        frames: Incoming,
        headers: &HeaderMap,
    ) -> Result<Body, ClientError> {
        match headers.get(CONTENT_ENCODING).map(HeaderValue::as_bytes) {
            None | Some(b"" | b"identity") => {}
            Some(b"gzip" | b"x-gzip") => {
                let decoder = MultiGzDecoder::new(Vec::new());
                self.gzip = Some(Gzip { decoder, compressed: Bytes::new(), has_begun: false });
            }
            Some(other) => {
                let other = String::from_utf8_lossy(other);
                let why = format!("the response has the unknown content encoding {other:?}");
                return Err(ClientError::failed(&self.url, why));
            }
        }
        self.frames = Some(frames);
        Ok(self)
    }

    /// Returns the next part, which is never empty, or `None` at the end.
    ///
    /// Cancel safe: if the future is dropped, no data is lost.
    pub async fn next(&mut self) -> Result<Option<Bytes>, ClientError> {
        loop {
            if let Some(part) = self.decompress()? {
                return Ok(Some(part));
            }
            let Some(part) = self.receive().await? else {
                return self.finish();
            };
            match &mut self.gzip {
                Some(gzip) => {
                    gzip.has_begun |= !part.is_empty();
                    gzip.compressed = part;
                }
                None if part.is_empty() => {}
                None => return Ok(Some(part)),
            }
        }
    }

    /// Reads the rest of the body, which may have `most` bytes after decompression.
    pub async fn read(&mut self, most: usize) -> Result<Vec<u8>, ClientError> {
        let mut read = Vec::new();
        while let Some(part) = self.next().await? {
            if read.len() + part.len() > most {
                return Err(ClientError::TooLarge { url: self.url.clone(), most });
            }
            read.extend_from_slice(&part);
        }
        Ok(read)
    }

    /// How long the next part may take.
    pub(super) fn time_left(&self) -> Duration {
        let left = self.deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
        left.map_or(self.limits.silence, |left| left.min(self.limits.silence))
    }

    /// The error when [`Body::time_left`] has passed.
    pub(super) fn too_late(&self) -> ClientError {
        let is_total = self.deadline.is_some_and(|deadline| deadline <= Instant::now());
        let why = match self.limits.total {
            Some(total) if is_total => format!("the response is not complete after {total:?}"),
            _ => format!("the server sent nothing for {:?}", self.limits.silence),
        };
        ClientError::failed(&self.url, why)
    }

    async fn receive(&mut self) -> Result<Option<Bytes>, ClientError> {
        loop {
            let time_left = self.time_left();
            // A server that always has something to send would otherwise never reach the deadline.
            if time_left.is_zero() {
                return Err(self.too_late());
            }
            let Some(frames) = &mut self.frames else { return Ok(None) };
            match timeout(time_left, frames.frame()).await {
                Ok(None) => return Ok(None),
                Ok(Some(Ok(frame))) => {
                    if let Ok(data) = frame.into_data() {
                        return Ok(Some(data));
                    }
                }
                Ok(Some(Err(error))) => {
                    return Err(ClientError::failed(&self.url, explain(&error)));
                }
                Err(_) => return Err(self.too_late()),
            }
        }
    }

    /// Returns the next decompressed part; `None` if more data must be received first.
    fn decompress(&mut self) -> Result<Option<Bytes>, ClientError> {
        let Some(gzip) = &mut self.gzip else { return Ok(None) };
        while !gzip.compressed.is_empty() {
            let length = gzip.compressed.len().min(COMPRESSED_PART);
            let written = gzip.decoder.write_all(&gzip.compressed.split_to(length));
            written.map_err(|error| not_gzip(&self.url, &error))?;
            if let Some(part) = gzip.take_decoded() {
                return Ok(Some(part));
            }
        }
        Ok(None)
    }

    /// Ends the body. A compressed one returns its last part, or an error if data is missing.
    fn finish(&mut self) -> Result<Option<Bytes>, ClientError> {
        self.frames = None;
        let Some(mut gzip) = self.gzip.take().filter(|gzip| gzip.has_begun) else {
            return Ok(None);
        };
        gzip.decoder.try_finish().map_err(|error| not_gzip(&self.url, &error))?;
        Ok(gzip.take_decoded())
    }
}

impl Gzip {
    fn take_decoded(&mut self) -> Option<Bytes> {
        let part = std::mem::take(self.decoder.get_mut());
        (!part.is_empty()).then(|| Bytes::from(part))
    }
}

fn not_gzip(url: &SecretUrl, error: &io::Error) -> ClientError {
    ClientError::failed(url, format!("the response cannot be decompressed: {error}"))
}
