//! Marathon for the commands that replace Marathon-LB and its predecessors. They have no catalog, and read everything
//! again after each change.

use super::balanced::{self, Configured, Reading};
use super::sse::{Event, Parser};
use super::types::explained;
use super::{read, stream};
use crate::hosts::Hosts;
use crate::lookups::Lookups;
use gocompat::url::query_escape;
use http::Method;
use http::header::{ACCEPT, CONTENT_TYPE, HeaderValue};
use model::Text;
use net::client::{Limits, Request, Response};
use rutter_core::{BalancedApp, Finding};
use sources::upstream::{Account, Upstream, UpstreamError, at};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use url::Url;

/// Marathon-LB's time limits, and one for a response that never ends.
const APPS: Limits = Limits {
    connect: Duration::from_millis(3050),
    silence: Duration::from_secs(46),
    total: Some(Duration::from_secs(120)),
};

/// The time limit of `haproxy-marathon-bridge`.
const TASKS: Limits = Limits { total: Some(Duration::from_secs(10)), ..APPS };

/// Marathon-LB's time limits for the stream, in which old versions of Marathon send no heartbeats.
const EVENTS: Limits =
    Limits { connect: Duration::from_secs(10), silence: Duration::from_secs(300), total: None };

/// The events after which the configuration of a load balancer may be another one.
const CHANGES: [&str; 3] = ["api_post_event", "health_status_changed_event", "status_update_event"];

/// The most host names that are looked up at once.
const MAX_LOOKUPS: usize = 32;

/// The servers of one Marathon. Each request goes to the one that answered last, then to the others in their order.
///
/// Errors are lines for the operator that name each server.
pub struct MarathonClient {
    upstream: Upstream,
    servers: Vec<Url>,
    hosts: Hosts,
    /// The tasks that were healthy at the last read.
    healthy: BTreeSet<Text>,
    began: Instant,
}

/// The events of a Marathon.
pub struct MarathonEvents {
    response: Response,
    parser: Parser,
}

/// Why Marathon cannot be read. The text is a line for the operator.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MarathonError {
    /// No server gave a usable response.
    #[error("{0}")]
    Request(String),
    /// The stream of events has ended, and must be opened again.
    #[error("{0}")]
    StreamEnded(String),
}

impl MarathonClient {
    /// A client that has not connected yet. Without a file of authorities, any certificate is accepted.
    pub fn new(servers: Vec<Url>, account: Account, ca_file: Option<PathBuf>) -> MarathonClient {
        MarathonClient {
            upstream: Upstream::with_account(&servers, account, ca_file),
            servers,
            hosts: Hosts::default(),
            healthy: BTreeSet::new(),
            began: Instant::now(),
        }
    }

    /// Reads all apps. What cannot be read of single ones is left out and reported.
    pub async fn apps(
        &mut self,
        configured: Configured,
    ) -> Result<(Vec<BalancedApp>, Vec<Finding>), MarathonError> {
        let parse = |body: &[u8]| {
            let read = balanced::parse(body, configured).map_err(|error| explained(&error))?;
            match read.diagnostics.first() {
                Some(first) if read.apps.is_empty() => Err(first.detail.clone()),
                _ => Ok(read),
            }
        };
        let path = "/v2/apps?embed=apps.tasks";
        let read = self.first(Method::GET, path, "application/json", APPS, parse).await?;
        self.look_up(&read).await;
        Ok(read.finish(&mut self.hosts, &mut self.healthy))
    }

    /// Whether the last read had a task that may become usable without an event.
    pub fn is_waiting(&self) -> bool {
        false
    }

    /// Reads the text form of `/v2/tasks` from the first server whose response can be parsed.
    pub async fn tasks<T, E: std::fmt::Display>(
        &mut self,
        parse: impl Fn(&str) -> Result<T, E>,
    ) -> Result<T, MarathonError> {
        let parse =
            |body: &[u8]| parse(&String::from_utf8_lossy(body)).map_err(|error| error.to_string());
        self.first(Method::GET, "/v2/tasks", "text/plain", TASKS, parse).await
    }

    /// Makes Marathon post its events to a URL, or stop doing so. Versions since 1.5 refuse it.
    pub async fn subscribe(
        &mut self,
        callback: &str,
        is_desired: bool,
    ) -> Result<(), MarathonError> {
        let path = format!("/v2/eventSubscriptions?callbackUrl={}", query_escape(callback));
        let method = if is_desired { Method::POST } else { Method::DELETE };
        self.first(method, &path, "application/json", TASKS, |_| Ok(())).await
    }

    /// A function that opens the stream of events, independently of this client.
    pub fn events(&self) -> impl AsyncFn() -> Result<MarathonEvents, MarathonError> + use<> {
        let upstream = self.upstream.clone();
        async move || {
            let kinds: String = CHANGES.iter().map(|kind| format!("&event_type={kind}")).collect();
            let path = format!("/v2/events?plan-format=light{kinds}");
            let response = stream::open(&upstream, &path, EVENTS).await;
            let response = response.map_err(|error| MarathonError::Request(error.to_string()))?;
            Ok(MarathonEvents { response, parser: Parser::default() })
        }
    }

    async fn first<T>(
        &mut self,
        method: Method,
        path: &str,
        accept: &'static str,
        limits: Limits,
        parse: impl Fn(&[u8]) -> Result<T, String>,
    ) -> Result<T, MarathonError> {
        let mut errors = Vec::new();
        for (position, server) in self.servers.iter().enumerate() {
            let url =
                at(server, path).map_err(|error| MarathonError::Request(error.to_string()))?;
            let mut request =
                Request { method: method.clone(), limits, ..Request::get(url.clone()) };
            request.headers.insert(ACCEPT, HeaderValue::from_static(accept));
            if method != Method::GET {
                request.headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
            }
            let body = self.body(request).await.map_err(|error| error.to_string());
            let unreadable = |why| format!("{url}: the response cannot be read: {why}");
            match body.and_then(|body| parse(&body).map_err(unreadable)) {
                Ok(parsed) => {
                    self.servers.rotate_left(position);
                    return Ok(parsed);
                }
                Err(error) => errors.push(error),
            }
        }
        errors.dedup();
        Err(MarathonError::Request(errors.join("; ")))
    }

    async fn body(&self, request: Request) -> Result<Vec<u8>, UpstreamError> {
        let mut response = self.upstream.send_to(request).await?;
        Ok(response.body.read(read::MAX_RESPONSE).await?)
    }

    /// Looks up the names of hosts that are new, or whose addresses are old.
    async fn look_up(&mut self, read: &Reading) {
        read.hosts().for_each(|host| drop(self.hosts.addresses(host)));
        self.hosts.forget_unused();
        let mut lookups = Lookups::new(MAX_LOOKUPS);
        lookups.add(self.hosts.due(self.began.elapsed()));
        while let Some((name, found)) = lookups.next().await {
            self.hosts.found(&name, found, self.began.elapsed());
        }
    }
}

impl MarathonEvents {
    /// Waits for an event that may change a load balancer. The error says why the stream has ended.
    pub async fn changed(&mut self) -> Result<(), MarathonError> {
        let MarathonEvents { response, parser } = self;
        let mut is_changed = false;
        while !is_changed {
            let part = response
                .body
                .next()
                .await
                .map_err(|error| MarathonError::StreamEnded(error.to_string()))?;
            let part = part.ok_or_else(|| {
                MarathonError::StreamEnded(format!("{}: the stream has ended", response.url))
            })?;
            let read = parser.read(&part, &mut |event| is_changed |= is_change(&event));
            read.map_err(|error| MarathonError::StreamEnded(format!("{}: {error}", response.url)))?;
        }
        Ok(())
    }
}

/// Old versions ignore the filter of the request. Marathon-LB reads the type from the data, so it may be only there.
fn is_change(event: &Event) -> bool {
    let is_it =
        |kind: &&str| event.kind == *kind || event.kind.is_empty() && event.data.contains(kind);
    CHANGES.iter().any(is_it)
}
