//! Reads, and blocking queries that wait for their result to change (law 2).
//!
//! A read returns the catalog keys that its result depends on. If the request has an index that is not older
//! than the result's, it waits until one of those keys changes, evaluates the read again, and responds only
//! if the result differs. When its time is over, it evaluates the read once more with the requested
//! consistency. An unchanged result keeps its index, so that changes of unrelated rows do not affect it. The
//! exception is an empty list of keys, see [`Body::NothingBelow`].

mod follow;
mod options;
mod past;

pub use follow::Follower;
pub use options::ReadOptions;
pub use past::{At, time_text};

use crate::answer::{Answer, Content};
use crate::cache::{CachedRead, ReadInfo, ReadKey, ResponseCache, WaiterGroup};
use crate::call::Call;
use crate::imported::{FOREIGN_WAIT, catch_up, is_imported};
use crate::long::{LongList, Recipients};
use crate::meters::Wake;
use crate::problem::{Problem, Stop, Unverified};
use crate::scheduler::{Execution, OnOverload, Work};
use bytes::Bytes;
use catalog::{Authorizer, View, Watch};
use http::StatusCode;
use model::{Index, Tenant};
use seams::{CatalogAccess, Consistency, Marks, ReadError, Reader};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};
use uuid::Uuid;

/// The input of a read.
pub struct ReadInput<'c> {
    /// The catalog at one index.
    pub view: &'c Arc<View>,
    /// The caller's rights.
    pub auth: &'c Authorizer,
    /// The request.
    pub call: &'c Call,
}

impl ReadInput<'_> {
    /// The tenant whose rows are read.
    pub fn tenant(&self) -> Tenant {
        self.auth.tenant()
    }

    /// The rest of the path after the route's prefix. If it is empty, the request is rejected with `Missing
    /// WHAT`.
    pub fn name(&self, what: &str) -> Result<String, Problem> {
        match self.call.name() {
            name if name.is_empty() => Err(Problem::Bad(format!("Missing {what}"))),
            name => Ok(name),
        }
    }
}

/// The result of a read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReadOutput {
    /// The response's body.
    pub body: Body,
    /// The index of its last change.
    pub index: Index,
    /// The keys whose changes affect it.
    pub watches: Vec<Watch>,
    /// Whether rows were omitted because of the caller's rights.
    pub filtered: bool,
}

/// The body of a response to a read.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Body {
    /// 200 with JSON.
    Json(Bytes),
    /// 200 with a long list in JSON, which is rendered while it is sent.
    Long(Arc<LongList>),
    /// 200 with a raw value, which browsers must not interpret as a page.
    Raw(Bytes),
    /// 404 without a body. Those for keys have an index, others do not.
    Absent,
    /// The same for an empty list of keys. A blocking query on it returns at the next change of the keys that
    /// it watches, as in Consul, even if the list is still empty.
    NothingBelow,
}

/// Returns the index of a result without evaluating the read.
pub type IndexOf = fn(&ReadInput) -> Result<Index, Stop>;

/// A read, as declared in a table of routes.
#[derive(Clone, Copy)]
pub struct Read {
    /// The read itself. It has no clock, takes no locks and never waits.
    pub evaluate: fn(&ReadInput) -> Result<ReadOutput, Stop>,
    /// How its requests are parsed and its results sent.
    pub format: &'static dyn ReadFormat,
    /// Returns its index in a view. Only for reads whose responses can be cached: they depend on nothing but
    /// the view, the path, the parameters and the caller's rights.
    pub index: Option<IndexOf>,
    /// Whether it examines much more than it returns, so that it always needs a permit.
    pub searches: bool,
}

impl Read {
    /// A read whose responses are not cached.
    pub const fn new(
        format: &'static dyn ReadFormat,
        evaluate: fn(&ReadInput) -> Result<ReadOutput, Stop>,
    ) -> Read {
        Read { evaluate, format, index: None, searches: false }
    }
}

/// How requests for a read are parsed, and how its result is sent. The defaults are for an API without
/// blocking queries that reads this node's own datacenter.
pub trait ReadFormat: Send + Sync {
    /// Parses the request's options.
    fn options(&self, _call: &Call) -> Result<ReadOptions, Problem> {
        Ok(ReadOptions::default())
    }

    /// The catalog that the request reads.
    fn access<'c>(&self, call: &'c Call) -> Result<&'c CatalogAccess, Problem> {
        Ok(call.here())
    }

    /// For a request that may have a better result in other datacenters: looks for that.
    fn elsewhere<'c>(&self, _call: &'c Call) -> Option<seams::BoxFuture<'c, Option<ReadOutput>>> {
        None
    }

    /// Parameters that do not change the result.
    fn ignored(&self) -> &'static [&'static str] {
        &[]
    }

    /// Whether an unchanged response gets a new index if its rows have one.
    fn follows_rows(&self) -> bool {
        false
    }

    /// The response with the result.
    fn found(&self, call: &Call, _: &ReadOptions, found: ReadOutput, _: &dyn Reader) -> Answer {
        match found.body {
            list @ (Body::Json(_) | Body::Long(_)) => Answer::list(list),
            Body::Raw(value) => Answer::new(StatusCode::OK, Content::Typed("text/plain", value)),
            Body::Absent | Body::NothingBelow => {
                call.dialect().refuse(&Problem::Absent(call.name()))
            }
        }
    }

    /// The response if the read failed.
    fn failed(&self, call: &Call, _: &ReadOptions, problem: &Problem) -> Answer {
        call.dialect().refuse(problem)
    }
}

/// Responds to a read, and waits for a change if the request has an index.
pub async fn answer(mut call: Box<Call>, read: &Read) -> Answer {
    let options = match read.format.options(&call) {
        Ok(options) => options,
        Err(problem) => return call.dialect().refuse(&problem),
    };
    call.hints.searches |= options.at.is_some();
    let mut request = ReadRequest::new(call, read, options);
    let access = match read.format.access(&request.call).cloned() {
        Ok(access) => access,
        Err(problem) => return request.failed(&problem),
    };
    if let Some(at) = options.at {
        // Boxed, so that the futures of blocking queries stay small.
        return Box::pin(request.answer_at(at, &*access.reader)).await;
    }
    match request.wait(&*access.reader).await {
        Ok(found) => {
            let better = match read.format.elsewhere(&request.call) {
                Some(elsewhere) => elsewhere.await,
                None => None,
            };
            request.found(better.unwrap_or(found), &*access.reader)
        }
        Err(problem) => request.failed(&problem),
    }
}

/// Responds to a read that needs neither waiting nor other servers. The request has no index, the leader's
/// lease is valid, and the response is cached or was small the last time. Returns all other requests.
pub fn answer_at_once(call: Box<Call>, read: &Read) -> Result<Answer, Box<Call>> {
    let Ok(options) = read.format.options(&call) else { return Err(call) };
    if options.index > 0 || options.at.is_some() || read.format.elsewhere(&call).is_some() {
        return Err(call);
    }
    let request = ReadRequest::new(call, read, options);
    request.answer_at_once().ok_or(request.call)
}

/// What a blocking query remembers of its previous result. The result itself may be large and is dropped.
struct PreviousResult {
    fingerprint: u64,
    index: Index,
    watches: Vec<Watch>,
    /// The index of the view that it was evaluated on.
    at: Index,
    /// Whether the response is large enough to be shared.
    is_large: bool,
}

impl PreviousResult {
    fn of(found: ReadOutput, fingerprint: u64, at: Index) -> PreviousResult {
        let is_large = is_large(&found.body);
        PreviousResult { fingerprint, index: found.index, watches: found.watches, at, is_large }
    }
}

/// Responses of at least this size are shared by concurrent requests for them.
const LARGE: usize = 64 << 10;

fn is_large(body: &Body) -> bool {
    match body {
        Body::Json(json) => json.len() >= LARGE,
        Body::Long(_) => true,
        Body::Raw(_) | Body::Absent | Body::NothingBelow => false,
    }
}

/// How the cache is searched: with or without counting a hit or a miss.
type Lookup = fn(&ResponseCache, &ReadKey, &Marks, Index) -> Option<CachedRead>;

struct ReadRequest<'d> {
    call: Box<Call>,
    read: &'d Read,
    options: ReadOptions,
    /// What happens if there is no permit. A request that has waited for a change is not rejected because of a
    /// full queue.
    on_overload: OnOverload,
    /// The index of the view of the last evaluation.
    evaluated_at: Index,
}

impl<'d> ReadRequest<'d> {
    fn new(call: Box<Call>, read: &'d Read, options: ReadOptions) -> ReadRequest<'d> {
        ReadRequest { call, read, options, on_overload: OnOverload::Reject, evaluated_at: Index(0) }
    }

    fn answer_at_once(&self) -> Option<Answer> {
        let call = &self.call;
        let reader = &*self.read.format.access(call).ok()?.reader;
        let since = reader.marks().map_or(0, Marks::shown);
        let view = match self.options.consistency {
            None if self.options.accepts_view_of(reader) => reader.view(),
            Some(Consistency::Default) => reader.leased()?,
            _ => return None,
        };
        if self.read.index.is_some()
            && let Some(found) = self.cached(&view, reader, ResponseCache::find_read)
        {
            return Some(self.found(found, reader));
        }
        let auth = view.authorizer(&call.token);
        let work = self.work(&auth);
        let found = call.scheduler.evaluate_at_once(work, || self.evaluate(&view))?.ok()?;
        Some(self.found(self.store(found, &view, since, reader), reader))
    }

    async fn wait(&mut self, reader: &dyn Reader) -> Result<ReadOutput, Problem> {
        if self.options.consistency.is_none() && self.options.index > reader.view().index().0 {
            // The client got this index from another server, so an older result would go back in time.
            Box::pin(catch_up(reader, Index(self.options.index), self.options.wait)).await;
        }
        let (found, at) = self.evaluate_current(reader).await?;
        if self.options.index == 0 || found.index.0 > self.options.index {
            return Ok(found);
        }
        self.on_overload = OnOverload::Wait;
        self.call.request.waits();
        let fingerprint = self.fingerprint(&found.body, Recipients::None).await;
        let previous = PreviousResult::of(found, fingerprint, at);
        // The client may have its index from the system that was imported. It would miss all changes while it waits.
        if previous.index.0 < self.options.index && Box::pin(is_imported(reader)).await {
            self.options.wait = self.options.wait.min(FOREIGN_WAIT);
        }
        self.wait_on(reader, previous).await
    }

    async fn wait_on(
        &mut self,
        reader: &dyn Reader,
        mut previous: PreviousResult,
    ) -> Result<ReadOutput, Problem> {
        let deadline = Instant::now() + self.options.wait + jitter(self.options.wait);
        let shared = Arc::clone(&self.call.shared);
        let meters = &shared.context.meters;
        let mut waiting = None;
        loop {
            // The order is subscribe, evaluate, wait, so that no change is missed. If no view was published
            // since the last evaluation, that one is still valid.
            let mut subscription = reader.subscribe(&previous.watches);
            if self.call.caller.is_some() {
                subscription.extend(&[self.call.token.watch()]);
            }
            let mut must_evaluate = reader.view().index() != previous.at;
            let mut is_touched = false;
            let mut group = self.join_group(&previous, reader);
            // The metric counts the request only from here on, because now only a change of its keys wakes
            // it.
            waiting.get_or_insert_with(|| meters.track_waiting());
            loop {
                if must_evaluate {
                    let (now, at) = self.evaluate_current(reader).await?;
                    if let Some(group) = &group {
                        group.set(&now.body);
                    }
                    let others = group.as_ref().is_some_and(|group| Arc::strong_count(group) > 1);
                    let recipients = if others { Recipients::Many } else { Recipients::One };
                    let fingerprint = self.fingerprint(&now.body, recipients).await;
                    let returns_unchanged = is_touched && now.body == Body::NothingBelow;
                    if returns_unchanged || self.has_changed(&previous, &now, fingerprint) {
                        meters.count_wake(Wake::Changed);
                        return Ok(now);
                    }
                    meters.count_wake(Wake::Unchanged);
                    if self.update_previous(&mut previous, now, at) {
                        break;
                    }
                    group = self.join_group(&previous, reader);
                }
                tokio::select! {
                    () = subscription.changed() => (must_evaluate, is_touched) = (true, true),
                    () = sleep_until(deadline) => return self.evaluate_at_timeout(reader, &previous).await,
                    () = self.call.ending.cancelled() => return Err(ReadError::Stopped.into()),
                }
            }
        }
    }

    /// Joins the requests that wait for the same read, if its response is large enough to be shared.
    fn join_group(
        &self,
        previous: &PreviousResult,
        reader: &dyn Reader,
    ) -> Option<Arc<WaiterGroup>> {
        let auth = reader.view().authorizer(&self.call.token);
        previous.is_large.then(|| self.call.cache.join(&self.read_key(&auth)))
    }

    /// Updates what is remembered of an unchanged result. Returns whether its keys changed, which requires a
    /// new subscription.
    fn update_previous(&self, previous: &mut PreviousResult, now: ReadOutput, at: Index) -> bool {
        previous.at = at;
        // Otherwise the index may be that of a whole table, which unrelated changes increase.
        if self.read.format.follows_rows() {
            previous.index = now.index;
        }
        let moved = now.watches != previous.watches;
        previous.watches = now.watches;
        moved
    }

    /// Whether the result has changed. If the request's index is higher than the catalog's, the client has
    /// seen another history, and the query waits until the catalog has reached it.
    fn has_changed(&self, previous: &PreviousResult, now: &ReadOutput, fingerprint: u64) -> bool {
        now.index.0 >= self.options.index && fingerprint != previous.fingerprint
    }

    /// A hash of the body, by which changes are detected.
    async fn fingerprint(&self, body: &Body, recipients: Recipients) -> u64 {
        match body {
            Body::Long(list) => list.fingerprint(recipients).await,
            body => self.call.cache.fingerprint(body),
        }
    }

    /// Evaluates the read when the time is over. An unchanged result keeps its index. If the required
    /// consistency needs a leader and there is none, this is an error.
    async fn evaluate_at_timeout(
        &mut self,
        reader: &dyn Reader,
        previous: &PreviousResult,
    ) -> Result<ReadOutput, Problem> {
        self.call.context.meters.count_wake(Wake::TimedOut);
        let (now, _) = self.evaluate_current(reader).await?;
        let is_same = self.fingerprint(&now.body, Recipients::One).await == previous.fingerprint;
        let index = if is_same { previous.index } else { now.index };
        Ok(ReadOutput { index, ..now })
    }

    /// Evaluates the read with the required consistency. Also returns the index of the view.
    async fn evaluate_current(
        &mut self,
        reader: &dyn Reader,
    ) -> Result<(ReadOutput, Index), Problem> {
        let since = reader.marks().map_or(0, Marks::shown);
        let view = self.options.view(reader).await?;
        let (found, at) = self.evaluate_at(view, since, reader).await?;
        self.evaluated_at = at;
        Ok((found, at))
    }

    /// Takes the result from the cache or evaluates the read, and obtains data that this node does not have.
    /// `since` is the number of views that had been published before `view` was loaded.
    async fn evaluate_at(
        &self,
        mut view: Arc<View>,
        since: u64,
        reader: &dyn Reader,
    ) -> Result<(ReadOutput, Index), Problem> {
        if self.read.index.is_some()
            && let Some(found) = self.cached(&view, reader, ResponseCache::find_read)
        {
            return Ok((found, view.index()));
        }
        let limit = self.call.context.settings.hold_limit;
        let scheduler = &self.call.scheduler;
        let mut fetches = 0;
        loop {
            let find_made = || self.cached(&view, reader, ResponseCache::peek);
            let make = |execution| self.make(execution, &view, since, reader);
            let auth = view.authorizer(&self.call.token);
            let evaluation =
                scheduler.evaluate(self.work(&auth), self.on_overload, find_made, make);
            let missing = match evaluation.await {
                Ok(found) => return Ok((found, view.index())),
                Err(Stop::Problem(problem)) => return Err(problem),
                Err(Stop::NotHeld(missing)) => missing,
            };
            view = reader.hold(seams::next_fetch(missing, fetches)?, limit).await?;
            fetches += 1;
        }
    }

    /// Makes and caches the result, or uses that of a concurrent request for the same read.
    fn make(
        &self,
        execution: Execution,
        view: &Arc<View>,
        since: u64,
        reader: &dyn Reader,
    ) -> Result<ReadOutput, Stop> {
        let auth = view.authorizer(&self.call.token);
        // Only a thread that may block waits for a concurrent request. Small results are made again instead.
        let searches = self.read.searches || self.call.hints.searches;
        // A search must not hold a lock, because it yields its permit to requests that may need that lock.
        let joins_others = execution == Execution::Blocking && !searches;
        let _lock = joins_others.then(|| self.call.cache.single_flight(&self.read_key(&auth)));
        if joins_others && let Some(found) = self.cached(view, reader, ResponseCache::peek) {
            return Ok(found);
        }
        Ok(self.store(self.evaluate(view)?, view, since, reader))
    }

    /// The result from the cache, if it is valid for this view.
    fn cached(&self, view: &Arc<View>, reader: &dyn Reader, lookup: Lookup) -> Option<ReadOutput> {
        let auth = view.authorizer(&self.call.token);
        let read = lookup(&self.call.cache, &self.read_key(&auth), reader.marks()?, view.index())?;
        let CachedRead { body, info } = read;
        let index = match info.at == view.index() {
            true => info.index,
            false => (self.read.index?)(&ReadInput { view, auth: &auth, call: &self.call }).ok()?,
        };
        Some(ReadOutput { body, index, watches: info.watches.clone(), filtered: info.filtered })
    }

    /// Caches a result, or shares it with concurrent requests.
    fn store(
        &self,
        found: ReadOutput,
        view: &Arc<View>,
        since: u64,
        reader: &dyn Reader,
    ) -> ReadOutput {
        let Some(marks) = reader.marks().filter(|_| self.options.at.is_none()) else {
            return found;
        };
        if !matches!(found.body, Body::Json(_) | Body::Long(_)) {
            return found;
        }
        let auth = view.authorizer(&self.call.token);
        let input = ReadInput { view, auth: &auth, call: &self.call };
        // Some parameters make the result depend on more rows, so that its index differs from the one that
        // `index` returns.
        let read_index = self.read.index.and_then(|index| index(&input).ok());
        let until_changed = read_index == Some(found.index);
        if !until_changed && (self.read.searches || !is_large(&found.body)) {
            return found;
        }
        let info = ReadInfo {
            watches: found.watches.clone(),
            filtered: found.filtered,
            since,
            at: view.index(),
            index: found.index,
            until_changed,
        };
        let body = self.call.cache.store_read(&self.read_key(&auth), info, found.body, marks);
        ReadOutput { body, ..found }
    }

    fn work<'k>(&'k self, auth: &'k Authorizer) -> Work<'k> {
        let is_search = self.read.searches || self.call.hints.searches;
        Work {
            request_info: self.call.request_info(),
            auth: Some(auth),
            is_list: self.call.hints.lists,
            is_search,
        }
    }

    fn read_key<'k>(&'k self, auth: &'k Authorizer) -> ReadKey<'k> {
        let Call { request, query, .. } = &*self.call;
        ReadKey { path: request.head.uri.path(), query, ignored: self.read.format.ignored(), auth }
    }

    fn evaluate(&self, view: &Arc<View>) -> Result<ReadOutput, Stop> {
        let auth = view.authorizer(&self.call.token);
        if auth.is_unknown() && !self.call.dialect().is_open(self.call.endpoint) {
            return Err(Problem::Unverified(Unverified::Unknown).into());
        }
        let evaluate =
            |view| (self.read.evaluate)(&ReadInput { view, auth: &auth, call: &self.call });
        match self.options.at {
            None => evaluate(view),
            Some(at) => evaluate(&at.view(view)?),
        }
    }

    fn found(&self, found: ReadOutput, reader: &dyn Reader) -> Answer {
        self.read.format.found(&self.call, &self.options, found, reader)
    }

    fn failed(&self, problem: &Problem) -> Answer {
        let explained = self
            .call
            .caller
            .as_ref()
            .map(|caller| caller.explain(problem.clone(), &self.call.context));
        let problem = explained.as_ref().unwrap_or(problem);
        self.call.context.meters.count_rejection(problem);
        self.read.format.failed(&self.call, &self.options, problem)
    }
}

/// A random duration of up to a sixteenth of `wait`, so that requests that began together do not end
/// together.
pub fn jitter(wait: Duration) -> Duration {
    let random = Uuid::new_v4().as_u64_pair().1 & 0xffff;
    wait / 16 * u32::try_from(random).unwrap_or(0) / 0x1_0000
}
