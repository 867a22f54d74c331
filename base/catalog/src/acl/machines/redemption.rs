//! What one use of an invitation gives a machine.
//!
//! | the machine | its tokens |
//! |---|---|
//! | is new, or takes the name of another node | are new, and have the invitation's rights |
//! | is a recorded node | keep their secrets and their links, and gain the invitation's rights |
//! | is a recorded laptop | stay as they are, and a further token becomes the current one |
//!
//! In each case, a right that an operator has taken away returns only if the invitation is newer than that decision.

use super::tokens::{self, Mint, NewToken};
use super::{HeldToken, Machine};
use crate::View;
use crate::acl::{NewObject, Redemption};
use model::acl::{
    Admission, Exclusion, InvitedRole, IssuedToken, Kind, Object, Right, TokenPurpose,
};
use model::{Index, Tenant, Timestamp};
use uuid::Uuid;

/// The most tokens of one user's machine. A job that joins again and again loses its oldest tokens before they expire.
const MAX_LAPTOP_TOKENS: usize = 64;

/// When an invitation was created.
#[derive(Clone, Copy, Default)]
struct Creation {
    time: Timestamp,
    index: Index,
}

/// All that is written for an application. `admission` has the invitation's grant, and no tokens yet.
///
/// `node_id` is the ID with which the machine will start, if it knows that already.
pub fn redemption(
    view: &View,
    mut admission: Admission,
    node_id: Option<Uuid>,
    mint: Mint<'_>,
) -> Redemption {
    let stored = view.acl(Tenant::DEFAULT).get(admission.key());
    let former = stored.and_then(|row| row.admission()).map(|record| Machine::new(view, record));

    let mut rights = Vec::from_iter(admission.grant.rights());
    let mut objects = Vec::new();
    if let Some(former) = former {
        let invitation = creation(view, &admission);
        rights.retain(|right| !is_withheld(former, right, invitation));
        inherit_revocations(&mut admission, former, &rights);
        objects.extend(lifted_exclusion(former, &admission, node_id));
    }

    let same = former.filter(|it| is_same_machine(it.record, &admission));
    let mut tokens = if admission.grant.role.is_remote() {
        vec![token_of_laptop(&mut admission, same, &mut rights, mint)]
    } else {
        objects.extend(policy_of_user(&mut admission, same, mint));
        tokens_of_node(&mut admission, same, mint)
    };

    for token in &mut tokens {
        for right in &rights {
            mint.add(admission.grant.role, token, right);
        }
    }

    let issued =
        tokens.iter().map(|it| IssuedToken { purpose: it.purpose, accessor: it.token.accessor });
    admission.tokens = issued.collect();
    objects.extend(tokens.into_iter().map(NewToken::into_object));

    if let Some(laptop) = same.filter(|it| it.record.grant.role.is_remote()) {
        objects.extend(keep_earlier_tokens(&mut admission, laptop));
    }

    Redemption { admission, objects, checked_at: view.index() }
}

fn creation(view: &View, admission: &Admission) -> Creation {
    let row = view.acl(Tenant::DEFAULT).get(Kind::Invitation.key(admission.invitation));
    let found =
        row.and_then(|row| Some(Creation { time: row.invitation()?.created, index: row.created }));

    found.unwrap_or_default()
}

/// Whether the new admission continues the stored one, and so keeps what that has.
fn is_same_machine(stored: &Admission, new: &Admission) -> bool {
    // A laptop may be a user at first, and an operator later.
    let has_same_role = stored.grant.role == new.grant.role || new.grant.role.is_remote();

    stored.digest == new.digest && stored.end.is_none() && has_same_role
}

/// Whether an operator has taken this right away since the invitation was created.
fn is_withheld(former: Machine<'_>, right: &Right, invitation: Creation) -> bool {
    let mut revocations = former.record.revocations.iter();

    // Nothing records when `acl token update` took a right, but it was no later than the token's last change.
    revocations.any(|it| it.right == *right && it.time >= invitation.time)
        || former.stripped_of(right).any(|held| held.row.modified > invitation.index)
}

/// Revocations belong to the name, so that a machine cannot shed them by forgetting its secret.
fn inherit_revocations(admission: &mut Admission, former: Machine<'_>, regained: &[Right]) {
    admission.revocations.clone_from(&former.record.revocations);
    admission.revocations.retain(|it| !regained.contains(&it.right));

    for revocation in &admission.revocations {
        admission.grant.remove(&revocation.right);
    }
}

/// Frees the name of a removed node. That node itself stays out, unless it is the one that returns.
fn lifted_exclusion(
    former: Machine<'_>,
    new: &Admission,
    node_id: Option<Uuid>,
) -> Option<NewObject> {
    if !new.grant.role.is_member() {
        return None;
    }
    let stored = former.objects().exclusion(&new.name)?;

    // The machine's certificate was signed a moment after `created`, and must not count as older than this.
    let mut exclusion = Exclusion { lifted: stored.lifted.or(Some(new.created)), ..stored.clone() };
    exclusion.barred.retain(|id| Some(*id) != node_id);

    (exclusion != *stored)
        .then_some(NewObject { object: Object::Exclusion(exclusion), secret: None })
}

/// The policy that lets the user of a client agent control it. An operator's edits of its rules are kept.
fn policy_of_user(
    admission: &mut Admission,
    same: Option<Machine<'_>>,
    mint: Mint<'_>,
) -> Option<NewObject> {
    if admission.grant.role != InvitedRole::Agent {
        return None;
    }

    if let Some(machine) = same
        && let Some(id) = machine.record.policy
        && machine.token(TokenPurpose::User).is_some()
    {
        admission.policy = Some(id);
        let stored = machine.objects().get(Kind::Policy.key(id))?;
        return Some(NewObject { object: stored.claim.clone(), secret: None });
    }

    let policy = mint.policy_of_user(&admission.name);
    admission.policy = Some(policy.id);
    Some(NewObject { object: Object::Policy(policy), secret: None })
}

/// The node's present tokens, whose secrets running programs use, and new ones for the purposes that have none.
fn tokens_of_node(
    admission: &mut Admission,
    same: Option<Machine<'_>>,
    mint: Mint<'_>,
) -> Vec<NewToken> {
    let mut tokens = Vec::new();
    let mut held_rights = Vec::new();

    if let Some(machine) = same {
        tokens.extend(machine.tokens().map(|held| rewritten(machine, held)));

        // An operator who has deleted the tokens has taken their rights too.
        let rights = machine.rights();
        for right in machine.record.grant.rights() {
            if rights.contains(&right) {
                held_rights.push(right.clone());
            }
            if rights.contains(&right) || machine.stripped_of(&right).next().is_some() {
                admission.grant.add(right);
            }
        }

        admission.grant.is_load_balancer |= machine.token(TokenPurpose::LoadBalancer).is_some();
        admission.predecessor = machine.record.predecessor;
        admission.is_ephemeral &= machine.record.is_ephemeral;
    }

    for purpose in tokens::purposes(&admission.grant) {
        if tokens.iter().all(|token| token.purpose != purpose) {
            let mut token = mint.token(admission, purpose);
            for right in &held_rights {
                mint.add(admission.grant.role, &mut token, right);
            }
            tokens.push(token);
        }
    }
    tokens
}

/// A laptop gets a new token for each invitation, which is how its user replaces one that has leaked.
///
/// Adds to `rights` what the new token takes over from the laptop's current token.
fn token_of_laptop(
    admission: &mut Admission,
    same: Option<Machine<'_>>,
    rights: &mut Vec<Right>,
    mint: Mint<'_>,
) -> NewToken {
    if let Some(machine) = same
        && let Some(current) = machine.token(TokenPurpose::User)
    {
        // Otherwise a right that was meant for an hour could last for ever, in either direction.
        let is_unlimited = current.token.expires.is_none() && admission.grant.access_ttl.is_none();

        if is_unlimited || machine.record.invitation == admission.invitation {
            for right in tokens::granted_to(machine.record, current) {
                admission.grant.add(right.clone());
                rights.push(right);
            }
        }
    }

    mint.token(admission, TokenPurpose::User)
}

/// Lists the earlier tokens of a laptop in its new record, so that they end with it. Returns those to write again.
fn keep_earlier_tokens(admission: &mut Admission, laptop: Machine<'_>) -> Vec<NewObject> {
    let mut objects = Vec::new();
    // The log removes the former record, and with it the tokens that this owns.
    let are_removed = !laptop.record.owned_objects().is_empty();

    for held in laptop.tokens() {
        if are_removed && admission.tokens.len() >= MAX_LAPTOP_TOKENS {
            continue;
        }

        admission.tokens.push(IssuedToken { purpose: held.purpose, accessor: held.token.accessor });
        if are_removed {
            objects.push(rewritten(laptop, held).into_object());
        }
    }

    admission.contact.clone_from(&laptop.record.contact);
    objects
}

/// A stored token with its secret. A redemption removes the former record's tokens, and creates them again.
fn rewritten(machine: Machine<'_>, held: HeldToken<'_>) -> NewToken {
    NewToken { secret: machine.secret_of(held).cloned(), ..NewToken::from_held(held) }
}
