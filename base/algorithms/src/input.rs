//! Reads what a user has named as a file. It may be a device or a pipe that never ends.

use std::io::{self, Read};

/// The most bytes of a file that a person writes: a configuration, a policy, a certificate or a value.
pub const MAX_DOCUMENT_BYTES: u64 = 256 << 20;

/// The most bytes of an archive that comes through a pipe. A file of a known length may be larger.
pub const MAX_PIPED_ARCHIVE_BYTES: u64 = 2 << 30;

/// Reads a source to its end. The error has the kind `FileTooLarge` if it has more than `limit` bytes.
pub fn read_at_most(source: impl Read, limit: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    source.take(limit + 1).read_to_end(&mut bytes)?;

    if bytes.len() as u64 > limit {
        let cause = format!("it has more than {} MiB, or no end", limit >> 20);
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, cause));
    }
    Ok(bytes)
}

/// Reads a source of at most [`MAX_DOCUMENT_BYTES`].
pub fn document(source: impl Read) -> io::Result<Vec<u8>> {
    read_at_most(source, MAX_DOCUMENT_BYTES)
}

/// Reads an archive. `length` is that of its file, or 0 for a pipe.
pub fn archive(source: impl Read, length: u64) -> io::Result<Vec<u8>> {
    read_at_most(source, length.max(MAX_PIPED_ARCHIVE_BYTES))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_is_read_whole_or_not_at_all() {
        assert_eq!(read_at_most(&b"abc"[..], 3).unwrap(), b"abc");
        assert_eq!(
            read_at_most(io::repeat(0), 1 << 20).unwrap_err().to_string(),
            "it has more than 1 MiB, or no end"
        );
    }
}
