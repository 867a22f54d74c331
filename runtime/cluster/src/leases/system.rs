//! Lets a lease pass only between nodes that reach the same external system (decision 0054).
//!
//! Two Kubernetes clusters may each run an agent with the same configuration block. Without this rule, the second agent
//! would take the lease while the first restarts, and replace the instances of the first cluster by its own.

use catalog::Lease;
use model::NodeName;
use rutter_core::{Finding, Job, SystemIdentity};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

/// How often a node checks whether its system was replaced.
const CHECK_PERIOD: Duration = Duration::from_secs(30);

/// How often it tries to reach a system that has never responded.
const RETRY_PERIOD: Duration = Duration::from_secs(2);

/// Publishes which system a job reaches, and never returns. The last known identity outlives an outage.
pub(super) async fn follow(job: &dyn Job, latest: &watch::Sender<Option<SystemIdentity>>) {
    let mut has_responded = false;

    loop {
        let identity = job.identify().await;
        let responds = !matches!(identity, SystemIdentity::Unreachable(_));

        if responds || !has_responded {
            latest.send_replace(Some(identity));
        }
        has_responded |= responds;

        sleep(if has_responded { CHECK_PERIOD } else { RETRY_PERIOD }).await;
    }
}

/// Why `node`, whose job reaches the system `reached`, must not take this lease; `None` if nothing prevents it.
pub(super) fn obstacle(
    lease: &Lease,
    node: &NodeName,
    reached: Option<&SystemIdentity>,
) -> Option<Finding> {
    let expected = lease.system()?;
    let holder = lease.holder.as_ref()?;

    // If the holder itself reaches another system now, that system was rebuilt or the block was changed.
    if lease.names(node) {
        return None;
    }

    let unidentified = |why: &str| {
        Finding::failure(
            "cluster cannot be identified",
            format!("this node cannot take over from {holder}: {why}"),
        )
    };

    match reached {
        Some(SystemIdentity::Anonymous) => None,
        Some(SystemIdentity::Known(system)) if *system == expected => None,
        Some(SystemIdentity::Known(_)) => Some(Finding::failure(
            "name belongs to another cluster",
            format!(
                "{holder} has a block with this name for another cluster, so this block does nothing; rename it, or, if \
                 that cluster is gone for good, free the name with `rutter sources remove` or `rutter sinks remove`"
            ),
        )),
        Some(SystemIdentity::Unreachable(why)) => Some(unidentified(why)),
        None => Some(unidentified("the first request has no response yet")),
    }
}
