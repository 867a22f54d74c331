//! What several servers do when the cluster changes, in virtual time.
//!
//! The faults that happen at random are in `sim/cluster`.

mod slow_disks;

use std::assert_matches;
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fmt, fs};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use openraft::TokioRuntime;

use crate::data_directory::{Identity, IdentityFile};
use crate::error::{ChangeError, ProposeError};
use crate::fsm::{Command, Fsm, FsmError, FsmSnapshot};
use crate::handle::{Consensus, Server};
use crate::network::Transport;
use crate::options::{Limits, Options, Origin, Timing};
use crate::recover;
use crate::sim::{
    Fleet, Machine, Random, SERVERS, Simulated, Violations, now, run, sleep, small_limits, start,
    within,
};
use crate::snapshot::Snapshots;
use crate::types::{SnapshotMeta, StoredMembership, Vote, log_id};
use crate::wire::{Ballot, Receiver, Request, SNAPSHOT_CHUNK_BYTES, SnapshotChunk};

/// Counts the commands.
#[derive(Clone, Default)]
struct Counter(u64);

impl Fsm for Counter {
    fn apply(&mut self, batch: Vec<Command>) -> Result<Vec<Bytes>, FsmError> {
        self.0 += batch.len() as u64;
        Ok(batch.into_iter().map(|command| command.bytes).collect())
    }

    fn snapshot(&self) -> Box<dyn FsmSnapshot> {
        Box::new(self.clone())
    }

    fn restore(&mut self, source: &mut dyn Read) -> Result<(), FsmError> {
        let mut bytes = Vec::new();
        source.read_to_end(&mut bytes).map_err(|error| FsmError(error.to_string()))?;
        self.0 = bytes.len() as u64;
        Ok(())
    }
}

impl FsmSnapshot for Counter {
    fn format(&self) -> u32 {
        1
    }

    fn write_to(&self, out: &mut dyn Write) -> io::Result<()> {
        io::copy(&mut io::repeat(1).take(self.0), out).map(drop)
    }
}

#[derive(Clone)]
struct Running(Consensus);

impl Simulated for Running {
    fn consensus(&self) -> &Consensus {
        &self.0
    }
}

fn fleet(seed: u64) -> Fleet<Running> {
    fleet_with(seed, small_limits())
}

fn fleet_with(seed: u64, limits: Limits) -> Fleet<Running> {
    let start_one = move |machine: Machine| {
        let Machine { address, disk, port, origin, .. } = machine;
        let options = Options {
            data: None,
            owner: None,
            format: 9,
            format_of: |_| 1,
            address,
            origin,
            transport: Some(Arc::new(port.clone())),
            timing: Timing::default(),
            limits: limits.clone(),
        };
        let started = start(disk, options, Box::new(Counter::default()));
        Box::pin(async move {
            let server = started.await?;
            port.listen_for(server.clone());
            Ok(Running(server))
        }) as _
    };
    Fleet::new(Random(seed), Violations::default(), Box::new(start_one))
}

/// Runs a test with three servers that are a cluster.
fn with_cluster<F: Future>(seed: u64, test: impl FnOnce(Fleet<Running>) -> F) -> F::Output {
    let world = async {
        let mut fleet = fleet(seed);
        fleet.start_all().await;
        fleet.join().await;
        fleet.settle().await;
        test(fleet).await
    };
    run(&mut Random(seed), Duration::from_secs(120), world).expect("it takes less than two minutes")
}

fn servers(fleet: &Fleet<Running>) -> Vec<Consensus> {
    fleet.running.lock().unwrap().iter().flatten().map(|server| server.0.clone()).collect()
}

fn position(fleet: &Fleet<Running>, target: &Consensus) -> usize {
    let id = target.status().node_id;
    let is_target = |server: &Consensus| server.status().node_id == id;
    servers(fleet).iter().position(is_target).expect("it runs")
}

fn server(consensus: &Consensus, nth: usize) -> Server {
    Server { id: consensus.status().node_id, address: format!("server-{nth}:8300") }
}

async fn until(what: &str, is_so: impl Fn() -> bool) {
    let waited = within(Duration::from_secs(20), async {
        while !is_so() {
            sleep(Duration::from_millis(1)).await;
        }
    });
    assert!(waited.await.is_some(), "not seen: {what}");
}

/// The time until one of the servers accepts a write.
async fn outage(servers: &[Consensus]) -> Duration {
    let began = now();
    let is_written = async |server: &Consensus| {
        let result = server.propose(Bytes::from_static(b"x")).await;
        assert_ne!(result, Err(ProposeError::Unknown), "no leader fails meanwhile");
        result.is_ok()
    };
    loop {
        for server in servers {
            if server.leadership().borrow().is_leader && is_written(server).await {
                return now() - began;
            }
        }
        sleep(Duration::from_millis(1)).await;
    }
}

#[test]
fn a_dead_leader_is_replaced_in_about_a_second() {
    let mut outages: Vec<_> = (0..50)
        .map(|seed| {
            with_cluster(seed, async |mut fleet| {
                sleep(Duration::from_millis(Random(seed).below(1000))).await;
                let leader = fleet.leader().expect("the servers agree on one").0;
                fleet.crash(position(&fleet, &leader), true);
                outage(&servers(&fleet)).await
            })
        })
        .collect();
    outages.sort();
    println!("{outages:?}");
    assert!(outages[25] <= Duration::from_millis(1200), "median {:?}", outages[25]);
    assert!(outages[49] <= Duration::from_millis(2500), "longest {:?}", outages[49]);
}

#[test]
fn a_leader_that_stops_hands_over_its_role_at_once() {
    for seed in 0..20 {
        let outage = with_cluster(seed, async |fleet| {
            let leader = fleet.leader().expect("the servers agree on one").0;
            let others = servers(&fleet);
            let stopped = leader.shutdown();
            let (outage, ()) = futures_util::future::join(outage(&others), stopped).await;
            let last = leader.leadership().borrow().clone();
            drop(leader);
            assert!(!last.is_leader);
            outage
        });
        assert!(outage < Duration::from_millis(100), "{outage:?} with seed {seed}");
    }
}

#[test]
fn a_leader_that_has_handed_over_remembers_its_last_contact() {
    for seed in 0..5 {
        with_cluster(seed, async |fleet| {
            let leader = fleet.leader().expect("the servers agree on one").0;
            sleep(Duration::from_secs(5)).await;

            leader.hand_over().await.unwrap();

            let silence = leader.last_contact();
            assert!(silence < Timing::default().shortest_election, "{silence:?} with seed {seed}");
        });
    }
}

#[test]
fn a_leader_with_a_full_disk_makes_another_server_the_leader() {
    with_cluster(7, async |fleet| {
        let leader = fleet.leader().expect("the servers agree on one").0;
        fleet.fill_nearly(position(&fleet, &leader));
        sleep(Duration::from_millis(100)).await;
        assert_eq!(leader.propose(Bytes::new()).await, Err(ProposeError::NoLeader));
        outage(&servers(&fleet)).await;
        (0..SERVERS).for_each(|nth| fleet.fill_nearly(nth));
        sleep(Duration::from_millis(100)).await;
        let next = fleet.leader().expect("it accepted a write").0;
        assert_eq!(next.propose(Bytes::new()).await, Err(ProposeError::NoLeader));
        until("all disks are known to be full", || fleet.leader().is_some()).await;
        for _ in 0..2 {
            let last = fleet.leader().expect("just seen").0;
            let _it_may_yield_once = last.propose(Bytes::new()).await;
            until("a leader", || fleet.leader().is_some()).await;
        }
        let last = fleet.leader().expect("just seen").0.propose(Bytes::new()).await;
        assert_matches!(last, Err(ProposeError::DiskFull { .. }));
    });
}

#[test]
fn a_leader_removes_itself_by_handing_over() {
    with_cluster(1, async |fleet| {
        let leader = fleet.leader().expect("the servers agree on one").0;
        let id = leader.status().node_id;
        assert_eq!(leader.remove_server(id).await, Err(ChangeError::NoLeader));
        until("another leader", || fleet.leader().is_some()).await;
        let next = fleet.leader().expect("just seen").0;
        assert_ne!(next.status().node_id, id);
        next.remove_server(id).await.unwrap();
        assert_eq!(next.status().voters.len(), SERVERS - 1);
        until("the removed server knows it", || leader.status().is_removed).await;
        until("it has no leader", || leader.leadership().borrow().leader.is_none()).await;
        let nth = position(&fleet, &leader);
        next.add_server(server(&leader, nth)).await.unwrap();
        until("it is back", || !leader.status().is_removed).await;
        assert_eq!(next.status().voters.len(), SERVERS);
    });
}

#[test]
fn a_server_without_its_disk_is_replaced_in_one_step() {
    with_cluster(2, async |mut fleet| {
        let lost = servers(&fleet)[2].status().node_id;
        fleet.crash(2, true);
        fleet.wipe(2);
        fleet.start(2, Origin::Wait).await;
        let new = server(&servers(&fleet)[2], 2);
        assert_ne!(new.id, lost);
        let leader = fleet.leader().expect("it was not disturbed").0;
        leader.replace_server(lost, new.clone()).await.unwrap();
        let voters: Vec<_> = leader.status().voters.into_iter().map(|one| one.id).collect();
        assert!(voters.contains(&new.id) && !voters.contains(&lost), "{voters:x?}");
        servers(&fleet)[2].caught_up().await;
    });
}

#[test]
fn adding_a_dead_server_ends_and_disturbs_nothing() {
    with_cluster(3, async |fleet| {
        let leader = fleet.leader().expect("the servers agree on one").0;
        let dead = Server { id: 99, address: "nowhere:8300".into() };
        assert_eq!(leader.add_server(dead.clone()).await, Err(ChangeError::CatchingUp));
        assert_eq!(leader.add_server(dead.clone()).await, Err(ChangeError::CatchingUp));
        assert_eq!(leader.status().learners, [dead]);
        leader.propose(Bytes::new()).await.unwrap();
        leader.remove_server(99).await.unwrap();
        leader.remove_server(99).await.unwrap();
        assert_eq!(leader.status().learners, []);
    });
}

#[test]
fn a_server_that_is_cut_off_has_no_leader_until_it_is_back() {
    with_cluster(4, async |fleet| {
        let leader = fleet.leader().expect("the servers agree on one").0;
        let nth = position(&fleet, &leader);
        let other = servers(&fleet)[(nth + 1) % SERVERS].clone();
        assert!(leader.last_contact() < Duration::from_millis(300));
        assert!(other.last_contact() < Duration::from_millis(300));
        for (cut_off, nth) in [(other, (nth + 1) % SERVERS), (leader, nth)] {
            fleet.cut(nth, true, true);
            until("no leader", || cut_off.leadership().borrow().leader.is_none()).await;
            assert!(cut_off.last_contact() >= Timing::default().longest_election);
            assert!(!cut_off.leadership().borrow().is_leader);
            until("the others have one", || fleet.leader().is_some()).await;
            fleet.heal();
            until("it has a leader", || cut_off.leadership().borrow().leader.is_some()).await;
        }
    });
}

/// Starts servers without a cluster.
async fn waiting(seed: u64) -> (Fleet<Running>, Vec<Server>) {
    let mut fleet = fleet(seed);
    for nth in 0..SERVERS {
        fleet.start(nth, Origin::Wait).await;
    }
    let all = servers(&fleet);
    assert!(all.iter().all(|server| server.status().cluster_id.is_none()));
    let addresses = all.iter().enumerate().map(|(nth, one)| server(one, nth)).collect();
    (fleet, addresses)
}

#[test]
fn waiting_servers_become_a_cluster_although_they_have_voted_before() {
    for has_voted in [false, true] {
        let world = async {
            let (fleet, addresses) = waiting(5).await;
            let all = servers(&fleet);
            if has_voted {
                // The leader of this cluster was never elected.
                let to = Receiver { cluster: 7, node: all[0].status().node_id };
                let vote = Ballot { vote: Vote::new(3, 77), last_log_id: None, is_transfer: false };
                all[0].answer(Request::<TokioRuntime>::Vote(vote).encode(to)).await;
                assert_eq!(all[0].status().cluster_id, Some(7));
            }
            all[0].found(addresses.clone()).await.unwrap();
            until("a leader", || fleet.leader().is_some()).await;
            for server in &all {
                server.caught_up().await;
            }
            let clusters: Vec<_> = all.iter().map(|one| one.status().cluster_id).collect();
            assert!(clusters[0].is_some_and(|id| id != 7));
            assert!(clusters.iter().all(|id| *id == clusters[0]), "{clusters:x?}");
            let again = all[1].found(addresses).await;
            assert_matches!(again, Err(ChangeError::Refused(_)));
            fleet.leader().unwrap().0.propose(Bytes::new()).await.unwrap();
        };
        run(&mut Random(5), Duration::from_secs(60), world).expect("it takes less than a minute");
    }
}

#[test]
fn a_server_with_a_log_does_not_follow_another_cluster() {
    with_cluster(6, async |fleet| {
        let server = servers(&fleet)[1].clone();
        let before = server.status();
        let to = Receiver { cluster: 7, node: before.node_id };
        let last_log_id = Some(log_id(999, 1 << 40));
        let vote = Ballot { vote: Vote::new(1000, 77), last_log_id, is_transfer: false };
        let response = server.answer(Request::<TokioRuntime>::Vote(vote).encode(to)).await;
        assert!(response.ends_with(b"is from cluster 00000000000000000000000000000007"));
        let after = server.status();
        assert_eq!((after.cluster_id, after.term), (before.cluster_id, before.term));
    });
}

#[test]
fn servers_without_a_data_directory_exchange_snapshots() {
    let identity = Identity::new(7, 1, false);
    let store = || Snapshots::in_memory(IdentityFile::in_memory(identity, 1));
    let sender = store();
    let receiver = store();
    let last_membership = StoredMembership::default();
    let meta = SnapshotMeta { last_log_id: Some(log_id(1, 5)), last_membership };
    let size = 2 * SNAPSHOT_CHUNK_BYTES as u64;
    sender.create(meta.clone(), Box::new(Counter(size)), &|_| Ok(())).unwrap();
    let mut file = Vec::new();
    sender.open(&meta).unwrap().read_to_end(&mut file).unwrap();
    let mut offset = 0;
    for bytes in file.chunks(SNAPSHOT_CHUNK_BYTES) {
        let end = offset + bytes.len();
        let is_last = end == file.len();
        let vote = Vote::new_committed(1, 1);
        let bytes = Bytes::copy_from_slice(bytes);
        let chunk =
            SnapshotChunk { vote, meta: meta.clone(), offset: offset as u64, bytes, is_last };
        assert_eq!(receiver.receive(&chunk).unwrap(), is_last);
        offset = end;
    }
    let mut restored = Counter::default();
    receiver.install(&meta, &mut restored).unwrap();
    assert_eq!((restored.0, receiver.newest()), (size, Some(meta)));
}

/// Calls the servers in this process by their addresses.
#[derive(Clone, Default)]
struct Direct(Arc<Mutex<BTreeMap<String, Consensus>>>);

impl fmt::Debug for Direct {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Direct")
    }
}

impl Transport for Direct {
    fn call(&self, to: Server, request: Bytes) -> BoxFuture<'static, io::Result<Bytes>> {
        let server = self.0.lock().unwrap().get(&to.address).cloned();
        Box::pin(async move {
            let server = server.ok_or(io::ErrorKind::NotConnected)?;
            Ok(server.answer(request).await)
        })
    }

    fn notify(&self, to: Server, request: Bytes) {
        let _polled_once = futures_util::FutureExt::now_or_never(self.call(to, request));
    }
}

impl Direct {
    async fn start(&self, data: &Path, address: &str, origin: Origin) -> Consensus {
        let options = Options {
            data: Some(data.join(address)),
            owner: None,
            format: 9,
            format_of: |_| 1,
            address: address.into(),
            origin,
            transport: Some(Arc::new(self.clone())),
            timing: Timing::default(),
            limits: Limits { disk_reserve_bytes: 0, snapshot_log_bytes: 5000, ..Limits::default() },
        };
        let server = crate::start(options, Box::new(Counter::default())).await.unwrap();
        self.0.lock().unwrap().insert(address.into(), server.clone());
        server
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_server_that_is_left_can_go_on_alone() {
    let directory = tempfile::tempdir().unwrap();
    let network = Direct::default();
    let data = directory.path();
    let first = network.start(data, "first", Origin::Found).await;
    let second = network.start(data, "second", Origin::Wait).await;
    let id = second.status().node_id;
    first.add_server(Server { id, address: "second".into() }).await.unwrap();
    let mut last = 0;
    while first.status().first_log_index == 0 {
        last = first.propose(Bytes::from_static(b"x")).await.unwrap().index;
    }
    second.applied(last).await.unwrap();
    let before = second.status().cluster_id;
    first.shutdown().await;
    second.shutdown().await;

    recover(&data.join("second"), 9).unwrap();
    let second = network.start(data, "second", Origin::Wait).await;
    let status = second.status();
    assert!(status.is_leader && status.applied_index > last);
    assert_eq!(status.voters, [Server { id, address: "second".into() }]);
    assert_ne!(status.cluster_id, before);
    second.propose(Bytes::new()).await.unwrap();
    // The lost server returns with its data, and then without.
    let first = network.start(data, "first", Origin::Wait).await;
    assert_eq!(first.status().cluster_id, before);
    first.shutdown().await;
    fs::remove_dir_all(data.join("first")).unwrap();
    let first = network.start(data, "first", Origin::Wait).await;
    let id = first.status().node_id;
    second.add_server(Server { id, address: "first".into() }).await.unwrap();
    first.caught_up().await;
    assert_eq!(first.status().cluster_id, second.status().cluster_id);
    first.shutdown().await;
    second.shutdown().await;
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let to = to.to_owned();
        let to = to.join(entry.file_name());
        match entry.file_type().unwrap().is_dir() {
            true => copy(&entry.path(), &to),
            false => drop(fs::copy(entry.path(), to).unwrap()),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_server_starts_with_all_that_it_had_applied_even_without_the_others() {
    let directory = tempfile::tempdir().unwrap();
    let network = Direct::default();
    let data = directory.path();
    let first = network.start(data, "first", Origin::Found).await;
    let second = network.start(data, "second", Origin::Wait).await;
    let id = second.status().node_id;
    first.add_server(Server { id, address: "second".into() }).await.unwrap();
    let last = first.propose(Bytes::from_static(b"x")).await.unwrap().index;
    second.applied(last).await.unwrap();
    let mut tries = 0;
    let mut seen = 0;
    while seen < last {
        tries += 1;
        assert!(tries < 200, "after its start it has {seen} of {last}");
        let killed = tempfile::tempdir().unwrap();
        copy(&data.join("second"), &killed.path().join("second"));
        let alone = Direct::default().start(killed.path(), "second", Origin::Wait).await;
        seen = alone.status().applied_index;
        alone.shutdown().await;
    }
    first.shutdown().await;
    second.shutdown().await;
}
