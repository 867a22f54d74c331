//! Gets new results of an instance's checks before its draining ends.
//!
//! The program was usually replaced meanwhile, so the last results are about its predecessor. Only the instance's own agent
//! can run the checks.

use catalog::NodeKey;
use futures_util::future::join_all;
use model::{Check, Instance, Status, Tenant};
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long the results may take, unless the request has `wait`. A probe times out after 10 seconds by default.
pub(super) const DEFAULT_LIMIT: Duration = Duration::from_secs(15);

/// How often the catalog is compared with a new result.
const SYNC_PAUSE: Duration = Duration::from_millis(10);

/// Runs the probes that this agent has for the instances, so that an instance that has failed stays withheld.
pub(super) async fn run_probes(call: &Call, instances: &[Instance], limit: Duration) {
    let own = instances.iter().filter(|instance| is_registered_here(call, instance));
    let checks = own.flat_map(|instance| call.context.registrar.checks_of(&instance.id));
    let probes = checks.filter(|check| !check.interval.is_empty());

    let _keeps_its_last_result =
        timeout(limit, join_all(probes.map(|check| passes(call, check)))).await;
}

/// Returns whether all checks of the instances have a new result within the limit, and pass.
pub(super) async fn all_pass(
    call: &Call,
    instances: &[Instance],
    limit: Duration,
) -> Result<bool, Problem> {
    if let Some(Instance { id, node, .. }) =
        instances.iter().find(|instance| !is_registered_here(call, instance))
    {
        return Err(Problem::Bad(format!(
            "{id} on {node} is not registered with this agent, which therefore cannot run its checks; it is still \
             draining. Send the request to its own agent, or do not wait"
        )));
    }

    let checks =
        instances.iter().flat_map(|instance| call.context.registrar.checks_of(&instance.id));
    let results = timeout(limit, join_all(checks.map(|check| passes(call, check)))).await;

    Ok(results.is_ok_and(|results| !results.contains(&false)))
}

fn is_registered_here(call: &Call, instance: &Instance) -> bool {
    instance.node.fold() == call.context.identity.node_name.fold()
        && call.context.registrar.instance(&instance.id).is_some()
}

/// Returns whether a check's next result passes, once the catalog has the status that follows from it.
async fn passes(call: &Call, check: Check) -> bool {
    let registrar = &call.context.registrar;
    let result = registrar.fresh_result(check.id.clone()).await.unwrap_or(check.status);

    let key = NodeKey::new(Tenant::DEFAULT, &call.context.identity.node_name).check(&check.id);
    loop {
        let own = registrar.check(&check.id).map(|check| check.status);
        let in_catalog =
            call.here().reader.view().check(&key).ok().flatten().map(|row| row.status.clone());
        if own == in_catalog {
            return result == Status::Passing && own == Some(Status::Passing);
        }

        sleep(SYNC_PAUSE).await;
    }
}
