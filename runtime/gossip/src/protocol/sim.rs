//! Many nodes in one thread with simulated time, from one seed: loss, delay, doubled datagrams, partitions, stalls.

mod agents;
mod coordinates;
mod costs;
mod downtime;
mod events;
mod faults;
mod joining;
mod limit;
mod networks;
mod restarts;
mod scale;
mod stand_ins;
mod thousands;
mod witnesses;

pub(crate) use costs::state_of_many;
pub(crate) use thousands::setting;

use super::{Answer, Machine, Offer, Output, Peer, Protocol, Rejection, Report, Time};
use crate::member::{Status, Tags};
use crate::options::{Options, Timing};
use crate::wire::Identity;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);

/// The address of node 0.
const FIRST_IP: u32 = 0x0A00_0000;

/// With fewer peers, each step of a node is followed by [`check_copies`].
const COMPARED_MAX: usize = 8;

/// A node of the simulation; its index is also part of its default name, ID and address.
struct Node {
    options: Options,
    protocol: Protocol,
    started: Time,
    is_running: bool,
    /// Until then, it handles nothing.
    stalled: Time,
    ticks_at: Time,
    /// How often it woke for a timer.
    ticks: u64,
    /// How many responses had its full state.
    full_states: usize,
    reports: Vec<Report>,
}

enum Event {
    Tick(usize),
    Datagram {
        from: usize,
        to: SocketAddr,
        bytes: Vec<u8>,
    },
    /// A probe over TCP, and its response.
    Probe {
        from: usize,
        member: Identity,
        datagram: Vec<u8>,
    },
    ProbeResponse {
        to: usize,
        member: Identity,
        response: Vec<u8>,
    },
    /// The state of a node reaches another one.
    Request {
        from: usize,
        to: SocketAddr,
        state: Vec<u8>,
    },
    Response {
        from: usize,
        to: usize,
        response: Vec<u8>,
    },
}

struct World {
    now: Time,
    rng: SmallRng,
    nodes: Vec<Node>,
    stand_ins: Vec<stand_ins::StandIn>,
    /// The last node that was started at an address.
    addresses: BTreeMap<SocketAddr, usize>,
    events: BTreeMap<(Time, u64), Event>,
    count: u64,
    /// The share of datagrams that are lost, and of those that arrive twice.
    loss: f64,
    doubled: f64,
    /// The delay of a datagram from one node to another, to which up to 2 % are added. Without it, all are near.
    latency: Option<fn(usize, usize) -> Duration>,
    /// From which node to which one nothing arrives.
    cut: BTreeSet<(usize, usize)>,
    /// The same for datagrams alone.
    cut_udp: BTreeSet<(usize, usize)>,
    /// The nodes that accept no probes over TCP, although their own connections work.
    closed_tcp: BTreeSet<usize>,
    /// The wall clock at the start of the simulation.
    wall_ms: u64,
    /// The result of the last join of each node.
    joined: BTreeMap<usize, Result<(), Rejection>>,
    /// When any node declared the one at this address failed.
    declared: Vec<(Time, SocketAddr)>,
    traffic: Traffic,
    members_max: usize,
}

/// What all nodes have sent.
#[derive(Debug, Clone, Copy, Default)]
struct Traffic {
    datagrams: usize,
    datagram_bytes: usize,
    states: usize,
    state_bytes: usize,
}

fn address(index: usize) -> SocketAddr {
    let ip = Ipv4Addr::from(FIRST_IP + u32::try_from(index).unwrap());
    SocketAddr::new(IpAddr::V4(ip), 8301)
}

pub(crate) fn options(index: usize) -> Options {
    Options {
        name: format!("node-{index}"),
        id: index as u128 + 1,
        datacenter: "dc1".into(),
        advertise: address(index),
        tags: Tags::from([("role".into(), "consul".into())]),
        keys: crate::Keys::default(),
        tls: net::tls::Tls::default(),
        is_wan: false,
        is_open: true,
        timing: Timing::default(),
    }
}

/// Whether a response has a full state. An excerpt says so at its beginning.
fn is_full(response: &[u8], own: Identity) -> bool {
    let offer = super::accepted_state(response).ok().and_then(|it| Offer::new(it, own).ok());
    offer.is_some_and(|mut offer| offer.check_step().is_ok() && offer.excerpt_of.is_none())
}

/// The table of peers has exactly foca's entries.
fn check_copies(protocol: &Protocol) {
    let entries = protocol.foca.iter_membership_state();
    assert_eq!(entries.len(), protocol.peers.iter().filter_map(Peer::claim).count());
    for entry in entries {
        assert_eq!(protocol.claim(entry.id().id), Some(entry.into()));
    }
}

impl Traffic {
    fn count_state(&mut self, state: &[u8]) {
        self.states += 1;
        self.state_bytes += state.len();
    }
}

impl World {
    fn new(seed: u64) -> World {
        World {
            now: Duration::ZERO,
            rng: SmallRng::seed_from_u64(seed),
            nodes: Vec::new(),
            stand_ins: Vec::new(),
            addresses: BTreeMap::new(),
            events: BTreeMap::new(),
            count: 0,
            loss: 0.0,
            doubled: 0.0,
            latency: None,
            cut: BTreeSet::new(),
            cut_udp: BTreeSet::new(),
            closed_tcp: BTreeSet::new(),
            wall_ms: 1_700_000_000_000,
            joined: BTreeMap::new(),
            declared: Vec::new(),
            traffic: Traffic::default(),
            members_max: crate::MEMBERS_MAX,
        }
    }

    /// A cluster of this many nodes that know each other.
    fn cluster(seed: u64, nodes: usize) -> World {
        let mut world = World::new(seed);
        (0..nodes).for_each(|index| world.start(options(index)));
        (1..nodes).for_each(|index| world.join(index, 0));
        world.run_until("all are members", 20, |world| world.is_converged());
        world
    }

    fn start(&mut self, options: Options) {
        self.addresses.insert(options.advertise, self.nodes.len());
        let node = self.node(options);
        self.nodes.push(node);
        self.wake(self.nodes.len() - 1);
    }

    fn node(&mut self, options: Options) -> Node {
        let wall_ms = self.wall_ms + u64::try_from(self.now.as_millis()).unwrap();
        let mut protocol = Protocol::new(&options, wall_ms, self.rng.random());
        protocol.members_max = self.members_max;
        Node {
            options,
            protocol,
            started: self.now,
            is_running: true,
            stalled: Duration::ZERO,
            ticks_at: Time::MAX,
            ticks: 0,
            full_states: 0,
            reports: Vec::new(),
        }
    }

    fn kill(&mut self, index: usize) {
        self.nodes[index].is_running = false;
    }

    /// Starts a node again, with the same data.
    fn restart(&mut self, index: usize) {
        let options = self.nodes[index].options.clone();
        self.addresses.insert(options.advertise, index);
        self.nodes[index] = self.node(options);
        self.wake(index);
    }

    /// Does something with a node, and then what it requests.
    fn with<T>(&mut self, index: usize, act: impl FnOnce(&mut Protocol, Time) -> T) -> T {
        let node = &mut self.nodes[index];
        let result = act(&mut node.protocol, self.now - node.started);
        if node.protocol.peers.len() < COMPARED_MAX {
            check_copies(&node.protocol);
        }
        // Nothing is published here.
        node.protocol.peers.changed.clear();
        for output in node.protocol.take_outputs() {
            match output {
                Output::Send { to, datagram } => self.send(index, to, datagram),
                Output::Exchange { with, .. } => self.exchange(index, with),
                Output::Probe { member, datagram } => {
                    // The connection and the challenge take two round trips.
                    let at = self.now + 5 * self.link_delay(index, member.address);
                    self.schedule(at, Event::Probe { from: index, member, datagram });
                }
                Output::Connect { member, datagram } => self.connect(index, member, datagram),
                Output::Report(report) => {
                    if let Report::Failed(_, address) = report {
                        self.declared.push((self.now, address));
                    }
                    self.nodes[index].reports.push(report);
                }
            }
        }
        self.wake(index);
        result
    }

    /// The kernel responds to a connection even if the process has ended or stalls.
    fn connect(&mut self, from: usize, member: Identity, datagram: Vec<u8>) {
        let to = self.addresses[&member.address];
        if self.cut.contains(&(from, to)) || self.cut.contains(&(to, from)) {
            return;
        }

        let machine = if self.nodes[to].is_running { Machine::Accepts } else { Machine::Refuses };
        self.with(from, |protocol, now| protocol.connected(now, member, machine));

        let at = self.now + 7 * self.link_delay(from, member.address);
        self.schedule(at, Event::Probe { from, member, datagram });
    }

    fn wake(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        let at = node.protocol.deadline().map_or(Time::MAX, |at| node.started + at);
        if at != node.ticks_at {
            node.ticks_at = at;
            self.schedule(at, Event::Tick(index));
        }
    }

    fn schedule(&mut self, at: Time, event: Event) {
        self.count += 1;
        self.events.insert((at, self.count), event);
    }

    fn delay(&mut self) -> Duration {
        Duration::from_micros(self.rng.random_range(50..2000))
    }

    fn link_delay(&mut self, from: usize, to: SocketAddr) -> Duration {
        match self.latency.zip(self.running_at(to)) {
            Some((latency, to)) => latency(from, to).mul_f64(self.rng.random_range(1.0..1.02)),
            None => self.delay(),
        }
    }

    fn send(&mut self, from: usize, to: SocketAddr, bytes: Vec<u8>) {
        assert!(bytes.len() + crate::wire::SEAL_LENGTH <= crate::wire::DATAGRAM_MAX);
        if from < self.nodes.len() {
            self.traffic.datagrams += 1;
            self.traffic.datagram_bytes += bytes.len();
        }
        if self.rng.random_bool(self.doubled) {
            let at = self.now + self.delay();
            self.schedule(at, Event::Datagram { from, to, bytes: bytes.clone() });
        }
        if !self.rng.random_bool(self.loss) {
            let delay = self.link_delay(from, to);
            self.schedule(self.now + delay, Event::Datagram { from, to, bytes });
        }
    }

    fn join(&mut self, index: usize, with: usize) {
        self.joined.remove(&index);
        let to = self.nodes[with].options.advertise;
        let node = &mut self.nodes[index];
        let draft = node.protocol.begin_join(self.now - node.started, to);
        let state = node.protocol.complete(draft);
        self.request(index, to, state);
    }

    fn exchange(&mut self, from: usize, to: SocketAddr) {
        let node = &mut self.nodes[from];
        let state = node.protocol.state(self.now - node.started);
        self.request(from, to, state);
    }

    fn request(&mut self, from: usize, to: SocketAddr, state: Vec<u8>) {
        self.traffic.count_state(&state);
        let at = self.now + self.delay();
        self.schedule(at, Event::Request { from, to, state });
    }

    /// The running node at this address, if messages from that node arrive there.
    fn reached(&self, from: usize, to: SocketAddr) -> Option<usize> {
        let node = self.running_at(to)?;
        (!self.cut.contains(&(from, node))).then_some(node)
    }

    fn running_at(&self, address: SocketAddr) -> Option<usize> {
        let node = *self.addresses.get(&address)?;
        (self.nodes[node].is_running && self.nodes[node].options.advertise == address)
            .then_some(node)
    }

    fn step(&mut self) {
        let ((at, _), event) = self.events.pop_first().expect("nodes always have timers");
        self.now = self.now.max(at);
        let Some(event) = self.offer_to_stand_in(event) else { return };
        let node = match &event {
            Event::Tick(node)
            | Event::Response { to: node, .. }
            | Event::ProbeResponse { to: node, .. } => Some(*node),
            Event::Probe { from, member, .. } => self.reached(*from, member.address),
            Event::Datagram { from, to, .. } | Event::Request { from, to, .. } => {
                self.reached(*from, *to)
            }
        };
        let Some(index) = node else { return };
        let is_running = self.nodes[index].is_running;
        let stalled = self.nodes[index].stalled;
        if !is_running {
            return;
        }
        if stalled > self.now {
            // Messages wait in the socket. The shell reads them before it handles timers.
            let later = if let Event::Tick(_) = event { MS } else { Duration::ZERO };
            return self.schedule(stalled + later, event);
        }
        self.handle(index, event);
    }

    fn handle(&mut self, index: usize, event: Event) {
        match event {
            Event::Probe { .. } if self.closed_tcp.contains(&index) => {}
            Event::Probe { from, .. } if self.cut.contains(&(index, from)) => {}
            Event::Probe { from, member, datagram } => {
                let response =
                    self.with(index, |protocol, now| protocol.answer_probe(now, &datagram));
                let at = self.now + self.link_delay(from, member.address);
                self.schedule(at, Event::ProbeResponse { to: from, member, response });
            }
            Event::ProbeResponse { member, response, .. } => {
                self.with(index, |protocol, now| protocol.probe_answered(now, member, &response));
            }
            Event::Datagram { from, .. } if self.cut_udp.contains(&(from, index)) => {}
            Event::Tick(_) => {
                if self.nodes[index].ticks_at <= self.now {
                    self.nodes[index].ticks_at = Time::MAX;
                    self.nodes[index].ticks += 1;
                    self.with(index, Protocol::tick);
                }
            }
            Event::Datagram { bytes, .. } => {
                let _ = self.with(index, |protocol, now| protocol.receive(now, &bytes));
            }
            Event::Request { from, state, .. } => {
                // Without the other direction, there is no connection.
                if self.cut.contains(&(index, from)) {
                    return;
                }
                if let Some(response) = self.answer(index, &state) {
                    self.traffic.count_state(&response);
                    let node = &mut self.nodes[index];
                    node.full_states += usize::from(is_full(&response, node.protocol.identity()));
                    let at = self.now + self.delay();
                    self.schedule(at, Event::Response { from: index, to: from, response });
                }
            }
            Event::Response { from, response, .. } => {
                if !self.cut.contains(&(from, index)) {
                    let result =
                        self.with(index, |protocol, now| protocol.answered(now, &response));
                    self.joined.insert(index, result);
                }
            }
        }
    }

    fn answer(&mut self, index: usize, state: &[u8]) -> Option<Vec<u8>> {
        let answer = self.with(index, |protocol, now| protocol.answer(now, state, false));
        let holder = match answer.unwrap() {
            Answer::Return(response) => return Some(response),
            Answer::Unless { holder } => holder,
        };
        // A host without the process rejects connections; one that is cut off does not respond.
        let is_there = |node: &Node| node.is_running && node.options.advertise == holder.address;
        if !self.nodes.iter().any(is_there) {
            self.with(index, |protocol, now| protocol.has_ended(now, holder));
        }
        match self.with(index, |protocol, now| protocol.answer(now, state, true)).unwrap() {
            Answer::Return(response) => Some(response),
            Answer::Unless { .. } => panic!("undecided"),
        }
    }

    fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.events.first_key_value().is_some_and(|((at, _), _)| *at <= end) {
            self.step();
        }
        self.now = end;
    }

    /// Returns how long it took.
    #[track_caller]
    fn run_until(
        &mut self,
        what: &str,
        limit_s: u64,
        is_reached: impl Fn(&World) -> bool,
    ) -> Duration {
        let begin = self.now;
        while !is_reached(self) {
            if self.now - begin > Duration::from_secs(limit_s) {
                panic!("after {limit_s} s, not yet: {what}\n{}", self.describe());
            }
            // To compare all with all takes long.
            self.run(if self.nodes.len() > 50 { SECOND } else { 50 * MS });
        }
        self.now - begin
    }

    fn describe(&self) -> String {
        let mut text = String::new();
        for node in self.nodes.iter().take(12) {
            let name = &node.options.name;
            let is_running = node.is_running;
            text += &format!("{name} (runs: {is_running}):");
            for member in node.protocol.members().iter().take(12) {
                text += &format!(" {}={:?}", member.name, member.status);
            }
            text += &format!(" {:?}\n", node.reports.last());
        }
        text
    }

    /// How a node sees another one.
    fn status(&self, by: usize, of: usize) -> Option<Status> {
        let id = self.nodes[of].options.id;
        self.nodes[by].protocol.members().iter().find(|one| one.id == id).map(|one| one.status)
    }

    fn running(&self) -> impl Iterator<Item = usize> {
        (0..self.nodes.len()).filter(|index| self.nodes[*index].is_running)
    }

    /// Whether all running nodes see this one like that.
    fn all_see(&self, of: usize, status: Status) -> bool {
        self.running().filter(|by| *by != of).all(|by| self.status(by, of) == Some(status))
    }

    /// Whether all running nodes see exactly these as alive, at their addresses and with their tags.
    fn is_converged(&self) -> bool {
        let mut expected: Vec<_> = self
            .running()
            .map(|index| &self.nodes[index])
            .map(|node| (node.options.name.as_str(), node.options.advertise, &node.options.tags))
            .collect();
        expected.sort();
        self.running().all(|by| {
            let members = self.nodes[by].protocol.members();
            let alive = members.iter().filter(|member| member.status == Status::Alive);
            let mut alive: Vec<_> =
                alive.map(|member| (member.name.as_str(), member.address, &member.tags)).collect();
            alive.sort();
            alive == expected
        })
    }

    /// How many times any node has declared another one failed.
    fn failures(&self) -> usize {
        let reports = self.nodes.iter().flat_map(|node| &node.reports);
        reports.filter(|report| matches!(report, Report::Failed(..))).count()
    }

    /// Cuts the network between these nodes and all others, in both directions.
    fn cut_off(&mut self, group: &[usize]) {
        for one in group {
            for other in (0..self.nodes.len()).filter(|other| !group.contains(other)) {
                self.cut.extend([(*one, other), (other, *one)]);
            }
        }
    }
}
