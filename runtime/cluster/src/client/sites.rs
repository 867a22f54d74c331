//! Asks this agent's server for the certificates of its load balancer. The other end is `agents/sites`.

use super::{Client, ClientState};
use crate::forward::route::TIMEOUT;
use crate::protocol::agents::Operation;
use crate::protocol::sites;
use crate::sites::{WAIT_LIMIT, unavailable};
use prost::Message;
use rutter_core::{BoxFuture, Delivery, DeliveryError, DeliveryRequest, SiteCertificates};
use std::sync::Arc;
use tokio::time::Instant;

struct RemoteSites(Arc<ClientState>);

impl Client {
    /// The certificates for this node's load balancer.
    pub fn site_certificates(&self) -> Arc<dyn SiteCertificates> {
        Arc::new(RemoteSites(Arc::clone(&self.shared)))
    }
}

impl SiteCertificates for RemoteSites {
    fn next(&self, request: DeliveryRequest) -> BoxFuture<'_, Result<Delivery, DeliveryError>> {
        Box::pin(async move {
            let request = Operation::DeliverSites(request.into()).own();
            let deadline = Instant::now() + TIMEOUT;

            let response = self
                .0
                .link
                .call_within(request, deadline, 2 * WAIT_LIMIT)
                .await
                .map_err(unavailable)?;

            let delivery = sites::Response::decode(response.bytes).ok().and_then(|it| it.read());
            delivery.ok_or_else(|| {
                DeliveryError::Unavailable("the server's response cannot be read".to_owned())
            })
        })
    }
}
