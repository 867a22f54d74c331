//! Takes the order for one host from wherever it stands to a certificate or a stored failure.
//!
//! | stored | then |
//! |---|---|
//! | the attempt, with a back-off | the CA creates the order |
//! | its URL, and the future private key | the CA names the challenge |
//! | the challenge | all load balancers answer it, and the CA validates it and signs the key |
//! | the certificate, and nothing else of the order | |
//!
//! Each step begins by reading the order from the CA, so it does not matter which server made the steps before.

mod record;

use crate::balancers::{self, Quorum};
use crate::ca::{self, Refusal, Session, Special};
use crate::plan::Assignment;
use crate::schedule;
use instant_acme::{AuthorizationStatus, ChallengeStatus, ChallengeType, OrderStatus};
use instant_acme::{Identifier, NewOrder};
use model::acl::Secret;
use model::site::{AcmeAccount, CertificateSource, Challenge, FailureKind, OpenOrder};
use pki::site::{Issuers, SiteBundle};
use record::Record;
use rutter_core::{CatalogAccess, Proxies, WriteError};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tracing::{debug, info, warn};

/// How long one run waits for the CA. A slower order stays open, and gives its turn to another.
const RUN_LIMIT: Duration = Duration::from_secs(120);

/// The pauses between two reads of an order, unless the CA asks for others.
const FIRST_POLL: Duration = Duration::from_millis(250);
const LONGEST_POLL: Duration = Duration::from_secs(10);

/// A CA that wants an order to be left alone for longer means the order's expiry, and not the end of its work.
const LONGEST_HINT: Duration = Duration::from_secs(60);

/// For so long a replica of the CA may not know an order or a certificate that another has made.
const REPLICA_LAG: Duration = Duration::from_secs(30);

/// What all orders share.
#[derive(Clone)]
pub(crate) struct Surroundings {
    pub access: CatalogAccess,
    pub proxies: Arc<dyn Proxies>,
}

/// Why a run has ended without a certificate.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Stop {
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The next run finds out what was stored.
    #[error("a step cannot be stored: {0}")]
    Unstored(#[from] WriteError),
    #[error("another writer has changed the order")]
    Superseded,
}

/// What follows a step.
enum Next {
    Continue,
    /// The CA is working.
    Poll,
    Done,
}

struct Run {
    proxies: Arc<dyn Proxies>,
    account: AcmeAccount,
    record: Record,
    has_requested_validation: bool,
}

/// Runs an order. A refusal is stored before it is returned.
pub(crate) async fn run(surroundings: Surroundings, assignment: Assignment) -> Result<(), Stop> {
    let Surroundings { access, proxies } = surroundings;
    let account = access.reader.view().acme_account().map(|row| row.claim.clone());
    let account = account.ok_or(Stop::Superseded)?;

    let record = Record::read(access, assignment);
    let mut run = Run { proxies, account, record, has_requested_validation: false };
    let result = run.complete().await;

    let host = run.record.host().clone();
    match &result {
        Ok(()) => info!(%host, "certificate obtained"),
        Err(Stop::Refused(refusal)) => {
            warn!(%host, reason = %refusal, "certificate not obtained");
            run.record.fail(refusal).await?;
        }
        Err(stop) => debug!(%host, %stop, "order interrupted"),
    }
    result
}

impl Run {
    async fn complete(&mut self) -> Result<(), Stop> {
        if self.record.open().is_none() {
            balancers::require_any(&*self.proxies)?;
        }

        let session = Session::open(&self.account).await?;
        let deadline = Instant::now() + RUN_LIMIT;
        let mut poll = FIRST_POLL;
        let mut bad_nonces = 0;
        let mut missing_since = None;

        loop {
            let next = match self.record.open().cloned() {
                Some(open) => self.advance(&session, &open).await,
                None => self.begin(&session).await,
            };

            let pause = match next {
                Ok(Next::Done) => return Ok(()),
                Ok(Next::Continue) => Duration::ZERO,
                Ok(Next::Poll) => match session.requested_wait() {
                    Some(hint) if hint <= LONGEST_HINT => hint.max(poll),
                    _ => poll,
                },
                Err(Stop::Refused(refusal))
                    if refusal.special == Some(Special::NotFound)
                        && self.record.open().is_some()
                        && missing_since.get_or_insert_with(Instant::now).elapsed()
                            < REPLICA_LAG =>
                {
                    poll
                }
                Err(Stop::Refused(refusal)) => {
                    bad_nonces += 1;
                    refusal.unless_nonce(bad_nonces)?;
                    continue;
                }
                Err(other) => return Err(other),
            };

            if Instant::now() + pause > deadline {
                let reason = "the CA is still working on the order";
                let slow = Refusal::new(FailureKind::CaUnavailable, reason);
                self.record.postpone(pause);
                return Err(slow.into());
            }
            if !pause.is_zero() {
                sleep(pause).await;
                poll = (2 * poll).min(LONGEST_POLL);
            }
        }
    }

    /// Lets the CA create an order, after the attempt is stored.
    async fn begin(&mut self, session: &Session) -> Result<Next, Stop> {
        let key = pki::Key::generate(pki::Algorithm::P256).map_err(own_failure)?;
        self.record.reserve().await?;

        let names = [Identifier::Dns(self.record.host().to_string())];
        let mut created = None;

        // Naming the predecessor exempts a renewal from the limits. The CA refuses that after a change of the account.
        if let Some(replaced) = self.replaced() {
            let request = self.request(&names).replaces(replaced);
            match session.account.new_order(&request).await.map_err(|it| session.refusal(it)) {
                Ok(order) => created = Some(order),
                Err(refusal) if refusal.is_temporary() => return Err(refusal.into()),
                Err(refusal) => debug!(%refusal, "ordering without the predecessor"),
            }
        }

        let order = match created {
            Some(order) => order,
            None => {
                let created = session.account.new_order(&self.request(&names)).await;
                created.map_err(|error| session.refusal(error))?
            }
        };

        let key = Secret(key.pem().into());
        self.record.set_open(OpenOrder { url: order.url().into(), key, challenge: None }).await?;
        Ok(Next::Continue)
    }

    fn request<'r>(&'r self, names: &'r [Identifier]) -> NewOrder<'r> {
        let request = NewOrder::new(names);

        if self.account.profile.is_empty() {
            request
        } else {
            request.profile(&self.account.profile)
        }
    }

    /// The present certificate, if this CA has issued it and knows RFC 9773.
    fn replaced(&self) -> Option<instant_acme::CertificateIdentifier<'static>> {
        let current = self.record.current()?;

        match &current.source {
            CertificateSource::Ordered { advised_renewal: Some(_), .. }
                if current.is_from_ca_of(&self.account) =>
            {
                ca::identifier(&current)
            }
            _ => None,
        }
    }

    async fn advance(&mut self, session: &Session, open: &OpenOrder) -> Result<Next, Stop> {
        let refusal = |error| session.refusal(error);
        let mut order = session.account.order(open.url.to_string()).await.map_err(refusal)?;
        let status = order.state().status;
        debug!(host = %self.record.host(), ?status, "order read");

        if status != OrderStatus::Pending && status != OrderStatus::Invalid {
            self.record.set_open(OpenOrder { challenge: None, ..open.clone() }).await?;
        }

        match status {
            OrderStatus::Pending => self.authorize(session, &mut order, open).await,
            OrderStatus::Ready => {
                let key = pki::Key::from_pem(open.key.0.as_bytes()).map_err(own_failure)?;
                let request = key.signing_request(self.record.host().as_str());
                order.finalize_csr(&request.map_err(own_failure)?).await.map_err(refusal)?;
                Ok(Next::Poll)
            }
            OrderStatus::Processing => Ok(Next::Poll),
            OrderStatus::Valid => match order.certificate().await.map_err(refusal)? {
                Some(chain) => self.finish(&chain, &open.key).await,
                None => Ok(Next::Poll),
            },
            OrderStatus::Invalid => Err(why_invalid(session, &mut order).await.into()),
        }
    }

    /// Publishes the challenge of a pending order, and then asks for its validation.
    async fn authorize(
        &mut self,
        session: &Session,
        order: &mut instant_acme::Order,
        open: &OpenOrder,
    ) -> Result<Next, Stop> {
        let mut authorizations = order.authorizations();
        let Some(authorization) = authorizations.next().await else { return Ok(Next::Poll) };
        let mut authorization = authorization.map_err(|error| session.refusal(error))?;
        if authorization.status != AuthorizationStatus::Pending {
            return Ok(Next::Poll);
        }

        let Some(mut offered) = authorization.challenge(ChallengeType::Http01) else {
            let reason = "the CA offers no HTTP challenge for this name";
            return Err(Refusal::new(FailureKind::NameRejected, reason).into());
        };

        let response = offered.key_authorization();
        let challenge =
            Challenge::new(self.record.host().clone(), &offered.token, response.as_str());
        let challenge = challenge.ok_or_else(|| own_failure("the CA has sent an invalid token"))?;
        self.record
            .set_open(OpenOrder { challenge: Some(challenge.clone()), ..open.clone() })
            .await?;

        // Some CAs call a challenge pending while they validate it, and one request for that is enough.
        if offered.status == ChallengeStatus::Pending && !self.has_requested_validation {
            balancers::await_challenge(&*self.proxies, &challenge, self.quorum()).await?;
            offered.set_ready().await.map_err(|error| session.refusal(error))?;
            self.has_requested_validation = true;
        }
        Ok(Next::Poll)
    }

    fn quorum(&self) -> Quorum {
        match self.record.current() {
            Some(current) if schedule::is_urgent(&current, self.record.now()) => {
                Quorum::AllOrLaterAny
            }
            _ => Quorum::All,
        }
    }

    /// Stores the CA's certificate, unless it would not work.
    async fn finish(&mut self, chain: &str, key: &Secret) -> Result<Next, Stop> {
        let now = self.record.now();
        let text = format!("{chain}\n{}", key.0);
        let bundle = SiteBundle::read(&text, Issuers::AsGiven, (now.0 / 1000) as i64)
            .map_err(|error| own_failure(format!("the CA's response is unusable: {error}")))?;

        let directory = self.account.directory.clone();
        let source = CertificateSource::Ordered { directory, advised_renewal: None };
        let mut certificate = crate::certificates::from_bundle(bundle, source, now);

        // A further name that the CA has added may belong to another service.
        certificate.names.retain(|name| name == self.record.host());
        if certificate.names.is_empty() {
            return Err(own_failure("the CA has issued a certificate for another name").into());
        }

        self.record.finish(certificate).await?;
        Ok(Next::Done)
    }
}

/// The CA's reason is usually in the challenge, and only sometimes in the order.
async fn why_invalid(session: &Session, order: &mut instant_acme::Order) -> Refusal {
    let of_order = order.state().error.clone();

    let of_challenge = match order.authorizations().next().await {
        Some(Ok(it)) => it.challenges.iter().find_map(|challenge| challenge.error.clone()),
        Some(Err(error)) => {
            let refusal = session.refusal(error);
            if refusal.is_temporary() {
                return refusal;
            }
            None
        }
        None => None,
    };

    match of_challenge.or(of_order) {
        Some(problem) => Refusal::of_validation(&problem),
        None => own_failure("the CA has ended the order without a reason"),
    }
}

fn own_failure(cause: impl ToString) -> Refusal {
    Refusal::new(FailureKind::Other, cause.to_string())
}
