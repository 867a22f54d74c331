//! The settings of TLS on one port, and the configurations of rustls that are made from them.

use super::SetupError;
use super::certificates::{Certificates, Identity};
use super::ended::AlsoEnded;
use super::verifier::Verifier;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::UnixTime;
use rustls::server::WebPkiClientVerifier;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::time_provider::TimeProvider;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, Error, RootCertStore, ServerConfig, SupportedCipherSuite};
use std::sync::Arc;
use std::time::Duration;

/// The settings of one port.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Settings {
    /// What this end presents. Without it, it accepts no TLS.
    pub identity: Option<Identity>,
    /// The authorities whose certificates others may present.
    pub authorities: Vec<Certificates>,
    /// Whether clients must have a certificate.
    pub verifies_incoming: bool,
    /// Whether a port for HTTP also accepts plain text.
    pub accepts_plain: bool,
    /// Whether TLS 1.2 is refused.
    pub requires_1_3: bool,
    /// The suites for TLS 1.2 by their standard names; all if empty.
    pub suites: Vec<String>,
    /// The seconds to add to this machine's clock when a certificate is verified.
    pub clock_correction_s: i64,
    /// For the ports between nodes.
    pub between_nodes: Option<BetweenNodes>,
}

/// The settings that only the ports between nodes have.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BetweenNodes {
    /// Whether own connections use TLS.
    pub verifies_outgoing: bool,
    /// The name in the certificates of servers.
    pub server_name: String,
    /// Whether only a certificate with that name is taken for a server's.
    pub verifies_server_name: bool,
    /// Whether a node without a certificate may connect to request one.
    pub issues_certificates: bool,
    /// Where this node's certificate comes from.
    pub own_certificate: OwnCertificate,
}

/// Where the certificate of a node comes from, which decides what it does when another node rejects it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum OwnCertificate {
    /// From a file, which only an operator can replace.
    #[default]
    Configured,
    /// From the cluster's authority. A server signs the next one itself.
    IssuedToServer,
    /// From the cluster's authority. A client agent connects without it to request the next one.
    IssuedToAgent,
}

/// Settings with their configurations.
#[derive(Debug)]
pub struct Prepared {
    pub(super) settings: Settings,
    pub(super) server: Option<Arc<ServerConfig>>,
    pub(super) client: Option<Arc<ClientConfig>>,
    /// The same without a certificate, for a node that may request one.
    pub(super) applicant: Option<Arc<ClientConfig>>,
}

/// This machine's clock and so many seconds.
#[derive(Debug)]
struct Corrected(i64);

impl Corrected {
    fn now(&self) -> UnixTime {
        let seconds = UnixTime::now().as_secs().saturating_add_signed(self.0);
        UnixTime::since_unix_epoch(Duration::from_secs(seconds))
    }
}

impl TimeProvider for Corrected {
    fn current_time(&self) -> Option<UnixTime> {
        Some(self.now())
    }
}

/// Whether this program has the suite of TLS 1.2 with this standard name.
pub fn has_suite(name: &str) -> bool {
    aws_lc_rs::ALL_CIPHER_SUITES.iter().any(|suite| is_named(suite, name))
}

/// Go also has the names of the suites with ChaCha20 without their hash.
fn is_named(suite: &SupportedCipherSuite, name: &str) -> bool {
    let own = suite.suite().as_str().unwrap_or_default();
    own == name || name.ends_with("POLY1305") && own.strip_suffix("_SHA256") == Some(name)
}

impl Settings {
    /// Reads the certificates and the key. The error says what is wrong with which.
    pub fn prepare(self) -> Result<Prepared, SetupError> {
        let dials = self.between_nodes.as_ref().is_some_and(|between| between.verifies_outgoing);
        if self.identity.is_none() && self.authorities.is_empty() && !dials {
            return Ok(Prepared { settings: self, server: None, client: None, applicant: None });
        }
        let mut provider = aws_lc_rs::default_provider();
        let is_listed =
            |suite: &SupportedCipherSuite| self.suites.iter().any(|name| is_named(suite, name));
        provider
            .cipher_suites
            .retain(|it| self.suites.is_empty() || it.tls13().is_some() || is_listed(it));
        // The generator takes most of a second for its first number, which no handshake should wait for.
        provider
            .secure_random
            .fill(&mut [0])
            .map_err(|_| SetupError("the system has no random numbers".to_owned()))?;
        let provider = Arc::new(provider);
        let mut roots = RootCertStore::empty();
        for listed in &self.authorities {
            if roots.add_parsable_certificates(listed.read().map_err(SetupError)?).0 == 0 {
                let why = format!("{} has no valid CA certificate", listed.origin);
                return Err(SetupError(why));
            }
        }
        let own = self
            .identity
            .as_ref()
            .map(|identity| certified(identity, &provider))
            .transpose()
            .map_err(SetupError)?;
        let server = own
            .clone()
            .map(|own| self.server(own, &roots, &provider))
            .transpose()
            .map_err(SetupError)?;
        let may_apply = self
            .between_nodes
            .as_ref()
            .is_some_and(|it| it.own_certificate == OwnCertificate::IssuedToAgent);
        let applicant = (dials && may_apply)
            .then(|| self.client(None, roots.clone(), Arc::clone(&provider)))
            .transpose()
            .map_err(SetupError)?;
        let client =
            dials.then(|| self.client(own, roots, provider)).transpose().map_err(SetupError)?;

        Ok(Prepared { settings: self, server, client, applicant })
    }

    /// The time by which certificates are judged.
    pub(super) fn now(&self) -> UnixTime {
        Corrected(self.clock_correction_s).now()
    }

    /// Whether this is a server that depends on the cluster's authority, and so on the other servers.
    pub(super) fn tolerates_ended_servers(&self) -> bool {
        self.between_nodes
            .as_ref()
            .is_some_and(|it| it.own_certificate == OwnCertificate::IssuedToServer)
    }

    /// For a client of other programs, with this identity. It trusts these authorities, and those of the system.
    pub fn for_checks(&self, verifies: bool) -> Result<ClientConfig, SetupError> {
        let trust = if verifies {
            let mut roots = super::system_authorities();
            for listed in &self.authorities {
                roots.add_parsable_certificates(listed.read().map_err(SetupError)?);
            }
            super::Trust::Authorities(roots)
        } else {
            super::Trust::Anybody
        };
        let builder = super::client(trust);
        Ok(match &self.identity {
            Some(own) => builder.with_client_cert_resolver(
                certified(own, &aws_lc_rs::default_provider()).map_err(SetupError)?,
            ),
            None => builder.with_no_client_auth(),
        })
    }

    fn versions(&self) -> &'static [&'static rustls::SupportedProtocolVersion] {
        static ALL: [&rustls::SupportedProtocolVersion; 2] = [&TLS13, &TLS12];
        if self.requires_1_3 { &ALL[..1] } else { &ALL }
    }

    fn server(
        &self,
        own: Arc<SingleCertAndKey>,
        roots: &RootCertStore,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Arc<ServerConfig>, String> {
        let builder = ServerConfig::builder_with_details(
            Arc::clone(provider),
            Arc::new(Corrected(self.clock_correction_s)),
        );
        let builder =
            builder.with_protocol_versions(self.versions()).map_err(|error| error.to_string())?;
        if !self.verifies_incoming {
            return Ok(Arc::new(builder.with_no_client_auth().with_cert_resolver(own)));
        }
        let mut verifier =
            WebPkiClientVerifier::builder_with_provider(roots.clone().into(), Arc::clone(provider));
        if self.between_nodes.is_some() {
            // What a node without a certificate may do is decided after the handshake.
            verifier = verifier.allow_unauthenticated();
        }
        let mut verifier =
            verifier.build().map_err(|_| "verify_incoming needs ca_file or ca_path")?;
        if self.tolerates_ended_servers() {
            verifier = Arc::new(AlsoEnded(verifier));
        }

        Ok(Arc::new(builder.with_client_cert_verifier(verifier).with_cert_resolver(own)))
    }

    fn client(
        &self,
        own: Option<Arc<SingleCertAndKey>>,
        roots: RootCertStore,
        provider: Arc<CryptoProvider>,
    ) -> Result<Arc<ClientConfig>, String> {
        if roots.is_empty() {
            return Err("verify_outgoing needs ca_file or ca_path".to_owned());
        }
        let verifier = Arc::new(Verifier::of_nodes(roots, self.tolerates_ended_servers()));

        let builder = ClientConfig::builder_with_details(
            provider,
            Arc::new(Corrected(self.clock_correction_s)),
        )
        .with_protocol_versions(self.versions());
        let builder = builder.map_err(|error| error.to_string())?;
        let builder = builder.dangerous().with_custom_certificate_verifier(verifier);
        let mut config = match own {
            Some(own) => builder.with_client_cert_resolver(own),
            None => builder.with_no_client_auth(),
        };
        // All nodes are dialled by the same name, so a session of one would be offered to another.
        config.resumption = rustls::client::Resumption::disabled();
        Ok(Arc::new(config))
    }
}

fn certified(
    identity: &Identity,
    provider: &CryptoProvider,
) -> Result<Arc<SingleCertAndKey>, String> {
    let origin = &identity.chain.origin;
    match CertifiedKey::from_der(identity.chain.read()?, identity.read_key()?, provider) {
        Ok(certified) => Ok(Arc::new(certified.into())),
        Err(Error::InconsistentKeys(_)) => Err(format!("key_file is not the key of {origin}")),
        Err(error) => Err(format!("{origin} and its key cannot be used: {error}")),
    }
}
