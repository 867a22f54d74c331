//! Reads a cluster or performs lookups, in as few calls as ECS allows. The client limits their rate.

use super::aws::{Aws, AwsError, SERVICES_PER_CALL, TASKS_PER_CALL, resuming};
use super::cluster::Polled;
use super::documents::{Descriptions, Service, Task, last_segment};
use super::lookups::{Found, Lookup};
use super::settings::Rules;
use futures_util::{StreamExt, TryStreamExt, stream};
use model::Text;
use rutter_core::Finding;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long the name of a load balancer may take to resolve.
const RESOLVE_LIMIT: Duration = Duration::from_secs(10);

/// The most calls of one read that are under way, or wait for the rate limit, before those for a task that waits.
const MAX_AT_ONCE: usize = 4;

/// What a batch of lookups has found.
#[derive(Debug, Default)]
pub struct Results {
    /// One for each lookup, in their order.
    found: Vec<Found>,
    /// What belongs to the cluster of the lookups.
    pub tasks: Vec<Task>,
    pub services: Vec<Service>,
    /// Why single objects cannot be read, by their id or name.
    unreadable: BTreeMap<Text, String>,
}

impl Results {
    /// Takes the result of each lookup of the batch.
    pub fn take_found(&mut self, batch: &[Lookup]) -> Vec<Result<Found, Finding>> {
        let results = batch.iter().zip(self.found.drain(..)).map(|(lookup, found)| {
            match self.unreadable.get(last_segment(lookup.key())) {
                Some(why) => Err(Finding::bad_input(
                    "description cannot be read",
                    format!("{}: {why}", lookup.key()),
                )),
                None => Ok(found),
            }
        });
        results.collect()
    }
}

/// Reads the tasks of a cluster. `to_describe` selects among the listed ones, and names those that are missing.
pub async fn tasks(
    aws: &Aws,
    cluster: &str,
    to_describe: impl FnOnce(&[Text]) -> [Vec<Text>; 2],
) -> Result<Polled, AwsError> {
    let listed = aws.list_tasks(cluster).await?;
    let [selected, unlisted] = to_describe(&listed);

    let responses = listed.len().div_ceil(TASKS_PER_CALL) + selected.len() / TASKS_PER_CALL;
    let (described, looked_up) = tokio::join!(
        describe(aws, cluster, &selected, responses),
        describe(aws, cluster, &unlisted, responses)
    );

    // The loss guard decides about those that cannot be looked up.
    let mut described = described?;
    let looked_up = looked_up.unwrap_or_default();
    described.found.extend(looked_up.found);
    described.missing.extend(looked_up.missing);
    Ok(Polled { listed, described })
}

/// Describes tasks for a poll that would lose so many `responses` by a failure.
async fn describe(
    aws: &Aws,
    cluster: &str,
    arns: &[Text],
    responses: usize,
) -> Result<Descriptions<Task>, AwsError> {
    let batches = arns.chunks(TASKS_PER_CALL);
    let calls = batches
        .map(|arns| resuming(responses, move || aws.describe_tasks(cluster, arns)))
        .collect();
    gather(calls).await
}

/// Reads the services of a cluster.
pub async fn services(aws: &Aws, cluster: &str) -> Result<Descriptions<Service>, AwsError> {
    let listed = aws.list_services(cluster).await?;

    let batches = listed.chunks(SERVICES_PER_CALL);
    let responses = batches.len();
    let calls = batches
        .map(|arns| resuming(responses, move || aws.describe_services(cluster, arns)))
        .collect();
    gather(calls).await
}

async fn gather<T: Default>(
    calls: Vec<impl Future<Output = Result<Descriptions<T>, AwsError>>>,
) -> Result<Descriptions<T>, AwsError> {
    let mut calls = stream::iter(calls).buffer_unordered(MAX_AT_ONCE);
    let mut all = Descriptions::default();

    while let Some(batch) = calls.try_next().await? {
        all.append(batch);
    }
    Ok(all)
}

/// Divides sorted lookups into those that one call performs.
pub fn batches(lookups: &[Lookup]) -> impl Iterator<Item = &[Lookup]> {
    lookups.chunk_by(Lookup::shares_call_with).flat_map(|alike| {
        alike.chunks(match alike[0] {
            Lookup::Task(..) | Lookup::Host(..) | Lookup::Machine { .. } => TASKS_PER_CALL,
            Lookup::Service(..) => SERVICES_PER_CALL,
            _ => 1,
        })
    })
}

/// Performs a batch of lookups. `cluster` is the name or ARN of theirs.
pub async fn look_up(
    aws: &Aws,
    batch: &[Lookup],
    cluster: &str,
    rules: &Rules,
) -> Result<Results, Finding> {
    let keys: Vec<Text> = batch.iter().map(|lookup| lookup.key().clone()).collect();
    let mut results = Results { found: vec![Found::Nothing; keys.len()], ..Results::default() };
    let key = keys[0].as_str();
    let first = &mut results.found[0];
    match batch[0] {
        Lookup::Task(..) => {
            let described = aws.describe_tasks(cluster, &keys).await?;
            results.tasks = described.found;
            results.unreadable = described.unreadable;
        }
        Lookup::Service(..) => {
            let described = aws.describe_services(cluster, &keys).await?;
            results.services = described.found;
            results.unreadable = described.unreadable;
        }
        Lookup::Host(..) => {
            let described = aws.describe_hosts(cluster, &keys, &rules.host_attribute).await?;
            results.unreadable = described.unreadable;
            for (id, host) in described.found {
                if let Some(at) = keys.iter().position(|arn| id == last_segment(arn)) {
                    results.found[at] = Found::Host(host);
                }
            }
        }
        Lookup::Machine { .. } => {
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
        Lookup::Targets(_) => {
            *first = Found::Targets(aws.unhealthy_targets(key, rules.is_unknown_healthy).await?)
        }
        Lookup::Alias(_) => *first = resolve(key).await?,
    }
    Ok(results)
}

async fn resolve(host: &str) -> Result<Found, Finding> {
    match tokio::time::timeout(RESOLVE_LIMIT, net::dial::lookup("tcp", host, 0)).await {
        Ok(Ok(found)) => Ok(Found::Alias(found.iter().map(|address| address.ip()).collect())),
        _ => {
            let detail = format!("{host} has no address; check via_load_balancer");
            Err(Finding::bad_input("load balancer cannot be resolved", detail))
        }
    }
}
