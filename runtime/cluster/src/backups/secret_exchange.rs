//! Keeps the recovery secret the same on all servers of a datacenter, and replaces it. Decision 0026.
//!
//! The secret is not in the log, because a backup would then contain it. Servers compare their versions instead, and the
//! server with the newer secret sends it. Like a root's key, the secret is never part of a response: it goes only to an
//! address that the Raft log records for a server. Keyrings travel in the same messages, and are merged.

use super::keyring::{self, Keyring};
use super::secret_file::{SecretFile, Stored, Version, supersedes};
use crate::log::all;
use crate::network::{Handler, Kind, Messenger};
use crate::protocol::backups::{BackupKey, BackupKeys};
use crate::protocol::servers::{Comparison, SecretOffer, SecretStatus};
use algorithms::Backoff;
use bytes::Bytes;
use consensus::{Consensus, Server};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use model::Timestamp;
use model::acl::Secret;
use prost::Message;
use rutter_core::{
    BackupError, BoxFuture, CatalogReader, Consistency, Finding, FindingKind, Reporter,
    SecretHolder, WriteError,
};
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::spawn_blocking;
use tracing::{debug, info, warn};
use uuid::Uuid;

/// How long another server may take to compare, send and store a secret.
const CALL_LIMIT: Duration = Duration::from_secs(4);

/// How often servers that agree compare their secrets again.
const PERIOD: Duration = Duration::from_secs(30);

const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), PERIOD);

/// This server's recovery secret, and its connections to the other servers. Clones share it.
#[derive(Clone)]
pub(crate) struct SecretExchange {
    file: Arc<SecretFile>,
    keyring: Arc<Keyring>,
    reader: Arc<dyn CatalogReader>,
    consensus: Consensus,
    messenger: Option<Arc<dyn Messenger>>,
    /// Notified when this server has stored another secret or key.
    changed: Arc<Notify>,
    /// The file with another secret that this server's scheduled backups use.
    pub scheduled_with: Arc<OnceLock<String>>,
}

/// The result of a comparison with another server.
struct Compared {
    server: Server,
    /// `None` if the server is unreachable, or does not know this server.
    status: Option<SecretStatus>,
}

impl Compared {
    fn is(&self, comparison: Comparison) -> bool {
        self.status.as_ref().is_some_and(|status| status.comparison() == comparison)
    }
}

impl SecretExchange {
    pub fn new(
        data: Option<PathBuf>,
        reader: Arc<dyn CatalogReader>,
        consensus: Consensus,
        messenger: Option<Arc<dyn Messenger>>,
    ) -> SecretExchange {
        SecretExchange {
            file: Arc::new(SecretFile::new(data.clone())),
            keyring: Arc::new(Keyring::new(data)),
            reader,
            consensus,
            messenger,
            changed: Arc::default(),
            scheduled_with: Arc::default(),
        }
    }

    pub(super) async fn stored(&self) -> Option<Stored> {
        let file = Arc::clone(&self.file);
        spawn_blocking(move || file.get()).await.ok().flatten()
    }

    async fn store(&self, offered: Stored) -> io::Result<()> {
        // Another server may have saved a backup with the old secret, and may be lost before it passes on the key.
        if let Some(held) = self.stored().await
            && supersedes(Some(&offered.version()), Some(&held.version()))
            && let Some(cluster) = self.consensus.status().cluster_id
        {
            let key = self.derive_key(held.secret, Uuid::from_u128(cluster)).await?;
            self.store_keys(vec![BackupKey { is_recovery: true, ..key }]).await?;
        }

        let file = Arc::clone(&self.file);
        let generation = offered.generation;

        if spawn_blocking(move || file.offer(offered)).await?? {
            info!(generation, "recovery secret stored");
            self.changed.notify_one();
        }
        Ok(())
    }

    /// The key of a secret, which is used now.
    pub(super) async fn derive_key(&self, secret: Secret, cluster: Uuid) -> io::Result<BackupKey> {
        let key = spawn_blocking(move || BackupKey::derive(&secret, cluster)).await?;
        Ok(BackupKey { first_used_ms: self.reader.now().0, ..key })
    }

    /// This server's keyring, in the order of [`Keyring::keys`].
    pub(super) async fn keys(&self) -> io::Result<Vec<BackupKey>> {
        let keyring = Arc::clone(&self.keyring);
        spawn_blocking(move || keyring.keys()).await?
    }

    /// Returns whether any key was new.
    async fn store_keys(&self, keys: Vec<BackupKey>) -> io::Result<bool> {
        let keyring = Arc::clone(&self.keyring);

        let has_changed = spawn_blocking(move || keyring.add(keys)).await??;
        if has_changed {
            debug!("keys of backups stored");
            self.changed.notify_one();
        }
        Ok(has_changed)
    }

    /// Stores keys on this server, and on a majority if one responds. The other servers get them later.
    pub(super) async fn share_keys(&self, keys: Vec<BackupKey>) -> io::Result<()> {
        if self.store_keys(keys).await? {
            self.compare_with_majority().await;
        }
        Ok(())
    }

    /// Fetches the secret and the keys of all servers that respond.
    pub(super) async fn compare_with_all(&self) {
        self.compare_with_each().count().await;
    }

    /// See [`rutter_core::Backups::secret_replaced_at`].
    pub async fn replaced_at(&self) -> Option<Timestamp> {
        self.stored().await.map(|stored| Timestamp(stored.generation))
    }

    /// Whether there is a secret, a root's key for it to protect, or a key of backups.
    async fn is_needed(&self) -> bool {
        matches!(self.reader.view().authority(), Ok(Some(_)))
            || self.stored().await.is_some()
            || self.keys().await.is_ok_and(|keys| !keys.is_empty())
    }

    /// The secret for a backup.
    ///
    /// This server may have missed a replacement. Every majority has a server that has not, so it asks one first.
    pub async fn current(&self) -> Option<Secret> {
        self.compare_with_majority().await;

        // The secret of `init` need not be on a majority.
        if self.stored().await.is_none() && self.is_needed().await {
            self.compare_with_all().await;
        }
        self.stored().await.map(|stored| stored.secret)
    }

    /// Returns when a majority agrees with this server, or when all comparisons have ended.
    async fn compare_with_majority(&self) {
        let mut comparisons = self.compare_with_each();
        let mut agreeing = Vec::new();

        while let Some(compared) = comparisons.next().await {
            if compared.is(Comparison::Same) {
                agreeing.push(compared.server.id);
            }
            if self.is_majority_with(&agreeing) {
                break;
            }
        }
    }

    /// Whether this server and these others are a majority of the voters.
    fn is_majority_with(&self, others: &[u64]) -> bool {
        let status = self.consensus.status();
        let counts = |server: &&Server| server.id == status.node_id || others.contains(&server.id);

        status.voters.iter().filter(counts).count() > status.voters.len() / 2
    }

    /// See [`rutter_core::Backups::replace_secret`].
    pub async fn replace(&self, secret: Option<Secret>) -> Result<Vec<SecretHolder>, BackupError> {
        // A server that is cut off may not know the present voters.
        self.reader.current(Consistency::Consistent).await?;

        let before: Vec<Compared> = self.compare_with_each().collect().await;
        if let Some(others) = self.missing_for_majority(&before, |it| it.status.is_some()) {
            return Err(BackupError::Refused(format!(
                "most servers must store the recovery secret, but those at {others} are unreachable; nothing changed. \
                 Start them"
            )));
        }
        let Some(secret) = secret else { return Ok(self.holders(before)) };

        // The time also puts this generation above that of an interrupted attempt, which only a failed server has.
        let of_others = before.iter().filter_map(|it| Some(it.status.as_ref()?.generation));
        let own = self.stored().await.map(|stored| stored.generation);
        let highest = of_others.chain(own).max().unwrap_or(0);
        let generation = self.reader.now().0.max(highest.saturating_add(1));

        let new = Stored { secret, generation };
        let version = new.version();
        let stored = self.store(new).await;
        stored.map_err(|error| unknown(format!("cannot store the recovery secret: {error}")))?;

        let after: Vec<Compared> = self.compare_with_each().collect().await;
        if self.stored().await.map(|stored| stored.version()) != Some(version) {
            return Err(unknown("another command has replaced the secret too".to_owned()));
        }
        match self.missing_for_majority(&after, |it| it.is(Comparison::Same)) {
            Some(others) => Err(unknown(format!("the servers at {others} have not stored it"))),
            None => Ok(self.holders(after)),
        }
    }

    /// The addresses of the servers that fail a test, unless a majority passes it.
    fn missing_for_majority(
        &self,
        others: &[Compared],
        passes: impl Fn(&Compared) -> bool,
    ) -> Option<String> {
        let (passed, failed): (Vec<_>, Vec<_>) = others.iter().partition(|it| passes(it));

        if self.is_majority_with(&Vec::from_iter(passed.iter().map(|it| it.server.id))) {
            return None;
        }
        Some(addresses(failed))
    }

    fn holders(&self, others: Vec<Compared>) -> Vec<SecretHolder> {
        let status = self.consensus.status();
        let own = all(&status).filter(|it| it.id == status.node_id).map(|server| SecretHolder {
            address: server.address.clone(),
            is_current: true,
            secret_file: self.scheduled_with.get().cloned(),
        });
        let others = others.into_iter().map(|other| SecretHolder {
            is_current: other.is(Comparison::Same),
            address: other.server.address,
            secret_file: other.status.and_then(|status| status.secret_file),
        });

        let mut holders = Vec::from_iter(own.chain(others));
        holders.sort_by(|one, other| one.address.cmp(&other.address));
        holders
    }

    /// Compares the secret with the other servers for ever, and reports secrets that no rule can reconcile.
    pub async fn maintain(self) {
        self.consensus.caught_up().await;

        let reporter = Reporter::immediate();
        let mut backoff = BACKOFF;
        loop {
            let mut others = Vec::new();
            if self.is_needed().await {
                others = self.compare_with_each().collect().await;
            }
            reporter.set(conflict(&others));

            let mut wait = backoff.next_wait();
            if others.iter().all(|other| other.is(Comparison::Same)) {
                backoff.reset();
                wait = PERIOD;
            }
            let _has_timed_out = tokio::time::timeout(wait, self.changed.notified()).await;
        }
    }

    fn compare_with_each(&self) -> FuturesUnordered<impl Future<Output = Compared>> {
        let status = self.consensus.status();
        let others = all(&status).filter(|server| server.id != status.node_id);

        others.cloned().map(|server| self.compare_with(server)).collect()
    }

    /// Leaves both servers with the newer of their secrets, and with the keys of both.
    async fn compare_with(&self, server: Server) -> Compared {
        let mut status = self.call(&server, self.offer().await.without_secret()).await;

        if status.as_ref().is_some_and(|status| {
            status.comparison() == Comparison::Older || status.keyrings_differ
        }) {
            status = self.call(&server, self.offer().await).await;
        }
        Compared { server, status }
    }

    async fn offer(&self) -> SecretOffer {
        let keys = self.keys().await.unwrap_or_default();
        let offer = SecretOffer {
            by: self.consensus.status().node_id,
            keyring_digest: Some(keyring::digest(&keys)),
            keyring: Some(BackupKeys { keys }),
            ..SecretOffer::default()
        };
        let Some(stored) = self.stored().await else { return offer };

        let Version { generation, digest } = stored.version();
        SecretOffer {
            generation,
            digest: Some(digest),
            secret: Some(stored.secret.0.to_string()),
            ..offer
        }
    }

    async fn call(&self, to: &Server, offer: SecretOffer) -> Option<SecretStatus> {
        let request = offer.encode_to_vec().into();
        let call = self.messenger.as_ref()?.call(to.clone(), Kind::RecoverySecret, request);

        let response = tokio::time::timeout(CALL_LIMIT, call).await;
        match response.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
            Ok(response) => SecretStatus::decode(response)
                .ok()
                .filter(|status| status.comparison() != Comparison::Refused),
            Err(error) => {
                debug!(server = to.address, %error, "recovery secret not compared");
                None
            }
        }
    }

    /// Stores the secret of another server, or sends it this server's, whichever is newer. Keys go both ways.
    async fn execute(&self, offer: SecretOffer) -> SecretStatus {
        let SecretOffer { by, generation, digest, secret, keyring_digest, keyring } = offer;

        // A removed server must neither learn the secret nor set it.
        let sender = all(&self.consensus.status()).find(|server| server.id == by).cloned();
        let Some(sender) = sender else { return SecretStatus::default() };

        let is_delivery = secret.is_some() || keyring.is_some();
        if let Some(secret) = secret
            && let Err(error) =
                self.store(Stored { secret: Secret(secret.into()), generation }).await
        {
            warn!(%error, "recovery secret not stored");
        }
        if let Some(BackupKeys { keys }) = keyring
            && let Err(error) = self.store_keys(keys).await
        {
            warn!(%error, "keys of backups not stored");
        }

        let own_keyring = keyring::digest(&self.keys().await.unwrap_or_default());
        let keyrings_differ = keyring_digest.is_some_and(|theirs| theirs != own_keyring);

        let theirs = digest.map(|digest| Version { generation, digest });
        let own = self.stored().await.map(|stored| stored.version());
        let mut comparison = compare(own.as_ref(), theirs.as_ref());

        // A delivery is never answered by another, so that two servers cannot keep each other busy.
        if (comparison == Comparison::Newer || keyrings_differ) && !is_delivery {
            let delivered = self.call(&sender, self.offer().await).await;
            if delivered.is_some_and(|status| status.comparison() == Comparison::Same) {
                comparison = Comparison::Same;
            }
        }

        SecretStatus {
            comparison: comparison.into(),
            generation: own.map_or(0, |own| own.generation),
            secret_file: self.scheduled_with.get().cloned(),
            keyrings_differ,
        }
    }
}

impl Handler for SecretExchange {
    fn answer(&self, _: Kind, request: Bytes) -> BoxFuture<'static, Bytes> {
        let this = self.clone();
        Box::pin(async move {
            let offer = SecretOffer::decode(request).unwrap_or_default();
            this.execute(offer).await.encode_to_vec().into()
        })
    }
}

fn compare(own: Option<&Version>, theirs: Option<&Version>) -> Comparison {
    if own == theirs {
        Comparison::Same
    } else if supersedes(own, theirs) {
        Comparison::Newer
    } else if supersedes(theirs, own) {
        Comparison::Older
    } else {
        Comparison::Conflicting
    }
}

fn conflict(others: &[Compared]) -> Option<Finding> {
    let conflicting = Vec::from_iter(others.iter().filter(|it| it.is(Comparison::Conflicting)));
    if conflicting.is_empty() {
        return None;
    }

    Some(FindingKind::RecoverySecretsDiffer.finding(format!(
        "its backups need another recovery secret than those of {}",
        addresses(conflicting)
    )))
}

fn addresses(servers: Vec<&Compared>) -> String {
    let mut addresses = Vec::from_iter(servers.into_iter().map(|it| it.server.address.as_str()));
    addresses.sort_unstable();
    addresses.join(", ")
}

/// The error if some servers may have the new secret, which they then pass on.
fn unknown(cause: String) -> BackupError {
    WriteError::Unknown(cause).into()
}
