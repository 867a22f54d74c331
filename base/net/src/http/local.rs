//! Requests of this process to its own service, without a connection.
//!
//! They work whichever addresses are served, and do not count as connections of a client.

use super::body::BodySpace;
use super::presence::Presence;
use super::seat::WaitFlag;
use super::{Request, Service, Shared, counted};
use bytes::{Bytes, BytesMut};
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
        let (head, mut body) =
            self.send_from(request.map(|()| Bytes::new()), PEER, None).await.into_parts();
        Ok(http::Response::from_parts(head, body.read(usize::MAX).await?))
    }

    /// Sends a request with a body, which `peer` may have passed on for a client.
    pub async fn send_from(
        &self,
        request: http::Request<Bytes>,
        peer: SocketAddr,
        client: Option<SocketAddr>,
    ) -> http::Response<LocalBody> {
        let (head, body) = request.into_parts();
        let request = Request {
            head,
            peer,
            forwarded_for: client.map(Box::new),
            given: Some(body.into()),
            body: None,
            space: BodySpace::empty(&self.shared.bodies, peer.ip()),
            wait_flag: WaitFlag::default(),
            presence: Presence::Local,
            received_at: Instant::now(),
        };
        let response = self.service.call(request).await;
        counted(response, peer.ip(), &self.shared)
            .map(|body| LocalBody { body, unread: BytesMut::new() })
    }
}

/// The body of a response to such a request.
pub struct LocalBody {
    body: super::Body,
    unread: BytesMut,
}

impl LocalBody {
    /// Reads this many bytes; less only at the end.
    pub async fn read(&mut self, length: usize) -> std::io::Result<Bytes> {
        // Each chunk is copied, which returns its room to the server.
        while self.unread.len() < length
            && let Some(frame) = self.body.frame().await
        {
            self.unread.extend_from_slice(frame?.data_ref().map_or(&[], |chunk| chunk));
        }
        Ok(self.unread.split_to(length.min(self.unread.len())).freeze())
    }
}
