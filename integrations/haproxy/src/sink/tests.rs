//! With the real HAProxy: the sink is ended, HAProxy is killed, the structure changes under load.

mod failures;
mod mistakes;
mod paths;
mod reserve;
mod routes;
mod sites;
mod switches;
mod traffic;
mod vacancies;

use super::*;
use crate::process::tests::edge::end;
use crate::runtime::testing::{Load, Origin};
use catalog::Command;
use doubles::rows;
use gocompat::tree::{Place, Tree, Value};
use model::Instance;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use rutter_core::Page;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;
use tempfile::TempDir;

/// How long a condition is waited for.
const LIMIT: Duration = Duration::from_secs(60);

/// A sink with its own HAProxy, which ends when this is dropped.
struct Router {
    block: Block,
    sink: Box<dyn Sink>,
    process: Process,
    tools: Tools,
    place: TempDir,
}

impl Router {
    fn new() -> Router {
        Router::with("bind_http_https = false")
    }

    /// With further keys, in which `PLACE` stands for its directory.
    fn with(keys: &str) -> Router {
        let place = tempfile::tempdir().unwrap();
        std::fs::create_dir(place.path().join("files")).unwrap();

        let block = block(place.path(), keys);
        let sink = open("edge", &block.settings, &Tools::default());
        Router { sink, process: block.open().unwrap(), tools: Tools::default(), block, place }
    }

    /// Another process of the agent, after the first was killed.
    fn restart(&mut self) {
        self.sink = open("edge", &self.block.settings, &self.tools);
    }

    /// The same with other keys. Port 9091 and the admin port change too.
    fn reconfigure(&mut self, keys: &str) {
        self.block = block(self.place.path(), keys);
        self.restart();
    }

    /// The path of a file that belongs to the operator.
    fn file(&self, name: &str) -> PathBuf {
        self.place.path().join("files").join(name)
    }

    /// Applies the view until the sink's result satisfies the condition.
    async fn apply_while(
        &mut self,
        view: &Arc<View>,
        is_pending: impl Fn(&Applied) -> bool,
    ) -> Applied {
        let until = tokio::time::Instant::now() + LIMIT;
        loop {
            let applied = self.sink.apply(view).await;
            if !is_pending(&applied) {
                return applied;
            }
            let changed = tokio::time::timeout_at(until, self.sink.changed()).await;
            assert!(changed.is_ok(), "{applied:?}");
        }
    }

    /// Applies the view until the memory on disk has this text. It is saved a moment after each change.
    async fn saves(&mut self, view: &Arc<View>, text: &str) {
        let file = file::path(&self.process);
        let has_text = || std::fs::read_to_string(&file).is_ok_and(|saved| saved.contains(text));

        self.apply_until(view, |_| has_text()).await;
    }

    /// Applies the view until a diagnostic has this text, and returns that diagnostic.
    async fn reports(&mut self, view: &Arc<View>, text: &str) -> Finding {
        let has_text = |finding: &Finding| finding.detail.contains(text);
        let applied = self.apply_while(view, |it| !it.diagnostics.iter().any(has_text)).await;

        applied.diagnostics.into_iter().find(has_text).unwrap()
    }

    /// Applies the view until HAProxy matches it and its start has ended. Before that, its process id can be that of the
    /// process that puts it in the background.
    async fn apply(&mut self, view: &Arc<View>) -> Applied {
        let until = tokio::time::Instant::now() + LIMIT;
        loop {
            let applied = self.sink.apply(view).await;
            if applied.is_complete && self.status("is_reloading").await == false {
                return applied;
            }
            let changed = tokio::time::timeout_at(until, self.sink.changed()).await;
            assert!(changed.is_ok(), "{applied:?}");
        }
    }

    /// Applies the view until this is true.
    async fn apply_until(&mut self, view: &Arc<View>, is_true: impl Fn(&Router) -> bool) {
        let until = tokio::time::Instant::now() + LIMIT;
        while !is_true(self) {
            let pause = Duration::from_millis(20);
            let _ = tokio::time::timeout(pause, self.sink.changed()).await;
            self.sink.apply(view).await;
            assert!(tokio::time::Instant::now() < until);
        }
    }

    /// The value of a key of the status page.
    async fn status(&self, key: &str) -> serde_json::Value {
        let Some(Ok(Page::Json(text))) = self.sink.access().page("status").await else {
            panic!("no status")
        };
        serde_json::from_str::<serde_json::Value>(&text).unwrap()[key].take()
    }

    /// The states because of which an instance does not count as served.
    fn obstacles(&self, service: &str, origin: &Origin) -> Vec<String> {
        let id = format!("{service}-{}", origin.port());
        let states = self.sink.access().explain(&[rows::key("n", &id)].into(), None);
        assert!(!states.is_empty(), "{id} is unknown");

        states.into_iter().filter(|(_, edge)| !edge.is_served).map(|(_, edge)| edge.state).collect()
    }

    fn kill(&self) {
        end(&self.place.path().join("haproxy.cfg"));
    }
}

impl Drop for Router {
    fn drop(&mut self) {
        self.kill();
    }
}

fn block(place: &Path, keys: &str) -> Block {
    let keys = keys.replace("PLACE", place.to_str().unwrap());
    let text = format!(
        r#"groups = ["external"] config = "{0}/haproxy.cfg" run_dir = "{0}/run" maxconn = 500 {keys}
           appid_bind = "127.0.0.1:{1}" admin_bind = "127.0.0.1:{2}" reload_interval = "100ms""#,
        place.display(),
        testkit::reserve_port(),
        testkit::reserve_port(),
    );
    let settings = Settings::read("sink", gocompat::hcl::parse(&text).unwrap(), settings::KEYS);
    let settings = settings.unwrap();
    Block {
        name: "edge".into(),
        ports: PortWatch::new(&Tools::default(), &settings),
        settings,
        http: None,
        metrics: Metrics::default(),
        outside: Outside::default(),
        maintenance: watch::channel(false).1,
    }
}

/// An instance of the group `external`, with further labels.
struct Member<'o> {
    service: &'static str,
    origin: &'o Origin,
    labels: Vec<String>,
}

/// An instance that asks for a port in mode http. The labels lack the prefix `HAPROXY_0_`.
fn member<'o>(service: &'static str, origin: &'o Origin, port: u16, labels: &[&str]) -> Member<'o> {
    let own = [format!("PORT={port}"), "MODE=http".to_owned()];
    let labels = own.iter().map(String::as_str).chain(labels.iter().copied());

    Member { service, origin, labels: labels.map(|label| format!("HAPROXY_0_{label}")).collect() }
}

/// A view in which these instances have registered in this order. Each call gives a higher index.
fn view_of(members: &[&Member<'_>]) -> Arc<View> {
    static CALLS: AtomicUsize = AtomicUsize::new(0);
    let padding = 10 * CALLS.fetch_add(1, Ordering::Relaxed);

    let mut commands = vec![rows::node("n", "127.0.0.1")];
    commands.extend((0..padding).map(|number| rows::node("padding", &format!("host{number}"))));

    for Member { service, origin, labels } in members {
        let tags = labels.iter().map(String::as_str).chain(["HAPROXY_GROUP=external"]);
        commands.push(Command::PutInstance(Box::new(Instance {
            node: "n".into(),
            id: format!("{service}-{}", origin.port()).as_str().into(),
            service: (*service).into(),
            port: origin.port().into(),
            tags: tags.map(Into::into).collect(),
            ..Instance::default()
        })));
    }
    Arc::new(rows::view(commands))
}

/// The status with which a URL answers curl; 0 if the connection fails.
async fn status_of(url: &str, arguments: &[&str]) -> u16 {
    let mut curl = std::process::Command::new("curl");
    curl.args([
        "--silent",
        "--insecure",
        "--noproxy",
        "*",
        "--max-time",
        "30",
        "--output",
        "/dev/null",
    ]);
    curl.args(["--write-out", "%{http_code}", url]).args(arguments);

    let output = tokio::task::spawn_blocking(move || curl.output()).await.unwrap().unwrap();
    String::from_utf8_lossy(&output.stdout).parse().unwrap()
}

fn url(port: u16) -> String {
    format!("http://127.0.0.1:{port}/")
}

/// Services, each with its port at the router and its instances.
fn view(services: &[(&str, u16, &[&Origin])]) -> Arc<View> {
    view_with_labels(services, &[])
}

/// Services as in [`view`], of which `web` has further labels.
fn view_with_labels(services: &[(&str, u16, &[&Origin])], labels: &[&str]) -> Arc<View> {
    let mut commands = vec![rows::node("n", "127.0.0.1")];
    for (service, port, origins) in services {
        let labels = if *service == "web" { labels } else { &[] };

        for origin in *origins {
            let tags = [
                "HAPROXY_GROUP=external",
                &format!("HAPROXY_0_PORT={port}"),
                "HAPROXY_0_MODE=http",
            ];
            commands.push(Command::PutInstance(Box::new(Instance {
                node: "n".into(),
                id: format!("{service}-{}", origin.port()).as_str().into(),
                service: (*service).into(),
                port: origin.port().into(),
                tags: tags.iter().chain(labels).copied().map(Into::into).collect(),
                ..Instance::default()
            })));
        }
    }
    Arc::new(rows::view(commands))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn an_agent_that_starts_again_reloads_nothing() {
    let one = Origin::start().await;
    let two = Origin::start().await;
    let mut router = Router::new();
    let port = testkit::reserve_port();
    router.apply(&view(&[("web", port, &[&one])])).await;
    let pid = router.status("pid").await;
    let load = Load::start(port, 8);
    load.wait_for(100).await;
    router.restart();
    // Meanwhile the instance has moved.
    router.apply(&view(&[("web", port, &[&two])])).await;
    load.wait_for(100).await;
    assert!(two.requests() > 0);
    assert_eq!((router.status("pid").await, router.status("reloads").await), (pid, 0.into()));
    let (_, failures) = load.end().await;
    assert!(failures.is_empty(), "{:?}", failures.first());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn servers_change_while_the_structure_is_reloaded() {
    let mut origin = Origin::start().await;
    let mut router = Router::new();
    let port = testkit::reserve_port();
    router.apply(&view(&[("web", port, &[&origin])])).await;
    let load = Load::start(port, 8);
    for round in 0..5 {
        let new = Origin::start().await;
        let others: Vec<(String, u16)> =
            (0..=round).map(|other| (format!("other{other}"), testkit::reserve_port())).collect();
        let mut services: Vec<(&str, u16, &[&Origin])> =
            others.iter().map(|(name, port)| (name.as_str(), *port, &[][..])).collect();
        let both = [&origin, &new];
        services.iter_mut().for_each(|service| service.2 = &both[1..]);
        services.push(("web", port, &both[1..]));
        let applied = router.sink.apply(&view(&services)).await;
        assert!(!applied.is_complete, "a reload is needed");
        router.apply_until(&view(&services), |_| new.requests() > 0).await;
        router.apply(&view(&services)).await;
        load.wait_for(100).await;
        origin = new;
    }
    let (_, failures) = load.end().await;
    assert!(failures.is_empty(), "{:?}", failures.first());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_changed_route_delays_only_its_own_instances_until_the_reload() {
    let origin = Origin::start().await;
    let added = Origin::start().await;
    let mut router = Router::new();
    let web = testkit::reserve_port();
    let db = testkit::reserve_port();
    router.apply(&view(&[("web", web, &[&origin]), ("db", db, &[&origin])])).await;

    // The added instance also gives the view a new index, without which the sink would reuse its last build.
    let services = [("web", web, &[&origin, &added][..]), ("db", db, &[&origin])];
    let changed = view_with_labels(&services, &["HAPROXY_0_BALANCE=leastconn"]);
    router.sink.apply(&changed).await;
    assert_eq!(router.obstacles("web", &origin), ["new route not loaded"]);
    assert!(router.obstacles("db", &origin).is_empty());

    router.apply(&changed).await;
    assert!(router.obstacles("web", &origin).is_empty());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_haproxy_that_was_killed_is_started_again() {
    let origin = Origin::start().await;
    let mut router = Router::new();
    let port = testkit::reserve_port();
    let view = view(&[("web", port, &[&origin])]);
    router.apply(&view).await;
    router.kill();
    router.apply_until(&view, |router| !router.process.status().workers.is_empty()).await;
    router.apply(&view).await;
    let load = Load::start(port, 1);
    load.wait_for(10).await;
    assert!(load.end().await.1.is_empty());
}

#[tokio::test]
#[ignore = "full tier: other programs"]
async fn templates_that_cannot_be_read_are_reported_and_haproxy_runs() {
    let mut router = Router::new();
    let directory = router.place.path().join("templates");
    let value = Value::Text(directory.display().to_string());
    let tree = Tree { place: Place::default(), value };
    router.block.settings.set(&settings::TEMPLATES, "templates", tree).unwrap();
    router.restart();
    let mut reported = async || {
        router.sink.access().page("hup").await;
        let diagnostics = router.apply(&view(&[])).await.diagnostics.into_iter();
        let of_templates =
            diagnostics.filter(|diagnostic| diagnostic.cause == marathon_lb::templates::CAUSE);
        of_templates.map(|diagnostic| diagnostic.detail).collect::<String>()
    };
    assert!(reported().await.contains("/templates: No such file"));
    std::fs::create_dir(&directory).unwrap();
    assert_eq!(reported().await, "");
    std::fs::write(directory.join("HAPROXY_HEAD"), b"\xff").unwrap();
    assert!(reported().await.contains("/templates/HAPROXY_HEAD: "));
}

#[tokio::test]
#[ignore = "full tier: other programs"]
async fn workers_do_not_run_as_root() {
    let mut router = Router::new();
    router.apply(&view(&[])).await;
    let own = nix::unistd::User::from_name("haproxy").unwrap();
    let expected = match own {
        Some(user) if router.process.has_own_user() => user.uid,
        _ => nix::unistd::geteuid(),
    };
    let worker = router.process.status().workers[0].pid;
    let status = std::fs::read_to_string(format!("/proc/{worker}/status")).unwrap();
    assert!(status.contains(&format!("\nUid:\t{expected}\t")), "{status}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_worker_that_hangs_is_replaced_and_gets_no_connections() {
    let origin = Origin::start().await;
    let mut router = Router::new();
    let port = testkit::reserve_port();
    let view = view(&[("web", port, &[&origin])]);
    router.apply(&view).await;
    let hung = router.process.status().workers[0].pid;
    kill(Pid::from_raw(hung), Signal::SIGSTOP).unwrap();
    let is_gone =
        |router: &Router| router.process.status().workers.iter().all(|worker| worker.pid != hung);
    router.apply_until(&view, is_gone).await;
    router.apply(&view).await;
    let load = Load::start(port, 1);
    load.wait_for(50).await;
    assert!(load.end().await.1.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn the_file_follows_changes_at_run_time() {
    let one = Origin::start().await;
    let two = Origin::start().await;
    let mut router = Router::new();
    let port = testkit::reserve_port();
    router.apply(&view(&[("web", port, &[&one])])).await;
    let new = view(&[("web", port, &[&one, &two])]);
    router.apply(&new).await;
    let began = Instant::now();
    let line = format!("server 127_0_0_1_{} ", two.port());
    let config = router.place.path().join("haproxy.cfg");
    while !std::fs::read_to_string(&config).unwrap().contains(&line) {
        assert!(began.elapsed() < LIMIT);
        let _ = tokio::time::timeout(Duration::from_millis(10), router.sink.changed()).await;
    }
    assert_eq!(router.status("reloads").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn the_connections_to_an_instance_are_counted_as_long_as_it_is_in_use() {
    let origin = Origin::start().await;
    let mut router = Router::new();
    let port = testkit::reserve_port();
    let view = view(&[("web", port, &[&origin])]);
    router.apply(&view).await;
    let instance = |id: &str| rows::key("n", id);
    let access = router.sink.access();
    let id = format!("web-{}", origin.port());
    assert_eq!(access.connections(instance(&id)).await, Ok(Some(0)));
    assert_eq!(access.connections(instance("other")).await, Ok(None));
}
