//! Combinations of faults that must meet within milliseconds, and that random faults produce only once in a thousand seeds.

use super::server::Server;
use consensus::sim::{Fleet, Simulated, address, sleep};
use std::time::Duration;

/// Enough for the clients to get responses to their pending requests, and to send new requests.
const RECOVERY: Duration = Duration::from_millis(1500);

const HOUR_MS: i64 = 3_600_000;

/// The leader hands over and hears nothing more, so it believes that it leads while its successor already writes.
pub(super) async fn hand_over_unheard(fleet: &Fleet<Server>) {
    sleep(RECOVERY).await;
    let (Some(nth), Some(leader)) = (fleet.leading(), fleet.leader()) else { return };

    for other in 0..fleet.size() {
        fleet.network.cut(&address(other), &address(nth));
    }
    let _it_cannot_be_confirmed = leader.consensus().hand_over().await;

    fleet.heal();
}

/// A follower misses the responses to its writes, and the others restart an hour later by their clocks. So the catalog
/// has forgotten the first attempts when the follower retries.
pub(super) async fn retry_after_a_jump(fleet: &mut Fleet<Server>) {
    // After the second jump, a clock that ignores the log is behind everything that the catalog remembers.
    for hours in [24, 25] {
        sleep(RECOVERY).await;
        let Some(leader) = fleet.leading() else { return };
        let follower = if leader == 1 { 2 } else { 1 };

        fleet.network.cut(&address(leader), &address(follower));
        sleep(Duration::from_millis(200)).await;

        for other in (0..fleet.size()).filter(|other| *other != follower) {
            fleet.crash(other, false);
            fleet.set_clock(other, hours * HOUR_MS);
        }
        fleet.heal();
        fleet.restart_all().await;
        sleep(RECOVERY).await;
    }
}
