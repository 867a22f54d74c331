//! The training load for the source `mesos`: 10,000 tasks, and a state of 200 MB that is mostly about completed tasks.
//!
//! The master is a thread of this process. It has no operator API, so that the state is read every few seconds.

use std::fmt::Write as _;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Result;
use testkit::stand_in::{ANY_PORT, Background, Exchange};
use testkit::wait::poll;

use crate::http::Connection;
use crate::process::Server;

/// How many tasks run.
const TASKS: usize = 10_000;
const AGENTS: usize = 500;
/// How many tasks a service has.
const PER_SERVICE: usize = 5;
/// The size that completed tasks give the large state.
const LARGE: usize = 200 << 20;

/// How many unchanged states are read.
const POLLS: u64 = 6;
/// How long a read may be waited for; the source reads every 5 s.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A master whose state can be replaced.
struct Master {
    state: Mutex<Arc<Vec<u8>>>,
    /// How many states were sent.
    sent: AtomicU64,
}

/// Has a server read a new state, unchanged ones, and a large one.
pub fn train() -> Result<()> {
    let (master, url) = Master::start()?;
    let source = format!("source \"mesos\" \"bench\" {{ masters = [\"{url}\"] resync = \"5s\" }}");
    let server = Server::rutter_with(|_| Ok(vec![format!("-hcl={source}")]))?;
    master.next(1)?;

    master.show(state(TASKS, 0));
    let mut connection = Connection::open(server.http_port)?;
    let last = format!("/v1/catalog/service/app-{}", TASKS / PER_SERVICE - 1);
    poll("the last task", TIMEOUT, Duration::from_millis(1), || {
        Ok(connection.read(&last)?.1.len() >= 10)
    })?;
    master.next(POLLS)?;

    master.show(state(TASKS, LARGE));
    // The next read begins after the large one has ended.
    master.next(2)
}

impl Master {
    /// A master without tasks, and its URL.
    fn start() -> Result<(Arc<Master>, String)> {
        let master =
            Arc::new(Master { state: Mutex::new(Arc::new(state(0, 0))), sent: AtomicU64::new(0) });

        let serving = Arc::clone(&master);
        let server =
            Background::start(ANY_PORT, move |request| Arc::clone(&serving).answer(request))?;
        Ok((master, format!("http://{}", server.detach())))
    }

    /// Replaces the state.
    fn show(&self, state: Vec<u8>) {
        *self.state.lock().expect("no holder panics") = Arc::new(state);
    }

    /// Waits until so many more states were sent.
    fn next(&self, count: u64) -> Result<()> {
        let target = self.sent.load(Ordering::SeqCst) + count;

        poll("a read of the state", TIMEOUT, Duration::from_millis(1), || {
            Ok(self.sent.load(Ordering::SeqCst) >= target)
        })
    }

    async fn answer(self: Arc<Self>, mut request: Exchange) {
        if request.method != "GET" || request.path != "/master/state" {
            return request.respond("404 Not Found", "", "").await;
        }

        // The state is not copied into a response, because it can be large.
        let state = Arc::clone(&self.state.lock().expect("no holder panics"));
        let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", state.len());

        if request.send(head).await && request.send(&*state).await {
            self.sent.fetch_add(1, Ordering::SeqCst);
        }
    }
}

/// A state with these tasks, and with completed ones of this size.
fn state(tasks: usize, completed: usize) -> Vec<u8> {
    let mut state =
        r#"{"pid":"master@127.0.0.1:5050","leader":"master@127.0.0.1:5050","slaves":["#.to_owned();
    for agent in 0..AGENTS {
        let ip = address(agent);
        let comma = if agent == 0 { "" } else { "," };
        write!(
            state,
            r#"{comma}{{"id":"c3b1-S{agent}","hostname":"{ip}","pid":"slave(1)@{ip}:5051"}}"#
        )
        .expect("text can be written");
    }
    state += r#"],"frameworks":[{"id":"c3b1-0000","name":"marathon","hostname":"10.1.0.1","active":true,"tasks":["#;
    for number in 0..tasks {
        state += if number == 0 { "" } else { "," };
        state += &task(number, "TASK_RUNNING");
    }
    state += r#"],"completed_tasks":["#;
    let end = state.len() + completed;
    while state.len() < end {
        let comma = if state.ends_with('[') { "" } else { "," };
        state += comma;
        state += &task(state.len(), "TASK_FINISHED");
    }
    state += "]}]}";
    state.into_bytes()
}

/// The address of an agent.
fn address(agent: usize) -> String {
    format!("10.1.{}.{}", agent / 250, agent % 250 + 1)
}

/// A task as Marathon starts them; nearly 1 KB, as usual.
fn task(number: usize, state: &str) -> String {
    let app = number / PER_SERVICE;
    let agent = number % AGENTS;
    let port = 10_000 + number % 50_000;

    let resources =
        format!(r#"{{"disk":0,"mem":512,"gpus":0,"cpus":0.5,"ports":"[{port}-{port}]"}}"#);
    let status = |state: &str, at: usize| {
        format!(
            r#"{{"state":"{state}","timestamp":1561484{at}.12345,"container_status":{{"container_id":{{"value":"5b0a9a5e-6f0d-4d43-9a77-3f7b4ad0f0b1"}},"network_infos":[{{"ip_addresses":[{{"protocol":"IPv4","ip_address":"172.17.0.2"}}]}}]}}}}"#
        )
    };
    let first = status("TASK_STARTING", 529);
    let last = status(state, 530);
    format!(
        r#"{{"id":"app-{app}.instance-31234567-9770-11e9-a1b2-{number:012}._app.1","name":"app-{app}","framework_id":"c3b1-0000","executor_id":"","slave_id":"c3b1-S{agent}","state":"{state}","resources":{resources},"role":"*","statuses":[{first},{last}],"discovery":{{"visibility":"FRAMEWORK","name":"app-{app}","ports":{{"ports":[{{"number":{port},"name":"http","protocol":"tcp","labels":{{"labels":[{{"key":"network-scope","value":"host"}}]}}}}]}}}}}}"#
    )
}
