//! Both witnesses of liveness: real gossip, and a model of the reports that agents send to their servers.
//!
//! Each test has 40 members, and 1,000 when it is scheduled. A tenth of all packets is lost throughout.

use super::thousands::SERVERS;
use super::*;
use crate::{Attendance, RETENTION_LIMIT, Verdicts};
use std::ops::Range;

/// How long a server holds a request, and how long it then waits for the next one.
const HEARTBEAT: Duration = Duration::from_secs(4);
const LAPSE: Duration = Duration::from_millis(500);

/// TCP's first retransmission timeout, which doubles with each further loss.
const RETRANSMISSION: Duration = Duration::from_millis(200);

/// The deadline that the manual promises.
const DEADLINE: Duration = Duration::from_secs(15);

const STEP: Duration = Duration::from_millis(100);

/// A member's connection to the servers.
#[derive(Clone, Copy)]
struct Link {
    is_open: bool,
    next_report: Time,
    listed_until: Time,
}

struct Site {
    world: World,
    links: Vec<Link>,
    leader: usize,
    attendance: Option<Attendance>,
    verdicts: Verdicts,
    /// All members that were judged dead at any time.
    condemned: BTreeSet<usize>,
}

impl Site {
    fn new() -> Site {
        Site::of(testkit::scheduled::size(40, 1000))
    }

    fn of(members: usize) -> Site {
        let mut world = World::settled(testkit::scheduled::seed(1), members);
        world.loss = 0.1;

        let links = (0..members).map(|_| {
            let next_report = world.now + HEARTBEAT.mul_f64(world.rng.random());
            Link { is_open: true, next_report, listed_until: next_report + LAPSE }
        });

        Site {
            links: links.collect(),
            world,
            leader: 0,
            attendance: None,
            verdicts: Verdicts::default(),
            condemned: BTreeSet::new(),
        }
    }

    fn agents(&self) -> Range<usize> {
        SERVERS..self.links.len()
    }

    fn power_off(&mut self, member: usize) {
        self.world.kill(member);
        self.world.cut.insert((self.leader, member));
    }

    fn cut_off_servers(&mut self) {
        self.world.cut_off(&Vec::from_iter(0..SERVERS));
        for link in &mut self.links[SERVERS..] {
            link.is_open = false;
        }
    }

    /// Lets a member send its next report, if that is due and possible.
    fn report(&mut self, member: usize) {
        let World { now, nodes, rng, loss, .. } = &mut self.world;
        let link = &mut self.links[member];
        let is_able = link.is_open && nodes[member].is_running && nodes[member].stalled <= *now;
        if !is_able || *now < link.next_report {
            return;
        }

        link.listed_until = *now + HEARTBEAT + LAPSE;
        link.next_report = *now + HEARTBEAT;

        // Both the response and the next request can be lost. After three losses, an agent connects anew.
        for _ in 0..2 {
            let losses = (0..3).take_while(|_| rng.random_bool(*loss)).count();
            link.next_report += RETRANSMISSION * ((1 << losses) - 1);
        }
    }

    fn step(&mut self) {
        self.world.run(STEP);

        let mut attendance = Attendance::default();
        for member in 0..self.links.len() {
            self.report(member);

            let id = self.world.nodes[member].options.id;
            if self.links[member].listed_until < self.world.now {
                attendance.absent.insert(id);
            } else if member >= SERVERS {
                attendance.reporting.push(id);
            }
        }
        if self.world.nodes[self.leader].stalled > self.world.now {
            return;
        }

        if self.attendance.as_ref() != Some(&attendance) {
            self.attendance = Some(attendance.clone());
            self.world.with(self.leader, |it, now| it.set_attendance(now, Some(attendance)));
        }
        if let Some(verdicts) = self.world.nodes[self.leader].protocol.take_verdicts() {
            self.condemned.extend(verdicts.dead.iter().map(|id| *id as usize - 1));
            self.verdicts = verdicts;
        }
    }

    fn run(&mut self, time: Duration) {
        let end = self.world.now + time;
        while self.world.now < end {
            self.step();
        }
    }

    /// Runs until exactly these members were judged dead.
    #[track_caller]
    fn expect_dead(&mut self, members: impl IntoIterator<Item = usize>, limit: Duration) {
        let expected = BTreeSet::from_iter(members);
        let began = self.world.now;
        while !self.condemned.is_superset(&expected) && self.world.now < began + limit {
            self.step();
        }

        assert_eq!(self.condemned, expected);
        let took = self.world.now - began;
        println!("{} of {} members dead after {took:?}", expected.len(), self.links.len());
    }

    #[track_caller]
    fn expect_none_dead_for(&mut self, time: Duration) {
        self.run(time);
        assert_eq!(self.condemned, BTreeSet::new());
    }
}

#[test]
fn one_dead_machine_is_found_within_eight_seconds_and_all_but_one_in_time() {
    let mut site = Site::new();
    site.power_off(SERVERS);
    site.expect_dead([SERVERS], 8 * SECOND);

    // A server dies with them.
    let lost = SERVERS - 1..site.agents().end - 1;
    for member in lost.clone() {
        site.power_off(member);
    }
    site.expect_dead(lost, DEADLINE);
}

#[test]
fn loss_and_pauses_of_two_seconds_condemn_nobody() {
    let mut site = Site::new();
    // Some agents have only one witness: no server port, no gossip, or neither the server port nor UDP.
    site.links[10].is_open = false;
    site.world.cut_off(&[11]);
    site.links[12].is_open = false;
    site.world.cut_udp.extend((0..site.links.len()).map(|from| (from, 12)));

    for round in 0..10 {
        for member in 0..site.links.len() {
            let is_chosen = member == round % SERVERS || member == 10 + round % 3;
            if is_chosen || site.world.rng.random_bool(0.02) {
                site.world.nodes[member].stalled = site.world.now + 2 * SECOND;
            }
        }
        site.expect_none_dead_for(3100 * MS);
    }
}

#[test]
fn members_without_gossip_live_while_they_report_even_under_a_new_leader() {
    let mut site = Site::new();
    site.world.cut_off(&[2]);
    site.world.cut_off(&[10]);
    site.expect_none_dead_for(30 * SECOND);
    assert_eq!(site.world.status(1, 10), Some(Status::Failed));

    // The agent followed the leader, and takes long to notice its loss.
    site.leader = 1;
    site.attendance = None;
    site.power_off(0);
    site.links[10].listed_until = Time::ZERO;
    site.links[10].next_report = site.world.now + 8 * SECOND;
    site.run(11 * SECOND);
    site.expect_dead([0], Duration::ZERO);

    site.power_off(10);
    site.expect_dead([0, 10], DEADLINE);
}

#[test]
fn an_agent_whose_port_has_just_closed_may_look_for_another_server() {
    let mut site = Site::new();
    site.run(SECOND);

    // The agents 10 and 11 followed the server 1. The first loses gossip a moment before, and the second dies with it.
    site.world.cut_off(&[10]);
    site.power_off(1);
    site.power_off(11);
    for member in [1, 10, 11] {
        site.links[member].listed_until = Time::ZERO;
    }
    site.links[10].next_report = site.world.now + 8 * SECOND;

    site.expect_dead([1, 11], DEADLINE);
}

#[test]
fn servers_that_were_cut_off_condemn_only_the_agent_that_does_not_return() {
    let mut site = Site::new();
    site.cut_off_servers();
    site.expect_none_dead_for(testkit::scheduled::size(120, 25) * SECOND);
    assert_eq!(site.verdicts.retained.len(), site.agents().len());

    site.world.cut.clear();
    site.power_off(10);
    for link in &mut site.links[SERVERS..] {
        link.is_open = true;
        link.next_report = site.world.now + site.world.rng.random_range(0..6000) * MS;
    }
    site.expect_dead([10], DEADLINE);
    assert_eq!(site.verdicts.retained, BTreeSet::new());
}

#[test]
fn a_fleet_that_never_returns_is_retained_only_for_a_time() {
    let mut site = Site::of(32);
    for agent in site.agents() {
        site.power_off(agent);
    }

    site.expect_none_dead_for(RETENTION_LIMIT);
    site.expect_dead(site.agents(), DEADLINE);
}

#[test]
fn machines_that_respond_without_their_agents_are_not_retained() {
    let mut site = Site::of(32);
    for agent in site.agents() {
        if agent % 2 == 0 {
            site.world.kill(agent);
        } else {
            site.world.nodes[agent].stalled = 3600 * SECOND;
        }
    }

    // A crash with a quick restart and a busy machine get as much time as gossip alone gives them.
    site.expect_none_dead_for(5 * SECOND);
    site.expect_dead(site.agents(), DEADLINE - 5 * SECOND);
}

#[test]
fn an_announced_shutdown_counts_at_once_and_a_restart_after_its_grace() {
    let mut site = Site::of(32);
    site.step();

    site.world.with(10, |protocol, _| protocol.announce_downtime(30));
    site.world.with(11, |protocol, _| protocol.announce_downtime(0));
    site.world.kill(10);
    site.expect_dead([11], SECOND);

    site.run(28 * SECOND);
    site.expect_dead([11], Duration::ZERO);
    site.expect_dead([10, 11], 4 * SECOND);
}
