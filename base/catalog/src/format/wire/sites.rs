//! The messages of certificates and their orders, since format 21.

use super::routes::parse;
use crate::format::error::Fault;
use crate::routes::Rights;
use crate::sites;
use model::acl::Secret;
use model::route::Host;
use model::site::{self, CertificateSource, FailureKind, Fingerprint};
use model::{Folded, Index, Timestamp};
use prost::{Message, Oneof};

/// The numbers of the kinds of failures, which never change.
const FAILURE_KINDS: [(u32, FailureKind); 10] = [
    (0, FailureKind::Other),
    (1, FailureKind::CaUnavailable),
    (2, FailureKind::RateLimited),
    (3, FailureKind::Dns),
    (4, FailureKind::Connection),
    (5, FailureKind::WrongResponse),
    (6, FailureKind::Caa),
    (7, FailureKind::NameRejected),
    (8, FailureKind::Account),
    (9, FailureKind::LoadBalancers),
];

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Certificate {
    #[prost(bytes = "vec", tag = "1")]
    fingerprint: Vec<u8>,
    #[prost(string, repeated, tag = "2")]
    names: Vec<String>,
    #[prost(string, tag = "3")]
    issuer: String,
    #[prost(uint64, tag = "4")]
    begins: u64,
    #[prost(uint64, tag = "5")]
    expires: u64,
    #[prost(uint64, tag = "6")]
    obtained: u64,
    #[prost(string, tag = "7")]
    chain: String,
    #[prost(string, tag = "8")]
    key: String,
    /// Absent if the certificate was uploaded.
    #[prost(string, optional, tag = "9")]
    directory: Option<String>,
    #[prost(uint64, optional, tag = "10")]
    advised_renewal: Option<u64>,
    #[prost(string, repeated, tag = "11")]
    unrouted: Vec<String>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Account {
    #[prost(string, tag = "1")]
    directory: String,
    #[prost(string, tag = "2")]
    directory_roots: String,
    #[prost(string, tag = "3")]
    email: String,
    #[prost(string, tag = "4")]
    profile: String,
    #[prost(string, optional, tag = "5")]
    external_key_id: Option<String>,
    #[prost(string, tag = "6")]
    external_hmac_key: String,
    #[prost(uint32, tag = "7")]
    names_per_week: u32,
    #[prost(string, tag = "8")]
    url: String,
    #[prost(string, tag = "9")]
    key: String,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Orders {
    #[prost(message, repeated, tag = "1")]
    attempts: Vec<Attempt>,
    #[prost(message, optional, tag = "2")]
    open: Option<OpenOrder>,
    #[prost(uint32, tag = "3")]
    unsuccessful: u32,
    #[prost(uint64, tag = "4")]
    next_attempt: u64,
    #[prost(message, optional, tag = "5")]
    failure: Option<Failure>,
}

#[derive(Clone, PartialEq, Message)]
struct Attempt {
    #[prost(uint64, tag = "1")]
    time: u64,
    #[prost(string, tag = "2")]
    service: String,
    #[prost(bool, tag = "3")]
    is_renewal: bool,
    #[prost(bool, tag = "4")]
    is_issued: bool,
}

#[derive(Clone, PartialEq, Message)]
struct OpenOrder {
    #[prost(string, tag = "1")]
    url: String,
    #[prost(string, tag = "2")]
    key: String,
    #[prost(message, optional, tag = "3")]
    challenge: Option<Challenge>,
}

#[derive(Clone, PartialEq, Message)]
struct Challenge {
    #[prost(string, tag = "1")]
    host: String,
    #[prost(string, tag = "2")]
    token: String,
    #[prost(string, tag = "3")]
    response: String,
}

#[derive(Clone, PartialEq, Message)]
struct Failure {
    #[prost(uint64, tag = "1")]
    time: u64,
    #[prost(uint32, tag = "2")]
    kind: u32,
    #[prost(string, tag = "3")]
    reason: String,
    #[prost(uint64, optional, tag = "4")]
    retry_after: Option<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Change {
    #[prost(bool, tag = "1")]
    is_operator: bool,
    #[prost(string, repeated, tag = "2")]
    services: Vec<String>,
    #[prost(oneof = "Kind", tags = "3, 4, 5, 6, 7, 8")]
    kind: Option<Kind>,
}

#[derive(Clone, PartialEq, Oneof)]
enum Kind {
    #[prost(message, tag = "3")]
    Upload(Certificate),
    #[prost(bytes, tag = "4")]
    Remove(Vec<u8>),
    #[prost(message, tag = "5")]
    SetAccount(Account),
    #[prost(bool, tag = "6")]
    RemoveAccount(bool),
    #[prost(message, tag = "7")]
    Progress(Box<Progress>),
    #[prost(message, tag = "8")]
    Advise(Advice),
}

#[derive(Clone, PartialEq, Message)]
struct Progress {
    #[prost(string, tag = "1")]
    host: String,
    #[prost(uint64, tag = "2")]
    unchanged: u64,
    #[prost(message, optional, tag = "3")]
    orders: Option<Orders>,
    #[prost(message, optional, tag = "4")]
    issued: Option<Certificate>,
}

#[derive(Clone, PartialEq, Message)]
struct Advice {
    #[prost(bytes = "vec", tag = "1")]
    fingerprint: Vec<u8>,
    #[prost(uint64, tag = "2")]
    time: u64,
}

pub(in crate::format) fn fingerprint(bytes: &[u8]) -> Result<Fingerprint, Fault> {
    bytes.try_into().map_err(|_| Fault::Damaged("a fingerprint of the wrong length".to_owned()))
}

fn texts(hosts: &[Host]) -> Vec<String> {
    hosts.iter().map(Host::to_string).collect()
}

fn hosts(texts: &[String]) -> Result<Vec<Host>, Fault> {
    texts.iter().map(|text| parse(text)).collect()
}

impl From<&site::SiteCertificate> for Certificate {
    fn from(certificate: &site::SiteCertificate) -> Self {
        let mut message = Certificate {
            fingerprint: certificate.fingerprint.0.to_vec(),
            names: texts(&certificate.names),
            issuer: certificate.issuer.to_string(),
            begins: certificate.begins.0,
            expires: certificate.expires.0,
            obtained: certificate.obtained.0,
            chain: certificate.chain.to_string(),
            key: certificate.key.0.to_string(),
            ..Certificate::default()
        };

        match &certificate.source {
            CertificateSource::Uploaded { unrouted } => message.unrouted = texts(unrouted),
            CertificateSource::Ordered { directory, advised_renewal } => {
                message.directory = Some(directory.to_string());
                message.advised_renewal = advised_renewal.map(|time| time.0);
            }
        }
        message
    }
}

impl TryFrom<Certificate> for site::SiteCertificate {
    type Error = Fault;

    fn try_from(message: Certificate) -> Result<Self, Fault> {
        let source = match message.directory {
            Some(directory) => CertificateSource::Ordered {
                directory: directory.into(),
                advised_renewal: message.advised_renewal.map(Timestamp),
            },
            None => CertificateSource::Uploaded { unrouted: hosts(&message.unrouted)? },
        };

        Ok(site::SiteCertificate {
            fingerprint: fingerprint(&message.fingerprint)?,
            names: hosts(&message.names)?,
            issuer: message.issuer.into(),
            begins: Timestamp(message.begins),
            expires: Timestamp(message.expires),
            obtained: Timestamp(message.obtained),
            source,
            chain: message.chain.into(),
            key: Secret(message.key.into()),
        })
    }
}

impl From<&site::AcmeAccount> for Account {
    fn from(account: &site::AcmeAccount) -> Self {
        let external = account.external.as_ref();

        Account {
            directory: account.directory.to_string(),
            directory_roots: account.directory_roots.to_string(),
            email: account.email.to_string(),
            profile: account.profile.to_string(),
            external_key_id: external.map(|it| it.key_id.to_string()),
            external_hmac_key: external.map(|it| it.hmac_key.0.to_string()).unwrap_or_default(),
            names_per_week: account.names_per_week,
            url: account.url.to_string(),
            key: account.key.0.to_string(),
        }
    }
}

impl From<Account> for site::AcmeAccount {
    fn from(message: Account) -> Self {
        let hmac_key = Secret(message.external_hmac_key.into());
        let external =
            message.external_key_id.map(|id| site::ExternalAccount { key_id: id.into(), hmac_key });

        site::AcmeAccount {
            directory: message.directory.into(),
            directory_roots: message.directory_roots.into(),
            email: message.email.into(),
            profile: message.profile.into(),
            external,
            names_per_week: message.names_per_week,
            url: message.url.into(),
            key: Secret(message.key.into()),
        }
    }
}

impl From<&site::Orders> for Orders {
    fn from(orders: &site::Orders) -> Self {
        let attempts = orders.attempts.iter().map(|attempt| Attempt {
            time: attempt.time.0,
            service: attempt.service.to_string(),
            is_renewal: attempt.is_renewal,
            is_issued: attempt.is_issued,
        });

        Orders {
            attempts: attempts.collect(),
            open: orders.open.as_ref().map(OpenOrder::from),
            unsuccessful: orders.unsuccessful,
            next_attempt: orders.next_attempt.0,
            failure: orders.failure.as_ref().map(Failure::from),
        }
    }
}

impl TryFrom<Orders> for site::Orders {
    type Error = Fault;

    fn try_from(message: Orders) -> Result<Self, Fault> {
        let attempts = message.attempts.iter().map(|attempt| site::Attempt {
            time: Timestamp(attempt.time),
            service: Folded::new(&attempt.service),
            is_renewal: attempt.is_renewal,
            is_issued: attempt.is_issued,
        });

        Ok(site::Orders {
            attempts: attempts.collect(),
            open: message.open.map(TryInto::try_into).transpose()?,
            unsuccessful: message.unsuccessful,
            next_attempt: Timestamp(message.next_attempt),
            failure: message.failure.map(TryInto::try_into).transpose()?,
        })
    }
}

impl From<&site::OpenOrder> for OpenOrder {
    fn from(order: &site::OpenOrder) -> Self {
        let challenge = order.challenge.as_ref().map(|challenge| Challenge {
            host: challenge.host().to_string(),
            token: challenge.token().to_owned(),
            response: challenge.response().to_owned(),
        });

        OpenOrder { url: order.url.to_string(), key: order.key.0.to_string(), challenge }
    }
}

impl TryFrom<OpenOrder> for site::OpenOrder {
    type Error = Fault;

    fn try_from(message: OpenOrder) -> Result<Self, Fault> {
        Ok(site::OpenOrder {
            url: message.url.into(),
            key: Secret(message.key.into()),
            challenge: message.challenge.map(TryInto::try_into).transpose()?,
        })
    }
}

impl TryFrom<Challenge> for site::Challenge {
    type Error = Fault;

    fn try_from(message: Challenge) -> Result<Self, Fault> {
        let challenge =
            site::Challenge::new(parse(&message.host)?, &message.token, &message.response);

        challenge.ok_or_else(|| Fault::Damaged("an invalid challenge".to_owned()))
    }
}

impl From<&site::Failure> for Failure {
    fn from(failure: &site::Failure) -> Self {
        let numbered = FAILURE_KINDS.iter().find(|(_, kind)| *kind == failure.kind);

        Failure {
            time: failure.time.0,
            kind: numbered.map_or(0, |(number, _)| *number),
            reason: failure.reason.to_string(),
            retry_after: failure.retry_after.map(|time| time.0),
        }
    }
}

impl TryFrom<Failure> for site::Failure {
    type Error = Fault;

    fn try_from(message: Failure) -> Result<Self, Fault> {
        let numbered = FAILURE_KINDS.iter().find(|(number, _)| *number == message.kind);
        let (_, kind) = numbered.ok_or(Fault::Unknown("failure of an order"))?;

        Ok(site::Failure {
            time: Timestamp(message.time),
            kind: *kind,
            reason: message.reason.into(),
            retry_after: message.retry_after.map(Timestamp),
        })
    }
}

impl Change {
    fn new(kind: Kind, rights: &Rights) -> Change {
        let services = rights.services.iter().map(Folded::to_string).collect();

        Change { is_operator: rights.is_operator, services, kind: Some(kind) }
    }
}

impl From<&sites::Change> for Change {
    fn from(change: &sites::Change) -> Self {
        let kind = match change {
            sites::Change::Upload(certificate, rights) => {
                return Change::new(Kind::Upload(certificate.into()), rights);
            }
            sites::Change::Remove(fingerprint, rights) => {
                return Change::new(Kind::Remove(fingerprint.0.to_vec()), rights);
            }
            sites::Change::SetAccount(Some(account)) => Kind::SetAccount(account.into()),
            sites::Change::SetAccount(None) => Kind::RemoveAccount(true),
            sites::Change::Progress(progress) => Kind::Progress(Box::new(Progress {
                host: progress.host.to_string(),
                unchanged: progress.unchanged.0,
                orders: progress.orders.as_ref().map(Orders::from),
                issued: progress.issued.as_ref().map(Certificate::from),
            })),
            sites::Change::Advise(fingerprint, time) => {
                Kind::Advise(Advice { fingerprint: fingerprint.0.to_vec(), time: time.0 })
            }
        };

        Change::new(kind, &Rights::default())
    }
}

impl TryFrom<Change> for sites::Change {
    type Error = Fault;

    fn try_from(message: Change) -> Result<Self, Fault> {
        let services = message.services.iter().map(|name| Folded::new(name)).collect();
        let rights = Rights { is_operator: message.is_operator, services };

        Ok(match message.kind.ok_or(Fault::Unknown("change of certificates"))? {
            Kind::Upload(certificate) => sites::Change::Upload(certificate.try_into()?, rights),
            Kind::Remove(bytes) => sites::Change::Remove(fingerprint(&bytes)?, rights),
            Kind::SetAccount(account) => sites::Change::SetAccount(Some(account.into())),
            Kind::RemoveAccount(_) => sites::Change::SetAccount(None),
            Kind::Progress(progress) => sites::Change::Progress(sites::Progress {
                host: parse(&progress.host)?,
                unchanged: Index(progress.unchanged),
                orders: progress.orders.map(TryInto::try_into).transpose()?,
                issued: progress.issued.map(TryInto::try_into).transpose()?,
            }),
            Kind::Advise(advice) => {
                sites::Change::Advise(fingerprint(&advice.fingerprint)?, Timestamp(advice.time))
            }
        })
    }
}
