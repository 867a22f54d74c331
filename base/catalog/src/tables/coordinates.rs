//! The network coordinates of nodes. A coordinate is removed with its node.
//!
//! Every node writes its coordinate again and again, so this is the only table whose changes are not
//! in the history: they would displace all others. A past state has the present coordinates. A change
//! touches only [`Watch::Coordinates`]; lists that are sorted by distance do not wait for it.

use super::rows::{Rows, Visible, stored_in};
use crate::keys::NodeKey;
use crate::state::{State, Tx};
use crate::{IfCached, Indexed, Interest, View, Watch};
use model::{Folded, Index, NodeCoordinate, NodeName, Tenant, Text};
use std::sync::Arc;
use std::time::Duration;

/// A node and a network segment.
type Key = (NodeKey, Text);

/// Coordinates by node and segment.
pub(crate) struct Coordinates;

impl Rows for Coordinates {
    stored_in!(plain coordinates: Key => Arc<NodeCoordinate>);
    const COUNTED: Option<&'static str> = Some("coordinates");
    const INTEREST: fn(Tenant) -> Interest = Interest::Coordinates;
    const WATCH: Option<fn(Tenant) -> Watch> = Some(Watch::Coordinates);
    const VISIBLE: Visible<Self> = |by, (node, _), _| by.node(node);
    const REPORTS_HIDDEN: bool = true;
    const IN_HISTORY: bool = false;
}

impl View {
    /// All coordinates, by folded node name, then segment.
    pub fn coordinates(&self, tenant: Tenant) -> IfCached<Indexed<Vec<&NodeCoordinate>>> {
        self.holds(|| Interest::Coordinates(tenant))?;
        let first = (NodeKey { tenant, node: Folded::default() }, Text::EMPTY);
        let rows = self.state().coordinates.range(first..);
        let rows = rows.take_while(|((node, _), _)| node.tenant == tenant);
        let value = rows.map(|(_, row)| &**row).collect();
        Ok(Indexed { value, index: self.tables().coordinates.max(Index(1)) })
    }

    /// The coordinates of a node, one for each segment. The index is that of the table.
    pub fn coordinates_of(&self, node: &NodeKey) -> IfCached<Indexed<Vec<&NodeCoordinate>>> {
        self.holds(|| Interest::Coordinates(node.tenant))?;
        let value = self.state().coordinates_of(node).collect();
        Ok(Indexed { value, index: self.tables().coordinates.max(Index(1)) })
    }

    /// Sorts rows by the round-trip time from a node to theirs; those without a coordinate come last.
    /// Equal ones keep their order, so nothing changes if `from` has no coordinate.
    pub fn sort_by_distance<T>(
        &self,
        tenant: Tenant,
        from: &NodeName,
        rows: &mut [T],
        node: impl Fn(&T) -> &NodeName,
    ) -> IfCached<()> {
        let own = self.coordinates_of(&NodeKey::new(tenant, from))?.value;
        if !own.is_empty() {
            rows.sort_by_cached_key(|row| {
                let key = NodeKey::new(tenant, node(row));
                let others: Vec<_> = self.state().coordinates_of(&key).collect();
                NodeCoordinate::distance(&own, &others).unwrap_or(Duration::MAX)
            });
        }
        Ok(())
    }
}

impl State {
    /// The coordinates of a node, by segment.
    pub(crate) fn coordinates_of<'s>(
        &'s self,
        node: &NodeKey,
    ) -> impl Iterator<Item = &'s NodeCoordinate> {
        let rows = self.coordinates.range((node.clone(), Text::EMPTY)..);
        rows.take_while(move |((of, _), _)| of == node).map(|(_, row)| &**row)
    }
}

impl Tx<'_> {
    /// Writes coordinates. Those of unknown nodes and those that are not valid are ignored.
    pub fn put_coordinates(&mut self, coordinates: Vec<NodeCoordinate>) {
        let written = self.before.len();
        for row in coordinates {
            let node = NodeKey::new(self.tenant, &row.node);
            if row.coordinate.is_valid() && self.state.nodes.contains_key(&node) {
                self.mark::<Coordinates>(&(node, row.segment.clone()), Some(Arc::new(row)));
            }
        }
        if self.before.len() > written {
            self.coordinates_changed();
        }
    }

    /// Removes the coordinates of a node.
    pub(super) fn remove_coordinates_of(&mut self, node: &NodeKey) {
        let segments: Vec<Text> =
            self.state.coordinates_of(node).map(|row| row.segment.clone()).collect();
        for segment in segments {
            self.write::<Coordinates>(&(node.clone(), segment), None);
            self.coordinates_changed();
        }
    }

    fn coordinates_changed(&mut self) {
        self.state.tables.coordinates = self.index;
        self.touched.touch(Watch::Coordinates(self.tenant));
    }
}

#[cfg(test)]
mod tests {
    use super::super::rig::{HELD, Rig, put_node};
    use super::*;
    use crate::{Command, Rejection};
    use model::Coordinate;

    fn put(rows: &[(&str, f64)]) -> Command {
        let row = |(node, height): &(&str, f64)| NodeCoordinate {
            node: (*node).into(),
            segment: Text::EMPTY,
            coordinate: Coordinate { height: *height, ..Coordinate::ORIGIN },
        };
        Command::PutCoordinates(rows.iter().map(row).collect())
    }

    #[track_caller]
    fn check(rig: &Rig, expected: &[(&str, f64)], index: Index) {
        let found = rig.view.coordinates(Tenant::DEFAULT).expect(HELD);
        let rows = found.value.iter().map(|row| (row.node.as_str(), row.coordinate.height));
        assert_eq!((rows.collect::<Vec<_>>().as_slice(), found.index), (expected, index));
    }

    fn two_nodes() -> Rig {
        let mut rig = Rig::new();
        rig.does(put_node("a", 1, "10.0.0.1"));
        rig.does(put_node("b", 2, "10.0.0.2"));
        rig
    }

    #[test]
    fn only_valid_coordinates_of_known_nodes_are_stored_and_they_go_with_their_node() {
        let mut rig = two_nodes();
        let written = rig.does(put(&[("b", 2.0), ("unknown", 3.0), ("a", 1.0)]));
        rig.does(put(&[("a", 1.0), ("b", f64::NAN), ("unknown", 3.0)]));
        check(&rig, &[("a", 1.0), ("b", 2.0)], written);
        let removed = rig.does(Command::RemoveNode("A".into()));
        check(&rig, &[("b", 2.0)], removed);
    }

    #[test]
    fn coordinates_are_rolled_back_but_are_not_in_the_history() {
        let mut rig = two_nodes();
        let history = rig.view.state().history.clone();
        let written = rig.does(put(&[("a", 1.0)]));
        assert_eq!(rig.view.state().history, history);
        let refused = super::super::rig::put_instance("unknown", "web", "web");
        let outcome = rig.run([put(&[("a", 5.0)]), refused]);
        assert_eq!(outcome, crate::Outcome::Refused(Rejection::MissingNode("unknown".into())));
        check(&rig, &[("a", 1.0)], written);
    }
}
