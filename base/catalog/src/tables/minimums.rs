//! How many healthy instances each service needs. `min_healthy` says where these rows come from.

use super::config_entries::weight_of_entry;
use super::rows::{Name, Rows, Visible, stored_in};
use super::shown_as_entries;
use crate::min_healthy::Minimum;
use crate::state::State;
use crate::{IfCached, Interest, ServiceKey, View, Watch};
use model::{Row, Tenant};
use std::sync::Arc;

/// The minimums by service. They share the index and the watch of the config entries, and agents fetch both together.
pub(crate) struct Minimums;

impl Rows for Minimums {
    stored_in!(plain minimums: ServiceKey => Arc<Row<Minimum>>);
    const COUNTED: Option<&'static str> = Some("minimums");
    const INTEREST: fn(Tenant) -> Interest = Interest::ConfigEntries;
    const WATCH: Option<fn(Tenant) -> Watch> = Some(Watch::ConfigEntries);
    const VISIBLE: Visible<Self> =
        |by, key, row| row.is_some() && by.any(|token| token.service_read(key.service.as_str()));
    const REPORTS_HIDDEN: bool = true;
    const NAME: Name<Self> = |key| Some(shown_as_entries::key_of_minimum(key).path());

    fn weight(key: &ServiceKey, row: Option<&Self::Row>) -> u64 {
        row.map_or(0, |row| weight_of_entry(&shown_as_entries::minimum(key, row)))
    }
}

impl View {
    /// The number of healthy instances that a service needs; 0 if it states none.
    pub fn min_healthy(&self, key: &ServiceKey) -> IfCached<u32> {
        self.holds(|| Interest::ConfigEntries(key.tenant))?;

        Ok(self.state().minimums.get(key).map_or(0, |row| row.count))
    }

    /// The services that state a minimum, whether or not they have instances. Permissions are not checked.
    pub fn all_min_healthy(&self, tenant: Tenant) -> IfCached<impl Iterator<Item = (&str, u32)>> {
        self.holds(|| Interest::ConfigEntries(tenant))?;

        let rows = self.state().minimums.iter();
        let stated = rows.filter(move |(key, row)| key.tenant == tenant && row.count > 0);
        Ok(stated.map(|(key, row)| (key.service.as_str(), row.count)))
    }

    /// Whether a minimum of this service would stay within [`MAX_SERVICES`](crate::min_healthy::MAX_SERVICES).
    pub fn has_room_for_minimum(&self, key: &ServiceKey) -> IfCached<bool> {
        self.holds(|| Interest::ConfigEntries(key.tenant))?;

        let minimums = &self.state().minimums;
        Ok(minimums.contains_key(key) || minimums.len() < crate::min_healthy::MAX_SERVICES)
    }
}
