//! A server's side. Any server decides on an up-to-date view, and the log settles races between applications.
//!
//! Whatever can refuse a machine happens before the one write that takes the use.

use super::datacenters::{self, Federation};
use super::error::in_words;
use super::names::{self, Obstacle};
use super::throttle::{self, Throttle};
use super::{Host, Provisions, known_machines, present_servers};
use crate::authority::{Signer, remove_foreign_names};
use crate::leader::cleanup::INVITATION_DAYS;
use crate::members::Members;
use crate::protocol::authority::{Operation, Signing};
use crate::protocol::invitations::{
    Application, Cause, Granted, Hello, Introduction, MAX_REQUEST_BYTES, Refusal, Verdict, receive,
    send,
};
use crate::settings::SettingsExchange;
use algorithms::sync::lock;
use catalog::acl::machines::{self, Mint};
use catalog::acl::{Change, InvitationChange, Redemption, digest};
use catalog::{Command, Outcome, Reply, View};
use model::acl::{
    Admission, Grant, Invitation, InvitationId, InvitationState, InvitedRole, Kind, TokenPurpose,
};
use model::{Author, Origin, Owner, Tenant, Timestamp};
use net::peers::INVITED_GREETING;
use net::tls::Connection;
use rutter_core::{CatalogAccess, CertificateError, Consistency, Credential, Proposal};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tracing::{debug, info, warn};
use uuid::Uuid;

const TENANT: Tenant = Tenant::DEFAULT;

/// The most machines that are recorded as admitted. Further machines are refused.
const MAX_ADMISSIONS: usize = 100_000;

/// The shortest secret of a machine.
const MIN_MACHINE_SECRET_BYTES: usize = 16;

/// How long to wait for a leader. The machine must learn the cause before the port closes its connection.
const LEADER_LIMIT: Duration = Duration::from_secs(3);

/// How long the present holder of a name has to accept a connection.
const PROBE_LIMIT: Duration = Duration::from_secs(1);

const INVITE_AGAIN: &str = "create a new one with `rutter invite` on a server";

/// Receives invited machines.
pub(crate) struct Reception {
    access: CatalogAccess,
    pub(super) members: Arc<Members>,
    pub(super) signer: Arc<Signer>,
    /// Supplies what invited machines need from this process, once it runs.
    pub host: OnceLock<Arc<dyn Host>>,
    settings: SettingsExchange,
    throttle: Mutex<Throttle>,
}

/// An application with its circumstances.
struct Visit {
    id: InvitationId,
    from: IpAddr,
    application: Application,
}

impl Reception {
    pub fn new(
        access: CatalogAccess,
        members: Arc<Members>,
        signer: Arc<Signer>,
        settings: SettingsExchange,
    ) -> Reception {
        Reception {
            access,
            members,
            signer,
            settings,
            host: OnceLock::new(),
            throttle: Mutex::default(),
        }
    }

    /// Holds the one conversation that this connection allows.
    pub async fn receive(&self, mut stream: Connection, from: IpAddr) {
        if let Err(error) = self.converse(&mut stream, from).await {
            debug!(client = %from, %error, "connection of an invited machine ended");
        }
    }

    async fn converse(&self, stream: &mut Connection, from: IpAddr) -> io::Result<()> {
        if stream.read_u64().await?.to_be_bytes() != *INVITED_GREETING {
            return Err(io::Error::other("unknown greeting"));
        }

        let hello: Hello = receive(stream, MAX_REQUEST_BYTES).await?;
        let id = InvitationId(hello.invitation);
        let introduction =
            self.introduce(id).ok_or_else(|| io::Error::other("there is no root"))?;
        send(stream, &introduction).await?;

        let application = receive(stream, MAX_REQUEST_BYTES).await?;
        let verdict = match self.decide(&Visit { id, from, application }).await {
            Ok(granted) => Verdict { granted: Some(granted), refusal: None },
            Err(refusal) => {
                debug!(client = %from, invitation = %id, reason = refusal.text, "invited machine refused");
                Verdict { granted: None, refusal: Some(refusal) }
            }
        };
        send(stream, &verdict).await?;
        stream.shutdown().await
    }

    fn introduce(&self, id: InvitationId) -> Option<Introduction> {
        let view = self.access.reader.view();
        let lineage = view.acl(TENANT).invitation(id).into_iter().flat_map(|it| &it.lineage);
        let present = view.authority().ok()??.roots.iter().map(|root| &root.certificate);

        Some(Introduction {
            roots: lineage.chain(present).map(|pem| pem.as_str()).collect(),
            time_s: (self.members.clock.time_of_day().0 / 1000).cast_signed(),
            knows_repetitions: true,
        })
    }

    async fn decide(&self, visit: &Visit) -> Result<Granted, Refusal> {
        let is_throttled = lock(&self.throttle).applies_to(visit.from, Instant::now());
        if is_throttled {
            sleep(throttle::DELAY).await;
        }

        let current = self.access.reader.current(Consistency::Default);
        let Ok(Ok(mut view)) = timeout(LEADER_LIMIT, current).await else {
            return Err(Refusal::temporary("the cluster has no leader; start its other servers"));
        };
        let now = self.members.clock.now().max(view.time());

        // A node's boot command may outlive the stored invitation by years, and is then no guess at a secret.
        if visit.application.is_repeated && view.acl(TENANT).invitation(visit.id).is_none() {
            return Err(without_invitation(&view, &visit.application, now));
        }
        let invitation = self.authenticate(&view, visit, is_throttled)?;

        let admission = self.admission_for(&view, &invitation, &visit.application, now)?;
        check_removal(&view, &admission, invitation.created)?;

        let is_retry = known_machines::is_retry(&view, &admission, &invitation);
        if !is_retry && let Err(refusal) = check_state(&invitation, now) {
            let is_admitted = visit.application.is_repeated && is_admitted(&view, &admission);
            return Err(if is_admitted { Refusal::new(Cause::StillAdmitted, "") } else { refusal });
        }

        let role = invitation.grant.role;
        let provisions = self.provisions(&invitation.grant, &visit.application).await?;
        if role == InvitedRole::Datacenter {
            return self.admit_founder(visit, &view, admission, provisions, is_retry).await;
        }

        let mut chain = String::new();
        if role.is_member() {
            self.check_name(&view, &admission).await?;
            chain = self.sign(&view, role, visit).await?;
        }

        if !is_retry {
            let redemption = self.redemption(&view, admission.clone(), &provisions, visit)?;
            view = self.commit(redemption, visit).await?;
        }

        let granted = self.grant(&view, &admission, provisions, chain);
        granted.ok_or_else(|| Refusal::temporary("this server is behind the leader"))
    }

    /// Reserves a datacenter's name at the founder's first application, and trusts its CA at the second.
    async fn admit_founder(
        &self,
        visit: &Visit,
        view: &View,
        admission: Admission,
        provisions: Provisions,
        is_retry: bool,
    ) -> Result<Granted, Refusal> {
        // Another server may have the WAN port that this server lacks.
        let federation =
            Federation::of(&self.members, &self.signer.setup).map_err(Refusal::temporary)?;
        let name = admission.grant.datacenter.clone();
        federation.check_name(view, &name).map_err(Refusal::lasting)?;
        datacenters::check_reservation(view, &admission).map_err(Refusal::lasting)?;
        let peer = datacenters::offered_authority(&name, &visit.application.roots)
            .map_err(Refusal::lasting)?;

        if !is_retry {
            self.commit(self.redemption(view, admission, &provisions, visit)?, visit).await?;
        }
        if let Some(peer) = peer {
            self.signer.put_peers(&[peer]).await.map_err(Refusal::temporary)?;
            info!(datacenter = %name, "the certificate authority of a new datacenter is trusted");
        }

        let granted = federation.grant(view, &name, provisions);
        granted.ok_or_else(|| Refusal::temporary("this server is behind the leader"))
    }

    /// Returns the invitation if the secret is right. A wrong secret learns nothing about the invitation's state.
    fn authenticate(
        &self,
        view: &View,
        visit: &Visit,
        is_throttled: bool,
    ) -> Result<Invitation, Refusal> {
        // The time of this comparison can reveal only a part of the digest, which does not help to find the secret.
        let presented = digest(&visit.application.secret);
        if let Some(stored) =
            view.acl(TENANT).invitation(visit.id).filter(|it| it.digest == presented)
        {
            return Ok(stored.clone());
        }

        lock(&self.throttle).count_failure(visit.from, Instant::now());
        if is_throttled {
            return Err(Refusal::lasting(format!(
                "the cluster does not know this invitation, and rate-limits this address after too many wrong \
                 secrets; {INVITE_AGAIN}"
            )));
        }

        warn!(client = %visit.from, "unknown invitation or wrong secret");
        Err(Refusal::lasting(format!(
            "the cluster does not know this invitation: its secret is wrong, it has been invalid for more than \
             {INVITATION_DAYS} days, or the cluster was rebuilt from an older backup; {INVITE_AGAIN}"
        )))
    }

    /// The admission that an application asks for, still without tokens.
    fn admission_for(
        &self,
        view: &View,
        invitation: &Invitation,
        application: &Application,
        now: Timestamp,
    ) -> Result<Admission, Refusal> {
        let role = invitation.grant.role;
        if InvitedRole::from_number(application.role) != Some(role) {
            return Err(Refusal::lasting(format!(
                "the invitation was altered: it is only for the role {}",
                role.as_str()
            )));
        }
        if application.machine_secret.len() < MIN_MACHINE_SECRET_BYTES {
            return Err(Refusal::lasting("the file node-secret is damaged; remove it"));
        }
        names::check_syntax(&application.name)
            .map_err(|it| refusal_of_name(&application.name, &it))?;

        Ok(Admission {
            name: application.name.as_str().into(),
            digest: digest(&application.machine_secret),
            invitation: invitation.id,
            grant: invitation.grant.clone(),
            is_ephemeral: invitation.max_uses.is_none(),
            created: now,
            predecessor: names::holder(view, &self.members.now(), &application.name),
            ..Admission::default()
        })
    }

    async fn provisions(
        &self,
        grant: &Grant,
        application: &Application,
    ) -> Result<Provisions, Refusal> {
        let host = self.host.get().ok_or_else(|| Refusal::temporary("the server is starting"))?;
        // Another server may have what this one lacks.
        let provisions = host.provisions(grant.role).await.map_err(Refusal::temporary)?;

        let is_founder = grant.role == InvitedRole::Datacenter;
        let own = if is_founder { grant.datacenter.as_str() } else { &provisions.datacenter };
        if let Some(other) =
            application.datacenter.as_ref().filter(|it| !it.eq_ignore_ascii_case(own))
        {
            return Err(Refusal::lasting(format!(
                "the invitation is for the datacenter {own:?}, but this machine is configured for {other:?}"
            )));
        }
        Ok(provisions)
    }

    async fn check_name(&self, view: &View, admission: &Admission) -> Result<(), Refusal> {
        let Err(mut obstacle) = names::check(view, &self.members.now(), admission) else {
            return Ok(());
        };

        // A machine can be replaced faster than gossip notices the failure. The probe only decides whether it is worth
        // waiting for that; it never frees a name.
        if let Obstacle::Living(address) = obstacle
            && !matches!(timeout(PROBE_LIMIT, TcpStream::connect(address)).await, Ok(Ok(_)))
        {
            obstacle = Obstacle::NotYetFailed;
        }
        Err(refusal_of_name(&admission.name, &obstacle))
    }

    /// Signs a node's first certificate, by the same rules as its later ones.
    async fn sign(&self, view: &View, role: InvitedRole, visit: &Visit) -> Result<String, Refusal> {
        let Application { name, public_key, dns_names, addresses, .. } = visit.application.clone();
        let mut signing =
            Signing { node: name, public_key, dns_names, addresses, ..Signing::default() };

        let signer = &*self.signer;
        let signed = if role == InvitedRole::Server {
            crate::authority::Server::execute(signer, Credential::OWN, Operation::Sign(signing))
                .await
        } else {
            remove_foreign_names(view, visit.from, &mut signing);
            signer.for_agent(Operation::Sign(signing)).await
        };

        match signed {
            Ok(signed) => Ok(signed.chain),
            Err(CertificateError::Refused(why)) => {
                Err(Refusal::lasting(format!("this machine gets no certificate: {why}")))
            }
            Err(error) => Err(Refusal::temporary(error)),
        }
    }

    /// All that is written for an admission.
    fn redemption(
        &self,
        view: &View,
        admission: Admission,
        provisions: &Provisions,
        visit: &Visit,
    ) -> Result<Redemption, Refusal> {
        let stored = view.acl(TENANT);
        // The first comparison usually saves counting the admissions.
        if stored.count() >= MAX_ADMISSIONS
            && stored.get(admission.key()).is_none()
            && stored.all(Kind::Admission).count() >= MAX_ADMISSIONS
        {
            return Err(Refusal::lasting(format!(
                "{MAX_ADMISSIONS} machines have joined by invitation, which is the limit; reuse the name of a former node"
            )));
        }

        let mint = Mint {
            datacenter: &provisions.datacenter,
            home: self.signer.home_of_tokens(),
            now: admission.created,
            random_id: &Uuid::new_v4,
        };
        let node_id = Uuid::from_slice(&visit.application.node_id).ok();
        Ok(machines::redemption(view, admission, node_id, mint))
    }

    /// Takes the use, and returns a view that has its effects.
    async fn commit(&self, redemption: Redemption, visit: &Visit) -> Result<Arc<View>, Refusal> {
        let role = redemption.admission.grant.role.as_str();
        let author = Author {
            actor: format!("invitation/{}", visit.id).into(),
            origin: Origin::Agent,
            remote: visit.from.to_string().into(),
            ..Author::default()
        };
        let change = Change::Invitation(InvitationChange::Redeem(redemption.into()));
        let proposal =
            Proposal::reconcile(author, Owner::leader(), vec![Command::Acl(change.into())]);

        let committed = self.access.writer.propose(proposal).await.map_err(Refusal::temporary)?;
        if committed.outcome != Outcome::Done(vec![Reply::Done]) {
            // The retry is decided on a newer view, and so learns the exact cause.
            return Err(Refusal::temporary("another machine was faster"));
        }
        info!(node = visit.application.name, role, client = %visit.from, invitation = %visit.id, "invitation redeemed");

        self.access.reader.reached(committed.index).await;
        Ok(self.access.reader.view())
    }

    /// The response for a machine; `None` unless the view has its admission.
    fn grant(
        &self,
        view: &View,
        requested: &Admission,
        provisions: Provisions,
        chain: String,
    ) -> Option<Granted> {
        let machine = known_machines::of_same_machine(view, requested)?;
        let admission = machine.record;
        let secret = |purpose| Some(machine.secret(purpose)?.0.to_string());
        let authority = view.authority().ok()??;
        let servers = present_servers(&self.members.now(), &self.members.own.name);

        let mut https_addresses = Vec::new();
        if let Some(port) = provisions.https_port {
            https_addresses
                .extend(servers.iter().map(|it| SocketAddr::new(it.gossip.ip(), port).to_string()));
            https_addresses.dedup();
        }

        let is_server = admission.grant.role == InvitedRole::Server;
        let mut peers = datacenters::trusted_roots(authority);
        if !is_server {
            peers.clear();
        }

        Some(Granted {
            datacenter: provisions.datacenter,
            domain: provisions.domain,
            cluster_id: authority.cluster_id.to_string(),
            gossip_addresses: servers.iter().map(|server| server.gossip.to_string()).collect(),
            server_addresses: servers.into_iter().map(|server| server.address).collect(),
            https_addresses,
            roots: authority.roots_pem(),
            chain,
            files: provisions.files.into_iter().collect(),
            services: machine.services().iter().map(ToString::to_string).collect(),
            user_token: secret(TokenPurpose::User)?,
            agent_token: secret(TokenPurpose::Agent),
            dns_token: secret(TokenPurpose::Dns),
            service_token: secret(TokenPurpose::Services),
            load_balancer_token: secret(TokenPurpose::LoadBalancer),
            backup_secret: provisions.backup_secret.map(|secret| secret.0.to_string()),
            primary: self.signer.setup.primary.clone(),
            wan_addresses: Vec::new(),
            peers,
            settings: is_server.then(|| self.settings.of_cluster()),
        })
    }
}

/// Whether the machine that sends this admission has a record, and all its tokens.
fn is_admitted(view: &View, new: &Admission) -> bool {
    known_machines::of_same_machine(view, new).is_some_and(machines::Machine::is_intact)
}

/// The answer for a client agent that repeats an invitation which the servers no longer have.
fn without_invitation(view: &View, application: &Application, now: Timestamp) -> Refusal {
    let claimed = Admission {
        name: application.name.as_str().into(),
        digest: digest(&application.machine_secret),
        created: now,
        ..Admission::default()
    };

    // Only the machine itself learns what has become of it.
    let is_own =
        view.acl(TENANT).admission(&claimed.name).is_some_and(|it| it.digest == claimed.digest);
    if is_own && let Err(refusal) = check_removal(view, &claimed, Timestamp::default()) {
        return refusal;
    }
    if is_admitted(view, &claimed) {
        return Refusal::new(Cause::StillAdmitted, "");
    }

    Refusal::lasting(format!("the cluster no longer knows this invitation; {INVITE_AGAIN}"))
}

/// Refuses a removed machine, unless the invitation was created after its removal.
fn check_removal(view: &View, new: &Admission, invited: Timestamp) -> Result<(), Refusal> {
    let Some(removed) = known_machines::removal(view, new).filter(|removed| *removed >= invited)
    else {
        return Ok(());
    };

    let ago = in_words(new.created.0.saturating_sub(removed.0) / 1000);
    let text = format!(
        "an operator removed {} from the cluster {ago} ago, and this invitation is older than that. To admit the \
         machine again, {INVITE_AGAIN}. To retire it, run `rutter reset` here",
        new.name
    );
    Err(Refusal::new(Cause::Removed, text))
}

fn check_state(invitation: &Invitation, now: Timestamp) -> Result<(), Refusal> {
    let since = invitation.invalid_since(now).unwrap_or(now);
    let ago = in_words(now.0.saturating_sub(since.0) / 1000);

    let cause = match invitation.state(now) {
        InvitationState::Valid => return Ok(()),
        InvitationState::Revoked => format!("was revoked {ago} ago"),
        InvitationState::Expired => format!("expired {ago} ago"),
        InvitationState::UsedUp => {
            format!("is used up: {} took its last use {ago} ago", invitation.last_used_by)
        }
    };
    Err(Refusal::lasting(format!("the invitation {cause}; {INVITE_AGAIN}")))
}

fn refusal_of_name(name: &str, obstacle: &Obstacle) -> Refusal {
    let text = format!("this machine cannot have the node name {name:?}: {obstacle}");

    if *obstacle == Obstacle::NotYetFailed {
        Refusal::temporary(text)
    } else {
        Refusal::lasting(text)
    }
}
