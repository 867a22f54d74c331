//! How a server finds other datacenters again: those whose servers have all failed, and configured ones that it has never
//! reached.

use super::order::datacenter;
use crate::joining::expect_known;
use crate::joining::{Attempt, SearchState, pauses};
use gossip::{Gossip, Member, Status};
use rutter_core::Join;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use tokio::time::sleep;

/// The most addresses that are remembered as reached.
const MAX_REACHED: usize = 4096;

/// Searches until gossip ends. `own` is the name of this datacenter. `remembered` are addresses
/// that an older version has stored without saying which member was at each.
pub(super) async fn run(
    wan: &Gossip,
    own: &str,
    configured: Join,
    remembered: Vec<SocketAddr>,
    state: &SearchState,
) {
    let mut changes = wan.members();
    let mut reached = BTreeSet::new();
    let mut pause = pauses(&configured);
    let mut is_first = true;

    loop {
        let members = changes.borrow_and_update().clone();
        let lost = of_lost_datacenters(&members);
        let is_alone = members.iter().all(|it| datacenter(it) == own);

        let mut attempt = Attempt::default();
        // At the start, the configured servers are being joined anyway.
        if !is_first {
            attempt.add_configured(&configured).await;
        }
        is_first = false;
        // An unrelated datacenter may have taken over the address of a failed server, and must not be joined.
        expect_known(&mut attempt, wan);

        // While no datacenter is lost, only the addresses that were never reached are worth trying.
        let is_alive = |at: &SocketAddr| {
            members.iter().any(|it| it.address == *at && it.status == Status::Alive)
        };
        let is_new =
            |at: &SocketAddr| !reached.contains(at) && members.iter().all(|it| it.address != *at);
        attempt.targets.retain(|at, _| !is_alive(at) && (!lost.is_empty() || is_new(at)));

        let further: Vec<_> =
            lost.iter().filter(|it| !attempt.targets.contains_key(&it.address)).collect();
        attempt.add_members(further);
        if is_alone {
            attempt.add_remembered(remembered.iter().copied());
        }

        attempt.run(wan).await;
        state.record(&attempt);
        if reached.len() < MAX_REACHED {
            reached.extend(attempt.joined.iter().copied());
            reached.extend(members.iter().map(|member| member.address));
        }

        let has_work = !(attempt.targets.is_empty() && configured.is_empty());
        let more_servers_lost = async {
            changes.wait_for(|now| of_lost_datacenters(now).len() > lost.len()).await.is_ok()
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
    let with = |status| members.iter().filter(move |it| it.status == status);
    let alive: BTreeSet<&str> = with(Status::Alive).map(datacenter).collect();
    with(Status::Failed).filter(|it| !alive.contains(datacenter(it))).cloned().collect()
}
