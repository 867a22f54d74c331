//! How a server finds other datacenters again: those whose servers have all failed, and configured ones that it has never
//! reached. No timeout ends the search.

use super::pool::ServerWan;
use crate::joining::{Attempt, expect_known, pauses};
use crate::tags::datacenter;
use gossip::{Expected, Gossip, Member, Status};
use rutter_core::Join;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::time::sleep;

/// The most addresses that are remembered as reached.
const MAX_REACHED: usize = 4096;

/// Searches until gossip ends. `remembered` are stored addresses whose members are not known.
pub(super) async fn run(
    server: Arc<ServerWan>,
    wan: Gossip,
    configured: Join,
    remembered: Vec<SocketAddr>,
) {
    let mut changes = wan.members();
    let mut reached = BTreeSet::new();
    let mut pause = pauses(&configured);
    let mut were_alive = BTreeSet::new();
    let mut is_first = true;

    loop {
        let members = changes.borrow_and_update().clone();
        let mut lost = of_lost_datacenters(&members);
        let lost_in_gossip = lost.len();
        lost.extend(server.forgotten());
        let is_alone = members.iter().all(|it| datacenter(it) == server.own_name());

        // A configured address must be tried again when the datacenter to which it once led has gone.
        let alive = living_datacenters(&members);
        if !were_alive.is_subset(&alive) {
            reached.clear();
        }
        were_alive = alive;

        let mut attempt = Attempt::default();
        // At the start, the configured servers are being joined anyway.
        if !is_first {
            attempt.add_configured(&configured).await;
        }
        is_first = false;

        // While no datacenter is lost, only the addresses that were never reached are worth trying.
        let is_alive = |at: &SocketAddr| {
            members.iter().any(|it| it.address == *at && it.status == Status::Alive)
        };
        let is_new = |at: &SocketAddr| {
            !reached.contains(at)
                && members.iter().all(|it| it.address != *at || it.status == Status::Left)
        };
        attempt.targets.retain(|at, _| !is_alive(at) && (!lost.is_empty() || is_new(at)));

        expect_known(&mut attempt, &wan);
        for member in &lost {
            // At a configured address, any server of that datacenter will do. An unrelated datacenter may have taken over
            // the address, and must not be joined.
            let expected = if attempt.targets.contains_key(&member.address) {
                Expected::NameEnding(format!(".{}", datacenter(member)))
            } else {
                Expected::Member(member.id, member.name.clone())
            };
            attempt.targets.insert(member.address, expected);
        }
        if is_alone {
            attempt.add_remembered(remembered.iter().copied());
        }

        attempt.run(&wan).await;
        server.search.record(&attempt);
        if reached.len() < MAX_REACHED {
            reached.extend(attempt.joined.iter().copied());
            reached.extend(members.iter().map(|member| member.address).filter(is_alive));
        }

        let has_work = !(attempt.targets.is_empty() && configured.is_empty());
        let more_servers_lost = async {
            changes.wait_for(|now| of_lost_datacenters(now).len() > lost_in_gossip).await.is_ok()
        };
        tokio::select! {
            // `peek(0)` is the current pause. It grows only after it has been waited out.
            () = sleep(pause.peek(0)), if has_work => {
                pause.step();
            }
            is_running = more_servers_lost => {
                if !is_running {
                    return;
                }
                pause.reset();
            }
        }
    }
}

/// The failed servers of every datacenter in which no server is alive.
fn of_lost_datacenters(members: &[Member]) -> Vec<Member> {
    let alive = living_datacenters(members);
    let failed = members.iter().filter(|it| it.status == Status::Failed);
    failed.filter(|it| !alive.contains(datacenter(it))).cloned().collect()
}

fn living_datacenters(members: &[Member]) -> BTreeSet<String> {
    let alive = members.iter().filter(|it| it.status == Status::Alive);
    alive.map(|it| datacenter(it).to_owned()).collect()
}
