//! Reads: functions of one view, whose results are cached until a key that they depend on changes.
//!
//! `blocking` waits for a result to change, `follow` does so repeatedly for a stream, and `past` reads an earlier state.
//! `remote` and `search` have the server of a client agent evaluate a read. `pace` limits what an expensive blocking
//! query costs.
//! `repeat` decides whether a finished response may be sent again.

mod blocking;
mod follow;
mod options;
mod pace;
mod past;
mod remote;
mod repeat;
mod search;

pub use blocking::jitter;
pub use follow::Watcher;
pub use options::ReadOptions;
pub use past::{At, InvalidAt, time_text};
pub(crate) use repeat::{CacheHit, Preconditions};
pub use search::AtServer;

use crate::answer::{Answer, Content};
use crate::cache::{Audience, CachedRead, ReadInfo, ReadKey, ResponseCache};
use crate::call::Call;
use crate::problem::{Problem, Stop, Unverified};
use crate::scheduler::{self, Execution, OnOverload, Work};
use crate::streaming::LongList;
use crate::target::Query;
use bytes::Bytes;
use catalog::{Authorizer, NotCached, View, Watch};
use http::{HeaderMap, StatusCode};
use model::{Index, Tenant};
use pace::Pace;
use rutter_core::{CatalogAccess, CatalogReader, KeyVersions, ReadError};
use std::sync::Arc;
use std::time::Duration;

/// The input of a read.
pub struct ReadInput<'c> {
    /// The catalog at one index.
    pub view: &'c Arc<View>,
    /// The caller's permissions.
    pub auth: &'c Authorizer,
    /// The request.
    pub call: &'c Call,
}

impl ReadInput<'_> {
    /// The tenant whose rows are read.
    pub fn tenant(&self) -> Tenant {
        self.auth.tenant()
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
    /// Whether rows were omitted because of the caller's permissions.
    pub filtered: bool,
}

/// The body of a response to a read.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Body {
    /// 200 with JSON.
    Json(Bytes),
    /// 200 with a long list in JSON, which consists of chunks.
    Long(Arc<LongList>),
    /// 200 with a raw value, which browsers must not interpret as a page.
    Raw(Bytes),
    /// 404 without a body. Those for keys have an index, others do not.
    Absent,
    /// The same for an empty list of keys. A blocking query on it returns at the next change of the keys that
    /// it watches, as in Consul, even if the list is still empty.
    NothingBelow,
}

/// What the index of a result depends on. It has no [`Call`], because a repeated read is answered without one.
pub struct IndexInput<'c> {
    /// The catalog at one index.
    pub view: &'c View,
    /// The tenant whose rows are read.
    pub tenant: Tenant,
    /// The query string.
    pub query: &'c Query,
    /// The rest of the path after the route's prefix, decoded.
    pub rest: &'c [u8],
}

/// Returns the index of a result without evaluating the read.
pub type IndexOf = fn(&IndexInput) -> Result<Index, Stop>;

/// Returns whether permissions hide nothing that a request could return, whatever the catalog contains.
pub type SeesAll = fn(&Authorizer, &Call) -> bool;

/// A read, as declared in a table of routes.
#[derive(Clone, Copy)]
pub struct Read {
    /// The read itself. It has no clock, takes no locks and never waits.
    pub evaluate: fn(&ReadInput) -> Result<ReadOutput, Stop>,
    /// How its requests are parsed and its results sent.
    pub format: &'static dyn ReadFormat,
    /// Returns its index in a view. Only for reads whose responses can be cached: they depend on nothing but
    /// the view, the path, the parameters and the caller's permissions.
    pub index: Option<IndexOf>,
    /// The callers for which this is true share their cached responses. It must imply every permission that `evaluate`
    /// checks.
    pub sees_all: SeesAll,
    /// Whether it examines much more than it returns, so that it always needs a permit.
    pub searches: bool,
    /// Runs before the evaluation, for a read that finds its datacenter in the path.
    pub prepare: Option<Prepare>,
    /// How a client agent has its server answer, for a read that needs the history or the whole catalog.
    pub at_server: Option<AtServer>,
}

/// Changes a request before it is evaluated.
pub type Prepare = fn(&mut Call) -> rutter_core::BoxFuture<'_, Result<(), Problem>>;

impl Read {
    /// A read whose responses are not cached.
    pub const fn new(
        format: &'static dyn ReadFormat,
        evaluate: fn(&ReadInput) -> Result<ReadOutput, Stop>,
    ) -> Read {
        Read {
            evaluate,
            format,
            index: None,
            sees_all: |_, _| false,
            searches: false,
            prepare: None,
            at_server: None,
        }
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
    fn elsewhere<'c>(
        &self,
        _call: &'c Call,
    ) -> Option<rutter_core::BoxFuture<'c, Option<Result<ReadOutput, Problem>>>> {
        None
    }

    /// Whether the result may be much smaller than its rows, or is often read only once. A client agent then has its server
    /// evaluate it, unless the rows are few.
    fn is_remote(&self, _call: &Call) -> bool {
        false
    }

    /// Parameters that do not change the result.
    fn ignored(&self) -> &'static [&'static str] {
        &[]
    }

    /// Whether an unchanged response gets a new index if its rows have one.
    fn follows_rows(&self) -> bool {
        false
    }

    /// Whether clients use the index of this read as a signal. A blocking query then returns when the index has moved,
    /// even with the same result.
    fn signals_by_index(&self, _call: &Call) -> bool {
        false
    }

    /// The response with the result.
    fn found(
        &self,
        call: &Call,
        _: &ReadOptions,
        found: ReadOutput,
        _: &dyn CatalogReader,
    ) -> Answer {
        match found.body {
            list @ (Body::Json(_) | Body::Long(_)) => Answer::list(list),
            Body::Raw(value) => Answer::new(StatusCode::OK, Content::Typed("text/plain", value)),
            Body::Absent | Body::NothingBelow => {
                call.dialect().refuse(&Problem::Absent(call.name()))
            }
        }
    }

    /// Whether a cached response may be sent again with its headers, after [`ReadFormat::renew`] has updated them.
    ///
    /// Neither the read nor its dialect may then depend on the client's address, or on other headers of the request than
    /// `Accept-Encoding`, `Authorization`, `Cache-Control` and those that begin with `X-Consul-` or `X-Rutter-`.
    fn is_repeatable(&self) -> bool {
        false
    }

    /// Updates the headers of a response that is sent again. There is a leader, which last confirmed the view `age` ago.
    fn renew(&self, _headers: &mut HeaderMap, _: &ReadOptions, _age: Duration) {}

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
    if let Some(prepare) = read.prepare
        && let Err(problem) = prepare(&mut call).await
    {
        return read.format.failed(&call, &options, &problem);
    }

    call.hints.searches |= options.at.is_some();
    let mut request = ReadRequest::new(call, read, options);
    let access = match read.format.access(&request.call).cloned() {
        Ok(access) => access,
        Err(problem) => return request.failed(&problem),
    };

    match read.at_server {
        Some(at_server) if request.call.may_search_at_server() => {
            Box::pin(request.answer_search(at_server, &*access.reader)).await
        }
        _ => request.answer_here(&*access.reader).await,
    }
}

/// The outcome of [`answer_at_once`].
pub(crate) enum AtOnce {
    /// The body came from the cache, and the same request may get the same response again.
    Repeatable(Answer, CacheHit),
    Answered(Answer),
    /// The request has to go through [`answer`].
    MustWait(Box<Call>),
}

/// Responds to a read that needs neither waiting nor other servers. The request has no index, the leader's
/// lease is valid, and the response is cached or was small the last time.
pub(crate) fn answer_at_once(call: Box<Call>, read: &Read) -> AtOnce {
    let Ok(options) = read.format.options(&call) else { return AtOnce::MustWait(call) };
    if options.index > 0
        || options.at.is_some()
        || read.prepare.is_some()
        || read.at_server.is_some()
        || read.format.elsewhere(&call).is_some()
    {
        return AtOnce::MustWait(call);
    }

    ReadRequest::new(call, read, options).answer_at_once()
}

/// The most sets of rows that a read needs if a server may evaluate it instead.
const SMALL_FETCHES: usize = 3;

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
type Lookup = fn(&ResponseCache, &ReadKey, &KeyVersions, Index) -> Option<CachedRead>;

/// A result from the cache, and how long it is valid.
struct CachedOutput {
    output: ReadOutput,
    info: Arc<ReadInfo>,
}

struct ReadRequest<'d> {
    call: Box<Call>,
    read: &'d Read,
    options: ReadOptions,
    /// What happens if there is no permit. A request that has waited for a change is not rejected because of a
    /// full queue.
    on_overload: OnOverload,
    /// Whether a client agent fetches rows for it only if they are few.
    holds_only_small: bool,
    /// The size of its last result, if it has been evaluated before.
    previous_size: Option<usize>,
    pace: Pace,
}

impl<'d> ReadRequest<'d> {
    fn new(call: Box<Call>, read: &'d Read, options: ReadOptions) -> ReadRequest<'d> {
        ReadRequest {
            call,
            read,
            options,
            on_overload: OnOverload::Reject,
            holds_only_small: false,
            previous_size: None,
            pace: Pace::default(),
        }
    }

    /// Responds from this node's rows, which a client agent fetches unless they are too many.
    async fn answer_here(&mut self, reader: &dyn CatalogReader) -> Answer {
        if let Some(at) = self.options.at {
            // Boxed, so that the futures of blocking queries stay small.
            return Box::pin(self.answer_at(at, reader)).await;
        }

        self.holds_only_small = self.prefers_server();
        match self.wait(reader).await {
            Err(problem @ Problem::Read(ReadError::TooLarge(_) | ReadError::NotCached(_)))
                if self.call.may_forward() =>
            {
                let answered = Box::pin(self.answer_remotely(problem, reader)).await;
                answered.unwrap_or_else(|problem| self.failed(&problem))
            }
            Ok(found) => {
                let better = match self.read.format.elsewhere(&self.call) {
                    Some(elsewhere) => elsewhere.await,
                    None => None,
                };
                match better.unwrap_or(Ok(found)) {
                    Ok(found) => self.found(found, reader),
                    Err(problem) => self.failed(&problem),
                }
            }
            Err(problem) => self.failed(&problem),
        }
    }

    fn answer_at_once(self) -> AtOnce {
        let format = self.read.format;
        let Ok(access) = format.access(&self.call) else { return AtOnce::MustWait(self.call) };
        let reader = &*access.reader;
        let since = reader.marks().map_or(0, KeyVersions::shown);
        let Some(view) = self.options.view_at_once(reader) else {
            return AtOnce::MustWait(self.call);
        };

        if let Some(index_of) = self.read.index
            && let Some(cached) = self.cached_with_info(&view, reader, ResponseCache::find_read)
        {
            let CachedOutput { output, info } = cached;
            let index = output.index;
            let answer = self.found(output, reader);
            if !format.is_repeatable() || !info.until_changed || self.call.remote.is_some() {
                return AtOnce::Answered(answer);
            }

            let ReadRequest { call, options, .. } = self;
            let hit = CacheHit { call, format, index_of, options, view, info, index };
            return AtOnce::Repeatable(answer, hit);
        }

        let auth = view.authorizer(&self.call.token);
        let evaluated =
            self.call.scheduler.evaluate_at_once(self.work(&auth), || self.evaluate(&view));
        match evaluated {
            Some(Ok(found)) => {
                AtOnce::Answered(self.found(self.store(found, &view, since, reader), reader))
            }
            Some(Err(_)) | None => AtOnce::MustWait(self.call),
        }
    }

    /// Evaluates the read with the required consistency. Also returns the index of the view.
    async fn evaluate_current(
        &mut self,
        reader: &dyn CatalogReader,
    ) -> Result<(ReadOutput, Index), Problem> {
        let since = reader.marks().map_or(0, KeyVersions::shown);
        let view = self.options.view(reader).await?;
        let (found, at) = self.evaluate_at(view, since, reader).await?;

        self.previous_size = Some(scheduler::size(&found.body));
        Ok((found, at))
    }

    /// Takes the result from the cache or evaluates the read, and obtains data that this node does not have.
    /// `since` is the number of views that had been published before `view` was loaded.
    async fn evaluate_at(
        &self,
        mut view: Arc<View>,
        since: u64,
        reader: &dyn CatalogReader,
    ) -> Result<(ReadOutput, Index), Problem> {
        if self.read.index.is_some()
            && let Some(found) = self.cached(&view, reader, ResponseCache::find_read)
        {
            return Ok((found, view.index()));
        }
        let limit = self.call.context.settings.hold_limit;
        let scheduler = &self.call.scheduler;
        let attempt = |view: Arc<View>| async move {
            let find_made = || self.cached(&view, reader, ResponseCache::peek);
            let make = |execution| self.make(execution, &view, since, reader);
            let auth = view.authorizer(&self.call.token);
            let evaluation =
                scheduler.evaluate(self.work(&auth), self.on_overload, find_made, make);
            Stop::if_cached(evaluation.await.map(|found| (found, view.index())))
        };
        for _ in 0..if self.holds_only_small { SMALL_FETCHES } else { 0 } {
            match attempt(view).await {
                Ok(result) => return result,
                Err(NotCached(rows)) => view = reader.hold_small(rows, limit).await?,
            }
        }
        rutter_core::evaluate_async(reader, view, limit, 0, attempt).await?
    }

    /// Makes and caches the result, or uses that of a concurrent request for the same read.
    fn make(
        &self,
        execution: Execution,
        view: &Arc<View>,
        since: u64,
        reader: &dyn CatalogReader,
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
    fn cached(
        &self,
        view: &Arc<View>,
        reader: &dyn CatalogReader,
        lookup: Lookup,
    ) -> Option<ReadOutput> {
        Some(self.cached_with_info(view, reader, lookup)?.output)
    }

    fn cached_with_info(
        &self,
        view: &Arc<View>,
        reader: &dyn CatalogReader,
        lookup: Lookup,
    ) -> Option<CachedOutput> {
        let auth = view.authorizer(&self.call.token);
        let read = lookup(&self.call.cache, &self.read_key(&auth), reader.marks()?, view.index())?;
        let CachedRead { body, info } = read;
        self.pace.note(info.cost);

        let index = if info.at == view.index() { info.index } else { self.index_in(view, &auth)? };
        let output =
            ReadOutput { body, index, watches: info.watches.clone(), filtered: info.filtered };
        Some(CachedOutput { output, info })
    }

    /// The index of the result in a view, if the read can tell it without being evaluated.
    fn index_in(&self, view: &View, auth: &Authorizer) -> Option<Index> {
        let Call { query, rest, .. } = &*self.call;
        (self.read.index?)(&IndexInput { view, tenant: auth.tenant(), query, rest }).ok()
    }

    /// Caches a result, or shares it with concurrent requests.
    fn store(
        &self,
        found: ReadOutput,
        view: &Arc<View>,
        since: u64,
        reader: &dyn CatalogReader,
    ) -> ReadOutput {
        if self.options.at.is_some() {
            return found;
        }
        let Some(marks) = reader.marks() else {
            return found;
        };
        if !matches!(found.body, Body::Json(_) | Body::Long(_)) {
            return found;
        }
        let auth = view.authorizer(&self.call.token);
        // Some parameters make the result depend on more rows, so that its index differs from the one that
        // `index` returns.
        let read_index = self.index_in(view, &auth);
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
            cost: self.pace.cost(),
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
            previous_size: self.previous_size,
        }
    }

    fn read_key<'k>(&'k self, auth: &Authorizer) -> ReadKey<'k> {
        let sees_all = !auth.is_enforced() || (self.read.sees_all)(auth, &self.call);
        ReadKey {
            path: self.call.request.head.uri.path(),
            query: &self.call.query,
            ignored: self.read.format.ignored(),
            audience: Audience::of(auth, sees_all),
        }
    }

    fn evaluate(&self, view: &Arc<View>) -> Result<ReadOutput, Stop> {
        let auth = view.authorizer(&self.call.token);
        if auth.is_unknown() && !self.call.dialect().is_open(self.call.endpoint) {
            return Err(Problem::Unverified(Unverified::Unknown).into());
        }
        let evaluate =
            |view| (self.read.evaluate)(&ReadInput { view, auth: &auth, call: &self.call });
        match self.options.at {
            None if self.options.index > 0 => self.pace.measure(|| evaluate(view)),
            None => evaluate(view),
            Some(at) => evaluate(&at.view(view)?),
        }
    }

    fn found(&self, found: ReadOutput, reader: &dyn CatalogReader) -> Answer {
        self.read.format.found(&self.call, &self.options, found, reader)
    }

    fn failed(&self, problem: &Problem) -> Answer {
        let explained = self
            .call
            .caller
            .as_ref()
            .map(|caller| caller.explain(problem.clone(), &self.call.context));
        let problem = explained.as_ref().unwrap_or(problem);
        self.call.context.metrics.count_rejection(problem);

        let answer = self.read.format.failed(&self.call, &self.options, problem);
        if self.read.at_server.is_some() && self.call.is_forwarded() {
            return search::mark_as_final(answer);
        }
        answer
    }
}
