//! Finds the end of a JSON value that arrives in parts, without parsing it.

use std::mem;

/// How far a value has been read.
#[derive(Debug, Clone, Copy, Default)]
pub struct Scanner {
    depth: u32,
    in_text: bool,
    is_escaped: bool,
    /// Whether it is a number, `true`, `false` or `null`, which ends before the next delimiter.
    pub is_bare: bool,
}

impl Scanner {
    /// The scanner for a value that begins with this byte; `None` if none does. It must be given that byte again.
    #[inline]
    pub fn of(first: u8) -> Option<Scanner> {
        let is_bare = match first {
            b'{' | b'[' | b'"' => false,
            b'-' | b'0'..=b'9' | b't' | b'f' | b'n' => true,
            _ => return None,
        };
        Some(Scanner { is_bare, ..Scanner::default() })
    }

    /// Reads on in a value; returns how many bytes belong to it, and whether it ends there.
    #[inline]
    pub fn end(&mut self, part: &[u8]) -> (usize, bool) {
        if self.is_bare {
            let is_end =
                |byte: &u8| matches!(byte, b',' | b'}' | b']') || byte.is_ascii_whitespace();
            let end = part.iter().position(is_end);
            return (end.unwrap_or(part.len()), end.is_some());
        }
        let mut at = 0;
        while at < part.len() {
            if self.in_text {
                let (used, is_whole) = self.end_of_text(&part[at..]);
                at += used;
                self.in_text = !is_whole;
                if is_whole && self.depth == 0 {
                    return (at, true);
                }
                continue;
            }
            let byte = part[at];
            at += 1;
            match byte {
                b'"' => self.in_text = true,
                b'{' | b'[' => self.depth += 1,
                b'}' | b']' => {
                    self.depth -= 1;
                    if self.depth == 0 {
                        return (at, true);
                    }
                }
                _ => {}
            }
        }
        (at, false)
    }

    /// Reads on in a string after its first quote; returns how many bytes belong to it, and whether it ends there.
    #[inline]
    pub fn end_of_text(&mut self, part: &[u8]) -> (usize, bool) {
        let mut at = 0;
        if mem::take(&mut self.is_escaped) && !part.is_empty() {
            at = 1;
        }
        while let Some(found) = quote_or_backslash(&part[at..]) {
            at += found + 1;
            if part[at - 1] == b'"' {
                return (at, true);
            }
            if at == part.len() {
                self.is_escaped = true;
                return (at, false);
            }
            at += 1;
        }
        (part.len(), false)
    }
}

/// Finds the first quote or backslash. Most strings are short, so that the call of a function for long ones would cost
/// more than it saves.
#[inline]
fn quote_or_backslash(part: &[u8]) -> Option<usize> {
    const EACH: u64 = u64::from_ne_bytes([1; 8]);
    let (words, rest) = part.as_chunks::<8>();
    for (number, word) in words.iter().enumerate() {
        let word = u64::from_le_bytes(*word);
        // The highest bit of a byte is set if the byte is zero; only later bytes may be set wrongly.
        let zero = |word: u64| word.wrapping_sub(EACH) & !word & (EACH << 7);
        let found = zero(word ^ (EACH * u64::from(b'"'))) | zero(word ^ (EACH * u64::from(b'\\')));
        if found != 0 {
            return Some(number * 8 + found.trailing_zeros() as usize / 8);
        }
    }
    let found = rest.iter().position(|byte| matches!(byte, b'"' | b'\\'))?;
    Some(words.len() * 8 + found)
}
