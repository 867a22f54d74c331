//! Requests of this process to its own service, without a connection.
//!
//! They work whichever addresses are served, and do not count as connections of a client.

use super::body::BodySpace;
use super::dispatcher::WaitFlag;
use super::{Request, Service, Shared, counted};
use bytes::Bytes;
use http_body_util::BodyExt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Instant;

/// The address that the service sees.
const PEER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// A client of a service in this process.
#[derive(Clone)]
pub struct Local {
    service: Arc<dyn Service>,
    shared: Arc<Shared>,
}

impl Local {
    pub(super) fn new(service: Arc<dyn Service>, shared: Arc<Shared>) -> Local {
        Local { service, shared }
    }

    /// Sends a request without a body, and returns the whole response. It fails if the server has no room for that.
    pub async fn send(&self, request: http::Request<()>) -> std::io::Result<http::Response<Bytes>> {
        self.send_from(request.map(|()| Bytes::new()), PEER, None).await
    }

    /// The same with a body, for a request that `peer` may have passed on for a client.
    pub async fn send_from(
        &self,
        request: http::Request<Bytes>,
        peer: SocketAddr,
        client: Option<SocketAddr>,
    ) -> std::io::Result<http::Response<Bytes>> {
        let (head, body) = request.into_parts();
        let request = Request {
            head,
            peer,
            forwarded_for: client.map(Box::new),
            given: Some(body.into()),
            body: None,
            space: BodySpace::empty(&self.shared.bodies, peer.ip()),
            wait_flag: WaitFlag::default(),
            watch: None,
            received_at: Instant::now(),
        };
        let response = self.service.call(request).await;
        let (head, mut body) = counted(response, peer.ip(), &self.shared).into_parts();
        // Each piece is copied, which returns its room to the server.
        let mut whole = Vec::new();
        while let Some(frame) = body.frame().await {
            whole.extend_from_slice(frame?.data_ref().map_or(&[], |piece| piece));
        }
        Ok(http::Response::from_parts(head, whole.into()))
    }
}
