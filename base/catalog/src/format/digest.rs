//! A digest of the whole state, to compare servers.

use super::snapshot::write_snapshot;
use crate::View;
use sha2::{Digest, Sha256};
use std::io;

impl View {
    /// A digest of the whole state: equal on all servers of one version that have applied the log up to the same index.
    ///
    /// It is computed from the bytes of a snapshot, which takes about as long as writing one: some
    /// milliseconds for a thousand instances.
    pub fn digest(&self) -> u128 {
        let mut hash = Hashing(Sha256::new());
        write_snapshot(self, &mut hash).expect("hashing does not fail");
        let hash: [u8; 32] = hash.0.finalize().into();
        let (first, _) = hash.split_first_chunk().expect("it has 32 bytes");
        u128::from_be_bytes(*first)
    }
}

/// Hashes what is written to it.
struct Hashing(Sha256);

impl io::Write for Hashing {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
