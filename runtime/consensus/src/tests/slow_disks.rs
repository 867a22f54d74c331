//! Slow disks make writes slow, but neither depose a leader nor prevent an election.

use super::*;

/// Whose disks are slow.
#[derive(Debug, Clone, Copy)]
enum Slow {
    Leader,
    Followers,
    All,
}

/// Runs a test on a cluster that waits for a majority as long as a real one.
fn with_slow_disks(seed: u64, slow: Slow, sync: Duration, test: impl AsyncFnOnce(Fleet<Running>)) {
    let world = async {
        let limits = Limits { leader_wait: Limits::default().leader_wait, ..small_limits() };
        let mut fleet = fleet_with(seed, limits);
        fleet.start_together().await;
        fleet.settle().await;

        for nth in 0..SERVERS {
            let leads = fleet.leading() == Some(nth);
            let is_slow = match slow {
                Slow::Leader => leads,
                Slow::Followers => !leads,
                Slow::All => true,
            };
            if is_slow {
                fleet.disk(nth).slow_down(sync);
            }
        }

        test(fleet).await;
    };

    run(&mut Random(seed), Duration::from_secs(300), world)
        .expect("it takes less than five minutes");
}

fn has_purged(server: &Consensus) -> bool {
    server.status().first_log_index > 0
}

#[test]
fn the_leader_stays_while_it_writes_and_purges_and_only_slow_disks_are_reported() {
    for slow in [Slow::Leader, Slow::Followers, Slow::All] {
        for sync in [400, 1000, 2200].map(Duration::from_millis) {
            with_slow_disks(1, slow, sync, async |fleet| {
                let leader = fleet.leader().unwrap().0;
                let mut leadership = leader.leadership();
                leadership.mark_unchanged();

                let until = now() + sync * 8;
                while now() < until || !servers(&fleet).iter().all(has_purged) {
                    let written = leader.propose(vec![0; 2500].into()).await;
                    assert_eq!(written.err(), None, "{slow:?} {sync:?}");
                    sleep(sync / 2).await;
                }

                assert!(!leadership.has_changed().unwrap(), "{slow:?} {sync:?}");
                for (nth, server) in servers(&fleet).iter().enumerate() {
                    let is_slow = !fleet.disk(nth).sync_delay().is_zero();
                    assert_eq!(server.status().slow_sync.is_some(), is_slow, "{slow:?} {sync:?}");
                }
            });
        }
    }
}

#[test]
fn servers_with_slow_disks_elect_a_leader() {
    for seed in 0..6 {
        for sync in [200, 400, 700, 1000, 2000].map(Duration::from_millis) {
            with_slow_disks(seed, Slow::All, sync, async |mut fleet| {
                fleet.crash(fleet.leading().unwrap(), true);
                if seed % 2 == 1 {
                    fleet.restart_all().await;
                }

                let written = within(Duration::from_secs(5) + sync * 12, async {
                    loop {
                        if let Some(Running(leader)) = fleet.leader()
                            && leader.propose(Bytes::from_static(b"x")).await.is_ok()
                        {
                            return;
                        }
                        sleep(Duration::from_millis(50)).await;
                    }
                });

                assert!(written.await.is_some(), "seed {seed}, {sync:?}");
            });
        }
    }
}
