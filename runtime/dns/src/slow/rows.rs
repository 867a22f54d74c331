//! Obtains the rows that a query lacks: a client agent fetches them, and the table encodes them.
//!
//! A *part* is a set of rows that are encoded together, such as the instances of one service. An `IfCached` result is an
//! error if a client agent has not fetched the necessary rows yet.
//!
//! The slow path runs on the threads that also replicate the log. So work that grows with the catalog runs on another
//! thread, and needs a permit.

use super::{Obtained, Slow};
use crate::encoded::{EncodedView, Part, QueryRequest};
use crate::other::Other;
use crate::table::Table;
use catalog::query::Resolved;
use catalog::{IfCached, View};
use rutter_core::{CatalogReader, FailoverOutcome, LastKnown};
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// How many large parts are encoded at once. With two, encoding all names of a naming scheme does not hold up queries
/// for single services.
const BUILDS: usize = 2;

/// How many large prepared queries are executed at once, and how many may wait. Further ones get SERVFAIL, so that they
/// cannot fill the slow path, which the first query for any name needs.
const EXECUTIONS: usize = 1;
const WAITING_EXECUTIONS: usize = 64;

/// The permits for expensive work.
pub(crate) struct Lanes {
    builds: Arc<Semaphore>,
    executions: Arc<Semaphore>,
    waiting_executions: Semaphore,
}

impl Default for Lanes {
    fn default() -> Lanes {
        Lanes {
            builds: Arc::new(Semaphore::new(BUILDS)),
            executions: Arc::new(Semaphore::new(EXECUTIONS)),
            waiting_executions: Semaphore::new(WAITING_EXECUTIONS),
        }
    }
}

/// How expensive it is to obtain some rows.
#[derive(Debug, Clone, Copy)]
enum Cost {
    /// Cheap enough to run on the calling thread.
    Small,
    /// Large once; the table keeps the result.
    Build,
    /// Large for each response.
    Execution,
}

impl Cost {
    fn of_part(table: &Table, view: &View, part: &Part) -> Cost {
        let encoded = table.load();

        // A node that the DNS token may not read is treated like a missing node, and that case encodes all nodes.
        let is_hidden =
            matches!(part, Part::Node(node) if !encoded.permissions.node_read(node.as_str()));
        let is_large = is_hidden || part.is_large(view);

        if !is_large || encoded.has(part) {
            Cost::Small
        } else if encoded.would_evict(part) {
            // Clients of a template can use more names in turn than are kept, so that each of their queries is a miss.
            Cost::Execution
        } else {
            Cost::Build
        }
    }

    fn of_query(table: &Table, view: &View, request: &QueryRequest) -> IfCached<Cost> {
        match request.resolve(view)? {
            Ok(query) => Cost::of_resolved(table, view, &query),
            Err(_) => Ok(Cost::Small),
        }
    }

    fn of_resolved(table: &Table, view: &View, query: &Resolved<'_>) -> IfCached<Cost> {
        if let Some(part) = table.encoder().query_part(query)? {
            return Ok(Cost::of_part(table, view, &part));
        }

        // A search for proxies reads all instances of the mesh.
        let is_large =
            query.service.connect || Part::Service(query.service_key().service).is_large(view);
        Ok(if is_large { Cost::Execution } else { Cost::Small })
    }
}

impl Lanes {
    /// Runs small work at once, and large work on a blocking thread once it has a permit.
    /// Returns `None` if too many executions are waiting, or if the work panics.
    async fn run<T: Send + 'static>(
        &self,
        cost: Cost,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let permit = match cost {
            Cost::Small => return Some(work()),
            Cost::Build => Arc::clone(&self.builds).acquire_owned().await.ok()?,
            Cost::Execution => {
                let _waiting = self.waiting_executions.try_acquire().ok()?;
                Arc::clone(&self.executions).acquire_owned().await.ok()?
            }
        };

        // The work goes on if the query times out, so the permit must last as long as the work does.
        let with_permit = move || {
            let _permit = permit;
            work()
        };
        tokio::task::spawn_blocking(with_permit).await.ok()
    }
}

impl Slow {
    /// The table and the reader of another datacenter, or else of this one.
    fn table_and_reader<'s>(
        &'s self,
        datacenter: Option<&'s Other>,
    ) -> (&'s Arc<Table>, &'s dyn CatalogReader) {
        match datacenter {
            Some(other) => (&other.table, &*other.reader),
            None => (&self.table, &*self.own),
        }
    }

    /// Calls `attempt`, and again after fetching the rows that it lacked, until it has a result.
    /// Returns `None` if that fails or takes too long.
    async fn in_time<T, F: Future<Output = IfCached<Option<T>>>>(
        &self,
        reader: &dyn CatalogReader,
        attempt: impl FnMut(Arc<View>) -> F,
    ) -> Option<T> {
        let extra_fetches = 0;
        let evaluation =
            rutter_core::evaluate_async(reader, reader.view(), self.hold, extra_fetches, attempt);
        timeout(self.hold, evaluation).await.ok()?.ok()?
    }

    /// Adds a part to `rows`, which the query has obtained so far, or else to a copy of the table.
    /// Returns `None` if the part cannot be obtained in time.
    pub(super) async fn add_part(
        &self,
        obtained: &mut Obtained,
        rows: Option<EncodedView>,
        part: Part,
    ) -> Option<EncodedView> {
        let (table, reader) = self.table_and_reader(obtained.datacenter.as_ref());
        let attempt = |view: Arc<View>| {
            let cost = Cost::of_part(table, &view, &part);
            let table = Arc::clone(table);
            let part = part.clone();
            async move {
                self.lanes.run(cost, move || table.with_part_of(&view, &part)).await.transpose()
            }
        };
        let with_part = self.in_time(reader, attempt).await;

        let mut rows = rows.unwrap_or_else(|| EncodedView::clone(&table.load()));
        match (with_part, &part) {
            (Some(with_part), _) => {
                rows.adopt(&part, &with_part);

                // The part may come from a newer view, which is the first to show that the token does not exist.
                rows.has_unknown_token |= with_part.has_unknown_token;
            }
            // Most reverse lookups are for addresses outside the catalog. The recursors can answer them even while no
            // server is reachable.
            (None, Part::Address(ip)) if self.settings.load().recurses => {
                rows.ignore_address(*ip);
                obtained.lacks_address = true;
            }
            (None, _) => return None,
        }
        Some(rows)
    }

    /// Like [`Slow::add_part`], for the result of a prepared query.
    pub(super) async fn add_query(
        &self,
        datacenter: Option<&Other>,
        rows: Option<EncodedView>,
        request: QueryRequest,
    ) -> Option<EncodedView> {
        let (table, reader) = self.table_and_reader(datacenter);
        let attempt = |view: Arc<View>| {
            let cost = Cost::of_query(table, &view, &request);
            let base = rows.clone().unwrap_or_else(|| EncodedView::clone(&table.load()));
            let table = Arc::clone(table);
            let request = request.clone();
            async move {
                self.lanes
                    .run(cost?, move || table.with_query(&view, &base, &request))
                    .await
                    .transpose()
            }
        };
        let encoded = self.in_time(reader, attempt).await?;

        if encoded.query.as_ref().is_some_and(|query| query.is_empty) {
            return self.fail_over(datacenter, encoded, &request).await;
        }
        Some(encoded)
    }

    /// Executes a query that found no instance in its `home` datacenter in its failover datacenters, and returns the
    /// first result that has instances, or else `base`. Returns `None` if a datacenter that may have some cannot be asked.
    async fn fail_over(
        &self,
        home: Option<&Other>,
        base: EncodedView,
        request: &QueryRequest,
    ) -> Option<EncodedView> {
        let options = Arc::clone(&self.settings.load());
        let name = String::from_utf8_lossy(&options.datacenter).into_owned();
        let own = Other { name, table: Arc::clone(&self.table), reader: Arc::clone(&self.own) };
        let home = home.unwrap_or(&own);

        let others: Vec<&Other> = [&own]
            .into_iter()
            .chain(&options.others)
            .filter(|other| other.name != home.name)
            .collect();
        let readers: Vec<_> =
            others.iter().map(|other| (other.name.as_str(), &other.reader)).collect();

        let home_view = home.reader.view();
        let Ok(query) = request.resolve(&home_view).ok()? else { return Some(base) };
        let execute = |nth: usize, view: Arc<View>| {
            let table = Arc::clone(&others[nth].table);
            let cost = Cost::of_resolved(&table, &view, &query.elsewhere(&view));

            // The work may run on another thread, so it borrows nothing and resolves the query again.
            let home_view = Arc::clone(&home_view);
            let request = request.clone();
            let base = base.clone();
            let work = move || {
                let Ok(query) = request.resolve(&home_view)? else {
                    return Ok(FailoverOutcome::Empty);
                };
                let result = table.query_result(&view, &query.elsewhere(&view), &request)?;

                // The DNS token may not have been replicated there yet, and then hides all instances.
                let has_unknown_token =
                    query.row.token.is_empty() && table.encoder().permissions(&view).is_unknown();
                match result.rows.served() {
                    0 if has_unknown_token => Ok(FailoverOutcome::Unknown(nth)),
                    0 => Ok(FailoverOutcome::Empty),
                    _ => request
                        .answerable_from(&base, &view, Ok(result))
                        .map(FailoverOutcome::Found),
                }
            };

            async move { self.lanes.run(cost?, work).await.unwrap_or(Ok(FailoverOutcome::Unknown(nth))) }
        };

        match rutter_core::fail_over(&query, &readers, LastKnown::Accepted, execute).await {
            FailoverOutcome::Found(encoded) => Some(encoded),
            FailoverOutcome::Empty
                if options.awaits_others && query.service.failover != Default::default() =>
            {
                None
            }
            FailoverOutcome::Empty => Some(base),
            FailoverOutcome::Unknown(_) => None,
        }
    }
}
