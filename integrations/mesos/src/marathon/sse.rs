//! A parser for server-sent events.
//!
//! Lines end with CR, LF or CRLF, and the bytes may arrive in any parts. Marathon's heartbeat is an empty line whose
//! CR arrives long before its LF.
//!
//! Source: WHATWG, HTML, "Server-sent events", "Parsing an event stream".

use memchr::memchr2;

/// The most bytes of an event. The definition of an app is part of some, with all its labels.
const MAX_EVENT: usize = 8 << 20;

/// An event.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Event {
    /// Its type; empty if none was given.
    pub kind: String,
    /// Its data; several lines are joined by line feeds.
    pub data: String,
}

/// An event is longer than any that Marathon sends; the rest of the stream cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("an event is longer than {MAX_EVENT} bytes")]
pub struct TooLong;

/// Reads events from the bytes of a stream.
#[derive(Debug, Default)]
pub struct Parser {
    /// The line that has no end yet.
    line: Vec<u8>,
    /// Whether the last byte was a CR, so that an LF after it belongs to the same end of a line.
    is_after_cr: bool,
    /// Whether the first line was read: only that one may have a byte order mark.
    has_begun: bool,
    event: Event,
    has_data: bool,
}

impl Parser {
    /// Reads the next bytes and passes each complete event to `found`.
    pub fn read(&mut self, mut bytes: &[u8], found: &mut impl FnMut(Event)) -> Result<(), TooLong> {
        while !bytes.is_empty() {
            if std::mem::take(&mut self.is_after_cr) && bytes[0] == b'\n' {
                bytes = &bytes[1..];
                continue;
            }
            let end = memchr2(b'\r', b'\n', bytes);
            let part = &bytes[..end.unwrap_or(bytes.len())];
            if self.line.len() + self.event.data.len() + part.len() > MAX_EVENT {
                return Err(TooLong);
            }
            self.line.extend_from_slice(part);
            let Some(end) = end else { return Ok(()) };
            self.is_after_cr = bytes[end] == b'\r';
            bytes = &bytes[end + 1..];
            let line = std::mem::take(&mut self.line);
            self.end_line(&line, found);
        }
        Ok(())
    }

    fn end_line(&mut self, line: &[u8], found: &mut impl FnMut(Event)) {
        let is_first = !std::mem::replace(&mut self.has_begun, true);
        let line = if is_first { line.strip_prefix(b"\xef\xbb\xbf").unwrap_or(line) } else { line };
        if line.is_empty() {
            let event = std::mem::take(&mut self.event);
            if std::mem::take(&mut self.has_data) {
                found(event);
            }
            return;
        }
        let text = String::from_utf8_lossy(line);
        let (field, value) = text.split_once(':').unwrap_or((&text, ""));
        let value = value.strip_prefix(' ').unwrap_or(value);
        match field {
            "event" => value.clone_into(&mut self.event.kind),
            "data" => {
                if std::mem::replace(&mut self.has_data, true) {
                    self.event.data.push('\n');
                }
                self.event.data.push_str(value);
            }
            // Comments have an empty name. `id` and `retry` are for browsers, and Marathon has no replay.
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// The events of a stream that arrives in these parts, as `type=data`.
    fn read<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> Vec<String> {
        let mut parser = Parser::default();
        let mut all = Vec::new();
        for part in parts {
            let mut note = |event: Event| all.push(format!("{}={}", event.kind, event.data));
            parser.read(part, &mut note).unwrap();
        }
        all
    }

    #[test]
    fn a_stream_is_read_as_the_standard_says() {
        let check = |stream: &str, expected: &[&str]| {
            assert_eq!(read([stream.as_bytes()]), expected, "{stream:?}");
            let bytes: Vec<[u8; 1]> = stream.bytes().map(|byte| [byte]).collect();
            assert_eq!(read(bytes.iter().map(|byte| &byte[..])), expected, "{stream:?} by bytes");
        };
        check("event: a\r\ndata: 1\r\n\r\n", &["a=1"]);
        check("event: a\ndata: 1\n\n\nevent:b\ndata:2\n\n", &["a=1", "b=2"]);
        check("event: a\rdata: 1\r\rdata: 2\r\r", &["a=1", "=2"]);
        check("\r\n\r\n\r\ndata: 1\r\n\r\n\r\n", &["=1"]);
        check("\u{feff}data: 1\n\n\u{feff}data: 2\n\n", &["=1"]);
        check(": comment\ndata: 1\n:\ndata:  2\nid: 7\nretry: 9\nother\n\n", &["=1\n 2"]);
        check("data\n\ndata\ndata\n\ndata:\n\n", &["=", "=\n", "="]);
        check("event: a\n\ndata: 1\n\n", &["=1"]);
        check("event: a\ndata: cut", &[]);
        check("event: a\ndata: cut\n", &[]);
        check("data: {\"a\":\"b: c\"}\n\n", &["={\"a\":\"b: c\"}"]);
    }

    #[test]
    fn an_endless_event_is_an_error() {
        let part = vec![b'x'; 1 << 20];
        for line_end in ["", "\ndata: "] {
            let mut parser = Parser::default();
            parser.read(b"data: ", &mut |_| {}).unwrap();
            let mut read = || {
                parser.read(&part, &mut |_| {})?;
                parser.read(line_end.as_bytes(), &mut |_| {})
            };
            assert_eq!((0..9).find_map(|_| read().err()), Some(TooLong));
        }
    }

    proptest! {
        #[test]
        fn the_parts_of_a_stream_do_not_matter(
            lines in prop::collection::vec("(data|event|id|:|)(: ?[a-z]{0,3})?(\r\n|\r|\n)", 0..20),
            cuts in prop::collection::vec(0usize..200, 0..8),
        ) {
            let stream = lines.concat().into_bytes();
            let mut cuts: Vec<usize> = cuts.into_iter().map(|cut| cut.min(stream.len())).collect();
            cuts.extend([0, stream.len()]);
            cuts.sort_unstable();
            let parts = cuts.windows(2).map(|pair| &stream[pair[0]..pair[1]]);
            prop_assert_eq!(read(parts), read([&stream[..]]));
        }
    }
}
