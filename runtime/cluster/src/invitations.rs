//! Invitations: how a machine that has no key, certificate or token joins a secured cluster.
//!
//! | to find | look in |
//! |---|---|
//! | the text that a user pastes | `text` |
//! | what the new machine does, and how it verifies the cluster | `redeem`, `trust`; `error` |
//! | what a server does | `reception`; `throttle` for wrong secrets |
//! | which machine gets which node name; which tokens | `names`; `catalog/acl/machines` |
//! | what a machine that asks again is told | `known_machines` |
//! | who may found a further datacenter, and what it gets | `datacenters` |
//! | when invitations, records and the tokens of lost nodes are removed | `leader/cleanup` |
//!
//! The messages are in `protocol/invitations`. The catalog counts the uses. Decision 0089.

mod datacenters;
mod error;
mod known_machines;
mod names;
mod reception;
mod redeem;
#[cfg(test)]
mod tests;
mod text;
mod throttle;
mod trust;

use crate::protocol::invitations::{Application, Hello, Introduction, Verdict};
use crate::tags::{ServerTags, server_address, servers};
use catalog::View;
use gossip::{Member, Status};
use model::acl::{self, InvitationId, InvitedRole, Secret};
use prost::Message;
use rutter_core::{BoxFuture, DraftInvitation, JoinInstructions, SecuringError};
use std::net::SocketAddr;
use std::sync::Arc;

pub use error::RedeemError;
pub(crate) use reception::Reception;
pub use redeem::{Applicant, Patience, Welcome, redeem};
pub use text::{Invitation, InvitationError};

/// What only a server's process knows of the things that a new machine needs.
pub struct Provisions {
    /// The server's datacenter.
    pub datacenter: String,
    /// Its DNS domain.
    pub domain: String,
    /// The port on which it serves HTTPS at its advertised address, if any.
    pub https_port: Option<u16>,
    /// For a node: the files of its data directory by their paths, except for its certificate.
    pub files: Vec<(String, String)>,
    /// For a server: the secret of scheduled backups.
    pub backup_secret: Option<Secret>,
}

/// The process of a server.
pub trait Host: Send + Sync {
    /// What a machine with this role gets. Fails if this server cannot admit such a machine.
    fn provisions(&self, role: InvitedRole) -> BoxFuture<'_, Result<Provisions, SecuringError>>;
}

/// Drafts the invitations of a server.
pub struct Inviter(pub(crate) Arc<Reception>);

impl Inviter {
    /// Gives an invitation its ID, its secret and the active root.
    pub fn draft(
        &self,
        view: &View,
        terms: acl::Invitation,
        instructions: &JoinInstructions,
    ) -> Result<DraftInvitation, SecuringError> {
        let Reception { members, signer, .. } = &*self.0;

        let present = if terms.grant.role == InvitedRole::Datacenter {
            let federation = datacenters::Federation::of(members, &signer.setup)?;
            federation.check_name(view, &terms.grant.datacenter)?;
            federation.own_servers()
        } else {
            present_servers(&members.now(), &members.own.name)
        };
        draft(view, &present, terms, instructions)
    }
}

fn draft(
    view: &View,
    present: &[PresentServer],
    terms: acl::Invitation,
    instructions: &JoinInstructions,
) -> Result<DraftInvitation, SecuringError> {
    let root = view.authority().ok().flatten().and_then(|authority| authority.active());
    let root = root.and_then(|it| pki::Certificate::from_pem(it.certificate.as_bytes()).ok());
    let (Some(root), Some(first)) = (root, present.first()) else {
        return Err(SecuringError("the cluster is still starting; try again".to_owned()));
    };

    let servers = if instructions.addresses.is_empty() {
        present.iter().map(|server| server.address.clone()).collect()
    } else {
        text::with_ports(&instructions.addresses, first.port).map_err(SecuringError)?
    };

    let no_randomness = |error| SecuringError(format!("cannot create a secret: {error}"));
    let invitation = Invitation {
        id: InvitationId(pki::random_serial().map_err(no_randomness)? as u64),
        role: terms.grant.role,
        is_load_balancer: terms.grant.is_load_balancer,
        group: instructions.group.clone(),
        is_proxy: instructions.is_proxy,
        servers,
        root_hash: root.key_hash(),
        secret: pki::random_serial().map_err(no_randomness)?,
    };
    let stored = acl::Invitation {
        id: invitation.id,
        digest: catalog::acl::digest(&invitation.secret_text()),
        lineage: vec![root.pem().into()],
        ..terms
    };

    Ok(DraftInvitation { stored, text: Secret(invitation.encode().into()) })
}

/// How a server is reached.
struct PresentServer {
    gossip: SocketAddr,
    /// The servers' port, as `ip:port`.
    address: String,
    port: u16,
}

/// The servers that have not left: first `own`, then the other living servers, then the failed ones.
fn present_servers(members: &[Member], own: &str) -> Vec<PresentServer> {
    let mut present: Vec<(&Member, ServerTags)> = servers(members)
        .filter(|(member, tags)| member.status != Status::Left && !tags.is_removed)
        .collect();
    present.sort_by_key(|(member, _)| (member.name != own, member.status != Status::Alive));
    present.truncate(text::MAX_SERVERS);

    present
        .iter()
        .map(|(member, tags)| PresentServer {
            gossip: member.address,
            address: server_address(member, tags),
            port: tags.port,
        })
        .collect()
}

/// The gossip addresses of the servers that have not left, sorted; empty unless one of them is alive.
pub fn gossip_addresses_of_servers(members: &[Member]) -> Vec<String> {
    if !servers(members).any(|(member, _)| member.status == Status::Alive) {
        return Vec::new();
    }

    let mut addresses =
        Vec::from_iter(present_servers(members, "").iter().map(|it| it.gossip.to_string()));
    addresses.sort();
    addresses
}

/// For the fuzzer: reads bytes as an invitation and as each message. An accepted invitation must survive encoding.
#[doc(hidden)]
pub fn fuzz(bytes: &[u8]) {
    Invitation::is_meant(&[String::from_utf8_lossy(bytes).into_owned()]);

    // The fuzzer would hardly find a valid checksum, so the bytes also get one.
    for parsed in
        [Invitation::read(bytes), Invitation::parse(&text::wrap(bytes))].into_iter().flatten()
    {
        assert_eq!(Invitation::parse(&parsed.encode()), Ok(parsed));
    }

    let _ = Hello::decode(bytes);
    let _ = Verdict::decode(bytes);
    if let Ok(application) = Application::decode(bytes) {
        let _ = names::check_syntax(&application.name);
        let _ = datacenters::offered_authority("dc2", &application.roots);
        let _ = pki::PublicKey::from_der(&application.public_key);
    }
    if let Ok(introduction) = Introduction::decode(bytes) {
        let chain = trust::certificates(&introduction.roots);
        let pin = chain.first().map(pki::Certificate::key_hash).unwrap_or_default();
        let _ = trust::verify(&pin, &chain, &introduction, 0);
    }
}
