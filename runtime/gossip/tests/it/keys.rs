//! Keys are changed at all members, and one that has missed changes catches up.

use crate::{start_with, until};
use gossip::KeyChange::{Install, Remove, Use};
use gossip::{Gossip, JoinError, Key, KeyChange, Keyring, Keys};
use std::assert_matches;
use std::net::SocketAddr;

fn key(byte: u8) -> Key {
    Key::new(&[byte; 32]).unwrap()
}

struct Node {
    gossip: Gossip,
    address: SocketAddr,
    keys: Keys,
}

impl Node {
    fn start(name: &str, keys: &[u8], version: u64) -> Node {
        let keys =
            Keys::new(Keyring { keys: keys.iter().copied().map(key).collect(), version }, None);
        let (gossip, address) = start_with(name, "127.0.0.1", |options| {
            options.keys = keys.clone();
            // No member fails while a test runs.
            options.timing.suspicion_multiplier = 1000;
        });
        Node { gossip, address, keys }
    }

    fn keys(&self) -> Vec<u8> {
        self.keys.keyring().keys.iter().map(|key| key.bytes()[0]).collect()
    }

    /// Whether the change was sent, and the members that report an error.
    async fn change(&self, change: KeyChange) -> (bool, String) {
        let report = self.gossip.manage_keys(Some(change)).await;
        let failed = report.members.into_iter().filter(|(_, answered)| answered.is_err());
        (report.is_sent, failed.map(|(member, _)| member.name).collect())
    }
}

async fn three(keys: [&[u8]; 3]) -> [Node; 3] {
    let nodes = [0, 1, 2].map(|nth| Node::start(["a", "b", "c"][nth], keys[nth], 0));
    for node in &nodes[1..] {
        node.gossip.join(nodes[0].address).await.unwrap();
    }
    until(&nodes[0].gossip, |members| members.len() == 3).await;
    nodes
}

#[tokio::test]
async fn a_key_is_replaced_at_all_members() {
    let nodes = three([&[1]; 3]).await;
    for (change, keys) in
        [(Install(key(2)), &[1, 2][..]), (Use(key(2)), &[2, 1]), (Remove(key(1)), &[2])]
    {
        assert_eq!(nodes[0].change(change).await, (true, String::new()));
        assert_eq!(nodes.each_ref().map(Node::keys), [keys; 3]);
    }
    nodes[1].gossip.fire(b"after".to_vec()).unwrap();
    assert_eq!(nodes[0].gossip.events().await[0].content, b"after");
    let old = Node::start("old", &[1], 0);
    assert_matches!(old.gossip.join(nodes[0].address).await, Err(JoinError::Refused(_)));
}

#[tokio::test]
async fn a_change_that_would_cut_off_one_member_is_made_at_none() {
    let before: [&[u8]; 3] = [&[1, 2, 3], &[2, 1, 3], &[1, 2]];
    let nodes = three(before).await;
    assert_eq!(nodes[0].change(Use(key(3))).await, (false, "c".into()));
    assert_eq!(nodes[0].change(Remove(key(2))).await, (false, "b".into()));
    nodes[2].gossip.shutdown().await;
    assert_eq!(nodes[0].change(Use(key(2))).await, (false, "c".into()));
    assert_eq!(nodes.each_ref().map(Node::keys), before);
    assert_eq!(nodes[0].change(Install(key(4))).await, (true, "c".into()));
    assert_eq!(nodes[1].keys(), [2, 1, 3, 4]);
}

#[tokio::test]
async fn a_node_that_missed_changes_catches_up_while_a_key_is_shared() {
    let missed: [(&[u8], &[u8]); 4] =
        [(&[1], &[1, 2]), (&[1], &[2, 1]), (&[1, 2], &[2]), (&[2, 1], &[2])];
    for ((stale, current), stale_joins) in
        missed.into_iter().flat_map(|it| [(it, true), (it, false)])
    {
        let nodes = [Node::start("current", current, 3), Node::start("stale", stale, 1)];
        let from = usize::from(stale_joins);
        let to = usize::from(!stale_joins);
        nodes[from].gossip.join(nodes[to].address).await.unwrap();
        assert_eq!(nodes.each_ref().map(Node::keys), [current; 2], "{stale:?} {stale_joins}");
    }
}

#[tokio::test]
async fn keys_are_not_taken_from_another_datacenter() {
    let own = Node::start("a", &[1], 0);
    let (other, at) = start_with("b", "127.0.0.1", |options| {
        options.keys = Keys::new(Keyring { keys: vec![key(2), key(1)], version: 5 }, None);
        options.datacenter = "dc2".into();
    });
    assert!(own.gossip.join(at).await.is_err() && other.join(own.address).await.is_err());
    assert_eq!(own.keys(), [1]);
}
