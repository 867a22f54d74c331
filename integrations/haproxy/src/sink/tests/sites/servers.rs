//! A CA, servers that deliver its certificates, and a client that verifies them.

use algorithms::sync::lock;
use model::Timestamp;
use model::acl::Secret;
use model::site::{Challenge, Fingerprint};
use pki::{Algorithm, Issuer, Key, Purpose, Terms};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use rutter_core::{BoxFuture, DeliveredCertificate, Delivery, DeliveryError, DeliveryRequest};
use rutter_core::{KeyGrant, SiteCertificates};
use sha2::{Digest, Sha256};
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::ops::Range;
use std::sync::{Arc, LazyLock, Mutex};
use tokio::sync::watch;

const DAY: i64 = 86_400;

/// The most keys in one response.
const PAGE: usize = 100;

static CA: LazyLock<Issuer> = LazyLock::new(|| {
    let purpose = Purpose::Authority { permitted: Vec::new() };
    let terms = Terms { purpose, ..terms("CA", -1000..1000) };

    Issuer::root(&terms, Key::generate(Algorithm::P256).unwrap()).unwrap()
});

fn terms(common_name: &str, days: Range<i64>) -> Terms {
    let now = jiff::Timestamp::now().as_second();

    Terms {
        common_name: common_name.to_owned(),
        serial: pki::random_serial().unwrap(),
        not_before: now + days.start * DAY,
        not_after: now + days.end * DAY,
        ..Terms::default()
    }
}

/// A certificate for these names, with an ECDSA key.
pub fn issue(names: &str) -> DeliveredCertificate {
    issue_with(names, Algorithm::P256, -1..90)
}

/// A certificate that is valid for these days, counted from today.
pub fn issue_with(names: &str, algorithm: Algorithm, days: Range<i64>) -> DeliveredCertificate {
    let dns_names = Vec::from_iter(names.split(' ').map(str::to_owned));
    let terms = Terms { dns_names, ..terms("a site", days) };
    let key = Key::generate(algorithm).unwrap();
    let pem = CA.sign(&terms, &key.public()).unwrap().pem() + &key.pem();

    let der = CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
    DeliveredCertificate {
        fingerprint: Fingerprint(Sha256::digest(&der).into()),
        names: terms.dns_names.iter().map(|name| name.parse().unwrap()).collect(),
        expires: Timestamp(u64::try_from(terms.not_after).unwrap() * 1000),
        pem: Some(Secret(pem.into())),
    }
}

pub fn pem(certificate: &DeliveredCertificate) -> &str {
    &certificate.pem.as_ref().unwrap().0
}

/// The same certificate with a key that does not belong to it.
pub fn with_wrong_key(certificate: DeliveredCertificate) -> DeliveredCertificate {
    let (chain, _) = pem(&certificate).split_once("-----BEGIN EC PRIVATE").unwrap();
    let text = format!("{chain}{}", Key::generate(Algorithm::P256).unwrap().pem());

    DeliveredCertificate { pem: Some(Secret(text.into())), ..certificate }
}

/// The same certificate with a chain that is too long for HAProxy's socket.
pub fn with_long_chain(certificate: DeliveredCertificate) -> DeliveredCertificate {
    let text = format!("{}{}", pem(&certificate), CA.certificate().pem().repeat(35));

    DeliveredCertificate { pem: Some(Secret(text.into())), ..certificate }
}

/// The servers of a cluster.
pub struct Servers {
    state: watch::Sender<State>,
    pub requests: Mutex<Vec<DeliveryRequest>>,
}

#[derive(Clone)]
struct State {
    delivery: Delivery,
    error: Option<DeliveryError>,
}

impl Servers {
    pub fn new() -> Arc<Servers> {
        let delivery = Delivery { granted: KeyGrant::All, ..Delivery::default() };
        let state = watch::Sender::new(State { delivery, error: None });

        Arc::new(Servers { state, requests: Mutex::default() })
    }

    pub fn change(&self, change: impl FnOnce(&mut Delivery)) {
        self.state.send_modify(|state| {
            change(&mut state.delivery);
            state.delivery.version += 1;
        });
    }

    pub fn deliver(&self, certificates: &[&DeliveredCertificate]) {
        self.change(|it| it.certificates = certificates.iter().copied().cloned().collect());
    }

    /// Makes these tokens of a host pending. The response to each is `TOKEN.thumb`.
    pub fn challenge(&self, host: &str, tokens: &[&str]) {
        let challenges = tokens.iter().map(|token| {
            Challenge::new(host.parse().unwrap(), token, &format!("{token}.thumb")).unwrap()
        });

        self.change(|it| it.challenges = challenges.collect());
    }

    pub fn fail(&self, error: Option<DeliveryError>) {
        self.state.send_modify(|state| {
            state.error = error;
            // Real servers respond after a minute in any case.
            state.delivery.version += 1;
        });
    }

    pub fn go_down(&self) {
        self.fail(Some(DeliveryError::Unavailable("no server responds".to_owned())));
    }
}

impl SiteCertificates for Servers {
    fn next(&self, request: DeliveryRequest) -> BoxFuture<'_, Result<Delivery, DeliveryError>> {
        Box::pin(async move {
            lock(&self.requests).push(request.clone());

            let mut states = self.state.subscribe();
            let is_news =
                |it: &State| it.error.is_some() || request.known != Some(it.delivery.version);
            let State { mut delivery, error } = states.wait_for(is_news).await.unwrap().clone();
            if let Some(error) = error {
                return Err(error);
            }

            if !request.may_have_keys {
                delivery.certificates.clear();
            }
            let mut sent = 0;
            for certificate in &mut delivery.certificates {
                if request.held.contains(&certificate.fingerprint) || sent == PAGE {
                    certificate.pem = None;
                } else {
                    sent += 1;
                }
            }
            Ok(delivery)
        })
    }
}

/// What a client gets at the HTTPS port.
#[derive(Debug, PartialEq, Eq)]
pub enum Visit {
    /// The instance has answered, behind this certificate.
    Served(Fingerprint),
    /// The certificate is for other names, or has expired.
    Invalid,
    /// The handshake has ended without a certificate.
    Refused,
    Failed(String),
}

/// Requests `/` on a new connection. For an address in place of a host, the client sends no name. Blocks.
pub fn visit(port: u16, host: &str) -> Visit {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(CA.certificate().pem().as_bytes()).unwrap()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let versions =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let config = versions.unwrap().with_root_certificates(roots).with_no_client_auth();

    let request = || -> io::Result<Visit> {
        let name = host.to_owned().try_into().unwrap();
        let connection = ClientConnection::new(Arc::new(config), name).unwrap();
        let mut stream = StreamOwned::new(connection, TcpStream::connect(("127.0.0.1", port))?);
        stream.sock.set_read_timeout(Some(super::LIMIT))?;

        stream.write_all(format!("GET / HTTP/1.1\r\nHost: {host}\r\n\r\n").as_bytes())?;
        let mut status = [0; 12];
        stream.read_exact(&mut status)?;
        if status != *b"HTTP/1.1 200" {
            return Ok(Visit::Failed(String::from_utf8_lossy(&status).into_owned()));
        }

        let leaf = &stream.conn.peer_certificates().unwrap()[0];
        Ok(Visit::Served(Fingerprint(Sha256::digest(leaf).into())))
    };

    request().unwrap_or_else(|error| match error.get_ref().and_then(|it| it.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(_)) => Visit::Invalid,
        Some(rustls::Error::AlertReceived(_)) => Visit::Refused,
        _ => Visit::Failed(error.to_string()),
    })
}
