//! Config entries, by kind and name. The catalog does not look into them.
//!
//! A write that would change nothing succeeds whatever its condition is, as in Consul, which skips it
//! before it compares indexes.

use super::rows::{Listed, Name, Rows, Visible, stored_in};
use crate::acl::{Access, Authorizer, Resource, config_entries};
use crate::entry::Reply;
use crate::keys::ConfigEntryKey;
use crate::replica::Readable;
use crate::state::{State, Tx};
use crate::{IfCached, Indexed, Interest, View, Watch};
use model::{ConfigEntry, Index, Row, Tenant};
use std::sync::Arc;

type Stored = Arc<Row<ConfigEntry>>;

/// Config entries by folded kind and name.
pub(crate) struct ConfigEntries;

impl Rows for ConfigEntries {
    stored_in!(plain config_entries: ConfigEntryKey => Stored);
    const COUNTED: Option<&'static str> = Some("config_entries");
    const INTEREST: fn(Tenant) -> Interest = Interest::ConfigEntries;
    const WATCH: Option<fn(Tenant) -> Watch> = Some(Watch::ConfigEntries);
    const VISIBLE: Visible<Self> = |by, _, row| row.is_some_and(|row| is_visible(by, row));
    const REPORTS_HIDDEN: bool = true;
    const NAME: Name<Self> = |key| Some(key.path());

    fn weight(_: &ConfigEntryKey, row: Option<&Stored>) -> u64 {
        row.map_or(0, |entry| weight_of_entry(entry))
    }
}

/// The estimated size of an entry in the history.
pub(crate) fn weight_of_entry(entry: &ConfigEntry) -> u64 {
    128 + entry.body.len() as u64
}

impl View {
    /// The config entries of a kind, or with an empty one all; by folded kind, then folded name.
    pub fn config_entries(&self, tenant: Tenant, kind: &str) -> IfCached<Indexed<Vec<&Stored>>> {
        self.holds(|| Interest::ConfigEntries(tenant))?;
        let first = ConfigEntryKey::new(tenant, kind, "");
        let rows = self.state().config_entries.range(first.clone()..).take_while(|(key, _)| {
            key.tenant == tenant && (kind.is_empty() || key.kind == first.kind)
        });
        let value = rows.map(|(_, row)| row).collect();
        Ok(Indexed { value, index: self.tables().config_entries.max(Index(1)) })
    }

    /// A config entry. The index is that of the table.
    pub fn config_entry(&self, key: &ConfigEntryKey) -> IfCached<Indexed<Option<&Stored>>> {
        self.holds(|| Interest::ConfigEntries(key.tenant))?;
        let value = self.state().config_entries.get(key);
        Ok(Indexed { value, index: self.tables().config_entries.max(Index(1)) })
    }
}

impl Tx<'_> {
    /// Writes or removes a config entry, a minimum or a silence, which share one index and one watch.
    ///
    /// With `unchanged`, the row must have been last changed at that index, where 0 means never.
    pub fn set_setting<T, V>(
        &mut self,
        key: &T::Key,
        value: Option<V>,
        unchanged: Option<Index>,
    ) -> Reply
    where
        T: Listed<Row = Arc<Row<V>>>,
        V: PartialEq,
    {
        let old = T::get(self.state, key);
        if old.as_ref().map(|old| &old.claim) == value.as_ref() {
            return Reply::Done;
        }

        let modified = old.as_ref().map_or(Index(0), |old| old.modified);
        if unchanged.is_some_and(|index| index != modified) {
            return Reply::ConditionFailed;
        }

        let row = value.map(|value| Arc::new(self.row(value, old.as_deref())));
        self.replace::<T>(key, old, row);
        self.state.tables.config_entries = self.index;
        self.touched.touch(Watch::ConfigEntries(self.tenant));
        Reply::Done
    }
}

fn is_visible(by: Readable, entry: &ConfigEntry) -> bool {
    let is_read = |permissions: &Authorizer| {
        config_entries::read(permissions, &entry.kind, &entry.name).is_ok()
    };
    by.any(is_read)
        || match (entry.kind.as_str(), entry.name.as_str()) {
            // Blocking queries depend on its existence.
            (ConfigEntry::IMPORT, ConfigEntry::IMPORT_REVISION) => true,
            // `connect/authorize` applies them for those who may write the destination.
            (config_entries::INTENTIONS, "*") => {
                by.any(|it| it.allows_any(Resource::Service, Access::Write))
            }
            (config_entries::INTENTIONS, name) => by.any(|it| it.service_write(name)),
            _ => false,
        }
}

#[cfg(test)]
mod tests {
    use super::super::rig::{HELD, Rig};
    use super::*;
    use crate::Command;

    fn put(kind: &str, name: &str, body: &str, unchanged: Option<Index>) -> Command {
        let entry = ConfigEntry { kind: kind.into(), name: name.into(), body: body.into() };
        Command::PutConfigEntry(Box::new(entry), unchanged)
    }

    fn remove(name: &str, unchanged: Option<Index>) -> Command {
        Command::RemoveConfigEntry { kind: "k".into(), name: name.into(), unchanged }
    }

    #[track_caller]
    fn check(rig: &Rig, kind: &str, bodies: &[&str], index: Index) {
        let found = rig.view.config_entries(Tenant::DEFAULT, kind).expect(HELD);
        let rows: Vec<&str> = found.value.iter().map(|row| row.body.as_str()).collect();
        assert_eq!((rows.as_slice(), found.index), (bodies, index));
    }

    #[test]
    fn entries_are_listed_by_kind_and_identified_without_case() {
        let mut rig = Rig::new();
        rig.does(put("k", "b", "1", None));
        rig.does(put("kk", "a", "2", None));
        rig.does(put("k", "a", "3", None));
        let last = rig.does(put("k", "B", "4", None));
        check(&rig, "k", &["3", "4"], last);
        check(&rig, "", &["3", "4", "2"], last);
        check(&rig, "j", &[], last);
    }

    #[test]
    fn a_condition_is_compared_only_if_the_write_would_change_something() {
        let mut rig = Rig::new();
        rig.fails(put("k", "a", "1", Some(Index(7))));
        let created = rig.does(put("k", "a", "1", Some(Index(0))));
        rig.fails(put("k", "a", "2", Some(Index(0))));
        rig.does(put("k", "a", "1", Some(Index(0))));
        rig.does(remove("absent", Some(Index(1))));
        check(&rig, "k", &["1"], created);
        let changed = rig.does(put("k", "a", "2", Some(created)));
        rig.fails(remove("a", Some(created)));
        let removed = rig.does(remove("A", Some(changed)));
        check(&rig, "k", &[], removed);
    }
}
