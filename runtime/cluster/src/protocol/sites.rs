//! A load balancer's request for the certificates of its sites, and the response.

use model::Timestamp;
use model::acl::Secret;
use model::site::{Challenge, Fingerprint};
use prost::Message;
use rutter_core::{DeliveredCertificate, Delivery, DeliveryRequest, KeyGrant};

/// See [`DeliveryRequest`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Request {
    #[prost(bool, tag = "1")]
    may_have_keys: bool,
    #[prost(string, repeated, tag = "2")]
    groups: Vec<String>,
    #[prost(bytes = "vec", repeated, tag = "3")]
    held: Vec<Vec<u8>>,
    #[prost(fixed64, optional, tag = "4")]
    known: Option<u64>,
}

/// See [`Delivery`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Response {
    #[prost(fixed64, tag = "1")]
    version: u64,
    #[prost(bool, tag = "2")]
    has_record: bool,
    #[prost(string, repeated, tag = "3")]
    groups: Vec<String>,
    #[prost(message, repeated, tag = "4")]
    certificates: Vec<SentCertificate>,
    #[prost(message, repeated, tag = "5")]
    challenges: Vec<SentChallenge>,
    #[prost(string, repeated, tag = "6")]
    withheld: Vec<String>,
    #[prost(message, repeated, tag = "7")]
    passwords: Vec<SentPassword>,
}

#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
struct SentPassword {
    #[prost(bytes = "vec", tag = "1")]
    fingerprint: Vec<u8>,
    #[prost(string, optional, tag = "2")]
    file: Option<String>,
}

/// It leaves the hashes out.
impl std::fmt::Debug for SentPassword {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_tuple("SentPassword").field(&self.fingerprint).finish()
    }
}

#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
struct SentCertificate {
    #[prost(bytes = "vec", tag = "1")]
    fingerprint: Vec<u8>,
    #[prost(string, repeated, tag = "2")]
    names: Vec<String>,
    #[prost(uint64, tag = "3")]
    expires: u64,
    #[prost(string, optional, tag = "4")]
    pem: Option<String>,
}

#[derive(Clone, PartialEq, Message)]
struct SentChallenge {
    #[prost(string, tag = "1")]
    host: String,
    #[prost(string, tag = "2")]
    token: String,
    #[prost(string, tag = "3")]
    response: String,
}

/// It leaves the key out.
impl std::fmt::Debug for SentCertificate {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_tuple("SentCertificate").field(&self.names).finish()
    }
}

impl Request {
    /// Whether it waits at the server for a change.
    pub fn waits(&self) -> bool {
        self.known.is_some()
    }
}

impl From<DeliveryRequest> for Request {
    fn from(request: DeliveryRequest) -> Request {
        let DeliveryRequest { may_have_keys, groups, held, known } = request;
        let held = held.iter().map(|fingerprint| fingerprint.0.to_vec()).collect();

        Request { may_have_keys, groups, held, known }
    }
}

impl From<Request> for DeliveryRequest {
    fn from(request: Request) -> DeliveryRequest {
        let Request { may_have_keys, groups, held, known } = request;
        let held = held.iter().filter_map(|bytes| Fingerprint::try_from(&bytes[..]).ok()).collect();

        DeliveryRequest { may_have_keys, groups, held, known }
    }
}

impl From<Delivery> for Response {
    fn from(delivery: Delivery) -> Response {
        let certificates = delivery.certificates.into_iter().map(|it| SentCertificate {
            fingerprint: it.fingerprint.0.to_vec(),
            names: it.names.iter().map(ToString::to_string).collect(),
            expires: it.expires.0,
            pem: it.pem.map(|pem| pem.0.to_string()),
        });
        let challenges = delivery.challenges.iter().map(|it| SentChallenge {
            host: it.host().to_string(),
            token: it.token().to_owned(),
            response: it.response().to_owned(),
        });

        let passwords = delivery.passwords.iter().map(|(fingerprint, users)| SentPassword {
            fingerprint: fingerprint.0.to_vec(),
            file: users.as_ref().map(|users| users.file().0.to_string()),
        });

        let mut response = Response {
            passwords: passwords.collect(),
            version: delivery.version,
            certificates: certificates.collect(),
            challenges: challenges.collect(),
            withheld: delivery.withheld.iter().map(ToString::to_string).collect(),
            ..Response::default()
        };

        // A server reads its own catalog, so no response carries `KeyGrant::All`.
        if let KeyGrant::Groups(groups) = delivery.granted {
            response.has_record = true;
            response.groups = groups.iter().map(ToString::to_string).collect();
        }
        response
    }
}

impl Response {
    /// Returns `None` if any part is invalid, because the load balancer would delete what a delivery leaves out.
    pub fn read(self) -> Option<Delivery> {
        let granted = if self.has_record {
            KeyGrant::Groups(parse(&self.groups)?)
        } else {
            KeyGrant::NoRecord
        };
        let withheld = parse(&self.withheld)?;
        let mut delivery =
            Delivery { version: self.version, granted, withheld, ..Delivery::default() };

        for sent in self.certificates {
            delivery.certificates.push(DeliveredCertificate {
                fingerprint: Fingerprint::try_from(&sent.fingerprint[..]).ok()?,
                names: parse(&sent.names)?,
                expires: Timestamp(sent.expires),
                pem: sent.pem.map(|pem| Secret(pem.into())),
            });
        }
        for sent in self.challenges {
            let challenge = Challenge::new(sent.host.parse().ok()?, &sent.token, &sent.response)?;
            delivery.challenges.push(challenge);
        }
        for sent in self.passwords {
            let users = sent.file.map(|file| file.parse()).transpose().ok()?;
            let fingerprint = Fingerprint::try_from(&sent.fingerprint[..]).ok()?;
            delivery.passwords.insert(fingerprint, users.map(std::sync::Arc::new));
        }
        Some(delivery)
    }
}

fn parse<T: std::str::FromStr>(texts: &[String]) -> Option<Vec<T>> {
    texts.iter().map(|text| text.parse().ok()).collect()
}
