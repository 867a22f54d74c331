//! Cached responses equal new ones: a server with a cache and one without return the same for a shared
//! catalog, whatever changes in between.

use crate::support::{TestServer, ask, start, start_with, with_metrics};
use catalog::{Acl, Command, Interest, View, Watch};
use doubles::FakeCatalog;
use doubles::rig::plain_instance;
use model::{Check, Instance, Node, Status};
use rutter_core::{
    BoxFuture, CatalogAccess, CatalogReader, Consistency, Datacenters, KeyVersions, Leadership,
    LogPosition, ReadError, Subscription,
};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use testkit::rng::Rng;

const READS: &[&str] = &[
    "/v1/health/service/web",
    "/v1/health/service/web?passing",
    "/v1/health/service/web?passing&tag=v1",
    "/v1/health/service/web?filter=Service.Port==3",
    "/v1/health/service/web?node-meta=zone:a",
    "/v1/health/service/web?peer=other",
    "/v1/health/service/absent",
    "/v1/health/service/db",
    "/v1/health/node/a",
    "/v1/health/checks/web",
    "/v1/health/state/any",
    "/v1/health/state/critical?node-meta=zone:a",
    "/v1/catalog/nodes",
    "/v1/catalog/nodes?node-meta=zone:a",
    "/v1/catalog/services",
    "/v1/catalog/services?node-meta=zone:a",
    "/v1/catalog/services?filter=ServicePort==3",
    "/v1/catalog/service/web",
    "/v1/catalog/service/web?tag=v1",
    "/v1/catalog/service/absent",
];

/// A server without a cache for the catalog of another one.
fn without_cache(face: &TestServer) -> TestServer {
    let datacenters = face.catalog.datacenters();
    start_with(Acl::Off, |context| {
        context.settings.cache_bytes = 0;
        context.datacenters = datacenters;
    })
}

fn node(random: &mut Rng, name: &str) -> Command {
    let zone = random.pick(&["a", "b"]);
    Command::PutNode(Node {
        name: name.into(),
        address: random.pick(&["10.0.0.1", "10.0.0.2"]).into(),
        meta: Some([("zone".into(), zone.into())].into()),
        ..Node::default()
    })
}

fn instance(random: &mut Rng, node: &str, service: &str) -> Command {
    let tag = random.pick(&["v1", "v2"]);
    Command::PutInstance(Box::new(Instance {
        port: i64::try_from(random.below(8)).unwrap(),
        tags: [tag.into()].into(),
        ..plain_instance(node, service, service)
    }))
}

fn check(random: &mut Rng, node: &str, service: &str) -> Command {
    let status = [Status::Passing, Status::Warning, Status::Critical];
    let of_node = random.below(3) == 0;
    Command::PutCheck(Box::new(Check {
        node: node.into(),
        id: if of_node { "node" } else { service }.into(),
        instance: if of_node { "" } else { service }.into(),
        service: if of_node { "" } else { service }.into(),
        status: status[usize::try_from(random.below(3)).unwrap()].clone(),
        output: random.pick(&["fine", "slow", "down"]).into(),
        ..Check::default()
    }))
}

fn change(random: &mut Rng) -> Vec<Command> {
    let on = random.pick(&["a", "b", "c"]);
    let service = random.pick(&["web", "db"]);
    match random.below(10) {
        0 => vec![Command::RemoveNode(on.into())],
        1 => vec![Command::RemoveInstance(on.into(), service.into())],
        2 => vec![Command::RemoveCheck(on.into(), service.into())],
        3 => vec![node(random, on)],
        4..=6 => vec![node(random, on), instance(random, on, service)],
        _ => vec![check(random, on, service)],
    }
}

#[tokio::test]
async fn a_cached_response_equals_a_new_one() {
    let cached = start_with(Acl::Off, with_metrics);
    let uncached = without_cache(&cached);
    for seed in 1..=2 {
        let mut random = Rng::new(seed);
        for step in 0..40 {
            cached.catalog.write(change(&mut random));
            for path in READS {
                let first = cached.get(path).await;
                let again = cached.get(path).await;
                let fresh = uncached.get(path).await;
                let case = format!("seed {seed}, step {step}: {path}");
                assert_eq!(first.body, fresh.body, "{case}");
                assert_eq!(again.body, fresh.body, "{case}");
                assert_eq!(
                    (first.index(), again.index()),
                    (fresh.index(), fresh.index()),
                    "{case}"
                );
            }
        }
    }
    let metrics = cached.get("/metrics").await.body;
    for result in ["hit", "miss"] {
        let name = format!("http_kept_looked_total{{kind=\"read\",result=\"{result}\"}} ");
        let count = metrics.lines().find_map(|line| line.strip_prefix(&name));
        assert!(count.is_some_and(|count| count != "0"), "{name}{count:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_sees_earlier_writes_under_concurrency() {
    let face = start();
    face.catalog.write(vec![node(&mut Rng::new(1), "a")]);
    let written = AtomicU64::new(0);
    let put = |port: u64| {
        let instance =
            Instance { port: i64::try_from(port).unwrap(), ..plain_instance("a", "web", "web") };
        face.catalog.write(vec![Command::PutInstance(Box::new(instance))]);
        written.store(port, Ordering::SeqCst);
    };
    put(1);
    let read = async || {
        while written.load(Ordering::SeqCst) < 300 {
            let least = written.load(Ordering::SeqCst);
            let body = face.get("/v1/health/service/web?passing").await.body;
            let (_, rest) = body.split_once(r#""Port":"#).expect("a port");
            let port: u64 = rest.split(',').next().unwrap().parse().expect("a number");
            assert!(port >= least, "{port} after {least} was written");
        }
    };
    let write = async {
        for port in 2..=300 {
            put(port);
            tokio::task::yield_now().await;
        }
    };
    tokio::join!(read(), read(), read(), write);
}

const WEB: &str = "/v1/health/service/web";

fn put_web(catalog: &FakeCatalog, port: i64) {
    let node = Node { name: "a".into(), address: "10.0.0.1".into(), ..Node::default() };
    let id = "web".into();
    let service = "web".into();
    let web = Instance { node: "a".into(), id, service, port, ..Instance::default() };
    catalog.write(vec![Command::PutNode(node), Command::PutInstance(Box::new(web))]);
}

/// A reader whose second view is outdated when it is returned: the catalog changes, and another client reads
/// the new state first.
struct OutdatedReader {
    inner: Arc<dyn CatalogReader>,
    catalog: Arc<FakeCatalog>,
    face: OnceLock<SocketAddr>,
    loads: AtomicU64,
}

impl CatalogReader for OutdatedReader {
    fn view(&self) -> Arc<View> {
        self.inner.view()
    }

    fn marks(&self) -> Option<&KeyVersions> {
        self.inner.marks()
    }

    fn current(&self, how: Consistency) -> BoxFuture<'_, Result<Arc<View>, ReadError>> {
        Box::pin(async move {
            let view = self.inner.current(how).await?;
            // The second view is the outdated one.
            if self.loads.fetch_add(1, Ordering::Relaxed) == 1 {
                put_web(&self.catalog, 2);
                ask(*self.face.get().expect("a face"), "GET", WEB, "", "").await;
            }
            Ok(view)
        })
    }

    fn subscribe(&self, watches: &[Watch]) -> Subscription {
        self.inner.subscribe(watches)
    }

    fn consumers(&self) -> &rutter_core::Consumers {
        self.inner.consumers()
    }

    fn hold(&self, what: Interest, limit: Duration) -> BoxFuture<'_, Result<Arc<View>, ReadError>> {
        self.inner.hold(what, limit)
    }

    fn leadership(&self) -> Leadership {
        self.inner.leadership()
    }

    fn log_position(&self) -> LogPosition {
        self.inner.log_position()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_response_cached_from_a_newer_view_ends_a_blocking_query() {
    let face = start();
    let access = face.catalog.access();
    let outdated = Arc::new(OutdatedReader {
        inner: Arc::clone(&access.reader),
        catalog: Arc::clone(&face.catalog),
        face: OnceLock::new(),
        loads: AtomicU64::new(0),
    });
    let access = CatalogAccess {
        reader: outdated.clone(),
        writer: access.writer,
        sessions: access.sessions,
        leases: access.leases,
    };
    let waiting = start_with(Acl::Off, |context| {
        context.datacenters = Datacenters::only("dc1", access);
    });
    outdated.face.set(waiting.address()).expect("set once");
    put_web(&face.catalog, 1);
    let first = waiting.get(WEB).await;
    let reply = waiting.get(&format!("{WEB}?index={}&wait=2s", first.index())).await;
    let now = waiting.get(WEB).await;
    assert_eq!((reply.index(), &reply.body), (now.index(), &now.body));
    assert!(reply.index() > first.index());
}
