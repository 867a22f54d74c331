//! Finds the leading master and reads it.
//!
//! The masters that ZooKeeper lists are tried first, then the configured ones. One that does not lead redirects to the
//! leader. A leader that is neither configured nor in ZooKeeper gets no credentials.

use super::members::HostPort;
use super::state::{Marks, ReadError, STATE, Snapshot, StateOnly, StateReader};
use super::zookeeper::{Directory, Found};
use http::StatusCode;
use http::header::{ACCEPT, CONTENT_TYPE, HeaderValue};
use model::Text;
use net::client::{Body, ClientError, Limits, Request, Response};
use rutter_core::Finding;
use sources::deadline::Deadline;
use sources::upstream::{Upstream, UpstreamError};
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use supervisor::Task;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;
use url::{Host, Url};

/// How long the event stream may be silent: three heartbeats.
const SILENCE: Duration = Duration::from_secs(45);
/// The first path is that of Mesos 0.25 and later.
const STATE_PATHS: [&str; 2] = ["/master/state", "/master/state.json"];

/// Finds the leading master.
pub struct Leaders {
    upstream: Upstream,
    configured: Vec<Url>,
    /// `http` or `https`, for masters that are known by address.
    scheme: String,
    /// The last one that led.
    last: Option<Url>,
    /// The one that is tried last, because it has failed as the leader.
    failed: Option<Url>,
    deadline: Deadline,
    zookeeper: Option<watch::Receiver<Found>>,
    /// The one that led by ZooKeeper when that was last looked at.
    first: Option<HostPort>,
    _following: Option<AbortOnDropHandle<()>>,
}

/// The leading master.
#[derive(Clone)]
pub struct Leader {
    upstream: Upstream,
    deadline: Deadline,
    url: Url,
}

impl Leaders {
    /// Begins to follow the masters in ZooKeeper, if there is a directory of them. Must be called in a runtime.
    pub fn new(
        upstream: Upstream,
        configured: Vec<Url>,
        scheme: String,
        directory: Option<Directory>,
        resync: Duration,
    ) -> Leaders {
        let followed = directory.map(|directory| {
            let (sender, found) = watch::channel(Found::default());
            (
                found,
                AbortOnDropHandle::new(
                    Task::reported("zookeeper-watch").may_finish().spawn(directory.follow(sender)),
                ),
            )
        });
        let (zookeeper, following) = followed.unzip();
        Leaders {
            upstream,
            configured,
            scheme,
            last: None,
            failed: None,
            deadline: Deadline::new(resync),
            zookeeper,
            first: None,
            _following: following,
        }
    }

    /// The configured masters.
    pub fn configured(&self) -> Vec<HostPort> {
        self.configured.iter().filter_map(host_port).collect()
    }

    /// The masters that ZooKeeper lists, the leading one first.
    pub fn found(&self) -> Vec<HostPort> {
        self.zookeeper.as_ref().map(|found| found.borrow().masters.clone()).unwrap_or_default()
    }

    /// Why ZooKeeper has no current list.
    pub fn failure(&self) -> Option<Finding> {
        self.zookeeper.as_ref()?.borrow().failure.clone()
    }

    /// Waits until something changes in ZooKeeper; returns whether another master leads.
    pub async fn changed(&mut self) -> bool {
        let Some(found) = &mut self.zookeeper else { return pending().await };
        if found.changed().await.is_err() {
            return pending().await;
        }
        let first = found.borrow_and_update().masters.first().cloned();
        let is_other = self.first != first;
        self.first = first;
        if is_other {
            self.distrust();
        }
        is_other
    }

    /// Waits until ZooKeeper names another leader.
    pub async fn replaced(&mut self) {
        while !self.changed().await {}
    }

    /// Has the last leader tried last.
    pub fn distrust(&mut self) {
        self.failed = self.last.take().or(self.failed.take());
    }

    /// Reads the state of the leading master, and begins again when ZooKeeper names another.
    pub async fn read(&mut self, marks: Arc<Marks>) -> Result<(Leader, Snapshot), Finding> {
        loop {
            let reading = find(
                self.upstream.clone(),
                self.servers()?,
                Arc::clone(&marks),
                self.deadline.clone(),
            );
            tokio::select! {
                found = reading => return found.inspect(|(leader, _)| self.last = Some(leader.url.clone())),
                () = self.replaced() => {}
            }
        }
    }

    /// The masters in the order in which they are tried.
    fn servers(&mut self) -> Result<Vec<Url>, Finding> {
        let Found { masters, names, .. } =
            self.zookeeper.as_ref().map(|found| found.borrow().clone()).unwrap_or_default();
        let before = std::mem::replace(&mut self.first, masters.first().cloned());
        self.last.take_if(|_| before != self.first);
        // A certificate usually has the name of its master, and may have its address instead.
        let named = |at: &HostPort| {
            if self.scheme != "https" {
                return None;
            }
            names.get(at).map(|name| HostPort { host: name.clone(), port: at.port })
        };
        let found = masters
            .iter()
            .flat_map(|at| named(at).into_iter().chain([at.clone()]))
            .filter_map(|at| url(&self.scheme, &at));
        let mut servers: Vec<Url> = Vec::new();
        for server in found.chain(self.configured.iter().cloned()) {
            if !servers.contains(&server) {
                servers.push(server);
            }
        }
        if servers.is_empty() {
            let detail = "ZooKeeper has not listed one yet".to_owned();
            return Err(self.failure().unwrap_or(Finding::failure("no master", detail)));
        }
        // The last leader usually still leads.
        servers.sort_by_key(|server| {
            (Some(server) != self.last.as_ref(), Some(server) == self.failed.as_ref())
        });
        Ok(servers)
    }
}

/// Finds the leader through these masters, and reads its state.
async fn find(
    upstream: Upstream,
    servers: Vec<Url>,
    marks: Arc<Marks>,
    deadline: Deadline,
) -> Result<(Leader, Snapshot), Finding> {
    let upstream = upstream.with_servers(&servers);
    let (leader, snapshot) = read(&upstream, &servers, &marks, &deadline).await?;
    let (leader, snapshot) = match other_leader(&leader, &snapshot)? {
        None => (leader, snapshot),
        // Before Mesos 1.0, a master that does not lead returns its own state instead of a redirect.
        Some(other) => {
            let is_known = servers.iter().any(|server| host_port(server) == host_port(&other));
            let upstream = if is_known { upstream } else { upstream.without_login(other.clone()) };
            read(&upstream, &[other], &marks, &deadline).await?
        }
    };
    if other_leader(&leader, &snapshot)?.is_some() {
        return Err(no_leader(&leader));
    }
    Ok((leader, snapshot))
}

impl Leader {
    /// Where it is reached.
    pub fn at(&self) -> Option<HostPort> {
        host_port(&self.url)
    }

    /// Reads its state again.
    pub async fn read(self, marks: Arc<Marks>) -> Result<Snapshot, Finding> {
        let (leader, snapshot) =
            read(&self.upstream, std::slice::from_ref(&self.url), &marks, &self.deadline).await?;
        if leader.url != self.url || other_leader(&leader, &snapshot)?.is_some() {
            return Err(Finding::failure(
                "leader has changed",
                format!("{} no longer leads", self.url),
            ));
        }
        Ok(snapshot)
    }

    /// Subscribes to its events; `None` if it has no operator API. Gives up when the next read is due.
    pub async fn subscribe(&self, resync: Duration) -> Result<Option<Body>, UpstreamError> {
        let mut request = Request::post(below(&self.url, "/api/v1"), r#"{"type":"SUBSCRIBE"}"#);
        let json = HeaderValue::from_static("application/json");
        request.headers.insert(CONTENT_TYPE, json.clone());
        request.headers.insert(ACCEPT, json);
        request.limits = Limits { silence: SILENCE, total: None, ..Limits::default() };
        let url = request.url.clone();
        let limit = resync.min(SILENCE);
        let late = |_| ClientError::Failed { url, why: format!("no response within {limit:?}") };
        match timeout(limit, self.upstream.send_to(request)).await.map_err(late)? {
            Ok(response) => Ok(Some(response.body)),
            Err(UpstreamError::Status { status, .. }) if is_unsupported(status) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// Whether a master before Mesos 1.1 responds so to a subscription.
fn is_unsupported(status: StatusCode) -> bool {
    matches!(status.as_u16(), 400 | 404 | 405 | 406 | 415 | 501)
}

/// Reads the state from the first server that returns all of it in time. If one redirects to an unknown leader and no other
/// returns it, that leader is requested without credentials.
async fn read(
    upstream: &Upstream,
    servers: &[Url],
    marks: &Arc<Marks>,
    deadline: &Deadline,
) -> Result<(Leader, Snapshot), Finding> {
    let mut failures = Vec::<Finding>::new();
    let mut elsewhere = None;
    let limits = deadline.limits();
    let leader = |upstream, (url, snapshot)| {
        (Leader { upstream, deadline: deadline.clone(), url }, snapshot)
    };
    for server in servers {
        let attempt = async {
            let response = request_state(upstream, server, limits).await;
            if let Err(UpstreamError::Client(error)) = &response {
                elsewhere = elsewhere.take().or(error.elsewhere());
            }
            receive(response?, marks).await
        };
        match deadline.measure(attempt).await {
            Ok(state) => return Ok(leader(upstream.clone(), state)),
            Err(failure) => failures.push(failure),
        }
    }
    if let Some(url) = elsewhere {
        let upstream = upstream.without_login(url.clone());
        let attempt = async {
            receive(upstream.send_to(Request { limits, ..Request::get(url) }).await?, marks).await
        };
        let state = deadline.measure(attempt).await?;
        return Ok(leader(upstream, state));
    }
    failures.dedup();
    let all = failures.into_iter().reduce(|one, other| Finding {
        detail: format!("{}; {}", one.detail, other.detail),
        ..one
    });
    Err(all.expect("there is a server"))
}

/// The state is not requested in compressed form, because that costs the master and this process more than the network saves.
async fn request_state(
    upstream: &Upstream,
    server: &Url,
    limits: Limits,
) -> Result<Response, UpstreamError> {
    let request = |path| upstream.send_to(Request { limits, ..Request::get(below(server, path)) });
    match request(STATE_PATHS[0]).await {
        Err(first) if first.is_not_found() => request(STATE_PATHS[1])
            .await
            .map_err(|error| if error.is_not_found() { first } else { error }),
        response => response,
    }
}

/// Returns the URL of the master with its state.
async fn receive(mut response: Response, marks: &Arc<Marks>) -> Result<(Url, Snapshot), Finding> {
    let unreadable = |error: ReadError| {
        Finding::failure("state cannot be read", format!("{}: {error}", response.url))
    };
    let mut reader = StateReader::new(&STATE, Arc::clone(marks));
    while let Some(part) = response.body.next().await.map_err(UpstreamError::from)? {
        reader.push(&part).map_err(unreadable)?;
    }
    let snapshot = reader.state().map_err(unreadable)?;
    Ok((base(response.url.expose().clone()), snapshot))
}

/// The leader that a state names, if another master returned it; an error if there is no leader.
fn other_leader(from: &Leader, snapshot: &Snapshot) -> Result<Option<Url>, Finding> {
    let Some(StateOnly { master, leader, .. }) = &snapshot.state else { return Ok(None) };
    if master == leader {
        return Ok(None);
    }
    let leader = HostPort::of_pid(leader).ok_or_else(|| no_leader(from))?;
    Ok(url(from.url.scheme(), &leader))
}

fn no_leader(from: &Leader) -> Finding {
    Finding::failure("no master leads", format!("{} says so", from.url))
}

/// The URL of a master.
fn url(scheme: &str, HostPort { host, port }: &HostPort) -> Option<Url> {
    let host = if host.contains(':') { format!("[{host}]") } else { host.to_string() };
    Url::parse(&format!("{scheme}://{host}:{port}")).ok()
}

fn host_port(url: &Url) -> Option<HostPort> {
    let host = match url.host()? {
        Host::Ipv6(ip) => Text::from(ip.to_string()),
        host => Text::from(host.to_string()),
    };
    Some(HostPort { host, port: url.port_or_known_default()? })
}

/// The URL of a path on a master, whose own URL may have a path too.
fn below(server: &Url, path: &str) -> Url {
    let mut url = server.clone();
    url.set_path(&format!("{}{path}", server.path().trim_end_matches('/')));
    url
}

/// The URL of the master that returned its state.
fn base(mut url: Url) -> Url {
    let path = url.path();
    let ends = STATE_PATHS.iter().find_map(|end| path.strip_suffix(end));
    let path = ends.unwrap_or_default().to_owned();
    url.set_path(&path);
    url
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_master_may_be_behind_a_path() {
        for (server, state) in [
            ("http://10.0.0.1:5050/", "http://10.0.0.1:5050/master/state"),
            ("https://dcos.example.com/mesos", "https://dcos.example.com/mesos/master/state"),
        ] {
            let server = Url::parse(server).expect(server);
            let url = below(&server, STATE_PATHS[0]);
            assert_eq!((url.as_str(), base(url.clone())), (state, server));
        }
    }

    #[test]
    fn a_url_and_an_address_name_the_same_master() {
        for (at, expected) in [
            ("master@10.0.0.1:5050", "http://10.0.0.1:5050/"),
            ("m@[fd00::1]:80", "http://[fd00::1]/"),
        ] {
            let at = HostPort::of_pid(at).expect(at);
            let url = url("http", &at).expect("valid");
            assert_eq!((url.as_str(), host_port(&url)), (expected, Some(at)));
        }
    }
}
