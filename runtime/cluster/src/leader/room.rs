//! Hands leadership over when the leader's disk is nearly full and another server has room.
//!
//! Only the leader's disk decides whether writes are accepted: the leader rejects them when its free space falls below
//! a reserve. The former leader continues as a follower by using up its reserve, and `disk-full` is reported until an
//! operator frees space.

use crate::health;
use crate::members::Members;
use rutter_core::{DiskSpace, ServerHealth, ServerRef};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;
use tracing::warn;

/// How often the leader measures its disk.
const PERIOD: Duration = Duration::from_secs(1);

/// A successor's free space must exceed its reserve by `reserve / MARGIN_SHARE`, so that two nearly full servers do not
/// pass leadership back and forth.
const MARGIN_SHARE: u64 = 4;

/// A background task. While this server leads and has other voters, watches its disk.
pub(crate) async fn follow(members: Arc<Members>) {
    let mut leadership = members.consensus.leadership();

    while leadership.wait_for(|now| now.is_leader).await.is_ok() {
        sleep(PERIOD).await;

        let status = members.consensus.status();
        let is_full =
            || members.consensus.disk_space().is_some_and(|(free, reserve)| free < reserve);
        if status.is_leader && status.voters.len() > 1 && is_full() {
            hand_over(&members).await;
        }
    }
}

/// Makes one attempt to transfer leadership. Does nothing if no other voter has enough room.
async fn hand_over(members: &Members) {
    let Ok(servers) = health::examine(members).await else { return };
    let Some(successor) = successor(&servers) else { return };
    let address = &successor.server.address;
    let Ok(id) = members.find(&ServerRef::Address(address.clone())) else { return };

    warn!(successor = address, "the disk is nearly full, so a server with room becomes the leader");
    if let Err(error) = members.consensus.transfer_leadership(id).await {
        warn!(%error, "leadership was not handed over; trying again");
    }
}

/// The voter with the most room, if it has enough. A server that does not respond reports no disk.
fn successor(servers: &[ServerHealth]) -> Option<&ServerHealth> {
    let room = |server: &ServerHealth| {
        let DiskSpace { free, reserve } = server.disk?;
        free.checked_sub(reserve + reserve / MARGIN_SHARE)
    };

    let others = servers.iter().filter(|it| it.server.has_vote && !it.server.is_leader);
    others.filter(|it| room(it).is_some()).max_by_key(|it| room(it))
}
