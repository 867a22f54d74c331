//! The source beside masters on loopback.

use super::*;
use crate::mesos::FACTORY;
use crate::mesos::masters::Masters;
use crate::mesos::zookeeper::Directory;
use gocompat::settings::Settings;
use model::Mesos;
use rutter_core::{Published, Set, publishing};
use sources::upstream::Upstream;
use std::sync::{Arc, Mutex};
use testkit::stand_in::{Exchange, StandIn};
use tokio::sync::{Notify, watch};
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;
use url::Url;

const TIMEOUT: Duration = Duration::from_secs(20);
const NEVER: Duration = Duration::from_secs(3600);
const STREAM: &str = "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\n\r\n";

/// A source that runs.
struct Running {
    published: watch::Receiver<Published>,
    _task: AbortOnDropHandle<()>,
}

fn start(masters: &[&Url], more: &str, resync: Duration) -> Running {
    start_with(masters, None, more, resync)
}

fn start_with(
    masters: &[&Url],
    zookeeper: Option<Directory>,
    more: &str,
    resync: Duration,
) -> Running {
    let masters: Vec<Url> = masters.iter().copied().cloned().collect();
    let urls: Vec<&str> = masters.iter().map(Url::as_str).collect();
    let block = format!("masters = {urls:?} {more}");
    let block = gocompat::hcl::parse(&block).expect(&block);
    let settings = Settings::read("b", block, FACTORY.keys).expect("a valid block");
    let (publisher, published) = publishing();
    let upstream = Upstream::new(&settings, &masters);
    let leaders = Leaders::new(upstream, masters, "http".to_owned(), zookeeper, resync);
    let tracker = Tracker::new(publisher, Masters::default());
    let task = tokio::spawn(follow(leaders, tracker, resync));
    Running { published, _task: AbortOnDropHandle::new(task) }
}

impl Running {
    /// Waits until this holds for what is published.
    #[track_caller]
    fn until(
        &mut self,
        what: &str,
        holds: impl Fn(&Published) -> bool,
    ) -> impl Future<Output = ()> {
        let caller = std::panic::Location::caller();
        async move {
            if timeout(TIMEOUT, self.published.wait_for(|published| holds(published)))
                .await
                .is_err()
            {
                panic!("{caller}: not {what}: {:?}", self.published.borrow());
            }
        }
    }

    async fn until_tasks(&mut self, expected: &[&str]) {
        let expected: Vec<&str> = expected.to_vec();
        let what = expected.join(", ");
        self.until(&what, |published| {
            published.set.as_ref().is_some_and(|set| tasks(set) == expected)
        })
        .await;
    }
}

/// The ids of the tasks in a set.
fn tasks(set: &Set) -> Vec<&str> {
    let instances = set.instances().map(|listed| &listed.registration.instance);
    let tasks = instances.filter_map(|instance| match instance.mesos.as_deref()? {
        Mesos::Task(task) => Some(task.id.as_str()),
        _ => None,
    });
    tasks.collect()
}

/// The state of a leader with these tasks, which all run.
fn state(tasks: &[&str], more: &str) -> String {
    let task =
        |id: &&str| format!(r#"{{"id":"{id}","name":"x","slave_id":"a","state":"TASK_RUNNING"}}"#);
    let tasks = tasks.iter().map(task).collect::<Vec<_>>().join(",");
    format!(
        r#"{{"pid":"master@127.0.0.1:1","leader":"master@127.0.0.1:1"{more},
            "slaves":[{{"id":"a","hostname":"10.0.0.1"}}],
            "frameworks":[{{"id":"f","name":"m","pid":"s@10.0.0.1:80","tasks":[{tasks}]}}]}}"#
    )
}

fn record(json: &str) -> String {
    format!("{}\n{json}", json.len())
}

fn subscribed(tasks: &[&str]) -> String {
    let task = |id: &&str| {
        format!(
            r#"{{"task_id":{{"value":"{id}"}},"name":"x","agent_id":{{"value":"a"}},
                "framework_id":{{"value":"f"}},"state":"TASK_RUNNING"}}"#
        )
    };
    let tasks = tasks.iter().map(task).collect::<Vec<_>>().join(",");
    record(&format!(
        r#"{{"type":"SUBSCRIBED","subscribed":{{"get_state":{{"get_tasks":{{"tasks":[{tasks}]}},
            "get_agents":{{"agents":[{{"agent_info":{{"id":{{"value":"a"}},"hostname":"10.0.0.1"}}}}]}},
            "get_frameworks":{{"frameworks":[{{"framework_info":{{"id":{{"value":"f"}},"name":"m"}}}}]}}}}}}}}"#
    ))
}

fn updated(task: &str, state: &str) -> String {
    record(&format!(
        r#"{{"type":"TASK_UPDATED","task_updated":{{"framework_id":{{"value":"f"}},
            "status":{{"task_id":{{"value":"{task}"}},"state":"TASK_{state}"}},"state":"TASK_{state}"}}}}"#
    ))
}

/// What a master's handlers share: the texts of its next responses.
type Script = Arc<Mutex<Vec<String>>>;

#[tokio::test]
async fn an_event_changes_what_is_published() {
    let next = Arc::new(Notify::new());
    let notified = Arc::clone(&next);
    let master = StandIn::start(move |mut exchange: Exchange| {
        let next = Arc::clone(&notified);
        async move {
            if exchange.path == "/master/state" {
                return exchange.respond("200 OK", "", &state(&["t", "u"], "")).await;
            }
            assert_eq!(
                (&*exchange.path, &*exchange.body),
                ("/api/v1", &br#"{"type":"SUBSCRIBE"}"#[..])
            );
            assert_eq!(exchange.header("accept"), "application/json");
            exchange.send(STREAM.to_owned() + &subscribed(&["t", "u"])).await;
            next.notified().await;
            let event = updated("t", "FINISHED");
            let (one, other) = event.split_at(event.len() / 2);
            exchange.send(one).await;
            tokio::task::yield_now().await;
            exchange.send(other).await;
            exchange.closed().await;
        }
    })
    .await;
    let mut source = start(&[&master.url], "", NEVER);
    source.until_tasks(&["t", "u"]).await;
    next.notify_one();
    source.until_tasks(&["u"]).await;
    let published = source.published.borrow().clone();
    let set = published.set.expect("it was published");
    assert!(set.ended.contains(&model::InstanceId::from("mesos:t")));
    assert!(!set.is_partial() && published.failure.is_none());
}

#[tokio::test]
async fn a_stream_that_is_cut_in_a_record_loses_nothing() {
    let script: Script = Arc::default();
    let streams = Arc::clone(&script);
    let master = StandIn::start(move |mut exchange: Exchange| {
        let streams = Arc::clone(&streams);
        async move {
            if exchange.path == "/master/state" {
                let tasks: &[&str] =
                    if streams.lock().unwrap().is_empty() { &["t", "u"] } else { &["u"] };
                return exchange.respond("200 OK", "", &state(tasks, "")).await;
            }
            let count = {
                let mut streams = streams.lock().unwrap();
                streams.push(exchange.path.clone());
                streams.len()
            };
            if count == 1 {
                let event = updated("t", "KILLED");
                exchange.send(STREAM.to_owned() + &subscribed(&["t", "u"]) + &event[..40]).await;
                return;
            }
            exchange.send(STREAM.to_owned() + &subscribed(&["u"])).await;
            exchange.closed().await;
        }
    })
    .await;
    let mut source = start(&[&master.url], "", NEVER);
    source.until_tasks(&["t", "u"]).await;
    source.until("a failure", |published| published.failure.is_some()).await;
    assert_eq!(tasks(source.published.borrow().set.as_ref().unwrap()), ["t", "u"], "it stays");
    source.until_tasks(&["u"]).await;
    source.until("recovered", |published| published.failure.is_none()).await;
}

#[tokio::test]
async fn a_master_without_the_operator_api_is_polled() {
    let present = Arc::new(Mutex::new(state(&["t", "u", "v"], "")));
    let served = Arc::clone(&present);
    let master = StandIn::start(move |exchange: Exchange| {
        let next = (exchange.path == "/master/state.json").then(|| served.lock().unwrap().clone());
        async move {
            match next {
                Some(state) => exchange.respond("200 OK", "", &state).await,
                None => exchange.respond("404 Not Found", "", "").await,
            }
        }
    })
    .await;
    let mut source = start(&[&master.url], "", Duration::from_millis(20));
    source.until_tasks(&["t", "u", "v"]).await;
    *present.lock().unwrap() =
        state(&[], "").replace(r#""slaves":"#, r#""slaves":[],"recovered_slaves":"#);
    source
        .until("partial", |published| published.set.as_ref().is_some_and(|set| set.is_partial()))
        .await;
    assert_eq!(tasks(source.published.borrow().set.as_ref().unwrap()), ["t", "u", "v"]);
    *present.lock().unwrap() = state(&["t"], r#","recovered_slaves":[]"#);
    source.until_tasks(&["t"]).await;
    let reads = source.published.borrow().reads;
    source.until("polled on", |published| published.reads > reads + 2).await;
}

#[tokio::test]
async fn only_configured_masters_get_credentials() {
    let seen: Script = Arc::default();
    let note = |name: &'static str, seen: &Script| {
        let seen = Arc::clone(seen);
        move |exchange: &Exchange| {
            let credentials = exchange.header("authorization");
            seen.lock().unwrap().push(format!("{name} {} {credentials}", exchange.path));
        }
    };
    let noted = note("leader", &seen);
    let leader = StandIn::start(move |exchange: Exchange| {
        noted(&exchange);
        async move {
            match &*exchange.path {
                "/master/state" => exchange.respond("200 OK", "", &state(&["t"], "")).await,
                _ => exchange.respond("501 Not Implemented", "", "").await,
            }
        }
    })
    .await;
    let noted = note("other", &seen);
    let location = leader.url.to_string().replace("http:", "Location: ");
    let location = location.trim_end_matches('/').to_owned();
    let other = StandIn::start(move |exchange: Exchange| {
        noted(&exchange);
        let location = format!("{}{}\r\n", location, exchange.path);
        async move { exchange.respond("307 Temporary Redirect", &location, "").await }
    })
    .await;
    let files = tempfile::tempdir().unwrap();
    let password = files.path().join("password");
    std::fs::write(&password, "p").unwrap();
    let login = format!("user = \"u\" password_file = {password:?}");
    let take = || std::mem::take(&mut *seen.lock().unwrap());

    let mut source = start(&[&other.url, &leader.url], &login, NEVER);
    source.until_tasks(&["t"]).await;
    drop(source);
    let configured = take();
    assert_eq!(
        configured[..2],
        ["other /master/state Basic dTpw", "leader /master/state Basic dTpw"]
    );

    // Another password, because the last request of the first source may still arrive.
    std::fs::write(&password, "q").unwrap();
    let mut source = start(&[&other.url], &login, NEVER);
    source.until_tasks(&["t"]).await;
    drop(source);
    let mut unknown = take();
    unknown.retain(|request| !request.ends_with("dTpw"));
    assert_eq!(unknown[..2], ["other /master/state Basic dTpx", "leader /master/state "]);
}

#[tokio::test]
async fn a_state_that_never_ends_is_given_up() {
    let master = StandIn::start(move |mut exchange: Exchange| async move {
        exchange.send("HTTP/1.1 200 OK\r\n\r\n{\"version\":\"").await;
        while exchange.send([b'1'; 1 << 16]).await {}
    })
    .await;
    let mut source = start(&[&master.url], "", NEVER);
    source.until("a failure", |published| published.failure.is_some()).await;
    let failure = source.published.borrow().failure.clone().unwrap();
    assert!(failure.detail.contains("the JSON is too large"), "{failure:?}");
}

#[tokio::test]
async fn an_old_master_that_does_not_lead_names_the_leader() {
    let leader = StandIn::start(|exchange: Exchange| async move {
        match &*exchange.path {
            "/master/state" => exchange.respond("200 OK", "", &state(&["t"], "")).await,
            _ => exchange.respond("404 Not Found", "", "").await,
        }
    })
    .await;
    let port = leader.url.port().expect("a port");
    let other = StandIn::start(move |exchange: Exchange| async move {
        let state = format!(
            r#"{{"pid":"master@127.0.0.1:1","leader":"master@127.0.0.1:{port}",
                "slaves":[],"frameworks":[]}}"#
        );
        exchange.respond("200 OK", "", &state).await;
    })
    .await;
    let mut source = start(&[&other.url], "", NEVER);
    source.until_tasks(&["t"]).await;
}

#[tokio::test]
async fn nothing_is_published_before_a_master_was_read() {
    // Its port refuses connections from now on.
    let closed = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
    let directory = Directory::parse(&format!("zk://{closed}/mesos")).unwrap();
    let mut source = start_with(&[], Some(directory), "", NEVER);
    let cause = |published: &Published| published.failure.as_ref().map(|failure| failure.cause);
    source
        .until("a failure of ZooKeeper", |published| {
            cause(published) == Some("ZooKeeper cannot be read")
        })
        .await;
    assert_eq!(source.published.borrow().set, None);
}
