//! A running server, as the rest of the program sees it.

use super::rooms::Rooms;
use super::sizes;
use crate::access::Core;
use crate::agents::zones::ZoneOffer;
use crate::error::FatalError;
use crate::invitations::{Host, Inviter};
use crate::leader::damping::Damping;
use crate::leader::{Duties, own_node};
use crate::members::Members;
use crate::metrics::on_scrape;
use crate::protocol::servers::ClusterSettings;
use consensus::Consensus;
use prometheus_client::registry::Registry;
use rutter_core::{Backups, BoxFuture, CatalogAccess, Membership, Surroundings};
use std::sync::Arc;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// A running server of the catalog. Cloning shares it.
#[derive(Clone)]
pub struct Cluster {
    pub(super) consensus: Consensus,
    pub(super) access: CatalogAccess,
    pub(super) duties: Arc<Duties>,
    pub(super) own_node: watch::Sender<model::Node>,
    pub(super) surroundings: watch::Receiver<Surroundings>,
    pub(super) damping: Damping,
    pub(super) core: Core,
    pub(super) members: Arc<Members>,
    pub(super) rooms: Rooms,
    /// Receives the reason if this server must stop: it could not join the configured nodes, or it is a clone.
    pub(super) failure: watch::Receiver<Option<FatalError>>,
    pub(super) tasks: Arc<Vec<JoinHandle<()>>>,
}

impl Cluster {
    /// The interfaces to this server's catalog.
    pub fn access(&self) -> &CatalogAccess {
        &self.access
    }

    /// The facts about this node that its agent needs to keep its registrations in sync with the catalog
    /// (anti-entropy).
    pub fn surroundings(&self) -> watch::Receiver<Surroundings> {
        self.surroundings.clone()
    }

    /// The state of the log.
    pub fn status(&self) -> consensus::Status {
        self.consensus.status()
    }

    /// The other datacenters.
    pub fn wan(&self) -> Arc<dyn rutter_core::Wan> {
        Arc::clone(&self.rooms.wan) as _
    }

    /// The certificate authority.
    pub fn certificates(&self) -> Arc<dyn rutter_core::Certificates> {
        Arc::clone(&self.rooms.certificates) as _
    }

    /// The certificates for this server's load balancer.
    pub fn site_certificates(&self) -> Arc<dyn rutter_core::SiteCertificates> {
        Arc::new(crate::sites::OwnSites(Arc::clone(&self.access().reader)))
    }

    /// The members of the datacenter and the servers of the log.
    pub fn membership(&self) -> Arc<dyn Membership> {
        Arc::clone(&self.rooms.operator) as Arc<dyn Membership>
    }

    /// Saves and restores the catalog.
    pub fn backups(&self) -> Arc<dyn Backups> {
        Arc::clone(&self.rooms.backups) as Arc<dyn Backups>
    }

    /// Records that this server's scheduled backups use the secret in this file, so that a replacement of the recovery
    /// secret can say so. Only the first call has an effect.
    pub fn note_secret_file(&self, file: &std::path::Path) {
        self.rooms.backups.secret.scheduled_with.get_or_init(|| file.display().to_string());
    }

    /// Sets the API that executes the HTTP requests that client agents forward. Only the first call has an effect.
    pub fn serve_api(&self, api: Arc<dyn rutter_core::ServerApi>) {
        self.rooms.agents.api.get_or_init(|| api);
    }

    /// Sets the description of this server's DNS zones that client agents get from now on.
    pub fn offer_zones(&self, offer: ZoneOffer) {
        *algorithms::sync::lock(&self.rooms.agents.zones) = Some(offer);
    }

    /// Sets the blocks of this server that backups and new servers get from now on.
    pub fn share_settings(&self, settings: ClusterSettings) {
        self.rooms.settings.set_own(settings);
    }

    /// Admits invited machines from now on. Only the first call has an effect.
    pub fn serve_invitations(&self, host: Arc<dyn Host>) {
        self.rooms.reception.host.get_or_init(|| host);
    }

    /// Drafts this server's invitations.
    pub fn inviter(&self) -> Inviter {
        Inviter(Arc::clone(&self.rooms.reception))
    }

    /// Trusts the CAs of other datacenters, and creates this datacenter's CA if there is none.
    pub async fn trust(
        &self,
        peers: &[model::authority::PeerAuthority],
    ) -> Result<(), rutter_core::CertificateError> {
        self.rooms.signer.put_peers(peers).await
    }

    /// The value of [`model::acl::Token::home`] for the tokens of this datacenter's machines.
    pub fn home_of_tokens(&self) -> &str {
        self.rooms.signer.home_of_tokens()
    }

    /// This node's gossip; `None` if it has no port for it.
    pub fn gossip(&self) -> Option<gossip::Gossip> {
        self.members.gossip.clone()
    }

    /// Its gossip with the servers of all datacenters; `None` if it has no port for that.
    pub fn wan_gossip(&self) -> Option<gossip::Gossip> {
        self.members.wan.clone()
    }

    /// Replaces the metadata of this node.
    pub fn set_node_meta(&self, meta: Option<model::TextMap>) {
        own_node::set_meta(&self.own_node, meta);
    }

    /// Replaces the settings of flap damping, which apply while this server is the leader.
    pub fn configure_damping(&self, settings: catalog::damping::Settings) {
        self.damping.configure(settings);
    }

    /// Adds the metrics to a registry; `docs/manual/metrics.md` lists them.
    pub fn register(&self, registry: &mut Registry) {
        let published = Arc::clone(&self.core.published);
        let consensus = self.consensus.clone();
        let feeds = Arc::clone(&self.rooms.agents.feeds);
        self.core.metrics.register(registry);
        on_scrape(registry, move |encoder| sizes::encode(encoder, &published, &consensus, &feeds));

        self.damping.register(registry);
        crate::margins::register_overdue(registry, self.consensus.clone());
        self.rooms.certificates.register(registry, Some(Arc::clone(&self.rooms.signer)));

        let members = Arc::clone(&self.members);
        on_scrape(registry, move |encoder| crate::member_counts::encode(encoder, &members));
    }

    /// Waits until this server has caught up with the log and its own rows are in the catalog; it is then ready for
    /// requests. A server without a cluster waits until it has one.
    pub fn ready(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.duties.ready())
    }

    /// Waits for an error after which the process must exit.
    pub fn fatal(&self) -> BoxFuture<'static, FatalError> {
        let engine = self.consensus.fatal();
        let joining = rutter_core::first_failure(self.failure.clone());

        Box::pin(async move {
            tokio::select! {
                error = engine => FatalError::Log(error),
                error = joining => error,
            }
        })
    }

    /// Stops the duties, then the log, then the connections to others.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.duties.stop().await;
            self.tasks.iter().for_each(JoinHandle::abort);
            self.rooms.wan.remotes.stop();

            self.consensus.shutdown().await;
            self.members.shutdown().await;
            if let Some(wan) = &self.members.wan {
                wan.shutdown().await;
            }
        })
    }
}
