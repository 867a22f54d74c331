//! What a server does as the authority. Every server signs with its own copy of the key, also without a leader.

use super::chain;
use super::exchange::{Exchange, NotFetched};
use super::keys::Keys;
use super::rotation::{self, BACKDATED_SECONDS};
use super::terms::{self, Requester};
use super::{AuthoritySetup, CLOCK_PERIOD, Server, refused, unavailable};
use crate::clock::{COMPARISON_WAIT, Clock};
use crate::network::{Handler, Messenger};
use crate::protocol::authority::{Operation, Signed, Signing};
use catalog::{Command, Outcome, Reply, Watch};
use consensus::Consensus;
use model::authority::{Authority, PeerAuthority, Root, Settings};
use model::{Author, Index, Origin, Owner, Row};
use pki::{Certificate, Issuer, Key, PublicKey, Terms};
use rutter_core::{
    AuthorityChange, BoxFuture, CatalogAccess, CertificateError, Consistency, Credential, Finding,
    FindingKind, Proposal, Reporter,
};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tracing::{error, info, warn};

/// The time between two attempts to get a missing key, or to remove a root.
const RETRY: Duration = Duration::from_secs(5);

/// A warning is logged when the active root expires in fewer than this many seconds.
const WARNING_SECONDS: i64 = 30 * 24 * 3600;

/// A problem that lasts is logged this often.
const REPORT_PERIOD: Duration = Duration::from_secs(3600);

/// How often a change is computed again because another was committed first.
const MAX_ATTEMPTS: usize = 4;

const ROTATE: &str = "run `rutter connect ca rotate`";
const FORCE: &str = "run `rutter connect ca rotate -force-without-cross-signing`";

/// The authority on a server.
pub(crate) struct Signer {
    pub setup: AuthoritySetup,
    access: CatalogAccess,
    clock: Arc<Clock>,
    exchange: Exchange,
    /// Held during a change, so that concurrent first requests make one key.
    changing: tokio::sync::Mutex<()>,
}

impl Signer {
    pub fn new(
        setup: AuthoritySetup,
        data: Option<PathBuf>,
        access: CatalogAccess,
        clock: Arc<Clock>,
        consensus: Consensus,
        messenger: Option<Arc<dyn Messenger>>,
    ) -> Arc<Signer> {
        let exchange = Exchange { keys: Arc::new(Keys::open(data)), consensus, messenger };
        Arc::new(Signer { setup, access, clock, exchange, changing: Default::default() })
    }

    /// The authority for this node's own clients.
    pub fn local(self: &Arc<Self>, node: String) -> Arc<super::Local> {
        super::Local::new(Arc::clone(&self.access.reader), Arc::<Signer>::clone(self), node)
    }

    /// Handles the requests of other servers about keys.
    pub fn key_handler(&self) -> Arc<dyn Handler> {
        Arc::new(self.exchange.clone())
    }

    /// Whether there is an active root whose key is not here.
    pub(super) fn lacks_key(&self) -> bool {
        let lacks = |root: &Root| self.exchange.keys.get(&root.key).is_none();
        self.stored().is_some_and(|row| row.active().is_some_and(lacks))
    }

    /// The problem to report to operators if this server lacks the key of the active root and cannot fetch it now.
    pub async fn finding(&self) -> Option<Finding> {
        if !self.is_enabled() {
            return None;
        }

        let authority = self.stored()?;
        let root = authority.active()?;

        let (cause, remedy) = match self.exchange.fetch(&root.key).await.err()? {
            NotFetched::Lost => (
                "no server has the key of the active root".to_owned(),
                format!("{FORCE}, or restore a complete snapshot with its secret"),
            ),
            NotFetched::Unreached(servers) => (
                format!(
                    "only the servers at {} may have the key of the active root",
                    servers.join(", ")
                ),
                format!("start them, or if they are gone for good {FORCE}"),
            ),
        };

        let text = format!("{cause}, so the certificate authority cannot sign with that root");
        Some(FindingKind::RootKeyMissing.finding(text).with_remedy(remedy))
    }

    /// Stores the key of a root on a majority of the servers. It is removed after a day unless a root needs it.
    pub async fn keep_key(&self, key: Key) -> Result<(), CertificateError> {
        self.exchange.spread(key).await.map_err(unavailable)
    }

    /// The time of day in seconds since 1970.
    async fn now(&self) -> i64 {
        // If the comparison with the other servers takes too long, this server's own clock is used.
        let _ = tokio::time::timeout(COMPARISON_WAIT, self.clock.known()).await;
        (self.clock.time_of_day().0 / 1000).cast_signed()
    }

    fn is_enabled(&self) -> bool {
        self.setup.is_enabled.load(std::sync::atomic::Ordering::Relaxed)
    }

    fn stored(&self) -> Option<Arc<Row<Authority>>> {
        self.access.reader.view().authority().ok().flatten().cloned()
    }

    /// Executes the request of a client agent.
    pub async fn for_agent(&self, operation: Operation) -> Result<Signed, CertificateError> {
        self.execute(operation, Requester::Agent).await
    }

    async fn execute(
        &self,
        operation: Operation,
        requester: Requester,
    ) -> Result<Signed, CertificateError> {
        let authority = match operation {
            Operation::Create(()) => self.get_or_create().await?,
            Operation::Sign(signing) => {
                return self.sign(&*self.get_or_create().await?, &signing, requester).await;
            }
            Operation::Configure(change) => {
                self.get_or_create().await?;
                let change = change.read().ok_or_else(|| refused("unreadable settings"))?;
                self.change(Some(change)).await?
            }
            // The restore that follows brings the authority, so none is created for it.
            Operation::KeepKey(pem) => {
                let key = Key::from_pem(pem.secrets.concat().as_bytes()).map_err(refused)?;
                return self.keep_key(key).await.map(|()| Signed::default());
            }
        };

        Ok(Signed { index: authority.modified.0, ..Signed::default() })
    }

    /// Returns the authority, and creates it at its first use.
    async fn get_or_create(&self) -> Result<Arc<Row<Authority>>, CertificateError> {
        if !self.is_enabled() {
            return Err(CertificateError::Disabled);
        }

        match self.stored() {
            Some(row) => Ok(row),
            None => self.change(None).await,
        }
    }

    /// Applies a change by compare-and-set. With `None`, only creates the authority if it does not exist yet.
    async fn change(
        &self,
        change: Option<AuthorityChange>,
    ) -> Result<Arc<Row<Authority>>, CertificateError> {
        // Catch up with the leader before taking the lock. Without a leader, concurrent requests then time out together
        // instead of one after another.
        self.access.reader.current(Consistency::Default).await.map_err(unavailable)?;
        let _changing = self.changing.lock().await;

        for _ in 0..MAX_ATTEMPTS {
            let old = self.stored();
            let desired = match (&old, &change) {
                (Some(row), None) => return Ok(Arc::clone(row)),
                (None, None) => self.setup.first.clone(),
                (_, Some(change)) => change.clone(),
            };

            let unchanged = old.as_ref().map_or(Index(0), |row| row.modified);
            if desired.unchanged.is_some_and(|index| index != unchanged) {
                return Err(refused(format!(
                    "the configuration was modified at index {unchanged}; nothing was changed"
                )));
            }

            let before = match old {
                Some(row) => row.claim.clone(),
                None => self.empty_authority(),
            };
            let active = self.issuer(&before).await;
            let old_root = before.active().map(|it| it.id.clone());
            let now = self.now().await;

            // Generating an RSA key takes seconds.
            let compute = move || {
                rotation::next(before, &desired, active.as_ref().map_err(Clone::clone), now)
            };
            let (next, key) = tokio::task::spawn_blocking(compute).await.map_err(unavailable)??;

            // The key is stored first, so that no root is committed without it.
            if let Some(key) = key {
                if old_root.is_none() {
                    // Each failed attempt to create the authority has left a key file. They are pruned here, because
                    // `maintain` does nothing until a root exists.
                    let keys = Arc::clone(&self.exchange.keys);
                    _ = tokio::task::spawn_blocking(move || keys.prune(&[])).await;
                }
                self.exchange.spread(key).await.map_err(unavailable)?;
            }

            let new_root = next.active().map(|root| root.id.clone());
            let is_written = self.write(next, unchanged).await?;
            if is_written && let Some(row) = self.stored() {
                if new_root != old_root
                    && let Some(root) = new_root
                {
                    info!(%root, "the certificate authority has a new root");
                }
                return Ok(row);
            }
        }

        Err(unavailable("other changes of the CA were faster; nothing was changed, try again"))
    }

    /// Stores the CAs of other datacenters, in place of earlier CAs of the same datacenters.
    pub async fn put_peers(&self, peers: &[PeerAuthority]) -> Result<(), CertificateError> {
        for _ in 0..MAX_ATTEMPTS {
            if self.put_peers_into(&*self.get_or_create().await?, peers).await? {
                return Ok(());
            }
        }

        Err(unavailable("other changes of the CA were faster; try again"))
    }

    /// Stores the CAs of other datacenters. Returns false if the authority has changed since `old` was read.
    pub async fn put_peers_into(
        &self,
        old: &Row<Authority>,
        peers: &[PeerAuthority],
    ) -> Result<bool, CertificateError> {
        // Every write makes all nodes renew their certificates.
        if peers.iter().all(|peer| old.peers.contains(peer)) {
            return Ok(true);
        }

        let mut next = old.claim.clone();
        next.peers.retain(|known| peers.iter().all(|new| new.datacenter != known.datacenter));
        next.peers.extend_from_slice(peers);
        self.write(next, old.modified).await
    }

    /// This datacenter's name if it was founded by invitation, and so owns the tokens of its machines. Otherwise empty.
    pub fn home_of_tokens(&self) -> &str {
        let has_peers = self.stored().is_some_and(|row| !row.peers.is_empty());

        if has_peers && self.setup.primary.is_some() { &self.setup.datacenter } else { "" }
    }

    fn empty_authority(&self) -> Authority {
        let cluster_id =
            self.setup.cluster_id.clone().unwrap_or_else(|| uuid::Uuid::new_v4().to_string());

        Authority { cluster_id: cluster_id.into(), ..Authority::default() }
    }

    /// Writes the authority if it was last modified at the index `unchanged`. Returns whether it was written.
    async fn write(
        &self,
        authority: Authority,
        unchanged: Index,
    ) -> Result<bool, CertificateError> {
        // Not `Origin::Leader`: such writes are not forwarded, and any server may get the request.
        let author =
            Author { actor: "authority".into(), origin: Origin::Http, ..Author::default() };
        let commands = vec![Command::PutAuthority(Box::new(authority), unchanged)];
        let proposal = Proposal::reconcile(author, Owner::leader(), commands);

        let committed = self.access.writer.propose(proposal).await.map_err(unavailable)?;
        self.access.reader.reached(committed.index).await;

        match committed.outcome {
            Outcome::Done(replies) => Ok(!replies.contains(&Reply::ConditionFailed)),
            Outcome::Refused(refusal) => Err(unavailable(refusal)),
        }
    }

    /// The active root with its key.
    pub async fn issuer(&self, authority: &Authority) -> Result<Issuer, CertificateError> {
        let root = authority.active().ok_or_else(|| unavailable("the CA has no root"))?;
        let key = self.exchange.fetch(&root.key).await.map_err(|cause| {
            let file = format!("ca/{}.pem", root.key);
            unavailable(match cause {
                NotFetched::Lost => format!(
                    "the key of the active root is lost: no server has {file} in its data directory. Restore a \
                     complete snapshot with its secret, put the file back and restart that server, or {FORCE}"
                ),
                NotFetched::Unreached(servers) => format!(
                    "this server lacks the key of the active root ({file}), and did not get it from {}. Start them, or \
                     if they are gone for good, {FORCE}",
                    servers.join(", ")
                ),
            })
        })?;

        issuer_with(root, &key).map_err(unavailable)
    }

    /// A root with its key, if that is on this server.
    fn local_issuer(&self, root: &Root) -> Option<Issuer> {
        issuer_with(root, &self.exchange.keys.get(&root.key)?).ok()
    }

    /// The root that signs a certificate, with its position in the list.
    ///
    /// If the key of the active root is missing, a node gets its certificate from the newest listed root whose key is
    /// here. Otherwise the cluster would lose its leader, which it needs in order to get a new root.
    async fn signing_root(
        &self,
        authority: &Authority,
        is_for_node: bool,
    ) -> Result<(usize, Issuer), CertificateError> {
        match self.issuer(authority).await {
            Ok(issuer) => Ok((authority.roots.len() - 1, issuer)),
            Err(missing) if is_for_node => {
                let mut listed = authority.roots.iter().enumerate().rev();
                listed.find_map(|(at, root)| Some((at, self.local_issuer(root)?))).ok_or(missing)
            }
            Err(missing) => Err(missing),
        }
    }

    async fn sign(
        &self,
        authority: &Row<Authority>,
        signing: &Signing,
        requester: Requester,
    ) -> Result<Signed, CertificateError> {
        let names = terms::names(signing, requester, &self.setup, &authority.trust_domain())?;
        let subject = PublicKey::from_der(&signing.public_key).map_err(refused)?;
        let is_for_node = signing.service.is_empty();
        let (position, issuer) = self.signing_root(authority, is_for_node).await?;

        let now = self.now().await;
        let root_end = authority.roots[position].not_after;
        if root_end <= now {
            return Err(unavailable(format!("the active root has expired; {ROTATE}")));
        }

        let terms = Terms {
            serial: pki::random_serial().map_err(unavailable)?,
            not_before: now - BACKDATED_SECONDS,
            not_after: now.saturating_add(authority.settings.leaf_lifetime).min(root_end),
            ..names
        };
        let mut chain = issuer.sign(&terms, &subject).map_err(refused)?.pem();
        chain.extend(chain::stored_links(authority, position));

        let mut roots = String::new();
        if is_for_node {
            let issuer_of = |root: &Root| self.local_issuer(root);
            chain += &chain::direct_links(authority, position, issuer_of, now..terms.not_after);
            roots = authority.roots_pem();
        }

        // Only servers talk to laptops and to other datacenters.
        let mut peer_roots = String::new();
        if is_for_node && requester == Requester::Server {
            chain.extend(authority.bridges.iter().rev().map(|link| link.as_str()));
            peer_roots = authority.peer_roots_pem();
        }

        // The receiver renews its certificate when the active root differs from this ID. So name the active root even
        // if a former root has signed, or the receiver would renew at once.
        let root = authority.active().map(|root| root.id.to_string()).unwrap_or_default();

        Ok(Signed {
            chain,
            uri: terms.uri.unwrap_or_default(),
            root,
            index: authority.modified.0,
            roots,
            peer_roots,
        })
    }

    /// Fetches the key of the active root and warns before that root expires. On the leader, also replaces the root in
    /// time and removes former roots. Never returns.
    pub async fn maintain(self: Arc<Self>) {
        let changes = self.access.reader.subscribe(&[Watch::Authority]);
        let mut problems = ProblemLog::default();
        let rotations = Reporter::new();

        // Until this server has caught up with the log, its catalog may name a root that was replaced long ago.
        self.exchange.consensus.caught_up().await;

        loop {
            let Some(authority) = self.stored() else {
                changes.changed().await;
                continue;
            };

            let missing = self.issuer(&authority).await.err().map(|error| error.to_string());
            let now = self.now().await;
            let pause = if missing.is_some() { RETRY } else { CLOCK_PERIOD };
            let seconds_left = authority.active().map_or(0, |root| root.not_after - now);
            problems.report(missing, seconds_left);

            let pause = pause.min(self.rotate_if_due(&authority, now, &rotations).await);
            let next_removal = self.prune(authority, now).await;
            _ = tokio::time::timeout(next_removal.min(pause), changes.changed()).await;
        }
    }

    /// On the leader, replaces the active root if it expires soon. Returns how long to wait before checking again.
    async fn rotate_if_due(
        &self,
        authority: &Row<Authority>,
        now: i64,
        reporter: &Reporter,
    ) -> Duration {
        let Some(root) = authority.active() else { return Duration::MAX };
        let seconds_left = rotation::due_at(root) - now;
        if seconds_left > 0 {
            reporter.clear();
            return Duration::from_secs(seconds_left.unsigned_abs());
        }

        // A root that has ended cannot sign the next.
        let settings = Settings { is_forced: root.not_after <= now, ..authority.settings.clone() };
        let change = AuthorityChange {
            settings,
            rotates: true,
            unchanged: Some(authority.modified),
            ..AuthorityChange::default()
        };

        if self.access.reader.leadership().is_leader
            && let Err(error) = self.change(Some(change)).await
        {
            error!(%error, "the root ends soon, and was not replaced");
            let detail = format!("the root of the CA expires soon, and was not replaced: {error}");
            reporter.set([FindingKind::CertificateNotRenewed.finding(detail).with_remedy(ROTATE)]);
            return CLOCK_PERIOD;
        }

        reporter.clear();
        RETRY
    }

    /// Removes former roots and their keys. Returns the time until the next root is to be removed.
    async fn prune(&self, authority: Arc<Row<Authority>>, now: i64) -> Duration {
        // While the key of the active root is missing, the nodes depend on a former one.
        let may_remove = self.access.reader.leadership().is_leader && !self.lacks_key();
        if may_remove
            && let Some(next) = rotation::pruned(&authority, now)
            && let Err(error) = self.write(next, authority.modified).await
        {
            warn!(%error, "former roots not removed");
        }

        let next_removal = authority.roots.iter().filter_map(|root| root.listed_until).min();

        let keys = Arc::clone(&self.exchange.keys);
        let prune = move || {
            keys.prune(&authority.roots.iter().map(|it| it.key.as_str()).collect::<Vec<_>>())
        };
        _ = tokio::task::spawn_blocking(prune).await;

        match next_removal {
            None => Duration::MAX,
            Some(until) if until <= now => RETRY,
            Some(until) => Duration::from_secs(until.abs_diff(now)),
        }
    }
}

/// Logs the problems of the active root, and repeats a lasting problem only once in [`REPORT_PERIOD`].
#[derive(Default)]
struct ProblemLog {
    last_error: String,
    last_logged: Option<Instant>,
}

impl ProblemLog {
    /// `missing` says why the key of the root is not here, and `seconds_left` is the time until the root expires.
    fn report(&mut self, missing: Option<String>, seconds_left: i64) {
        let is_missing = missing.is_some();
        let error = match missing {
            Some(error) => error,
            None if seconds_left < WARNING_SECONDS => format!(
                "the active root expires in {} days; the leader replaces it in time, or {ROTATE}",
                seconds_left.max(0) / 86_400
            ),
            None => return,
        };

        let is_recent = self.last_logged.is_some_and(|at| at.elapsed() <= REPORT_PERIOD);
        if is_recent && error == self.last_error {
            return;
        }

        if is_missing {
            error!(error, "this server cannot sign certificates");
        } else {
            warn!(error, "the certificate authority needs a new root");
        }

        self.last_error = error;
        self.last_logged = Some(Instant::now());
    }
}

fn issuer_with(root: &Root, key: &str) -> Result<Issuer, pki::Error> {
    Issuer::new(Certificate::from_pem(root.certificate.as_bytes())?, Key::from_pem(key.as_bytes())?)
}

impl Server for Signer {
    fn authority(&self) -> BoxFuture<'_, Result<Arc<Row<Authority>>, CertificateError>> {
        Box::pin(self.get_or_create())
    }

    fn execute(
        &self,
        _: Credential,
        operation: Operation,
    ) -> BoxFuture<'_, Result<Signed, CertificateError>> {
        Box::pin(self.execute(operation, Requester::Server))
    }
}
