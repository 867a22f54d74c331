//! Decodes base64 as Go's `encoding/base64` does: line breaks are ignored, unused bits may be set,
//! and an error contains the offset of the input at which it was detected.

/// The text is not valid base64.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("illegal base64 data at input byte {0}")]
pub struct Illegal(usize);

/// Decodes padded base64.
pub fn decode(text: &str) -> Result<Vec<u8>, Illegal> {
    let mut out = Vec::with_capacity(text.len() / 4 * 3);
    // Four characters encode three bytes; `held` has the values of the current group.
    let mut held: Vec<u8> = Vec::with_capacity(4);
    let mut input = text.bytes().enumerate().filter(|(_, byte)| !matches!(byte, b'\r' | b'\n'));
    while let Some((at, byte)) = input.next() {
        if byte == b'=' {
            match held.len() {
                0 | 1 => return Err(Illegal(at)),
                2 => match input.next() {
                    Some((_, b'=')) => {}
                    Some((next, _)) => return Err(Illegal(next)),
                    None => return Err(Illegal(text.len())),
                },
                _ => {}
            }
            if let Some((after, _)) = input.next() {
                return Err(Illegal(after));
            }
            let bytes = group(&held);
            out.extend_from_slice(&bytes[..held.len() - 1]);
            return Ok(out);
        }
        held.push(value(byte).ok_or(Illegal(at))?);
        if held.len() == 4 {
            out.extend_from_slice(&group(&held));
            held.clear();
        }
    }
    // For an incomplete group, Go reports its start.
    if held.is_empty() { Ok(out) } else { Err(Illegal(text.len() - held.len())) }
}

fn group(values: &[u8]) -> [u8; 3] {
    let bits = values.iter().fold(0_u32, |bits, value| bits << 6 | u32::from(*value));
    let [_, a, b, c] = (bits << (6 * (4 - values.len()))).to_be_bytes();
    [a, b, c]
}

fn value(byte: u8) -> Option<u8> {
    match byte {
        b'A'..=b'Z' => Some(byte - b'A'),
        b'a'..=b'z' => Some(byte - b'a' + 26),
        b'0'..=b'9' => Some(byte - b'0' + 52),
        b'+' => Some(62),
        b'/' => Some(63),
        _ => None,
    }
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
        fn four_characters_are_three_bytes(groups in proptest::collection::vec("[A-Za-z0-9+/]{4}", 0..9)) {
            let read = decode(&groups.concat()).expect("whole groups");
            prop_assert_eq!(read.len(), groups.len() * 3);
            let apart: Vec<u8> = groups.iter().flat_map(|group| decode(group).expect("one")).collect();
            prop_assert_eq!(read, apart);
        }

        #[test]
        fn no_text_causes_a_panic(text: String) {
            let _ = decode(&text);
        }
    }
}
