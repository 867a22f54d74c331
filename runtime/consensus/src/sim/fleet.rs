//! Servers on simulated machines, and the faults that happen to them.
//!
//! It is generic over what runs on a machine: this crate's tests run a log, those of other crates whole
//! servers.

use algorithms::sync::lock;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::future::BoxFuture;

use super::disk::SimDisk;
use super::invariants::OneLeader;
use super::network::{Port, SimNetwork};
use super::runtime::{Violations, note, sleep, spawn, within};
use super::seeds::Random;
use super::server::RESERVE;
use crate::error::ChangeError;
use crate::handle::{Consensus, Server};
use crate::options::Origin;

/// The usual number of machines.
pub const SERVERS: usize = 3;

/// How long a change of the cluster's servers is retried on a sound network.
const CHANGE_WAIT: Duration = Duration::from_secs(60);

/// What a server needs of its machine.
pub struct Machine {
    /// The number of the machine.
    pub nth: usize,
    /// Its address, which is also its name in the network.
    pub address: String,
    /// Its disk.
    pub disk: SimDisk,
    /// Its connection, on which the server listens.
    pub port: Port,
    /// By how many milliseconds its wall clock is ahead.
    pub clock_ahead_ms: Arc<AtomicI64>,
    /// What the server does with an empty disk.
    pub origin: Origin,
    /// False once the server has crashed, although its tasks may still run.
    pub is_on: Arc<AtomicBool>,
}

/// A server that runs on a machine. Clones refer to the same one.
pub trait Simulated: Clone + Send + 'static {
    /// Its log.
    fn consensus(&self) -> &Consensus;
}

/// Starts a server on a machine.
pub type Start<S> =
    Box<dyn Fn(Machine) -> BoxFuture<'static, Result<S, crate::StartError>> + Send + Sync>;

/// The servers that run at the moment, for clients.
pub type Running<S> = Arc<Mutex<Vec<Option<S>>>>;

/// How often each kind of event happened, so that a change that no longer covers a case is noticed.
#[derive(Debug, Default)]
pub struct Events {
    /// Terms with a leader.
    pub terms: u64,
    /// Messages that were lost.
    pub lost_messages: u64,
    /// Servers that were killed or lost power.
    pub crashes: u64,
    /// Servers that stopped because of a full disk.
    pub full_disks: u64,
    /// Servers that were removed from the cluster and added again.
    pub removals: u64,
    /// Servers that lost their disk.
    pub wipes: u64,
    /// Times that disks became slow.
    pub slow_disks: u64,
    /// Jumps of wall clocks.
    pub clock_jumps: u64,
}

impl Events {
    /// Adds the events of another world.
    pub fn add(&mut self, other: &Events) {
        self.terms += other.terms;
        self.lost_messages += other.lost_messages;
        self.crashes += other.crashes;
        self.full_disks += other.full_disks;
        self.removals += other.removals;
        self.wipes += other.wipes;
        self.slow_disks += other.slow_disks;
        self.clock_jumps += other.clock_jumps;
    }

    /// Each event with its name.
    pub fn all(&self) -> [(&'static str, u64); 8] {
        [
            ("terms", self.terms),
            ("lost messages", self.lost_messages),
            ("crashes", self.crashes),
            ("full disks", self.full_disks),
            ("removals", self.removals),
            ("wipes", self.wipes),
            ("slow disks", self.slow_disks),
            ("clock jumps", self.clock_jumps),
        ]
    }
}

/// All machines, their network and their servers.
pub struct Fleet<S> {
    /// The network between the machines.
    pub network: SimNetwork,
    /// What the invariants report.
    pub violations: Violations,
    /// The running servers.
    pub running: Running<S>,
    random: Random,
    start: Start<S>,
    leaders: OneLeader,
    disks: Vec<SimDisk>,
    clocks: Vec<Arc<AtomicI64>>,
    /// Whether the latest server of each machine has not crashed.
    are_on: Vec<Arc<AtomicBool>>,
    /// Whether one server created the cluster for all.
    is_founded_together: bool,
    events: Events,
    stopped_when_full: Arc<AtomicU64>,
}

/// The address of a machine.
pub fn address(nth: usize) -> String {
    format!("server-{nth}:8300")
}

impl<S: Simulated> Fleet<S> {
    /// Machines with empty disks, on which no server runs.
    pub fn new(random: Random, violations: Violations, start: Start<S>) -> Fleet<S> {
        Fleet::of(SERVERS, random, violations, start)
    }

    /// The same with so many.
    pub fn of(
        size: usize,
        mut random: Random,
        violations: Violations,
        start: Start<S>,
    ) -> Fleet<S> {
        Fleet {
            network: SimNetwork::new(random.split()),
            leaders: OneLeader::new(violations.clone()),
            violations,
            running: Arc::new(Mutex::new(vec![None; size])),
            start,
            disks: (0..size).map(|_| SimDisk::new(random.split())).collect(),
            clocks: (0..size).map(|_| Arc::default()).collect(),
            are_on: (0..size).map(|_| Arc::default()).collect(),
            is_founded_together: false,
            events: Events::default(),
            stopped_when_full: Arc::default(),
            random,
        }
    }

    /// The number of machines.
    pub fn size(&self) -> usize {
        self.disks.len()
    }

    /// A machine outside of the fleet, on the same network.
    pub fn other_machine(&self, address: String, disk: SimDisk, origin: Origin) -> Machine {
        let port = self.network.port(&address);
        let is_on = Arc::new(AtomicBool::new(true));
        Machine {
            nth: self.size(),
            address,
            disk,
            port,
            clock_ahead_ms: Arc::default(),
            origin,
            is_on,
        }
    }

    /// A copy of a machine's disk, for which its server is killed.
    pub fn copy_disk(&mut self, nth: usize) -> SimDisk {
        let disk = self.disks[nth].clone();
        self.crash(nth, false);
        disk.after_kill()
    }

    /// Sets the wall clock of a machine.
    pub fn set_clock(&self, nth: usize, ahead_ms: i64) {
        self.clocks[nth].store(ahead_ms, Relaxed);
    }

    fn running(&self) -> MutexGuard<'_, Vec<Option<S>>> {
        lock(&self.running)
    }

    /// What happened so far.
    pub fn events(&mut self) -> Events {
        self.events.terms = self.leaders.count();
        self.events.lost_messages = self.network.lost();
        self.events.full_disks = self.stopped_when_full.load(Relaxed);
        std::mem::take(&mut self.events)
    }

    /// Starts the server of a machine.
    pub async fn start(&mut self, nth: usize, origin: Origin) {
        loop {
            let disk = self.disks[nth].clone();
            self.are_on[nth] = Arc::new(AtomicBool::new(true));
            match (self.start)(self.machine(nth, origin)).await {
                Ok(server) => {
                    self.watch(nth, disk, server.consensus());
                    self.running()[nth] = Some(server);
                    return;
                }
                // The disk became full during the start.
                Err(_) if disk.cut_in().is_some() => self.disks[nth] = disk.after_kill(),
                Err(error) => {
                    let problem = format!("server {nth} does not start: {error}");
                    return self.violations.report(problem);
                }
            }
        }
    }

    fn machine(&self, nth: usize, origin: Origin) -> Machine {
        let address = address(nth);
        Machine {
            nth,
            port: self.network.port(&address),
            address,
            disk: self.disks[nth].clone(),
            clock_ahead_ms: self.clocks[nth].clone(),
            origin,
            is_on: self.are_on[nth].clone(),
        }
    }

    /// Reports a second leader of a term, and a failure that no fault of the disk explains.
    fn watch(&self, nth: usize, disk: SimDisk, server: &Consensus) {
        let leaders = self.leaders.clone();
        let mut leadership = server.leadership();
        let id = server.status().node_id;
        note(|| format!("server {nth} runs, id {id:x}"));
        spawn(async move {
            loop {
                let now = leadership.borrow().clone();
                note(|| format!("server {nth} sees {now:x?}"));
                leaders.check(id, &leadership.borrow_and_update());
                if leadership.changed().await.is_err() {
                    return;
                }
            }
        });
        let fatal = server.fatal();
        let violations = self.violations.clone();
        let stopped = self.stopped_when_full.clone();
        spawn(async move {
            let message = fatal.await;
            match disk.cut_in() {
                Some(_) => drop(stopped.fetch_add(1, Relaxed)),
                None => violations.report(format!("server {nth} failed: {message}")),
            }
        });
    }

    /// Starts the servers. Either the first creates a cluster of its own, or one of all servers.
    pub async fn start_all(&mut self) {
        self.is_founded_together = self.random.one_in(2);
        if self.random.one_in(2) {
            (0..self.size()).for_each(|nth| self.jump(nth));
        }
        self.start_and_found().await;
    }

    /// Starts the servers as one cluster, with the clocks as they are.
    pub async fn start_together(&mut self) {
        self.is_founded_together = true;
        self.start_and_found().await;
    }

    async fn start_and_found(&mut self) {
        let first = if self.is_founded_together { Origin::Wait } else { Origin::Found };
        self.start(0, first).await;
        for nth in 1..self.size() {
            self.start(nth, Origin::Wait).await;
        }
        if let Err(error) = self.found().await {
            self.violations.report(format!("the cluster cannot be created: {error}"));
        }
    }

    /// Has the first server create a cluster of all if none is in one, as real servers do for as long as they wait.
    async fn found(&self) -> Result<(), ChangeError> {
        let is_waiting = |server: &S| server.consensus().status().cluster_id.is_none();
        if !self.is_founded_together || !self.running().iter().flatten().all(is_waiting) {
            return Ok(());
        }
        let servers: Vec<_> = (0..self.size()).filter_map(|nth| self.server(nth)).collect();
        let Some(first) = self.running()[0].clone() else { return Ok(()) };
        first.consensus().found(servers).await
    }

    /// Makes all servers members of one cluster, unless they are.
    pub async fn join(&mut self) {
        if !self.is_founded_together {
            for nth in 1..self.size() {
                self.add(nth).await;
            }
        }
    }

    /// Ends a server without warning. With `loses`, it loses what was not synced.
    pub fn crash(&mut self, nth: usize, loses: bool) {
        let Some(crashed) = self.running()[nth].take() else { return };
        note(|| format!("server {nth} crashes, loses what was not synced: {loses}"));
        self.are_on[nth].store(false, Relaxed);
        self.network.disconnect(&address(nth));
        self.disks[nth] = if loses {
            self.disks[nth].cut_power();
            self.disks[nth].after_power_failure()
        } else {
            self.disks[nth].after_kill()
        };
        self.events.crashes += 1;
        if self.random.one_in(3) {
            self.jump(nth);
        }
        // Its tasks cannot do anything any more; this ends them.
        spawn(async move { crashed.consensus().shutdown().await });
    }

    /// The disk of a machine.
    pub fn disk(&self, nth: usize) -> &SimDisk {
        &self.disks[nth]
    }

    /// Leaves so little space on a disk that its server rejects writes.
    pub fn fill_nearly(&self, nth: usize) {
        self.disks[nth].set_free(RESERVE - 1);
    }

    /// Gives a machine on which no server runs a new disk.
    pub fn wipe(&mut self, nth: usize) {
        self.disks[nth] = SimDisk::new(self.random.split());
    }

    /// Starts all servers that do not run, and replaces those that have failed.
    pub async fn restart_all(&mut self) {
        for nth in 0..self.size() {
            if self.disks[nth].cut_in().is_some() {
                self.crash(nth, false);
            }
            if self.running()[nth].is_none() {
                self.start(nth, Origin::Wait).await;
            }
        }
        // The founder may have lost power before it had synced the first entry.
        let _disk_is_full = self.found().await;
    }

    /// The machine whose server considers itself the leader, of the latest term if there are several.
    pub fn leading(&self) -> Option<usize> {
        let running = self.running();
        let led = |nth: &usize| {
            let now = running[*nth].as_ref()?.consensus().leadership().borrow().clone();
            now.is_leader.then_some(now.term)
        };
        (0..self.size()).filter(|nth| led(nth).is_some()).max_by_key(led)
    }

    /// The server on that machine.
    pub fn leader(&self) -> Option<S> {
        let nth = self.leading()?;
        self.running()[nth].clone()
    }

    /// Repeats a change of the cluster's servers until a leader has made it.
    async fn change<E: ToString>(
        &self,
        what: &str,
        change: impl for<'c> Fn(&'c Consensus) -> BoxFuture<'c, Result<(), E>>,
    ) {
        let mut last = String::from("there is no leader");
        let changed = within(CHANGE_WAIT, async {
            loop {
                if let Some(leader) = self.leader() {
                    note(|| format!("{what} at {:x}", leader.consensus().status().node_id));
                    match within(Duration::from_secs(10), change(leader.consensus())).await {
                        Some(Ok(())) => return note(|| format!("{what} succeeded")),
                        Some(Err(error)) => last = error.to_string(),
                        None => last = "it takes more than ten seconds".into(),
                    }
                    note(|| format!("{what}: {last}"));
                }
                sleep(Duration::from_millis(100)).await;
            }
        });
        if changed.await.is_none() {
            self.violations.report(format!("{what} is impossible: {last}"));
        }
    }

    /// A running server as others know it.
    fn server(&self, nth: usize) -> Option<Server> {
        let server = self.running()[nth].clone()?;
        Some(Server { id: server.consensus().status().node_id, address: address(nth) })
    }

    async fn add(&self, nth: usize) {
        let Some(server) = self.server(nth) else { return };
        self.change("adding a server", |leader| leader.add_server(server.clone())).await;
    }

    async fn remove(&self, nth: usize) {
        let Some(Server { id, .. }) = self.server(nth) else { return };
        self.change("removing a server", |leader| leader.remove_server(id)).await;
    }

    /// Removes a server from the cluster, which is sound otherwise, and adds it again, perhaps without
    /// its disk.
    async fn replace(&mut self, nth: usize) {
        self.heal();
        self.restart_all().await;
        let Some(old) = self.running()[nth].clone() else { return };
        let old = old.consensus().status();
        if self.random.one_in(2) {
            self.remove(nth).await;
            self.events.removals += 1;
            return self.add(nth).await;
        }
        self.crash(nth, true);
        self.wipe(nth);
        self.start(nth, Origin::Wait).await;
        let Some(new) = self.server(nth) else { return };
        let what = "replacing a lost server";
        let lost = old.node_id;
        self.change(what, |leader| leader.replace_server(lost, new.clone())).await;
        self.events.wipes += 1;
    }

    /// Lets something fail for some time.
    pub async fn disturb(&mut self) {
        // Most of what can go wrong needs a change of the leader.
        let any = self.random.below(self.disks.len() as u64) as usize;
        let nth = match self.leading() {
            Some(leader) if self.random.one_in(3) => leader,
            _ => any,
        };
        let fault = self.random.below(16);
        note(|| format!("fault {fault} for server {nth}"));
        match fault {
            0 => self.cut(nth, true, true),
            1 => self.cut(nth, true, false),
            2 => self.cut(nth, false, true),
            3 | 4 => self.network.disturb(4, Duration::from_millis(40)),
            5 => self.crash(nth, true),
            6 => self.crash(nth, false),
            7 => (0..self.size()).for_each(|nth| self.crash(nth, true)),
            8 => self.disks[nth].fill_after(self.random.below(30)),
            9 => self.fill_nearly(nth),
            10 => self.jump(nth),
            11 => self.replace(nth).await,
            12 => self.restart_without(nth).await,
            13 => self.lose_responses(nth).await,
            14 => self.slow_down(nth),
            _ => self.transfer(any).await,
        }
        sleep(Duration::from_millis(self.random.below(2000))).await;
        if self.random.one_in(2) {
            self.heal();
        }
        if self.random.one_in(2) {
            self.restart_all().await;
        }
    }

    /// Slows the disk of a machine down, and perhaps others that share its storage.
    fn slow_down(&mut self, nth: usize) {
        for (other, disk) in self.disks.iter().enumerate() {
            if other == nth || self.random.one_in(2) {
                disk.slow_down(Duration::from_millis(50 + self.random.below(1200)));
            }
        }

        self.events.slow_disks += 1;
    }

    /// Cuts a server off while the others restart, so that they forget when they last had contact with it.
    async fn restart_without(&mut self, nth: usize) {
        self.cut(nth, true, true);
        (0..self.size()).filter(|other| *other != nth).for_each(|other| self.crash(other, false));
        self.restart_all().await;
    }

    /// Lets a server execute the requests of another one, which receives no response, and then crash.
    async fn lose_responses(&mut self, nth: usize) {
        self.network.cut(&address(nth), &address((nth + 1) % self.size()));
        sleep(Duration::from_millis(self.random.below(500))).await;
        self.crash(nth, true);
    }

    /// Ends all faults of networks and disks, except that crashed servers stay down.
    pub fn heal(&self) {
        note(|| "all faults end".into());
        self.network.heal();
        self.disks.iter().for_each(SimDisk::heal);
    }

    /// Cuts the connections from a machine, to it, or both.
    pub fn cut(&self, nth: usize, from: bool, to: bool) {
        for other in (0..self.size()).filter(|other| *other != nth) {
            if from {
                self.network.cut(&address(nth), &address(other));
            }
            if to {
                self.network.cut(&address(other), &address(nth));
            }
        }
    }

    fn jump(&mut self, nth: usize) {
        let furthest = 1000 << self.random.below(16);
        let ahead = self.random.below(2 * furthest) as i64 - furthest as i64;
        self.clocks[nth].store(ahead, Relaxed);
        self.events.clock_jumps += 1;
    }

    async fn transfer(&self, to: usize) {
        let Some(Server { id, .. }) = self.server(to) else { return };
        if let Some(leader) = self.leader() {
            let _it_may_just_have_changed = leader.consensus().transfer_leadership(id).await;
        }
    }

    /// Ends all faults, and waits until all servers have applied the same.
    pub async fn settle(&mut self) {
        self.heal();
        self.restart_all().await;
        let is_settled = || {
            let Some(leader) = self.leader() else { return false };
            // Only with an entry of its own term, the leader knows what is committed.
            let leader = leader.consensus().status();
            let applied = |server: &S| server.consensus().status().applied_index;
            leader.last_log_term == leader.term
                && self.running().iter().flatten().all(|one| applied(one) == leader.last_log_index)
        };
        let settled = within(Duration::from_secs(60), async {
            while !is_settled() {
                sleep(Duration::from_millis(50)).await;
            }
        });
        if settled.await.is_none() {
            self.violations.report("the servers do not agree after a minute without faults".into());
        }
    }
}
