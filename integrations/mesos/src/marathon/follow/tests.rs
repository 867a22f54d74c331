//! The loop against a small Marathon on loopback.

use super::*;
use crate::marathon::api::Servers;
use gocompat::settings::Settings;
use rutter_core::{Published, publishing};
use serde_json::{Value, json};
use sources::upstream::{KEYS, Upstream};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use testkit::stand_in::{Exchange, StandIn};
use tokio::sync::{broadcast, watch};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use url::Url;

/// How long a test waits for something that must happen.
const LIMIT: Duration = Duration::from_secs(20);

/// An app `/web` with running tasks, and the streams of its events.
struct Marathon {
    tasks: Mutex<Vec<&'static str>>,
    /// Events as they are sent; an empty one ends the streams.
    events: broadcast::Sender<String>,
    /// Whether responses with apps end too early.
    is_cut: AtomicBool,
    /// Whether the list has another app instead, and whether the app is not found by itself either.
    is_unlisted: AtomicBool,
    is_deleted: AtomicBool,
    /// The paths of all requests.
    paths: Mutex<Vec<String>>,
    /// The leader, if this server only forwards streams.
    leader: Mutex<Option<Url>>,
    /// Whether it redirects them instead.
    redirects: AtomicBool,
    /// Whether it accepts connections without ever responding.
    is_frozen: AtomicBool,
}

impl Marathon {
    fn new(tasks: &[&'static str]) -> Arc<Marathon> {
        Arc::new(Marathon {
            tasks: Mutex::new(tasks.to_vec()),
            events: broadcast::channel(16).0,
            is_cut: AtomicBool::new(false),
            is_unlisted: AtomicBool::new(false),
            is_deleted: AtomicBool::new(false),
            paths: Mutex::default(),
            leader: Mutex::default(),
            redirects: AtomicBool::new(false),
            is_frozen: AtomicBool::new(false),
        })
    }

    async fn start(self: &Arc<Marathon>) -> StandIn {
        let marathon = Arc::clone(self);
        StandIn::start(move |exchange| Arc::clone(&marathon).serve(exchange)).await
    }

    async fn serve(self: Arc<Marathon>, mut exchange: Exchange) {
        let path = exchange.path.split('?').next().unwrap_or_default().to_owned();
        self.paths.lock().unwrap().push(path.clone());
        if self.is_frozen.load(SeqCst) {
            return std::future::pending().await;
        }

        let body = match path.as_str() {
            "/v2/info" => json!({"marathon_config": {"framework_name": "marathon"}}),
            "/v2/apps" if self.is_unlisted.load(SeqCst) => json!({"apps": [{"id": "/other"}]}),
            "/v2/apps" => json!({"apps": [self.app()]}),
            "/v2/apps/web" if !self.is_deleted.load(SeqCst) => json!({"app": self.app()}),
            "/v2/events" => return self.stream(exchange).await,
            _ => return exchange.respond("404 Not Found", "", "").await,
        };
        let body = body.to_string();
        if self.is_cut.load(SeqCst) && path.starts_with("/v2/apps") {
            let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", body.len());
            exchange.send(head + &body[..body.len() / 2]).await;
            return;
        }
        exchange.respond("200 OK", "", &body).await;
    }

    async fn stream(&self, mut exchange: Exchange) {
        assert_eq!(exchange.header("accept"), "text/event-stream");
        assert!(exchange.path.ends_with("?plan-format=light"));
        let leader = self.leader.lock().unwrap().clone();
        let leader = leader.map(|leader| leader.origin().ascii_serialization());
        let mut headers = String::new();
        if let Some(leader) = leader {
            if self.redirects.load(SeqCst) {
                let location = format!("Location: {leader}{}\r\n", exchange.path);
                return exchange.respond("302 Found", &location, "").await;
            }
            headers = format!("X-Marathon-Via: 1.1 x:1\r\nX-Marathon-Leader: {leader}\r\n");
        }
        let mut events = self.events.subscribe();
        let attached = "event: event_stream_attached\r\ndata: {}\r\n\r\n";
        exchange.send(format!("HTTP/1.1 200 OK\r\n{headers}\r\n{attached}")).await;
        while let Ok(event) = events.recv().await {
            if event.is_empty() || !exchange.send(event).await {
                return;
            }
        }
    }

    fn app(&self) -> Value {
        let tasks = self.tasks.lock().unwrap().clone();
        let task = |id: &&str| json!({"id": id, "host": "127.0.0.1", "state": "TASK_RUNNING"});
        json!({"id": "/web", "instances": 3, "tasks": tasks.iter().map(task).collect::<Vec<_>>()})
    }

    /// Sends an event, once the source follows them.
    async fn send(&self, event: String) {
        let is_followed = async {
            while self.events.receiver_count() == 0 {
                tokio::task::yield_now().await;
            }
        };
        timeout(LIMIT, is_followed).await.expect("the stream is opened");
        self.events.send(event).unwrap();
    }

    /// Reports a task's state.
    async fn report(&self, task: &str, state: &str) {
        let data =
            json!({"appId": "/web", "taskId": task, "taskStatus": state, "host": "127.0.0.1"});
        self.send(format!("event: status_update_event\r\ndata: {data}\r\n\r\n")).await;
    }
}

/// The source while it runs.
struct Running {
    published: watch::Receiver<Published>,
    task: JoinHandle<()>,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Running {
    fn start(servers: &[&StandIn], resync: Duration) -> Running {
        let urls: Vec<Url> = servers.iter().map(|server| server.url.clone()).collect();
        let upstream = Upstream::new(&Settings::defaults(&KEYS), &urls);
        let (publisher, published) = publishing();
        Running {
            published,
            task: tokio::spawn(follow(Arc::new(Servers::new(upstream, urls)), resync, publisher)),
        }
    }

    /// Waits until these tasks are published, and no others.
    async fn lists(&mut self, expected: &[&str]) {
        let ids = |published: &Published| {
            let set = published.set.as_ref();
            let all = set.into_iter().flat_map(|set| set.instances());
            let ids = all.map(|one| one.registration.instance.id.as_str().to_owned());
            ids.collect::<Vec<_>>()
        };
        let expected: Vec<String> = expected.iter().map(|id| format!("marathon:{id}")).collect();
        self.until(|published| ids(published) == expected).await;
    }

    async fn until(&mut self, condition: impl Fn(&Published) -> bool) {
        let found = timeout(LIMIT, self.published.wait_for(|published| condition(published))).await;
        let found = found.map(|found| drop(found.unwrap()));
        assert!(found.is_ok(), "last published: {:?}", self.published.borrow());
    }
}

const HOUR: Duration = Duration::from_secs(3600);

#[tokio::test]
async fn an_event_is_published_although_nothing_can_be_read() {
    let marathon = Marathon::new(&["a", "b"]);
    let server = marathon.start().await;
    let mut running = Running::start(&[&server], HOUR);
    running.lists(&["a", "b"]).await;
    marathon.is_cut.store(true, SeqCst);
    marathon.report("c", "TASK_RUNNING").await;
    running.lists(&["a", "b", "c"]).await;
    marathon.report("a", "TASK_FAILED").await;
    running.lists(&["b", "c"]).await;
    // The reads that follow are incomplete: they remove nothing and are reported.
    running.until(|published| published.failure.is_some()).await;
    let failure = running.published.borrow().failure.clone().unwrap();
    assert_eq!(failure.cause, "server cannot be read", "{}", failure.detail);
    running.lists(&["b", "c"]).await;
    *marathon.tasks.lock().unwrap() = vec!["b", "c"];
    marathon.is_cut.store(false, SeqCst);
    running.until(|published| published.failure.is_none()).await;
    running.lists(&["b", "c"]).await;
}

#[tokio::test]
async fn what_happens_without_events_is_found_when_they_return() {
    let marathon = Marathon::new(&["a"]);
    let server = marathon.start().await;
    let mut running = Running::start(&[&server], HOUR);
    running.lists(&["a"]).await;
    *marathon.tasks.lock().unwrap() = vec!["b"];
    marathon.send(String::new()).await;
    running.lists(&["b"]).await;
}

#[tokio::test]
async fn lost_events_are_made_up_for_by_the_next_full_read() {
    let marathon = Marathon::new(&["a"]);
    let server = marathon.start().await;
    let mut running = Running::start(&[&server], Duration::from_secs(1));
    running.lists(&["a"]).await;
    *marathon.tasks.lock().unwrap() = vec!["a", "b"];
    running.lists(&["a", "b"]).await;
}

#[tokio::test]
async fn another_server_takes_over() {
    let marathon = Marathon::new(&["a"]);
    let first = marathon.start().await;
    let second = marathon.start().await;
    let mut running = Running::start(&[&first, &second], HOUR);
    running.lists(&["a"]).await;
    drop(first);
    *marathon.tasks.lock().unwrap() = vec!["b"];
    running.lists(&["b"]).await;
    marathon.tasks.lock().unwrap().push("c");
    marathon.report("c", "TASK_RUNNING").await;
    running.lists(&["b", "c"]).await;
}

#[tokio::test]
async fn a_frozen_leader_is_reported_and_left_long_before_its_stream_times_out() {
    let leader = Marathon::new(&["a"]);
    let successor = Marathon::new(&["b"]);
    let first = leader.start().await;
    let second = successor.start().await;
    *successor.leader.lock().unwrap() = Some(first.url.clone());
    successor.redirects.store(true, SeqCst);
    let mut running = Running::start(&[&first, &second], HOUR);
    running.lists(&["a"]).await;
    leader.send("\r\n".to_owned()).await;

    leader.is_frozen.store(true, SeqCst);
    running.until(|published| published.failure.is_some()).await;

    *successor.leader.lock().unwrap() = None;
    successor.tasks.lock().unwrap().push("c");
    successor.report("c", "TASK_RUNNING").await;
    running.lists(&["b", "c"]).await;
    running.until(|published| published.failure.is_none()).await;
}

#[tokio::test]
async fn events_are_received_from_the_leader_itself() {
    for (redirects, is_configured) in [(false, true), (true, true), (true, false)] {
        let standby = Marathon::new(&["a"]);
        let leader = Marathon::new(&["a"]);
        let first = standby.start().await;
        let second = leader.start().await;
        *standby.leader.lock().unwrap() = Some(second.url.clone());
        standby.redirects.store(redirects, SeqCst);
        let servers = if is_configured { vec![&first, &second] } else { vec![&first] };
        let mut running = Running::start(&servers, HOUR);
        running.lists(&["a"]).await;
        for server in [&standby, &leader] {
            server.tasks.lock().unwrap().push("b");
        }
        leader.report("b", "TASK_RUNNING").await;
        running.lists(&["a", "b"]).await;
    }
}

#[tokio::test]
async fn a_burst_of_events_leads_to_few_reads() {
    let marathon = Marathon::new(&["a"]);
    let server = marathon.start().await;
    let mut running = Running::start(&[&server], HOUR);
    running.lists(&["a"]).await;
    marathon.tasks.lock().unwrap().push("b");
    for _ in 0..10 {
        marathon.report("b", "TASK_RUNNING").await;
    }
    running.lists(&["a", "b"]).await;
    let reads =
        || marathon.paths.lock().unwrap().iter().filter(|path| *path == "/v2/apps/web").count();
    let has_read = async {
        while reads() == 0 {
            tokio::task::yield_now().await
        }
    };
    timeout(LIMIT, has_read).await.expect("the app is read");
    assert!(reads() <= 2, "{} reads", reads());
}

#[tokio::test]
async fn a_missing_app_is_looked_up() {
    let marathon = Marathon::new(&["a"]);
    let server = marathon.start().await;
    let mut running = Running::start(&[&server], Duration::from_secs(1));
    running.lists(&["a"]).await;
    marathon.is_unlisted.store(true, SeqCst);
    marathon.tasks.lock().unwrap().push("b");
    running.lists(&["a", "b"]).await;
    marathon.is_deleted.store(true, SeqCst);
    running
        .until(|it| {
            it.set.as_ref().is_some_and(|set| set.listed() == 0 && set.ended.iter().count() == 2)
        })
        .await;
}
