//! Measures each route of the agent's port that can be read.

use super::callgrind::{Counter, Span};
use super::catalog::{MANAGER, others, subjects, unrelated_changes};
use crate::samples::{SESSION, sample};
use crate::support::{Reply, TestServer, ask, endpoints, start_with, until};
use catalog::Acl;

/// These never end, or wait for real time.
const ENDLESS: [&str; 2] = ["/v1/agent/monitor", "/v1/rutter/stream/"];

/// Parameters and names with which a route reads other rows than its sample does.
fn variants() -> Vec<String> {
    let fixed = [
        "/v1/catalog/services?filter=ServicePort%3D%3D80",
        "/v1/catalog/nodes?node-meta=rack:r1",
        "/v1/health/service/web?passing&tag=v1&node-meta=rack:r1",
        "/v1/health/service/web?filter=Service.Port%3D%3D80&near=n1",
        "/v1/health/state/warning",
        "/v1/kv/?keys&separator=/",
        "/v1/kv/group?keys&separator=/",
        "/v1/kv/own/?recurse",
        "/v1/kv/absent/?recurse",
        "/v1/query/q/execute",
    ];
    let mut paths: Vec<String> = fixed.map(str::to_owned).into();
    paths.push(format!("/v1/query/{SESSION}/explain"));
    paths
}

pub fn paths() -> Vec<String> {
    let readable = endpoints()
        .into_iter()
        .filter(|(pattern, method)| *method == "GET" && !ENDLESS.contains(pattern));
    readable.map(|(pattern, _)| sample(pattern).0).chain(variants()).collect()
}

struct Bench<'c> {
    server: TestServer,
    counter: &'c mut Counter,
    turn: usize,
}

impl Bench<'_> {
    fn get(&self, path: &str) -> impl Future<Output = Reply> + use<> {
        let address = self.server.address();
        let path = path.to_owned();
        async move { ask(address, "GET", &path, &format!("X-Consul-Token: {MANAGER}\r\n"), "").await }
    }

    async fn measure_read(&mut self, path: &str) -> Reply {
        // The first request initialises tables and compiles patterns.
        self.get(path).await;

        self.counter.mark();
        let reply = self.get(path).await;
        let span = self.counter.mark();

        self.counter.record(path, span, None, reply.body.len());
        reply
    }

    /// Makes unrelated changes, and counts what follows them.
    async fn measure_changes(&mut self) -> Span {
        // A waiter for the list of services returns a second after it began if only its index has moved. With a running
        // clock, the speed of the machine would decide whether that happens during the measurement.
        tokio::time::pause();
        self.turn += 1;
        self.server.catalog.write(unrelated_changes(self.turn));

        // There is one thread, so nothing has run since the write. A woken waiter is done before this response is.
        self.counter.mark();
        self.get("/v1/status/leader").await;
        let span = self.counter.mark();

        tokio::time::resume();
        span
    }

    async fn measure_waiter(&mut self, path: &str, baseline: Span) {
        // The server's own tasks subscribe too.
        let of_tasks = self.server.catalog.waiters().waiting();
        let waiting = |bench: &Bench<'_>| bench.server.catalog.waiters().waiting() - of_tasks;
        let separator = if path.contains('?') { '&' } else { '?' };
        let index = self.server.catalog.access().reader.view().index();

        let waiter = tokio::spawn(self.get(&format!("{path}{separator}index={index}&wait=2m")));
        until("it waits", || waiting(self) > 0 || waiter.is_finished()).await;
        let span = self.measure_changes().await;

        // A waiter that has ended has found a change, and its cost is that of a read.
        if !waiter.is_finished() && waiting(self) > 0 {
            self.counter.record(&format!("waiting at {path}"), span, Some(baseline), 0);
        }

        waiter.abort();
        until("it has ended", || waiting(self) == 0).await;
    }
}

pub fn measure(size: usize, counter: &mut Counter) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        // While a blocking task runs, tokio does not advance a paused clock to the next timer.
        let (_keeps_running, ended) = std::sync::mpsc::channel::<()>();
        tokio::task::spawn_blocking(move || ended.recv());

        // Without a cache, each request costs what the first one after a change does.
        let server = start_with(Acl::DENY, |context| context.settings.cache_bytes = 0);
        server.catalog.write(subjects());
        (0..size).for_each(|number| _ = server.catalog.write(others(number)));

        let mut bench = Bench { server, counter, turn: 0 };
        bench.measure_changes().await;
        let baseline = bench.measure_changes().await;

        for path in paths() {
            let reply = bench.measure_read(&path).await;
            if reply.header("X-Consul-Index").is_some() {
                bench.measure_waiter(&path, baseline).await;
            }
        }
    });
}
