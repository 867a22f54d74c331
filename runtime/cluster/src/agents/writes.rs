//! Decides about the write of an agent, and sets its author. Pure.
//!
//! A command needs a token that may send it (`catalog/acl/permit`), except in what the agent writes for itself:
//!
//! | it may | when |
//! |---|---|
//! | remove its own rows, and report the results of its own checks | always: a lost token must neither keep dead instances in use, nor healthy ones out of use |
//! | write its node with instances and checks | it has no `acl.tokens.agent`, and the cluster does not require one |
//! | write all that sources and sinks do | agents are trusted, unless its token is invalid |

use super::sender::Sender;
use catalog::acl::{Forbidden, quotas};
use catalog::{Authorizer, Claim, Command, Entry, NodeKey, Outcome, Reply, Token, View};
use model::{Folded, NodeName, Origin, Owner, Tenant, Text};
use rutter_core::Denied;
use std::cell::LazyCell;
use std::net::SocketAddr;

/// The longest request id of an author, as at the HTTP API.
const MAX_REQUEST_ID: usize = 128;

/// Checks an entry, and replaces what the agent cannot be believed.
pub(super) fn authorize(view: &View, sender: &Sender, entry: &mut Entry) -> Result<(), Denied> {
    if !sender.is_checked(view) {
        return if sender.is_older && !sender.is_server { of_older(view, entry) } else { Ok(()) };
    }
    let node = LazyCell::new(|| sender.node(view));
    if entry.tenant != Tenant::DEFAULT || !may_use_owner(entry, || node.as_ref()) {
        return Err(Denied::Agent(format!("{} may not write as {}", sender.name, entry.owner)));
    }
    let rights: Vec<_> = sender.tokens.iter().map(|token| view.authorizer(token)).collect();
    // The commands of one registration follow each other, so the last token is tried first.
    let mut last = 0;
    let mut used = Vec::new();
    for (at, command) in entry.commands.iter().enumerate() {
        let permit = |rights| permit(view, rights, &entry.commands[..at], command);
        match (last..rights.len()).chain(0..last).find(|it| permit(&rights[*it]).is_ok()) {
            Some(found) => {
                last = found;
                used.push(Some(found));
            }
            None if is_own_right(view, (sender, node.as_ref()), entry, command) => used.push(None),
            None => return permit(&rights[0]),
        }
    }
    if entry.commands.is_empty() {
        return Err(Denied::Agent("a write has no commands".to_owned()));
    }
    check_quotas(view, &rights, &used, &entry.commands)?;
    set_author(entry, sender, &rights, used.iter().flatten().next().map(|at| &rights[*at]));
    Ok(())
}

/// Removes the rows from the result of a transaction that the sender may not read.
pub(super) fn hide_rows(view: &View, sender: &Sender, outcome: &mut Outcome) {
    let Outcome::Done(replies) = outcome else { return };
    for reply in replies.iter_mut().filter(|_| sender.is_checked(view)) {
        let Reply::Shown(rows) = reply else { continue };
        let rights: Vec<_> = sender.tokens.iter().map(|token| view.authorizer(token)).collect();
        rows.retain(|shown| rights.iter().any(|rights| rights.row_read(&shown.row)));
    }
}

fn permit(
    view: &View,
    rights: &Authorizer,
    earlier: &[Command],
    command: &Command,
) -> Result<(), Denied> {
    if rights.is_unknown() {
        return Err(Denied::UnknownToken);
    }
    view.permit(rights, earlier, command).map_err(|forbidden| match forbidden {
        Forbidden::Lacks(lack) => lack.into(),
        Forbidden::NotHeld(rows) => Denied::Agent(rows.to_string()),
    })
}

/// Checks the quotas of each token against the commands that it has allowed.
fn check_quotas(
    view: &View,
    rights: &[Authorizer],
    used: &[Option<usize>],
    commands: &[Command],
) -> Result<(), Denied> {
    for (at, rights) in rights.iter().enumerate().filter(|(_, it)| it.quotas().next().is_some()) {
        let its = commands.iter().zip(used).filter(|(_, by)| **by == Some(at));
        let its: Vec<_> = its.map(|(command, _)| command.clone()).collect();
        quotas::check_all(view, rights, &its).map_err(|rows| Denied::Agent(rows.to_string()))??;
    }
    Ok(())
}

/// The node whose agent alone writes as this owner.
pub(super) fn node_of(owner: &Owner) -> Option<Folded> {
    owner.as_agent().or_else(|| owner.as_source()?.node)
}

/// An agent completes the row of its node in the leader's name, and writes nothing else in that of another node.
fn may_use_owner<'n>(entry: &Entry, node: impl Fn() -> Option<&'n Folded>) -> bool {
    if entry.owner == Owner::leader() {
        return matches!(&entry.commands[..], [Command::PutNode(it)] if Some(&it.name.fold()) == node());
    }
    node_of(&entry.owner).is_none_or(|of| Some(&of) == node())
}

/// The table above. A reconciler's entry neither replaces the rows of other reconcilers nor removes those of others.
fn is_own_right(
    view: &View,
    (sender, node): (&Sender, Option<&Folded>),
    entry: &Entry,
    command: &Command,
) -> bool {
    let Some(node) = node.filter(|_| entry.claim == Claim::Reconcile) else { return false };
    let rules = sender.rules(view);
    let is_of_node = node_of(&entry.owner).is_some();
    if is_of_node && maintains(view, &entry.owner, command) {
        return true;
    }
    match &sender.own {
        None => false,
        Some(token) if token.is_anonymous() && rules.need_tokens => false,
        Some(token) if rules.are_trusted && !view.authorizer(token).is_unknown() => {
            is_of_reconciler(command)
        }
        Some(token) => {
            token.is_anonymous()
                && (is_of_node || entry.owner == Owner::leader())
                && is_on(view, node, command)
        }
    }
}

/// Whether a command only removes rows of this owner, or reports the result of one of its checks.
fn maintains(view: &View, owner: &Owner, command: &Command) -> bool {
    match command {
        Command::RemoveInstance(..) | Command::RemoveCheck(..) => true,
        Command::PutCheck(new) => {
            let key = NodeKey::new(Tenant::DEFAULT, &new.node).check(&new.id);
            let Ok(Some(old)) = view.check(&key) else { return false };

            old.owner == *owner && old.instance == new.instance
        }
        _ => false,
    }
}

/// Whether a command changes only this node.
fn is_on(view: &View, node: &Folded, command: &Command) -> bool {
    let is_it = |name: &NodeName| name.fold() == *node;
    match command {
        Command::PutNode(new) => {
            let renamed = new.id.and_then(|id| view.node_by_id(Tenant::DEFAULT, id).ok()?);
            is_it(&new.name) && renamed.is_none_or(|key| key.node == *node)
        }
        Command::EnsureNode(name) | Command::HoldInstance(name, _) => is_it(name),
        Command::PutInstance(instance) => is_it(&instance.node),
        Command::PutCheck(check) => is_it(&check.node),
        Command::PutCoordinates(all) => all.iter().all(|it| is_it(&it.node)),
        _ => false,
    }
}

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

/// The actor is the token that has allowed the entry. What the agent writes for itself may have the token of the client
/// that caused it, or else has the agent or its source.
fn set_author(
    entry: &mut Entry,
    sender: &Sender,
    rights: &[Authorizer],
    used: Option<&Authorizer>,
) {
    let author = &mut entry.author;
    let accessor = |rights: &Authorizer| {
        Some(Text::new(&*rights.accessor()?.hyphenated().encode_lower(&mut [0; 36])))
    };
    let is_proved = || {
        author.actor.parse().is_ok_and(|id| {
            id == model::acl::ANONYMOUS || rights.iter().any(|it| it.accessor() == Some(id))
        })
    };
    let is_of_agent = entry.owner.reconciles()
        && entry.claim == Claim::Reconcile
        && entry.commands.iter().all(is_of_reconciler);
    author.actor = match is_of_agent {
        false => used.and_then(accessor).unwrap_or_default(),
        true if is_proved() => author.actor.clone(),
        true if entry.owner.is_source() => entry.owner.as_str().into(),
        true => Owner::agent(&Folded::new(&sender.name)).as_str().into(),
    };
    author.origin = if is_of_agent { Origin::Agent } else { Origin::Http };
    if author.remote.parse::<SocketAddr>().is_err() {
        author.remote = Text::EMPTY;
    }
    if author.request.len() > MAX_REQUEST_ID
        || !author.request.bytes().all(|it| it.is_ascii_graphic())
    {
        author.request = Text::EMPTY;
    }
}

/// An older agent has the alias of a query's token, which its client may write back. It knows no objects about nodes.
fn of_older(view: &View, entry: &mut Entry) -> Result<(), Denied> {
    for command in &mut entry.commands {
        match command {
            Command::CreateQuery(new) | Command::UpdateQuery(new) => {
                let stored = view.queries(Tenant::DEFAULT).map(|all| all.value).unwrap_or_default();
                let real = stored
                    .iter()
                    .find(|old| Token::older_alias(&old.token).secret().0 == new.token);
                new.token = real.map_or(&new.token, |old| &old.token).clone();
            }
            Command::Acl(change) if change.key().is_of_nodes() => {
                return Err(Denied::Agent("this write needs a token".to_owned()));
            }
            _ => {}
        }
    }
    Ok(())
}
