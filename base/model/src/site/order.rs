//! What the cluster remembers of its dealings with an ACME CA (RFC 8555), so that any server can continue them.

use crate::acl::Secret;
use crate::route::Host;
use crate::{Folded, Text, Timestamp};

/// The longest token or key authorization. Let's Encrypt's have 43 and 87 characters.
const MAX_CHALLENGE_TEXT: usize = 512;

/// The cluster's account at a CA.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AcmeAccount {
    /// The URL of the CA's directory.
    pub directory: Text,
    /// The roots that verify the CA's own HTTPS, as PEM; empty for those of the system.
    pub directory_roots: Text,
    /// The operator's address; it may be empty.
    pub email: Text,
    /// The CA's profile for new certificates; empty for its default.
    pub profile: Text,
    /// The operator's account with the CA, if the CA demands one.
    pub external: Option<ExternalAccount>,
    /// How many new names one service may have certified in one domain within a week.
    pub names_per_week: u32,
    /// The URL of the account.
    pub url: Text,
    /// The account's private key, as PKCS #8 in base64url.
    pub key: Secret,
}

/// The credentials of an external account binding.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExternalAccount {
    /// The key's identifier.
    pub key_id: Text,
    /// The HMAC key, in base64url.
    pub hmac_key: Secret,
}

/// The past and present orders for one host.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Orders {
    /// The recent orders, the oldest first. Each is stored before the CA is asked, so that a crash cannot hide it.
    pub attempts: Vec<Attempt>,
    /// The order in progress.
    pub open: Option<OpenOrder>,
    /// The number of orders that have begun since the last certificate.
    pub unsuccessful: u32,
    /// No new order begins before this time.
    pub next_attempt: Timestamp,
    /// Why the last step has failed; `None` after a success.
    pub failure: Option<Failure>,
}

/// An order that counts towards the CA's rate limits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attempt {
    /// When it began.
    pub time: Timestamp,
    /// The service that owned the host.
    pub service: Folded,
    /// Whether it was for a certificate that was due.
    pub is_renewal: bool,
    /// Whether it has ended with a certificate.
    pub is_issued: bool,
}

/// An order that the CA has created, and that has not ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenOrder {
    /// Its URL.
    pub url: Text,
    /// The private key of the future certificate, as PEM.
    pub key: Secret,
    /// The challenge that the load balancers must answer.
    pub challenge: Option<Challenge>,
}

/// A pending HTTP-01 challenge. Its texts are validated, so a proxy can write them into its files as they are.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Challenge {
    host: Host,
    token: Text,
    response: Text,
}

/// A failed step of an order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// When it has failed.
    pub time: Timestamp,
    /// The class of the cause, which decides the remedy.
    pub kind: FailureKind,
    /// The cause, in the CA's words if it has given any.
    pub reason: Text,
    /// The CA has asked not to be contacted about this host before this time.
    pub retry_after: Option<Timestamp>,
}

/// The classes of [`Failure`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FailureKind {
    /// The CA cannot be reached, or has trouble of its own.
    CaUnavailable,
    /// The CA has refused the request because of a rate limit.
    RateLimited,
    /// The CA finds no address for the host.
    Dns,
    /// The CA cannot connect to port 80 of the host.
    Connection,
    /// Something other than a load balancer has answered the challenge.
    WrongResponse,
    /// A CAA record forbids this CA.
    Caa,
    /// The CA issues no certificate for this name.
    NameRejected,
    /// The CA refuses the account.
    Account,
    /// A load balancer does not answer the challenge, so the validation has not begun.
    LoadBalancers,
    /// Any other cause.
    Other,
}

impl Challenge {
    /// The path of a challenge, without its token.
    pub const PATH: &str = "/.well-known/acme-challenge/";

    /// Returns `None` unless the token consists of the characters of base64url, and the response of these and dots.
    pub fn new(host: Host, token: &str, response: &str) -> Option<Challenge> {
        let is_valid = consists_of(token, "-_") && consists_of(response, "-_.");
        if !is_valid {
            return None;
        }

        Some(Challenge { host, token: token.into(), response: response.into() })
    }

    /// The host that the CA validates.
    pub fn host(&self) -> &Host {
        &self.host
    }

    /// The last segment of the path that the CA requests.
    pub fn token(&self) -> &str {
        &self.token
    }

    /// The body of the response, which RFC 8555 calls the key authorization.
    pub fn response(&self) -> &str {
        &self.response
    }
}

fn consists_of(text: &str, punctuation: &str) -> bool {
    (1..=MAX_CHALLENGE_TEXT).contains(&text.len())
        && text.chars().all(|it| it.is_ascii_alphanumeric() || punctuation.contains(it))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ca_cannot_put_syntax_into_a_challenge() {
        for (token, response, is_valid) in [
            ("a-B_9", "a-B_9.thumb", true),
            ("", "x", false),
            ("../a", "x", false),
            ("a", "x\nshow ssl cert", false),
            ("a", "%[src]", false),
            (&"a".repeat(MAX_CHALLENGE_TEXT + 1), "x", false),
        ] {
            let challenge = Challenge::new("shop.example".parse().unwrap(), token, response);

            assert_eq!(challenge.is_some(), is_valid, "{token} {response}");
        }
    }
}
