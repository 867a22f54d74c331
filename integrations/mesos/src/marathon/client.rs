//! Marathon for the commands that replace Marathon-LB and its predecessors. They have no catalog, and read everything
//! again after each change.

use super::api::Servers;
use super::balanced::{self, Configured, Reading, Tracker};
use super::read;
use super::stream::{self, EventStream, StreamUpdate, Subscription};
use super::types::explained;
use crate::hosts::Hosts;
use crate::lookups::Lookups;
use gocompat::url::query_escape;
use http::Method;
use http::header::{ACCEPT, CONTENT_TYPE, HeaderValue};
use net::client::{Limits, Request};
use rutter_core::{BalancedApp, Finding};
use sources::upstream::{Account, Upstream, UpstreamError, at};
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tracing::warn;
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
const CHANGES: [&str; 11] = [
    "api_post_event",
    "health_status_changed_event",
    "status_update_event",
    "instance_changed_event",
    "instance_health_changed_event",
    "unhealthy_instance_kill_event",
    "unhealthy_task_kill_event",
    "deployment_step_success",
    "deployment_success",
    "deployment_failed",
    "app_terminated_event",
];

/// The most host names that are looked up at once.
const MAX_LOOKUPS: usize = 32;

/// The servers of one Marathon. Each request goes to the one that answered last, then to the others in their order.
///
/// Errors are lines for the operator that name each server.
pub struct MarathonClient {
    servers: Servers,
    hosts: Hosts,
    tracker: Tracker,
    began: Instant,
}

/// The events of a Marathon.
pub struct MarathonEvents {
    stream: EventStream,
    tracker: Tracker,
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
            servers: Servers::new(Upstream::with_account(&servers, account, ca_file), servers),
            hosts: Hosts::default(),
            tracker: Tracker::default(),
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
            match read.total_failure() {
                Some(failure) => Err(failure.detail.clone()),
                None => Ok(read),
            }
        };

        self.tracker.begin_read();
        let path = format!("/v2/apps?{}", read::EMBED);
        let read = self.first(Method::GET, &path, "application/json", APPS, parse).await?;

        self.look_up(&read).await;
        Ok(self.tracker.finish_read(read, &self.servers, &mut self.hosts).await)
    }

    /// Whether the last read had a task that may become usable without an event.
    pub fn is_waiting(&self) -> bool {
        self.tracker.is_waiting()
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

    /// A function that opens the stream of events, while this client goes on reading. Its reads use what they reveal.
    pub fn events(&self) -> impl AsyncFn() -> Result<MarathonEvents, MarathonError> + use<> {
        let kinds: String = CHANGES.iter().map(|kind| format!("&event_type={kind}")).collect();
        let path = format!("{}{kinds}", stream::PATH);
        let subscription = Subscription { servers: self.servers.clone(), path, limits: EVENTS };
        let tracker = self.tracker.clone();

        async move || {
            let opened = subscription.open().await;
            let mut stream = opened.map_err(|error| MarathonError::Request(error.to_string()))?;

            // The first update only says that the stream is open, which the caller knows.
            tracker.hear(&stream.next().await);
            Ok(MarathonEvents { stream, tracker: tracker.clone() })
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
        for server in &self.servers.urls() {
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
                    self.servers.prefer(server);
                    return Ok(parsed);
                }
                Err(error) => errors.push(error),
            }
        }
        errors.dedup();
        Err(MarathonError::Request(errors.join("; ")))
    }

    async fn body(&self, request: Request) -> Result<Vec<u8>, UpstreamError> {
        let mut response = self.servers.upstream().send_to(request).await?;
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
        loop {
            match self.stream.next().await {
                StreamUpdate::Closed(why) => return Err(MarathonError::StreamEnded(why.detail)),
                StreamUpdate::Stalled(why) => {
                    warn!(error = %why.detail, "looking for another leader")
                }
                update if self.tracker.hear(&update) => return Ok(()),
                _ => {}
            }
        }
    }
}
