//! Packets between servers are dropped, in both directions or in one.

use anyhow::{Result, ensure};
use blackbox::cluster::{Cluster, TOOLS, eventually, on_three_servers, while_reading};
use blackbox::own_machine::on_own_machine;

use super::{has, has_no_leader, register_web, write};

/// Separates the leader from the others by `cut`. They go on; it acknowledges nothing, and catches up afterwards.
fn check(cut: fn(&Cluster, usize) -> Result<()>) -> Result<()> {
    Cluster::with_three(|cluster| {
        register_web(&cluster.nodes[0])?;
        write(&cluster.nodes[0], "key", "before")?;
        let old = cluster.settled()?;
        while_reading(cluster, &[0, 1, 2], "stale", |cluster| {
            cut(cluster, old)?;
            let alone = &cluster.nodes[old];
            let refused = alone.http().put("/v1/kv/alone", "1")?.expect_status(500)?.text();
            let is_unknown = refused.contains("outcome unknown");
            ensure!(is_unknown || refused == "No cluster leader", "{refused}");

            let new = &cluster.nodes[cluster.leader_of(&cluster.others(old))?];
            write(new, "key", "after")?;
            has_no_leader(&alone.http().get("/v1/kv/key")?)?;
            eventually("the node that is cut off to be critical", || {
                let passing = new.passing("consul")?;
                ensure!(passing.len() == 2 && !passing.contains(&alone.name), "{passing:?}");
                Ok(())
            })?;

            cluster.heal()?;
            cluster.settled()?;
            let is_written = alone.http().get("/v1/kv/alone")?.status == 200;
            ensure!(is_unknown || !is_written, "a rejected write was applied");
            has(alone, "key", "after")
        })
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_leader_that_is_cut_off_is_replaced() -> Result<()> {
    on_own_machine(TOOLS, || check(Cluster::isolate))
}

#[test]
#[ignore = "full tier: other programs"]
fn a_leader_that_receives_nothing_is_replaced() -> Result<()> {
    on_own_machine(TOOLS, || {
        check(|cluster, to| cluster.others(to).iter().try_for_each(|from| cluster.cut(*from, to)))
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_leader_that_reaches_nobody_is_replaced() -> Result<()> {
    on_own_machine(TOOLS, || {
        check(|cluster, from| cluster.others(from).iter().try_for_each(|to| cluster.cut(from, *to)))
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn one_broken_link_stops_no_writes_at_the_third_server() -> Result<()> {
    on_three_servers(|cluster| {
        let leader = cluster.settled()?;
        let [cut_off, third] = cluster.others(leader);
        cluster.cut(leader, cut_off)?;
        let mut http = cluster.nodes[third].http();
        // Long enough for many elections, and for gossip to declare a node failed.
        for round in 0..100 {
            http.put_ok("/v1/kv/key", round.to_string())?;
            let passing = cluster.nodes[third].passing("consul")?;
            ensure!(passing.len() == 3, "the third server reaches both, but: {passing:?}");
            blackbox::wait::let_pass(std::time::Duration::from_millis(100));
        }
        cluster.heal()?;
        cluster.settled()?;
        has(&cluster.nodes[cut_off], "key", "99")
    })
}
