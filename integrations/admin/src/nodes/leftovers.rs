//! What outlasts a removed machine: the keys of sites that it had, and the tokens and invitations that it has created,
//! and the people whom it has invited.
//!
//! Others may depend on each of these, so they are only listed, with the commands that end them.

use crate::why::quoting::shell_word;
use api::{Leftover, LeftoverKind, MachineChange};
use catalog::View;
use model::acl::{Admission, InvitationState, InvitedRole, Kind, Object, Right, Token};
use model::site::CertificateSource;
use model::{Tenant, Timestamp};
use rutter_core::KeyGrant;
use uuid::Uuid;

/// The most leftovers of one kind in a response.
const MAX_LISTED: usize = 500;

/// Whether this is the accessor ID of one of the machine's tokens, which may have been deleted.
pub(super) fn is_by(record: &Admission, accessor: Option<Uuid>) -> bool {
    record.tokens.iter().any(|issued| Some(issued.accessor) == accessor)
}

/// Adds all but the instances to a response.
pub(super) fn report_all(
    view: &View,
    record: &Admission,
    now: Timestamp,
    result: &mut MachineChange,
) {
    report(result, LeftoverKind::SiteKey, site_keys(view, record));
    report(result, LeftoverKind::Token, tokens(view, record, now));
    report(result, LeftoverKind::Invitation, invitations(view, record, now));
    report(result, LeftoverKind::Laptop, laptops(view, record));
}

/// Adds the leftovers of one kind to a response.
pub(super) fn report(result: &mut MachineChange, kind: LeftoverKind, mut found: Vec<Leftover>) {
    if found.len() > MAX_LISTED {
        result.warnings.push(format!(
            "Only {MAX_LISTED} of {} leftovers of the kind {kind} are listed. End them, and rerun the command.",
            found.len()
        ));
        found.truncate(MAX_LISTED);
    }
    result.left_behind.append(&mut found);
}

/// The certificates that were in use while the machine had access to them.
fn site_keys(view: &View, record: &Admission) -> Vec<Leftover> {
    // A load balancer that has lost a group may have kept the keys.
    let rights = record.grant.rights().chain(record.revocations.iter().map(|it| it.right.clone()));
    let groups = rights.filter_map(|right| match right {
        Right::Group(group) => Some(group),
        _ => None,
    });
    let grant = match record.grant.role {
        InvitedRole::Server => KeyGrant::All,
        _ => KeyGrant::Groups(groups.collect()),
    };

    let mut known = view.certificates_to_deliver(Tenant::DEFAULT, |group| grant.covers(group));
    known.retain(|chosen| record.end.is_none_or(|end| chosen.certificate.obtained <= end.time));

    let mut found = Vec::new();
    for chosen in known {
        let names = Vec::from_iter(chosen.names.iter().map(ToString::to_string));
        let Some(first) = names.first() else { continue };

        let command = match chosen.certificate.source {
            CertificateSource::Ordered { .. } => {
                format!("rutter route certificate -revoke={} -wait", shell_word(first))
            }
            CertificateSource::Uploaded { .. } => {
                "rutter route certificate -cert=FILE -key=FILE  # and revoke the old one at its CA"
                    .to_owned()
            }
        };
        found.push(Leftover { kind: LeftoverKind::SiteKey, name: names.join(", "), command });
    }
    found
}

/// The valid tokens that the machine's user has created.
pub(super) fn created_tokens<'v>(
    view: &'v View,
    record: &Admission,
    now: Timestamp,
) -> impl Iterator<Item = &'v Token> {
    let all = view.acl(Tenant::DEFAULT).all(Kind::Token).filter_map(|row| row.token());
    let created = all.filter(|token| is_by(record, token.creator));

    created.filter(move |token| token.expires.is_none_or(|expiry| expiry > now))
}

pub(super) fn deletion(token: &Token) -> String {
    format!("rutter acl token delete -accessor-id={}", token.accessor)
}

fn tokens(view: &View, record: &Admission, now: Timestamp) -> Vec<Leftover> {
    Vec::from_iter(created_tokens(view, record, now).map(|token| Leftover {
        kind: LeftoverKind::Token,
        name: title(view, token),
        command: deletion(token),
    }))
}

/// The description of a token, or else what it grants.
fn title(view: &View, Token { description, links, .. }: &Token) -> String {
    if !description.is_empty() {
        return description.to_string();
    }

    let access = view.acl(Tenant::DEFAULT);
    let name = |id: &Uuid| match &access.get(Kind::Policy.key(id))?.claim {
        Object::Policy(policy) => Some(policy.name.as_str()),
        _ => None,
    };
    let services = links.services.iter().map(|identity| identity.name.as_str());

    let granted = Vec::from_iter(links.policies.iter().filter_map(name).chain(services));
    if granted.is_empty() {
        "(no description)".to_owned()
    } else {
        format!("for {}", granted.join(", "))
    }
}

/// The laptops that have joined by its invitations. Those of a server are the whole team's, and would only bury the rest.
fn laptops(view: &View, record: &Admission) -> Vec<Leftover> {
    if record.grant.role == InvitedRole::Server {
        return Vec::new();
    }

    let access = view.acl(Tenant::DEFAULT);
    let is_invited = |laptop: &&Admission| {
        access.invitation(laptop.invitation).is_some_and(|it| is_by(record, it.creator))
    };
    let admitted = access.remote_admissions().filter(|laptop| laptop.end.is_none());

    Vec::from_iter(admitted.filter(is_invited).map(|laptop| Leftover {
        kind: LeftoverKind::Laptop,
        name: format!("{} {}", laptop.grant.role.as_str(), laptop.name),
        command: format!("rutter nodes remove {}", shell_word(&laptop.name)),
    }))
}

fn invitations(view: &View, record: &Admission, now: Timestamp) -> Vec<Leftover> {
    let all = view.acl(Tenant::DEFAULT).all(Kind::Invitation).filter_map(|row| row.invitation());
    let valid =
        all.filter(|it| is_by(record, it.creator) && it.state(now) == InvitationState::Valid);

    Vec::from_iter(valid.map(|invitation| {
        Leftover {
            kind: LeftoverKind::Invitation,
            name: format!("{} {}", invitation.grant.role.as_str(), invitation.description)
                .trim_end()
                .to_owned(),
            command: format!("rutter invite revoke {}", invitation.id),
        }
    }))
}
