//! Parameters that many endpoints have in common.
//!
//! Source: Consul, "HTTP API: features". Errors are checked in Consul's order.

use catalog::why::Terms;
use catalog::{Health, Token};
use gocompat::{duration, number, quote};
use http::HeaderMap;
use http::header::{AUTHORIZATION, CACHE_CONTROL, HeaderName};
use model::{Folded, TextMap};
use rutter_core::Consistency;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use rutter_http::read::{At, ReadOptions};
use rutter_http::routes::Guard;
use rutter_http::target::Query;
use std::time::Duration;

/// Which parameters of Consul Enterprise an endpoint rejects. Each can be sent as a header or as a query
/// parameter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Enterprise {
    /// None: the endpoint ignores them.
    Unread,
    /// The partition. The namespace is ignored.
    Partition,
    /// The namespace and the partition.
    Both,
}

/// A parameter of Consul Enterprise, as a header and as a query parameter.
struct Selector {
    header: HeaderName,
    /// The header in Consul's spelling.
    header_text: &'static str,
    parameter: &'static str,
    what: &'static str,
}

static NAMESPACE: Selector = Selector {
    header: HeaderName::from_static("x-consul-namespace"),
    header_text: "X-Consul-Namespace",
    parameter: "ns",
    what: "Namespaces",
};

static PARTITION: Selector = Selector {
    header: HeaderName::from_static("x-consul-partition"),
    header_text: "X-Consul-Partition",
    parameter: "partition",
    what: "Partitions",
};

impl Enterprise {
    /// Rejects unsupported parameters. As in Consul's community edition, an empty value is accepted and
    /// `default` is not.
    pub const fn guard(self) -> Guard {
        match self {
            Enterprise::Unread => |_, _| Ok(()),
            Enterprise::Partition => |query, headers| PARTITION.check(query, headers),
            Enterprise::Both => |query, headers| {
                NAMESPACE.check(query, headers)?;
                PARTITION.check(query, headers)
            },
        }
    }
}

impl Selector {
    fn check(&self, query: &Query, headers: &HeaderMap) -> Result<(), Problem> {
        let refused = |kind: &str, name: &str| {
            let what = self.what;
            let text =
                format!("Invalid {kind}: \"{name}\" - {what} are a Consul Enterprise feature");
            Err(Problem::Bad(text))
        };
        if headers.get(&self.header).is_some_and(|value| !value.is_empty()) {
            return refused("header", self.header_text);
        }
        if query.given(self.parameter).is_some() {
            return refused("query parameter", self.parameter);
        }
        Ok(())
    }
}

/// The options of a read.
pub fn read_options(call: &Call) -> Result<ReadOptions, Problem> {
    let query = &call.query;
    let (index, wait) = index_and_wait(query)?;
    check_cache_control(&call.request.head.headers)?;
    let mut stale = query.has("stale");
    let consistent = query.has("consistent");
    let cached = query.has("cached") && call.context.settings.use_cache;
    let mut most_behind = max_stale(query)?;
    stale |= most_behind.is_some();
    let conflict =
        |what| format!("Cannot specify ?{what} with ?consistent, conflicting semantics.");
    if stale && consistent {
        return Err(Problem::Bad(conflict("stale")));
    }
    if cached && consistent {
        return Err(Problem::Bad(conflict("cached")));
    }
    if !(stale || consistent || cached || query.has("leader")) {
        most_behind = discovery_max_stale(call);
        stale = most_behind.is_some();
    }
    let consistency = match (stale, consistent) {
        (true, _) => None,
        (false, true) => Some(Consistency::Consistent),
        (false, false) => Some(Consistency::Default),
    };
    let wait = limit_wait(call, wait);
    Ok(ReadOptions { consistency, most_behind, index, wait, cached, age: None, at: at(call)? })
}

/// `at`, for the endpoints that read only rows of which history is kept.
fn at(call: &Call) -> Result<Option<At>, Problem> {
    const WITH_HISTORY: [&str; 14] = [
        "catalog/",
        "config/",
        "connect/intentions",
        "health/",
        "internal/ui/",
        "kv/",
        "query",
        "session/",
        "rutter/blame",
        "rutter/diff",
        "rutter/history",
        "rutter/instances",
        "rutter/trend",
        "rutter/why/",
    ];
    let Some(text) = call.query.given("at") else { return Ok(None) };
    let path = call.endpoint.pattern.trim_start_matches("/v1/");
    let has_history = WITH_HISTORY.iter().any(|prefix| path.starts_with(prefix));
    has_history.then(|| At::of_parameter(call, "at", text)).transpose()
}

/// Consul's name for the consistency.
pub fn consistency_name(options: &ReadOptions) -> &'static str {
    match options.consistency {
        None => "stale",
        Some(Consistency::Consistent) => "consistent",
        Some(Consistency::Default) => "leader",
    }
}

/// `max_stale`; `None` unless it is positive.
fn max_stale(query: &Query) -> Result<Option<Duration>, Problem> {
    let Some(text) = query.given("max_stale") else { return Ok(None) };
    let bad = |_| Problem::Bad(format!("Invalid max_stale value {}", quote(text)));
    let nanos = u64::try_from(duration::parse(text).map_err(bad)?).unwrap_or_default();
    Ok(Some(Duration::from_nanos(nanos)).filter(|most| !most.is_zero()))
}

/// The default of `max_stale` for reads of the catalog and of health, if one is configured.
fn discovery_max_stale(call: &Call) -> Option<Duration> {
    let path = call.request.head.uri.path();
    let discovers = path.starts_with("/v1/catalog/") || path.starts_with("/v1/health/");
    let most = call.context.settings.discovery_max_stale;
    (discovers && !most.is_zero()).then_some(most)
}

/// The waiting time of a request that waits without an index. `index` is validated nevertheless.
pub fn wait(call: &Call) -> Result<Duration, Problem> {
    let (_, wait) = index_and_wait(&call.query)?;
    Ok(limit_wait(call, wait))
}

fn limit_wait(call: &Call, wait: Option<Duration>) -> Duration {
    let settings = &call.context.settings;
    match wait {
        Some(wait) => wait.min(settings.max_query_time),
        None => settings.default_query_time,
    }
}

/// `index` and `wait`. A `wait` that is not positive counts as missing.
pub fn index_and_wait(query: &Query) -> Result<(u64, Option<Duration>), Problem> {
    let nanos = query.given("wait").map_or(Ok(0), duration::parse);
    let wait = model::Nanos(nanos.map_err(|_| Problem::bad("Invalid wait time"))?).positive();

    let index = query.given("index").map_or(Ok(0), number::parse_uint);
    Ok((index.map_err(|_| Problem::bad("Invalid index"))?, wait))
}

fn check_cache_control(headers: &HeaderMap) -> Result<(), Problem> {
    let Some(value) = headers.get(CACHE_CONTROL).and_then(|value| value.to_str().ok()) else {
        return Ok(());
    };
    for part in value.to_ascii_lowercase().split(',') {
        let (name, seconds) = part.trim().split_once('=').unwrap_or((part.trim(), ""));
        if matches!(name, "max-age" | "stale-if-error") && seconds.parse::<i64>().is_err() {
            return Err(Problem::bad("Invalid Cache-Control header."));
        }
    }
    Ok(())
}

/// The token of a request, from `?token`, `X-Consul-Token` or a bearer token, in this order.
pub fn token(query: &Query, headers: &HeaderMap) -> Token {
    static TOKEN: HeaderName = HeaderName::from_static("x-consul-token");
    let header = |name: &HeaderName| headers.get(name).and_then(|value| value.to_str().ok());
    if let Some(token) = query.given("token") {
        return Token::new(token);
    }
    if let Some(token) = header(&TOKEN).filter(|token| !token.is_empty()) {
        return Token::new(token);
    }
    let bearer = header(&AUTHORIZATION).and_then(|value| value.split_once(' '));
    match bearer {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => Token::new(token.trim()),
        _ => Token::default(),
    }
}

/// The pairs in `node-meta`. All of them must match. If a key is repeated, the last value counts.
pub fn node_meta(query: &Query) -> TextMap {
    let pairs = query.all("node-meta").filter(|pair| !pair.is_empty());
    pairs
        .map(|pair| pair.split_once(':').unwrap_or((pair, "")))
        .map(|(key, value)| (key.into(), value.into()))
        .collect()
}

/// Whether a node has all of these pairs.
pub fn has_meta(meta: Option<&TextMap>, requested: &TextMap) -> bool {
    requested.iter().all(|(key, value)| meta.and_then(|meta| meta.get(key)) == Some(value))
}

/// The values of `tag` in lower case. All of them must match, and an empty one matches nothing.
pub fn tags(query: &Query) -> Vec<Folded> {
    query.all("tag").map(Folded::new).collect()
}

/// `passing`: true if it is present without a value, otherwise a boolean.
pub fn passing(query: &Query) -> Result<bool, Problem> {
    match query.first("passing") {
        None => Ok(false),
        Some("") => Ok(true),
        Some(text) => {
            number::parse_bool(text).map_err(|_| Problem::bad("Invalid value for ?passing"))
        }
    }
}

/// The conditions for listed instances: they have these tags and, with `?passing`, are healthy.
pub fn terms(passing: bool, tags: Vec<Folded>) -> Terms {
    let worst = if passing { Health::Passing } else { Health::Critical };
    Terms { worst, running: false, tags }
}
