//! A view and a time for tests of pure functions, and the rows that many tests write.

use catalog::{Command, Entry, KvCondition, KvWrite, Outcome, Reply, View, apply};
use model::{Index, Instance, KvKey, Node, NodeId, Timestamp};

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

/// An instance with nothing but its names.
pub fn plain_instance(node: &str, id: &str, service: &str) -> Instance {
    Instance { node: node.into(), id: id.into(), service: service.into(), ..Instance::default() }
}

/// Writes a key, without flags or a condition.
pub fn put_key(key: &str, value: impl AsRef<[u8]>) -> Command {
    let key = KvKey::new(key.as_bytes());
    let value = value.as_ref().into();
    Command::KvPut(KvWrite { key, value, flags: 0, condition: KvCondition::Always })
}
