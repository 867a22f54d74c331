//! The ordinary events of a cloud, for three and for five servers, and what must hold during each.
//!
//! | event | what must hold |
//! |---|---|
//! | any matrix of links | a connected majority commits within [`ELECTION_LIMIT`]; no other server stays the leader |
//! | another cluster gets the address of a server | no write enters that cluster |
//! | a server's disk is copied to another machine | one of both stops, and the cluster goes on |
//! | one clock is wrong, from a start on or later | the time of the log and the time of day stay right |

use super::agent::Agent;
use super::clients::write_last;
use super::invariants::{Fate, Invariants};
use super::server::{EPOCH, Server, Setup, start};
use consensus::Origin;
use consensus::sim::{Fleet, Random, SimDisk, Simulated, address, note, now, sleep, within};
use std::collections::BTreeSet;
use std::time::Duration;

/// The time within which a connected majority commits a write.
const ELECTION_LIMIT: Duration = Duration::from_secs(5);

/// How far the times of a server may be from the right one.
const TIME_TOLERANCE_MS: u64 = 5_000;

/// After so many writes, the small log of a simulated leader no longer has what a follower has missed.
const WRITES_BEYOND_THE_LOG: usize = 150;

const SECOND: Duration = Duration::from_secs(1);

/// The events of one run.
pub(super) struct Cloud<'c> {
    pub fleet: &'c mut Fleet<Server>,
    pub invariants: &'c Invariants,
    pub random: Random,
    /// The machine with the wrong clock, and by how many milliseconds that is ahead.
    pub wrong_clock: (usize, i64),
}

/// From which server to which one nothing arrives.
struct Matrix {
    size: usize,
    cut: BTreeSet<(usize, usize)>,
}

impl Matrix {
    fn connects(&self, one: usize, other: usize) -> bool {
        !self.cut.contains(&(one, other)) && !self.cut.contains(&(other, one))
    }

    /// Whether this server and a majority reach each other, with itself.
    fn has_quorum(&self, nth: usize) -> bool {
        (0..self.size).filter(|other| self.connects(nth, *other)).count() > self.size / 2
    }

    /// Whether all servers of some majority reach each other.
    fn has_majority(&self) -> bool {
        (0..1_u32 << self.size).filter(|set| set.count_ones() as usize > self.size / 2).any(|set| {
            let members = || (0..self.size).filter(move |nth| set >> nth & 1 == 1);
            members().all(|one| members().all(|other| self.connects(one, other)))
        })
    }
}

impl Cloud<'_> {
    /// Starts the cluster, of which one clock is wrong.
    pub async fn start(&mut self) {
        self.wrong_clock = (self.any(), self.clock_error());
        self.set_clocks();
        self.fleet.start_together().await;
        self.expect_commit("the start").await;
    }

    /// Lets one event happen, and ends it.
    pub async fn disturb(&mut self) {
        match self.random.below(6) {
            0 => self.reuse_address().await,
            1 => self.clone_server().await,
            2 => self.lead_with_wrong_clock().await,
            _ => {
                for _ in 0..=self.random.below(2) {
                    self.change_links().await;
                }
            }
        }
        self.fleet.heal();
        self.fleet.restart_all().await;
        self.expect_commit("the end of all faults").await;
    }

    /// The leader of three servers loses one follower until that needs a snapshot, and then the other one instead.
    ///
    /// Random matrices do this only once in hundreds of seeds.
    pub async fn swap_the_unreachable_follower(&mut self) {
        let Some(leader) = self.fleet.leading() else { return };
        let size = self.fleet.size();

        for follower in (0..size).filter(|nth| *nth != leader) {
            let matrix = Matrix { size, cut: [(leader, follower), (follower, leader)].into() };

            self.cut_links(&matrix);
            for _ in 0..WRITES_BEYOND_THE_LOG {
                self.expect_commit("the loss of a follower").await;
            }

            // The leader's last request with entries must time out before it sends the snapshot.
            sleep(3 * SECOND).await;
        }

        self.fleet.heal();
    }

    fn cut_links(&self, matrix: &Matrix) {
        note(|| format!("cut links: {:?}", matrix.cut));
        self.fleet.network.heal();

        for (from, to) in &matrix.cut {
            self.fleet.network.cut(&address(*from), &address(*to));
        }
    }

    async fn change_links(&mut self) {
        let matrix = self.matrix();
        self.cut_links(&matrix);

        if matrix.has_majority() {
            self.expect_commit(&format!("cutting {:?}", matrix.cut)).await;
        }
        sleep(SECOND + Duration::from_millis(self.random.below(3000))).await;
        for server in self.servers().iter().filter(|it| it.consensus().status().is_leader) {
            let nth = server.nth;
            self.check(matrix.has_quorum(nth), format!("server {nth} leads without a quorum"));
        }
    }

    /// Any matrix can occur. Those in which the leader has lost links are the most frequent.
    fn matrix(&mut self) -> Matrix {
        let size = self.fleet.size();
        let leader = self.fleet.leading();
        let mut cut = BTreeSet::new();
        let one_in = 3 + self.random.below(6);
        let is_mutual = self.random.one_in(2);
        for (from, to) in (0..size).flat_map(|from| (0..size).map(move |to| (from, to))) {
            let one_in = if leader == Some(from) || leader == Some(to) { 2 } else { one_in };
            if from != to && self.random.one_in(one_in) {
                cut.insert((from, to));
                cut.extend(is_mutual.then_some((to, from)));
            }
        }
        Matrix { size, cut }
    }

    async fn reuse_address(&mut self) {
        let nth = self.any();
        let agent = Agent::of(&self.servers(), &self.fleet.network);
        self.fleet.crash(nth, false);
        self.set_clocks();
        let disk = SimDisk::new(self.random.split());
        let stranger = self.start_other(address(nth), disk, Origin::Found).await;
        let first = self.random.below(1 << 60);
        for sequence in (first..).take(self.fleet.size()) {
            let key = format!("agent/{sequence}");
            let is_written = agent.write(&key, sequence).await;
            self.invariants
                .nothing_lost
                .record(key, if is_written { Fate::Written(u64::MAX) } else { Fate::Unknown });
        }
        self.expect_commit("the reuse of an address").await;
        let entered = stranger.access.reader.view().data_of_clients();
        self.check(entered.is_none(), "a write has entered another cluster".into());
        self.fleet.network.disconnect(&address(nth));
        stranger.consensus().shutdown().await;
    }

    async fn clone_server(&mut self) {
        let nth = self.any();
        self.servers()[nth].ready().await;
        let disk = self.fleet.copy_disk(nth);
        self.set_clocks();
        self.fleet.restart_all().await;
        sleep(Duration::from_millis(self.random.below(1500))).await;
        let clone = self.start_other("clone:8300".into(), disk, Origin::Wait).await;
        // Sooner than it could begin an election.
        sleep(Duration::from_millis(200)).await;
        let running = [self.servers()[nth].is_on(), clone.is_on()];
        self.check(
            running == [true, false],
            format!("server {nth} and its clone run: {running:?}"),
        );
        self.fleet.network.disconnect("clone:8300");
    }

    async fn lead_with_wrong_clock(&mut self) {
        let nth = self.wrong_clock.0;
        self.wrong_clock.1 = self.clock_error();
        match self.random.below(3) {
            0 => (0..self.fleet.size()).for_each(|nth| self.fleet.crash(nth, true)),
            1 => self.fleet.crash(nth, false),
            _ => {}
        }
        self.set_clocks();
        self.fleet.restart_all().await;
        self.expect_commit("a start with a wrong clock").await;
        let id = self.servers()[nth].consensus().status().node_id;
        if let Some(leader) = self.fleet.leader() {
            let _it_may_be_behind = leader.consensus().transfer_leadership(id).await;
        }
    }

    /// Checks that a write is committed in time, and that the server which did so has the right times.
    async fn expect_commit(&self, after: &str) {
        let committed = within(ELECTION_LIMIT, async {
            loop {
                if let Some(leader) = self.fleet.leader()
                    && let Some(Ok(_)) = within(SECOND / 5, write_last(&leader)).await
                {
                    return leader;
                }
                sleep(SECOND / 50).await;
            }
        });
        let Some(leader) = committed.await else {
            return self
                .check(false, format!("a connected majority commits nothing after {after}"));
        };
        let reader = &leader.access.reader;
        let right = (EPOCH + now()).as_millis() as u64;
        let errors = [reader.view().time(), reader.now()].map(|time| time.0.abs_diff(right));
        let is_right = errors.iter().all(|error| *error < TIME_TOLERANCE_MS);
        self.check(is_right, format!("the times are wrong by {errors:?} ms after {after}"));
    }

    async fn start_other(&self, address: String, disk: SimDisk, origin: Origin) -> Server {
        let setup = Setup { invariants: None, ..Setup::checked(self.invariants.clone()) };
        start(self.fleet.other_machine(address, disk, origin), setup)
            .await
            .expect("its disk is sound")
    }

    /// Between a minute and three years, ahead or behind.
    fn clock_error(&mut self) -> i64 {
        (100_000 << self.random.below(21)) * if self.random.one_in(2) { 1 } else { -1 }
    }

    /// A crash may have changed any clock.
    fn set_clocks(&self) {
        (0..self.fleet.size()).for_each(|nth| self.fleet.set_clock(nth, 0));
        self.fleet.set_clock(self.wrong_clock.0, self.wrong_clock.1);
    }

    fn any(&mut self) -> usize {
        self.random.below(self.fleet.size() as u64) as usize
    }

    fn servers(&self) -> Vec<Server> {
        self.fleet.running.lock().unwrap().iter().flatten().cloned().collect()
    }

    fn check(&self, holds: bool, otherwise: String) {
        self.invariants.violations.check(holds, || otherwise);
    }
}
