//! Rewrites a compressed header block, so that the engine passes on every request instead of resetting its stream.
//!
//! The engine refuses targets that HTTP/1.1 accepts or answers with a status, and it has no setting for that. So each
//! pseudo-header is renamed to an ordinary header, such as `:path` to `!path`, and the engine sees a constant `GET /`.
//! `head` undoes this afterwards.
//!
//! Nothing is decompressed here. The new names are as long as the old ones, so the engine's dynamic table evicts the
//! same entries as the client's, and references to it stay valid. Source: RFC 7541; decision 0063.

use super::head::{AUTHORITY, METHOD, PATH, SCHEME, TRUNCATED};
use bytes::{Buf, BufMut};
use std::io::{Error, ErrorKind, Result};

/// `:method GET`, `:scheme https` and `:path /`, as references to the static table.
const CONSTANT_REQUEST: &[u8] = &[0x82, 0x87, 0x84];

/// The first byte of a field with a literal name that does not enter the dynamic table, and of one that does.
const NOT_INDEXING: u8 = 0x00;
const INDEXING: u8 = 0x40;

/// The flag in the first byte of a string that is Huffman-coded.
const HUFFMAN: u8 = 0x80;

/// The protocol's default size of the dynamic table, which this server does not change.
const TABLE_SIZE: usize = 4096;

/// A longer string cannot fit into the table, because no Huffman code has more than four bytes.
const NEVER_IN_TABLE: usize = 4 * TABLE_SIZE;

/// The size of headers at which the engine gives up. It is well above the server's own limit, which has the better
/// response and does not count 32 more bytes for each header.
pub(super) fn engine_limit(head_limit: usize) -> usize {
    head_limit.saturating_mul(2).saturating_add(256 << 10)
}

pub(super) fn malformed(why: &str) -> Error {
    Error::new(ErrorKind::InvalidData, format!("the headers of a request are malformed: {why}"))
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum BlockKind {
    Request,
    Trailers,
}

/// A header block that is rewritten while it arrives.
pub(super) struct Block {
    head_limit: usize,
    lacks_constant_request: bool,
    /// The start of a field whose value has not begun.
    incomplete: Vec<u8>,
    /// How many bytes of the current value have not arrived.
    value_left: usize,
    keeps_value: bool,
    /// Whether a value was discarded because the block is too large.
    is_truncated: bool,
    output: Vec<u8>,
}

impl Block {
    pub fn new(kind: BlockKind, head_limit: usize) -> Block {
        Block {
            head_limit,
            lacks_constant_request: kind == BlockKind::Request,
            incomplete: Vec::new(),
            value_left: 0,
            keeps_value: true,
            is_truncated: false,
            output: Vec::new(),
        }
    }

    /// Takes the next part of the block.
    pub fn push(&mut self, fragment: &[u8]) -> Result<()> {
        let mut input = std::mem::take(&mut self.incomplete);
        input.extend_from_slice(fragment);
        let mut rest = input.as_slice();

        loop {
            let arrived = self.value_left.min(rest.len());
            if self.keeps_value {
                self.output.extend_from_slice(&rest[..arrived]);
            }
            rest.advance(arrived);
            self.value_left -= arrived;

            let mut after = rest;
            match Field::parse(&mut after) {
                Ok(field) => self.write(field, &rest[..rest.len() - after.len()]),
                Err(Unparsed::Incomplete) => break,
                Err(Unparsed::Overflow) => return Err(malformed("a number is too large")),
            }
            rest = after;
        }

        if self.output.len() + rest.len() > engine_limit(self.head_limit) {
            return Err(malformed("they are too large to be skipped"));
        }

        let used = input.len() - rest.len();
        input.drain(..used);
        self.incomplete = input;
        Ok(())
    }

    /// Returns the block for the engine.
    pub fn finish(mut self) -> Result<Vec<u8>> {
        if self.value_left > 0 || !self.incomplete.is_empty() {
            return Err(malformed("they end inside a field"));
        }

        if self.is_truncated {
            write_field(TRUNCATED, b"", &mut self.output);
        }
        Ok(self.output)
    }

    /// Writes a field up to the start of its value. `original` is how the client has encoded that part.
    fn write(&mut self, field: Field, original: &[u8]) {
        // Changes of the table's size must stay at the start of the block.
        if self.lacks_constant_request && !matches!(field, Field::TableSize) {
            self.output.extend_from_slice(CONSTANT_REQUEST);
            self.lacks_constant_request = false;
        }

        match field {
            Field::TableSize | Field::Indexed(None) => self.output.extend_from_slice(original),
            Field::Indexed(Some(pseudo)) => {
                write_field(pseudo.new_name, pseudo.value.as_bytes(), &mut self.output);
            }
            Field::Literal(literal) => self.write_literal(&literal, original),
        }
    }

    fn write_literal(&mut self, literal: &Literal, original: &[u8]) {
        // Huffman coding can make a value longer, so the exact limit is applied after the engine has decoded it.
        let fits = self.output.len() + literal.value_length <= engine_limit(self.head_limit) / 2;
        let may_enter_table = literal.is_indexing && literal.value_length <= NEVER_IN_TABLE;
        self.value_left = literal.value_length;
        self.keeps_value = fits || may_enter_table;

        if !self.keeps_value {
            self.is_truncated = true;
            if literal.is_indexing {
                // An entry that is too large has emptied the client's table, so the engine's must be emptied too.
                self.output.put_u8(INDEXING);
                write_string(TRUNCATED.as_bytes(), &mut self.output);
                write_string(&[b'x'; TABLE_SIZE], &mut self.output);
            }
            return;
        }

        let Some(new_name) = literal.new_name else {
            return self.output.extend_from_slice(original);
        };
        self.output.put_u8(if literal.is_indexing { INDEXING } else { NOT_INDEXING });
        write_string(new_name.as_bytes(), &mut self.output);
        self.output.extend_from_slice(&original[literal.name_end..]);
    }
}

/// An instruction of a header block, without the bytes of its value.
enum Field {
    TableSize,
    /// A reference to an entry of a table, with that entry if it must be renamed.
    Indexed(Option<StaticPseudo>),
    Literal(Literal),
}

struct Literal {
    /// Whether the field is added to the dynamic table.
    is_indexing: bool,
    /// `None` unless the field must be renamed. A name from the dynamic table was renamed when it entered the table.
    new_name: Option<&'static str>,
    /// The offset in the field at which the length of the value is encoded.
    name_end: usize,
    value_length: usize,
}

/// A pseudo-header of requests in the static table.
struct StaticPseudo {
    new_name: &'static str,
    value: &'static str,
}

enum Unparsed {
    Incomplete,
    Overflow,
}

type Parsed<T> = std::result::Result<T, Unparsed>;

impl Field {
    /// The highest set bit of the first byte selects the kind of field (RFC 7541, section 6).
    fn parse(bytes: &mut &[u8]) -> Parsed<Field> {
        let length = bytes.len();
        let is_indexing = match bytes.first().ok_or(Unparsed::Incomplete)? {
            0x80.. => return Ok(Field::Indexed(static_pseudo(read_integer(bytes, 7)?))),
            0x40..0x80 => true,
            0x20..0x40 => return read_integer(bytes, 5).map(|_| Field::TableSize),
            0x00..0x20 => false,
        };

        let new_name = match read_integer(bytes, if is_indexing { 6 } else { 4 })? {
            0 => read_name(bytes)?,
            index => static_pseudo(index).map(|pseudo| pseudo.new_name),
        };
        let name_end = length - bytes.len();
        let value_length = read_integer(bytes, 7)?;

        Ok(Field::Literal(Literal { is_indexing, new_name, name_end, value_length }))
    }
}

fn static_pseudo(index: usize) -> Option<StaticPseudo> {
    let (new_name, value) = match index {
        1 => (AUTHORITY, ""),
        2 => (METHOD, "GET"),
        3 => (METHOD, "POST"),
        4 => (PATH, "/"),
        5 => (PATH, "/index.html"),
        6 => (SCHEME, "http"),
        7 => (SCHEME, "https"),
        _ => return None,
    };
    Some(StaticPseudo { new_name, value })
}

/// Reads a literal name, and returns its new name if it is a pseudo-header. A string has only one Huffman coding.
fn read_name(bytes: &mut &[u8]) -> Parsed<Option<&'static str>> {
    let is_huffman = bytes.first().is_some_and(|first| first & HUFFMAN != 0);
    let length = read_integer(bytes, 7)?;
    let (name, rest) = bytes.split_at_checked(length).ok_or(Unparsed::Incomplete)?;
    *bytes = rest;

    Ok(match (is_huffman, name) {
        (false, b":authority") | (true, b"\xb8\x3b\x53\x39\xec\x32\x7d\x7f") => Some(AUTHORITY),
        (false, b":method") | (true, b"\xb9\x49\x53\x39\xe4") => Some(METHOD),
        (false, b":path") | (true, b"\xb9\x58\xd3\x3f") => Some(PATH),
        (false, b":scheme") | (true, b"\xb8\x82\x4e\x5a\x4b") => Some(SCHEME),
        _ => None,
    })
}

/// Reads a number that begins in the lowest `bits` of the first byte (RFC 7541, section 5.1).
fn read_integer(bytes: &mut &[u8], bits: u32) -> Parsed<usize> {
    let mask = (1 << bits) - 1;
    let first = bytes.try_get_u8().map_err(|_| Unparsed::Incomplete)?;
    let mut value = usize::from(first) & mask;
    if value < mask {
        return Ok(value);
    }

    for shift in [0, 7, 14, 21] {
        let byte = bytes.try_get_u8().map_err(|_| Unparsed::Incomplete)?;
        value += usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(value);
        }
    }
    Err(Unparsed::Overflow)
}

/// Writes a field that does not change the dynamic table.
pub(in crate::http) fn write_field(name: &str, value: &[u8], output: &mut Vec<u8>) {
    output.put_u8(NOT_INDEXING);
    write_string(name.as_bytes(), output);
    write_string(value, output);
}

/// Writes a string with its length, without Huffman coding.
fn write_string(string: &[u8], output: &mut Vec<u8>) {
    let mut length = string.len();
    if length >= 0x7f {
        output.put_u8(0x7f);
        length -= 0x7f;
        while length >= 0x80 {
            output.put_u8(length as u8 | 0x80);
            length >>= 7;
        }
    }

    output.put_u8(length as u8);
    output.extend_from_slice(string);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rewritten(original: &[u8], piece: usize) -> Vec<u8> {
        let mut block = Block::new(BlockKind::Request, 1000);
        for fragment in original.chunks(piece) {
            block.push(fragment).unwrap();
        }
        block.finish().unwrap()
    }

    #[test]
    fn pseudo_headers_are_renamed_in_every_encoding() {
        let cases: [(&[u8], &[u8]); 7] = [
            (b"\x83", b"\0\x07!method\x04POST"),
            (b"\x44\x02/a", b"\x40\x05!path\x02/a"),
            (b"\x15\x81\x63", b"\0\x05!path\x81\x63"),
            (b"\x40\x05:path\x02/a", b"\x40\x05!path\x02/a"),
            (b"\0\x84\xb9\x58\xd3\x3f\x02/a", b"\0\x05!path\x02/a"),
            (b"\xbe\x7e\x02/a", b"\xbe\x7e\x02/a"),
            (b"\0\x01a\x05:path", b"\0\x01a\x05:path"),
        ];

        for (original, expected) in cases {
            for piece in 1..=original.len() {
                assert_eq!(rewritten(original, piece), [CONSTANT_REQUEST, expected].concat());
            }
        }
    }

    #[test]
    fn a_new_size_of_the_table_stays_first() {
        assert_eq!(rewritten(b"\x20\x3f\xe1\x1f\xbe", 1), b"\x20\x3f\xe1\x1f\x82\x87\x84\xbe");
    }

    #[test]
    fn a_discarded_value_still_empties_the_table() {
        let mut original = b"\x40\x01a".to_vec();
        write_string(&vec![b'x'; 1 << 20], &mut original);

        let block = rewritten(&original, 16 << 10);

        assert_eq!(block[CONSTANT_REQUEST.len()], INDEXING);
        assert!((TABLE_SIZE..2 * TABLE_SIZE).contains(&block.len()));
    }
}
