//! The little of DER and PEM that is needed to take a certificate apart and to put it together.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

pub const BIT_STRING: u8 = 0x03;
pub const SEQUENCE: u8 = 0x30;

/// One value.
#[derive(Clone, Copy)]
pub struct Element<'a> {
    pub tag: u8,
    /// With tag and length.
    pub whole: &'a [u8],
    pub content: &'a [u8],
}

impl<'a> Element<'a> {
    /// The value at the start of the bytes.
    pub fn first(bytes: &'a [u8]) -> Option<Element<'a>> {
        let [tag, short, rest @ ..] = bytes else { return None };
        let (length, head) = match usize::from(*short) {
            short @ ..=0x7f => (short, 2),
            long @ 0x81..=0x83 => {
                let digits = rest.get(..long - 0x80)?;
                (digits.iter().fold(0, |sum, &digit| sum << 8 | usize::from(digit)), long - 0x7e)
            }
            _ => return None,
        };
        let whole = bytes.get(..head + length)?;
        Some(Element { tag: *tag, whole, content: &whole[head..] })
    }

    /// The values inside this one.
    pub fn children(self) -> Option<Vec<Element<'a>>> {
        let (mut rest, mut children) = (self.content, Vec::new());
        while !rest.is_empty() {
            let child = Element::first(rest)?;
            rest = &rest[child.whole.len()..];
            children.push(child);
        }
        Some(children)
    }
}

/// A value whose content is these parts.
pub fn encode(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let digits = content.len().to_be_bytes();
    let digits = &digits[digits.iter().take_while(|&&digit| digit == 0).count()..];
    match u8::try_from(content.len()) {
        Ok(short @ ..0x80) => [&[tag, short], &content[..]].concat(),
        _ => [&[tag, 0x80 | digits.len() as u8], digits, &content].concat(),
    }
}

/// A PEM block that ends with a newline.
pub fn pem(label: &str, der: &[u8]) -> String {
    let lines: String = der.chunks(48).map(|line| STANDARD.encode(line) + "\n").collect();
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}
