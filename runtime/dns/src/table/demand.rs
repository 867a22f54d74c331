//! Adds a part to the table when a query needs it.
//!
//! The part is encoded without the table's lock, while writes go on. It then catches up with the changes that it has
//! missed. Only the last few changes are applied under the lock, so a write never waits for more than those.

use super::Table;
use crate::encoded::{EncodedView, Encoder, Part, QueryRequest, QueryResult};
use catalog::query::Resolved;
use catalog::{IfCached, Touched, View};
use std::sync::Arc;

/// The most changed rows with which a part catches up under the lock.
const MAX_CHANGES_LOCKED: usize = 256;

/// How often a part catches up without the lock. If writes are still faster, the table does not keep it this time.
const MAX_ROUNDS: usize = 8;

/// A part that is being encoded. The table collects its missed changes until this is dropped.
struct Build<'t> {
    table: &'t Table,
    number: u64,
    encoder: Arc<Encoder>,
    /// The table when the build began.
    start: Arc<EncodedView>,
}

impl Table {
    /// Whether a name that is in none of its zones is certainly not ours. `is_complete` is false for a server that has not
    /// received the catalog yet.
    pub(crate) fn knows_zones(&self, is_complete: bool) -> bool {
        let view = &self.load().view;
        let has_catalog = is_complete && view.index().0 > 0;

        let encoder = self.encoder();
        let mut needed = encoder.schemes().iter().filter_map(|scheme| scheme.zones_depend_on());
        needed.all(|rows| has_catalog && view.require(rows).is_ok())
    }

    /// An encoded view that has a part. The table keeps the part for later queries.
    ///
    /// It may take as long as the part is large.
    pub(crate) fn with_part(&self, part: &Part) -> IfCached<Arc<EncodedView>> {
        let current = self.current.load_full();
        if current.has(part) {
            return Ok(current);
        }

        let build = Build::begin(self);
        let built = build.encoder.build(&build.start.view, part)?;
        if built.should_keep(part) {
            build.keep(part, built.clone());
        }
        Ok(Arc::new(built))
    }

    /// The same for a view that the table may not show, such as a past one. The part is not kept then.
    pub(crate) fn with_part_of(&self, view: &Arc<View>, part: &Part) -> IfCached<Arc<EncodedView>> {
        let privately = || self.encoder().build(view, part).map(Arc::new);
        if view.is_past() {
            return privately();
        }

        self.with_part(part).or_else(|_| privately())
    }

    /// The rows of a prepared query: from the table if it can keep them, and otherwise from an execution.
    pub(crate) fn query_result(
        &self,
        view: &Arc<View>,
        query: &Resolved<'_>,
        request: &QueryRequest,
    ) -> IfCached<QueryResult> {
        let encoder = self.encoder();
        if let Some(part @ Part::Query(selection)) = &encoder.query_part(query)?
            && let Some(rows) = self.with_part_of(view, part)?.query_rows(selection)
        {
            return Ok(QueryResult { rows: Arc::clone(rows), is_sorted: false });
        }

        encoder.encode_execution(view, query, request)
    }

    /// A copy of `base` from which a request for a prepared query can be answered.
    pub(crate) fn with_query(
        &self,
        view: &Arc<View>,
        base: &EncodedView,
        request: &QueryRequest,
    ) -> IfCached<EncodedView> {
        let result = match request.resolve(view)? {
            Ok(query) => Ok(self.query_result(view, &query, request)?),
            Err(absence) => Err(absence),
        };
        let mut answerable = request.answerable_from(base, view, result)?;

        // The view may be newer than `base`, and the first to show that the token does not exist.
        answerable.has_unknown_token |= self.encoder().permissions(view).is_unknown();
        Ok(answerable)
    }
}

impl<'t> Build<'t> {
    fn begin(table: &'t Table) -> Build<'t> {
        let mut publisher = table.lock();
        publisher.last_build += 1;
        let number = publisher.last_build;
        publisher.missed.insert(number, Touched::default());

        Build { table, number, encoder: table.encoder(), start: table.current.load_full() }
    }

    /// Brings the part up to date and adds it to the table, unless a change has made it useless.
    fn keep(&self, part: &Part, mut built: EncodedView) {
        for _ in 0..MAX_ROUNDS {
            let mut publisher = self.table.lock();
            let missed =
                publisher.missed.insert(self.number, Touched::default()).unwrap_or_default();
            let view = Arc::clone(&self.table.load().view);

            let changes = missed.instances().count() + missed.whole_nodes().count();
            // With many changes, this releases the lock.
            let locked = (changes <= MAX_CHANGES_LOCKED).then_some(publisher);

            match self.encoder.next(&built, &view, &missed) {
                Some(next) if next.has(part) => built = next,
                _ => return,
            }

            if let Some(mut publisher) = locked {
                let mut next = EncodedView::clone(&self.table.load());
                next.adopt(part, &built);
                return self.table.replace(&mut publisher, next, false);
            }
        }
    }
}

impl Drop for Build<'_> {
    fn drop(&mut self) {
        self.table.lock().missed.remove(&self.number);
    }
}
