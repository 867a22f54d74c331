//! The cluster's account at a CA, through the library `instant-acme`.
//!
//! `transport` carries its requests, and `refusal` says what its errors mean.

mod refusal;
mod transport;

pub(crate) use refusal::{Refusal, Special};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use instant_acme::{
    Account, AccountBuilder, CertificateIdentifier, ExternalAccountKey, NewAccount,
    RevocationRequest,
};
use model::acl::Secret;
use model::site::{AcmeAccount, FailureKind, SiteCertificate};
use rustls::pki_types::PrivatePkcs8KeyDer;
use std::time::Duration;
use transport::Transport;

/// How often a step is tried while the CA rejects its nonces. The library itself tries each request three times.
pub(crate) const NONCE_ATTEMPTS: usize = 30;

/// A conversation with the CA. Its requests must follow one another, because it remembers only the last response.
pub(crate) struct Session {
    pub account: Account,
    transport: Transport,
}

impl Session {
    /// Reads the CA's directory, which counts towards no limit.
    pub async fn open(stored: &AcmeAccount) -> Result<Session, Refusal> {
        let transport = Transport::new(stored).await?;
        let key = decode(&stored.key).map(PrivatePkcs8KeyDer::from)?;

        let url = stored.url.to_string();
        let opened = builder(&transport).from_parts(url, key, stored.directory.to_string()).await;
        let account = opened.map_err(|error| transport.refusal(error))?;
        Ok(Session { account, transport })
    }

    /// What an error of the last request means.
    pub fn refusal(&self, error: instant_acme::Error) -> Refusal {
        self.transport.refusal(error)
    }

    /// The `Retry-After` of the last response.
    pub fn requested_wait(&self) -> Option<Duration> {
        self.transport.last().retry_after
    }
}

/// Creates an account with these settings, and returns them with its URL and key.
pub(crate) async fn register(settings: AcmeAccount) -> Result<AcmeAccount, Refusal> {
    let transport = Transport::new(&settings).await?;
    let external = match &settings.external {
        Some(it) => Some(ExternalAccountKey::new(it.key_id.to_string(), &decode(&it.hmac_key)?)),
        None => None,
    };

    let address = mailto(&settings);
    let contact = Vec::from_iter(address.as_deref());
    let new = NewAccount {
        contact: &contact,
        terms_of_service_agreed: true,
        only_return_existing: false,
    };

    let mut attempts = 0;
    let (account, credentials) = loop {
        attempts += 1;
        let directory = settings.directory.to_string();

        match builder(&transport).create(&new, directory, external.as_ref()).await {
            Ok(created) => break created,
            Err(error) => transport.refusal(error).unless_nonce(attempts)?,
        }
    };
    check_profile(&account, &settings)?;

    let key = URL_SAFE_NO_PAD.encode(credentials.private_key().secret_pkcs8_der());
    Ok(AcmeAccount { url: account.id().into(), key: Secret(key.into()), ..settings })
}

/// Sends the address of an existing account to the CA, which also shows that the account still works.
pub(crate) async fn update(settings: &AcmeAccount) -> Result<(), Refusal> {
    let session = Session::open(settings).await?;
    check_profile(&session.account, settings)?;

    let address = mailto(settings);
    let contact = Vec::from_iter(address.as_deref());

    let mut attempts = 0;
    while let Err(error) = session.account.update_contacts(&contact).await {
        attempts += 1;
        session.refusal(error).unless_nonce(attempts)?;
    }
    Ok(())
}

/// Revokes a certificate that this account has ordered. It is no error if that was done before.
pub(crate) async fn revoke(
    account: &AcmeAccount,
    certificate: &SiteCertificate,
) -> Result<(), Refusal> {
    let session = Session::open(account).await?;
    let leaf = pki::pem::each_certificate(certificate.chain.as_bytes()).next().and_then(Result::ok);
    let leaf =
        leaf.ok_or_else(|| Refusal::new(FailureKind::Other, "the certificate is unreadable"))?;

    let mut attempts = 0;
    while let Err(error) =
        session.account.revoke(&RevocationRequest { certificate: &leaf, reason: None }).await
    {
        let refusal = session.refusal(error);
        if refusal.special == Some(Special::AlreadyRevoked) {
            break;
        }

        attempts += 1;
        refusal.unless_nonce(attempts)?;
    }
    Ok(())
}

/// How RFC 9773 names a certificate; `None` if it lacks the identifier of its issuer's key.
pub(crate) fn identifier(certificate: &SiteCertificate) -> Option<CertificateIdentifier<'static>> {
    let der = pki::pem::each_certificate(certificate.chain.as_bytes()).next()?.ok()?;

    Some(CertificateIdentifier::try_from(&der).ok()?.into_owned())
}

fn builder(transport: &Transport) -> AccountBuilder {
    Account::builder_with_http(Box::new(transport.clone()))
}

fn mailto(settings: &AcmeAccount) -> Option<String> {
    if settings.email.is_empty() { None } else { Some(format!("mailto:{}", settings.email)) }
}

fn check_profile(account: &Account, settings: &AcmeAccount) -> Result<(), Refusal> {
    let offered = Vec::from_iter(account.profiles().map(|profile| profile.name));
    if settings.profile.is_empty() || offered.contains(&settings.profile.as_str()) {
        return Ok(());
    }

    let reason =
        format!("the CA has no profile {:?}; it offers {offered:?}", settings.profile.as_str());
    Err(Refusal::new(FailureKind::Other, reason))
}

/// Reads a key in base64url. CAs also hand out their HMAC keys with padding, or in the standard alphabet.
fn decode(key: &Secret) -> Result<Vec<u8>, Refusal> {
    let text = key.0.trim().trim_end_matches('=').replace('+', "-").replace('/', "_");

    URL_SAFE_NO_PAD
        .decode(text)
        .map_err(|_| Refusal::new(FailureKind::Other, "the key is not in base64url"))
}
