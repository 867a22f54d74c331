//! A thousand members or more that have known each other for long: their traffic, and failures under loss.
//!
//! `cargo xtask bench gossip` runs the same with `RUTTER_GOSSIP_MEMBERS` and `RUTTER_GOSSIP_SECONDS`, and prints the figures.
//! With `RUTTER_GOSSIP_NODES`, only so many members are real state machines. These know all members, and the figures are
//! theirs. The others are `stand_ins`.

use super::*;
use crate::protocol::peers::Peers;
use crate::protocol::timers::{Timer, Timers};
use crate::wire::{Claim, Profile, SEAL_LENGTH};
use std::sync::Arc;

/// How many members are killed at the same time.
const KILLED: usize = 5;

/// The headers of IPv4 and UDP.
const HEADERS: usize = 28;

/// The first members are servers.
pub(super) const SERVERS: usize = 3;

/// About what an agent publishes.
pub(super) fn agent_tags(index: usize) -> Tags {
    let role = if index < SERVERS { "consul" } else { "node" };
    let id = format!("{index:036}");
    let own = [("role", role), ("dc", "dc1"), ("id", &id), ("build", "1.22.0:0123abcd")];
    let usual =
        [("vsn", "2"), ("vsn_min", "2"), ("vsn_max", "3"), ("segment", ""), ("ap", "default")];
    own.into_iter().chain(usual).map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

impl World {
    /// Members that know each other, without the time that their joins would take. Their timers are spread evenly.
    ///
    /// Each has its own foca and table of peers. Only the profiles in them, which never change in place, are shared.
    pub(super) fn settled(seed: u64, members: usize) -> World {
        World::with_stand_ins(seed, members, members)
    }

    /// The same, where only the first members are nodes.
    fn with_stand_ins(seed: u64, members: usize, nodes: usize) -> World {
        let mut world = World::new(seed);
        let mut all = Peers::new(seed);
        for index in 0..members {
            let options = Options { tags: agent_tags(index), ..options(index) };
            let (run, profile) = if index < nodes {
                world.now = SECOND.mul_f64(index as f64 / nodes as f64);
                world.start(options);
                let protocol = &world.nodes[index].protocol;
                (protocol.identity(), protocol.own.clone())
            } else {
                world.add_stand_in();
                (stand_ins::run_of(index), Profile::new(options.id, 1, options.name, &options.tags))
            };
            all.insert(run.id, Time::ZERO);
            all.update(run.id, |peer| {
                peer.set_claim(Claim::alive(run, 0), Time::ZERO);
                peer.profile = Some(Arc::new(profile));
            });
        }
        all.changed.clear();
        let Timing { exchange_period, reconnect_period, .. } = Timing::default();
        let exchange_period = exchange_period * ((members / 32).ilog2() + 2);
        for index in 0..nodes {
            let phase = world.rng.random::<f64>();
            let protocol = &mut world.nodes[index].protocol;
            protocol.timers = Timers::default();
            protocol.timers.add(exchange_period.mul_f64(phase), Timer::Exchange);
            protocol.timers.add(reconnect_period.mul_f64(phase), Timer::Reconnect);
            protocol.peers = all.clone();
            protocol.peers.remove(protocol.own.id);
            let mut runtime = foca::AccumulatingRuntime::new();
            let claims = protocol.peers.iter().filter_map(Peer::claim).map(Claim::into);
            protocol.foca.apply_many(claims, false, &mut runtime).unwrap();
            while let Some((after, timer)) = runtime.to_schedule() {
                protocol.schedule(after, timer);
            }
            protocol.configure();
            world.wake(index);
        }
        world
    }

    /// What a member has sent in a second since then, in bytes: by UDP and by TCP. Begins a new count.
    fn take_rates(&mut self, since: Time) -> (usize, usize) {
        let Traffic { datagrams, datagram_bytes, state_bytes, .. } =
            std::mem::take(&mut self.traffic);
        let members = self.nodes.len();
        let milliseconds = (self.now - since).as_millis() as usize;
        let rate = |bytes: usize| bytes * 1000 / members / milliseconds;
        let udp = rate(datagram_bytes + datagrams * (SEAL_LENGTH + HEADERS));
        (udp, rate(state_bytes))
    }

    /// When members declared this one failed, in order.
    fn declarations(&self, of: usize) -> Vec<Time> {
        self.declared
            .iter()
            .filter(|(_, failed)| *failed == address(of))
            .map(|(at, _)| *at)
            .collect()
    }
}

pub(crate) fn setting(name: &str, default: u32) -> u32 {
    std::env::var(name).map_or(default, |text| text.parse().expect("a number"))
}

#[test]
#[ignore = "full tier: slow"]
fn a_thousand_members_under_loss_find_the_killed_ones_and_no_others() {
    let members = setting("RUTTER_GOSSIP_MEMBERS", 1000);
    check(members as usize, setting("RUTTER_GOSSIP_NODES", members) as usize);
}

#[test]
#[ignore = "full tier: slow"]
fn a_hundred_nodes_among_stand_ins_do_the_same() {
    check(1000, 100);
}

fn check(members: usize, nodes: usize) {
    let mut world = World::with_stand_ins(1, members, nodes);
    let began = world.now;
    world.run(4 * SECOND);
    let quiet = world.take_rates(began);

    let killed_at = world.now;
    world.loss = 0.05;
    (0..KILLED).for_each(|index| world.kill(index));
    let is_known =
        |world: &World| (0..KILLED).all(|of| world.declarations(of).len() >= nodes - KILLED);
    world.run_until("all know of the failures", 60, is_known);
    let failing = world.take_rates(killed_at);
    let known_at = world.now;
    world.run(setting("RUTTER_GOSSIP_SECONDS", 1) * SECOND);
    let lossy = world.take_rates(known_at);

    let times = |which: fn(&[Time]) -> Option<&Time>| {
        let after = |of| (*which(&world.declarations(of)).unwrap() - killed_at).as_secs_f64();
        let mut times: Vec<f64> = (0..KILLED).map(after).collect();
        times.sort_by(f64::total_cmp);
        (times[KILLED / 2], times[KILLED - 1])
    };
    let first = times(<[Time]>::first);
    let last = times(<[Time]>::last);
    let killed = Vec::from_iter((0..KILLED).map(address));
    let false_ones = world.declared.iter().filter(|(_, of)| !killed.contains(of)).count();
    println!("{members} members, of which {KILLED} are killed at 5 % loss");
    if nodes < members {
        println!("  {nodes} are real state machines that know all members; the figures are theirs");
        println!(
            "  {} are stand-ins that probe, respond and pass news on, but suspect only killed members and declare none failed",
            members - nodes
        );
    }
    println!("  until the first member knows: median {:.1} s, longest {:.1} s", first.0, first.1);
    println!("  until all know: median {:.1} s, longest {:.1} s", last.0, last.1);
    println!("  living members declared failed: {false_ones} in {:.0?}", world.now - killed_at);
    println!(
        "  bytes a member a second (UDP, TCP): quiet {quiet:?}, while they fail {failing:?}, then {lossy:?}"
    );

    assert_eq!(false_ones, 0);
    // The shortest time of a suspicion, and the time for the first probe and for the change to spread.
    let suspicion = 4.0 * (members as f64).log10();
    assert!(first.0 >= suspicion && last.1 <= suspicion + 15.0, "{first:?} {last:?}");
    assert!(quiet.0 < 500 && failing.0 < 22_000, "{quiet:?} {failing:?}");
}
