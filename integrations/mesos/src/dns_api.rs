//! The HTTP API of Mesos-DNS, on a port of its own.
//!
//! | path | response |
//! |---|---|
//! | `/v1/version`, `/v1/config` | the version and the settings (`config`) |
//! | `/v1/hosts/NAME`, `/v1/services/NAME` | the addresses and ports of a name (`names`) |
//! | `/v2/hosts/NAME`, `/v2/services/NAME` | the same, with status 404 for unknown names |
//! | `/v1/enumerate`, `/v1/axfr` | all records, by task or by name (`lists`) |
//!
//! Responses are indented as by the original, and never compressed. The records are those of the DNS face.
//!
//! Source: Mesos-DNS, "HTTP interface", and its package `resolver`.

mod config;
mod lists;
mod names;

pub use config::{Config, Credentials, MASKED_SECRET};

use algorithms::sync::lock;
use arc_swap::ArcSwap;
use bytes::Bytes;
use catalog::View;
use http::header::ACCEPT;
use http::{HeaderMap, StatusCode};
use model::Owner;
use net::http::Request;
use rutter_core::CatalogReader;
use rutter_http::admission::Class;
use rutter_http::answer::{Answer, Content, indent, json};
use rutter_http::call::Call;
use rutter_http::context::Context;
use rutter_http::dialect::{Dialect, Hints, Matched, Routing};
use rutter_http::problem::{Problem, Stop};
use rutter_http::read::{Body, Read, ReadFormat, ReadInput, ReadOptions, ReadOutput};
use rutter_http::routes::{Handler, Route, Routes, Verb::Get};
use rutter_http::target::{Query, decode};
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Mutex;

/// The version of Mesos-DNS whose API this is.
const VERSION: &str = "0.7.0";

/// The HTTP API of Mesos-DNS.
pub struct MesosDns {
    settings: ArcSwap<Settings>,
    /// The last response of each list. The response cache does not keep large ones in memory by itself.
    lists: Mutex<BTreeMap<usize, Bytes>>,
}

struct Settings {
    config: Config,
    /// The number of earlier settings.
    generation: u64,
}

impl MesosDns {
    /// The API with these settings, which it also reports.
    pub fn new(config: Config) -> MesosDns {
        let settings = ArcSwap::from_pointee(Settings { config, generation: 0 });
        MesosDns { settings, lists: Mutex::default() }
    }

    /// Replaces the settings.
    pub fn reconfigure(&self, config: &Config) {
        self.settings
            .rcu(|old| Settings { config: config.clone(), generation: old.generation + 1 });
    }
}

static ROUTES: Routes = Routes::new(&[
    Route::new("/v1/version", Class::Read, &[(Get, Handler::Act(|_| Box::pin(version())))]),
    Route::new("/v1/config", Class::Read, &[(Get, Handler::Act(|call| Box::pin(config(call))))]),
    Route::new(HOSTS, Class::Read, &[(Get, HOST_READ)]),
    Route::new(
        "/v1/hosts/{host}/ports",
        Class::Read,
        &[(Get, Handler::Act(|_| Box::pin(ports())))],
    ),
    Route::new(SERVICES, Class::Read, &[(Get, SERVICE_READ)]),
    Route::new(ENUMERATE, Class::Bulk, &[(Get, list(lists::enumerate))]),
    Route::new(AXFR, Class::Bulk, &[(Get, list(lists::axfr))]),
    Route::new("/v2/hosts/{host}", Class::Read, &[(Get, HOST_READ)]),
    Route::new("/v2/services/{service}", Class::Read, &[(Get, SERVICE_READ)]),
]);

const HOSTS: &str = "/v1/hosts/{host}";
const SERVICES: &str = "/v1/services/{service}";
const ENUMERATE: &str = "/v1/enumerate";
const AXFR: &str = "/v1/axfr";

const HOST_READ: Handler = Handler::Read(Read::new(&Format, names::host));
const SERVICE_READ: Handler = Handler::Read(Read::new(&Format, names::service));

/// A list of all records. It is made once for each change of the catalog.
const fn list(evaluate: fn(&ReadInput) -> Result<ReadOutput, Stop>) -> Handler {
    let read = Read::new(&Format, evaluate);
    Handler::Read(Read { index: Some(|input| Ok(input.view.index())), ..read })
}

impl Dialect for MesosDns {
    fn routes(&self) -> &'static Routes {
        &ROUTES
    }

    fn route(&self, context: &Context, request: &Request) -> Routing {
        let matched = self.find(context, request);
        matched.map_or_else(|why| Routing::Refused(self.refuse(&why)), Routing::Endpoint)
    }

    fn refuse(&self, problem: &Problem) -> Answer {
        let status = match problem {
            Problem::Own { status, text, .. } => return Answer::text(*status, text.clone()),
            Problem::NoEndpoint(_) => return Answer::text(NOT_FOUND, "404: Page Not Found"),
            Problem::Bad(_) => StatusCode::BAD_REQUEST,
            Problem::WrongMethod(_) => StatusCode::METHOD_NOT_ALLOWED,
            Problem::Blocked | Problem::Restricted | Problem::Unverified(_) => {
                StatusCode::FORBIDDEN
            }
            problem if problem.is_temporary() => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        let reason = status.canonical_reason().unwrap_or_default();
        Answer::text(status, format!("{}: {reason}", status.as_str()))
    }

    fn reader(&self) -> rutter_core::Reader {
        rutter_core::Reader::Dns
    }

    /// Nothing is written through this API.
    fn owner(&self) -> Owner {
        Owner::new("mesos_dns")
    }
}

const NOT_FOUND: StatusCode = StatusCode::NOT_FOUND;

impl MesosDns {
    /// Finds the endpoint. The order of the checks is that of the original: path, method, accepted type.
    fn find(&self, context: &Context, request: &Request) -> Result<Matched, Problem> {
        let head = &request.head;
        let path = decode(head.uri.path(), false);
        let path = path.ok_or_else(|| Problem::bad("malformed escape in the URL"))?;
        if context.settings.blocks(&path) {
            return Err(Problem::Blocked);
        }
        let path = String::from_utf8_lossy(&path);
        let settings = self.settings.load();
        let is_on = |route: &&Route| {
            settings.config.enumeration_on || !matches!(route.pattern, ENUMERATE | AXFR)
        };
        let mut found =
            ROUTES.iter().filter(is_on).filter_map(|route| Some((route, name_in(route, &path)?)));
        let (route, name) = found.next().ok_or_else(|| Problem::NoEndpoint(path.to_string()))?;
        let endpoint = ROUTES.named(route.pattern).expect("it is in the table");
        let method = head.method.as_str();
        let matched = Matched::new(endpoint, method);
        let matched = matched.ok_or_else(|| Problem::WrongMethod(method.to_owned()))?;
        if !accepts_json(&head.headers) {
            let status = StatusCode::NOT_ACCEPTABLE;
            let text = "406: Not Acceptable".to_owned();
            return Err(Problem::Own { status, code: "", text });
        }
        // The query string is part of the key in the response cache. That of the request has no meaning.
        let query = Query::parse(&format!("generation={}", settings.generation));
        let query = query.expect("it has neither an escape nor a semicolon");
        let hints = Hints { uncompressed: true, ..Hints::default() };
        Ok(Matched { rest: name.as_bytes().to_vec(), query, hints, ..matched })
    }
}

/// The name in a path that matches a pattern; empty if the pattern has none. The path may end in a slash.
fn name_in<'p>(route: &Route, path: &'p str) -> Option<&'p str> {
    let mut name = "";
    let mut parts = path.strip_suffix('/').unwrap_or(path).split('/');
    for expected in route.pattern.split('/') {
        let part = parts.next()?;
        if expected.starts_with('{') && !part.is_empty() {
            name = part;
        } else if part != expected {
            return None;
        }
    }
    parts.next().is_none().then_some(name)
}

/// Whether the client accepts JSON. Like the original, this compares only whole types.
fn accepts_json(headers: &HeaderMap) -> bool {
    let Some(accept) = headers.get(ACCEPT).filter(|accept| !accept.is_empty()) else { return true };
    let types = accept.to_str().unwrap_or_default().split(',');
    let mut types = types.map(|one| one.split(';').next().unwrap_or_default().trim());
    types.any(|one| matches!(one, "*/*" | JSON))
}

/// Responses to reads. They show this node's view, as responses over DNS do.
struct Format;

impl ReadFormat for Format {
    fn options(&self, _: &Call) -> Result<ReadOptions, Problem> {
        Ok(ReadOptions { consistency: None, ..ReadOptions::default() })
    }

    fn found(
        &self,
        call: &Call,
        _: &ReadOptions,
        found: ReadOutput,
        _: &dyn CatalogReader,
    ) -> Answer {
        let Body::Json(text) = found.body else {
            return Answer::new(NOT_FOUND, Content::Typed(JSON, Bytes::from_static(b"[]")));
        };
        if call.class == Class::Bulk {
            lock(&call.dialect_as::<MesosDns>().lists).insert(call.endpoint.number, text.clone());
        }
        Answer::new(StatusCode::OK, Content::Typed(JSON, text))
    }
}

const JSON: &str = "application/json";

/// The value in the format of the original, which indents by one space and begins each further line with one.
fn pretty<T: Serialize + ?Sized>(value: &T) -> Bytes {
    let compact = json(value);
    let mut out = Vec::with_capacity(compact.len() * 2);
    indent(&compact, 1, 1, &mut out);
    out.shrink_to_fit();
    Bytes::from(out)
}

/// The result of a read. The API has no indexes; this one is only used by the cache.
fn output(input: &ReadInput, body: Body) -> ReadOutput {
    ReadOutput { body, index: input.view.index(), watches: Vec::new(), filtered: false }
}

/// The serial number of the zone: the time of the catalog's last change, in seconds since 1970. As in DNS, it
/// starts again at 0 in the year 2106.
fn serial(view: &View) -> u32 {
    (view.time().0 / 1000) as u32
}

async fn version() -> Result<Answer, Problem> {
    let url = "https://github.com/mesosphere/mesos-dns";
    let version = BTreeMap::from([("Service", "Mesos-DNS"), ("URL", url), ("Version", VERSION)]);
    Ok(Answer::new(StatusCode::OK, Content::Typed(JSON, pretty(&version))))
}

async fn config(call: Call) -> Result<Answer, Problem> {
    let settings = call.dialect_as::<MesosDns>().settings.load();
    let soa_serial = serial(&call.here().reader.view()).into();
    let config = Config { soa_serial, ..settings.config.clone() };
    Ok(Answer::new(StatusCode::OK, Content::Typed(JSON, pretty(&config))))
}

/// The original does not implement it either.
async fn ports() -> Result<Answer, Problem> {
    Ok(Answer::text(StatusCode::NOT_IMPLEMENTED, "To be implemented..."))
}
