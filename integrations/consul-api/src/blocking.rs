//! Parses the options of Consul's reads, and adds the headers about consistency and the index to responses.

use super::error;
use super::params::{self, consistency_name};
use crate::recent::Recent;
use http::header::{HeaderName, HeaderValue};
use http::{HeaderMap, StatusCode};
use model::Index;
use rutter_core::{CatalogAccess, CatalogReader, LeaderContact};
use rutter_http::answer::{Answer, Content};
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use rutter_http::read::{Body, ReadFormat, ReadOptions, ReadOutput};
use std::time::Duration;

/// Which headers the responses to a read have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadKind {
    /// Catalog and health: with the consistency.
    Catalog,
    /// The same for endpoints that Consul caches. Responses are current while there is a leader. If the client
    /// accepts a cached one, `X-Cache` states whether it sent the same request before.
    Cached,
    /// `health/service`: the same. Consul answers its blocking queries from the streaming backend, which
    /// reports no leader. Clients see this, so it is reproduced.
    Streamed,
    /// Keys: errors have no index.
    Kv,
    /// All other reads.
    Plain,
}

/// Parameters that do not change the result: its encoding, the consistency, the waiting time, and the token,
/// whose permissions are part of the cache key.
const IGNORED_PARAMETERS: &[&str] =
    &["cached", "consistent", "index", "leader", "max_stale", "pretty", "stale", "token", "wait"];

impl ReadFormat for ReadKind {
    fn options(&self, call: &Call) -> Result<ReadOptions, Problem> {
        let mut options = params::read_options(call)?;
        options.cached &= matches!(self, ReadKind::Cached | ReadKind::Streamed);
        Ok(options)
    }

    fn access<'c>(&self, call: &'c Call) -> Result<&'c CatalogAccess, Problem> {
        call.requested_datacenter()
    }

    fn is_remote(&self, call: &Call) -> bool {
        let has = |name| call.query.has(name);
        match self {
            // A client that accepts stale values wants them in an outage too.
            ReadKind::Kv => has("keys") || has("recurse") && !has("stale"),
            _ => call.endpoint.pattern == "/v1/catalog/services",
        }
    }

    fn ignored(&self) -> &'static [&'static str] {
        IGNORED_PARAMETERS
    }

    /// A key's index is that of its rows. For other reads, Consul keeps the index of an unchanged result.
    fn follows_rows(&self) -> bool {
        *self == ReadKind::Kv
    }

    /// APISIX and Spring Cloud read the instances again when the index of the list of services moves, and other clients
    /// read the values again when that of the names of keys does.
    fn signals_by_index(&self, call: &Call) -> bool {
        match self {
            ReadKind::Kv => call.query.has("keys"),
            _ => call.endpoint.pattern == "/v1/catalog/services",
        }
    }

    fn found(
        &self,
        call: &Call,
        options: &ReadOptions,
        found: ReadOutput,
        reader: &dyn CatalogReader,
    ) -> Answer {
        if found.body == Body::Absent && *self == ReadKind::Plain {
            return Answer::new(StatusCode::NOT_FOUND, Content::Nothing);
        }
        let answer = match found.body {
            list @ (Body::Json(_) | Body::Long(_)) => Answer::list(list),
            Body::Raw(value) => Answer::new(StatusCode::OK, Content::Typed("text/plain", value))
                .with(name("x-content-type-options"), HeaderValue::from_static("nosniff"))
                .with(name("content-security-policy"), HeaderValue::from_static("sandbox")),
            Body::Absent | Body::NothingBelow => {
                Answer::new(StatusCode::NOT_FOUND, Content::Nothing)
            }
        };
        let contact = options.contact(reader);
        let mut answer =
            with_meta(answer, found.index, contact, self.uses_streaming(call, options));
        if matches!(self, ReadKind::Catalog | ReadKind::Cached | ReadKind::Streamed) {
            answer = answer.with(CONSISTENCY, HeaderValue::from_static(consistency_name(options)));
        }
        if options.cached {
            let age_s = contact.age.as_secs();
            answer = with_cache(answer, is_hit(call, age_s), age_s);
        }
        let is_omitted = || {
            let view = reader.view();
            view.omits_any() && view.omits(&view.authorizer(&call.token), &found.watches)
        };
        if !call.token.is_anonymous()
            && (found.filtered || !call.context.identity.server && is_omitted())
        {
            let header = name("x-consul-results-filtered-by-acls");
            answer = answer.with(header, HeaderValue::from_static("true"));
        }
        answer
    }

    fn is_repeatable(&self) -> bool {
        true
    }

    fn renew(&self, headers: &mut HeaderMap, options: &ReadOptions, age: Duration) {
        if options.consistency.is_none() {
            // A repeated read has neither `?index` nor `?near`.
            let uses_streaming = *self == ReadKind::Streamed && options.cached;
            headers.insert(KNOWN_LEADER, boolean_header(!uses_streaming));
            headers.insert(LAST_CONTACT, milliseconds_header(age));
            headers.remove(AGE);
        }

        if options.cached {
            headers.insert(CACHE, HeaderValue::from_static("HIT"));
            headers.insert(http::header::AGE, HeaderValue::from(age.as_secs()));
        }
    }

    /// An error. For most reads it has an index, because clients expect one, but no leader.
    fn failed(&self, call: &Call, options: &ReadOptions, problem: &Problem) -> Answer {
        let answer = error::answer(problem);
        let has_meta = !matches!(self, ReadKind::Streamed | ReadKind::Kv);
        match problem {
            Problem::Bad(_) | Problem::Disabled(_) => answer,
            _ if has_meta => {
                let contact = LeaderContact { has_leader: false, age: Duration::ZERO };
                with_meta(answer, Index(1), contact, self.uses_streaming(call, options))
            }
            _ => answer,
        }
    }
}

impl ReadKind {
    /// Whether Consul would use its streaming backend for this request.
    fn uses_streaming(self, call: &Call, options: &ReadOptions) -> bool {
        self == ReadKind::Streamed
            && (options.index > 0 || options.cached)
            && call.query.given("near").is_none()
    }
}

/// Whether the client sent the same request before. A response that is not current always counts as a hit, because
/// only those have an age.
fn is_hit(call: &Call, age_s: u64) -> bool {
    let Call { shared, request, query, token, .. } = call;
    shared.state(Recent::default).is_repeated(request.head.uri.path(), query, token) || age_s > 0
}

/// Adds `X-Cache`, and `Age` for a hit.
pub(crate) fn with_cache(answer: Answer, is_hit: bool, age_s: u64) -> Answer {
    if !is_hit {
        return answer.with(CACHE, HeaderValue::from_static("MISS"));
    }
    answer.with(CACHE, HeaderValue::from_static("HIT")).with(http::header::AGE, age_s.into())
}

/// Adds the headers of a read.
pub fn with_meta(
    answer: Answer,
    index: Index,
    LeaderContact { has_leader, age }: LeaderContact,
    uses_streaming: bool,
) -> Answer {
    let known = has_leader && !uses_streaming;
    let backend = if uses_streaming { "streaming" } else { "blocking-query" };
    let answer =
        if has_leader || age.is_zero() { answer } else { answer.with(AGE, age.as_secs().into()) };
    answer
        .with(INDEX, HeaderValue::from(index.0.max(1)))
        .with(KNOWN_LEADER, boolean_header(known))
        .with(LAST_CONTACT, milliseconds_header(age))
        .with(QUERY_BACKEND, HeaderValue::from_static(backend))
}

const CACHE: HeaderName = HeaderName::from_static("x-cache");
pub(crate) const INDEX: HeaderName = HeaderName::from_static("x-consul-index");
pub(crate) const KNOWN_LEADER: HeaderName = HeaderName::from_static("x-consul-knownleader");
pub(crate) const LAST_CONTACT: HeaderName = HeaderName::from_static("x-consul-lastcontact");
/// The age in seconds of a response from rows that no leader keeps up to date.
const AGE: HeaderName = HeaderName::from_static("x-rutter-age");
const QUERY_BACKEND: HeaderName = HeaderName::from_static("x-consul-query-backend");
const CONSISTENCY: HeaderName = HeaderName::from_static("x-consul-effective-consistency");

fn name(name: &'static str) -> HeaderName {
    HeaderName::from_static(name)
}

fn milliseconds_header(time: Duration) -> HeaderValue {
    match time.as_millis() {
        0 => HeaderValue::from_static("0"),
        millis => HeaderValue::from(u64::try_from(millis).unwrap_or(u64::MAX)),
    }
}

pub(crate) fn boolean_header(value: bool) -> HeaderValue {
    HeaderValue::from_static(if value { "true" } else { "false" })
}
