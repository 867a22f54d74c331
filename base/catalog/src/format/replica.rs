//! What servers and client agents exchange about the catalog: interests, and changes of rows.
//!
//! Changes are a head and then one item after another, each with its length, so that neither side needs a second copy
//! of the rows. Items of tables that this version does not know are skipped: it has no reader for them.

use super::error::{Fault, FormatError};
use super::frame::Table;
use super::record::{Owners, past_record_of, past_row_of, record_of, row_of};
use super::wire;
use crate::interest::Interest;
use crate::keys::{KvRowKey, NodeKey, ServiceKey};
use crate::replica::{Changes, Omitted, Position};
use crate::service_names::{Listing, ServiceTags};
use crate::tables::history::HistoryEntry;
use model::{Folded, Index, Owner, SessionId, Tenant, Timestamp};
use prost::Message;
use std::sync::Arc;

#[derive(Clone, PartialEq, Message)]
struct Head {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(uint64, tag = "2")]
    changed: u64,
    #[prost(uint64, tag = "3")]
    changed_at: u64,
    #[prost(uint64, tag = "4")]
    time: u64,
    #[prost(message, optional, tag = "5")]
    tables: Option<wire::TableIndexes>,
    #[prost(bool, tag = "6")]
    is_whole: bool,
    /// Each as the interest in a prefix.
    #[prost(bytes = "vec", repeated, tag = "7")]
    near: Vec<Vec<u8>>,
    #[prost(uint64, tag = "8")]
    dropped: u64,
    #[prost(uint64, tag = "9")]
    items: u64,
    #[prost(bool, tag = "10")]
    has_all_coordinates: bool,
    #[prost(fixed64, tag = "11")]
    visibility: u64,
    #[prost(message, optional, tag = "12")]
    omitted: Option<Omissions>,
    #[prost(bool, tag = "13")]
    has_all_names: bool,
}

#[derive(Clone, PartialEq, Message)]
struct Omissions {
    #[prost(bool, tag = "1")]
    hides_unlisted_keys: bool,
    #[prost(bytes = "vec", repeated, tag = "2")]
    incomplete: Vec<Vec<u8>>,
    #[prost(bytes = "vec", repeated, tag = "3")]
    complete: Vec<Vec<u8>>,
}

/// The names of a service.
#[derive(Clone, PartialEq, Message)]
struct Names {
    /// As the interest in it.
    #[prost(bytes = "vec", tag = "1")]
    service: Vec<u8>,
    #[prost(message, repeated, tag = "2")]
    spellings: Vec<Spelling>,
}

#[derive(Clone, PartialEq, Message)]
struct Spelling {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, repeated, tag = "2")]
    tags: Vec<String>,
}

/// A row of a table, an entry of the history with its rows, or the names of a service.
#[derive(Clone, PartialEq, Message)]
struct Item {
    #[prost(uint32, tag = "1")]
    table: u32,
    #[prost(message, optional, tag = "2")]
    record: Option<wire::Record>,
    #[prost(message, optional, tag = "3")]
    entry: Option<wire::HistoryEntry>,
    #[prost(message, repeated, tag = "4")]
    past: Vec<wire::PastRow>,
    #[prost(message, optional, tag = "5")]
    names: Option<Names>,
}

/// Encodes changes.
pub fn encode_changes(changes: &Changes) -> Vec<u8> {
    encode_items(changes, encode_head(changes))
}

/// The beginning of encoded changes, which differs between agents.
pub fn encode_head(changes: &Changes) -> Vec<u8> {
    encode_head_for(changes, changes.visibility, changes.omitted.as_ref())
}

/// The head of changes that several agents share, with the two fields that describe one agent's permissions.
pub(crate) fn encode_head_for(
    changes: &Changes,
    visibility: u64,
    omitted: Option<&Omitted>,
) -> Vec<u8> {
    let Position { index, changed, changed_at } = changes.position;
    let head = Head {
        index: index.0,
        changed: changed.0,
        changed_at: changed_at.0,
        time: changes.time.0,
        tables: Some((&changes.tables).into()),
        is_whole: changes.is_whole,
        has_all_coordinates: changes.has_all_coordinates,
        has_all_names: changes.has_all_names,
        near: changes.near.iter().map(|key| encode_interest(&Interest::Kv(key.clone()))).collect(),
        dropped: changes.dropped.0,
        visibility,
        omitted: omitted.map(|it| Omissions {
            hides_unlisted_keys: it.hides_unlisted_keys,
            incomplete: it.incomplete.iter().map(encode_interest).collect(),
            complete: it.complete.iter().map(encode_interest).collect(),
        }),
        items: (changes.rows() + changes.history.len()) as u64,
    };
    head.encode_length_delimited_to_vec()
}

/// Appends the rest, which is the same for changes of which [`Changes::has_items_of`] is true.
pub fn encode_items(changes: &Changes, mut bytes: Vec<u8>) -> Vec<u8> {
    let rows = changes.rows.iter().map(record_of).map(|(table, record)| Item {
        table: table.0.into(),
        record: Some(record),
        ..Item::default()
    });
    let history = changes.history.iter().map(|(index, entry)| Item {
        entry: Some(super::snapshot::head_of(*index, entry)),
        past: entry.rows.iter().map(past_record_of).collect(),
        ..Item::default()
    });
    let spelling = |it: &ServiceTags| Spelling {
        name: it.name.to_string(),
        tags: it.tags.iter().map(ToString::to_string).collect(),
    };
    let names = changes.names.iter().map(|(key, listing)| {
        let service = encode_interest(&Interest::Service(key.clone()));
        let names = Names { service, spellings: listing.iter().map(spelling).collect() };
        Item { names: Some(names), ..Item::default() }
    });
    for item in rows.chain(history).chain(names) {
        item.encode_length_delimited(&mut bytes).expect("a vector grows");
    }
    bytes
}

/// Decodes changes.
pub fn decode_changes(bytes: &[u8]) -> Result<Changes, FormatError> {
    read_changes(bytes).map_err(|fault| fault.of("list of changes"))
}

fn read_changes(mut bytes: &[u8]) -> Result<Changes, Fault> {
    let head = Head::decode_length_delimited(&mut bytes)?;
    let near = head.near.iter().filter_map(|bytes| match decode_interest(bytes) {
        Some(Interest::Kv(prefix)) => Some(prefix),
        _ => None,
    });
    let index = Index(head.index);
    let changed = Index(head.changed);
    let mut changes = Changes {
        position: Position { index, changed, changed_at: Timestamp(head.changed_at) },
        time: Timestamp(head.time),
        tables: head.tables.unwrap_or_default().into(),
        is_whole: head.is_whole,
        has_all_coordinates: head.has_all_coordinates,
        has_all_names: head.has_all_names,
        near: near.collect(),
        dropped: Index(head.dropped),
        visibility: head.visibility,
        omitted: head.omitted.map(|it| Omitted {
            hides_unlisted_keys: it.hides_unlisted_keys,
            incomplete: it.incomplete.iter().filter_map(|it| decode_interest(it)).collect(),
            complete: it.complete.iter().filter_map(|it| decode_interest(it)).collect(),
        }),
        ..Changes::default()
    };
    let mut owners = Owners::default();
    let known = |number: u32| Table::from_number(u8::try_from(number).ok()?);
    for _ in 0..head.items {
        let item = Item::decode_length_delimited(&mut bytes)?;
        if let (Some(table), Some(record)) = (known(item.table), item.record) {
            changes.rows.push(row_of(table, record, &mut owners)?);
        }
        changes.names.extend(item.names.and_then(listing_of));
        let Some(entry) = item.entry else { continue };
        let past = item.past.into_iter().filter(|row| known(row.table).is_some());
        let rows = past.map(|row| past_row_of(row, &mut owners)).collect::<Result<_, _>>()?;
        let index = Index(entry.index);
        let entry = HistoryEntry { rows, ..super::snapshot::entry_of(entry)? };
        changes.history.push((index, Arc::new(entry)));
    }
    Ok(changes)
}

fn listing_of(names: Names) -> Option<(ServiceKey, Listing)> {
    let Interest::Service(key) = decode_interest(&names.service)? else { return None };
    let read = |it: Spelling| ServiceTags {
        name: it.name.into(),
        tags: it.tags.into_iter().map(Into::into).collect(),
    };
    Some((key, names.spellings.into_iter().map(read).collect()))
}

/// Encodes an interest: its kind, the tenant in four bytes, and a name.
pub fn encode_interest(interest: &Interest) -> Vec<u8> {
    let bytes = |kind: u8, tenant: Tenant, name: &[u8]| {
        [&[kind], &tenant.0.to_be_bytes()[..], name].concat()
    };
    match interest {
        Interest::Nodes(tenant) => bytes(1, *tenant, b""),
        Interest::Node(key) => bytes(2, key.tenant, key.node.as_str().as_bytes()),
        Interest::Services(tenant) => bytes(3, *tenant, b""),
        Interest::Service(key) => bytes(4, key.tenant, key.service.as_str().as_bytes()),
        Interest::Checks(tenant) => bytes(5, *tenant, b""),
        Interest::Registry(tenant) => bytes(6, *tenant, b""),
        Interest::Address(tenant, ip) => bytes(7, *tenant, ip.to_string().as_bytes()),
        Interest::Owner(tenant, owner) => bytes(8, *tenant, owner.as_str().as_bytes()),
        Interest::Key(key) => bytes(9, key.tenant, key.key.as_bytes()),
        Interest::Kv(prefix) => bytes(10, prefix.tenant, prefix.key.as_bytes()),
        Interest::Session(tenant, id) => bytes(11, *tenant, id.as_bytes()),
        Interest::Sessions(tenant) => bytes(12, *tenant, b""),
        Interest::CloudMap(tenant) => bytes(13, *tenant, b""),
        Interest::History => bytes(14, Tenant::DEFAULT, b""),
        Interest::Everything => bytes(15, Tenant::DEFAULT, b""),
        Interest::Queries(tenant) => bytes(16, *tenant, b""),
        // A server that filters nothing takes it for all queries.
        Interest::Query(tenant, name) => bytes(16, *tenant, name.as_bytes()),
        Interest::ConfigEntries(tenant) => bytes(17, *tenant, b""),
        Interest::Coordinates(tenant) => bytes(18, *tenant, b""),
        Interest::Authority => bytes(20, Tenant::DEFAULT, b""),
        Interest::Secrets(tenant) => bytes(19, *tenant, b""),
        Interest::ServiceNames(tenant) => bytes(21, *tenant, b""),
    }
}

/// Decodes an interest; `None` if it is invalid or this version does not know its kind.
pub fn decode_interest(bytes: &[u8]) -> Option<Interest> {
    let (kind, rest) = bytes.split_first()?;
    let (tenant, name) = rest.split_first_chunk()?;
    let tenant = Tenant(u32::from_be_bytes(*tenant));
    let text = std::str::from_utf8(name).ok();
    Some(match kind {
        1 => Interest::Nodes(tenant),
        2 => Interest::Node(NodeKey { tenant, node: Folded::new(text?) }),
        3 => Interest::Services(tenant),
        4 => Interest::Service(ServiceKey { tenant, service: Folded::new(text?) }),
        5 => Interest::Checks(tenant),
        6 => Interest::Registry(tenant),
        7 => Interest::Address(tenant, text?.parse().ok()?),
        8 => Interest::Owner(tenant, Owner::new(text?)),
        9 => Interest::Key(KvRowKey::new(tenant, name)),
        10 => Interest::Kv(KvRowKey::new(tenant, name)),
        11 => Interest::Session(tenant, SessionId::from_slice(name).ok()?),
        12 => Interest::Sessions(tenant),
        13 => Interest::CloudMap(tenant),
        14 => Interest::History,
        15 => Interest::Everything,
        16 if name.is_empty() => Interest::Queries(tenant),
        16 => Interest::Query(tenant, text?.into()),
        17 => Interest::ConfigEntries(tenant),
        18 => Interest::Coordinates(tenant),
        19 => Interest::Secrets(tenant),
        20 => Interest::Authority,
        21 => Interest::ServiceNames(tenant),
        _ => return None,
    })
}
