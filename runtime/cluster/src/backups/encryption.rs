//! Encrypts the state of an archive, with envelope encryption.
//!
//! Each archive has a random *file key*. It encrypts the compressed state in segments, with AES-256-GCM in the STREAM
//! construction, which also detects segments that are missing or out of order. The [`Envelope`] holds the file key,
//! encrypted with a [`BackupKey`] that is derived from the secret. So a server can let a client agent read one archive,
//! and tell it nothing that opens another.
//!
//! Source: Hoang et al., "Online Authenticated-Encryption and its Nonce-Reuse Misuse-Resistance", for STREAM.

use crate::protocol::backups::{BackupKey, Envelope, EnvelopeContent};
use aead_stream::{DecryptorBE32, EncryptorBE32};
use aes_gcm::aead::Aead;
use aes_gcm::{Aes256Gcm, KeyInit};
use model::acl::Secret;
use prost::Message;
use std::io::{self, BufRead, Cursor, Read, Write};
use std::num::NonZeroU32;
use uuid::Uuid;

/// The size of a segment before its encryption. Only the last segment is shorter, and it may be empty.
const SEGMENT_BYTES: usize = 64 << 10;

/// How much longer a segment is after its encryption.
const TAG_BYTES: usize = 16;

/// A file key encrypts only one stream, so all streams can have the same nonce.
const STREAM_NONCE: [u8; 7] = [0; 7];

/// The key of one archive.
#[derive(Clone, Copy)]
pub(crate) struct FileKey(pub [u8; 32]);

impl BackupKey {
    /// Derives the key of a secret, which can take a fraction of a second.
    ///
    /// The salt is the cluster's ID, so that all archives with one secret need only one stored key.
    pub(super) fn derive(secret: &Secret, cluster: Uuid) -> BackupKey {
        let iterations = pki::iterations_for(&secret.0).get();

        BackupKey::derive_with(secret, cluster.as_bytes(), iterations)
            .expect("our own number of iterations is within the limit")
    }

    fn derive_with(secret: &Secret, salt: &[u8], iterations: u32) -> Option<BackupKey> {
        let key = pki::derive_key(&secret.0, salt, NonZeroU32::new(iterations)?)?;

        Some(BackupKey { key: key.into(), salt: salt.into(), iterations, ..BackupKey::default() })
    }

    fn cipher(&self) -> Option<Aes256Gcm> {
        Aes256Gcm::new_from_slice(&self.key).ok()
    }
}

impl Envelope {
    /// Generates a file key, and encrypts it together with the keys that a rebuilt cluster needs.
    pub(super) fn seal(key: &BackupKey, keys: Vec<BackupKey>) -> io::Result<(Envelope, FileKey)> {
        let mut file_key = [0; 32];
        let mut nonce = [0; 12];
        getrandom::fill(&mut file_key)?;
        getrandom::fill(&mut nonce)?;

        let content = EnvelopeContent { file_key: file_key.into(), keys }.encode_to_vec();
        let cipher = key.cipher().ok_or_else(|| io::Error::other("the stored key is damaged"))?;
        let content = cipher.encrypt(&nonce.into(), &content[..]).map_err(|_| not_encrypted())?;

        let envelope = Envelope {
            salt: key.salt.clone(),
            iterations: key.iterations,
            nonce: nonce.into(),
            content,
        };
        Ok((envelope, FileKey(file_key)))
    }

    /// Returns `None` if the envelope was sealed with another key.
    pub(super) fn open(&self, key: &BackupKey) -> Option<EnvelopeContent> {
        let nonce = <[u8; 12]>::try_from(&self.nonce[..]).ok()?;
        let content = key.cipher()?.decrypt(&nonce.into(), &self.content[..]).ok()?;

        EnvelopeContent::decode(&content[..]).ok()
    }

    /// Returns `None` if the envelope was sealed with another secret. Can take a fraction of a second.
    pub(super) fn open_with_secret(&self, secret: &Secret) -> Option<EnvelopeContent> {
        self.open(&BackupKey::derive_with(secret, &self.salt, self.iterations)?)
    }
}

impl FileKey {
    pub fn from_slice(bytes: &[u8]) -> Option<FileKey> {
        bytes.try_into().ok().map(FileKey)
    }
}

/// The size of this many bytes after their encryption.
pub(super) fn encrypted_size(plain: u64) -> u64 {
    let segments = plain / SEGMENT_BYTES as u64 + 1;
    plain + segments * TAG_BYTES as u64
}

fn not_encrypted() -> io::Error {
    io::Error::other("the snapshot cannot be encrypted")
}

/// Encrypts what is written. The stream is incomplete until [`Encrypting::finish`].
pub(super) struct Encrypting<W> {
    stream: EncryptorBE32<Aes256Gcm>,
    segment: Vec<u8>,
    out: W,
}

impl<W: Write> Encrypting<W> {
    pub fn new(key: FileKey, out: W) -> Encrypting<W> {
        let stream = EncryptorBE32::new(&key.0.into(), &STREAM_NONCE.into());
        Encrypting { stream, segment: Vec::with_capacity(SEGMENT_BYTES + TAG_BYTES), out }
    }

    pub fn finish(mut self) -> io::Result<()> {
        self.stream.encrypt_last_in_place(&[], &mut self.segment).map_err(|_| not_encrypted())?;
        self.out.write_all(&self.segment)
    }
}

impl<W: Write> Write for Encrypting<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(SEGMENT_BYTES - self.segment.len());
        self.segment.extend_from_slice(&bytes[..taken]);

        if self.segment.len() == SEGMENT_BYTES {
            let encrypted = self.stream.encrypt_next_in_place(&[], &mut self.segment);
            encrypted.map_err(|_| not_encrypted())?;

            self.out.write_all(&self.segment)?;
            self.segment.clear();
        }
        Ok(taken)
    }

    /// Does nothing, because a short segment would end the stream.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Decrypts a stream. It yields only authenticated bytes, and ends without an error only if the stream is complete.
pub(super) struct Decrypting<R> {
    /// `None` after the last segment.
    stream: Option<DecryptorBE32<Aes256Gcm>>,
    segment: Cursor<Vec<u8>>,
    source: R,
}

impl<R: Read> Decrypting<R> {
    pub fn new(key: FileKey, source: R) -> Decrypting<R> {
        let stream = DecryptorBE32::new(&key.0.into(), &STREAM_NONCE.into());
        Decrypting { stream: Some(stream), segment: Cursor::default(), source }
    }

    fn next_segment(&mut self) -> io::Result<Vec<u8>> {
        const FULL: usize = SEGMENT_BYTES + TAG_BYTES;
        let Some(mut stream) = self.stream.take() else { return Ok(Vec::new()) };

        let mut segment = Vec::with_capacity(FULL);
        self.source.by_ref().take(FULL as u64).read_to_end(&mut segment)?;

        let decrypted = if segment.len() == FULL {
            let decrypted = stream.decrypt_next_in_place(&[], &mut segment);
            self.stream = Some(stream);
            decrypted
        } else {
            stream.decrypt_last_in_place(&[], &mut segment)
        };

        decrypted
            .map_err(|_| io::Error::other("its encrypted state was altered; use another copy"))?;
        Ok(segment)
    }
}

impl<R: Read> Read for Decrypting<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.segment.fill_buf()?.is_empty() {
            self.segment = Cursor::new(self.next_segment()?);
        }
        self.segment.read(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: FileKey = FileKey([7; 32]);

    fn encrypt(plain: &[u8]) -> Vec<u8> {
        let mut encrypted = Vec::new();
        let mut writer = Encrypting::new(KEY, &mut encrypted);
        writer.write_all(plain).unwrap();
        writer.finish().unwrap();
        encrypted
    }

    fn decrypt(encrypted: &[u8]) -> io::Result<Vec<u8>> {
        let mut plain = Vec::new();
        Decrypting::new(KEY, encrypted).read_to_end(&mut plain).map(|_| plain)
    }

    #[test]
    fn a_stream_of_any_length_has_the_announced_size_and_decrypts() {
        for length in [0, 1, SEGMENT_BYTES - 1, SEGMENT_BYTES, SEGMENT_BYTES + 1] {
            let plain = Vec::from_iter((0..length).map(|n| n as u8));
            let encrypted = encrypt(&plain);

            assert_eq!(encrypted.len() as u64, encrypted_size(length as u64), "{length}");
            assert!(decrypt(&encrypted).unwrap() == plain, "{length}");
        }
    }

    #[test]
    fn segments_cannot_be_dropped_swapped_or_added() {
        let encrypted = encrypt(&vec![1; 2 * SEGMENT_BYTES + 5]);
        let [first, second, last] = Vec::from_iter(encrypted.chunks(SEGMENT_BYTES + TAG_BYTES))[..]
        else {
            panic!("not three segments")
        };

        for parts in
            [&[first, second][..], &[first, last], &[second, first, last], &[&encrypted, last], &[]]
        {
            assert!(decrypt(&parts.concat()).is_err(), "{} parts", parts.len());
        }
    }
}
