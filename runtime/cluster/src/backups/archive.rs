//! The archive of a backup: a tar file with gzip, which is written and read as a stream.
//!
//! | file | content |
//! |---|---|
//! | `meta.json` | Consul's fields, and under `Rutter` the cluster, the time, and perhaps the encrypted key of the active root |
//! | `state.bin` | a snapshot of the catalog, in our own format |
//! | `SHA256SUMS` | the sums of both, as `sha256sum` prints them |
//!
//! Source: Consul, `snapshot/archive.go`. Its tools verify such an archive, but cannot load the state.

use super::tar;
use catalog::View;
use catalog::format::{self, Contents, FormatError, SnapshotError};
use flate2::Compression;
use flate2::read::MultiGzDecoder;
use flate2::write::GzEncoder;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::io::{self, BufReader, ErrorKind, Read, Write};
use uuid::Uuid;

const META: &str = "meta.json";
const STATE: &str = "state.bin";
const SUMS: &str = "SHA256SUMS";

/// The most bytes of any file but the state, and of what follows the last file.
const MAX_SMALL_FILE: u64 = 1 << 20;

/// The most files and directories in an archive, which may have been packed again by hand.
const MAX_ENTRIES: usize = 16;

/// Where and when an archive was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Provenance {
    /// The ID of the cluster.
    pub cluster: Uuid,
    /// The term of its log.
    pub term: u64,
    /// The time, in milliseconds since 1970.
    pub time_ms: u64,
}

/// What a verified archive contains.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Archive {
    /// Where and when it was written.
    pub provenance: Provenance,
    /// Its ID, as Consul makes them.
    pub id: String,
    /// The size of the state in bytes, without compression.
    pub size: u64,
    /// The tables of the state.
    pub contents: Contents,
    /// The private key of the certificate authority's active root, encrypted with the operator's secret. It is `None`
    /// if the archive was saved without the key, and empty if it was saved with a secret but the cluster had no
    /// authority.
    pub sealed_key: Option<String>,
}

impl Archive {
    /// Whether its cluster has a certificate authority whose key it lacks, so that it cannot rebuild that cluster.
    pub fn lacks_root_key(&self) -> bool {
        self.sealed_key.is_none() && self.contents.tables.contains_key("Authority")
    }
}

/// What `meta.json` says.
struct Meta {
    provenance: Provenance,
    id: String,
    sealed_key: Option<String>,
}

/// What reading `state.bin` has found.
struct State {
    contents: Contents,
    sum: Sha256,
    size: u64,
}

/// Why an archive cannot be used. The texts begin like Consul's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ArchiveError {
    /// It is not compressed with gzip.
    #[error("failed to decompress snapshot: {0}")]
    NotCompressed(&'static str),
    /// Its end is missing.
    #[error(
        "failed to read snapshot file: unexpected EOF; the file is cut short, use a complete copy"
    )]
    CutShort,
    /// It is damaged, or could not be read.
    #[error("failed to read snapshot file: {0}")]
    Damaged(String),
    /// Consul has written it.
    #[error(
        "the snapshot was written by Consul, whose state rutter cannot read; `rutter import consul FILE` copies its data"
    )]
    OfConsul,
    /// A newer version has written it.
    #[error("the {0}")]
    Newer(FormatError),
}

impl From<io::Error> for ArchiveError {
    fn from(error: io::Error) -> ArchiveError {
        match error.kind() {
            ErrorKind::UnexpectedEof => ArchiveError::CutShort,
            _ => ArchiveError::Damaged(error.to_string()),
        }
    }
}

/// Writes the archive of a view. The state is encoded twice: the first pass only measures its size, which must be
/// written before the state itself.
pub(super) fn write(
    view: &View,
    provenance: Provenance,
    sealed_key: Option<String>,
    out: &mut dyn Write,
) -> io::Result<()> {
    let Provenance { cluster, term, time_ms } = provenance;

    let mut counted = Counted(0);
    format::write_snapshot(view, &mut counted)?;
    let Counted(size) = counted;
    if size > tar::MAX_FILE_BYTES {
        return Err(io::Error::other("the catalog is larger than the 8 GiB of an archive"));
    }

    let index = view.index().0;
    let seconds = time_ms / 1000;
    let mut meta = json!({
        "Version": 1, "ID": format!("{term}-{index}-{time_ms}"), "Index": index, "Term": term,
        "Peers": null, "Configuration": { "Servers": [] }, "ConfigurationIndex": 0, "Size": size,
        "Rutter": { "Cluster": cluster.simple().to_string(), "UnixMilliseconds": time_ms },
    });

    // Not a file of its own, because older versions and Consul's tools refuse an archive with a further file.
    if let Some(key) = sealed_key {
        meta["Rutter"]["SealedKey"] = key.into();
    }

    let meta = format!("{meta}\n");
    let mut out = GzEncoder::new(out, Compression::fast());
    let write_text = |out: &mut GzEncoder<_>, name, text: &str| {
        tar::write_file(out, name, text.len() as u64, seconds, |out| out.write_all(text.as_bytes()))
    };

    write_text(&mut out, META, &meta)?;

    let mut sum = Sha256::new();
    tar::write_file(&mut out, STATE, size, seconds, |out| {
        format::write_snapshot(view, &mut Summed { sum: &mut sum, out })
    })?;

    let sums = sum_lines(meta.as_bytes(), sum).map(|line| line + "\n").concat();
    write_text(&mut out, SUMS, &sums)?;

    tar::write_end(&mut out)?;
    out.finish()?.flush()
}

/// The lines of `SHA256SUMS`: first for `meta.json`, then for `state.bin`.
fn sum_lines(meta: &[u8], state: Sha256) -> [String; 2] {
    let sums = [(Sha256::digest(meta), META), (state.finalize(), STATE)];
    sums.map(|(sum, file)| format!("{}  {file}", hex::encode(sum)))
}

/// Reads a whole archive, and verifies its sums and each row. Needs memory for one row at a time.
pub fn inspect_archive(source: &mut dyn Read) -> Result<Archive, ArchiveError> {
    read(source, &mut io::sink())
}

/// Verifies an archive like [`inspect_archive`], and writes its uncompressed state to `copy`.
pub(super) fn read(source: &mut dyn Read, copy: &mut dyn Write) -> Result<Archive, ArchiveError> {
    let mut source = decompress(source)?;

    let mut meta = None;
    let mut sums = None;
    let mut state = None;
    for _ in 0..MAX_ENTRIES {
        let Some(header) = tar::read_header(&mut source)? else { break };

        match header.name.as_str() {
            // An archive that was packed again by hand may contain directories and attributes.
            _ if !header.is_file => drop(read_small(&mut source, header.size)?),
            STATE if state.is_none() => state = Some(read_state(&mut source, header.size, copy)?),
            META => {
                let text = read_small(&mut source, header.size)?;
                meta = Some((parse_meta(&text)?, text));
            }
            SUMS => sums = Some(read_small(&mut source, header.size)?),
            name => return Err(ArchiveError::Damaged(format!("unexpected file {name:?}"))),
        }
        read_small(&mut source, tar::padding(header.size))?;
    }

    // Read on to the end of the stream, because only there does the decoder verify gzip's checksum.
    io::copy(&mut source.take(MAX_SMALL_FILE), &mut io::sink())?;

    let missing = |name| ArchiveError::Damaged(format!("it has no file {name}"));
    let (Meta { provenance, id, sealed_key }, meta) = meta.ok_or_else(|| missing(META))?;
    let State { contents, sum, size } = state.ok_or_else(|| missing(STATE))?;
    let sums = sums.ok_or_else(|| missing(SUMS))?;
    let sums = String::from_utf8_lossy(&sums);

    for (name, line) in [META, STATE].into_iter().zip(sum_lines(&meta, sum)) {
        if !sums.lines().any(|listed| listed == line) {
            return Err(ArchiveError::Damaged(format!("hash check failed for {name:?}")));
        }
    }

    Ok(Archive { provenance, id, size, contents, sealed_key })
}

/// Checks the header of gzip, with the errors of Go's library.
fn decompress(source: &mut dyn Read) -> Result<impl Read, ArchiveError> {
    const HEADER: usize = 10;
    const MAGIC: [u8; 2] = [0x1f, 0x8b];

    let mut header = Vec::new();
    source.take(HEADER as u64).read_to_end(&mut header)?;

    match header.len() {
        0 => Err(ArchiveError::NotCompressed("EOF")),
        1..HEADER => Err(ArchiveError::NotCompressed("unexpected EOF")),
        _ if header.starts_with(&MAGIC) => {
            Ok(MultiGzDecoder::new(io::Cursor::new(header).chain(source)))
        }
        _ => Err(ArchiveError::NotCompressed("gzip: invalid header")),
    }
}

fn read_small(source: &mut dyn Read, size: u64) -> Result<Vec<u8>, ArchiveError> {
    if size > MAX_SMALL_FILE {
        return Err(ArchiveError::Damaged(format!("it has an unexpected file of {size} bytes")));
    }

    let mut bytes = vec![0; size as usize];
    source.read_exact(&mut bytes)?;
    Ok(bytes)
}

fn parse_meta(text: &[u8]) -> Result<Meta, ArchiveError> {
    let damaged = || ArchiveError::Damaged(format!("its {META} is invalid"));
    let meta: Value = serde_json::from_slice(text).map_err(|_| damaged())?;
    let id = meta["ID"].as_str().ok_or_else(damaged)?;
    let term = meta["Term"].as_u64().ok_or_else(damaged)?;

    let own = meta.get("Rutter").ok_or(ArchiveError::OfConsul)?;
    let cluster = own["Cluster"].as_str().and_then(|text| text.parse().ok());
    let cluster = cluster.ok_or_else(damaged)?;
    let time_ms = own["UnixMilliseconds"].as_u64().ok_or_else(damaged)?;
    let sealed_key = own["SealedKey"].as_str().map(str::to_owned);

    Ok(Meta { provenance: Provenance { cluster, term, time_ms }, id: id.to_owned(), sealed_key })
}

/// Verifies and hashes the `size` bytes of `state.bin`, and writes them to `copy`.
fn read_state(
    source: &mut dyn Read,
    size: u64,
    copy: &mut dyn Write,
) -> Result<State, ArchiveError> {
    let mut sum = Sha256::new();
    let copy = Summed { sum: &mut sum, out: copy };
    let mut state = BufReader::new(Copying { source, left: size, copy, failure: None });

    let contents = format::inspect_snapshot(&mut state);
    if let Some(failure) = state.into_inner().failure {
        return Err(failure.into());
    }

    match contents {
        Ok(contents) => Ok(State { contents, sum, size }),
        Err(SnapshotError::Read(error)) => Err(error.into()),
        Err(SnapshotError::Format(FormatError::Damaged { why, .. })) => {
            Err(ArchiveError::Damaged(format!("its {STATE} is damaged: {why}")))
        }
        Err(SnapshotError::Format(newer)) => Err(ArchiveError::Newer(newer)),
    }
}

/// Counts the bytes that are written.
struct Counted(u64);

impl Write for Counted {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Adds the bytes that are written to a sum.
struct Summed<'s> {
    sum: &'s mut Sha256,
    out: &'s mut dyn Write,
}

impl Write for Summed<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.out.write_all(bytes)?;
        self.sum.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads one file of the archive and copies it. An I/O error is saved in `failure`, because the snapshot's decoder
/// would report it as a damaged state.
struct Copying<'c> {
    source: &'c mut dyn Read,
    left: u64,
    copy: Summed<'c>,
    failure: Option<io::Error>,
}

impl Read for Copying<'_> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let length = usize::try_from(self.left).unwrap_or(usize::MAX).min(bytes.len());
        let bytes = &mut bytes[..length];

        let copied = self.source.read_exact(bytes).and_then(|()| self.copy.write_all(bytes));
        if let Err(error) = copied {
            let kind = error.kind();
            self.failure = Some(error);
            return Err(kind.into());
        }

        self.left -= length as u64;
        Ok(length)
    }
}
