//! The headers of regular files in a tar archive.
//!
//! Source: POSIX, "pax: ustar interchange format".

use std::io::{self, Read, Write};

/// Headers have this size, and the content of a file is padded to a multiple of it.
const BLOCK: usize = 512;

// The positions of the fields in a header.
const NAME_END: usize = 100;
const SIZE: std::ops::Range<usize> = 124..136;
const CHECKSUM: std::ops::Range<usize> = 148..156;
const KIND: usize = 156;
const MAGIC: usize = 257;

/// The largest size that a header can have, in its eleven octal digits.
pub(super) const MAX_FILE_BYTES: u64 = (1 << 33) - 1;

/// A header that was read.
pub(super) struct Header {
    pub name: String,
    pub size: u64,
    /// Others are directories, links, or the attributes of the next file.
    pub is_file: bool,
}

/// Writes a file that only its owner may read. `content` must write `size` bytes.
pub(super) fn write_file<W: Write>(
    out: &mut W,
    name: &str,
    size: u64,
    modified_seconds: u64,
    content: impl FnOnce(&mut W) -> io::Result<()>,
) -> io::Result<()> {
    let mut header = [0; BLOCK];
    let mut put =
        |at: usize, text: &str| header[at..at + text.len()].copy_from_slice(text.as_bytes());

    put(0, name);
    // The mode, the user ID and the group ID.
    put(NAME_END, concat!("0000600\0", "0000000\0", "0000000\0"));
    put(SIZE.start, &format!("{size:011o}\0{:011o}\0", modified_seconds.min(MAX_FILE_BYTES)));
    put(KIND, "0");
    put(MAGIC, concat!("ustar\0", "00"));

    let sum = format!("{:06o}\0 ", checksum(&header));
    header[CHECKSUM].copy_from_slice(sum.as_bytes());

    out.write_all(&header)?;
    content(out)?;
    out.write_all(&[0; BLOCK][..padding(size) as usize])
}

/// Ends an archive.
pub(super) fn write_end(out: &mut dyn Write) -> io::Result<()> {
    out.write_all(&[0; 2 * BLOCK])
}

/// Reads the next header; `None` at the end of the archive.
pub(super) fn read_header(source: &mut dyn Read) -> io::Result<Option<Header>> {
    let mut header = [0; BLOCK];
    source.read_exact(&mut header)?;
    if header == [0; BLOCK] {
        return Ok(None);
    }

    let number = |field| u64::from_str_radix(text(&header[field]).trim(), 8).ok();
    let size = match number(SIZE) {
        Some(size) if number(CHECKSUM) == Some(checksum(&header)) => size,
        _ => return Err(io::Error::other("it is not a tar archive")),
    };

    let name = text(&header[..NAME_END]).trim_start_matches("./").to_owned();
    Ok(Some(Header { name, size, is_file: matches!(header[KIND], b'0' | 0) }))
}

/// The number of zeros after a file of this size.
pub(super) fn padding(size: u64) -> u64 {
    size.next_multiple_of(BLOCK as u64) - size
}

/// A field up to its first zero byte.
fn text(field: &[u8]) -> String {
    String::from_utf8_lossy(field.split(|byte| *byte == 0).next().unwrap_or_default()).into_owned()
}

/// The sum of all bytes, with spaces in place of the checksum itself.
fn checksum(header: &[u8; BLOCK]) -> u64 {
    let byte = |(at, byte): (usize, &u8)| if CHECKSUM.contains(&at) { b' ' } else { *byte };
    header.iter().enumerate().map(byte).map(u64::from).sum()
}
