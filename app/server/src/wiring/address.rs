//! Carries the advertised address from one start to the next, and follows a change of it.

use agent::{AddressChange, Agent};
use config::{Config, last_address};
use tracing::{info, warn};

/// Directs the agent's checks to a new address, and then stores the address for the next start.
///
/// A failure is only logged, because a client agent also starts on a full or read-only disk.
pub(super) async fn follow(config: &Config, agent: &Agent) {
    let Some(data) = config.data.as_deref() else { return };
    let to = config.advertise;

    // A check of an address that the machine still has works as before. Loopback is no address to move to for good.
    if let Some(from) = last_address::load(data)
        && !net::host::is_own(from)
        && net::host::is_worth_keeping(to)
    {
        match agent.follow_address(AddressChange { from, to }).await {
            Ok(checks) => info!(%from, %to, checks, "the node has a new address"),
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
