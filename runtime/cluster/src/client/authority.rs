//! The certificate authority as a client agent uses it. The agent reads the root certificates from
//! its copy of the catalog, and asks a server to sign certificates.

use super::{ClientState, replicator, servers};
use crate::authority::Server;
use crate::forward::route::TIMEOUT;
use crate::local_state::LocalState;
use crate::protocol::agents::{Operation as AgentOperation, Tokens};
use crate::protocol::authority::{Operation, Request, Signed, Signing};
use catalog::{Interest, Interests};
use model::authority::Authority;
use model::{Index, Row};
use net::peers::Target;
use prost::Message;
use rutter_core::{BoxFuture, CertificateError, Credential};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tokio::time::Instant;

/// The server that this agent follows.
pub(super) struct Remote {
    pub shared: Arc<ClientState>,
    pub members: tokio::sync::watch::Receiver<Arc<Vec<gossip::Member>>>,
    /// Whether the authority's row is pinned in the agent's cache. It is pinned only at its first
    /// use, because most agents never need it.
    pub is_pinned: AtomicBool,
    /// `None` if this is the authority of another datacenter.
    pub proof: Option<NodeProof>,
}

/// What an agent needs to prove that a node's name is its own.
pub(super) struct NodeProof {
    /// The files with the node's secret.
    pub kept: Arc<LocalState>,
    pub tls: net::tls::Tls,
}

impl Remote {
    fn stored(&self) -> Option<Arc<Row<Authority>>> {
        self.shared.published.view.load().authority().ok().flatten().cloned()
    }

    /// The authority's row. The first use creates the authority if needed, and fetches the row.
    async fn held(&self) -> Result<Arc<Row<Authority>>, CertificateError> {
        let stored = self.stored();
        if stored.is_none() {
            self.call(Credential::OWN, Operation::Create(())).await?;
        }

        if !self.is_pinned.load(Relaxed) {
            let mut interests = Interests::default();
            interests.insert(Interest::Authority);
            self.shared.cache.lock().await.pin(&interests);
            self.is_pinned.store(true, Relaxed);
        }
        if let Some(stored) = stored {
            return Ok(stored);
        }

        let held = self.shared.hold(Interest::Authority, TIMEOUT).await;
        held.map_err(|error| CertificateError::Unavailable(error.to_string()))?;
        let late = || {
            CertificateError::Unavailable("the roots have not arrived yet; try again".to_owned())
        };
        self.stored().ok_or_else(late)
    }

    /// Adds this node's secret to the request for its certificate. Without TLS, only the secret's
    /// digest is sent.
    fn prove(&self, signing: &mut Signing) -> Result<(), CertificateError> {
        let Some(NodeProof { kept, tls }) = &self.proof else { return Ok(()) };
        let secret = kept.node_secret().map_err(|error| {
            CertificateError::Unavailable(format!("cannot write the file node-secret: {error}"))
        })?;

        signing.digest = catalog::acl::digest(secret).to_vec();
        let uses_tls = tls.outgoing().is_enabled;
        let secrets = [secret.to_owned()].into_iter().chain(kept.voucher()).collect();
        signing.secret = uses_tls.then_some(Tokens { secrets });
        Ok(())
    }

    /// A random server. With a closed gossip port, an agent knows only those of its last run.
    fn any_server(&self) -> Result<Target, CertificateError> {
        let members = self.shared.with_forgotten_servers(&self.members.borrow());
        servers::choose(&members, self.shared.cluster(), &[], replicator::random())
            .ok_or_else(|| CertificateError::Unavailable("no server is known yet".to_owned()))
    }

    /// Executes an operation at a server. Unless it signs this node's own certificate, also waits
    /// until the agent's rows show its effect.
    async fn call(
        &self,
        credential: Credential,
        mut operation: Operation,
    ) -> Result<Signed, CertificateError> {
        // Repeating a change of the configuration could rotate the root certificate twice.
        let is_repeatable = !matches!(operation, Operation::Configure(_));
        let is_for_node = matches!(&operation, Operation::Sign(it) if it.service.is_empty());
        if is_for_node && let Operation::Sign(signing) = &mut operation {
            self.prove(signing)?;
        }

        let link = &self.shared.link;
        let request = AgentOperation::Authority(Request { operation: Some(operation) })
            .authorized_by(credential);
        let response = if is_for_node {
            // Without a certificate, this agent may not be able to follow any server yet.
            let server = self.any_server()?;
            link.send(&server, request, TIMEOUT).await?
        } else if is_repeatable {
            link.call_repeatedly(|_| request.clone()).await?
        } else {
            link.call(request, Instant::now() + TIMEOUT).await?
        };

        let signed = Signed::decode(response.bytes);
        let signed = signed.map_err(|error| CertificateError::Unavailable(error.to_string()))?;
        if !is_for_node {
            self.shared.reach(Index(signed.index)).await;
        }
        Ok(signed)
    }
}

impl Server for Remote {
    fn authority(&self) -> BoxFuture<'_, Result<Arc<Row<Authority>>, CertificateError>> {
        Box::pin(self.held())
    }

    fn execute(
        &self,
        credential: Credential,
        operation: Operation,
    ) -> BoxFuture<'_, Result<Signed, CertificateError>> {
        Box::pin(self.call(credential, operation))
    }
}
