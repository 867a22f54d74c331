//! Why a connection on a port with TLS is refused, and what an operator can do about it.

use rustls::{AlertDescription as Alert, CertificateError, Error};
use std::io;

/// Why a connection is refused. "It" is the other end.
#[derive(Debug)]
pub enum Refusal {
    /// It speaks without TLS to a port that needs it.
    Plain,
    /// It speaks TLS to a port that has none.
    NoTlsHere,
    /// It was dialled with TLS and has none.
    NoTlsThere,
    /// It has presented no certificate.
    NoCertificate,
    /// No trusted authority has issued its certificate.
    UnknownAuthority,
    /// Its certificate has ended or not begun.
    Expired,
    /// Its certificate is not that of a server.
    WrongName {
        /// The names that it has.
        found: String,
        /// The name of the servers.
        expected: String,
    },
    /// Its certificate is that of a service, not of a node.
    OfService,
    /// It does not accept the certificate of this end.
    Rejected(Alert),
    /// There is no version or suite that both have.
    Incompatible,
    /// Another fault of the handshake.
    Other(Error),
    /// The connection ended.
    Io(io::Error),
}

impl Refusal {
    /// What an operator can do.
    pub fn fix(&self) -> &'static str {
        match self {
            Refusal::Plain => {
                "give it TLS: https:// for a client; ca_file, a certificate and verify_outgoing for a node"
            }
            Refusal::NoTlsHere => {
                "use a port with TLS, such as ports.https, or set cert_file and key_file here"
            }
            Refusal::NoTlsThere => {
                "give every node cert_file and key_file before any has verify_outgoing"
            }
            Refusal::NoCertificate => "give it one that a CA in ca_file has issued",
            Refusal::UnknownAuthority => {
                "add its CA certificate to ca_file here, or give it a certificate of ours"
            }
            Refusal::Expired => "renew it, or correct the clock",
            Refusal::WrongName { .. } => {
                "give a server a certificate from `rutter tls cert create -server`"
            }
            Refusal::OfService => {
                "a node needs a certificate from `rutter tls cert create` or auto_encrypt"
            }
            Refusal::Rejected(_) => {
                "give it our CA certificate, and check the names and the expiry of our certificate"
            }
            Refusal::Incompatible => {
                "compare tls_min_version and tls_cipher_suites with what it has"
            }
            Refusal::Other(_) => {
                "check its certificate, which must be for both servers and clients on a node"
            }
            Refusal::Io(_) => "",
        }
    }
}

impl std::fmt::Display for Refusal {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Refusal::Plain => write!(out, "it sends plain text, and this port needs TLS"),
            Refusal::NoTlsHere => write!(out, "it speaks TLS, and this port has none"),
            Refusal::NoTlsThere => write!(out, "it has no TLS, and this node has verify_outgoing"),
            Refusal::NoCertificate => {
                write!(out, "it has no certificate, and this port has verify_incoming")
            }
            Refusal::UnknownAuthority => {
                write!(out, "its certificate is signed by an unknown authority")
            }
            Refusal::Expired => write!(out, "its certificate has expired or is not yet valid"),
            Refusal::WrongName { found, expected } => {
                write!(out, "its certificate is valid for [{found}], not {expected}")
            }
            Refusal::OfService => write!(out, "its certificate is that of a service"),
            Refusal::Rejected(alert) => {
                write!(out, "it does not accept our certificate ({alert:?})")
            }
            Refusal::Incompatible => {
                write!(out, "it has no version or suite of TLS in common with us")
            }
            Refusal::Other(error) => write!(out, "TLS failed: {error}"),
            Refusal::Io(error) => return write!(out, "{error}"),
        }?;
        write!(out, "; {}", self.fix())
    }
}

impl std::error::Error for Refusal {}

impl From<io::Error> for Refusal {
    fn from(error: io::Error) -> Refusal {
        use CertificateError as Why;
        let Some(inner) = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) else {
            return Refusal::Io(error);
        };
        match inner {
            Error::InvalidMessage(_) => Refusal::Plain,
            Error::NoCertificatesPresented => Refusal::NoCertificate,
            Error::InvalidCertificate(Why::UnknownIssuer | Why::BadSignature) => {
                Refusal::UnknownAuthority
            }
            Error::InvalidCertificate(
                Why::Expired
                | Why::ExpiredContext { .. }
                | Why::NotValidYet
                | Why::NotValidYetContext { .. },
            ) => Refusal::Expired,
            Error::PeerIncompatible(_)
            | Error::AlertReceived(Alert::ProtocolVersion | Alert::HandshakeFailure) => {
                Refusal::Incompatible
            }
            Error::AlertReceived(alert) => Refusal::Rejected(*alert),
            other => Refusal::Other(other.clone()),
        }
    }
}
