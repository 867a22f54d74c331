//! Decodes base64 as Go's `encoding/base64` does: line breaks are ignored, unused bits may be set,
//! and an error contains the offset of the input at which it was detected.

use base64::Engine;
use base64::engine::general_purpose::{GeneralPurpose, PAD};

const ENGINE: GeneralPurpose =
    GeneralPurpose::new(&base64::alphabet::STANDARD, PAD.with_decode_allow_trailing_bits(true));

const LINE_BREAKS: [char; 2] = ['\r', '\n'];

/// The text is not valid base64.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("illegal base64 data at input byte {0}")]
pub struct Illegal(usize);

/// Decodes padded base64.
pub fn decode(text: &str) -> Result<Vec<u8>, Illegal> {
    ENGINE.decode(text.replace(LINE_BREAKS, "")).map_err(|_| Illegal(offset_of_error(text)))
}

/// Where Go detects the error. Consul's responses have this offset, and the library reports another one for bad padding.
fn offset_of_error(text: &str) -> usize {
    let mut signs = text.char_indices().filter(|(_, sign)| !LINE_BREAKS.contains(sign)).peekable();

    let mut in_group = 0;
    while signs.next_if(|(_, sign)| sign.is_ascii_alphanumeric() || "+/".contains(*sign)).is_some()
    {
        in_group = (in_group + 1) % 4;
    }
    if signs.peek().is_none() {
        return text.len() - in_group;
    }

    // Only a group of two or three characters can be padded.
    while (2..4).contains(&in_group) && signs.next_if(|(_, sign)| *sign == '=').is_some() {
        in_group += 1;
    }
    signs.next().map_or(text.len(), |(offset, _)| offset)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn text_is_accepted_or_rejected_at_the_same_offset_as_by_go() {
        for (text, expected) in [
            ("", Ok("")),
            ("MQ==", Ok("1")),
            ("MTI=", Ok("12")),
            ("MTIz", Ok("123")),
            ("M\nQ=\r=\n", Ok("1")),
            ("MR==", Ok("1")),
            ("not base64!", Err(3)),
            ("MQ", Err(0)),
            ("MTIzMQ", Err(4)),
            ("MQ=", Err(3)),
            ("MQ=x", Err(3)),
            ("MQ==x", Err(4)),
            ("M===", Err(1)),
            ("=", Err(0)),
            ("MT-_", Err(2)),
        ] {
            let read = decode(text).map_err(|Illegal(at)| at);
            assert_eq!(read, expected.map(|text| text.as_bytes().to_vec()), "{text:?}");
        }
    }

    proptest! {
        #[test]
        fn no_text_causes_a_panic(text: String) {
            let _ = decode(&text);
        }
    }
}
