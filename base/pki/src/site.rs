//! Reads the certificate, the chain and the key of a site from files as people have them, and finds what clients would reject.
//!
//! The order of the blocks does not matter: the key selects the site's certificate, and the chain is built from there.

mod blocks;
#[cfg(test)]
mod tests;

use crate::Certificate;
use crate::pem::PemError;
use blocks::Blocks;
use rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};
use std::time::Duration;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::X509Certificate;
use x509_parser::x509::X509Name;

/// The most certificates in a chain. Clients accept about as many.
const MAX_CHAIN: usize = 10;

/// By how many seconds the clock of a CA may be ahead.
const CLOCK_TOLERANCE: i64 = 300;

/// A site's certificate with its chain and key, ready for a TLS server.
pub struct SiteBundle {
    /// The SHA-256 of the certificate.
    pub fingerprint: [u8; 32],
    /// Its DNS names.
    pub names: Vec<String>,
    /// The name of its issuer.
    pub issuer: String,
    /// The first second of its validity.
    pub not_before: i64,
    /// The last second of its validity.
    pub not_after: i64,
    /// The certificate and then its intermediates, without a root, as PEM.
    pub chain: String,
    /// The private key, as PEM.
    pub key: String,
}

/// What must vouch for the certificate.
#[derive(Clone, Copy)]
pub enum Issuers<'i> {
    /// Its issuer must be in the text or among these roots. Nothing else tells a private root from a forgotten intermediate.
    GivenOr(&'i [TrustAnchor<'static>]),
    /// The text is the response of a CA, which knows best what clients need.
    AsGiven,
}

/// Why a text cannot serve a site. No message contains a part of a key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SiteError {
    /// There is no certificate.
    #[error(
        "the files contain no certificate in PEM, which begins with -----BEGIN CERTIFICATE-----"
    )]
    NoCertificate,
    /// A block is damaged, or the key needs a passphrase.
    #[error(transparent)]
    Pem(#[from] PemError),
    /// There is no private key.
    #[error("the files contain no private key in PEM")]
    NoKey,
    /// The key is of another algorithm or size.
    #[error(
        "the private key is not supported; use RSA with 2,048 bits or more, or EC with P-256, P-384 or P-521"
    )]
    UnsupportedKey,
    /// No certificate has the public half of the key.
    #[error("the private key does not match the certificate")]
    WrongKey,
    /// Clients ignore the common name.
    #[error(
        "the certificate has no DNS name among its subject alternative names, so clients would reject it"
    )]
    NoNames,
    /// Its extended key usage excludes servers.
    #[error("the certificate is not for servers: its extended key usage lacks serverAuth")]
    NotForServers,
    /// It has expired, at this time.
    #[error("the certificate has expired on {0}")]
    Expired(String),
    /// It becomes valid only at this time.
    #[error("the certificate is not valid before {0}")]
    NotYetValid(String),
    /// The certificate of this issuer is missing.
    #[error(
        "an intermediate certificate is missing: {0:?}. Use the file with the full chain, or append that certificate, \
         even if it is the root of a private CA"
    )]
    MissingIntermediate(String),
    /// The files have a certificate with the name of this issuer, whose signature is not accepted.
    #[error(
        "the signature of {0:?} cannot be verified: it uses an algorithm that clients reject, such as SHA-1, or the \
         files have another CA of that name. Get the current chain from the CA"
    )]
    BadSignature(String),
    /// The certificate of this issuer has expired.
    #[error("the intermediate certificate {0:?} has expired; get the current chain from the CA")]
    ExpiredIntermediate(String),
}

impl SiteBundle {
    /// Reads all blocks of a PEM text, and checks them at the time `now`.
    pub fn read(text: &str, issuers: Issuers<'_>, now: i64) -> Result<SiteBundle, SiteError> {
        let blocks = Blocks::read(text)?;
        let (leaf, key) = blocks.pair()?;
        let parsed = parse(leaf);

        let names = dns_names(&parsed);
        if names.is_empty() {
            return Err(SiteError::NoNames);
        }
        check_usage(&parsed, now)?;

        let chain = build_chain(leaf, &blocks.certificates, now)?;
        if let Issuers::GivenOr(roots) = issuers {
            check_complete(&chain, &blocks.certificates, roots, now)?;
        }

        // Clients have the root, or else would not trust it.
        let intermediates = chain[1..].iter().filter(|it| !is_self_issued(it));
        let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, &leaf.der);

        Ok(SiteBundle {
            fingerprint: digest.as_ref().try_into().expect("SHA-256 has 32 bytes"),
            names,
            issuer: short_name(parsed.issuer()),
            not_before: leaf.not_before,
            not_after: leaf.not_after,
            chain: std::iter::once(&leaf).chain(intermediates).map(|it| it.pem()).collect(),
            key: key.pem(),
        })
    }
}

fn parse(certificate: &Certificate) -> X509Certificate<'_> {
    let parsed = x509_parser::parse_x509_certificate(&certificate.der);

    parsed.expect("a `Certificate` is made only from bytes that parse").1
}

fn dns_names(certificate: &X509Certificate<'_>) -> Vec<String> {
    let Ok(Some(extension)) = certificate.subject_alternative_name() else { return Vec::new() };

    let names = extension.value.general_names.iter().filter_map(|name| match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        _ => None,
    });
    names.collect()
}

fn short_name(name: &X509Name<'_>) -> String {
    let common = name.iter_common_name().find_map(|it| it.as_str().ok());

    common.map_or_else(|| name.to_string(), str::to_owned)
}

fn check_usage(leaf: &X509Certificate<'_>, now: i64) -> Result<(), SiteError> {
    let validity = leaf.validity();
    if validity.not_after.timestamp() < now {
        return Err(SiteError::Expired(validity.not_after.to_string()));
    }
    if validity.not_before.timestamp() > now + CLOCK_TOLERANCE {
        return Err(SiteError::NotYetValid(validity.not_before.to_string()));
    }

    if let Ok(Some(usage)) = leaf.extended_key_usage()
        && !usage.value.server_auth
        && !usage.value.any
    {
        return Err(SiteError::NotForServers);
    }
    Ok(())
}

fn is_self_issued(certificate: &Certificate) -> bool {
    parse(certificate).issuer().as_raw() == certificate.subject
}

/// The leaf and its issuers, as far as `all` has them.
fn build_chain<'c>(
    leaf: &'c Certificate,
    all: &'c [Certificate],
    now: i64,
) -> Result<Vec<&'c Certificate>, SiteError> {
    let mut chain = vec![leaf];
    let mut last = leaf;

    while chain.len() < MAX_CHAIN && !is_self_issued(last) {
        let parsed = parse(last);
        let candidates = all.iter().filter(|it| {
            it.subject == parsed.issuer().as_raw() && !chain.contains(it) && last.is_signed_by(it)
        });

        // A cross-signed copy of a root is preferred, because old clients need it.
        let best = candidates.max_by_key(|it| (it.not_after >= now, !is_self_issued(it)));
        match best {
            Some(issuer) if issuer.not_after >= now => last = issuer,
            Some(_) if chain.len() == 1 => {
                return Err(SiteError::ExpiredIntermediate(short_name(parsed.issuer())));
            }
            // Bundles keep expired cross-signatures for years. Clients find a newer root without them.
            Some(_) | None => break,
        }
        chain.push(last);
    }
    Ok(chain)
}

fn check_complete(
    chain: &[&Certificate],
    all: &[Certificate],
    roots: &[TrustAnchor<'static>],
    now: i64,
) -> Result<(), SiteError> {
    let last = chain[chain.len() - 1];
    if is_self_issued(last) || is_trusted(chain, roots, now) {
        return Ok(());
    }

    // An unknown issuer above an intermediate is taken for a private root, unless the files have another root.
    let has_other_root = all.iter().any(|it| is_self_issued(it) && it.not_after >= now);
    if chain.len() > 1 && !has_other_root {
        return Ok(());
    }

    let parsed = parse(last);
    let issuer = parsed.issuer();
    if all.iter().any(|it| it.subject == issuer.as_raw() && it.not_after >= now) {
        return Err(SiteError::BadSignature(short_name(issuer)));
    }
    Err(SiteError::MissingIntermediate(short_name(issuer)))
}

fn is_trusted(chain: &[&Certificate], roots: &[TrustAnchor<'static>], now: i64) -> bool {
    let chain = Vec::from_iter(chain.iter().map(|it| CertificateDer::from(&it.der[..])));
    let Ok(leaf) = webpki::EndEntityCert::try_from(&chain[0]) else { return false };

    let provider = rustls::crypto::aws_lc_rs::default_provider();
    let algorithms = provider.signature_verification_algorithms.all;
    let now = UnixTime::since_unix_epoch(Duration::from_secs(now.unsigned_abs()));
    let usage = webpki::KeyUsage::server_auth();

    leaf.verify_for_usage(algorithms, roots, &chain[1..], now, usage, None, None).is_ok()
}
