//! Turns an archive into entries of the log.
//!
//! The whole archive is verified before the first entry, so a bad one leaves no trace. Meanwhile its state is kept in
//! memory, compressed and in the chunks that become the entries.

use super::archive::{self, Archive, ArchiveError};
use super::refused;
use bytes::{Buf, Bytes};
use catalog::{
    Claim, Command, MAX_RESTORE_BYTES, Outcome, Protection, Restore, RestoreStep, RestoredAuthority,
};
use flate2::Compression;
use flate2::write::DeflateEncoder;
use model::acl::Secret;
use model::{Author, Index, Owner, RequestKey, Tenant};
use pki::Key;
use rutter_core::{BackupError, Credential, Proposal, RestoreRequest, WriteError, Writer};
use std::io::{self, Read, Write};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};
use uuid::Uuid;

/// The size of a chunk. Each chunk is one log entry, so other writes never wait for more than this.
const CHUNK_BYTES: usize = 512 << 10;

/// How long a step is repeated while there is no leader or its outcome is unknown. The catalog
/// remembers the outcomes of requests for longer than this, so it recognises every repetition.
const TIMEOUT: Duration = Duration::from_millis(catalog::REQUEST_WINDOW * 3 / 4);

/// The time between two attempts of a step.
const PAUSE: Duration = Duration::from_millis(200);

/// What a restore needs from a server besides writes.
pub(crate) trait Destination: Sync {
    /// Checks that an archive of the cluster with this ID may replace the catalog, and decides about the authority.
    fn admit(
        &self,
        credential: Credential,
        origin: Uuid,
    ) -> impl Future<Output = Result<RestoredAuthority, BackupError>> + Send;

    /// Stores the key of a root on a majority of the servers.
    fn keep_key(
        &self,
        credential: Credential,
        key: Key,
    ) -> impl Future<Output = Result<(), BackupError>> + Send;
}

/// Restores one archive at a time.
pub(crate) struct Restorer {
    writer: Arc<dyn Writer>,
    running: Semaphore,
}

impl Restorer {
    pub fn new(writer: Arc<dyn Writer>) -> Restorer {
        Restorer { writer, running: Semaphore::new(1) }
    }

    /// Restores an archive if the destination accepts the cluster that has written it.
    pub async fn restore(
        &self,
        RestoreRequest { chunks, author, credential, force, secret, check }: RestoreRequest,
        destination: &impl Destination,
    ) -> Result<Index, BackupError> {
        let _running = self.running.try_acquire().map_err(|_| BackupError::Busy)?;
        let received = tokio::task::spawn_blocking(move || receive(chunks)).await;
        let Received { archive, protection, chunks } =
            received.map_err(refused)?.map_err(refused)?;

        let origin = archive.provenance.cluster;
        let keeps_settings = check(protection)?;
        let authority = match destination.admit(credential.clone(), origin).await {
            // `force` overrides the refusal. The cluster is in use, so it keeps the root
            // certificates on which its nodes and services depend.
            Err(BackupError::Refused(_)) if force => RestoredAuthority::OfCluster,
            admitted => admitted?,
        };

        // Store the key first, so that the restored root certificate is never without its key.
        if let Some(key) = unseal(&archive, secret).await? {
            destination.keep_key(credential.clone(), key).await?;
        }

        // Only entries of newer formats keep the cluster's ACL settings, and the tokens of laptops, through a restore.
        let stored = archive.contents.format;
        let mut formats = vec![stored];
        if keeps_settings {
            formats.push(stored.max(Restore::KEEPS_SETTINGS));
        }
        if protection.settings.is_some() && stored >= Restore::HAS_LAPTOPS {
            formats.push(stored.max(Restore::KEEPS_LAPTOPS));
        }
        let entry_format = formats.pop().expect("it has the stored format");

        let mut steps =
            chunks.into_iter().map(RestoreStep::Chunk).chain([RestoreStep::Finish(origin)]);
        let step = steps.next().expect("the last step exists");
        let preferred =
            Restore { id: Uuid::new_v4(), format: entry_format, number: 0, step, authority };

        let first = self.begin(preferred, formats, &author, &credential).await?;
        let mut index = Index(0);
        for (number, step) in (1..).zip(steps) {
            index =
                self.write(Restore { number, step, ..first.clone() }, &author, &credential).await?;
        }

        info!(snapshot = archive.id, index = index.0, peer = %author.remote, "snapshot restored");
        Ok(index)
    }

    /// Writes the first chunk, and returns it as it was accepted.
    ///
    /// During an upgrade, older servers cannot keep the authority, or even the settings of ACLs. The restore is then
    /// done as their version does it, in the highest of the `lower_formats` that they accept.
    async fn begin(
        &self,
        mut first: Restore,
        mut lower_formats: Vec<u32>,
        author: &Author,
        credential: &Credential,
    ) -> Result<Restore, BackupError> {
        loop {
            let error = match self.write(first.clone(), author, credential).await {
                Ok(_) => return Ok(first),
                Err(error @ BackupError::Write(WriteError::Unsupported(_))) => error,
                Err(other) => return Err(other),
            };

            if first.format >= Restore::KEEPS_LAPTOPS
                && let Some(lower) = lower_formats.pop()
            {
                warn!(
                    "not all servers are upgraded, so the restore brings back the deleted tokens of laptops"
                );
                first.format = lower;
            } else if first.authority != RestoredAuthority::OfBackup {
                warn!(
                    "not all servers are upgraded, so the restore replaces the certificate authority too"
                );
                first.authority = RestoredAuthority::OfBackup;
            } else if let Some(lower) = lower_formats.pop() {
                // The leader writes the settings again.
                first.format = lower;
            } else {
                return Err(error);
            }
        }
    }

    /// Writes one step, and retries it for up to [`TIMEOUT`]. The request key keeps it from being applied twice.
    async fn write(
        &self,
        restore: Restore,
        author: &Author,
        credential: &Credential,
    ) -> Result<Index, BackupError> {
        let is_first = restore.number == 0;
        let is_last = matches!(restore.step, RestoreStep::Finish(_));
        let proposal = Proposal {
            author: author.clone(),
            credential: credential.clone(),
            owner: Owner::http(),
            claim: Claim::Explicit,
            tenant: Tenant::DEFAULT,
            request: Some(RequestKey { client: restore.id, sequence: restore.number.into() }),
            fence: None,
            commands: vec![Command::Restore(Box::new(restore))],
        };

        let deadline = Instant::now() + TIMEOUT;
        // Once the last step may have been applied, no later error may claim that nothing has
        // changed.
        let mut unknown = None;
        loop {
            let error = match self.writer.propose(proposal.clone()).await {
                Ok(committed) => match committed.outcome {
                    Outcome::Done(_) => return Ok(committed.index),
                    Outcome::Refused(refusal) => return Err(refused(refusal)),
                },
                Err(error) => error,
            };

            let may_repeat = match error {
                WriteError::Unknown(_) | WriteError::Busy => true,
                // A restore that has begun waits for a new leader, so that its chunks are not
                // wasted.
                WriteError::NoLeader => !is_first,
                _ => false,
            };

            // Only the last step changes the catalog. An unknown outcome of an earlier step is
            // therefore reported as a plain failure.
            let error = match error {
                WriteError::Unknown(_) if is_last => {
                    unknown = Some(error.clone());
                    error
                }
                WriteError::Unknown(_) => WriteError::NoLeader,
                error => error,
            };

            if !may_repeat || Instant::now() >= deadline {
                return Err(unknown.unwrap_or(error).into());
            }
            sleep(PAUSE).await;
        }
    }
}

/// The key of the active root, if the archive has it and the operator has given the secret.
async fn unseal(archive: &Archive, secret: Option<Secret>) -> Result<Option<Key>, BackupError> {
    let sealed = archive.sealed_key.clone().filter(|key| !key.is_empty());
    let Some((sealed, secret)) = sealed.zip(secret) else { return Ok(None) };

    let key = tokio::task::spawn_blocking(move || Key::unseal(&sealed, &secret.0)).await;
    let unopened = |error| {
        refused(format!("the key in the snapshot cannot be read: {error}; nothing changed"))
    };

    key.map_err(refused)?.map(Some).map_err(unopened)
}

/// A verified archive.
struct Received {
    archive: Archive,
    protection: Protection,
    /// The compressed state, cut into the contents of the log entries.
    chunks: Vec<Bytes>,
}

/// Verifies an archive, and returns its state in compressed chunks. Blocks.
fn receive(chunks: mpsc::Receiver<Bytes>) -> Result<Received, ArchiveError> {
    let mut state = DeflateEncoder::new(ChunkSplitter::default(), Compression::fast());
    let archive = archive::read(&mut ChunkReader { chunks, current: Bytes::new() }, &mut state)?;

    let ChunkSplitter { mut chunks, last } = state.finish()?;
    chunks.push(last.into());

    let protection = Protection::of_backup(&archive.contents, &chunks).map_err(io::Error::other)?;
    Ok(Received { archive, protection, chunks })
}

/// Reads the chunks of a channel as one stream.
struct ChunkReader {
    chunks: mpsc::Receiver<Bytes>,
    current: Bytes,
}

impl Read for ChunkReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty()
            && let Some(next) = self.chunks.blocking_recv()
        {
            self.current = next;
        }

        let read = (&self.current[..]).read(out)?;
        self.current.advance(read);
        Ok(read)
    }
}

/// Cuts what is written into chunks.
#[derive(Default)]
struct ChunkSplitter {
    chunks: Vec<Bytes>,
    last: Vec<u8>,
}

impl Write for ChunkSplitter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.last.len() == CHUNK_BYTES {
            let full = std::mem::replace(&mut self.last, Vec::with_capacity(CHUNK_BYTES));
            self.chunks.push(full.into());
        }
        if self.chunks.len() * CHUNK_BYTES >= MAX_RESTORE_BYTES {
            let limit = MAX_RESTORE_BYTES >> 20;
            return Err(io::Error::other(format!("it is larger than the limit of {limit} MiB")));
        }

        let taken = bytes.len().min(CHUNK_BYTES - self.last.len());
        self.last.extend_from_slice(&bytes[..taken]);
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
