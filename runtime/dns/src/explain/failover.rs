//! Explains a prepared query that has no instance in its own datacenter. The other datacenters are tried in the order of a
//! real query, with the rows that this node holds.

use super::{Composed, compose, summary};
use crate::encoded::{EncodedView, QueryRequest};
use crate::live::Live;
use crate::other::Other;
use crate::zone::Viewer;
use catalog::query::Resolved;
use catalog::{IfCached, View};
use dnswire::Question;
use rutter_core::{Absence, CatalogReader, FailoverOutcome, LastKnown, NameAnswer};
use std::sync::Arc;
use std::time::Duration;

/// The time to fetch the query and its local instances.
const FETCH_LIMIT: Duration = Duration::from_secs(2);

impl Live {
    /// The datacenters to which a query of this handle's datacenter can fail over, the nearest first.
    fn failover_targets(&self) -> Vec<Other> {
        let options = self.settings.load();
        let Some(home) = &self.elsewhere else { return options.others.to_vec() };

        let all = self.own_datacenter.iter().chain(&options.others);
        all.filter(|other| other.name != *home).cloned().collect()
    }

    /// Runs the failover of a query, so that this node holds the rows for [`Live::explain_failover`].
    pub(super) async fn run_failover(&self, home: &dyn CatalogReader, request: &QueryRequest) {
        let others = self.failover_targets();
        if others.is_empty() {
            return;
        }

        let encoder = self.table.encoder();
        let is_empty = |view: &View| match request.resolve(view)? {
            Ok(query) => Ok(encoder.execute(&query, request)?.served.is_empty()),
            Err(_) => Ok(false),
        };
        if rutter_core::evaluate(home, home.view(), FETCH_LIMIT, is_empty).await != Ok(true) {
            return;
        }

        let view = home.view();
        let Ok(Ok(query)) = request.resolve(&view) else { return };
        let attempt = |nth: usize, view: Arc<View>| {
            let found = others[nth]
                .table
                .encoder()
                .execute(&query.elsewhere(&view), request)
                .map(|it| it.served.len());
            std::future::ready(found.map(|count| match count {
                0 => FailoverOutcome::Empty,
                _ => FailoverOutcome::Found(()),
            }))
        };
        rutter_core::fail_over(&query, &readers(&others), LastKnown::Accepted, attempt).await;
    }

    /// The response after the failover; `None` if the empty result in `base` stands.
    pub(super) fn explain_failover(
        &self,
        view: &View,
        base: &EncodedView,
        request: &QueryRequest,
        question: &Question<'_>,
        tcp: bool,
    ) -> Option<NameAnswer> {
        // Other datacenters are known only as they are now.
        if view.is_past() || !base.query.as_ref()?.is_empty {
            return None;
        }

        let query = request.resolve(view).ok()?.ok()?;
        let others = self.failover_targets();
        let mut unknown = None;

        for step in rutter_core::failover_steps(&query, &readers(&others)) {
            let other = &others[step.position];
            let encoded = match execute(other, &query, base, request) {
                Ok(Some(encoded)) => encoded,
                Ok(None) if !step.is_lost => continue,
                Ok(None) | Err(_) => {
                    unknown = unknown.or(Some(&other.name));
                    continue;
                }
            };

            let view = Arc::new(view.clone());
            let composed = compose(
                &self.settings.load(),
                &encoded,
                question,
                tcp,
                &Viewer::Operator,
                |part| self.table.with_part_of(&view, part).ok(),
            );
            let Composed { reply, out, encoded } = composed.ok()?;
            let mut answer = summary(reply, &out, encoded.may_hide);

            let age = if step.is_lost { "the last known instances of " } else { "" };
            let further = answer.reason.map(|reason| format!("; {reason}")).unwrap_or_default();
            answer.reason =
                Some(format!("the query has failed over to {age}{}{further}", other.name));
            return Some(answer);
        }

        Some(NameAnswer {
            code: "SERVFAIL",
            records: 0,
            reason: Some(format!("the query fails over to {}, which does not respond", unknown?)),
            absence: Some(Absence::Unreachable),
            instances: Vec::new(),
            preference: None,
            not_cached: None,
        })
    }
}

fn readers(others: &[Other]) -> Vec<(&str, &Arc<dyn CatalogReader>)> {
    others.iter().map(|other| (other.name.as_str(), &other.reader)).collect()
}

/// A copy of `base` with the query's result in another datacenter; `None` if it has no instance there.
fn execute(
    other: &Other,
    query: &Resolved<'_>,
    base: &EncodedView,
    request: &QueryRequest,
) -> IfCached<Option<EncodedView>> {
    let view = other.reader.view();
    let result = other.table.query_result(&view, &query.elsewhere(&view), request)?;
    if result.rows.served() == 0 {
        return Ok(None);
    }

    request.answerable_from(base, &view, Ok(result)).map(Some)
}
