//! Routes requests to Consul's endpoints.
//!
//! Errors are checked in Consul's order: unprintable characters, a path that is not clean, an unknown path, a
//! malformed query string, a blocked path, an unsupported method, a client that may not write, and parameters
//! of the Enterprise edition.

use super::Consul;
use super::error;
use super::params::token;
use super::stored::names_stored_object;
use http::header::{ALLOW, HeaderName, HeaderValue, LOCATION};
use http::{Method, StatusCode};
use net::http::Request;
use rutter_http::answer::{Answer, Content};
use rutter_http::context::{Context, Settings};
use rutter_http::dialect::{Hints, Matched, Routing};
use rutter_http::problem::Problem;
use rutter_http::routes::{Endpoint, Handler, PathMatch, Route, Verb};
use rutter_http::target::{Query, clean, decode, is_clean, is_printable};
use std::borrow::Cow;

const POLICY: HeaderName = HeaderName::from_static("x-consul-default-acl-policy");
const ALLOW_ALL: HeaderValue = HeaderValue::from_static("allow");

/// Adds the header with the default ACL policy, which all endpoints report. It says `allow` until `correct_acl_policy`
/// changes it.
pub fn with_acl_policy(answer: Answer) -> Answer {
    answer.with(POLICY, ALLOW_ALL)
}

/// Changes the header with the default ACL policy to `deny`, if it is present and the ACLs deny by default.
pub fn correct_acl_policy(answer: &mut Answer, context: &Context) {
    let settings = context.datacenters.here().reader.view().acl_settings();
    if settings.is_some_and(|settings| !settings.default_allows) {
        for (name, value) in answer.headers.iter_mut() {
            if *name == POLICY {
                *value = HeaderValue::from_static("deny");
            }
        }
    }
}

/// Finds the endpoint of a request, or answers the request at once. A `Bare` answer lacks the configured headers.
pub fn route(consul: &Consul, context: &Context, request: &Request) -> Routing {
    let routes = &consul.routes;
    let settings = &context.settings;
    let method = &request.head.method;
    let path = request.head.uri.path();
    let query = request.head.uri.query().unwrap_or_default();

    let Some(decoded) = decoded(path) else {
        let text = "400 Bad Request: malformed escape in the path";
        return Routing::Bare(Answer::text(StatusCode::BAD_REQUEST, text));
    };

    if settings.printable_paths
        && !is_printable_path(&decoded)
        && !is_removal(method, path)
        && !names_stored_object(routes, context, path)
    {
        return Routing::Bare(Answer::new(StatusCode::BAD_REQUEST, Content::Nothing));
    }
    if *method == Method::OPTIONS && path == "*" {
        return Routing::Bare(Answer::new(StatusCode::OK, Content::Nothing));
    }
    if !is_clean(path) {
        return Routing::Bare(redirect(method, &clean(path), query));
    }

    match routes.find(path) {
        PathMatch::MissingSlash => Routing::Bare(redirect(method, &format!("{path}/"), query)),
        PathMatch::None => route_outside_api(consul, settings, request, &decoded),
        PathMatch::Endpoint(endpoint, rest) => {
            // An endpoint is also blocked if it shows the data of a blocked endpoint. A forwarded request was already
            // checked by the agent that received it.
            let is_blocked = request.forwarded_for.is_none()
                && (settings.blocks(&decoded) || settings.blocks_any(endpoint.shows));
            let matched = parse_query(query, is_blocked)
                .and_then(|query| match_endpoint(settings, endpoint, rest, request, query));
            match matched {
                Ok(matched) => Routing::Endpoint(matched),
                Err(answer) => Routing::Refused(with_acl_policy(answer)),
            }
        }
    }
}

/// Responds to a path that is no endpoint: with a file of the web UI, a redirect to the page, or "not found".
fn route_outside_api(
    consul: &Consul,
    settings: &Settings,
    request: &Request,
    decoded_path: &[u8],
) -> Routing {
    let method = &request.head.method;
    let path = request.head.uri.path();
    let Some(ui_path) = settings.ui_path.as_deref() else {
        return Routing::Refused(not_found(path, method));
    };

    if ui_path.strip_suffix('/') == Some(path) {
        let query = request.head.uri.query().unwrap_or_default();
        return Routing::Bare(redirect(method, ui_path, query));
    }

    // The page may be served at `/`, where it must not hide a mistyped path of the API.
    let is_in_page = path.starts_with(ui_path) && !path.starts_with("/v1/");
    let answer = if path == "/" && ui_path != "/" {
        redirect_with(StatusCode::MOVED_PERMANENTLY, method, ui_path, "")
    } else if is_in_page && settings.blocks(decoded_path) {
        error::answer(&Problem::Blocked)
    } else if is_in_page && let Some(page) = consul.web_page {
        (page.file)(ui_path, &request.head)
    } else {
        not_found(path, method)
    };
    Routing::Refused(answer)
}

fn is_printable_path(path: &[u8]) -> bool {
    // Nearly all paths are ASCII, which needs no decoding.
    path.iter().all(u8::is_ascii_graphic) || is_printable(&String::from_utf8_lossy(path))
}

/// Whether the request removes something. Such requests may have any path, so that names which were stored in
/// another way can be removed.
fn is_removal(method: &Method, path: &str) -> bool {
    let of_agent = ["/v1/agent/service/deregister/", "/v1/agent/check/deregister/"];
    *method == Method::DELETE || of_agent.iter().any(|prefix| path.starts_with(prefix))
}

/// The decoded path, without a copy if nothing is encoded.
fn decoded(path: &str) -> Option<Cow<'_, [u8]>> {
    if path.contains('%') {
        decode(path, false).map(Cow::Owned)
    } else {
        Some(Cow::Borrowed(path.as_bytes()))
    }
}

/// Parses the query string. The error is the response to a malformed query or, after that, to a blocked path.
fn parse_query(query: &str, is_blocked: bool) -> Result<Query, Answer> {
    let Some(query) = Query::parse(query) else {
        return Err(Answer::text(StatusCode::INTERNAL_SERVER_ERROR, ""));
    };
    if is_blocked {
        return Err(error::answer(&Problem::Blocked));
    }
    Ok(query)
}

/// Selects the endpoint's handler for a request. `rest` is the path after the endpoint's pattern.
///
/// The error is the response if the method, the client's address or a parameter is not allowed.
fn match_endpoint(
    settings: &Settings,
    endpoint: Endpoint,
    rest: &str,
    request: &Request,
    query: Query,
) -> Result<Matched, Answer> {
    let method = &request.head.method;
    let headers = &request.head.headers;
    let handler = endpoint.handler(method.as_str()).or_else(|| tolerated(&endpoint, method));
    let Some((verb, handler)) = handler else { return Err(not_allowed(&endpoint, method)) };

    let is_read = matches!(*method, Method::GET | Method::HEAD | Method::OPTIONS);
    if !is_read && !settings.may_write_for(request) {
        return Err(error::answer(&Problem::Restricted));
    }
    (endpoint.guard)(&query, headers).map_err(|problem| error::answer(&problem))?;

    let hints = Hints {
        pretty: query.has("pretty"),
        could_wait: query.has("index") || query.has("hash"),
        searches: query.given("filter").is_some(),
        lists: query.has("recurse") || query.has("keys"),
        uncompressed: false,
    };
    let token = token(&query, headers);
    let rest = decode(rest, false).unwrap_or_default();
    Ok(Matched { endpoint, verb, handler, rest, query, token, hints })
}

/// A method that Consul rejects but some clients send. `Allow` does not list it.
struct ToleratedMethod {
    pattern: &'static str,
    sent: Method,
    treated_as: Method,
}

const TOLERATED: &[ToleratedMethod] = &[
    // Spring Cloud Consul fires events with POST.
    ToleratedMethod { pattern: "/v1/event/fire/", sent: Method::POST, treated_as: Method::PUT },
    // Consul's documentation used PUT in the past.
    ToleratedMethod {
        pattern: "/v1/operator/raft/transfer-leader",
        sent: Method::PUT,
        treated_as: Method::POST,
    },
];

fn tolerated(route: &Route, method: &Method) -> Option<(Verb, Handler)> {
    let row = TOLERATED.iter().find(|row| row.pattern == route.pattern && row.sent == *method)?;
    route.handler(row.treated_as.as_str())
}

/// The response to a method without a handler. It lists the allowed methods, which is all that `OPTIONS` asks for.
fn not_allowed(route: &Route, method: &Method) -> Answer {
    let allow =
        HeaderValue::from_str(&route.allowed()).expect("method names are valid in a header");
    let answer = if *method == Method::OPTIONS {
        Answer::empty()
    } else {
        error::answer(&Problem::WrongMethod(method.to_string()))
    };
    answer.with(ALLOW, allow)
}

fn redirect(method: &Method, path: &str, query: &str) -> Answer {
    redirect_with(StatusCode::TEMPORARY_REDIRECT, method, path, query)
}

/// A redirect as Go writes it: with an HTML page for GET, and without a body for other methods.
fn redirect_with(status: StatusCode, method: &Method, path: &str, query: &str) -> Answer {
    let target = match query {
        "" => path.to_owned(),
        query => format!("{path}?{query}"),
    };
    let Ok(location) = HeaderValue::from_str(&target) else {
        return Answer::new(StatusCode::BAD_REQUEST, Content::Nothing);
    };

    let reason = status.canonical_reason().unwrap_or_default();
    let answer = if *method == Method::GET {
        let page = format!("<a href=\"{}\">{reason}</a>.\n\n", escape_html(&target));
        Answer::new(status, Content::Typed("text/html; charset=utf-8", page.into()))
    } else {
        Answer::new(status, Content::Nothing)
    };
    answer.with(LOCATION, location)
}

fn escape_html(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&#34;")
}

const NO_UI: &str = "Consul Agent: UI disabled. To enable, set ui_config.enabled=true in the agent \
                     configuration and restart.";

fn not_found(path: &str, method: &Method) -> Answer {
    if path == "/" && *method == Method::GET {
        return Answer::text(StatusCode::OK, NO_UI);
    }
    // In Consul these paths exist only with `enable_debug`.
    if path.starts_with("/debug/pprof/") {
        return Answer::new(StatusCode::NOT_FOUND, Content::Nothing);
    }
    error::answer(&Problem::NoEndpoint(path.to_owned()))
}
