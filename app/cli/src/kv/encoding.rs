//! Converts input to UTF-8: some editors and shells write UTF-16, or a byte-order mark.

use std::borrow::Cow;

/// The number of bytes needed to detect the encoding.
pub const DETECTION_LENGTH: usize = 4;

/// Converts data to UTF-8, chunk by chunk.
#[derive(Debug, PartialEq, Eq)]
pub enum Decoder {
    /// UTF-8, passed on unchecked: the JSON parser reports invalid bytes.
    Utf8,
    /// UTF-16.
    Utf16 {
        /// Whether the byte order is little-endian.
        is_little: bool,
        /// The bytes of an incomplete character at the end of the last chunk.
        rest: Vec<u8>,
    },
}

impl Decoder {
    /// Detects the encoding from the first bytes; returns the decoder and the length of the byte-order mark.
    pub fn of(start: &[u8]) -> Result<(Decoder, usize), String> {
        let utf16 = |is_little| Decoder::Utf16 { is_little, rest: Vec::new() };
        Ok(match start {
            [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => {
                return Err("the data is UTF-32; it must be UTF-8 or UTF-16".to_owned());
            }
            [0xef, 0xbb, 0xbf, ..] => (Decoder::Utf8, 3),
            [0xff, 0xfe, ..] => (utf16(true), 2),
            [0xfe, 0xff, ..] => (utf16(false), 2),
            // JSON begins with an ASCII character, so a zero byte next to it means UTF-16.
            [low, 0, next, ..] if *low > 0 && *next > 0 => (utf16(true), 0),
            [0, low, 0, next, ..] if *low > 0 && *next > 0 => (utf16(false), 0),
            _ => (Decoder::Utf8, 0),
        })
    }

    /// Converts the next chunk.
    pub fn feed<'p>(&mut self, chunk: &'p [u8]) -> Result<Cow<'p, [u8]>, String> {
        let Decoder::Utf16 { is_little, rest } = self else { return Ok(Cow::Borrowed(chunk)) };
        rest.extend_from_slice(chunk);

        let unit = if *is_little { u16::from_le_bytes } else { u16::from_be_bytes };
        let (text, length) =
            gocompat::text::decode_utf16_prefix(rest, unit).map_err(|_| INVALID)?;
        rest.drain(..length);
        Ok(Cow::Owned(text.into_bytes()))
    }

    /// Reports an error if the data ended within a character.
    pub fn end(&self) -> Result<(), String> {
        match self {
            Decoder::Utf16 { rest, .. } if !rest.is_empty() => Err(INVALID.to_owned()),
            _ => Ok(()),
        }
    }
}

const INVALID: &str = "the data is not valid UTF-16";

#[cfg(test)]
mod tests {
    use super::*;

    fn decode(bytes: &[u8], length: usize) -> Result<String, String> {
        let (mut decoder, mark) = Decoder::of(&bytes[..bytes.len().min(DETECTION_LENGTH)])?;
        let mut text = Vec::new();
        for chunk in bytes[mark..].chunks(length) {
            text.extend_from_slice(&decoder.feed(chunk)?);
        }
        decoder.end()?;
        String::from_utf8(text).map_err(|error| error.to_string())
    }

    #[test]
    fn every_encoding_decodes_to_the_same_text_at_any_chunk_length() {
        let text = "[ \"Öffnung 日 😀\" ]";
        let utf16 = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
        let little: Vec<u8> = utf16(u16::to_le_bytes);
        let big: Vec<u8> = utf16(u16::to_be_bytes);
        for bytes in [
            text.as_bytes().to_vec(),
            [b"\xef\xbb\xbf", text.as_bytes()].concat(),
            [b"\xff\xfe", &little[..]].concat(),
            [b"\xfe\xff", &big[..]].concat(),
            little,
            big,
        ] {
            for length in 1..=bytes.len() {
                assert_eq!(decode(&bytes, length).as_deref(), Ok(text), "{length}: {bytes:x?}");
            }
        }
    }

    #[test]
    fn unsupported_and_invalid_encodings_are_rejected() {
        for (bytes, error) in [
            (&b"\xff\xfe\0\0[\0\0\0"[..], "the data is UTF-32; it must be UTF-8 or UTF-16"),
            (b"\xff\xfe[", INVALID),
            (b"\xff\xfe[\0\0\xdc", INVALID),
            (b"\xff\xfe[\0\0\xd8", INVALID),
        ] {
            assert_eq!(decode(bytes, 2), Err(error.to_owned()), "{bytes:x?}");
        }
    }
}
