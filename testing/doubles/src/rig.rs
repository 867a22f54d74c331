//! A view and a time, for tests of pure functions.

use catalog::{Command, Entry, Outcome, Reply, View, apply};
use model::{Index, Node, NodeId, Timestamp};

/// A catalog without readers.
#[derive(Default)]
pub struct Rig {
    /// Its state.
    pub view: View,
    /// The time of the next entry, in milliseconds.
    pub now: u64,
}

impl Rig {
    /// Applies a command, which must succeed.
    #[track_caller]
    pub fn does(&mut self, command: Command) {
        let entry = Entry::new(Timestamp(self.now), vec![command]);
        let applied = apply(&self.view, [(Index(self.view.index().0 + 1), entry)]);
        assert_eq!(applied.outcomes, [Outcome::Done(vec![Reply::Done])]);
        self.view = applied.view;
    }
}

/// Writes a node; with 0, one without an id.
pub fn put_node(name: &str, id: u128, address: &str) -> Command {
    let id = (id > 0).then(|| NodeId::from_u128(id));
    Command::PutNode(Node { name: name.into(), id, address: address.into(), ..Node::default() })
}
