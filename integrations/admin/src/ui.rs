//! The files of the web UI, which are in `ui/` and compiled into the program as they are.
//!
//! The page has no permissions of its own: it calls the API with the token that its user enters. Its content security policy
//! is in `index.html`, so that a policy in `http_config.response_headers` applies as well. Decision 0032.

use bytes::Bytes;
use consul_api::error;
use http::header::{self, HeaderValue};
use http::request::Parts;
use http::{Method, StatusCode};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use rutter_http::answer::{Answer, Content};
use rutter_http::problem::Problem;

macro_rules! files {
    ($($name:literal),* $(,)?) => {
        &[$(($name, include_str!(concat!("ui/", $name)))),*]
    };
}

const FILES: &[(&str, &str)] = files![
    "index.html",
    "icon.svg",
    "style.css",
    "access.js",
    "actions.js",
    "api.js",
    "app.js",
    "cluster.js",
    "code.js",
    "details.js",
    "dom.js",
    "entry-points.js",
    "findings.js",
    "folder.js",
    "forms.js",
    "grants.js",
    "instances.js",
    "json.js",
    "keys.js",
    "labels.js",
    "lists.js",
    "operations.js",
    "route.js",
    "route-actions.js",
    "route-traffic.js",
    "route-views.js",
    "routes.js",
    "search.js",
    "service.js",
    "sessions.js",
    "status.js",
    "tags.js",
    "timeline.js",
    "trend.js",
    "views.js",
];

/// The response to a request for a path that begins with `page`.
pub fn file(page: &str, head: &Parts) -> Answer {
    if !matches!(head.method, Method::GET | Method::HEAD) {
        let allowed = HeaderValue::from_static("GET,HEAD");
        return error::answer(&Problem::WrongMethod(head.method.to_string()))
            .with(header::ALLOW, allowed);
    }
    let name = head.uri.path().strip_prefix(page).filter(|name| !name.is_empty());
    let Some((name, text)) = FILES.iter().find(|(known, _)| *known == name.unwrap_or("index.html"))
    else {
        // Bookmarks of Consul's page, such as `dc1/services/web`, lead to the same place in ours.
        let target = HeaderValue::try_from(format!("{page}#/{}", name.unwrap_or_default()));
        let answer = Answer::new(StatusCode::FOUND, Content::Nothing);
        return answer.with(header::LOCATION, target.unwrap_or(HeaderValue::from_static("/")));
    };
    let kind = match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    };
    let bytes = match *name {
        "index.html" => {
            let path = utf8_percent_encode(page, NON_ALPHANUMERIC).to_string();
            text.replace("{version}", env!("CARGO_PKG_VERSION")).replace("{path}", &path).into()
        }
        _ => Bytes::from_static(text.as_bytes()),
    };
    Answer::new(StatusCode::OK, Content::Typed(kind, bytes))
        .with(header::X_FRAME_OPTIONS, HeaderValue::from_static("DENY"))
        .with(header::REFERRER_POLICY, HeaderValue::from_static("no-referrer"))
        // After an upgrade, no file of the old page may be mixed with the new ones.
        .with(header::CACHE_CONTROL, HeaderValue::from_static("no-cache"))
}
