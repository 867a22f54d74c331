//! The archive of a backup: a tar file with gzip, which is written and read as a stream.
//!
//! | file | content |
//! |---|---|
//! | `meta.json` | Consul's fields, and under `Rutter` the cluster, the time, and perhaps the encrypted key of the active root |
//! | `state.bin` | a snapshot of the catalog, in our own format; with a secret, [`ENCRYPTED`], the envelope, and the compressed and encrypted snapshot |
//! | `SHA256SUMS` | the sums of both, as `sha256sum` prints them |
//!
//! The sums cover the encrypted bytes, so damage is found without the secret.
//!
//! Source: Consul, `snapshot/archive.go`. Its tools verify such an archive, but cannot load the state.

use super::encryption::{Decrypting, Encrypting, FileKey, encrypted_size};
use crate::protocol::backups::Envelope;
use catalog::View;
use catalog::format::{self, Contents, FormatError, SnapshotError};
use flate2::Compression;
use flate2::read::{DeflateDecoder, MultiGzDecoder};
use flate2::write::{DeflateEncoder, GzEncoder};
use model::Index;
use model::acl::Secret;
use prost::Message;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::io::{self, BufReader, BufWriter, ErrorKind, Read, Write};
use uuid::Uuid;

const META: &str = "meta.json";
const STATE: &str = "state.bin";
const SUMS: &str = "SHA256SUMS";

/// The beginning of an encrypted state, which the length of its envelope follows.
///
/// It starts like a snapshot of format 22, so that 0.3 asks for a newer version instead of reporting damage.
const ENCRYPTED: &[u8] = b"RUTTERSN\x16\0\0\0encrypted 1\n";

/// The largest size that the eleven octal digits of a tar header hold. Version 0.3 reads no larger file.
const MAX_STATE_BYTES: u64 = (1 << 33) - 1;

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
    /// The size of `state.bin` in bytes.
    pub size: u64,
    /// The index of the catalog.
    pub index: Index,
    /// The tables of the state; `None` unless it is plain or was decrypted.
    pub contents: Option<Contents>,
    pub(super) envelope: Option<Envelope>,
    /// The private key of the certificate authority's active root, encrypted with the operator's secret. It is `None`
    /// if the archive was saved without the key, and empty if it was saved with a secret but the cluster had no
    /// authority.
    pub sealed_key: Option<String>,
}

impl Archive {
    /// Whether its state is encrypted.
    pub fn is_encrypted(&self) -> bool {
        self.envelope.is_some()
    }

    /// Whether its cluster has a certificate authority whose key it lacks, so that it cannot rebuild that cluster.
    pub fn lacks_root_key(&self) -> bool {
        let may_have_authority =
            self.contents.as_ref().is_none_or(|contents| contents.tables.contains_key("Authority"));

        self.sealed_key.is_none() && may_have_authority
    }
}

/// What `meta.json` says.
struct Meta {
    provenance: Provenance,
    id: String,
    index: Index,
    sealed_key: Option<String>,
}

/// What reading `state.bin` has found.
struct State {
    contents: Option<Contents>,
    envelope: Option<Envelope>,
    sum: Sha256,
    size: u64,
}

/// Where the state of an archive is copied to while it is verified.
pub(super) struct Copies<'c> {
    /// Gets a plain state, without compression.
    pub plain: &'c mut dyn Write,
    /// Gets the segments of an encrypted state.
    pub encrypted: &'c mut dyn Write,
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
    /// The secret does not open it.
    #[error(
        "the secret is not the one with which the snapshot was encrypted; nothing changed. Use the secret that its \
         cluster had when it saved the snapshot"
    )]
    WrongSecret,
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
    encryption: Option<(Envelope, FileKey)>,
    out: &mut dyn Write,
) -> io::Result<()> {
    let Provenance { cluster, term, time_ms } = provenance;

    let size = state_size(view, encryption.as_ref().map(|(envelope, _)| envelope))?;
    if size > MAX_STATE_BYTES {
        return Err(io::Error::other("the catalog is larger than the 8 GiB of an archive"));
    }

    let index = view.index().0;
    let seconds = time_ms / 1000;
    let mut meta = json!({
        "Version": 1, "ID": format!("{term}-{index}-{time_ms}"), "Index": index, "Term": term,
        "Peers": null, "Configuration": { "Servers": [] }, "ConfigurationIndex": 0, "Size": size,
        "Rutter": { "Cluster": cluster.simple().to_string(), "UnixMilliseconds": time_ms },
    });

    // Not a file of its own, because 0.3 and Consul's tools refuse an archive with a further file.
    if let Some(key) = sealed_key {
        meta["Rutter"]["SealedKey"] = key.into();
    }

    let meta = format!("{meta}\n");
    let level = if encryption.is_some() { Compression::none() } else { Compression::fast() };
    let mut files = tar::Builder::new(GzEncoder::new(out, level));
    append(&mut files, META, meta.len() as u64, seconds, meta.as_bytes())?;

    // The state is written to a stream, whereas `tar` reads each file. A pipe joins them without a copy in memory.
    let (state, pipe) = io::pipe()?;
    let sum = std::thread::scope(|scope| {
        let encoding = scope.spawn(|| write_state(view, encryption, pipe));
        append(&mut files, STATE, size, seconds, state)?;

        encoding.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })?;

    let sums = sum_lines(meta.as_bytes(), sum).map(|line| line + "\n").concat();
    append(&mut files, SUMS, sums.len() as u64, seconds, sums.as_bytes())?;

    files.into_inner()?.finish()?.flush()
}

/// Adds a file that only its owner may read. `content` must have `size` bytes.
fn append(
    files: &mut tar::Builder<impl Write>,
    name: &str,
    size: u64,
    modified_seconds: u64,
    content: impl Read,
) -> io::Result<()> {
    let mut header = tar::Header::new_ustar();
    header.set_entry_type(tar::EntryType::Regular);
    header.set_mode(0o600);
    header.set_uid(0);
    header.set_gid(0);
    header.set_size(size);
    header.set_mtime(modified_seconds);

    files.append_data(&mut header, name, content)
}

/// Writes the content of `state.bin`, and returns its sum.
fn write_state(
    view: &View,
    encryption: Option<(Envelope, FileKey)>,
    out: impl Write,
) -> io::Result<Sha256> {
    let mut sum = Sha256::new();
    let mut out = BufWriter::new(out);
    let mut summed = Summed { sum: &mut sum, out: &mut out };

    match encryption {
        Some((envelope, key)) => {
            summed.write_all(&encrypted_head(&envelope))?;
            let mut encrypting = Encrypting::new(key, summed);
            write_compressed(view, &mut encrypting)?;
            encrypting.finish()?;
        }
        None => format::write_snapshot(view, &mut summed)?,
    }

    out.flush()?;
    Ok(sum)
}

fn state_size(view: &View, envelope: Option<&Envelope>) -> io::Result<u64> {
    let mut counted = Counted(0);

    match envelope {
        Some(envelope) => {
            write_compressed(view, &mut counted)?;
            Ok(encrypted_head(envelope).len() as u64 + encrypted_size(counted.0))
        }
        None => {
            format::write_snapshot(view, &mut counted)?;
            Ok(counted.0)
        }
    }
}

fn encrypted_head(envelope: &Envelope) -> Vec<u8> {
    let envelope = envelope.encode_to_vec();
    [ENCRYPTED, &(envelope.len() as u64).to_le_bytes(), &envelope].concat()
}

/// Compresses a state before its encryption, after which it could not be compressed.
fn write_compressed(view: &View, out: &mut dyn Write) -> io::Result<()> {
    let mut compressing = DeflateEncoder::new(out, Compression::fast());
    format::write_snapshot(view, &mut compressing)?;

    compressing.finish()?.flush()
}

/// The lines of `SHA256SUMS`: first for `meta.json`, then for `state.bin`.
fn sum_lines(meta: &[u8], state: Sha256) -> [String; 2] {
    let sums = [(Sha256::digest(meta), META), (state.finalize(), STATE)];
    sums.map(|(sum, file)| format!("{}  {file}", hex::encode(sum)))
}

/// Reads a whole archive, and verifies its sums, and each row unless it is encrypted. Needs memory for one row at a time.
pub fn inspect_archive(source: &mut dyn Read) -> Result<Archive, ArchiveError> {
    read(source, Copies { plain: &mut io::sink(), encrypted: &mut io::sink() })
}

/// Verifies an archive like [`inspect_archive`], and also the rows of an encrypted one. Needs memory for the whole file.
pub fn decrypt_archive(source: &mut dyn Read, secret: &Secret) -> Result<Archive, ArchiveError> {
    let mut segments = Vec::new();
    let archive = read(source, Copies { plain: &mut io::sink(), encrypted: &mut segments })?;
    let Some(envelope) = &archive.envelope else { return Ok(archive) };

    let content = envelope.open_with_secret(secret).ok_or(ArchiveError::WrongSecret)?;
    let key = FileKey::from_slice(&content.file_key).ok_or_else(invalid_envelope)?;

    let contents = decrypt_state(&mut &segments[..], key, &mut io::sink())?;
    Ok(Archive { contents: Some(contents), ..archive })
}

/// Decrypts and verifies the segments of a state, and writes the compressed state to `copy`.
pub(super) fn decrypt_state(
    segments: &mut dyn Read,
    key: FileKey,
    copy: &mut dyn Write,
) -> Result<Contents, ArchiveError> {
    let mut compressed =
        Copying { source: &mut Decrypting::new(key, segments), copy, failure: None };
    let contents =
        format::inspect_snapshot(&mut BufReader::new(DeflateDecoder::new(&mut compressed)));

    let contents = compressed.explain(contents)?;

    // Only the last segment proves that the stream is complete.
    compressed.finish()?;
    Ok(contents)
}

/// Verifies an archive like [`inspect_archive`], and copies its state.
pub(super) fn read(source: &mut dyn Read, mut copies: Copies<'_>) -> Result<Archive, ArchiveError> {
    let mut files = tar::Archive::new(decompress(source)?);

    let mut meta = None;
    let mut sums = None;
    let mut state = None;
    // Raw entries, because `tar` would otherwise load long names and attributes of any size.
    for entry in files.entries()?.raw(true).take(MAX_ENTRIES) {
        let mut entry = entry.map_err(unreadable_header)?;
        let size = entry.size();
        let name = String::from_utf8_lossy(&entry.path_bytes()).into_owned();

        match name.trim_start_matches("./") {
            // An archive that was packed again by hand may contain directories and attributes.
            _ if !entry.header().entry_type().is_file() => drop(read_small(&mut entry, size)?),
            STATE if state.is_none() && size <= MAX_STATE_BYTES => {
                state = Some(read_state(&mut entry, size, &mut copies)?)
            }
            META => {
                let text = read_small(&mut entry, size)?;
                meta = Some((parse_meta(&text)?, text));
            }
            SUMS => sums = Some(read_small(&mut entry, size)?),
            name => return Err(ArchiveError::Damaged(format!("unexpected file {name:?}"))),
        }
    }

    // Read on to the end of the stream, because only there does the decoder verify gzip's checksum.
    io::copy(&mut files.into_inner().take(MAX_SMALL_FILE), &mut io::sink())?;

    let missing = |name| ArchiveError::Damaged(format!("it has no file {name}"));
    let (Meta { provenance, id, index, sealed_key }, meta) = meta.ok_or_else(|| missing(META))?;
    let State { contents, envelope, sum, size } = state.ok_or_else(|| missing(STATE))?;
    let sums = sums.ok_or_else(|| missing(SUMS))?;
    let sums = String::from_utf8_lossy(&sums);

    for (name, line) in [META, STATE].into_iter().zip(sum_lines(&meta, sum)) {
        if !sums.lines().any(|listed| listed == line) {
            return Err(ArchiveError::Damaged(format!("hash check failed for {name:?}")));
        }
    }

    Ok(Archive { provenance, id, size, index, contents, envelope, sealed_key })
}

/// The errors of `tar` itself have the kind `Other`, and quote the bytes of the header, which may be anything.
fn unreadable_header(error: io::Error) -> ArchiveError {
    match error.kind() {
        ErrorKind::Other => ArchiveError::Damaged("it is not a tar archive".to_owned()),
        _ => error.into(),
    }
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
    let index = Index(meta["Index"].as_u64().ok_or_else(damaged)?);

    let own = meta.get("Rutter").ok_or(ArchiveError::OfConsul)?;
    let cluster = own["Cluster"].as_str().and_then(|text| text.parse().ok());
    let cluster = cluster.ok_or_else(damaged)?;
    let time_ms = own["UnixMilliseconds"].as_u64().ok_or_else(damaged)?;
    let sealed_key = own["SealedKey"].as_str().map(str::to_owned);

    Ok(Meta {
        provenance: Provenance { cluster, term, time_ms },
        id: id.to_owned(),
        index,
        sealed_key,
    })
}

/// Verifies, hashes and copies the `size` bytes of `state.bin`.
fn read_state(
    source: &mut dyn Read,
    size: u64,
    copies: &mut Copies<'_>,
) -> Result<State, ArchiveError> {
    let mut sum = Sha256::new();
    let mut file = ArchivedFile { source, left: size, sum: &mut sum };

    let mut beginning = Vec::new();
    file.by_ref().take(ENCRYPTED.len() as u64).read_to_end(&mut beginning)?;

    if beginning == ENCRYPTED {
        let mut length = [0; 8];
        file.read_exact(&mut length)?;
        let envelope = read_small(&mut file, u64::from_le_bytes(length))?;
        let envelope = Envelope::decode(&envelope[..]).map_err(|_| invalid_envelope())?;

        io::copy(&mut file, copies.encrypted)?;
        return Ok(State { contents: None, envelope: Some(envelope), sum, size });
    }

    let mut state = Copying {
        source: &mut beginning.as_slice().chain(file),
        copy: copies.plain,
        failure: None,
    };
    let contents = format::inspect_snapshot(&mut BufReader::new(&mut state));

    let contents = state.explain(contents)?;
    Ok(State { contents: Some(contents), envelope: None, sum, size })
}

pub(super) fn invalid_envelope() -> ArchiveError {
    ArchiveError::Damaged(format!("the key in its {STATE} is invalid"))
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

/// Reads and hashes one file of the archive.
struct ArchivedFile<'f> {
    source: &'f mut dyn Read,
    left: u64,
    sum: &'f mut Sha256,
}

impl Read for ArchivedFile<'_> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let length = usize::try_from(self.left).unwrap_or(usize::MAX).min(bytes.len());
        let bytes = &mut bytes[..length];

        self.source.read_exact(bytes)?;
        self.sum.update(bytes);
        self.left -= length as u64;
        Ok(length)
    }
}

/// Copies what is read. An I/O error is saved in `failure`, because the snapshot's decoder would report it as a damaged
/// state.
struct Copying<'c> {
    source: &'c mut dyn Read,
    copy: &'c mut dyn Write,
    failure: Option<io::Error>,
}

impl Copying<'_> {
    /// Gives a failure of the decoder its real cause.
    fn explain(
        &mut self,
        decoded: Result<Contents, SnapshotError>,
    ) -> Result<Contents, ArchiveError> {
        if let Some(failure) = self.failure.take() {
            return Err(failure.into());
        }

        decoded.map_err(|error| match error {
            SnapshotError::Read(error) => error.into(),
            SnapshotError::Format(FormatError::Damaged { why, .. }) => {
                ArchiveError::Damaged(format!("its {STATE} is damaged: {why}"))
            }
            SnapshotError::Format(newer) => ArchiveError::Newer(newer),
        })
    }

    /// Copies what the decoder has not read.
    fn finish(self) -> io::Result<()> {
        io::copy(self.source, self.copy).map(drop)
    }
}

impl Read for Copying<'_> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let read = self.source.read(bytes);
        let copied = read.and_then(|length| self.copy.write_all(&bytes[..length]).map(|()| length));

        copied.map_err(|error| {
            let kind = error.kind();
            self.failure = Some(error);
            kind.into()
        })
    }
}

#[cfg(test)]
mod tests;
