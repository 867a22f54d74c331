//! All agents, or all servers, of a large datacenter restart at once.
//!
//! `cargo xtask bench gossip` runs the same with `RUTTER_GOSSIP_MEMBERS`, and prints the figures.

use super::thousands::{SERVERS, setting};
use super::*;

impl World {
    /// Each of these nodes joins each of those.
    fn join_each(&mut self, nodes: std::ops::Range<usize>, others: std::ops::Range<usize>) {
        for node in nodes {
            others.clone().for_each(|other| self.join(node, other));
        }
    }

    /// Whether all know the present run of all, and its name.
    fn is_current(&self) -> bool {
        self.nodes.iter().all(|by| {
            let others = self.nodes.iter().filter(|of| of.options.id != by.options.id);
            by.protocol.peers.nameless().next().is_none()
                && others
                    .map(|of| of.protocol.identity())
                    .all(|it| by.protocol.living(it.id) == Some(it))
        })
    }

    /// How many full states the servers have returned.
    fn full_states_of_servers(&self) -> usize {
        self.nodes[..SERVERS].iter().map(|node| node.full_states).sum()
    }
}

#[test]
#[ignore = "full tier: slow"]
fn agents_that_restart_together_get_few_states_from_servers_and_fail_nobody() {
    let members = setting("RUTTER_GOSSIP_MEMBERS", 400) as usize;
    let mut world = World::settled(1, members);
    world.loss = 0.01;
    (SERVERS..members).for_each(|agent| world.kill(agent));
    world.run(3 * SECOND);
    (SERVERS..members).for_each(|agent| world.restart(agent));
    world.join_each(SERVERS..members, 0..SERVERS);
    world.run(100 * MS);
    for agent in &world.nodes[SERVERS..] {
        assert_eq!(agent.protocol.peers.servers().count(), SERVERS, "each knows them at once");
    }
    let took = world.run_until("all know all", 120, World::is_current);
    let states = world.full_states_of_servers();
    // Until each suspicion has been refuted, or has ended.
    let is_over = |world: &World| world.nodes.iter().all(|it| it.protocol.suspicions.is_empty());
    world.run_until("nobody is suspected", 120, is_over);
    println!("{members} members, of which all but {SERVERS} restart and join each of these");
    println!("  until all know the new run of all: {took:.0?}");
    println!("  full states from servers: {states} for {} joins", (members - SERVERS) * SERVERS);
    println!("  declared failed: {}", world.declared.len());
    assert!(states < members / 4, "{states}");
    assert_eq!(world.declared, []);
}

#[test]
#[ignore = "full tier: slow"]
fn servers_that_restart_together_are_joined_without_full_states() {
    let members = 400;
    let mut world = World::settled(2, members);
    (0..SERVERS).for_each(|server| world.kill(server));
    let have_failed = |world: &World| world.declared.len() == SERVERS * (members - SERVERS);
    world.run_until("all have lost the servers", 60, have_failed);
    world.declared.clear();
    world.traffic = Traffic::default();
    (0..SERVERS).for_each(|server| world.restart(server));
    world.join_each(SERVERS..members, 0..SERVERS);
    world.run(100 * MS);
    let Traffic { states, state_bytes, .. } = world.traffic;
    let now = world.now;
    let full = world.nodes[SERVERS].protocol.state(now).len();
    assert!(state_bytes / states < full / 5, "{state_bytes} bytes in {states}, of {full} each");
    world.run_until("all know all", 30, World::is_current);
    assert_eq!(world.declared, []);
}
