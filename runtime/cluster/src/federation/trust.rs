//! Keeps datacenters that were joined by invitation trusting each other. Each has its own CA.
//!
//! The leader of each datacenter reads the other catalogs, and copies two things into its own: their root certificates
//! (`roots`), and the tokens of their machines (`tokens`). While a datacenter is away, the copies stay as they are.
//!
//! Decision 0076.

mod roots;
mod tokens;

use crate::authority::Signer;
use crate::members::Members;
use catalog::acl::Change;
use catalog::{Command, Outcome, Reply, View, Watch};
use futures_util::future::join_all;
use model::authority::PeerAuthority;
use model::{Author, Origin, Owner, Tenant};
use rutter_core::{
    CatalogAccess, Consistency, FindingKind, Proposal, ReadError, RemoteDatacenter, Reporter, Wan,
    evaluate,
};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tracing::debug;

const WATCHED: [Watch; 2] = [Watch::Authority, Watch::Acl(Tenant::DEFAULT)];

/// The delay after a failure, and between two checks whether this server leads.
const RETRY: Duration = Duration::from_secs(1);

/// The delay after a round, in which further changes gather.
const GATHERING: Duration = Duration::from_millis(20);

/// The longest time between two rounds.
const PERIOD: Duration = Duration::from_secs(10);

/// The time to fetch rows from another datacenter.
const FETCH_LIMIT: Duration = Duration::from_secs(30);

/// The most tokens in one entry of the log.
const MAX_BATCH: usize = 64;

/// Why a round was not completed.
#[derive(Debug, thiserror::Error)]
enum Failure {
    /// One of the datacenters is unreachable or has no leader, which other findings report.
    #[error("{0}")]
    NotRead(#[from] ReadError),
    #[error("{0}")]
    NotWritten(String),
}

fn not_written(cause: impl ToString) -> Failure {
    Failure::NotWritten(cause.to_string())
}

/// A server's part in keeping the trust.
pub(crate) struct DatacenterTrust {
    pub access: CatalogAccess,
    pub members: Arc<Members>,
    pub signer: Arc<Signer>,
    pub wan: Arc<dyn Wan>,
}

impl DatacenterTrust {
    /// Never returns.
    pub async fn run(self) {
        loop {
            let remotes = self.wan.remotes();
            let following = join_all(remotes.iter().map(|remote| self.follow(remote)));

            tokio::select! {
                _ = async { tokio::join!(following, self.follow_exclusions()) } => {}
                () = self.wan.changed(&remotes) => {}
            }
        }
    }

    fn is_responsible(&self) -> bool {
        self.access.reader.leadership().is_leader
            && self.members.tls.as_ref().is_some_and(net::tls::Tls::has_issued_certificate)
    }

    async fn follow(&self, remote: &RemoteDatacenter) {
        let reporter = Reporter::new();

        loop {
            if !self.is_responsible() {
                reporter.clear();
                sleep(RETRY).await;
                continue;
            }

            // Subscribing before the round ensures that no change during the round is missed.
            let here = self.access.reader.subscribe(&WATCHED);
            let there = remote.access.reader.subscribe(&WATCHED);
            let result = self.copy_from(remote).await;

            if let Err(Failure::NotWritten(cause)) = &result {
                let detail = format!(
                    "the roots and tokens of the datacenter {} are not copied: {cause}",
                    remote.name
                );
                reporter.set([FindingKind::Datacenter.finding(detail)]);
            } else {
                reporter.clear();
            }
            if let Err(error) = result {
                debug!(datacenter = remote.name, %error, "roots and tokens not copied");
                sleep(RETRY).await;
                continue;
            }

            sleep(GATHERING).await;
            tokio::select! {
                () = here.changed() => {}
                () = there.changed() => {}
                () = sleep(PERIOD) => {}
            }
        }
    }

    async fn copy_from(&self, remote: &RemoteDatacenter) -> Result<(), Failure> {
        let own = self.access.reader.current(Consistency::Default).await?;
        let Ok(Some(our_authority)) = own.authority() else { return Ok(()) };

        let reader = &*remote.access.reader;
        let view = reader.current(Consistency::Default).await?;
        let their_authority =
            evaluate(reader, view, FETCH_LIMIT, |view| Ok(view.authority()?.cloned())).await?;
        let Some(their_authority) = their_authority else { return Ok(()) };

        let setup = &self.signer.setup;
        self.write_peers(
            &own,
            &roots::learned(setup, our_authority, &remote.name, &their_authority),
        )
        .await?;

        // If the peer is new, writing it has triggered the next round.
        if our_authority.peer(&remote.name).is_none_or(|peer| peer.is_shut_out) {
            return Ok(());
        }
        let changes = evaluate(reader, reader.view(), FETCH_LIMIT, |view| {
            tokens::differences(&remote.name, view, &own)
        })
        .await?;
        self.write_tokens(changes).await
    }

    /// Applies `operator shut-out`, which must also work for a datacenter that is gone.
    async fn follow_exclusions(&self) {
        let reader = &self.access.reader;
        let changes = reader.subscribe(&WATCHED);

        loop {
            let has_peers =
                matches!(reader.view().authority(), Ok(Some(row)) if !row.peers.is_empty());
            if !has_peers {
                changes.changed().await;
                continue;
            }

            if self.is_responsible()
                && let Err(error) = self.apply_exclusions(&reader.view()).await
            {
                debug!(%error, "exclusions of datacenters not applied");
                sleep(RETRY).await;
            }
            _ = timeout(PERIOD, changes.changed()).await;
        }
    }

    async fn apply_exclusions(&self, view: &View) -> Result<(), Failure> {
        let Ok(Some(authority)) = view.authority() else { return Ok(()) };

        // The other datacenters learn of an exclusion together with the roots.
        if self.signer.setup.primary.is_none() {
            self.write_peers(view, &roots::with_exclusions(authority, view)).await?;
        }

        for peer in authority.peers.iter().filter(|peer| peer.is_shut_out) {
            self.write_tokens(tokens::removals(&peer.datacenter, view)).await?;
        }
        Ok(())
    }

    /// Writes nothing if the authority has changed since this view. That change triggers the next round.
    async fn write_peers(&self, view: &View, peers: &[PeerAuthority]) -> Result<(), Failure> {
        if let Ok(Some(authority)) = view.authority() {
            self.signer.put_peers_into(authority, peers).await.map_err(not_written)?;
        }
        Ok(())
    }

    async fn write_tokens(&self, changes: Vec<Change>) -> Result<(), Failure> {
        let mut has_conflict = false;

        for batch in changes.chunks(MAX_BATCH) {
            let author =
                Author { actor: "replication".into(), origin: Origin::Leader, ..Author::default() };
            let commands = batch.iter().map(|change| Command::Acl(change.clone().into())).collect();
            let proposal = Proposal::reconcile(author, Owner::leader(), commands);

            match self.access.writer.propose(proposal).await.map_err(not_written)?.outcome {
                Outcome::Done(replies) => has_conflict |= replies.contains(&Reply::ConditionFailed),
                Outcome::Refused(refusal) => return Err(not_written(refusal)),
            }
        }

        if has_conflict {
            return Err(not_written(
                "a token here has the ID or the secret of one of them; delete it",
            ));
        }
        Ok(())
    }
}
