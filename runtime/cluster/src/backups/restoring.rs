//! Turns an archive into entries of the log.
//!
//! The whole archive is verified before the first entry, so a bad one leaves no trace. Meanwhile its state is kept in
//! memory, compressed and in the chunks that become the entries. An encrypted state is decrypted only after its
//! sums have been verified, so that damage is never mistaken for a wrong secret.

use super::archive::{self, Archive, ArchiveError, Copies};
use super::{FileKey, refused};
use crate::protocol::backups::{BackupKeys, Envelope};
use bytes::{Buf, Bytes};
use catalog::format::Contents;
use catalog::{
    Claim, Command, MAX_RESTORE_BYTES, Outcome, Protection, Restore, RestoreStep, RestoredAccess,
    RestoredAuthority,
};
use flate2::Compression;
use flate2::write::DeflateEncoder;
use model::acl::Secret;
use model::{Author, Index, Owner, RequestKey, Tenant};
use pki::Key;
use rutter_core::{
    BackupError, Credential, Proposal, RestoreRequest, Restored, WriteError, Writer,
};
use std::io::{self, Read, Write};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};
use tracing::{debug, info, warn};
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

    /// Whether the cluster keeps its tokens through the restore of the archive that `origin` wrote at this index.
    fn keeps_access(
        &self,
        credential: Credential,
        origin: Uuid,
        index: Index,
    ) -> impl Future<Output = Result<bool, BackupError>> + Send;

    /// The key of an archive that the cluster can open without being given a secret.
    fn open_envelope(
        &self,
        credential: Credential,
        envelope: Envelope,
    ) -> impl Future<Output = Result<FileKey, BackupError>> + Send;

    /// Stores the keys that an archive has passed on, so that it and its predecessors need no secret from now on.
    fn keep_backup_keys(
        &self,
        credential: Credential,
        keys: BackupKeys,
    ) -> impl Future<Output = Result<(), BackupError>> + Send;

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
    ) -> Result<Restored, BackupError> {
        let _running = self.running.try_acquire().map_err(|_| BackupError::Busy)?;
        let Verified { archive, contents, protection, chunks, keys } =
            verify(chunks, secret.clone(), &credential, destination).await?;

        let origin = archive.provenance.cluster;
        let keeps_access =
            destination.keeps_access(credential.clone(), origin, contents.index).await?;
        debug!(snapshot = archive.id, keeps_access, "snapshot verified");

        let is_bootstrapped = protection.is_bootstrapped || keeps_access;
        let keeps_settings = check(Protection { is_bootstrapped, ..protection })?;
        let authority = match destination.admit(credential.clone(), origin).await {
            // `force` overrides the refusal. The cluster is in use, so it keeps the root
            // certificates on which its nodes and services depend.
            Err(BackupError::Refused(_)) if force => RestoredAuthority::OfCluster,
            admitted => admitted?,
        };

        // Store the keys first, so that the restored root certificate is never without its key.
        if let Some(key) = unseal(&archive, secret).await? {
            destination.keep_key(credential.clone(), key).await?;
        }
        if let Some(keys) = keys {
            destination.keep_backup_keys(credential.clone(), keys).await?;
        }

        // A cluster without ACLs has nothing to record, and needs no newer format.
        let access = if keeps_access {
            RestoredAccess::OfCluster
        } else if keeps_settings || protection.settings.is_some() {
            RestoredAccess::OfBackup(contents.index)
        } else {
            RestoredAccess::Unrecorded
        };

        let format = entry_format(contents.format, protection, keeps_settings);

        // The check has relied on the cluster's tokens. Without them, anyone could bootstrap ACLs.
        let needs_own_access = is_bootstrapped != protection.is_bootstrapped && !force;

        let mut steps =
            chunks.into_iter().map(RestoreStep::Chunk).chain([RestoreStep::Finish(origin)]);
        let step = steps.next().expect("the last step exists");
        let preferred = Restore { id: Uuid::new_v4(), format, number: 0, step, authority, access };

        let attempts = attempts(preferred, &contents, needs_own_access);
        let first = self.begin(attempts, &author, &credential).await?;
        if keeps_access && first.access != RestoredAccess::OfCluster {
            warn!("not all servers are upgraded, so the restore brings back deleted tokens");
        }

        let mut index = Index(0);
        for (number, step) in (1..).zip(steps) {
            index =
                self.write(Restore { number, step, ..first.clone() }, &author, &credential).await?;
        }

        info!(snapshot = archive.id, index = index.0, peer = %author.remote, "snapshot restored");
        Ok(Restored { revives_access: keeps_access && first.access != RestoredAccess::OfCluster })
    }

    /// Writes the first of these forms of the first chunk that all servers understand, and returns it.
    async fn begin(
        &self,
        attempts: Vec<Restore>,
        author: &Author,
        credential: &Credential,
    ) -> Result<Restore, BackupError> {
        let mut attempts = attempts.into_iter().peekable();

        loop {
            let first = attempts.next().expect("the last attempt returns");

            match self.write(first.clone(), author, credential).await {
                Err(BackupError::Write(WriteError::Unsupported(_)))
                    if attempts.peek().is_some() => {}
                written => return written.map(|_| first),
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

/// The forms of a restore, the best first. A server of 0.3 keeps neither the cluster's tasks nor its tokens.
fn attempts(preferred: Restore, contents: &Contents, needs_own_access: bool) -> Vec<Restore> {
    let mut attempts = Vec::new();

    // A cluster without Marathon needs no newer format for this. In the oldest formats, the number also means other things.
    if contents.tables.contains_key("App") && preferred.format >= Restore::KEEPS_LAPTOPS {
        let format = preferred.format.max(Restore::KEEPS_TASKS);
        attempts.push(Restore { format, ..preferred.clone() });
    }
    attempts.push(preferred.clone());

    if !needs_own_access {
        attempts.push(Restore { access: RestoredAccess::Unrecorded, ..preferred });
    }
    attempts.dedup();
    attempts
}

/// The format of the entries that restore a state of the format `stored`.
///
/// The format of an entry also says whether it keeps the cluster's ACL settings, and the tokens of laptops.
fn entry_format(stored: u32, protection: Protection, keeps_settings: bool) -> u32 {
    if protection.settings.is_some() && stored >= Restore::HAS_LAPTOPS {
        stored.max(Restore::KEEPS_LAPTOPS)
    } else if keeps_settings {
        stored.max(Restore::KEEPS_SETTINGS)
    } else {
        stored
    }
}

/// The key of the active root, if the archive has it and the operator has given the secret.
async fn unseal(archive: &Archive, secret: Option<Secret>) -> Result<Option<Key>, BackupError> {
    let sealed = archive.sealed_key.clone().filter(|key| !key.is_empty());
    let Some((sealed, secret)) = sealed.zip(secret) else { return Ok(None) };

    let key = spawn_blocking(move || Key::unseal(&sealed, &secret.0)).await;
    let unopened = |error| {
        refused(format!("the key in the snapshot cannot be read: {error}; nothing changed"))
    };

    key.map_err(refused)?.map(Some).map_err(unopened)
}

/// A verified archive.
struct Verified {
    archive: Archive,
    contents: Contents,
    protection: Protection,
    /// The compressed state, cut into the contents of the log entries.
    chunks: Vec<Bytes>,
    /// The keys in its envelope, if a secret has opened that.
    keys: Option<BackupKeys>,
}

/// Receives an archive, decrypts it with the secret or else with the cluster's help, and verifies all of it.
async fn verify(
    source: mpsc::Receiver<Bytes>,
    secret: Option<Secret>,
    credential: &Credential,
    destination: &impl Destination,
) -> Result<Verified, BackupError> {
    let (archive, chunks) = blocking(move || receive(source)).await?;

    let (key, keys) = match (archive.envelope.clone(), secret) {
        (None, _) => (None, None),
        (Some(envelope), None) => {
            (Some(destination.open_envelope(credential.clone(), envelope).await?), None)
        }
        (Some(envelope), Some(secret)) => {
            let open = move || envelope.open_with_secret(&secret).ok_or(ArchiveError::WrongSecret);
            let content = blocking(open).await?;
            (FileKey::from_slice(&content.file_key), Some(BackupKeys { keys: content.keys }))
        }
    };

    blocking(move || {
        let (contents, chunks) = match key {
            Some(key) => decrypt(chunks, key)?,
            None => (archive.contents.clone().ok_or_else(archive::invalid_envelope)?, chunks),
        };

        let protection = Protection::of_backup(&contents, &chunks).map_err(io::Error::other)?;
        Ok(Verified { archive, contents, protection, chunks, keys })
    })
    .await
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ArchiveError> + Send + 'static,
) -> Result<T, BackupError> {
    spawn_blocking(work).await.map_err(refused)?.map_err(refused)
}

/// Verifies an archive, and returns its state in chunks, which are compressed and may be encrypted. Blocks.
fn receive(mut source: mpsc::Receiver<Bytes>) -> Result<(Archive, Vec<Bytes>), ArchiveError> {
    let mut source = ChunkReader::new(std::iter::from_fn(|| source.blocking_recv()));
    let mut plain = DeflateEncoder::new(ChunkSplitter::default(), Compression::fast());
    let mut encrypted = ChunkSplitter::default();

    let archive =
        archive::read(&mut source, Copies { plain: &mut plain, encrypted: &mut encrypted })?;

    let state = if archive.is_encrypted() { encrypted } else { plain.finish()? };
    Ok((archive, state.finish()))
}

/// Decrypts and verifies a state. Each chunk is freed once it is read, so the state is in memory only once. Blocks.
fn decrypt(chunks: Vec<Bytes>, key: FileKey) -> Result<(Contents, Vec<Bytes>), ArchiveError> {
    let mut state = ChunkSplitter::default();
    let contents =
        archive::decrypt_state(&mut ChunkReader::new(chunks.into_iter()), key, &mut state)?;

    Ok((contents, state.finish()))
}

/// Reads chunks as one stream.
struct ChunkReader<I> {
    chunks: I,
    current: Bytes,
}

impl<I> ChunkReader<I> {
    fn new(chunks: I) -> ChunkReader<I> {
        ChunkReader { chunks, current: Bytes::new() }
    }
}

impl<I: Iterator<Item = Bytes>> Read for ChunkReader<I> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty()
            && let Some(next) = self.chunks.next()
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

impl ChunkSplitter {
    fn finish(mut self) -> Vec<Bytes> {
        self.chunks.push(self.last.into());
        self.chunks
    }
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
