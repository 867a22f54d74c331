//! The HTTP servers of a command that keeps running: Marathon-LB's paths behind port 9090, and servicerouter's callback.

use super::Driver;
use super::updates::{Request, UpdateState};
use crate::templates::lines::first_word;
use http::StatusCode;
use http::header::{CONTENT_TYPE, HeaderValue};
use net::http::{Body, Limits, Response, ResponseFuture, Service, Traffic};
use serde_json::Value;
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// The most connections of a server. Its clients are one HAProxy or one Marathon.
const MAX_CONNECTIONS: usize = 200;

/// The longest event that is read. Those that matter have less than a kilobyte.
const MAX_EVENT: usize = 1 << 20;

/// The paths of port 9090 that HAProxy passes on.
pub struct Admin {
    pub driver: Arc<dyn Driver>,
    pub config: PathBuf,
    pub shared: Arc<UpdateState>,
    /// The flag `--show-passwords`.
    pub shows_passwords: bool,
}

/// Receives the events that Marathon posts.
pub struct Callback(pub Arc<UpdateState>);

/// Opens the port for [`Admin`]: the one in the present file if it is free, so that a restart needs no reload.
pub fn admin_port(config: &Path) -> std::io::Result<TcpListener> {
    let text = std::fs::read_to_string(config).unwrap_or_default();
    let last = text.lines().find_map(|line| line.strip_prefix("  server rutter 127.0.0.1:"));
    let bind = |port: u16| TcpListener::bind((Ipv4Addr::LOCALHOST, port));
    bind(last.and_then(|port| port.parse().ok()).unwrap_or(0)).or_else(|_| bind(0))
}

/// Serves a port for as long as the runtime exists.
pub fn serve(listener: TcpListener, service: impl Service) -> Result<(), String> {
    let limits = Limits { connections: MAX_CONNECTIONS, ..Limits::default() };
    let listeners = vec![(listener, Arc::new(service) as Arc<dyn Service>)];
    let served = net::http::serve(listeners, limits, Traffic::default(), CancellationToken::new());
    served.map(drop).map_err(|error| format!("cannot serve HTTP: {error}"))
}

impl Service for Admin {
    fn call(&self, request: net::http::Request) -> ResponseFuture {
        let file = |path: &Path| std::fs::read_to_string(path).unwrap_or_default();
        let page = match request.head.uri.path() {
            "/_mlb_signal/hup" => {
                self.shared.request(Request::Everything);
                "Marathon is read again.\n".to_owned()
            }
            "/_mlb_signal/usr1" => {
                self.shared.request(Request::Reload);
                "HAProxy is reloaded.\n".to_owned()
            }
            "/_haproxy_getconfig" if self.shows_passwords => file(&self.config),
            "/_haproxy_getconfig" => without_passwords(&file(&self.config)),
            "/_haproxy_getvhostmap" => file(&self.config.with_file_name("domain2backend.map")),
            "/_haproxy_getappmap" => file(&self.config.with_file_name("app2backend.map")),
            "/_haproxy_getpids" => {
                let pids = self
                    .driver
                    .processes(&self.config)
                    .into_iter()
                    .rev()
                    .map(|pid| pid.to_string());
                pids.collect::<Vec<_>>().join(" ") + "\n"
            }
            "/_haproxy_getcomplaints" => self.shared.diagnostics(),
            _ => return Box::pin(async { text(StatusCode::NOT_FOUND, "Not found\n".to_owned()) }),
        };
        Box::pin(async { text(StatusCode::OK, page) })
    }
}

impl Service for Callback {
    fn call(&self, mut request: net::http::Request) -> ResponseFuture {
        let shared = Arc::clone(&self.0);
        Box::pin(async move {
            let body = request.body(MAX_EVENT).await.unwrap_or_default();
            let event: Value = serde_json::from_slice(&body).unwrap_or_default();
            match event["eventType"].as_str() {
                Some("status_update_event") => shared.request(Request::Read),
                Some(_) => {}
                None => return text(StatusCode::BAD_REQUEST, "This is no event\n".to_owned()),
            }
            text(StatusCode::OK, "Got it\n".to_owned())
        })
    }
}

/// A configuration in which the lines with a password or its hash end before their arguments.
fn without_passwords(configuration: &str) -> String {
    let mut shown = String::with_capacity(configuration.len());

    for line in configuration.split_inclusive('\n') {
        // A line that is commented out can have a password too.
        let (directive, arguments) = first_word(line.trim_start_matches([' ', '\t', '#']));
        match (directive, first_word(arguments).0) {
            ("user", _) if arguments.contains("password") => shown.push_str("  user <hidden>\n"),
            ("stats", "auth") => shown.push_str("  stats auth <hidden>\n"),
            _ => shown.push_str(line),
        }
    }
    shown
}

fn text(status: StatusCode, text: String) -> Response {
    let mut response = Response::new(Body::whole(text));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_lines_with_passwords_are_hidden() {
        for (line, expected) in [
            ("  user ops password $5$salt$hash\n", "  user <hidden>\n"),
            ("\tuser ops groups a insecure-password secret\n", "  user <hidden>\n"),
            ("  # user old password $5$salt$hash\n", "  user <hidden>\n"),
            ("  stats  auth ops:secret\n", "  stats auth <hidden>\n"),
            ("  user haproxy\n", "  user haproxy\n"),
            ("  stats enable\n", "  stats enable\n"),
            ("backend password_10000\n", "backend password_10000\n"),
        ] {
            assert_eq!(without_passwords(line), expected);
        }
    }
}
