//! Executes a prepared query in other datacenters, for DNS and HTTP alike.
//!
//! A datacenter that cannot be asked may have instances, so it never counts as empty. Decision 0076.

use crate::{CatalogReader, Consistency, Following, evaluate_async};
use catalog::query::Resolved;
use catalog::{IfCached, View};
use std::sync::Arc;
use std::time::Duration;

/// The time for one datacenter, with a first connection to it.
const LIMIT: Duration = Duration::from_secs(2);

/// Whether a client accepts the last known instances of a datacenter that does not respond.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LastKnown {
    /// It does, as DNS and stale reads do.
    Accepted,
    /// The datacenter must respond first.
    Refused,
}

/// The end of a failover. Datacenters are given by their position in the caller's list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FailoverOutcome<T> {
    /// A datacenter has instances.
    Found(T),
    /// Every datacenter has responded, and none has an instance.
    Empty,
    /// No instance was found, but this datacenter could not be asked.
    Unknown(usize),
}

/// A datacenter to which a query fails over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FailoverStep {
    /// Its position in the caller's list.
    pub position: usize,
    /// Whether this node reaches none of its servers.
    pub is_lost: bool,
}

/// The order in which a query tries `others`, which are the datacenters besides its own, the nearest first.
///
/// Datacenters that do not respond come last, because their instances may be out of the clients' reach as well.
pub fn failover_steps(
    query: &Resolved<'_>,
    others: &[(&str, &Arc<dyn CatalogReader>)],
) -> Vec<FailoverStep> {
    let names = Vec::from_iter(others.iter().map(|(name, _)| *name));

    let mut steps = Vec::new();
    for position in query.failover(&names) {
        let (_, reader) = others[position];
        steps.push(FailoverStep { position, is_lost: reader.following() == Following::Lost });
    }

    // The sort is stable, so the query's order holds within both groups.
    steps.sort_by_key(|step| step.is_lost);
    steps
}

/// Tries the datacenters in the order of [`failover_steps`] until `execute` finds instances in one.
pub async fn fail_over<T, F: Future<Output = IfCached<FailoverOutcome<T>>>>(
    query: &Resolved<'_>,
    others: &[(&str, &Arc<dyn CatalogReader>)],
    last_known: LastKnown,
    execute: impl Fn(usize, Arc<View>) -> F,
) -> FailoverOutcome<T> {
    let mut unknown = None;

    for FailoverStep { position, is_lost } in failover_steps(query, others) {
        let (_, reader) = others[position];
        let is_stale = is_lost && last_known == LastKnown::Accepted;

        let attempt = async {
            if is_stale {
                return execute(position, reader.view()).await.ok();
            }
            if is_lost {
                // A client agent also loses other datacenters for a moment when its own server restarts.
                reader.current(Consistency::Default).await.ok()?;
            }
            evaluate_async(&**reader, reader.view(), LIMIT, 0, |view| execute(position, view))
                .await
                .ok()
        };

        match tokio::time::timeout(LIMIT, attempt).await {
            Ok(Some(found @ FailoverOutcome::Found(_))) => return found,
            Ok(Some(FailoverOutcome::Empty)) if !is_stale => {}
            _ => unknown = unknown.or(Some(position)),
        }
    }

    unknown.map_or(FailoverOutcome::Empty, FailoverOutcome::Unknown)
}
