//! What one node spends on a join, an exchange and a change, beside many members.
//!
//! `cargo xtask bench gossip` runs it with `RUTTER_GOSSIP_MEMBERS`, and prints the times.

use super::thousands::{agent_tags, setting};
use super::*;
use crate::publisher::{Changes, List, Publisher};
use crate::wire::{Claim, Profile, Record, StateWriter};
use std::time::Instant;
use tokio::sync::watch;

/// The state of node 1 with the nodes up to `end`, which have these addresses.
pub(crate) fn state_of_many(end: usize, address: impl Fn(usize) -> SocketAddr) -> Vec<u8> {
    let run = |index| Identity { id: index as u128 + 1, generation: 1, address: address(index) };
    let mut writer = StateWriter::new(&[], run(1), "dc1");
    for index in 1..end {
        let name = format!("node-{index}");
        writer.push_profile(&Profile::new(run(index).id, 1, name, &agent_tags(index)));
        writer.push(&Record::Member { member: Claim::alive(run(index), 0), down_s: 0 });
    }
    writer.into_bytes()
}

fn timed<T>(what: &str, act: impl FnOnce() -> T) -> T {
    let began = Instant::now();
    let result = act();
    println!("  {what}: {:.2?}", began.elapsed());
    result
}

#[test]
#[ignore = "full tier: slow"]
fn a_node_beside_many_members_publishes_only_what_has_changed() {
    let members = setting("RUTTER_GOSSIP_MEMBERS", 10_000) as usize;
    let state = state_of_many(members - 1, address);
    let now = Duration::ZERO;
    let mut node = Protocol::new(&options(0), 1, 1);
    let list = watch::Sender::new(List::default());
    let mut publisher = Publisher::default();
    let mut publish = |node: &mut Protocol| {
        let mut changes = Changes::new();
        while !node.take_changes(&mut changes) {}
        let count = changes.len();
        publisher.publish(&list, changes);
        count
    };
    println!("one of {members} members, whose state has {} bytes", state.len());
    timed("join", || {
        let mut merge = node.admit_callee(now, &Offer::checked(&state, node.identity())?)?;
        while !node.merge_step(now, &mut merge) {}
        Ok::<(), Rejection>(())
    })
    .unwrap();
    assert_eq!(timed("first list of members", || publish(&mut node)), members - 1);
    timed("exchange without news", || node.answer(now, &state, true)).unwrap();
    assert!(!node.has_changes());
    let change = || {
        node.set_tags(agent_tags(0));
        publish(&mut node)
    };
    assert_eq!(timed("one change", change), 1);
    timed("one round of gossip", || node.tick(200 * MS));
    let newcomer = Protocol::new(&options(members), 1, 1).state(now);
    let admit = || node.answer(200 * MS, &newcomer, true).map(|_| publish(&mut node));
    assert_eq!(timed("another node joins", admit), Ok(1));
    assert_eq!(list.borrow().len(), members);
}
