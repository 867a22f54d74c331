//! Splits a JSON array into its objects while it is received, so that only one object is in memory at a time.

/// The maximum length of an object. Values are far shorter unless a server is configured to accept long ones.
const OBJECT_LIMIT: usize = 256 << 20;

/// Splits an array of objects.
#[derive(Debug, Default)]
pub struct ListSplitter {
    state: State,
    /// The beginning of an object that is not complete.
    object: Vec<u8>,
    scanner: algorithms::json::Scanner,
    count: u64,
}

/// The parser's state: what is expected next.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum State {
    /// `[`.
    #[default]
    Start,
    /// The first object, or `]`.
    First,
    /// The rest of an object.
    Inside,
    /// `,` or `]`.
    Between,
    /// An object.
    Next,
    /// Nothing.
    End,
}

impl ListSplitter {
    /// Parses a chunk and passes each object that it completes to `on_object`, whose errors are returned.
    pub fn feed(
        &mut self,
        mut chunk: &[u8],
        on_object: &mut dyn FnMut(&[u8]) -> Result<(), String>,
    ) -> Result<(), String> {
        while let Some(byte) = chunk.first() {
            if self.state == State::Inside {
                chunk = self.feed_object(chunk, on_object)?;
                continue;
            }
            self.state = match (self.state, byte) {
                (state, b' ' | b'\t' | b'\r' | b'\n') => state,
                (State::Start, b'[') => State::First,
                (State::First | State::Between, b']') => State::End,
                (State::Between, b',') => State::Next,
                (State::First | State::Next, b'{') => {
                    self.state = State::Inside;
                    continue;
                }
                _ => return Err(self.syntax_error(&format!("not {}", first_character(chunk)))),
            };
            chunk = &chunk[1..];
        }
        Ok(())
    }

    /// Reports an error unless the array is complete.
    pub fn end(&self) -> Result<(), String> {
        match self.state {
            State::End => Ok(()),
            _ => Err(self.syntax_error("not the end of the data")),
        }
    }

    /// The number of complete objects so far.
    pub fn count(&self) -> u64 {
        self.count
    }

    fn syntax_error(&self, found: &str) -> String {
        let expected = match self.state {
            State::Start => "the list of keys must begin with [".to_owned(),
            State::First | State::Next => format!("entry {} must begin with {{", self.count + 1),
            State::Inside => format!("entry {} must end with }}", self.count + 1),
            State::Between => format!("expected , or ] after entry {}", self.count),
            State::End => "expected nothing after the list".to_owned(),
        };
        format!("{expected}, {found}")
    }

    /// Parses the rest of an object; returns the rest of the chunk.
    fn feed_object<'p>(
        &mut self,
        chunk: &'p [u8],
        on_object: &mut dyn FnMut(&[u8]) -> Result<(), String>,
    ) -> Result<&'p [u8], String> {
        let (end, is_whole) = self.scanner.end(chunk);
        let (more, rest) = chunk.split_at(end);
        if self.object.len() + more.len() > OBJECT_LIMIT {
            return Err(format!("entry {} is longer than {OBJECT_LIMIT} bytes", self.count + 1));
        }
        if !is_whole {
            self.object.extend_from_slice(more);
            return Ok(rest);
        }
        self.count += 1;
        self.state = State::Between;
        if self.object.is_empty() {
            on_object(more)?;
        } else {
            self.object.extend_from_slice(more);
            on_object(&self.object)?;
            self.object.clear();
        }
        Ok(rest)
    }
}

/// The first character of a text, quoted for an error message.
fn first_character(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(&text[..text.len().min(4)]);
    text.chars()
        .next()
        .map_or_else(String::new, |first| gocompat::quote(first.encode_utf8(&mut [0; 4])))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cut(text: &str, length: usize) -> Result<Vec<String>, String> {
        let mut list = ListSplitter::default();
        let mut found = Vec::new();
        for chunk in text.as_bytes().chunks(length) {
            list.feed(chunk, &mut |object| {
                found.push(String::from_utf8_lossy(object).into_owned());
                Ok(())
            })?;
        }
        list.end()?;
        assert_eq!(list.count(), found.len() as u64);
        Ok(found)
    }

    #[track_caller]
    fn check(text: &str, expected: Result<&[&str], &str>) {
        let expected = expected.map_err(str::to_owned);
        let expected = expected.map(|found| found.iter().map(ToString::to_string).collect());
        for length in 1..=text.len().max(1) {
            assert_eq!(cut(text, length), expected, "{text} in chunks of {length}");
        }
    }

    #[test]
    fn a_list_is_split_at_any_chunk_length() {
        check("[]", Ok(&[]));
        check(" [ { } ]\n", Ok(&["{ }"]));
        let odd = r#"{"a":"}],\"\\","b":[{"c":{}}]}"#;
        check(&format!("[{odd},\n\t{{\"d\":1}}]"), Ok(&[odd, "{\"d\":1}"]));
    }

    #[test]
    fn invalid_lists_are_rejected() {
        check("", Err("the list of keys must begin with [, not the end of the data"));
        check("{}", Err("the list of keys must begin with [, not \"{\""));
        check("[1]", Err("entry 1 must begin with {, not \"1\""));
        check("[{},]", Err("entry 2 must begin with {, not \"]\""));
        check("[{}{}]", Err("expected , or ] after entry 1, not \"{\""));
        check("[{\"a\":1", Err("entry 1 must end with }, not the end of the data"));
        check("[{}", Err("expected , or ] after entry 1, not the end of the data"));
        check("[]]", Err("expected nothing after the list, not \"]\""));
    }

    #[test]
    fn only_one_object_is_kept_in_memory() {
        let mut list = ListSplitter::default();
        let object = format!("{{\"value\":\"{}\"}},", "x".repeat(1000));
        list.feed(b"[", &mut |_| Ok(())).expect("a list");
        let mut most = 0;
        for _ in 0..1000 {
            for chunk in object.as_bytes().chunks(100) {
                list.feed(chunk, &mut |_| Ok(())).expect("objects");
                most = most.max(list.object.capacity());
            }
        }
        assert!(list.count() == 1000 && most < 3 * object.len(), "{most}");
    }
}
