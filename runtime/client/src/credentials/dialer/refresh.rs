//! Keeps a laptop's credentials current: the servers' addresses and the roots.
//!
//! The refresh has its own connection and task, so that it neither delays nor fails the command's requests. Only a
//! server that has a leader is believed, because a removed or partitioned server knows an older cluster.

use super::{Dialer, Endpoint, Role, Verified, chain_of, server_endpoints};
use crate::credentials::Credentials;
use crate::credentials::addresses::ServerReport;
use crate::credentials::command::{OWN_TOKEN, says_token_is_unknown};
use crate::credentials::roots;
use algorithms::sync::lock;
use bytes::Bytes;
use http::header::HOST;
use http::{Method, Request, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1::SendRequest;
use net::client::connection;
use rustls::pki_types::CertificateDer;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// Where a node serves the current roots, without a token.
const ROOTS_ROUTE: &str = "/v1/connect/ca/roots?pem=true";

/// The time between two refreshes of a command that keeps running.
const PERIOD: Duration = Duration::from_secs(60);

/// The timeout of each request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The most bytes of a response. The longest has the roots, each of less than 2 kB.
const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// Whether the user lets a command send the saved token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SavedToken {
    /// No flag or variable replaces it.
    InUse,
    /// The refresh then uses only routes that need no token.
    Unused,
}

#[derive(Deserialize)]
struct Admission {
    #[serde(rename = "HTTPSAddresses")]
    https_addresses: Vec<String>,
}

impl Dialer {
    /// Starts refreshing until the command ends, unless another of its clients does that already.
    pub(super) fn start_refreshing(self: &Arc<Self>, token: SavedToken) {
        self.command.refresh_started.call_once(|| {
            let dialer = Arc::clone(self);
            let unfinished = self.command.refreshed.clone().drop_guard();

            tokio::spawn(async move {
                dialer.refresh(token).await;
                drop(unfinished);

                loop {
                    sleep(PERIOD).await;
                    dialer.reload();
                    dialer.refresh(token).await;
                }
            });
        });
    }

    /// Whether a server says that the token does not exist. Any other outcome leaves the token the benefit of the doubt.
    pub(in crate::credentials) async fn is_token_unknown(self: &Arc<Self>) -> bool {
        let Some(mut server) = self.server_with_leader().await else { return false };
        let token = server.credentials.token.clone();

        match server.send(Method::GET, OWN_TOKEN, Some(&token), String::new()).await {
            Some((StatusCode::FORBIDDEN, body)) => says_token_is_unknown(OWN_TOKEN, &body),
            _ => false,
        }
    }

    /// Only the saved addresses are asked, so that an arbitrary agent cannot make the user trust a root of its own.
    pub(super) async fn fetch_roots(&self, endpoint: &Endpoint) -> Option<String> {
        if endpoint.role == Role::Configured {
            return None;
        }

        self.open_server(endpoint.clone()).await?.current_roots().await
    }

    async fn refresh(self: &Arc<Self>, token: SavedToken) {
        let Some(mut server) = self.server_with_leader().await else { return };
        let mut credentials = Credentials::clone(&server.credentials);
        let cluster = credentials.cluster();

        // The roots come first, because the report may wait for a write.
        if let Some(roots) = server.current_roots().await
            && roots::cluster_of(&roots).as_ref() == Some(&cluster)
            && roots::verify(
                &server.chain,
                &self.expected_name(&server.endpoint, &credentials),
                &roots,
            )
            .is_ok()
        {
            self.replace_roots(&credentials, roots);
        }

        let report = server.report(token).await;
        // With a read-only home directory, each command learns the servers again.
        let _not_saved = self.store.update(&cluster, |saved| saved.learn(&report));

        credentials.learn(&report);
        lock(&self.state).endpoints = server_endpoints(&credentials);
    }

    /// The first server that answers, or if that has no leader, the fastest server that has one.
    async fn server_with_leader(self: &Arc<Self>) -> Option<Server> {
        let endpoints = lock(&self.state).endpoints.clone();
        let mut endpoints = endpoints.into_iter().filter(|endpoint| endpoint.role == Role::Server);

        for endpoint in endpoints.by_ref() {
            let Some(mut server) = self.open_server(endpoint).await else { continue };
            if server.has_leader().await {
                return Some(server);
            }
            break;
        }

        let mut others = JoinSet::new();
        for endpoint in endpoints {
            let dialer = Arc::clone(self);
            others.spawn(async move {
                let mut server = dialer.open_server(endpoint).await?;
                server.has_leader().await.then_some(server)
            });
        }

        while let Some(outcome) = others.join_next().await {
            if let Ok(Some(server)) = outcome {
                return Some(server);
            }
        }
        None
    }

    async fn open_server(&self, endpoint: Endpoint) -> Option<Server> {
        let Verified { stream, credentials, .. } = self.open_verified(&endpoint).await.ok()?;
        let chain = chain_of(&stream).to_vec();
        let (sender, task) = connection::handshake(stream, true).await.ok()?;

        Some(Server { endpoint, credentials, chain, sender, _task: task })
    }
}

/// A connection to a node that has proved to belong to the cluster.
struct Server {
    endpoint: Endpoint,
    credentials: Arc<Credentials>,
    chain: Vec<CertificateDer<'static>>,
    sender: SendRequest<Full<Bytes>>,
    _task: connection::Task,
}

impl Server {
    async fn has_leader(&mut self) -> bool {
        self.get_json::<String>("/v1/status/leader").await.is_some_and(|leader| !leader.is_empty())
    }

    async fn current_roots(&mut self) -> Option<String> {
        String::from_utf8(self.get(ROOTS_ROUTE).await?.to_vec()).ok()
    }

    async fn report(&mut self, token: SavedToken) -> ServerReport {
        let reached = self.endpoint.transport.host_header().to_owned();
        let mut report = ServerReport { reached, ..ServerReport::default() };

        let present = match token {
            SavedToken::InUse => self.check_in().await,
            SavedToken::Unused => None,
        };

        if let Some(present) = present {
            report.present = present;
            if self.credentials.servers.iter().any(|saved| report.omits(saved)) {
                report.peers = self.peers().await;
            }
        } else {
            // A laptop whose token has ended should still find the cluster.
            report.peers = self.peers().await;
            report.assume_port(self.endpoint.transport.host_and_port().1);
        }

        report
    }

    /// Tells the servers this laptop's version, and returns their HTTPS addresses.
    async fn check_in(&mut self) -> Option<Vec<String>> {
        let token = self.credentials.token.clone();
        let body = json!({ "Version": env!("CARGO_PKG_VERSION") }).to_string();

        let (status, body) =
            self.send(Method::PUT, "/v1/rutter/admission", Some(&token), body).await?;
        let admission: Admission = serde_json::from_slice(&body).ok()?;

        Some(admission.https_addresses).filter(|present| status.is_success() && !present.is_empty())
    }

    /// The hosts of the servers in the replicated log; none if they are unknown.
    async fn peers(&mut self) -> Vec<IpAddr> {
        let peers = self.get_json::<Vec<SocketAddr>>("/v1/status/peers").await;

        peers.unwrap_or_default().iter().map(SocketAddr::ip).collect()
    }

    async fn get_json<T: DeserializeOwned>(&mut self, path: &str) -> Option<T> {
        serde_json::from_slice(&self.get(path).await?).ok()
    }

    async fn get(&mut self, path: &str) -> Option<Bytes> {
        let (status, body) = self.send(Method::GET, path, None, String::new()).await?;

        status.is_success().then_some(body)
    }

    async fn send(
        &mut self,
        method: Method,
        path: &str,
        token: Option<&str>,
        body: String,
    ) -> Option<(StatusCode, Bytes)> {
        let host = self.endpoint.transport.host_header();
        let mut request = Request::builder().method(method).uri(path).header(HOST, host);
        if let Some(token) = token {
            request = request.header("x-consul-token", net::secret::header_value(token).ok()?);
        }
        let request = request.body(Full::new(body.into())).ok()?;

        let exchange = async {
            self.sender.ready().await.ok()?;
            let (head, body) = self.sender.send_request(request).await.ok()?.into_parts();
            let body = Limited::new(body, MAX_RESPONSE_BYTES).collect().await.ok()?;

            Some((head.status, body.to_bytes()))
        };
        timeout(REQUEST_TIMEOUT, exchange).await.ok()?
    }
}
