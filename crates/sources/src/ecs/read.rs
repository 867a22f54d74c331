//! Reads a cluster or performs lookups, in as few calls as ECS allows. The client limits their rate.

use super::aws::{Aws, AwsError, SERVICES_PER_CALL, TASKS_PER_CALL};
use super::cluster::{Descriptions, Polled};
use super::documents::{Service, Task, last_segment};
use super::lookups::{Found, Lookup};
use futures_util::future::try_join_all;
use model::Text;
use seams::Complaint;
use std::time::Duration;

/// How long the name of a load balancer may take to resolve.
const RESOLVE_LIMIT: Duration = Duration::from_secs(10);

/// What a batch of lookups has found.
#[derive(Debug, Default)]
pub struct Results {
    /// One for each lookup, in their order.
    pub found: Vec<Found>,
    /// What belongs to the cluster of the lookups.
    pub tasks: Vec<Task>,
    pub services: Vec<Service>,
}

/// Reads a cluster. `to_describe` selects among the listed tasks.
pub async fn poll(
    aws: &Aws,
    cluster: &str,
    has_services: bool,
    to_describe: impl FnOnce(&[Text]) -> Vec<Text>,
) -> Result<Polled, AwsError> {
    let tasks = async {
        let listed = aws.list_tasks(cluster).await?;
        let selected = to_describe(&listed);
        let calls = selected.chunks(TASKS_PER_CALL).map(|arns| aws.describe_tasks(cluster, arns));
        let mut described = Descriptions::default();
        for Descriptions { tasks, missing } in try_join_all(calls).await? {
            described.tasks.extend(tasks);
            described.missing.extend(missing);
        }
        Ok((listed, described))
    };
    let services = async {
        if !has_services {
            return Ok(None);
        }
        let listed = aws.list_services(cluster).await?;
        let calls =
            listed.chunks(SERVICES_PER_CALL).map(|arns| aws.describe_services(cluster, arns));
        Ok(Some(try_join_all(calls).await?.concat()))
    };
    let ((listed, described), services) = tokio::try_join!(tasks, services)?;
    Ok(Polled { services, listed, described })
}

/// Divides sorted lookups into those that one call performs.
pub fn batches(lookups: &[Lookup]) -> impl Iterator<Item = &[Lookup]> {
    let is_alike = |one: &Lookup, other: &Lookup| {
        std::mem::discriminant(one) == std::mem::discriminant(other)
            && one.cluster() == other.cluster()
    };
    lookups.chunk_by(is_alike).flat_map(|alike| {
        alike.chunks(match alike[0] {
            Lookup::Task(..) | Lookup::Host(..) | Lookup::Machine(_) => TASKS_PER_CALL,
            Lookup::Service(..) => SERVICES_PER_CALL,
            _ => 1,
        })
    })
}

/// Performs a batch of lookups. `cluster` is the name or ARN of theirs, `attribute` the setting `host_attribute`.
pub async fn look_up(
    aws: &Aws,
    batch: &[Lookup],
    cluster: &str,
    attribute: &str,
) -> Result<Results, Complaint> {
    let keys: Vec<Text> = batch.iter().map(|lookup| lookup.key().clone()).collect();
    let mut results = Results { found: vec![Found::Nothing; keys.len()], ..Results::default() };
    let (key, first) = (keys[0].as_str(), &mut results.found[0]);
    match batch[0] {
        Lookup::Task(..) => results.tasks = aws.describe_tasks(cluster, &keys).await?.tasks,
        Lookup::Service(..) => results.services = aws.describe_services(cluster, &keys).await?,
        Lookup::Host(..) => {
            for (id, host) in aws.describe_hosts(cluster, &keys, attribute).await? {
                if let Some(at) = keys.iter().position(|arn| id == last_segment(arn)) {
                    results.found[at] = Found::Host(host);
                }
            }
        }
        Lookup::Machine(_) => {
            let machines = aws.describe_machines(&keys).await?;
            let found = |id| machines.get(id).map_or(Found::Nothing, |is| Found::Machine(*is));
            results.found = keys.iter().map(found).collect();
        }
        Lookup::DefaultNamespace(_) => {
            *first = Found::Namespace(aws.default_namespace(cluster).await?)
        }
        Lookup::Definition(_) => *first = Found::Definition(aws.describe_definition(key).await?),
        Lookup::Registry(_) => {
            *first = aws.registry(key).await?.map_or(Found::Nothing, Found::Registry)
        }
        Lookup::Namespace(_) => {
            *first = aws
                .namespace(key)
                .await?
                .map_or(Found::Nothing, |(name, _)| Found::Namespace(name));
        }
        Lookup::Targets(_) => *first = Found::Targets(aws.unhealthy_targets(key).await?),
        Lookup::Alias(_) => *first = resolve(key).await?,
    }
    Ok(results)
}

async fn resolve(host: &str) -> Result<Found, Complaint> {
    match tokio::time::timeout(RESOLVE_LIMIT, net::dial::lookup("tcp", host, 0)).await {
        Ok(Ok(found)) => Ok(Found::Alias(found.iter().map(|address| address.ip()).collect())),
        _ => {
            let detail = format!("{host} has no address; check via_load_balancer");
            Err(Complaint { cause: "load balancer cannot be resolved", detail })
        }
    }
}
