//! Decides which agent gets a certificate for which node name.
//!
//! An *enrolment* binds a name to the digest of an agent's secret, so that no other agent can claim the name.
//!
//! | the name | goes to an agent with |
//! |---|---|
//! | belongs to a server | (no agent gets it) |
//! | is enrolled | the enrolled secret, a valid certificate for it, or a token that may write the node |
//! | is in use but not enrolled, as with a certificate in a file | such a certificate or token |
//! | was given by an invitation | the enrolled secret or such a token; a certificate may be that of a replaced machine |
//! | belongs to a node that is gone | also a voucher from `operator secure -prepare` |
//! | is new | the gossip key, unless the cluster requires tokens or a node with another ID has the name |
//!
//! The first certificate enrols the name. Leaving, `force-leave` and `leader/enrolments` free it.

use super::sender::{Sender, agents_need_tokens};
use crate::member_rows::{is_alive_in_catalog, is_server};
use crate::protocol::authority::Signing;
use catalog::acl::{Change, digest, voucher};
use catalog::{NodeKey, View};
use model::acl::{Admission, Enrolment, Key, Kind, Object, SecretDigest};
use model::{Folded, Node, Tenant};
use net::tls::Role;
use rutter_core::Denied;

/// The most enrolled names.
const MAX_ENROLMENTS: usize = 200_000;

/// Checks the request for a node's certificate. Returns the changes that must be written before it is signed.
pub(super) fn admit(
    view: &View,
    sender: &Sender,
    signing: &Signing,
) -> Result<Vec<Change>, Denied> {
    let name = signing.node.as_str();
    let objects = view.acl(Tenant::DEFAULT);
    let refused = |why: &str| Err(Denied::Agent(format!("no certificate for {name}: {why}")));

    if sender.is_relayed || !Folded::same(name, &sender.name) {
        return refused("another node requests it");
    }
    // Claiming to be a server must not get a node that is shut out a certificate.
    Sender { is_server: false, ..sender.clone() }.admit(view)?;
    if is_server(&name.into(), view) != Ok(false) {
        return refused("a server has this name");
    }

    // `stated` is the digest that the agent wants to enrol. `proved` is the digest of the secret that it is taken to
    // know.
    let stated = signing.digest[..].try_into().ok().map(SecretDigest::from_bytes);
    let proved = match signing.secret.as_ref().and_then(|it| it.secrets.first()) {
        Some(secret) => Some(digest(secret)),
        // Without verified certificates the secret would cross the network in plain text, and
        // protect nothing. So its digest is enough.
        None if sender.peer.role == Role::Server => stated,
        None => None,
    };
    let enrolled = objects.enrolment(name);
    if enrolled.is_some_and(|enrolled| Some(enrolled.digest) == proved) {
        return Ok(Vec::new());
    }

    let admission = objects.admission(name).filter(|it| it.end.is_none());
    let is_known = match admission {
        Some(admission) => enrolled.is_none() && Some(admission.digest) == proved,
        None => has_certificate(view, sender, name),
    };
    let voucher = usable_voucher(view, signing);
    let mut changes = Vec::from_iter(voucher.clone().map(Change::Remove));

    if !is_known && !has_token_for(view, sender, name) {
        let row = view.node_row(&NodeKey::new(Tenant::DEFAULT, &name.into())).ok().flatten();
        let is_taken = enrolled.is_some()
            || row.is_some_and(|row| belongs_to_another_agent(view, sender, row));
        if is_taken && voucher.is_none() {
            return refused(&format!(
                "another agent has this name. If this one replaces it, stop it and run \
                 `rutter force-leave {name}`, or set acl.tokens.agent to a token that may write \
                 the node"
            ));
        }
        if agents_need_tokens(view) && sender.is_checked(view) {
            return refused("set acl.tokens.agent to a token that may write the node");
        }
        if let Some(id) = row.and_then(|row| row.id)
            && let Some(identity) = &sender.peer.identity
            && id.as_u128() != identity.node
        {
            return refused("a node with another ID has this name");
        }
        // The first comparison usually saves counting the enrolments.
        if objects.count() >= MAX_ENROLMENTS
            && objects.all(Kind::Enrolment).count() >= MAX_ENROLMENTS
        {
            return refused(&format!("{MAX_ENROLMENTS} nodes have one, which is the limit"));
        }

        // The tokens of an invited machine end when an operator replaces that machine.
        if admission.is_some() && voucher.is_some() {
            changes.push(Change::Remove(Admission::key_of_node(name)));
        }
    }

    let Some(digest) = stated else {
        return refused("the request has no digest of the node's secret");
    };
    changes.push(objects.put(Object::Enrolment(Enrolment { node: name.into(), digest })));
    Ok(changes)
}

/// The voucher in a request, unless the name belongs to a living agent that the servers have served.
fn usable_voucher(view: &View, signing: &Signing) -> Option<Key> {
    let key = voucher::find(view, signing.secret.as_ref()?.secrets.get(1)?)?;

    // The new machine is itself a living member by now, but its row has no tagged addresses yet.
    let row = view.node_row(&NodeKey::new(Tenant::DEFAULT, &signing.node.as_str().into())).ok()?;
    let is_served = row.is_some_and(|row| row.tagged_addresses.is_some());
    if is_served && is_alive_in_catalog(view, &signing.node) {
        return None;
    }
    Some(key)
}

/// Whether the sender has a token that may write this node. Without ACLs, a token proves nothing.
fn has_token_for(view: &View, sender: &Sender, name: &str) -> bool {
    sender.tokens.iter().filter(|token| !token.is_anonymous()).any(|token| {
        let permissions = view.authorizer(token);
        permissions.is_enforced() && permissions.node_write(name)
    })
}

/// Whether an agent has already used this node without enrolling it, and the sender cannot be that agent.
///
/// The row alone proves no use: the leader writes a row even for a member that still waits for its first certificate.
/// Tagged addresses do, because only an agent that the servers have served adds them.
fn belongs_to_another_agent(view: &View, sender: &Sender, node: &Node) -> bool {
    node.tagged_addresses.is_some() && sender.certificate_fault(view).is_some()
}

/// Whether the sender has a valid certificate for this name.
pub(super) fn has_certificate(view: &View, sender: &Sender, name: &str) -> bool {
    sender.certified().is_some_and(|it| Folded::same(it, name))
        && sender.certificate_fault(view).is_none()
}
