//! Finds the certificates and keys in a file, whatever an editor, a mail client or `cat` has done to its lines.
//!
//! All PEM is read here. The libraries for it skip a block whose first line is damaged or follows the previous block
//! without a line break, so a chain would silently lose an intermediate. Here such a block is either read or an error.
//!
//! Text between blocks is ignored, and so are blocks of other kinds, such as the `EC PARAMETERS` that OpenSSL writes.
//!
//! Source: RFC 7468.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::asn1_rs::{FromDer, Sequence};

const CERTIFICATES: [&str; 2] = ["CERTIFICATE", "X509 CERTIFICATE"];
const PRIVATE_KEYS: [&str; 4] = ["PRIVATE KEY", "RSA PRIVATE KEY", "EC PRIVATE KEY", ENCRYPTED_KEY];
const ENCRYPTED_KEY: &str = "ENCRYPTED PRIVATE KEY";
const PUBLIC_KEYS: [&str; 1] = ["PUBLIC KEY"];

/// The hyphen, and the dashes into which word processors turn several of them.
const DASHES: [char; 3] = ['-', '–', '—'];

/// Why a file cannot be used. The caller names the file. No message contains a part of a key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PemError {
    /// There is no certificate.
    #[error("it has no certificate in PEM")]
    NoCertificate,
    /// There is no private key.
    #[error("it has no private key in PEM (PKCS #8, PKCS #1 or SEC1)")]
    NoKey,
    /// The key needs a passphrase.
    #[error("the private key is encrypted; decrypt it with `openssl pkey -in KEY -out NEW`")]
    EncryptedKey,
    /// Files of different encodings were joined, or a file in UTF-16 lacks its byte order mark.
    #[error(
        "a {0} in it has an encoding that the file does not begin with; save each part as UTF-8"
    )]
    OtherEncoding(&'static str),
    /// A block lacks a line, or its content is not what its label says.
    #[error(
        "the {label} at line {line} is damaged or incomplete; copy it again, with its BEGIN and END lines"
    )]
    Damaged {
        /// The label of the block.
        label: &'static str,
        /// Where the block begins, or where it ends if it has no beginning. Counted from 1.
        line: usize,
    },
}

/// All certificates of a file, in its order. There is at least one.
pub fn certificates(file: &[u8]) -> Result<Vec<CertificateDer<'static>>, PemError> {
    let all = each_certificate(file).collect::<Result<Vec<_>, _>>()?;

    if all.is_empty() { Err(PemError::NoCertificate) } else { Ok(all) }
}

/// Each certificate of a file or its damage, for a caller that needs only the first, or that can do without some.
pub fn each_certificate(
    file: &[u8],
) -> impl Iterator<Item = Result<CertificateDer<'static>, PemError>> + use<> {
    certificate_blocks(file).into_iter().map(|block| Ok(block.der()?.into()))
}

/// The first private key of a file.
pub fn private_key(file: &[u8]) -> Result<PrivateKeyDer<'static>, PemError> {
    key_blocks(file).first().ok_or(PemError::NoKey)?.private_key()
}

/// The first public key of a file, as a `SubjectPublicKeyInfo` in DER.
pub fn public_key(file: &[u8]) -> Option<Vec<u8>> {
    blocks(file, &PUBLIC_KEYS).first()?.der().ok()
}

/// A block that ends with a line break.
pub fn encode(label: &str, der: &[u8]) -> String {
    let lines: String = der.chunks(48).map(|line| STANDARD.encode(line) + "\n").collect();
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}

pub(crate) fn certificate_blocks(file: &[u8]) -> Vec<Block> {
    blocks(file, &CERTIFICATES)
}

pub(crate) fn key_blocks(file: &[u8]) -> Vec<Block> {
    blocks(file, &PRIVATE_KEYS)
}

/// A block, or what is left of one.
pub(crate) struct Block {
    label: &'static str,
    line: usize,
    content: String,
    state: State,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// It has both its `BEGIN` and its `END` line.
    Whole,
    Partial,
    /// It is in the bytes of the file, but not in their text.
    OtherEncoding,
}

impl Block {
    pub fn der(&self) -> Result<Vec<u8>, PemError> {
        if self.state != State::Whole {
            return Err(self.damaged());
        }

        let encoded = String::from_iter(self.content.split_whitespace());
        let der = STANDARD.decode(encoded).map_err(|_| self.damaged())?;

        // Base64 stays valid if a whole line is lost or repeated. The length that DER states reveals that.
        match Sequence::from_der(&der) {
            Ok(([], _)) => Ok(der),
            _ => Err(self.damaged()),
        }
    }

    pub fn private_key(&self) -> Result<PrivateKeyDer<'static>, PemError> {
        // The older formats keep their label when they are encrypted, and get the header `Proc-Type: 4,ENCRYPTED`.
        if self.label == ENCRYPTED_KEY || self.content.contains("4,ENCRYPTED") {
            return Err(PemError::EncryptedKey);
        }

        PrivateKeyDer::try_from(self.der()?).map_err(|_| self.damaged())
    }

    pub fn damaged(&self) -> PemError {
        match self.state {
            State::OtherEncoding => PemError::OtherEncoding(self.label),
            State::Whole | State::Partial => {
                PemError::Damaged { label: self.label, line: self.line }
            }
        }
    }
}

/// The blocks with one of these labels.
fn blocks(file: &[u8], labels: &[&'static str]) -> Vec<Block> {
    // OpenSSL copies the attributes of a PKCS #12 file between the blocks, in any encoding.
    let decoded = algorithms::text::decode_lossy(file);
    let text = without_comments(&decoded);

    let mut blocks = Vec::<Block>::new();
    let mut is_open = false;
    let mut line = 1;

    // Base64 has no dashes, so they separate the labels from the content wherever the lines break.
    for piece in text.split(DASHES) {
        let open = blocks.last_mut().filter(|_| is_open);

        if let Some(rest) = piece.strip_prefix("BEGIN ") {
            let begun = fragment(rest, labels, line);
            is_open = begun.is_some();
            blocks.extend(begun);
        } else if let Some(rest) = piece.strip_prefix("END ") {
            match (open, fragment(rest, labels, line)) {
                (Some(block), Some(end)) if block.label == end.label => block.state = State::Whole,
                (_, end_without_beginning) => blocks.extend(end_without_beginning),
            }
            is_open = false;
        } else if let Some(block) = open {
            block.content.push_str(piece);
        }

        line += piece.matches('\n').count();
    }

    if let Some(label) = label_in_other_encoding(file, &decoded, labels) {
        blocks.push(Block { label, line, content: String::new(), state: State::OtherEncoding });
    }
    blocks
}

/// The label of a block that decoding has made unrecognisable, as after `cat` of files in UTF-8 and UTF-16.
fn label_in_other_encoding(
    file: &[u8],
    text: &str,
    labels: &[&'static str],
) -> Option<&'static str> {
    // Apart from zero bytes, a label is the same in both encodings.
    let nonzero = file.iter().filter(|byte| **byte != 0);
    let bytes = String::from_iter(nonzero.map(|byte| char::from(*byte)));

    labels.iter().copied().find(|label| {
        let begin = format!("BEGIN {label}");
        bytes.matches(&begin).count() > text.matches(&begin).count()
    })
}

/// An empty block for the text after `BEGIN` or `END`; `None` if that has another label.
fn fragment(rest: &str, labels: &[&'static str], line: usize) -> Option<Block> {
    let given = rest.lines().next()?.trim();
    let label = labels.iter().find(|label| **label == given)?;

    Some(Block { label, line, content: String::new(), state: State::Partial })
}

/// Empties the lines that begin with `#`. People disable a CA of a bundle in that way, so it must not be read.
fn without_comments(text: &str) -> String {
    let lines = text.split_inclusive(['\n', '\r']).map(|line| {
        if line.trim_start().starts_with('#') {
            line.trim_start_matches(|sign| !matches!(sign, '\n' | '\r'))
        } else {
            line
        }
    });
    lines.collect()
}

#[cfg(test)]
mod tests;
