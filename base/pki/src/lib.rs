//! Keys and X.509 certificates: making, reading and verifying them.
//!
//! The crate uses no file and no clock: times are arguments, in seconds since 1970. Keys and signatures use the
//! system's random numbers. `rutter tls` and the cluster's certificate authority both sign with [`Issuer`].
//! [`pem`] reads all PEM of the program.
//!
//! Decision 0029.

mod certificate;
mod issue;
mod key;
pub mod pem;
mod sealed;
pub mod site;

pub use certificate::Certificate;
pub use issue::{Issuer, Purpose, Terms, random_serial};
pub use key::{Algorithm, Key, PublicKey};
pub use sealed::{derive_key, iterations_for, random_secret};

/// Why a key or a certificate could not be read or made. No message contains a part of a key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The input is not a certificate.
    #[error("no PEM-encoded certificate found")]
    NotACertificate,
    /// The input is not a key of a supported algorithm.
    #[error("no unencrypted ECDSA, RSA or Ed25519 key found")]
    NotAKey,
    /// The block of the certificate or the key is damaged.
    #[error(transparent)]
    Damaged(pem::PemError),
    /// The input is not a key that [`Key::seal`] has encrypted.
    #[error("the encrypted key is damaged, or of a newer version")]
    NotSealed,
    /// The key was encrypted with another secret.
    #[error("the secret is not the one with which the key was encrypted")]
    WrongSecret,
    /// The certificate may not sign others.
    #[error("the certificate is not a CA certificate")]
    NotAnAuthority,
    /// The key and the certificate are not a pair.
    #[error("the key does not belong to the certificate")]
    WrongKey,
    /// A name cannot be written into a certificate.
    #[error("{0:?} is not a valid name for a certificate: only printable ASCII without spaces is")]
    Name(String),
    /// A time cannot be written into a certificate.
    #[error("a certificate cannot be valid after the year 9999")]
    Time,
    /// Clients would reject the certificate.
    #[error("clients would reject the certificate: {0}")]
    Rejected(String),
    /// The cryptographic library failed; the caller can try again.
    #[error("cannot sign: {0}")]
    Signing(String),
}

/// Bytes in hexadecimal with colons between them, as Consul prints serial numbers and the ids of keys.
pub fn colon_hex(bytes: &[u8]) -> String {
    Vec::from_iter(bytes.chunks(1).map(hex::encode)).join(":")
}

#[cfg(test)]
mod tests;
