//! The beginning of a connection: versions, and the proof that both ends know a key.
//!
//! ```text
//! both:    "rutter", version 1, has keys 1, nonce 32
//! client:  proof 32                     only with keys
//! server:  accepted 1, proof 32         only with keys
//! ```
//!
//! A proof is an HMAC over the role and both greetings, so it is valid for this connection and direction only.
//! The server proves second, so that nobody gets a proof without having given one. Both ends send the latest
//! version that they speak and use the lower one. A server that needs more TLS sends version 0 and the cause.

use super::{Secret, Secrets};
use crate::tls::Refusal;
use aws_lc_rs::hmac::{HMAC_SHA256, Key, sign, verify};
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The version of the frames and of this greeting, and the oldest that is accepted.
///
/// Release 0.2 has it too, so gossip refuses that release by its tag.
const VERSION: u8 = 4;

const MAGIC: &[u8; 6] = b"rutter";
const START_BYTES: usize = 8;
const GREETING_BYTES: usize = START_BYTES + 32;
const PROOF_BYTES: usize = 32;

/// Why the ends of a connection do not work together. The texts are about the other end.
#[derive(Debug, thiserror::Error)]
pub(super) enum Rejection {
    #[error("it does not speak the protocol of rutter's servers")]
    Protocol,
    #[error("it runs a version of rutter before 0.3; upgrade it to 0.3 first")]
    Outdated,
    #[error("it has no gossip key, and this server has one (encrypt)")]
    LacksKey,
    #[error("it requires a gossip key, and this server has none (encrypt)")]
    RequiresKey,
    #[error("it has another gossip key (encrypt)")]
    OtherKey,
    #[error(
        "it has verify_incoming, and this node connects without TLS; set ca_file and verify_outgoing here"
    )]
    RequiresTls,
    #[error(
        "it has verify_incoming, and this node has no certificate; set cert_file and key_file, or use auto_encrypt"
    )]
    RequiresCertificate,
    #[error("{0}")]
    Identity(String),
    #[error("{0}")]
    Tls(Refusal),
    #[error("{0}")]
    Io(io::Error),
}

impl From<Refusal> for Rejection {
    fn from(refusal: Refusal) -> Rejection {
        match refusal {
            Refusal::Io(error) => Rejection::Io(error),
            other => Rejection::Tls(other),
        }
    }
}

/// With TLS 1.3, a client learns at its first read that its certificate is rejected.
impl From<io::Error> for Rejection {
    fn from(error: io::Error) -> Rejection {
        Refusal::from(error).into()
    }
}

pub(super) async fn send(stream: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    stream.write_all(bytes).await?;
    stream.flush().await
}

/// Answers the greeting of a client that lacks TLS or a certificate.
pub(super) async fn refuse<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    refusal: &Refusal,
) -> Result<(), Rejection> {
    read_greeting(stream).await?;
    let cause = u8::from(matches!(refusal, Refusal::NoCertificate));
    Ok(send(stream, &[MAGIC.as_slice(), &[0, cause]].concat()).await?)
}

type Greeting = [u8; GREETING_BYTES];

/// The result of a greeting.
#[derive(Debug)]
pub(super) struct Greeted {
    /// The key that both ends have proven.
    pub secret: Option<Secret>,
    /// Whether the other end speaks only an earlier version. It must get no further than the identities.
    pub is_outdated: bool,
}

fn greeted(theirs: &Greeting, secret: Option<&Secret>) -> Greeted {
    Greeted { secret: secret.cloned(), is_outdated: theirs[6] < VERSION }
}

/// Greets a server to which this one has connected.
pub(super) async fn as_client<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    secrets: &Secrets,
) -> Result<Greeted, Rejection> {
    let secrets = &Vec::from_iter(secrets.primary());
    let own = own_greeting(secrets)?;
    send(stream, &own).await?;
    let theirs = read_greeting(stream).await?;
    check_keys(&theirs, secrets)?;
    let Some(secret) = secrets.first() else { return Ok(greeted(&theirs, None)) };
    let key = Key::new(HMAC_SHA256, secret);
    send(stream, sign(&key, &statement("client", &own, &theirs)).as_ref()).await?;
    if stream.read_u8().await? != 1 {
        return Err(Rejection::OtherKey);
    }
    let mut proof = [0; PROOF_BYTES];
    stream.read_exact(&mut proof).await?;
    verify(&key, &statement("server", &own, &theirs), &proof).map_err(|_| Rejection::OtherKey)?;
    Ok(greeted(&theirs, Some(secret)))
}

/// Greets a client that has connected to this server.
pub(super) async fn as_server<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    secrets: &Secrets,
) -> Result<Greeted, Rejection> {
    let theirs = read_greeting(stream).await?;
    let is_without = theirs[7] == 0 && secrets.accepts(None);
    let secrets: &Vec<_> =
        &secrets.now().into_iter().filter(|key| !is_without && !key.is_empty()).collect();
    let own = own_greeting(secrets)?;
    send(stream, &own).await?;
    check_keys(&theirs, secrets)?;
    if secrets.is_empty() {
        return Ok(greeted(&theirs, None));
    }
    let mut proof = [0; PROOF_BYTES];
    stream.read_exact(&mut proof).await?;
    let statement_of_client = statement("client", &theirs, &own);
    let keys = secrets.iter().map(|secret| (secret, Key::new(HMAC_SHA256, secret)));
    let Some((secret, key)) =
        keys.into_iter().find(|(_, key)| verify(key, &statement_of_client, &proof).is_ok())
    else {
        send(stream, &[0]).await?;
        return Err(Rejection::OtherKey);
    };
    let mut accepted = vec![1];
    accepted.extend_from_slice(sign(&key, &statement("server", &theirs, &own)).as_ref());
    send(stream, &accepted).await?;
    Ok(greeted(&theirs, Some(secret)))
}

fn own_greeting(secrets: &[Secret]) -> io::Result<Greeting> {
    let mut greeting = [0; GREETING_BYTES];
    greeting[..MAGIC.len()].copy_from_slice(MAGIC);
    greeting[6] = VERSION;
    greeting[7] = u8::from(!secrets.is_empty());
    // From the kernel: the generator of aws-lc takes most of a second for its first number.
    getrandom::fill(&mut greeting[START_BYTES..]).map_err(io::Error::from)?;
    Ok(greeting)
}

async fn read_greeting(stream: &mut (impl AsyncRead + Unpin)) -> Result<Greeting, Rejection> {
    let mut greeting = [0; GREETING_BYTES];
    stream.read_exact(&mut greeting[..START_BYTES]).await?;
    if !greeting.starts_with(MAGIC) {
        return Err(Rejection::Protocol);
    }
    if greeting[6] == 0 {
        return Err(if greeting[7] == 0 {
            Rejection::RequiresTls
        } else {
            Rejection::RequiresCertificate
        });
    }
    stream.read_exact(&mut greeting[START_BYTES..]).await?;
    Ok(greeting)
}

fn check_keys(theirs: &Greeting, secrets: &[Secret]) -> Result<(), Rejection> {
    match (theirs[7] != 0, !secrets.is_empty()) {
        (false, true) => Err(Rejection::LacksKey),
        (true, false) => Err(Rejection::RequiresKey),
        _ => Ok(()),
    }
}

/// What the proof of a role is about.
fn statement(role: &str, client: &Greeting, server: &Greeting) -> Vec<u8> {
    [role.as_bytes(), client, server].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;
    use tokio::io::duplex;

    async fn greet(client: &[&str], server: &[&str]) -> [String; 2] {
        let secrets = |keys: &[&str]| Secrets::new(keys.iter().map(|key| key.as_bytes().to_vec()));
        let client = secrets(client);
        let server = secrets(server);
        let (mut near, mut far) = duplex(1024);
        let text = |result: Result<Greeted, Rejection>| {
            result.map_or_else(|error| error.to_string(), |_| "ok".into())
        };
        let (client, server) =
            tokio::join!(async move { as_client(&mut near, &client).await }, async move {
                as_server(&mut far, &server).await
            },);
        [text(client), text(server)]
    }

    #[tokio::test]
    async fn both_ends_must_know_a_key_if_one_has_any() {
        const LACKS: &str = "it has no gossip key, and this server has one (encrypt)";
        const REQUIRES: &str = "it requires a gossip key, and this server has none (encrypt)";
        const OTHER: &str = "it has another gossip key (encrypt)";
        let rows: [(&[&str], &[&str], [&str; 2]); 7] = [
            (&[], &[], ["ok", "ok"]),
            (&["a"], &["a"], ["ok", "ok"]),
            (&["b", "a"], &["a", "b"], ["ok", "ok"]),
            (&["a"], &["b"], [OTHER, OTHER]),
            (&["a", "b"], &["b"], [OTHER, OTHER]),
            (&["a"], &[], [LACKS, REQUIRES]),
            (&[], &["a"], [REQUIRES, LACKS]),
        ];
        for (client, server, expected) in rows {
            assert_eq!(greet(client, server).await, expected, "{client:?} {server:?}");
        }
    }

    #[tokio::test]
    async fn a_server_that_repeats_the_proof_of_its_client_is_rejected() {
        let (mut near, mut far) = duplex(1024);
        let secrets = Secrets::new([b"key".to_vec()]);
        let client = tokio::spawn(async move { as_client(&mut near, &secrets).await });
        let mut greeting = [0; GREETING_BYTES];
        far.read_exact(&mut greeting).await.unwrap();
        far.write_all(&greeting).await.unwrap();
        let mut proof = [0; PROOF_BYTES];
        far.read_exact(&mut proof).await.unwrap();
        far.write_all(&[&[1], &proof[..]].concat()).await.unwrap();
        assert_matches!(client.await.unwrap(), Err(Rejection::OtherKey));
    }

    #[tokio::test]
    async fn other_protocols_and_refusals_are_explained() {
        for (bytes, expected) in [
            (&b"GET / HTTP/1.1\r\n\r\n"[..], "it does not speak the protocol of rutter's servers"),
            (
                b"rutter\0\0",
                "it has verify_incoming, and this node connects without TLS; set ca_file and verify_outgoing here",
            ),
        ] {
            let (mut near, mut far) = duplex(1024);
            near.write_all(bytes).await.unwrap();
            let rejection = as_server(&mut far, &Secrets::default()).await.unwrap_err();
            assert_eq!(rejection.to_string(), expected);
        }
    }
}
