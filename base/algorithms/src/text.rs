//! Turns the bytes of a user's file into text. No other module does that.
//!
//! A byte order mark says whether a file is UTF-8 or UTF-16, and a file without one is UTF-8. Nothing is guessed, because
//! a wrong guess would silently change a name or a password.

use encoding_rs::{DecoderResult, UTF_8};
use std::io::{self, Read};

/// Where and why a file is not text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("line {line}, column {column}: {cause}")]
pub struct TextError {
    /// The line, counted from 1.
    pub line: usize,
    /// The character in that line, counted from 1.
    pub column: usize,
    /// What is there.
    pub cause: Cause,
}

/// Why a file is not text. No message shows a part of the file, which may be a secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Cause {
    /// The file has another encoding, such as Latin-1, or ends within a character.
    #[error("this character is not valid {0}; save the file as UTF-8")]
    Invalid(&'static str),
    /// UTF-16 without a byte order mark and UTF-32 decode without an error, but with zeros between their characters.
    #[error("this is a zero byte, which is no text; save the file as UTF-8")]
    Zero,
}

/// The text of a file, without its byte order mark.
///
/// If all lines end with a lone carriage return, they get line feeds instead. A comment would otherwise extend to the
/// end of the file.
pub fn decode(bytes: &[u8]) -> Result<String, TextError> {
    let text = Decoder::default().feed(bytes, Rest::None)?;

    if text.contains('\n') { Ok(text) } else { Ok(text.replace('\r', "\n")) }
}

/// Reads a source to its end, and [`decode`]s it. A [`TextError`] has the kind `InvalidData`.
pub fn read(source: impl Read) -> io::Result<String> {
    let bytes = crate::input::document(source)?;

    decode(&bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// Like [`decode`], but an invalid character becomes U+FFFD.
///
/// This is only for formats such as PEM, whose data is ASCII and is verified, and which allow any bytes around it.
pub fn decode_lossy(bytes: &[u8]) -> String {
    let (text, _encoding, _has_replacements) = UTF_8.decode(bytes);
    text.into_owned()
}

/// Whether more bytes follow a chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rest {
    /// The chunk may end within a character.
    Follows,
    /// The chunk is the last one.
    None,
}

/// Decodes input that is too large for the memory, chunk by chunk. Line ends stay as they are.
pub struct Decoder {
    decoder: encoding_rs::Decoder,
    /// The position of the next character.
    line: usize,
    column: usize,
}

impl Default for Decoder {
    fn default() -> Decoder {
        Decoder { decoder: UTF_8.new_decoder(), line: 1, column: 1 }
    }
}

impl Decoder {
    /// The characters that a chunk completes. It must not be called again after an error or the last chunk.
    pub fn feed(&mut self, chunk: &[u8], rest: Rest) -> Result<String, TextError> {
        let capacity = self.decoder.max_utf8_buffer_length_without_replacement(chunk.len());
        let mut text = String::with_capacity(capacity.expect("the chunk is in memory"));
        let (result, _read) =
            self.decoder.decode_to_string_without_replacement(chunk, &mut text, rest == Rest::None);

        if let Some((before, _)) = text.split_once('\0') {
            self.advance(before);
            return Err(self.error(Cause::Zero));
        }

        self.advance(&text);
        if result != DecoderResult::InputEmpty {
            return Err(self.error(Cause::Invalid(self.decoder.encoding().name())));
        }
        Ok(text)
    }

    fn advance(&mut self, text: &str) {
        match text.rsplit_once('\n') {
            Some((_, last_line)) => {
                self.line += text.matches('\n').count();
                self.column = 1 + last_line.chars().count();
            }
            None => self.column += text.chars().count(),
        }
    }

    fn error(&self, cause: Cause) -> TextError {
        TextError { line: self.line, column: self.column, cause }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(order).collect()
    }

    /// Decodes the bytes at once and in chunks of each length, which must make no difference.
    #[track_caller]
    fn check(bytes: &[u8], expected: Result<&str, TextError>) {
        let expected = expected.map(str::to_owned);
        assert_eq!(decode(bytes), expected, "{bytes:x?}");

        for length in 1..=bytes.len() {
            let mut decoder = Decoder::default();
            let chunks = bytes.chunks(length).map(|chunk| (chunk, Rest::Follows));
            let all = chunks.chain([(&[][..], Rest::None)]);

            let text = all.map(|(chunk, rest)| decoder.feed(chunk, rest)).collect();
            assert_eq!(expected, text, "{bytes:x?} in chunks of {length}");
        }
    }

    #[test]
    fn the_text_is_the_same_in_every_encoding() {
        for text in ["", "a", "# a\r\nname = \"Käse 😀\"\n"] {
            let marked = format!("\u{feff}{text}");

            check(text.as_bytes(), Ok(text));
            check(marked.as_bytes(), Ok(text));
            check(&utf16(&marked, u16::to_le_bytes), Ok(text));
            check(&utf16(&marked, u16::to_be_bytes), Ok(text));
        }
    }

    #[test]
    fn another_encoding_is_an_error_with_its_position() {
        for (bytes, line, column, cause) in [
            (&b"a = 1\nb = \"K\xe4se\""[..], 2, 7, Cause::Invalid("UTF-8")),
            (b"\xc3\xa4\xc3", 1, 2, Cause::Invalid("UTF-8")),
            (b"\xff\xfea", 1, 1, Cause::Invalid("UTF-16LE")),
            (b"\xfe\xff\0\n\xdc\0", 2, 1, Cause::Invalid("UTF-16BE")),
            (&utf16("a = 1", u16::to_le_bytes), 1, 2, Cause::Zero),
            (&utf16("a = 1", u16::to_be_bytes), 1, 1, Cause::Zero),
            (b"\xff\xfe\0\0{\0\0\0", 1, 1, Cause::Zero),
        ] {
            check(bytes, Err(TextError { line, column, cause }));
        }
    }

    #[test]
    fn lone_carriage_returns_end_lines() {
        assert_eq!(decode(b"# a\rb = 1\r").as_deref(), Ok("# a\nb = 1\n"));
    }
}
