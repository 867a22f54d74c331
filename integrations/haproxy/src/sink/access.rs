//! What others can request of the sink while it runs: the connections to an instance, and the pages that Marathon-LB has
//! on port 9090.

use super::effect::InEffect;
use super::old_workers::OldWorkers;
use super::{explanation, statistics, status};
use crate::configuration::{Backend, Configuration, ServerLine};
use crate::process::Process;
use crate::render::protection;
use crate::routes::Stored;
use crate::routes::lanes::is_lane;
use crate::runtime::{ServerCounts, Socket};
use crate::settings::Options;
use crate::sites::{Effect, KeyStore, Sites};
use crate::traffic::Books;
use algorithms::sync::lock;
use catalog::InstanceKey;
use marathon_lb::EdgeDiagnostic;
use marathon_lb::apps::Apps;
use marathon_lb::routes::Routed;
use marathon_lb::templates;
use model::Text;
use model::route::{Host, RouteName};
use rutter_core::traffic::{RouteTraffic, Selection};
use rutter_core::{AtEdge, BoxFuture, Finding, HostAtEdge, Page, RouteAtEdge, SinkAccess};
use std::any::Any;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use tokio::sync::{Notify, watch};

/// How long a request waits for its reload.
const RELOAD_LIMIT: Duration = Duration::from_secs(25);

/// Access to a sink. It is there before the sink has opened anything.
pub struct Access {
    pub key_store: Arc<KeyStore>,
    /// The traffic of the routes.
    pub books: Arc<Mutex<Books>>,
    /// The ports for HTTP and HTTPS, as the keys have them.
    host_addresses: Vec<SocketAddr>,
    /// What is in effect for HTTPS and challenges.
    sites: OnceLock<watch::Receiver<Arc<Effect>>>,
    snapshot: Mutex<Option<Arc<Snapshot>>>,
    routes: Mutex<Arc<InEffect>>,
    requests: Mutex<Requests>,
    requested: Notify,
    /// The groups of this agent's other HAProxy sinks.
    sibling_groups: Mutex<Vec<String>>,
    /// How many requests there have been.
    total: AtomicU64,
    published: Notify,
}

/// What operators have requested.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Requests {
    /// To read the catalog and the templates again, and to give rejected apps another chance.
    pub read_again: bool,
    /// To reload HAProxy even if nothing has changed, for example because a certificate has.
    pub reload: bool,
    /// How many requests these stand for.
    pub count: u64,
}

/// The state after the last view.
pub struct Snapshot {
    pub process: Process,
    pub options: Arc<Options>,
    pub configuration: Arc<Configuration>,
    pub routes: Arc<Routed>,
    /// The routes that HAProxy runs with; `None` while they are unknown after a start.
    pub loaded_routes: Option<Arc<Routed>>,
    pub diagnostics: Vec<EdgeDiagnostic>,
    pub left_out: Vec<Text>,
    /// See [`Omissions::closed`](crate::process::Omissions::closed).
    pub closed: BTreeSet<String>,
    pub apps: Arc<Apps>,
    pub stored: Arc<Stored>,
    pub servers: ServerCounts,
    /// How many servers are out of use but still have connections.
    pub removals: usize,
    /// Why a reload is needed.
    pub reload: Option<String>,
    pub is_reloading: bool,
    pub is_complete: bool,
    /// How many [`Requests`] have had their effect, or have failed.
    pub requests_done: u64,
}

impl Access {
    pub fn new(key_store: KeyStore, host_addresses: Vec<SocketAddr>) -> Access {
        Access {
            host_addresses,
            key_store: Arc::new(key_store),
            books: Arc::default(),
            sites: OnceLock::new(),
            snapshot: Mutex::default(),
            routes: Mutex::default(),
            requests: Mutex::default(),
            requested: Notify::new(),
            sibling_groups: Mutex::default(),
            total: AtomicU64::new(0),
            published: Notify::new(),
        }
    }

    pub fn follow_sites(&self, sites: &Sites) {
        self.sites.get_or_init(|| sites.subscribe());
    }

    pub fn publish(&self, snapshot: Snapshot) {
        *lock(&self.snapshot) = Some(Arc::new(snapshot));
        self.published.notify_waiters();
    }

    pub fn publish_routes(&self, routes: Arc<InEffect>) {
        *lock(&self.routes) = routes;
    }

    pub fn sibling_groups(&self) -> Vec<String> {
        lock(&self.sibling_groups).clone()
    }

    pub fn take_requests(&self) -> Requests {
        std::mem::take(&mut lock(&self.requests))
    }

    /// Resolves when there are requests. Can be dropped at any time.
    pub async fn requested(&self) {
        while *lock(&self.requests) == Requests::default() {
            self.requested.notified().await;
        }
    }

    /// Returns the number of the request.
    fn request(&self, request: impl FnOnce(&mut Requests)) -> u64 {
        let mut requests = lock(&self.requests);
        request(&mut requests);
        requests.count += 1;

        self.requested.notify_one();
        self.total.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Reads the templates again and reloads HAProxy. Unlike Marathon-LB's signals, it waits for the result.
    async fn reload(&self) -> Result<Page, Finding> {
        let number = self.request(|requests| requests.reload = true);
        let done = async {
            loop {
                let published = self.published.notified();
                match self.snapshot() {
                    Ok(snapshot) if snapshot.requests_done >= number => return snapshot,
                    _ => published.await,
                }
            }
        };

        let not_reloaded = |detail: String| Finding::failure("HAProxy not reloaded", detail);
        let snapshot = tokio::time::timeout(RELOAD_LIMIT, done).await.map_err(|_| {
            not_reloaded("the reload has not ended yet; see `rutter haproxy status`".to_owned())
        })?;

        // The details can quote a template, and need another permission than a reload.
        if snapshot.diagnostics.iter().any(|diagnostic| diagnostic.cause == templates::CAUSE) {
            let detail = "it is not applied; `rutter sinks` names the file and the line";
            return Err(Finding::failure(templates::CAUSE, detail.to_owned()));
        }
        if snapshot.process.has_last_reload_failed() {
            return Err(not_reloaded(
                "it keeps its configuration; `rutter sinks` has the cause".to_owned(),
            ));
        }
        Ok(Page::Text("HAProxy is reloaded.\n".to_owned()))
    }

    fn snapshot(&self) -> Result<Arc<Snapshot>, Finding> {
        lock(&self.snapshot).clone().ok_or_else(|| {
            failed("it has not been applied yet; see `rutter sinks` for the cause".to_owned())
        })
    }
}

impl SinkAccess for Access {
    fn is_proxy(&self) -> bool {
        true
    }

    fn is_load_balancer(&self) -> bool {
        true
    }

    fn groups(&self) -> Vec<String> {
        self.key_store.groups.clone()
    }

    fn host_addresses(&self) -> Vec<SocketAddr> {
        self.host_addresses.clone()
    }

    fn policy(&self) -> Option<catalog::assessment::Policy> {
        self.snapshot().ok().map(|snapshot| snapshot.options.router.policy())
    }

    fn explain(
        &self,
        instances: &BTreeSet<InstanceKey>,
        datacenter: Option<&str>,
    ) -> Vec<(InstanceKey, AtEdge)> {
        self.snapshot()
            .map(|it| explanation::explain(&it, instances, datacenter))
            .unwrap_or_default()
    }

    fn routes(&self, names: Option<&[RouteName]>) -> Vec<RouteAtEdge> {
        let routes = Arc::clone(&lock(&self.routes));

        routes.list(names)
    }

    fn hosts(&self, hosts: &[Host]) -> Vec<HostAtEdge> {
        let effect = self.sites.get().map(|it| Arc::clone(&it.borrow())).unwrap_or_default();

        hosts.iter().map(|host| effect.host(host)).collect()
    }

    fn traffic(&self, selection: &Selection) -> Vec<RouteTraffic> {
        lock(&self.books).report(selection, tokio::time::Instant::now().into())
    }

    fn password_obstacle(&self) -> Option<String> {
        self.sites.get()?.borrow().password_obstacle()
    }

    fn awaits_certificates(&self) -> bool {
        match self.sites.get() {
            Some(effect) => effect.borrow().is_waiting,
            None => self.key_store.may_have_keys(),
        }
    }

    fn note_sinks(&self, running: &[Arc<dyn SinkAccess>]) {
        let of_haproxy =
            running.iter().filter_map(|it| (&**it as &dyn Any).downcast_ref::<Access>());
        let key_stores = Vec::from_iter(of_haproxy.map(|access| &access.key_store));
        self.key_store.note_sinks(&key_stores);

        let siblings = key_stores.iter().filter(|other| !Arc::ptr_eq(other, &self.key_store));
        let groups = Vec::from_iter(siblings.flat_map(|other| other.groups.clone()));
        let before = std::mem::replace(&mut *lock(&self.sibling_groups), groups.clone());
        if before != groups {
            self.request(|requests| requests.read_again = true);
        }
    }

    fn connections(&self, instance: InstanceKey) -> BoxFuture<'_, Result<Option<u64>, Finding>> {
        Box::pin(async move {
            let snapshot = self.snapshot()?;

            // These come first, because each can turn into a connection to the instance meanwhile.
            let idle = snapshot.idle_in_old_workers(&instance).await?;
            let of_routes = snapshot.connections_in_lanes(&instance).await?;
            let of_labels = snapshot.connections(&instance).await?;

            Ok([idle, of_routes, of_labels].into_iter().flatten().reduce(|one, other| one + other))
        })
    }

    fn page<'a>(&'a self, page: &'a str) -> BoxFuture<'a, Option<Result<Page, Finding>>> {
        Box::pin(async move {
            // Port 9090 passes on only the last part of a path.
            let page = page.rsplit('/').next().unwrap_or(page);
            match page {
                "hup" => {
                    self.request(|requests| requests.read_again = true);
                    Some(Ok(Page::Text("The catalog is read again.\n".to_owned())))
                }
                "usr1" => {
                    self.request(|requests| requests.reload = true);
                    Some(Ok(Page::Text("HAProxy is reloaded.\n".to_owned())))
                }
                "reload" => Some(self.reload().await),
                _ => match self.snapshot() {
                    Ok(snapshot) => snapshot.page(page).await.map(Ok),
                    Err(diagnostic) => Some(Err(diagnostic)),
                },
            }
        })
    }
}

impl Snapshot {
    /// Whether HAProxy has a backend, but still with an earlier route, for example without its new host name.
    pub fn has_outdated_route(&self, backend: &str) -> bool {
        if self.reload.is_none() {
            return false;
        }

        let loaded = self.loaded_routes.as_ref().and_then(|routes| routes.route_to(backend));
        loaded.is_some() && loaded != self.routes.route_to(backend)
    }

    /// The connections to an instance in all lanes, also of old workers. A lane can still have requests for an instance
    /// that it no longer lists, because the instance has lost its tag, or the lane has got other routes.
    async fn connections_in_lanes(&self, instance: &InstanceKey) -> Result<Option<u64>, Finding> {
        let Some(addresses) = self.stored.addresses_of(instance) else { return Ok(None) };

        let command = [statistics::SERVERS.to_owned()];
        let replies = Socket::new(self.process.socket()).execute(&command).await;
        let replies = replies.map_err(|error| failed(format!("HAProxy's socket: {error}")))?;
        let old = self.servers_of_old_workers().await?;

        let mut total = 0;
        for stat in replies.iter().chain(&old) {
            let rows = statistics::rows_at(stat, &addresses);
            let in_lanes =
                rows.iter().filter(|row| row.get("pxname").is_some_and(|it| is_lane(it)));
            total += in_lanes.map(connections_of).sum::<u64>();
        }

        let mut servers = self.stored.backends.iter().flat_map(|lane| &lane.servers);
        let is_used = total > 0 || servers.any(|server| server.instance == *instance);
        Ok(is_used.then_some(total))
    }

    /// The idle clients of old workers whose next request could reach an instance; `None` if there are none.
    async fn idle_in_old_workers(&self, instance: &InstanceKey) -> Result<Option<u64>, Finding> {
        let servers = self.configuration.backends().flat_map(|backend| &backend.servers);
        let own = servers.filter(|server| server.instance == *instance);
        let mut addresses = BTreeSet::from_iter(own.map(|server| server.address));
        if let Some(in_lanes) = self.stored.addresses_of(instance) {
            addresses.extend(in_lanes);
        }
        if addresses.is_empty() {
            return Ok(None);
        }

        let old = OldWorkers::read(&self.process, &self.options).await.ok_or_else(silent_worker)?;
        let counts = addresses.into_iter().map(|address| old.connections_to(address));
        Ok(counts.max().filter(|count| *count > 0))
    }

    /// The response of each old worker to [`statistics::SERVERS`].
    async fn servers_of_old_workers(&self) -> Result<Vec<String>, Finding> {
        let process = self.process.clone();
        let old =
            tokio::task::spawn_blocking(move || process.query_old_workers(statistics::SERVERS));

        let replies: Option<Vec<String>> = old.await.unwrap_or_default().into_iter().collect();
        replies.ok_or_else(silent_worker)
    }

    /// The connections to the servers of an instance, in all backends of labels and also of old workers.
    async fn connections(
        self: Arc<Snapshot>,
        instance: &InstanceKey,
    ) -> Result<Option<u64>, Finding> {
        let servers: Vec<(&Backend, &ServerLine)> = self
            .configuration
            .backends()
            .filter(|backend| !backend.is_lane)
            .flat_map(|backend| backend.servers.iter().map(move |server| (backend, server)))
            .filter(|(_, server)| server.instance == *instance)
            .collect();
        if servers.is_empty() {
            return Ok(None);
        }
        let socket = Socket::new(self.process.socket());
        let mut total = 0;
        for (backend, server) in servers {
            let query = async |command: String| {
                let replies = socket.execute(&[command]).await;
                replies.map_err(|error| failed(format!("HAProxy's socket: {error}")))
            };
            let states = query(statistics::states_of(&backend.name)).await?.concat();
            let replies = match statistics::backend_id(&states, &backend.name) {
                Some(id) => query(statistics::servers_of(id)).await?,
                None => Vec::new(),
            };

            // Old workers may have other ids.
            let old = self.servers_of_old_workers().await?;
            let by_address = backend.reuses_servers(self.options.runtime);
            for reply in replies.into_iter().chain(old) {
                total += count(&reply, &backend.name, server, by_address);
            }
        }
        Ok(Some(total))
    }

    async fn page(self: Arc<Snapshot>, page: &str) -> Option<Page> {
        let file = |name: &str| {
            let path = self.options.directory.join(name);
            std::fs::read_to_string(path).unwrap_or_default()
        };
        Some(match page {
            "status" => {
                let snapshot = Arc::clone(&self);
                let status = tokio::task::spawn_blocking(move || status::json(&snapshot));
                Page::Json(status.await.unwrap_or_default())
            }
            "_haproxy_getconfig" => {
                let config = tokio::task::spawn_blocking({
                    let process = self.process.clone();
                    move || process.status().config
                });
                let text = std::fs::read_to_string(config.await.ok()?).unwrap_or_default();
                Page::Text(protection::without_hashes(&text))
            }
            "_haproxy_getvhostmap" => Page::Text(file("domain2backend.map")),
            "_haproxy_getappmap" => Page::Text(file("app2backend.map")),
            "_haproxy_getpids" => {
                let process = self.process.clone();
                let status = tokio::task::spawn_blocking(move || process.status()).await.ok()?;
                let workers = status.workers.iter().map(|worker| worker.pid);
                let pids: Vec<String> =
                    workers.chain(status.pid).map(|pid| pid.to_string()).collect();
                Page::Text(format!("{}\n", pids.join(" ")))
            }
            "_haproxy_getrender" => {
                Page::Text(protection::without_hashes(&self.configuration.text()))
            }
            "_haproxy_getcomplaints" => {
                let lines =
                    self.diagnostics.iter().map(|it| format!("{}: {}\n", it.cause, it.detail));
                Page::Text(lines.collect())
            }
            _ => return None,
        })
    }
}

/// The connections of a server in the response to `show stat`.
fn count(stat: &str, backend: &str, server: &ServerLine, by_address: bool) -> u64 {
    let rows = statistics::rows(stat, backend);
    let own = rows.iter().filter(|row| statistics::is_of(row, server, by_address));

    own.map(connections_of).sum()
}

/// Idle connections count while the server can still be chosen. Afterwards no request will use them, and a rollout would
/// only wait for HAProxy to purge them.
fn connections_of(row: &statistics::Row<'_>) -> u64 {
    let number = |name| row.get(name).and_then(|text| text.parse::<u64>().ok()).unwrap_or(0);
    let mut total = number("scur") + number("qcur");

    let status = row.get("status").copied().unwrap_or_default();
    if !status.starts_with("DRAIN") && !status.starts_with("MAINT") {
        total += number("idle_conn_cur");
    }
    total
}

fn silent_worker() -> Finding {
    failed("an old worker of HAProxy does not respond".to_owned())
}

fn failed(detail: String) -> Finding {
    Finding::failure("HAProxy cannot be queried", detail)
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::NodeKey;
    use marathon_lb::app::Condition;

    /// The responses of HAProxy 2.6, shortened.
    #[test]
    fn the_connections_of_a_server_are_those_of_its_backend() {
        let states = "1\n# be_id be_name srv_id srv_name\n4 other 1 a\n5 web_10000 1 a 127.0.0.1";
        assert_eq!(statistics::backend_id(states, "web_10000"), Some("5"));
        assert_eq!(statistics::backend_id(states, "web"), None);
        let stat = "# pxname,svname,qcur,qmax,scur,idle_conn_cur,addr\n\
                    web_10000,a,1,1,2,4,127.0.0.1:80\nweb_10000,b,8,8,8,8,127.0.0.1:81\n\
                    other,a,8,8,8,8,127.0.0.1:80\n";
        let server = ServerLine {
            name: "a".to_owned(),
            address: "127.0.0.1:80".parse().expect("an address"),
            words: String::new(),
            condition: Condition::Draining,
            instance: NodeKey::new(model::Tenant::DEFAULT, &"n1".into()).instance(&"a".into()),
        };
        assert_eq!(count(stat, "web_10000", &server, false), 7);
        assert_eq!(count(stat, "web_10000", &server, true), 7);

        let drained = "# pxname,svname,qcur,scur,idle_conn_cur,status\nweb_10000,a,1,2,4,DRAIN\n";
        assert_eq!(count(drained, "web_10000", &server, false), 3);
    }
}
