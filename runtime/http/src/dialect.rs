//! The interface of an HTTP API. Connections, limits, scheduling, caching, blocking queries and metrics are
//! common to all APIs.
//!
//! A request goes to the first dialect of its port that claims it. The dialect finds the endpoint, and
//! formats all errors from then on. Decision 0012.

pub use crate::admission::Class;
pub use crate::answer::{Answer, Content};
pub use crate::call::Call;
pub use crate::context::Context;
pub use crate::problem::{Overload, Problem, Stop, Unverified};
pub use crate::read::{Body, Read, ReadFormat, ReadInput, ReadOptions, ReadOutput};
pub use crate::routes::{Endpoint, Handler, PathMatch, Route, Routes, Verb};
pub use crate::target::Query;

use crate::call::HttpState;
use crate::target::decode;
use catalog::Token;
use http::header::{ALLOW, HeaderName, HeaderValue};
use model::{Origin, Owner};
use net::http::Request;
use std::any::Any;
use std::sync::Arc;

/// An HTTP API.
pub trait Dialect: Any + Send + Sync {
    /// Whether a request belongs to this API. Not called for the last dialect of a port, which gets all
    /// remaining requests.
    fn claims(&self, _request: &Request) -> bool {
        true
    }

    /// The API's endpoints.
    fn routes(&self) -> &Routes;

    /// Finds the endpoint of a request. The default is by path and method.
    fn route(&self, context: &Context, request: &Request) -> Routing {
        by_path(self, context, request).map_or_else(Routing::Refused, Routing::Endpoint)
    }

    /// The response to a request that is rejected.
    fn refuse(&self, problem: &Problem) -> Answer;

    /// Adds the headers that all responses of the endpoints have. `id` is the request's id.
    fn add_headers(&self, answer: Answer, _id: &HeaderValue) -> Answer {
        answer
    }

    /// Whether requests to an endpoint reach it whatever their token is, because it needs none or finds its own.
    fn is_open(&self, endpoint: Endpoint) -> bool {
        endpoint.is_open
    }

    /// Called once when the server has started, if this is the API of the process itself.
    fn start(&self, _shared: &Arc<HttpState>) {}

    /// Corrects the headers of a response that describe access control, for an agent that may have ACLs.
    fn report_acls(&self, _answer: &mut Answer, _context: &Context) {}

    /// A header for the response to a request of whose result a part may be hidden.
    fn report_hidden(&self, _call: &Call) -> Option<Box<(HeaderName, HeaderValue)>> {
        None
    }

    /// The reader whose token a request without one gets.
    fn reader(&self) -> rutter_core::Reader {
        rutter_core::Reader::ApiClient
    }

    /// The owner of the rows that the API writes, unless an endpoint has another.
    fn owner(&self) -> Owner;

    /// The interface that the log records in the author of its writes.
    fn origin(&self) -> Origin {
        Origin::Http
    }
}

/// The result of routing a request.
pub enum Routing {
    /// The request matches an endpoint.
    Endpoint(Matched),
    /// The request is rejected with this response.
    Refused(Answer),
    /// The request gets this response, without the configured headers.
    Bare(Answer),
}

/// A parsed request to an endpoint.
pub struct Matched {
    /// The endpoint.
    pub endpoint: Endpoint,
    /// The method.
    pub verb: Verb,
    /// The method's handler.
    pub handler: Handler,
    /// The rest of the path after the route's prefix, decoded.
    pub rest: Vec<u8>,
    /// The query string.
    pub query: Query,
    /// The token from the request.
    pub token: Token,
    /// How it is scheduled and its response encoded.
    pub hints: Hints,
}

/// How a request is scheduled and its response encoded.
#[derive(Debug, Clone, Copy, Default)]
pub struct Hints {
    /// Whether JSON in the response is indented.
    pub pretty: bool,
    /// Whether the request may wait for a change. Its duration is not measured then.
    pub could_wait: bool,
    /// Whether it filters rows by an expression, which may take long even if the response is short.
    pub searches: bool,
    /// Whether it requests a list of what is below its path.
    pub lists: bool,
    /// Whether the response is never compressed.
    pub uncompressed: bool,
}

impl Matched {
    /// A request without parameters, or `None` if the endpoint does not have this method.
    pub fn new(endpoint: Endpoint, method: &str) -> Option<Matched> {
        let (verb, handler) = endpoint.handler(method)?;
        let rest = Vec::new();
        let query = Query::default();
        let token = Token::default();
        let hints = Hints::default();
        Some(Matched { endpoint, verb, handler, rest, query, token, hints })
    }
}

/// Finds the endpoint by path and method, or returns the response to a rejected request.
pub fn by_path<D: Dialect + ?Sized>(
    dialect: &D,
    context: &Context,
    request: &Request,
) -> Result<Matched, Answer> {
    let refuse = |problem| dialect.refuse(&problem);
    let method = request.head.method.as_str();
    let uri = &request.head.uri;
    let PathMatch::Endpoint(endpoint, rest) = dialect.routes().find(uri.path()) else {
        return Err(refuse(Problem::NoEndpoint(uri.path().to_owned())));
    };
    let malformed = || refuse(Problem::bad("malformed escape in the URL"));
    let path = decode(uri.path(), false).ok_or_else(malformed)?;
    let rest = decode(rest, false).ok_or_else(malformed)?;
    let query = Query::parse(uri.query().unwrap_or_default()).ok_or_else(malformed)?;
    if context.settings.blocks(&path) {
        return Err(refuse(Problem::Blocked));
    }
    let Some(matched) = Matched::new(endpoint, method) else {
        let allowed =
            HeaderValue::from_str(&endpoint.allowed()).expect("method names are valid in a header");
        return Err(refuse(Problem::WrongMethod(method.to_owned())).with(ALLOW, allowed));
    };
    (endpoint.guard)(&query, &request.head.headers).map_err(refuse)?;
    Ok(Matched { rest, query, ..matched })
}

/// A web UI on the agent's own port.
#[derive(Clone, Copy)]
pub struct WebPage {
    /// The response to a request below the page's path, which is the first argument.
    pub file: fn(&str, &http::request::Parts) -> Answer,
    /// The header by which the page and the commands learn that a response may be incomplete.
    pub report_hidden: fn(&Call) -> Option<Box<Header>>,
}

type Header = (HeaderName, HeaderValue);
