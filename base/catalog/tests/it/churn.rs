//! No table or index keeps anything for an id or a name that is gone.
//!
//! Allocated bytes are counted, so a new index is included without being named here.

use catalog::{
    Command, Entry, HistoryLimits, KvCondition, KvWrite, Outcome, REQUEST_WINDOW, View, apply,
};
use model::{Check, Index, Instance, KvKey, Node, RequestKey, Session, Status, Timestamp};
use testkit::alloc;
use uuid::Uuid;

/// What one life may leave behind on average. The nodes of the trees are not always equally full.
const BYTES_A_LIFE: isize = 8;

struct Log {
    view: View,
}

impl Log {
    /// Each entry is so much later that whatever is kept for a time ends after some entries.
    fn write(&mut self, commands: Vec<Command>) {
        let index = self.view.index().0 + 1;
        let entry = Entry {
            request: Some(RequestKey { client: Uuid::from_u128(index.into()), sequence: 1 }),
            ..Entry::new(Timestamp(index * REQUEST_WINDOW * 30), commands)
        };

        let applied = apply(&self.view, [(Index(index), entry)]);
        assert!(matches!(applied.outcomes[..], [Outcome::Done(_)]), "{:?}", applied.outcomes);
        self.view = applied.view;
    }

    /// A node with an instance, a check and a lock comes and goes. All its names are new, and equally long.
    fn life(&mut self, number: u32) {
        let name = |kind: &str| format!("{kind}-{number:08}");
        let address = std::net::Ipv4Addr::from(number).to_string();
        let node = Node {
            name: name("node").as_str().into(),
            id: Some(Uuid::from_u128(number.into())),
            address: address.as_str().into(),
            ..Node::default()
        };
        let instance = Instance {
            node: node.name.clone(),
            id: name("instance").as_str().into(),
            service: name("service").as_str().into(),
            address: address.into(),
            tags: [name("tag").into(), format!("HAPROXY_0_VHOST={}.example", name("host")).into()]
                .into(),
            ..Instance::default()
        };
        let check = Check {
            node: node.name.clone(),
            id: name("check").as_str().into(),
            instance: instance.id.clone(),
            status: Status::Critical,
            ..Check::default()
        };
        let session = Session {
            id: Uuid::from_u128(number.into()),
            node: node.name.clone(),
            lock_delay: model::Nanos::seconds(15),
            ..Session::default()
        };
        let key = KvKey::new(format!("{}/{}", name("folder"), name("key")).as_bytes());
        let condition = KvCondition::Acquire(session.id);
        let lock = KvWrite { key: key.clone(), value: b"v"[..].into(), flags: 0, condition };

        let removal = vec![
            Command::RemoveNode(node.name.clone()),
            Command::KvDelete(key, None),
            Command::ReapTombstones(self.view.index()),
        ];
        self.write(vec![
            Command::PutNode(node),
            Command::PutInstance(Box::new(instance)),
            Command::PutCheck(Box::new(check)),
            Command::CreateSession(Box::new(session)),
            Command::KvPut(lock),
        ]);
        self.write(removal);
    }
}

#[test]
fn the_catalog_does_not_grow_with_the_names_that_it_has_had() {
    let lives = testkit::scheduled::size(600, 100_000);
    let mut log = Log { view: View::default() };
    log.write(vec![Command::SetHistoryLimits(HistoryLimits { entries: 50, ..Default::default() })]);

    let warm_up = 300;
    (1..warm_up).for_each(|number| log.life(number));
    let before = alloc::live();
    let rows = Vec::from_iter(log.view.counts());

    (warm_up..warm_up + lives).for_each(|number| log.life(number));
    let grown = alloc::live() - before;

    assert_eq!(Vec::from_iter(log.view.counts()), rows);
    assert!(grown < BYTES_A_LIFE * isize::try_from(lives).unwrap(), "{grown} bytes");
}
