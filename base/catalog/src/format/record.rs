//! Converts rows of all tables to and from records, for the tables and the history of a snapshot.
//!
//! Both use [`Before`], which is a key with its row or without one.

use super::error::Fault;
use super::frame::Table;
use super::upgrade_row;
use super::wire::{self, Claimed, uuid, uuid_bytes};
use crate::keys::{CheckKey, ConfigEntryKey, InstanceKey, KvRowKey, NodeKey, ServiceKey};
use crate::past::ValueDigest;
use crate::state::TableIndexes;
use crate::tables::history::PastRow;
use crate::tables::labels::{LabelUse, UseKey};
use crate::tables::silences::SilenceKey;
use crate::tables::vips::RangeKey;
use crate::tables::{Before, each_table};
use model::route::{Host, RouteName};
use model::{Folded, Index, Owner, Row, SessionId, Tenant, Text};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The owners read so far, so that rows of the same owner share its text.
#[derive(Default)]
pub(super) struct Owners(BTreeSet<Owner>);

impl Owners {
    fn get(&mut self, owner: String) -> Owner {
        let owner = Owner::new(&owner);
        if let Some(known) = self.0.get(&owner) {
            return known.clone();
        }
        self.0.insert(owner.clone());
        owner
    }
}

macro_rules! define {
    ($($number:literal $name:ident: $table:ty;)*) => {
        /// The numbers of the tables that hold rows.
        pub(super) const ROWS: &[u8] = &[$($number),*];

        /// The name of a table with rows.
        pub(super) fn table_name(table: Table) -> &'static str {
            match table.0 {
                $($number => stringify!($name),)*
                _ => "",
            }
        }

        /// The table and the record of a row.
        pub(super) fn record_of(row: &Before) -> (Table, wire::Record) {
            match row {
                $(Before::$name(key, row) => (Table($number), write(key, row.as_ref())),)*
            }
        }

        /// The row in a record of this table.
        pub(super) fn row_of(
            table: Table,
            record: wire::Record,
            owners: &mut Owners,
        ) -> Result<Before, Fault> {
            let mut row = match table.0 {
                $($number => read(record, owners).map(|(key, row)| Before::$name(key, row)),)*
                _ => Err(damaged("a row in a table without rows")),
            }?;
            correct_key(&mut row);
            Ok(upgrade_row(row))
        }
    };
}

each_table!(define);

fn write<K: Key, R: Stored>(key: &K, row: Option<&R>) -> wire::Record {
    let (tenant, key) = key.write();
    let (stamp, claim) = row.map(Stored::write).unzip();
    wire::Record { tenant: tenant.0, key: Some(key), stamp: stamp.flatten(), claim }
}

fn read<K: Key, R: Stored>(
    record: wire::Record,
    owners: &mut Owners,
) -> Result<(K, Option<R>), Fault> {
    let key = record.key.ok_or_else(|| damaged("a row without key"))?;
    let row = record.claim.map(|claim| R::read(claim, record.stamp, owners)).transpose()?;
    Ok((K::read(Tenant(record.tenant), &key)?, row))
}

/// Instances and checks are sorted by the names in the row, but indexed by their key. So where a record has a key with
/// other names, those of the row count.
fn correct_key(row: &mut Before) {
    let names = match row {
        Before::Instance(key, Some(row)) => {
            [(&mut key.node, row.node.as_str()), (&mut key.id, row.id.as_str())]
        }
        Before::Check(key, Some(row)) => {
            [(&mut key.node, row.node.as_str()), (&mut key.id, row.id.as_str())]
        }
        _ => return,
    };
    for (key, name) in names {
        if !Folded::same(key.as_str(), name) {
            *key = Folded::new(name);
        }
    }
}

/// The record of a row of the history, which has only the digest of a value.
pub(super) fn past_record_of(row: &PastRow) -> wire::PastRow {
    let (table, record, digest) = match row {
        PastRow::Row(before) => {
            let (table, record) = record_of(before);
            (table, record, None)
        }
        PastRow::Kv(key, None) => {
            let (table, record) = record_of(&Before::Kv(key.clone(), None));
            (table, record, None)
        }
        PastRow::Kv(key, Some(past)) => {
            let (row, digest) = &**past;
            let row = Before::Kv(key.clone(), Some(Arc::new(row.clone())));
            let (table, record) = record_of(&row);
            (table, record, Some(digest))
        }
    };
    wire::PastRow {
        table: u32::from(table.0),
        record: Some(record),
        hash: digest.map(|digest| digest.hash.to_vec()).unwrap_or_default(),
        size: digest.map_or(0, |digest| digest.size),
    }
}

/// The row of the history in a record.
pub(super) fn past_row_of(past: wire::PastRow, owners: &mut Owners) -> Result<PastRow, Fault> {
    let number = u8::try_from(past.table).map_err(|_| Fault::Unknown("table"))?;
    let table = Table::from_number(number).ok_or(Fault::Unknown("table"))?;
    let record = past.record.ok_or_else(|| damaged("a row of the past without record"))?;
    Ok(match row_of(table, record, owners)? {
        Before::Kv(key, None) => PastRow::Kv(key, None),
        Before::Kv(key, Some(row)) => {
            let hash = past.hash.try_into().map_err(|_| damaged("a digest of the wrong length"))?;
            let digest = ValueDigest { hash, size: past.size };
            PastRow::Kv(key, Some(Box::new((Row::clone(&row), digest))))
        }
        other => PastRow::Row(other),
    })
}

fn damaged(why: &str) -> Fault {
    Fault::Damaged(why.to_owned())
}

/// The part of a row without its key: a value with owner and indexes, or without them.
trait Stored: Sized {
    fn write(&self) -> (Option<wire::Stamp>, wire::Claim);
    fn read(
        claim: wire::Claim,
        stamp: Option<wire::Stamp>,
        owners: &mut Owners,
    ) -> Result<Self, Fault>;
}

impl<T: Claimed> Stored for Arc<Row<T>> {
    fn write(&self) -> (Option<wire::Stamp>, wire::Claim) {
        let stamp = wire::Stamp {
            owner: self.owner.to_string(),
            created: self.created.0,
            modified: self.modified.0,
        };
        (Some(stamp), self.claim.write())
    }

    fn read(
        claim: wire::Claim,
        stamp: Option<wire::Stamp>,
        owners: &mut Owners,
    ) -> Result<Self, Fault> {
        let claim = T::read(claim)?;
        let stamp = stamp.ok_or_else(|| damaged("a row without owner"))?;
        Ok(Arc::new(Row {
            claim,
            owner: owners.get(stamp.owner),
            created: Index(stamp.created),
            modified: Index(stamp.modified),
        }))
    }
}

impl<T: Claimed> Stored for T {
    fn write(&self) -> (Option<wire::Stamp>, wire::Claim) {
        (None, Claimed::write(self))
    }

    fn read(claim: wire::Claim, _: Option<wire::Stamp>, _: &mut Owners) -> Result<Self, Fault> {
        Claimed::read(claim)
    }
}

/// A key of a table.
trait Key: Sized {
    fn write(&self) -> (Tenant, wire::Key);
    fn read(tenant: Tenant, key: &wire::Key) -> Result<Self, Fault>;
}

macro_rules! keys {
    ($($key:ident { $($part:ident: $field:ident),* })*) => {$(
        impl Key for $key {
            fn write(&self) -> (Tenant, wire::Key) {
                let key = wire::Key { $($field: self.$part.to_string(),)* ..wire::Key::default() };
                (self.tenant, key)
            }

            fn read(tenant: Tenant, key: &wire::Key) -> Result<Self, Fault> {
                Ok($key { tenant, $($part: Folded::new(&key.$field)),* })
            }
        }
    )*};
}

keys! {
    NodeKey { node: name }
    InstanceKey { node: name, id: id }
    CheckKey { node: name, id: id }
    ServiceKey { service: name }
    ConfigEntryKey { kind: name, name: id }
}

/// That of the only row of a table.
impl Key for () {
    fn write(&self) -> (Tenant, wire::Key) {
        (Tenant::DEFAULT, wire::Key::default())
    }

    fn read(_: Tenant, _: &wire::Key) -> Result<Self, Fault> {
        Ok(())
    }
}

impl Key for KvRowKey {
    fn write(&self) -> (Tenant, wire::Key) {
        let bytes = self.key.as_bytes().to_vec();
        (self.tenant, wire::Key { bytes, ..wire::Key::default() })
    }

    fn read(tenant: Tenant, key: &wire::Key) -> Result<Self, Fault> {
        Ok(KvRowKey::new(tenant, &key.bytes))
    }
}

impl Key for SilenceKey {
    fn write(&self) -> (Tenant, wire::Key) {
        let names = self.names.iter().map(Folded::to_string).collect();
        (self.tenant, wire::Key { names, ..wire::Key::default() })
    }

    fn read(tenant: Tenant, key: &wire::Key) -> Result<Self, Fault> {
        let names = key.names.as_array().ok_or_else(|| damaged("a silence without four names"))?;

        Ok(SilenceKey { tenant, names: Arc::new(names.each_ref().map(|name| Folded::new(name))) })
    }
}

impl Key for (Tenant, SessionId) {
    fn write(&self) -> (Tenant, wire::Key) {
        (self.0, wire::Key { bytes: uuid_bytes(&self.1), ..wire::Key::default() })
    }

    fn read(tenant: Tenant, key: &wire::Key) -> Result<Self, Fault> {
        Ok((tenant, uuid(&key.bytes)?))
    }
}

impl Key for (Tenant, model::site::Fingerprint) {
    fn write(&self) -> (Tenant, wire::Key) {
        (self.0, wire::Key { bytes: self.1.0.to_vec(), ..wire::Key::default() })
    }

    fn read(tenant: Tenant, key: &wire::Key) -> Result<Self, Fault> {
        Ok((tenant, wire::sites::fingerprint(&key.bytes)?))
    }
}

impl Key for UseKey {
    fn write(&self) -> (Tenant, wire::Key) {
        let LabelUse { name, service } = &*self.1;
        let key =
            wire::Key { name: name.to_string(), id: service.to_string(), ..wire::Key::default() };
        (self.0, key)
    }

    fn read(tenant: Tenant, key: &wire::Key) -> Result<Self, Fault> {
        let name = wire::routes::parse(&key.name)?;

        Ok((tenant, Arc::new(LabelUse { name, service: Folded::new(&key.id) })))
    }
}

/// A text below a key that has only a name.
impl<K: Key> Key for (K, Text) {
    fn write(&self) -> (Tenant, wire::Key) {
        let (tenant, key) = self.0.write();
        (tenant, wire::Key { id: self.1.to_string(), ..key })
    }

    fn read(tenant: Tenant, key: &wire::Key) -> Result<Self, Fault> {
        Ok((K::read(tenant, key)?, Text::new(&key.id)))
    }
}

/// Keys that are a tenant and one name, each with the way back from the text of that name.
macro_rules! named_keys {
    ($($key:ty: $text:ident => $name:expr;)*) => {$(
        impl Key for $key {
            fn write(&self) -> (Tenant, wire::Key) {
                (self.0, wire::Key { name: self.1.to_string(), ..wire::Key::default() })
            }

            fn read(tenant: Tenant, key: &wire::Key) -> Result<Self, Fault> {
                let $text = &key.name;
                Ok((tenant, $name))
            }
        }
    )*};
}

named_keys! {
    RangeKey: text => wire::vips::parse(text)?;
    (Tenant, RouteName): text => wire::routes::parse(text)?;
    (Tenant, Host): text => wire::routes::parse(text)?;
    (Tenant, Owner): text => Owner::new(text);
    (Tenant, Text): text => Text::new(text);
}

impl Key for (Tenant, model::acl::Key) {
    fn write(&self) -> (Tenant, wire::Key) {
        (self.0, wire::Key { name: self.1.0.to_string(), ..wire::Key::default() })
    }

    fn read(tenant: Tenant, key: &wire::Key) -> Result<Self, Fault> {
        Ok((tenant, model::acl::Key(Text::new(&key.name))))
    }
}

impl From<&TableIndexes> for wire::TableIndexes {
    fn from(tables: &TableIndexes) -> Self {
        wire::TableIndexes {
            nodes: tables.nodes.0,
            node_removed: tables.node_removed.0,
            services: tables.services.0,
            service_extinct: tables.service_extinct.0,
            checks: tables.checks.0,
            kv: tables.kv.0,
            kv_reaped: tables.kv_reaped.0,
            sessions: tables.sessions.0,
            queries: tables.queries.0,
            config_entries: tables.config_entries.0,
            coordinates: tables.coordinates.0,
            acl: tables.acl.0,
            restored: tables.restored.0,
            routes: tables.routes.0,
            sites: tables.sites.0,
            names: tables.names.0,
            service_ports: tables.service_ports.0,
        }
    }
}

impl From<wire::TableIndexes> for TableIndexes {
    fn from(tables: wire::TableIndexes) -> Self {
        TableIndexes {
            nodes: Index(tables.nodes),
            node_removed: Index(tables.node_removed),
            services: Index(tables.services),
            service_extinct: Index(tables.service_extinct),
            checks: Index(tables.checks),
            kv: Index(tables.kv),
            kv_reaped: Index(tables.kv_reaped),
            sessions: Index(tables.sessions),
            queries: Index(tables.queries),
            config_entries: Index(tables.config_entries),
            coordinates: Index(tables.coordinates),
            acl: Index(tables.acl),
            restored: Index(tables.restored),
            routes: Index(tables.routes),
            sites: Index(tables.sites),
            names: Index(tables.names),
            service_ports: Index(tables.service_ports),
        }
    }
}
