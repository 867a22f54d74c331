//! The configuration of autopilot: one row for the whole cluster.
//!
//! The row exists only after an operator has set the configuration, so that a cluster without it keeps its format.

use super::rows::Rows;
use crate::View;
use crate::entry::Reply;
use crate::state::{State, Tx};
use model::{Autopilot, Index, Row};
use std::sync::Arc;

/// The index of a configuration that was never set, and the index of creation of every other.
pub const AUTOPILOT_CREATED: Index = Index(1);

/// The table.
pub(crate) struct Configuration;

impl Rows for Configuration {
    type Key = ();
    type Row = Arc<Row<Autopilot>>;
    const COUNTED: Option<&'static str> = None;

    fn get(state: &State, (): &()) -> Option<Self::Row> {
        state.autopilot.clone()
    }

    fn put(state: &mut State, (): &(), row: Option<Self::Row>) {
        state.autopilot = row;
    }

    fn all(state: &State) -> impl Iterator<Item = ((), Self::Row)> {
        state.autopilot.iter().map(|row| ((), Arc::clone(row)))
    }

    fn count(state: &State) -> usize {
        state.autopilot.iter().count()
    }

    fn weight((): &(), row: Option<&Self::Row>) -> u64 {
        row.map_or(0, |row| (row.redundancy_zone_tag.len() + row.upgrade_version_tag.len()) as u64)
    }
}

impl View {
    /// The configuration that an operator has set. Only servers hold it.
    pub fn autopilot(&self) -> Option<&Row<Autopilot>> {
        self.state().autopilot.as_deref()
    }
}

impl Tx<'_> {
    /// Replaces the configuration, if it was last modified at `unchanged`.
    pub fn put_autopilot(&mut self, claim: Autopilot, unchanged: Option<Index>) -> Reply {
        let modified = self.state.autopilot.as_ref().map_or(AUTOPILOT_CREATED, |row| row.modified);
        if unchanged.is_some_and(|index| index != modified) {
            return Reply::ConditionFailed;
        }
        let row = Row { created: AUTOPILOT_CREATED, ..self.row(claim, None) };
        self.write::<Configuration>(&(), Some(Arc::new(row)));
        Reply::Done
    }
}
