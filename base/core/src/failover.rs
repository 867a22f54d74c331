//! Executes a prepared query in other datacenters, for DNS and HTTP alike.

use crate::{CatalogReader, Following, evaluate_async};
use catalog::query::Resolved;
use catalog::{IfCached, View};
use std::sync::Arc;
use std::time::Duration;

/// The time for one datacenter, with a first connection to it.
const LIMIT: Duration = Duration::from_secs(2);

/// Tries the datacenters of a query's `Failover` until `execute` returns something for one. `others` are those besides
/// the query's own, the nearest first. Returns the result, and the names of those that were tried.
///
/// A datacenter that does not respond is passed over: its last known instances are probably out of reach as well.
pub async fn fail_over<T, F: Future<Output = IfCached<Option<T>>>>(
    query: &Resolved<'_>,
    others: &[(&str, &Arc<dyn CatalogReader>)],
    execute: impl Fn(usize, Arc<View>) -> F,
) -> (Option<T>, Vec<String>) {
    let names: Vec<&str> = others.iter().map(|(name, _)| *name).collect();
    let mut tried = Vec::new();
    for other in query.failover(&names) {
        let (name, reader) = others[other];
        tried.push(name.to_owned());
        if reader.following() == Following::Lost {
            continue;
        }
        let executed =
            evaluate_async(&**reader, reader.view(), LIMIT, 0, |view| execute(other, view));
        if let Ok(Ok(Some(result))) = tokio::time::timeout(LIMIT, executed).await {
            return (Some(result), tried);
        }
    }
    (None, tried)
}
