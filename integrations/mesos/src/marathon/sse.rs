//! Marathon's events, which arrive as server-sent events.

use sse_core::{SseDecoder, SseEvent};
use std::num::NonZeroUsize;

/// The most bytes of an event. The definition of an app is part of some, with all its labels.
const MAX_EVENT: NonZeroUsize = NonZeroUsize::new(8 << 20).expect("it is not zero");

/// An event.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Event {
    /// Its type; `message` if none was given.
    pub kind: String,
    /// Its data; several lines are joined by line feeds.
    pub data: String,
}

/// An event is longer than any that Marathon sends; the rest of the stream cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("an event is longer than {MAX_EVENT} bytes")]
pub struct TooLong;

/// Reads events from the bytes of a stream.
#[derive(Debug)]
pub struct Parser(SseDecoder);

impl Default for Parser {
    fn default() -> Parser {
        Parser(SseDecoder::with_limit(MAX_EVENT))
    }
}

impl Parser {
    /// Reads the next bytes and passes each complete event to `found`.
    pub fn read(&mut self, mut bytes: &[u8], found: &mut impl FnMut(Event)) -> Result<(), TooLong> {
        while let Some(event) = self.0.next(&mut bytes) {
            // `retry` is for browsers, and Marathon has no replay.
            if let SseEvent::Message(message) = event.map_err(|_| TooLong)? {
                found(Event { kind: message.event.into_owned(), data: message.data });
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Marathon's heartbeat is an empty line whose CR arrives long before its LF.
    #[test]
    fn an_event_does_not_wait_for_the_line_feed_after_it() {
        let mut parser = Parser::default();
        let mut all = Vec::new();

        for part in ["\r", "\n\r\nevent: a\r\nda", "ta: 1\r", "\ndata: 2\r\n\r"] {
            parser.read(part.as_bytes(), &mut |event| all.push(event)).unwrap();
        }

        assert_eq!(all, [Event { kind: "a".to_owned(), data: "1\n2".to_owned() }]);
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
}
