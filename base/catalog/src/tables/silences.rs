//! The findings that an operator has declared as intended, so that they raise no alert and no exit code.

use super::config_entries::weight_of_entry;
use super::rows::{Name, OfTenant, Rows, Visible, stored_in};
use super::shown_as_entries;
use crate::state::State;
use crate::{IfCached, Interest, View, Watch};
use model::{Folded, Row, Tenant, Timestamp};
use std::sync::Arc;

/// Selects findings by their kind and subject. An empty name matches every subject.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Silence {
    /// The kind of the findings, as the API names it.
    pub kind: String,
    /// Their node.
    pub node: String,
    /// Their service.
    pub service: String,
    /// Their source or sink.
    pub component: String,
    /// Why the operator accepts them.
    pub reason: String,
    /// When the silence expires, in the cluster's time.
    pub expires: Option<Timestamp>,
}

/// The key of a silence. A silence replaces an earlier one that selects the same findings.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct SilenceKey {
    /// The tenant.
    pub tenant: Tenant,
    /// The folded kind, node, service and component. The history limits the size of a key, so they are behind a pointer.
    pub names: Arc<[Folded; 4]>,
}

impl Silence {
    /// The key of its row.
    pub fn key(&self, tenant: Tenant) -> SilenceKey {
        let names = [&self.kind, &self.node, &self.service, &self.component];

        SilenceKey { tenant, names: Arc::new(names.map(|name| Folded::new(name))) }
    }

    /// Whether its time has passed.
    pub fn has_expired(&self, now: Timestamp) -> bool {
        self.expires.is_some_and(|expiry| expiry <= now)
    }
}

impl OfTenant for SilenceKey {
    fn tenant(&self) -> Tenant {
        self.tenant
    }
}

/// The silences. They share the index and the watch of the config entries, and agents fetch both together.
pub(crate) struct Silences;

impl Rows for Silences {
    stored_in!(plain silences: SilenceKey => Arc<Row<Silence>>);
    const COUNTED: Option<&'static str> = Some("silences");
    const INTEREST: fn(Tenant) -> Interest = Interest::ConfigEntries;
    const WATCH: Option<fn(Tenant) -> Watch> = Some(Watch::ConfigEntries);
    const VISIBLE: Visible<Self> =
        |by, _, row| row.is_some() && by.any(|token| token.operator_read());
    const REPORTS_HIDDEN: bool = true;
    const NAME: Name<Self> = |key| Some(shown_as_entries::key_of_silence(key).path());

    fn weight(_: &SilenceKey, row: Option<&Self::Row>) -> u64 {
        row.map_or(0, |row| weight_of_entry(&shown_as_entries::silence(row)))
    }
}

impl View {
    /// All silences, including those that have expired. Permissions are not checked.
    pub fn silences(&self, tenant: Tenant) -> IfCached<Vec<Silence>> {
        self.holds(|| Interest::ConfigEntries(tenant))?;

        let rows = self.state().silences.iter().filter(|(key, _)| key.tenant == tenant);
        Ok(rows.map(|(_, row)| row.claim.clone()).collect())
    }
}
