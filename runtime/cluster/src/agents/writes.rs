//! Authorizes a write that an agent sends, and records its author. This module does no I/O.
//!
//! An entry is written in the name of an *owner*, such as an agent, a source or the leader. A *reconciler* is an owner
//! that keeps its rows in line with a state outside of the catalog.
//!
//! A command needs a token that may send it (`catalog/acl/permit`), except in what the agent writes for itself:
//!
//! | it may | when |
//! |---|---|
//! | remove its own rows, and report the results of its own checks | always: a lost token must neither keep dead instances in use, nor healthy ones out of use |
//! | write the row of its node, but no instance or check on it | it has no `acl.tokens.agent`, and the cluster does not require one |
//! | have a standard range of virtual IPs created | it has a valid token, and the range is missing |

use super::sender::{Sender, agents_need_tokens};
use crate::protocol::agents::RpcFailure;
use catalog::acl::machines::{Machine, how_to_grant, is_plain_service_name};
use catalog::acl::{Forbidden, quotas};
use catalog::{Authorizer, Claim, Command, Entry, NodeKey, Outcome, Reply, View, vip};
use model::{Folded, NodeName, Origin, Owner, Tenant, Text};
use rutter_core::Denied;
use std::cell::LazyCell;
use std::net::SocketAddr;

/// The longest request id of an author, as at the HTTP API.
const MAX_REQUEST_ID: usize = 128;

/// Checks that the sender may write an entry, and replaces its author by what the server can verify.
pub(super) fn authorize(view: &View, sender: &Sender, entry: &mut Entry) -> Result<(), Denied> {
    if !sender.is_checked(view) {
        return Ok(());
    }

    let node = LazyCell::new(|| sender.node(view));
    if entry.tenant != Tenant::DEFAULT || !may_use_owner(entry, || node.as_ref()) {
        return Err(Denied::Agent(format!("{} may not write as {}", sender.name, entry.owner)));
    }

    let permissions: Vec<_> = sender.tokens.iter().map(|token| view.authorizer(token)).collect();

    // For each command, find a token that allows it. The commands of one registration follow each
    // other, so the token of the last command is tried first.
    let mut last = 0;
    let mut used = Vec::new();
    for (at, command) in entry.commands.iter().enumerate() {
        let permit = |permissions| permit(view, permissions, &entry.commands[..at], command);
        let mut search_order = (last..permissions.len()).chain(0..last);
        match search_order.find(|it| permit(&permissions[*it]).is_ok()) {
            Some(found) => {
                last = found;
                used.push(Some(found));
            }
            None if needs_no_token(view, sender, node.as_ref(), entry, command) => used.push(None),
            // Every token has failed. Report what the first one lacks.
            None => return permit(&permissions[0]),
        }
    }
    if entry.commands.is_empty() {
        return Err(Denied::Agent("a write has no commands".to_owned()));
    }

    check_quotas(view, &permissions, &used, &entry.commands)?;
    let first_used = used.iter().flatten().next().map(|at| &permissions[*at]);
    set_author(entry, sender, &permissions, first_used);
    Ok(())
}

/// Why a write was refused, with the command that allows it if the sender's grants apply to it.
pub(super) fn refusal_with_advice(view: &View, sender: &Sender, failure: &RpcFailure) -> String {
    match failure.denied() {
        Some(Denied::Lacks(missing)) if uses_grants(view, sender) => {
            format!("{}; {}", failure.text, how_to_grant(&sender.name, &missing))
        }
        _ => failure.text.clone(),
    }
}

fn uses_grants(view: &View, sender: &Sender) -> bool {
    sender.own.is_some() && Machine::node(view, &sender.name).is_some()
}

/// Why a write of an agent's registrations was refused, with both ways out: a grant or a token, or removing the registration.
pub(super) fn refusal_of_registration(
    view: &View,
    sender: &Sender,
    entry: &Entry,
    failure: &RpcFailure,
) -> String {
    let mut refusal = refusal_with_advice(view, sender, failure);
    let Some(Denied::Lacks(missing)) = failure.denied() else { return refusal };

    let is_registration = entry
        .commands
        .iter()
        .any(|it| matches!(it, Command::PutInstance(_) | Command::PutCheck(_)));
    if is_registration && !uses_grants(view, sender) {
        refusal += "; give its definition a `token` with that permission, or set one as \
                    acl.tokens.config_file_service_registration, and run `rutter reload` there";
    }

    let refused = entry.commands.iter().find_map(|command| match command {
        Command::PutInstance(it) if Folded::same(it.service.as_str(), &missing.name) => {
            Some(&it.id)
        }
        Command::PutCheck(it) if Folded::same(it.service.as_str(), &missing.name) => {
            Some(&it.instance)
        }
        _ => None,
    });
    let Some(id) = refused else { return refusal };

    // The agent chooses the ID, and an operator pastes this command into a shell.
    let id = if is_plain_service_name(id.as_str()) { id.as_str() } else { "ID" };
    format!(
        "{refusal}; to give the instance up, remove its definition or run `rutter services deregister -id={id}` on {}",
        sender.name
    )
}

/// Removes the rows from the result of a transaction that the sender may not read.
pub(super) fn hide_rows(view: &View, sender: &Sender, outcome: &mut Outcome) {
    let Outcome::Done(replies) = outcome else { return };
    if !sender.is_checked(view) {
        return;
    }

    for reply in replies {
        let Reply::Shown(rows) = reply else { continue };
        let permissions: Vec<_> =
            sender.tokens.iter().map(|token| view.authorizer(token)).collect();
        rows.retain(|shown| permissions.iter().any(|permissions| permissions.row_read(&shown.row)));
    }
}

/// Checks one command against one token; `earlier` are the commands before it in its entry.
fn permit(
    view: &View,
    permissions: &Authorizer,
    earlier: &[Command],
    command: &Command,
) -> Result<(), Denied> {
    if permissions.is_unknown() {
        return Err(Denied::UnknownToken);
    }

    view.permit(permissions, earlier, command).map_err(|forbidden| match forbidden {
        Forbidden::Lacks(lack) => lack.into(),
        Forbidden::NotCached(rows) => Denied::Agent(rows.to_string()),
    })
}

/// Checks the quotas of each token against the commands that it has allowed.
///
/// `used` has for each command the position of its token in `permissions`, if it needed one.
fn check_quotas(
    view: &View,
    permissions: &[Authorizer],
    used: &[Option<usize>],
    commands: &[Command],
) -> Result<(), Denied> {
    for (at, permissions) in
        permissions.iter().enumerate().filter(|(_, it)| it.quotas().next().is_some())
    {
        let allowed = commands.iter().zip(used).filter(|(_, by)| **by == Some(at));
        let allowed: Vec<_> = allowed.map(|(command, _)| command.clone()).collect();
        // The outer error means that the view lacks rows, and the inner error that a quota is exceeded.
        quotas::check_all(view, permissions, &allowed)
            .map_err(|rows| Denied::Agent(rows.to_string()))??;
    }
    Ok(())
}

/// The node to which an owner is bound, if any. Only that node's agent may write as this owner.
pub(super) fn node_of(owner: &Owner) -> Option<Folded> {
    owner.as_agent().or_else(|| owner.as_source()?.node)
}

/// Whether the agent of `node` may write as the entry's owner.
///
/// It may write as the leader only to complete the row of its own node, and never as an owner on another node.
fn may_use_owner<'n>(entry: &Entry, node: impl Fn() -> Option<&'n Folded>) -> bool {
    if entry.owner == Owner::leader() {
        let [Command::PutNode(row)] = &entry.commands[..] else { return false };
        return Some(&row.name.fold()) == node();
    }

    node_of(&entry.owner).is_none_or(|of| Some(&of) == node())
}

/// Whether the agent may send a command that no token allows, by the table at the top of this file.
fn needs_no_token(
    view: &View,
    sender: &Sender,
    node: Option<&Folded>,
    entry: &Entry,
    command: &Command,
) -> bool {
    let Some(node) = node else { return false };
    // Only `Claim::Reconcile` is safe without a token: the catalog then keeps the entry from replacing the rows of other
    // reconcilers, and from removing the rows of other owners.
    if entry.claim != Claim::Reconcile {
        return false;
    }

    // `may_use_owner` has already checked that the owner's node is the sender's.
    let is_owner_on_node = node_of(&entry.owner).is_some();
    if is_owner_on_node && maintains_own_rows(view, &entry.owner, command) {
        return true;
    }

    let Some(token) = &sender.own else { return false };
    if !token.is_anonymous() {
        return !view.authorizer(token).is_unknown() && adds_standard_range(view, command);
    }

    !agents_need_tokens(view)
        && (is_owner_on_node || entry.owner == Owner::leader())
        && changes_only_node_row(view, node, command)
}

/// Whether a command only removes rows of this owner, or reports the result of one of its checks.
fn maintains_own_rows(view: &View, owner: &Owner, command: &Command) -> bool {
    match command {
        // The caller requires `Claim::Reconcile`, under which the catalog removes only the owner's rows.
        Command::RemoveInstance(..) | Command::RemoveCheck(..) => true,
        Command::PutCheck(new) => {
            let key = NodeKey::new(Tenant::DEFAULT, &new.node).check(&new.id);
            let Ok(Some(old)) = view.check(&key) else { return false };

            old.owner == *owner && old.instance == new.instance
        }
        _ => false,
    }
}

/// Whether a command adds a standard range of virtual IPs, and overrides nothing that an operator has set.
fn adds_standard_range(view: &View, command: &Command) -> bool {
    let Command::PutVipRange(range, hold) = command else { return false };
    let is_default_hold = u128::try_from(hold.0) == Ok(vip::DEFAULT_HOLD.as_nanos());

    // Another agent may have been faster, so a range that is already as requested is fine.
    let mut stored = view.vip_ranges(Tenant::DEFAULT);
    let is_overriding = stored.any(|(known, its_hold)| known == *range && its_hold != *hold);

    range.is_standard() && is_default_hold && !is_overriding
}

/// Whether a command changes only this node itself, or retains an instance that is already on it.
fn changes_only_node_row(view: &View, node: &Folded, command: &Command) -> bool {
    let is_this_node = |name: &NodeName| name.fold() == *node;
    match command {
        Command::PutNode(new) => {
            // A row with the ID of another node would rename that node.
            let renamed = new.id.and_then(|id| view.node_by_id(Tenant::DEFAULT, id).ok()?);
            is_this_node(&new.name) && renamed.is_none_or(|key| key.node == *node)
        }
        Command::EnsureNode(name) | Command::HoldInstance(name, _) => is_this_node(name),
        Command::PutCoordinates(all) => all.iter().all(|it| is_this_node(&it.node)),
        _ => false,
    }
}

/// Whether agents, sources or sinks send commands of this kind for themselves.
fn is_of_reconciler(command: &Command) -> bool {
    use Command::*;
    matches!(command, PutNode(_) | EnsureNode(_) | PutInstance(_) | PutCheck(_) | PutCoordinates(_))
        || matches!(
            command,
            RemoveNode(_) | RemoveInstance(..) | RemoveCheck(..) | HoldInstance(..)
        )
        || matches!(command, TakeLease(_) | CloudMap(_) | PutVipRange(..))
        || matches!(command, PutApp(_) | RemoveApp(_) | EndTask(..))
}

/// Replaces the author that the agent states by what the server can verify.
///
/// For a client's write, the actor is the token that has allowed it. An agent's own write keeps its stated actor if that
/// is the anonymous token or a token of the request. Otherwise the actor becomes the source or the agent.
fn set_author(
    entry: &mut Entry,
    sender: &Sender,
    permissions: &[Authorizer],
    used: Option<&Authorizer>,
) {
    let author = &mut entry.author;
    let accessor = |permissions: &Authorizer| {
        Some(Text::new(
            &*permissions.accessor()?.hyphenated().encode_lower(&mut uuid::Uuid::encode_buffer()),
        ))
    };
    let is_proved = || {
        author.actor.parse().is_ok_and(|id| {
            id == model::acl::ANONYMOUS || permissions.iter().any(|it| it.accessor() == Some(id))
        })
    };

    let is_of_agent = entry.owner.reconciles()
        && entry.claim == Claim::Reconcile
        && entry.commands.iter().all(is_of_reconciler);
    author.actor = if !is_of_agent {
        used.and_then(accessor).unwrap_or_default()
    } else if is_proved() {
        author.actor.clone()
    } else if entry.owner.is_source() {
        entry.owner.as_str().into()
    } else {
        Owner::agent(&Folded::new(&sender.name)).as_str().into()
    };
    author.origin = if is_of_agent { Origin::Agent } else { Origin::Http };

    // The server cannot verify these two fields, so it only checks their form.
    if author.remote.parse::<SocketAddr>().is_err() {
        author.remote = Text::EMPTY;
    }
    if author.request.len() > MAX_REQUEST_ID
        || !author.request.bytes().all(|it| it.is_ascii_graphic())
    {
        author.request = Text::EMPTY;
    }
}
