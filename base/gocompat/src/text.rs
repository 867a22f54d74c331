//! Decodes text files: UTF-8 with or without a byte order mark, or UTF-16.
//!
//! A byte order mark determines the encoding. Without one, a zero byte next to the first character
//! indicates UTF-16, because files in all languages here start with an ASCII character. Other
//! encodings cannot be distinguished, so they are errors.

/// Why a file cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TextError {
    /// The file has another encoding, such as Latin-1.
    #[error("byte 0x{byte:02x} is not UTF-8; save the file as UTF-8")]
    NotUtf8 {
        /// The line, counted from 1.
        line: u32,
        /// The first invalid byte.
        byte: u8,
    },
    /// The file starts like UTF-16 or UTF-32, but is truncated or corrupt.
    #[error("neither UTF-8 nor whole UTF-16; save the file as UTF-8")]
    Damaged,
}

impl TextError {
    /// The line of the error, counted from 1.
    pub fn line(&self) -> u32 {
        match self {
            TextError::NotUtf8 { line, .. } => *line,
            TextError::Damaged => 1,
        }
    }
}

/// The text of a file without its byte order mark. If lines end only with carriage returns, these
/// are replaced with newlines, because a comment would otherwise extend to the end of the file.
pub fn decode(bytes: Vec<u8>) -> Result<String, TextError> {
    let text = characters(bytes)?;
    match text.contains('\r') && !text.contains('\n') {
        true => Ok(text.replace('\r', "\n")),
        false => Ok(text),
    }
}

fn characters(mut bytes: Vec<u8>) -> Result<String, TextError> {
    match bytes[..] {
        [0xef, 0xbb, 0xbf, ..] => drop(bytes.drain(..3)),
        [0xff, 0xfe, ref rest @ ..] => return utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, ref rest @ ..] => return utf16(rest, u16::from_be_bytes),
        [first, 0, ..] if first != 0 => return utf16(&bytes, u16::from_le_bytes),
        [0, second, ..] if second != 0 => return utf16(&bytes, u16::from_be_bytes),
        _ => {}
    }
    String::from_utf8(bytes).map_err(|error| {
        let (good, rest) = error.as_bytes().split_at(error.utf8_error().valid_up_to());
        let lines = good.iter().filter(|byte| **byte == b'\n').count();
        let line = u32::try_from(lines).unwrap_or(u32::MAX).saturating_add(1);
        TextError::NotUtf8 { line, byte: rest.first().copied().unwrap_or_default() }
    })
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, TextError> {
    match decode_utf16_prefix(bytes, unit)? {
        // UTF-32 looks like UTF-16 in which every other character is zero.
        (text, length) if length == bytes.len() && !text.contains('\0') => Ok(text),
        _ => Err(TextError::Damaged),
    }
}

/// Decodes UTF-16 that may end within a character. Returns the complete characters, and how many bytes they took.
///
/// `unit` reads a code unit in the byte order of the data, for example `u16::from_le_bytes`.
pub fn decode_utf16_prefix(
    bytes: &[u8],
    unit: fn([u8; 2]) -> u16,
) -> Result<(String, usize), TextError> {
    let (units, _odd_byte) = bytes.as_chunks::<2>();
    let complete = match units {
        // The first half of a surrogate pair must wait for the second.
        [before @ .., last] if (0xd800..0xdc00).contains(&unit(*last)) => before,
        _ => units,
    };

    let text: Result<String, _> = char::decode_utf16(complete.iter().copied().map(unit)).collect();
    Ok((text.map_err(|_| TextError::Damaged)?, 2 * complete.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_is_the_same_in_every_encoding() {
        let text = "name = \"Käse 😀\"\n";
        let units: Vec<u16> = text.encode_utf16().collect();
        let little = units.iter().flat_map(|unit| unit.to_le_bytes()).collect::<Vec<u8>>();
        let big = units.iter().flat_map(|unit| unit.to_be_bytes()).collect::<Vec<u8>>();
        for (mark, bytes) in [
            (&b""[..], text.as_bytes()),
            (b"\xef\xbb\xbf", text.as_bytes()),
            (b"", &little),
            (b"\xff\xfe", &little),
            (b"", &big),
            (b"\xfe\xff", &big),
        ] {
            assert_eq!(decode([mark, bytes].concat()).as_deref(), Ok(text), "{mark:?}");
        }
        assert_eq!(decode(b"# a\rb = 1\r".to_vec()).as_deref(), Ok("# a\nb = 1\n"));
        assert_eq!(decode(b"# a\r\nb = 1".to_vec()).as_deref(), Ok("# a\r\nb = 1"));
        assert_eq!(decode(Vec::new()).as_deref(), Ok(""));
        assert_eq!(decode(b"\xef\xbb\xbf".to_vec()).as_deref(), Ok(""));
    }

    #[test]
    fn another_encoding_is_an_error_with_its_line() {
        let latin = decode(b"a = 1\nb = \"K\xe4se\"".to_vec());
        assert_eq!(latin, Err(TextError::NotUtf8 { line: 2, byte: 0xe4 }));
        for damaged in [&b"\xff\xfea"[..], b"\xff\xfe\x00\xd8", b"\xff\xfe\0\0{\0\0\0", b"{\0\0\0"]
        {
            assert_eq!(decode(damaged.to_vec()), Err(TextError::Damaged), "{damaged:?}");
        }
    }
}
