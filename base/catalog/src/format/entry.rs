//! Encodes and decodes log entries and outcomes.

use super::error::{Fault, FormatError};
use super::frame::snapshot_format;
use super::wire::{self, CommandKind, OutcomeKind, RejectionKind, optional_uuid, uuid, uuid_bytes};
use super::{FORMAT, KEPT_ACCESS, KEPT_NAMES, PREVIOUS_FORMAT, normalize};
use crate::{
    Claim, Command, Entry, HistoryLimits, KvCondition, KvWrite, Outcome, Rejection, Reply,
    RestoredAccess, TakeLease,
};
use bytes::Bytes;
use model::authority::Authority;
use model::{
    Author, CheckId, ConfigEntry, Index, InstanceId, KvKey, NodeName, Origin, Owner, RequestKey,
    Tenant, Text, Timestamp,
};
use prost::Message;

/// Encodes an entry for the log.
pub fn encode_entry(entry: &Entry) -> Bytes {
    let message = wire::Entry {
        format: entry.commands.iter().map(format_of_command).fold(PREVIOUS_FORMAT, u32::max),
        time: entry.time.0,
        author: Some((&entry.author).into()),
        owner: entry.owner.as_str().to_owned(),
        claim: match entry.claim {
            Claim::Explicit => 0,
            Claim::Reconcile => 1,
        },
        tenant: entry.tenant.0,
        request: entry.request.as_ref().map(Into::into),
        commands: entry.commands.iter().map(Into::into).collect(),
        first_tried: entry.first_tried.map(|time| time.0),
        fence: entry.fence.map(|term| term.0),
    };
    message.encode_to_vec().into()
}

/// The format that a server must read to apply a command.
fn format_of_command(command: &Command) -> u32 {
    match command {
        Command::Restore(restore) if restore.access == RestoredAccess::Unrecorded => restore.format,
        Command::Restore(restore) => restore.format.max(KEPT_ACCESS),
        Command::Route(request) if request.change.needs_kept_names() => KEPT_NAMES,
        Command::Acl(change) if matches!(**change, crate::acl::Change::UpdateUnchanged(..)) => {
            KEPT_NAMES
        }
        _ => PREVIOUS_FORMAT,
    }
}

/// Decodes an entry.
///
/// Fails if the entry has a newer format or a command that this version does not know: without that
/// command, the state of this server would differ from that of the others. Unknown fields are skipped.
pub fn decode_entry(bytes: &[u8]) -> Result<Entry, FormatError> {
    const WHAT: &str = "log entry";
    check_format(WHAT, bytes)?;
    let read = || -> Result<Entry, Fault> {
        let message = wire::Entry::decode(bytes)?;

        let commands = message.commands.into_iter().map(Command::try_from);
        let mut commands: Vec<Command> = commands.collect::<Result<_, _>>()?;
        commands.iter_mut().for_each(normalize);

        Ok(Entry {
            time: Timestamp(message.time),
            author: message.author.unwrap_or_default().try_into()?,
            owner: Owner::new(&message.owner),
            claim: match message.claim {
                0 => Claim::Explicit,
                1 => Claim::Reconcile,
                _ => return Err(Fault::Unknown("claim")),
            },
            tenant: Tenant(message.tenant),
            request: message.request.map(RequestKey::try_from).transpose()?,
            first_tried: message.first_tried.map(Timestamp),
            fence: message.fence.map(Index),
            commands,
        })
    };
    read().map_err(|fault| fault.of(WHAT))
}

/// Encodes an outcome.
pub fn encode_outcome(outcome: &Outcome) -> Bytes {
    wire::Outcome::from(outcome).encode_to_vec().into()
}

/// Decodes an outcome; fails like [`decode_entry`].
pub fn decode_outcome(bytes: &[u8]) -> Result<Outcome, FormatError> {
    const WHAT: &str = "outcome";
    check_format(WHAT, bytes)?;
    let read = || Outcome::try_from(wire::Outcome::decode(bytes)?);
    read().map_err(|fault: Fault| fault.of(WHAT))
}

/// The format of an encoded entry, outcome or snapshot, of which the beginning is enough; 0 if the bytes
/// are none of these.
///
/// A program that reads only lower formats cannot open a data directory with them.
pub fn format_of(bytes: &[u8]) -> u32 {
    snapshot_format(bytes).or_else(|| message_format(bytes).ok()).unwrap_or(0)
}

/// The format of an entry or outcome. It is the first field of both, so the others need not be decoded.
fn message_format(mut bytes: &[u8]) -> Result<u32, prost::DecodeError> {
    /// The key of field 1 with a varint, as which lengths are encoded too.
    const FORMAT_KEY: usize = 1 << 3;
    match prost::decode_length_delimiter(&mut bytes)? {
        FORMAT_KEY => Ok(prost::decode_length_delimiter(&mut bytes)? as u32),
        _ => Ok(0),
    }
}

/// Checks the format before the other fields are decoded, because a newer format may have changed them.
fn check_format(what: &'static str, bytes: &[u8]) -> Result<(), FormatError> {
    match message_format(bytes).map_err(|error| Fault::from(error).of(what))? {
        0 => Err(Fault::Damaged("it names no format".to_owned()).of(what)),
        found if found > FORMAT => Err(FormatError::Newer { what, found }),
        _ => Ok(()),
    }
}

impl From<&Author> for wire::Author {
    fn from(author: &Author) -> Self {
        wire::Author {
            actor: author.actor.as_str().to_owned(),
            origin: match author.origin {
                Origin::Http => 0,
                Origin::Agent => 1,
                Origin::Leader => 2,
            },
            remote: author.remote.as_str().to_owned(),
            request: author.request.as_str().to_owned(),
        }
    }
}

impl TryFrom<wire::Author> for Author {
    type Error = Fault;

    fn try_from(author: wire::Author) -> Result<Self, Fault> {
        Ok(Author {
            actor: author.actor.into(),
            origin: match author.origin {
                0 => Origin::Http,
                1 => Origin::Agent,
                2 => Origin::Leader,
                _ => return Err(Fault::Unknown("origin")),
            },
            remote: author.remote.into(),
            request: author.request.into(),
        })
    }
}

impl From<&RequestKey> for wire::RequestKey {
    fn from(key: &RequestKey) -> Self {
        wire::RequestKey { client: uuid_bytes(&key.client), sequence: key.sequence }
    }
}

impl TryFrom<wire::RequestKey> for RequestKey {
    type Error = Fault;

    fn try_from(key: wire::RequestKey) -> Result<Self, Fault> {
        Ok(RequestKey { client: uuid(&key.client)?, sequence: key.sequence })
    }
}

impl From<&HistoryLimits> for wire::HistoryLimits {
    fn from(limits: &HistoryLimits) -> Self {
        wire::HistoryLimits { entries: limits.entries, bytes: limits.bytes, age_ms: limits.age_ms }
    }
}

impl From<wire::HistoryLimits> for HistoryLimits {
    fn from(limits: wire::HistoryLimits) -> Self {
        HistoryLimits { entries: limits.entries, bytes: limits.bytes, age_ms: limits.age_ms }
    }
}

impl From<&Command> for wire::Command {
    fn from(command: &Command) -> Self {
        let kind = match command {
            Command::PutNode(node) => CommandKind::PutNode(node.into()),
            Command::EnsureNode(name) => CommandKind::EnsureNode(name.as_str().to_owned()),
            Command::PutInstance(instance) => {
                CommandKind::PutInstance(Box::new((&**instance).into()))
            }
            Command::PutCheck(check) => CommandKind::PutCheck(Box::new((&**check).into())),
            Command::RemoveNode(name) => CommandKind::RemoveNode(name.as_str().to_owned()),
            Command::RemoveInstance(node, id) => {
                CommandKind::RemoveInstance(on_node(node, id.as_str()))
            }
            Command::RemoveCheck(node, id) => CommandKind::RemoveCheck(on_node(node, id.as_str())),
            Command::KvPut(write) => CommandKind::KvPut(write.into()),
            Command::KvDelete(key, unchanged) => CommandKind::KvDelete(wire::KvDelete {
                key: key.as_bytes().to_vec(),
                unchanged: unchanged.map(|index| index.0),
            }),
            Command::KvDeleteTree(prefix) => CommandKind::KvDeleteTree(prefix.as_bytes().to_vec()),
            Command::CreateSession(session) => {
                CommandKind::CreateSession(Box::new((&**session).into()))
            }
            Command::DestroySession(id) => CommandKind::DestroySession(uuid_bytes(id)),
            Command::ExpireSession(id) => CommandKind::ExpireSession(uuid_bytes(id)),
            Command::ReapTombstones(index) => CommandKind::ReapTombstones(index.0),
            Command::SetHistoryLimits(limits) => CommandKind::SetHistoryLimits(limits.into()),
            Command::Transact(operations) => CommandKind::Transact(operations.as_slice().into()),
            Command::HoldInstance(node, id) => {
                CommandKind::HoldInstance(on_node(node, id.as_str()))
            }
            Command::EndHolds(since) => CommandKind::EndHolds(since.0),
            Command::SetTime(time) => CommandKind::SetTime(time.0),
            Command::TakeLease(take) => CommandKind::TakeLease(take_lease(take)),
            Command::PutApp(app) => CommandKind::PutApp(Box::new((&**app).into())),
            Command::RemoveApp(id) => CommandKind::RemoveApp(id.to_string()),
            Command::EndTask(node, id) => CommandKind::EndTask(on_node(node, id.as_str())),
            Command::Steer(steer) => CommandKind::Steer(Box::new((&**steer).into())),
            Command::Guest(host, id, change) => wire::guests::command(host, id, change),
            Command::CloudMap(request) => CommandKind::CloudMap(Box::new((&**request).into())),
            Command::Acl(change) => CommandKind::Acl(Box::new((&**change).into())),
            Command::CreateQuery(query) => CommandKind::CreateQuery(Box::new((&**query).into())),
            Command::UpdateQuery(query) => CommandKind::UpdateQuery(Box::new((&**query).into())),
            Command::RemoveQuery(id) => CommandKind::RemoveQuery(uuid_bytes(id)),
            Command::PutConfigEntry(entry, unchanged) => {
                CommandKind::PutConfigEntry(change(entry, *unchanged))
            }
            Command::RemoveConfigEntry { kind, name, unchanged } => {
                let entry =
                    ConfigEntry { kind: kind.clone(), name: name.clone(), body: Text::EMPTY };
                CommandKind::RemoveConfigEntry(change(&entry, *unchanged))
            }
            Command::Site(it) => CommandKind::Site(Box::new((&**it).into())),
            Command::Route(it) => CommandKind::Route(Box::new((&**it).into())),
            Command::SetMinimum(set) => CommandKind::SetMinimum((&**set).into()),
            Command::PutSilence(it) => CommandKind::PutSilence(Box::new((&**it).into())),
            Command::RemoveSilence(it) => CommandKind::RemoveSilence(Box::new((&**it).into())),
            Command::PutCoordinates(rows) => {
                let items = rows.iter().map(Into::into).collect();
                CommandKind::PutCoordinates(wire::queries::Coordinates { items })
            }
            Command::PutVipRange(range, hold) => CommandKind::PutVipRange(wire::vips::Range {
                range: range.to_string(),
                hold_ns: hold.0,
            }),
            Command::PutAuthority(it, unchanged) => put_authority(it, *unchanged),
            Command::PutAutopilot(it, unchanged) => {
                CommandKind::PutAutopilot(Box::new(wire::autopilot::Change::new(it, *unchanged)))
            }
            Command::Restore(restore) => CommandKind::Restore(Box::new((&**restore).into())),
        };
        wire::Command { kind: Some(kind) }
    }
}

fn put_authority(authority: &Authority, unchanged: Index) -> CommandKind {
    let change = wire::authority::Change { authority: authority.into(), unchanged: unchanged.0 };

    CommandKind::PutAuthority(Box::new(change))
}

fn take_lease(take: &TakeLease) -> wire::TakeLease {
    wire::TakeLease {
        holder: take.holder.as_ref().map(NodeName::to_string),
        expected: take.expected.map(|term| term.0),
        tenure: take.tenure.as_ref().map(Into::into),
    }
}

fn on_node(node: &NodeName, id: &str) -> wire::OnNode {
    wire::OnNode { node: node.as_str().to_owned(), id: id.to_owned() }
}

fn change(entry: &ConfigEntry, unchanged: Option<Index>) -> wire::queries::ConfigEntryChange {
    let unchanged = unchanged.map(|index| index.0);
    wire::queries::ConfigEntryChange { entry: Some(entry.into()), unchanged }
}

impl TryFrom<wire::Command> for Command {
    type Error = Fault;

    fn try_from(command: wire::Command) -> Result<Self, Fault> {
        Ok(match command.kind.ok_or(Fault::Unknown("command"))? {
            CommandKind::PutNode(node) => Command::PutNode(node.try_into()?),
            CommandKind::EnsureNode(name) => Command::EnsureNode(NodeName::new(name)),
            CommandKind::PutInstance(instance) => {
                Command::PutInstance(Box::new((*instance).try_into()?))
            }
            CommandKind::PutCheck(check) => Command::PutCheck(Box::new((*check).try_into()?)),
            CommandKind::RemoveNode(name) => Command::RemoveNode(NodeName::new(name)),
            CommandKind::RemoveInstance(of) => {
                Command::RemoveInstance(NodeName::new(of.node), InstanceId::new(of.id))
            }
            CommandKind::RemoveCheck(of) => {
                Command::RemoveCheck(NodeName::new(of.node), CheckId::new(of.id))
            }
            CommandKind::KvPut(write) => Command::KvPut(write.try_into()?),
            CommandKind::KvDelete(delete) => {
                Command::KvDelete(KvKey::new(&delete.key), delete.unchanged.map(Index))
            }
            CommandKind::KvDeleteTree(prefix) => Command::KvDeleteTree(KvKey::new(&prefix)),
            CommandKind::CreateSession(session) => {
                Command::CreateSession(Box::new((*session).try_into()?))
            }
            CommandKind::DestroySession(id) => Command::DestroySession(uuid(&id)?),
            CommandKind::ExpireSession(id) => Command::ExpireSession(uuid(&id)?),
            CommandKind::ReapTombstones(index) => Command::ReapTombstones(Index(index)),
            CommandKind::SetHistoryLimits(limits) => Command::SetHistoryLimits(limits.into()),
            CommandKind::Transact(transaction) => Command::Transact(transaction.try_into()?),
            CommandKind::HoldInstance(of) => {
                Command::HoldInstance(NodeName::new(of.node), InstanceId::new(of.id))
            }
            CommandKind::EndHolds(since) => Command::EndHolds(Timestamp(since)),
            CommandKind::SetTime(time) => Command::SetTime(Timestamp(time)),
            CommandKind::TakeLease(take) => Command::TakeLease(take.into()),
            CommandKind::PutApp(app) => Command::PutApp(Box::new((*app).try_into()?)),
            CommandKind::RemoveApp(id) => Command::RemoveApp(id.into()),
            CommandKind::EndTask(of) => {
                Command::EndTask(NodeName::new(of.node), InstanceId::new(of.id))
            }
            CommandKind::Steer(steer) => Command::Steer(Box::new((*steer).try_into()?)),
            CommandKind::Guest(change) => change.into_command()?,
            CommandKind::CloudMap(request) => Command::CloudMap(Box::new((*request).try_into()?)),
            CommandKind::Acl(change) => Command::Acl(Box::new((*change).try_into()?)),
            CommandKind::CreateQuery(query) => Command::CreateQuery(Box::new((*query).try_into()?)),
            CommandKind::UpdateQuery(query) => Command::UpdateQuery(Box::new((*query).try_into()?)),
            CommandKind::RemoveQuery(id) => Command::RemoveQuery(uuid(&id)?),
            CommandKind::PutConfigEntry(change) => {
                let entry = change.entry.unwrap_or_default().into();
                Command::PutConfigEntry(Box::new(entry), change.unchanged.map(Index))
            }
            CommandKind::RemoveConfigEntry(change) => {
                let ConfigEntry { kind, name, .. } = change.entry.unwrap_or_default().into();
                Command::RemoveConfigEntry { kind, name, unchanged: change.unchanged.map(Index) }
            }
            CommandKind::Site(it) => Command::Site(Box::new((*it).try_into()?)),
            CommandKind::Route(it) => Command::Route(Box::new((*it).try_into()?)),
            CommandKind::SetMinimum(set) => Command::SetMinimum(Box::new(set.into())),
            CommandKind::PutSilence(it) => Command::PutSilence(Box::new((*it).into())),
            CommandKind::RemoveSilence(it) => Command::RemoveSilence(Box::new((*it).into())),
            CommandKind::PutCoordinates(rows) => Command::PutCoordinates(each(rows.items)?),
            CommandKind::PutVipRange(it) => {
                Command::PutVipRange(wire::vips::parse(&it.range)?, model::Nanos(it.hold_ns))
            }
            CommandKind::PutAuthority(it) => {
                Command::PutAuthority(Box::new(it.authority.into()), Index(it.unchanged))
            }
            CommandKind::PutAutopilot(change) => (*change).into(),
            CommandKind::Restore(restore) => Command::Restore(Box::new((*restore).try_into()?)),
        })
    }
}

fn each<M, T: TryFrom<M, Error = Fault>, C: FromIterator<T>>(messages: Vec<M>) -> Result<C, Fault> {
    messages.into_iter().map(T::try_from).collect()
}

impl From<wire::TakeLease> for TakeLease {
    fn from(take: wire::TakeLease) -> Self {
        TakeLease {
            holder: take.holder.map(NodeName::new),
            expected: take.expected.map(Index),
            tenure: take.tenure.map(Into::into),
        }
    }
}

impl From<&KvWrite> for wire::KvPut {
    fn from(write: &KvWrite) -> Self {
        wire::KvPut {
            key: write.key.as_bytes().to_vec(),
            value: write.value.to_vec(),
            flags: write.flags,
            condition: Some(match &write.condition {
                KvCondition::Always => wire::KvCondition::Always(true),
                KvCondition::Unchanged(index) => wire::KvCondition::Unchanged(index.0),
                KvCondition::Acquire(id) => wire::KvCondition::Acquire(uuid_bytes(id)),
                KvCondition::Release(id) => wire::KvCondition::Release(uuid_bytes(id)),
            }),
        }
    }
}

impl TryFrom<wire::KvPut> for KvWrite {
    type Error = Fault;

    fn try_from(put: wire::KvPut) -> Result<Self, Fault> {
        Ok(KvWrite {
            key: KvKey::new(&put.key),
            value: put.value.into(),
            flags: put.flags,
            condition: match put.condition.ok_or(Fault::Unknown("condition"))? {
                wire::KvCondition::Always(_) => KvCondition::Always,
                wire::KvCondition::Unchanged(index) => KvCondition::Unchanged(Index(index)),
                wire::KvCondition::Acquire(id) => KvCondition::Acquire(uuid(&id)?),
                wire::KvCondition::Release(id) => KvCondition::Release(uuid(&id)?),
            },
        })
    }
}

impl From<&Outcome> for wire::Outcome {
    fn from(outcome: &Outcome) -> Self {
        let number = |reply: &Reply| match reply {
            Reply::Done => 0,
            Reply::ConditionFailed => 1,
            Reply::Shown(_) => 2,
            Reply::Id(_) => 3,
        };
        let shown = |reply: &Reply| match reply {
            Reply::Shown(shown) => Some(shown.as_slice().into()),
            _ => None,
        };
        let id = |reply: &Reply| match reply {
            Reply::Id(id) => Some(id.to_string()),
            _ => None,
        };
        let kind = match outcome {
            Outcome::Done(replies) => OutcomeKind::Done(wire::Replies {
                replies: replies.iter().map(number).collect(),
                results: replies.iter().filter_map(shown).collect(),
                ids: replies.iter().filter_map(id).collect(),
            }),
            Outcome::Refused(refusal) => OutcomeKind::Refused(refusal.into()),
        };
        wire::Outcome { format: PREVIOUS_FORMAT, kind: Some(kind) }
    }
}

impl TryFrom<wire::Outcome> for Outcome {
    type Error = Fault;

    fn try_from(outcome: wire::Outcome) -> Result<Self, Fault> {
        Ok(match outcome.kind.ok_or(Fault::Unknown("outcome"))? {
            OutcomeKind::Done(done) => {
                let mut results = done.results.into_iter();
                let mut ids = done.ids.into_iter();
                let reply = |number: u32| match number {
                    0 => Ok(Reply::Done),
                    1 => Ok(Reply::ConditionFailed),
                    2 => Ok(Reply::Shown(results.next().unwrap_or_default().try_into()?)),
                    3 => Ok(Reply::Id(ids.next().unwrap_or_default().into())),
                    _ => Err(Fault::Unknown("reply")),
                };
                Outcome::Done(done.replies.into_iter().map(reply).collect::<Result<_, _>>()?)
            }
            OutcomeKind::Refused(refusal) => Outcome::Refused(refusal.try_into()?),
        })
    }
}

impl From<&Rejection> for wire::Rejection {
    fn from(refusal: &Rejection) -> Self {
        let kind = match refusal {
            Rejection::NodeNameReserved { id, name, renames, holder, holder_name, address } => {
                RejectionKind::NodeNameReserved(wire::NodeNameReserved {
                    id: uuid_bytes(id),
                    name: name.to_string(),
                    renames: renames.as_ref().map(|address| address.to_string()),
                    holder: holder.as_ref().map(uuid_bytes),
                    holder_name: holder_name.to_string(),
                    address: address.to_string(),
                })
            }
            Rejection::MissingNode(name) => RejectionKind::MissingNode(name.to_string()),
            Rejection::MissingInstance { instance, check } => {
                RejectionKind::MissingInstance(wire::MissingInstance {
                    instance: instance.to_string(),
                    check: check.to_string(),
                })
            }
            Rejection::SessionWithoutNode => RejectionKind::SessionWithoutNode(true),
            Rejection::SessionWithoutCheck(id) => {
                RejectionKind::SessionWithoutCheck(id.to_string())
            }
            Rejection::SessionCheckCritical(id) => {
                RejectionKind::SessionCheckCritical(id.to_string())
            }
            Rejection::InvalidSession(id) => RejectionKind::InvalidSession(uuid_bytes(id)),
            Rejection::OwnedByOther { what, owner } => {
                RejectionKind::OwnedByOther(wire::OwnedByOther {
                    what: what.clone(),
                    owner: owner.to_string(),
                })
            }
            Rejection::CloudMap(rejection) => RejectionKind::CloudMap(rejection.into()),
            Rejection::QueryNameTaken(name) => RejectionKind::QueryNameTaken(name.to_string()),
            Rejection::QueryNameIsId(name) => RejectionKind::QueryNameIsId(name.to_string()),
            Rejection::NotRestored(why) => RejectionKind::NotRestored(why.to_string()),
            Rejection::TooLateToKnow => RejectionKind::TooLateToKnow(true),
            Rejection::Failed(failures) => RejectionKind::Failed(failures.as_slice().into()),
            Rejection::LeaseLost { owner, holder } => RejectionKind::LeaseLost(wire::LeaseLost {
                owner: owner.to_string(),
                holder: holder.as_ref().map(NodeName::to_string),
            }),
        };
        wire::Rejection { kind: Some(kind) }
    }
}

impl TryFrom<wire::Rejection> for Rejection {
    type Error = Fault;

    fn try_from(refusal: wire::Rejection) -> Result<Self, Fault> {
        Ok(match refusal.kind.ok_or(Fault::Unknown("refusal"))? {
            RejectionKind::NodeNameReserved(reserved) => Rejection::NodeNameReserved {
                id: uuid(&reserved.id)?,
                name: NodeName::new(reserved.name),
                renames: reserved.renames.map(Into::into),
                holder: optional_uuid(reserved.holder.as_ref())?,
                holder_name: NodeName::new(reserved.holder_name),
                address: reserved.address.into(),
            },
            RejectionKind::MissingNode(name) => Rejection::MissingNode(NodeName::new(name)),
            RejectionKind::MissingInstance(missing) => Rejection::MissingInstance {
                instance: InstanceId::new(missing.instance),
                check: CheckId::new(missing.check),
            },
            RejectionKind::SessionWithoutNode(_) => Rejection::SessionWithoutNode,
            RejectionKind::SessionWithoutCheck(id) => {
                Rejection::SessionWithoutCheck(CheckId::new(id))
            }
            RejectionKind::SessionCheckCritical(id) => {
                Rejection::SessionCheckCritical(CheckId::new(id))
            }
            RejectionKind::InvalidSession(id) => Rejection::InvalidSession(uuid(&id)?),
            RejectionKind::OwnedByOther(owned) => {
                Rejection::OwnedByOther { what: owned.what, owner: Owner::new(&owned.owner) }
            }
            RejectionKind::CloudMap(rejection) => Rejection::CloudMap(rejection.try_into()?),
            RejectionKind::QueryNameTaken(name) => Rejection::QueryNameTaken(name.into()),
            RejectionKind::QueryNameIsId(name) => Rejection::QueryNameIsId(name.into()),
            RejectionKind::NotRestored(why) => Rejection::NotRestored(why.into()),
            RejectionKind::TooLateToKnow(_) => Rejection::TooLateToKnow,
            RejectionKind::Failed(failures) => Rejection::Failed(failures.try_into()?),
            RejectionKind::LeaseLost(lost) => Rejection::LeaseLost {
                owner: Owner::new(&lost.owner),
                holder: lost.holder.map(NodeName::new),
            },
        })
    }
}
