//! Parses the head of an HTTP/1 response as Go's client does.
//!
//! Some servers send heads that a strict parser rejects, with folded fields, spaces around names or
//! hundreds of fields, and have worked with their clients for years. This parser accepts and
//! rejects the same heads as Go's client, with the same error texts. It then generates a canonical
//! head with the fields that a check needs ([`Head::canonical`]), from which a strict parser
//! continues with the body.
//!
//! Source: Go 1.26, `net/http` (`ReadResponse`, `readTransfer`) and `net/textproto`
//! (`ReadMIMEHeader`).

use std::mem;

/// The most bytes of a response's heads, including those of interim responses; Go's default.
pub const MAX_HEAD: usize = 10 << 20;

/// An incremental parser for the head of a response.
#[derive(Debug, Default)]
pub struct HeadReader {
    /// Number of bytes received.
    received: usize,
    /// The current, incomplete line.
    line: Vec<u8>,
    status: Option<Status>,
    /// The last field, because the next line may continue it.
    field: Option<Vec<u8>>,
    fields: Fields,
}

/// The status line.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Status {
    version: (u8, u8),
    code: u16,
    reason: Vec<u8>,
}

/// The fields that are relevant for a check.
#[derive(Debug, Default)]
struct Fields {
    location: Option<Vec<u8>>,
    content_lengths: Vec<Vec<u8>>,
    transfer_encodings: Vec<Vec<u8>>,
    trailers: Vec<Vec<u8>>,
}

/// The parts of a head that are relevant for a check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Head {
    /// From 100 to 999.
    code: u16,
    reason: Vec<u8>,
    location: Option<Vec<u8>>,
    body: Body,
}

/// How the end of the body is determined.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Body {
    Chunked,
    Length(u64),
    UntilClosed,
}

impl HeadReader {
    /// Parses more bytes. Once the head of the final response is complete, returns it with the
    /// bytes after it.
    pub fn feed<'b>(&mut self, mut bytes: &'b [u8]) -> Result<Option<(Head, &'b [u8])>, String> {
        while let Some(end) = bytes.iter().position(|byte| *byte == b'\n') {
            let (line, rest) = bytes.split_at(end + 1);
            self.add(line)?;
            bytes = rest;
            let line = mem::take(&mut self.line);
            if let Some(head) = self.end_line(without_end(&line))? {
                return Ok(Some((head, bytes)));
            }
        }
        self.add(bytes)?;
        Ok(None)
    }

    /// Whether no byte was received yet.
    pub fn is_empty(&self) -> bool {
        self.received == 0
    }

    fn add(&mut self, bytes: &[u8]) -> Result<(), String> {
        self.received += bytes.len();
        if self.received > MAX_HEAD {
            return Err(format!(
                "net/http: server response headers exceeded {MAX_HEAD} bytes; aborted"
            ));
        }
        self.line.extend_from_slice(bytes);
        Ok(())
    }

    fn end_line(&mut self, line: &[u8]) -> Result<Option<Head>, String> {
        if self.status.is_none() {
            self.status = Some(Status::parse(line)?);
            return Ok(None);
        }
        if !line.is_empty() && is_blank(line[0]) {
            let Some(field) = &mut self.field else {
                return Err(format!("malformed MIME header initial line: {}", shown(line)));
            };
            field.push(b' ');
            field.extend_from_slice(trim(line));
            return Ok(None);
        }
        if let Some(field) = self.field.take() {
            self.fields.add(&field)?;
        }
        if !line.is_empty() {
            if !line.contains(&b':') {
                return Err(format!("malformed MIME header: missing colon: {}", shown(line)));
            }
            self.field = Some(trim(line).to_vec());
            return Ok(None);
        }
        let fields = mem::take(&mut self.fields);
        let Some(status) = self.status.take() else {
            return Ok(None);
        };
        let body = fields.body(status.version)?;
        // The final response follows an interim response, except 101.
        if (100..=199).contains(&status.code) && status.code != 101 {
            return Ok(None);
        }
        let Status { code, reason, .. } = status;
        Ok(Some(Head { code, reason, location: fields.location, body }))
    }
}

impl Status {
    fn parse(line: &[u8]) -> Result<Status, String> {
        let (version, rest) =
            cut(line, b' ').ok_or_else(|| format!("malformed HTTP response {}", shown(line)))?;
        let rest = &rest[rest.iter().take_while(|byte| **byte == b' ').count()..];
        let (code, reason) = cut(rest, b' ').unwrap_or((rest, b""));
        // Go also accepts codes below 100, but no check passes with them.
        let number = std::str::from_utf8(code).ok().filter(|text| text.len() == 3);
        let number = number.and_then(|text| text.parse().ok()).filter(|code| *code >= 100);
        let number = number.ok_or_else(|| format!("malformed HTTP status code {}", shown(code)))?;
        let version = match version {
            [b'H', b'T', b'T', b'P', b'/', major @ b'0'..=b'9', b'.', minor @ b'0'..=b'9'] => {
                (major - b'0', minor - b'0')
            }
            other => return Err(format!("malformed HTTP version {}", shown(other))),
        };
        Ok(Status { version, code: number, reason: reason.to_vec() })
    }
}

impl Fields {
    fn add(&mut self, field: &[u8]) -> Result<(), String> {
        let malformed = || format!("malformed MIME header line: {}", shown(field));
        let (name, value) = cut(field, b':').ok_or_else(malformed)?;
        let is_name = !name.is_empty() && name.iter().all(|byte| *byte == b' ' || is_token(*byte));
        let is_value = value.iter().all(|byte| *byte == b'\t' || !byte.is_ascii_control());
        if !is_name || !is_value {
            return Err(malformed());
        }
        // A name that contains or ends with a space is accepted, but is a different name.
        let value = trim(value).to_vec();
        match name.to_ascii_lowercase().as_slice() {
            b"location" if self.location.is_none() => self.location = Some(value),
            b"content-length" => self.content_lengths.push(value),
            b"transfer-encoding" => self.transfer_encodings.push(value),
            b"trailer" => self.trailers.push(value),
            _ => {}
        }
        Ok(())
    }

    fn body(&self, version: (u8, u8)) -> Result<Body, String> {
        // Go treats version 0.0 as unspecified.
        let knows_chunks = version >= (1, 1) || version == (0, 0);
        let is_chunked = match self.transfer_encodings.as_slice() {
            _ if !knows_chunks => false,
            [] => false,
            [one] if one.eq_ignore_ascii_case(b"chunked") => true,
            [one] => return Err(format!("unsupported transfer encoding: {}", shown(one))),
            many => return Err(format!("too many transfer encodings: {}", all_shown(many))),
        };
        let length = self.length()?;
        if !is_chunked {
            return Ok(length.map_or(Body::UntilClosed, Body::Length));
        }
        let trailers = self.trailers.iter().flat_map(|value| value.split(|byte| *byte == b','));
        for name in trailers.map(trim) {
            let framing = ["Transfer-Encoding", "Trailer", "Content-Length"];
            if framing.iter().any(|own| name.eq_ignore_ascii_case(own.as_bytes())) {
                return Err(format!("bad trailer key {}", shown(name)));
            }
        }
        Ok(Body::Chunked)
    }

    fn length(&self) -> Result<Option<u64>, String> {
        let Some(first) = self.content_lengths.first() else { return Ok(None) };
        if self.content_lengths.iter().any(|other| other != first) {
            let what = "http: message cannot contain multiple Content-Length headers";
            return Err(format!("{what}; got {}", all_shown(&self.content_lengths)));
        }
        if first.is_empty() {
            return Err("invalid empty Content-Length \"\"".to_owned());
        }
        let digits = first.iter().all(u8::is_ascii_digit);
        let number = if digits { std::str::from_utf8(first).ok() } else { None };
        let number = number.and_then(|text| text.parse::<i64>().ok()?.try_into().ok());
        number.map(Some).ok_or_else(|| format!("bad Content-Length {}", shown(first)))
    }
}

impl Head {
    /// A canonical head with only the fields that a check needs.
    pub fn canonical(&self) -> Vec<u8> {
        let mut text = format!("HTTP/1.1 {} ", self.code).into_bytes();
        let printable = |byte: &u8| if matches!(byte, b'\t' | b' '..=b'~') { *byte } else { b'?' };
        text.extend(self.reason.iter().map(printable));
        if let Some(location) = &self.location {
            text.extend_from_slice(b"\r\nLocation: ");
            text.extend_from_slice(location);
        }
        match self.body {
            Body::Chunked => text.extend_from_slice(b"\r\nTransfer-Encoding: chunked"),
            Body::Length(length) => {
                text.extend_from_slice(format!("\r\nContent-Length: {length}").as_bytes());
            }
            Body::UntilClosed => {}
        }
        text.extend_from_slice(b"\r\n\r\n");
        text
    }
}

/// A line without its line break.
fn without_end(line: &[u8]) -> &[u8] {
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    line.strip_suffix(b"\r").unwrap_or(line)
}

fn cut(bytes: &[u8], at: u8) -> Option<(&[u8], &[u8])> {
    let at = bytes.iter().position(|byte| *byte == at)?;
    Some((&bytes[..at], &bytes[at + 1..]))
}

fn is_blank(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t')
}

fn trim(mut bytes: &[u8]) -> &[u8] {
    while let [first, rest @ ..] = bytes
        && is_blank(*first)
    {
        bytes = rest;
    }
    while let [rest @ .., last] = bytes
        && is_blank(*last)
    {
        bytes = rest;
    }
    bytes
}

fn is_token(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte)
}

/// The most bytes of a value in an error text.
const SHOWN: usize = 80;

/// The most values in an error text.
const VALUES_SHOWN: usize = 4;

fn all_shown(values: &[Vec<u8>]) -> String {
    let shown: Vec<String> = values.iter().take(VALUES_SHOWN).map(|value| shown(value)).collect();
    format!("[{}]", shown.join(" "))
}

fn shown(bytes: &[u8]) -> String {
    gocompat::quote(&String::from_utf8_lossy(&bytes[..bytes.len().min(SHOWN)]))
}

#[cfg(test)]
mod tests;
