//! Writes and reads the files of a tar archive one at a time. The `tar` crate encodes the headers.
//!
//! That crate's `Builder` is not used: it needs either a reader for each file or an output that can seek, whereas a
//! backup serializes its content directly into a stream.

use std::io::{self, Read, Write};

/// Headers have this size, and the content of a file is padded to a multiple of it.
const BLOCK: usize = 512;

/// The largest size that a header can have, in its eleven octal digits.
pub(super) const MAX_FILE_BYTES: u64 = (1 << 33) - 1;

/// A header that was read.
pub(super) struct Header {
    pub name: String,
    pub size: u64,
    /// Whether the entry is a regular file, rather than a directory, a link, or the attributes of the next file.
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
    let mut header = tar::Header::new_ustar();
    header.set_path(name)?;
    header.set_entry_type(tar::EntryType::Regular);
    header.set_mode(0o600);
    header.set_uid(0);
    header.set_gid(0);
    header.set_size(size);
    // The time field has eleven octal digits like the size, and therefore the same limit.
    header.set_mtime(modified_seconds.min(MAX_FILE_BYTES));

    // Our archives have the traditional six digits and a space, where the crate would write seven digits.
    let sum = format!("{:06o}\0 ", checksum(&header)?);
    header.as_old_mut().cksum.copy_from_slice(sum.as_bytes());

    out.write_all(header.as_bytes())?;
    content(out)?;
    out.write_all(&[0; BLOCK][..padding(size) as usize])
}

/// Ends an archive.
pub(super) fn write_end(out: &mut dyn Write) -> io::Result<()> {
    out.write_all(&[0; 2 * BLOCK])
}

/// Reads the next header; `None` at the end of the archive.
pub(super) fn read_header(source: &mut dyn Read) -> io::Result<Option<Header>> {
    let mut header = tar::Header::new_old();
    source.read_exact(header.as_mut_bytes())?;
    if *header.as_bytes() == [0; BLOCK] {
        return Ok(None);
    }

    let is_intact = header.cksum().ok() == Some(checksum(&header)?);
    let size = match header.entry_size() {
        Ok(size) if is_intact && size <= MAX_FILE_BYTES => size,
        _ => return Err(io::Error::other("it is not a tar archive")),
    };

    let name = String::from_utf8_lossy(&header.path_bytes()).trim_start_matches("./").to_owned();
    Ok(Some(Header { name, size, is_file: header.entry_type().is_file() }))
}

/// The number of zeros after a file of this size.
pub(super) fn padding(size: u64) -> u64 {
    size.next_multiple_of(BLOCK as u64) - size
}

/// The checksum that a header should have.
fn checksum(header: &tar::Header) -> io::Result<u32> {
    let mut copy = header.clone();
    copy.set_cksum();
    copy.cksum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_has_the_bytes_that_earlier_versions_wrote() {
        let fields =
            ["0000600", "0000000", "0000000", "00000000002", "00000000010", "006071", " 0"];
        let magic = ["ustar", "00"];
        let expected = format!(
            "{:\0<100}{:\0<157}{:\0<255}{:\0<512}",
            "a",
            fields.join("\0"),
            magic.join("\0"),
            "hi"
        );

        let mut written = Vec::new();
        write_file(&mut written, "a", 2, 8, |out| out.write_all(b"hi")).unwrap();
        assert_eq!(written, expected.as_bytes());

        let header = read_header(&mut written.as_slice()).unwrap().unwrap();
        assert_eq!((header.name.as_str(), header.size, header.is_file), ("a", 2, true));
    }
}
