//! Carries the advertised address from one start to the next, and follows a change of it.

mod watch;

use crate::process::Process;
use agent::{AddressChange, Agent};
use config::{Config, last_address};
use std::net::IpAddr;
use std::sync::Arc;
use supervisor::Task;
use tracing::{info, warn};

/// Follows a change since the last start, and watches the address from now on.
pub(super) async fn follow(config: &Config, agent: &Agent, process: &Arc<Process>) {
    // The instances must have moved before a withdrawal ends.
    follow_last_change(config, agent).await;

    let watch = watch::Watch::new(config, agent.registrar(), Arc::clone(process)).await;
    Task::reported("address-watch").may_finish().spawn(watch.run());
}

/// Directs the agent's instances and checks to a new address, and then stores the address for the next start.
///
/// A failure is only logged, because a client agent also starts on a full or read-only disk.
async fn follow_last_change(config: &Config, agent: &Agent) {
    let Some(data) = config.data.as_deref() else { return };
    let to = config.advertise;

    // A check of an address that the machine still has works as before. Loopback is no address to move to for good.
    if let Some(from) = last_address::load(data)
        && !net::host::is_own(from)
        && net::host::is_worth_keeping(to)
    {
        match agent.follow_address(AddressChange { from, to }).await {
            Ok(changes) => {
                info!(%from, %to, changes, "the node has a new address");
                warn_of_definitions(agent, from);
            }
            Err(error) => {
                // The old address stays in its file, so that the next start tries again.
                warn!(%from, %to, %error, "cannot direct the checks to the node's new address");
                return;
            }
        }
    }

    if let Err(error) = last_address::store(data, to) {
        warn!(%error, "cannot store the advertised address; the next start chooses it again");
    }
}

/// Only its author may change a definition file.
fn warn_of_definitions(agent: &Agent, lost: IpAddr) {
    for instance in agent.registrar().instances() {
        if instance.address.parse() == Ok(lost) {
            warn!(instance = %instance.id, address = %lost, "a definition has the node's old address; remove it from the file, and run `rutter reload`");
        }
    }
}
