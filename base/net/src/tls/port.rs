//! TLS on a port, with settings that can be replaced while it serves. Established connections keep their keys.

use super::certificates::{NodeCertificate, has_name, is_of_service, names};
use super::ended::has_ended;
use super::refusal::Refusal;
use super::rejections::Rejections;
use super::settings::{BetweenNodes, OwnCertificate, Prepared};
use algorithms::sync::{ignore_poison, lock};
use rustls::pki_types::ServerName;
use rustls::server::Acceptor;
use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, RwLock};
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::{LazyConfigAcceptor, TlsAcceptor, TlsConnector, server};
use tracing::warn;

/// The first byte of a handshake.
pub const HANDSHAKE: u8 = 0x16;

/// The name by which HTTP/2 is negotiated.
pub const HTTP_2: &[u8] = b"h2";

/// The time for a handshake on the ports for clients.
pub const HANDSHAKE_LIMIT: Duration = Duration::from_secs(5);

/// How often the same cause of a refusal is logged.
const LOG_PERIOD: Duration = Duration::from_secs(60);

/// A connection with or without TLS.
pub type Connection = Box<dyn Duplex>;

/// What can be read and written.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

/// The TLS of one port; none by default. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Tls(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    prepared: RwLock<Option<Arc<Prepared>>>,
    refusals: AtomicU64,
    logged: Mutex<HashMap<&'static str, Instant>>,
    rejections: Rejections,
}

/// What the other end of a connection between nodes has presented.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Presented {
    /// No TLS.
    Plain,
    /// No certificate, because this port did not request one when the handshake began.
    Unasked,
    /// No certificate, although one was requested.
    Nothing,
    /// The certificate of a node.
    Node(NodeCertificate),
    /// A certificate with the name of the servers.
    Server,
    /// The same from the cluster's authority, which has ended. It admits only a server of the own log.
    EndedServer,
}

/// Whom a node dials.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expected<'e> {
    /// Any node.
    Node,
    /// A server of the own datacenter.
    Server,
    /// A server of the own log, whose certificate from the cluster's authority may have ended.
    ServerOfLog,
    /// A server with this name, of another datacenter.
    Distant(&'e str),
}

/// What another node may request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// Only a certificate.
    Applicant,
    /// What client agents do.
    Agent,
    /// Everything.
    Server,
}

/// The kinds of connection that a port accepts. It may accept both.
pub(crate) struct Accepts {
    pub tls: bool,
    pub plain: bool,
}

/// How this node makes its own connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OutgoingTls {
    /// Whether they use TLS.
    pub is_enabled: bool,
    /// A hash that identifies the certificate that they present, if any.
    pub certificate: Option<u64>,
}

impl Tls {
    /// Uses these settings for new connections.
    pub fn set(&self, prepared: Prepared) {
        *ignore_poison(self.0.prepared.write()) = Some(Arc::new(prepared));
    }

    fn prepared(&self) -> Option<Arc<Prepared>> {
        ignore_poison(self.0.prepared.read()).clone()
    }

    /// Whether a port for HTTP accepts plain text.
    pub(crate) fn accepts_plain(&self) -> bool {
        self.accepts().plain
    }

    /// The kinds of connection that a port for HTTP accepts.
    pub(crate) fn accepts(&self) -> Accepts {
        match self.prepared() {
            Some(prepared) => {
                Accepts { tls: prepared.server.is_some(), plain: prepared.settings.accepts_plain }
            }
            None => Accepts { tls: false, plain: true },
        }
    }

    /// How many connections were refused.
    pub fn refusals(&self) -> u64 {
        self.0.refusals.load(Ordering::Relaxed)
    }

    /// Counts a connection that was refused, and logs its cause unless that was just logged.
    pub fn refuse(&self, client: SocketAddr, refusal: &Refusal) {
        if matches!(refusal, Refusal::Io(_)) {
            return;
        }
        self.0.refusals.fetch_add(1, Ordering::Relaxed);
        let mut logged = lock(&self.0.logged);
        if logged.get(refusal.fix()).is_none_or(|at| at.elapsed() >= LOG_PERIOD) {
            logged.insert(refusal.fix(), Instant::now());
            warn!(%client, reason = %refusal, "connection refused");
        }
    }

    /// Makes the handshake as a server of HTTP, and selects HTTP/2 if the client offers it.
    ///
    /// With a fixed list of protocols, the library would refuse each client that offers only others.
    pub async fn accept<S: Duplex>(&self, stream: S) -> Result<server::TlsStream<S>, Refusal> {
        let config = self.prepared().and_then(|prepared| prepared.server.clone());
        let mut config = config.ok_or(Refusal::NoTlsHere)?;

        let begun = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        if begun.client_hello().alpn().is_some_and(|mut offered| offered.any(|it| it == HTTP_2)) {
            Arc::make_mut(&mut config).alpn_protocols = vec![HTTP_2.to_vec()];
        }
        Ok(begun.into_stream(config).await?)
    }

    /// Makes the handshake as a server of one protocol, which clients negotiate.
    pub async fn accept_for<S: Duplex>(
        &self,
        protocol: &[u8],
        stream: S,
    ) -> Result<server::TlsStream<S>, Refusal> {
        let config = self.prepared().and_then(|prepared| prepared.server.clone());
        let mut config = Arc::unwrap_or_clone(config.ok_or(Refusal::NoTlsHere)?);
        config.alpn_protocols = vec![protocol.to_vec()];
        Ok(TlsAcceptor::from(Arc::new(config)).accept(stream).await?)
    }

    /// Accepts another node with or without TLS, whichever it begins with.
    pub async fn accept_node(&self, stream: TcpStream) -> Result<(Connection, Presented), Refusal> {
        let mut first = [0];
        if stream.peek(&mut first).await? == 0 {
            // A TCP health check or an abandoned attempt says nothing about the TLS settings of the other end.
            return Err(Refusal::Io(std::io::ErrorKind::UnexpectedEof.into()));
        }
        if first != [HANDSHAKE] {
            return Ok((Box::new(stream), Presented::Plain));
        }

        let configured = self.prepared().and_then(|it| Some((it.server.clone()?, it)));
        let Some((config, prepared)) = configured else {
            // Anything that is not TLS shows the other end the cause.
            let _sent = stream.try_write(b"rutter has no certificate\n");
            drain(&stream).await;
            return Err(Refusal::NoTlsHere);
        };
        let stream = TlsAcceptor::from(config).accept(stream).await?;
        let name =
            prepared.settings.between_nodes.as_ref().map_or("", |between| &between.server_name);
        let presented = match stream.get_ref().1.peer_certificates().and_then(<[_]>::first) {
            None if prepared.settings.verifies_incoming => Presented::Nothing,
            None => Presented::Unasked,
            Some(certificate) if is_of_service(certificate) => return Err(Refusal::OfService),
            Some(certificate) if has_ended(certificate, prepared.settings.now()) => {
                if !has_name(certificate, name) || !prepared.settings.tolerates_ended_servers() {
                    return Err(Refusal::Expired);
                }
                Presented::EndedServer
            }
            Some(certificate) if has_name(certificate, name) => Presented::Server,
            Some(certificate) => Presented::Node(NodeCertificate::new(certificate, name)),
        };
        Ok((Box::new(stream), presented))
    }

    /// What a node may request under the present settings, which may have changed since it connected.
    pub fn role(&self, presented: &Presented) -> Result<Role, Refusal> {
        let prepared = self.prepared().filter(|prepared| prepared.settings.verifies_incoming);
        let Some(between) = prepared.as_ref().and_then(|it| it.settings.between_nodes.as_ref())
        else {
            return Ok(Role::Server);
        };
        match presented {
            Presented::Plain => Err(Refusal::Plain),
            Presented::EndedServer => Err(Refusal::Expired),
            Presented::Nothing if between.issues_certificates => Ok(Role::Applicant),
            // A server that was not asked must connect again. As an applicant, it would stay connected for ever, and
            // all its requests would be refused.
            Presented::Nothing | Presented::Unasked => Err(Refusal::NoCertificate),
            Presented::Node(it) if between.verifies_server_name || it.agent.is_some() => {
                Ok(Role::Agent)
            }
            Presented::Node(_) | Presented::Server => Ok(Role::Server),
        }
    }

    /// Whether only a node with the certificate of a server may act as one.
    pub fn verifies_servers(&self) -> bool {
        self.prepared().is_some_and(|it| {
            let between = it.settings.between_nodes.as_ref();
            it.settings.verifies_incoming
                && between.is_some_and(|between| between.verifies_server_name)
        })
    }

    /// Whether own connections use TLS, and which certificate they present. One that was made otherwise should be
    /// made again.
    pub fn outgoing(&self) -> OutgoingTls {
        let prepared = self.prepared().filter(|prepared| prepared.client.is_some());
        let identity = prepared.as_ref().and_then(|prepared| prepared.settings.identity.as_ref());
        // The serial number is in the first lines.
        let hash = identity
            .map(|it| BuildHasherDefault::<DefaultHasher>::new().hash_one(it.chain.pem.get(..128)));
        OutgoingTls { is_enabled: prepared.is_some(), certificate: hash }
    }

    /// Whether this node has yet to get its certificate, and with it the roots, from the cluster's authority.
    pub fn is_applicant(&self) -> bool {
        self.prepared().is_some_and(|it| it.applicant.is_some() && it.settings.identity.is_none())
    }

    /// Notes why a connection to a node has failed, in case that node has rejected this one's certificate.
    pub fn note_failure(&self, node: SocketAddr, refusal: &Refusal) {
        if let (Refusal::Rejected(_), Some(certificate)) = (refusal, self.issued_certificate()) {
            self.0.rejections.add(node, certificate);
        }
    }

    /// Waits until another node has rejected the certificate that this node has from the cluster's authority.
    pub async fn rejected(&self) {
        self.0.rejections.wait(|| self.issued_certificate()).await;
    }

    /// Whether this node's certificate is from the cluster's authority.
    pub fn has_issued_certificate(&self) -> bool {
        self.issued_certificate().is_some()
    }

    /// The hash of this node's certificate, if that is from the cluster's authority.
    fn issued_certificate(&self) -> Option<u64> {
        let own = self.prepared()?.settings.between_nodes.as_ref()?.own_certificate;
        if own == OwnCertificate::Configured {
            return None;
        }

        self.outgoing().certificate
    }

    /// Makes the handshake with another node, if own connections use TLS.
    pub async fn connect(
        &self,
        stream: TcpStream,
        expected: Expected<'_>,
    ) -> Result<Connection, Refusal> {
        let Some(prepared) = self.prepared() else { return Ok(Box::new(stream)) };
        let dialling = prepared.client.clone().zip(prepared.settings.between_nodes.as_ref());
        let Some((mut config, BetweenNodes { server_name, verifies_server_name, .. })) = dialling
        else {
            return Ok(Box::new(stream));
        };

        if let (Some(applicant), Some(certificate)) =
            (&prepared.applicant, self.issued_certificate())
            && self.0.rejections.has(stream.peer_addr()?, certificate)
        {
            config = Arc::clone(applicant);
        }

        let server_name = if let Expected::Distant(name) = expected { name } else { server_name };
        let name = ServerName::try_from(server_name.to_owned());
        let name = name.or_else(|_| stream.peer_addr().map(|address| address.ip().into()))?;
        let stream = TlsConnector::from(config).connect(name, stream).await.map_err(|error| {
            match Refusal::from(error) {
                Refusal::Plain => Refusal::NoTlsThere,
                other => other,
            }
        })?;
        match stream.get_ref().1.peer_certificates().and_then(<[_]>::first) {
            Some(certificate) if is_of_service(certificate) => Err(Refusal::OfService),
            Some(certificate)
                if expected != Expected::ServerOfLog
                    && has_ended(certificate, prepared.settings.now()) =>
            {
                Err(Refusal::Expired)
            }
            Some(certificate)
                if expected != Expected::Node
                    && *verifies_server_name
                    && !has_name(certificate, server_name) =>
            {
                Err(Refusal::WrongName {
                    found: names(certificate).join(", "),
                    expected: server_name.to_owned(),
                })
            }
            _ => Ok(Box::new(stream)),
        }
    }
}

/// Reads until the other end closes, for a moment. Closing with unread bytes would discard what was just sent.
pub(crate) async fn drain(stream: &TcpStream) {
    let reading = async {
        while stream.readable().await.is_ok() {
            match stream.try_read(&mut [0; 1024]) {
                Ok(1..) => {}
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {}
                Ok(0) | Err(_) => break,
            }
        }
    };
    let _still_open = tokio::time::timeout(Duration::from_millis(500), reading).await;
}
