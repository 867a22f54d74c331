//! A certificate, with the fields that are needed to sign with it and to list it (RFC 5280, 4.1).

use crate::Error;
use crate::der::{self, Element};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, UnixTime};
use std::time::Duration;

const SUBJECT_KEY_IDENTIFIER: &[u8] = &[0x55, 0x1d, 0x0e];
const BASIC_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 0x13];
const VERSION_TAG: u8 = 0xa0;
const EXTENSIONS_TAG: u8 = 0xa3;
const DER_TRUE: &[u8] = &[0x01, 0x01, 0xff];

/// A certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Certificate {
    der: Vec<u8>,
    pub(crate) subject: Vec<u8>,
    pub(crate) public_key: Vec<u8>,
    pub(crate) is_authority: bool,
    /// The serial number, big-endian and without leading zeros.
    pub serial: Vec<u8>,
    /// The subject's key identifier; empty if the certificate has none.
    pub key_id: Vec<u8>,
    /// The first second of its validity.
    pub not_before: i64,
    /// The last second of its validity.
    pub not_after: i64,
}

impl Certificate {
    /// The first certificate of a PEM text.
    pub fn from_pem(text: &[u8]) -> Result<Certificate, Error> {
        let der = CertificateDer::from_pem_slice(text).map_err(|_| Error::NotACertificate)?;
        Certificate::from_der(&der).ok_or(Error::NotACertificate)
    }

    pub(crate) fn from_der(bytes: &[u8]) -> Option<Certificate> {
        let fields = Element::first(bytes)?.children()?.first()?.children()?;
        let has_version = fields.first()?.tag == VERSION_TAG;
        let [serial, _, _, validity, subject, public_key, rest @ ..] =
            &fields[usize::from(has_version)..]
        else {
            return None;
        };
        let [not_before, not_after] = validity.children()?[..] else { return None };
        let extensions = match rest.iter().find(|field| field.tag == EXTENSIONS_TAG) {
            Some(field) => Element::first(field.content)?.children()?,
            None => Vec::new(),
        };
        let extension = |id: &[u8]| {
            let mut all = extensions.iter().filter_map(|extension| extension.children());
            let parts = all.find(|parts| parts.first().is_some_and(|oid| oid.content == id))?;
            Some(Element::first(parts.last()?.content)?.content)
        };
        Some(Certificate {
            der: bytes.to_vec(),
            subject: subject.whole.to_vec(),
            public_key: public_key.whole.to_vec(),
            is_authority: extension(BASIC_CONSTRAINTS).is_some_and(|it| it.starts_with(DER_TRUE)),
            serial: serial.content.iter().copied().skip_while(|&byte| byte == 0).collect(),
            key_id: extension(SUBJECT_KEY_IDENTIFIER).unwrap_or_default().to_vec(),
            not_before: seconds(not_before.content)?,
            not_after: seconds(not_after.content)?,
        })
    }

    /// The certificate as PEM.
    pub fn pem(&self) -> String {
        der::pem("CERTIFICATE", &self.der)
    }

    /// The SHA-1 of the certificate, by which Consul identifies roots.
    pub fn fingerprint(&self) -> String {
        let digest =
            aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA1_FOR_LEGACY_USE_ONLY, &self.der);
        crate::colon_hex(digest.as_ref())
    }

    /// Checks that a TLS client which trusts only `root` accepts this certificate from a server at `now`.
    pub fn verify(
        &self,
        between: &[Certificate],
        root: &Certificate,
        now: i64,
    ) -> Result<(), Error> {
        let rejected = |error| {
            Error::Rejected(match error {
                webpki::Error::NameConstraintViolation => {
                    "one of its names is outside the name constraints of the authority".to_owned()
                }
                other => other.to_string(),
            })
        };
        if root.not_after < now {
            return Err(Error::Rejected("the certificate of the authority has expired".to_owned()));
        }
        let (own, root) =
            (CertificateDer::from(&self.der[..]), CertificateDer::from(&root.der[..]));
        let between: Vec<_> = between.iter().map(|it| CertificateDer::from(&it.der[..])).collect();
        let anchors = [webpki::anchor_from_trusted_cert(&root).map_err(rejected)?];
        let provider = rustls::crypto::aws_lc_rs::default_provider();
        let algorithms = provider.signature_verification_algorithms.all;
        let now = UnixTime::since_unix_epoch(Duration::from_secs(now.unsigned_abs()));
        let usage = webpki::KeyUsage::server_auth();
        let own = webpki::EndEntityCert::try_from(&own).map_err(rejected)?;
        let path = own.verify_for_usage(algorithms, &anchors, &between, now, usage, None, None);
        path.map(drop).map_err(rejected)
    }
}

/// Reads `YYMMDDHHMMSSZ` or `YYYYMMDDHHMMSSZ` (RFC 5280, 4.1.2.5).
fn seconds(text: &[u8]) -> Option<i64> {
    let digits = text.strip_suffix(b"Z").filter(|it| it.iter().all(u8::is_ascii_digit))?;
    let pairs = digits.chunks_exact(2).map(|pair| (pair[0] - b'0') * 10 + (pair[1] - b'0'));
    let pairs: Vec<u8> = pairs.collect();
    let (year, [month, day, hour, minute, second]) = pairs.split_last_chunk()?;
    let year = match *year {
        [year @ ..50] => 2000 + i32::from(year),
        [year] => 1900 + i32::from(year),
        [century, year] => i32::from(century) * 100 + i32::from(year),
        _ => return None,
    };
    let first = rcgen::date_time_ymd(year, 1, 1).replace_month((*month).try_into().ok()?).ok()?;
    let midnight = first.replace_day(*day).ok()?.unix_timestamp();
    Some(midnight + i64::from(*hour) * 3600 + i64::from(*minute) * 60 + i64::from(*second))
}
