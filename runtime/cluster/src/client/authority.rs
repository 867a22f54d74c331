//! The certificate authority as a client agent reaches it: the roots are among its rows, and a server signs.

use super::{Shared, replicator, servers};
use crate::authority::Server;
use crate::forward::route::TIMEOUT;
use crate::local_state::LocalState;
use crate::protocol::agents::Operation as AgentOperation;
use crate::protocol::agents::Tokens;
use crate::protocol::authority::{Operation, Request, Signed, Signing};
use catalog::{Interest, Interests};
use model::authority::Authority;
use model::{Index, Row};
use prost::Message;
use rutter_core::{BoxFuture, CertificateError, Credential};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tokio::time::Instant;

/// The server that this agent follows.
pub(super) struct Remote {
    pub shared: Arc<Shared>,
    pub members: tokio::sync::watch::Receiver<Arc<Vec<gossip::Member>>>,
    /// Whether the agent holds the authority from now on. It does so only after the first use, because older servers
    /// do not know it.
    pub is_pinned: AtomicBool,
    /// The files with this node's secret, and its TLS; `None` for another datacenter.
    pub own: Option<(Arc<LocalState>, net::tls::Tls)>,
}

impl Remote {
    fn stored(&self) -> Option<Arc<Row<Authority>>> {
        self.shared.published.view.load().authority().ok().flatten().cloned()
    }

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

    /// Adds this node's secret to the request for its certificate; without TLS only the digest.
    fn prove(&self, signing: &mut Signing) -> Result<(), CertificateError> {
        let Some((kept, tls)) = &self.own else { return Ok(()) };
        let secret = kept.node_secret().map_err(|error| {
            CertificateError::Unavailable(format!("cannot write the file node-secret: {error}"))
        })?;
        signing.digest = catalog::acl::digest(secret).to_vec();
        signing.secret = tls.outgoing().0.then(|| Tokens { secrets: vec![secret.to_owned()] });
        Ok(())
    }

    async fn call(
        &self,
        credential: Credential,
        mut operation: Operation,
    ) -> Result<Signed, CertificateError> {
        // A repeated change could rotate twice.
        let is_repeatable = !matches!(operation, Operation::Configure(_));
        let is_for_node = matches!(&operation, Operation::Sign(it) if it.service.is_empty());
        if let (Operation::Sign(signing), true) = (&mut operation, is_for_node) {
            self.prove(signing)?;
        }
        let request =
            (AgentOperation::Authority(Request { operation: Some(operation) }), credential);
        let response = match is_repeatable {
            // Without a certificate, this agent may not be able to follow any server yet.
            true if is_for_node => {
                let server = servers::choose(
                    &self.members.borrow(),
                    self.shared.cluster(),
                    &[],
                    replicator::random(),
                );
                let server = server.ok_or_else(|| {
                    CertificateError::Unavailable("no server is known yet".to_owned())
                })?;
                self.shared.link.send(&server, request, TIMEOUT).await?
            }
            true => self.shared.link.call_repeatedly(|_| request.clone()).await?,
            false => self.shared.link.call(request, Instant::now() + TIMEOUT).await?,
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
