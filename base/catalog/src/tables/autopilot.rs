//! The configuration of autopilot: one row for the whole cluster.
//!
//! The row exists only after an operator has set the configuration, so that a cluster without it keeps its format.

use super::rows::{Name, Rows, Visible, stored_in};
use crate::Interest;
use crate::View;
use crate::entry::Reply;
use crate::state::{State, Tx};
use model::{Autopilot, Index, Row, Tenant};
use std::sync::Arc;

/// The index of a configuration that was never set, and the index of creation of every other.
pub const AUTOPILOT_CREATED: Index = Index(1);

/// The table.
pub(crate) struct Configuration;

impl Rows for Configuration {
    stored_in!(plain autopilot: () => Arc<Row<Autopilot>>);
    const INTEREST: fn(Tenant) -> Interest = |_| Interest::Everything;
    const VISIBLE: Visible<Self> = |by, _, _| by.any(|it| it.operator_read());
    const NAME: Name<Self> = |_| Some("autopilot".to_owned());

    fn weight((): &(), row: Option<&Self::Row>) -> u64 {
        row.map_or(0, |row| (row.redundancy_zone_tag.len() + row.upgrade_version_tag.len()) as u64)
    }
}

impl View {
    /// The configuration that an operator has set. Only servers hold it.
    pub fn autopilot(&self) -> Option<&Row<Autopilot>> {
        self.state().autopilot.get(&()).map(|row| &**row)
    }
}

impl Tx<'_> {
    /// Replaces the configuration, if it was last modified at `unchanged`.
    pub fn put_autopilot(&mut self, claim: Autopilot, unchanged: Option<Index>) -> Reply {
        let modified = self.state.autopilot.get(&()).map_or(AUTOPILOT_CREATED, |row| row.modified);
        if unchanged.is_some_and(|index| index != modified) {
            return Reply::ConditionFailed;
        }
        let row = Row { created: AUTOPILOT_CREATED, ..self.row(claim, None) };
        self.write::<Configuration>(&(), Some(Arc::new(row)));
        Reply::Done
    }
}
