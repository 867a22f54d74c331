//! Requests that are served while all permits are in use, and responses that are made once for many clients.

use crate::support::{Reply, TestServer, ask, start, start_with, until, with_metrics};
use catalog::{Acl, Command};
use model::{Instance, Node};
use rutter_http::Settings;
use serde_json::json;
use tokio::task::JoinHandle;

/// Occupies all permits with lists of the agent's services that do not end.
async fn occupy_all_permits(face: &TestServer) -> Vec<JoinHandle<Reply>> {
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let list = || face.begin("/v1/agent/services");
    let lists = (0..threads).map(|_| list()).collect();
    until("all permits are in use", || face.agent.listing() >= (threads - 1).max(1)).await;
    lists
}

fn txn(verb: &str, key: &str) -> String {
    json!([{"KV": {"Verb": verb, "Key": key, "Value": "eA=="}}]).to_string()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn small_requests_are_served_while_all_permits_are_in_use() {
    let face = start();
    let check = r#"{"Name":"web","Check":{"TTL":"60s","Status":"passing"}}"#;
    face.must("/v1/agent/service/register", check).await;
    face.must("/v1/event/fire/deploy", "").await;
    face.must("/v1/kv/large", &"x".repeat(400 << 10)).await;
    let large = face.put("/v1/txn", &txn("get", "large")).await;
    assert!(large.body.len() > 400 << 10);
    // Searches need a permit even if their responses were small.
    let searches = [
        "/v1/health/service/web?filter=Checks.Output+matches+x",
        "/v1/catalog/service/web?filter=ServiceName+contains+x",
        "/v1/agent/members?filter=Name+matches+x",
    ];
    for search in searches {
        assert_eq!(face.get(search).await.body, "[]", "{search}");
    }
    let shut = face.agent.shut();
    let lists = occupy_all_permits(&face).await;
    for (method, path, body) in [
        ("PUT", "/v1/agent/check/pass/service:web", String::new()),
        ("PUT", "/v1/agent/check/update/service:web", r#"{"Status":"passing"}"#.to_owned()),
        // Although another transaction had a large response.
        ("PUT", "/v1/txn", txn("set", "small")),
        ("PUT", "/v1/txn", txn("get", "small")),
        ("GET", "/v1/event/list", String::new()),
        ("GET", "/v1/agent/health/service/name/web", String::new()),
        ("GET", "/v1/agent/health/service/id/web", String::new()),
        ("GET", "/v1/agent/service/web", String::new()),
        ("GET", "/v1/kv/small", String::new()),
    ] {
        let reply = face.ask(method, path, "", &body).await;
        assert_eq!(reply.status, 200, "{method} {path}: {}", reply.body);
    }
    let at = face.address();
    let read = txn("get", "large");
    let mut late = vec![tokio::spawn(async move { ask(at, "PUT", "/v1/txn", "", &read).await })];
    let lists_of_all = ["/metrics", "/v1/agent/metrics", "/v1/agent/checks"];
    let others = [
        "/v1/health/service/web?filter=Checks.Output+matches+y",
        "/v1/catalog/service/web?filter=ServiceName+contains+y",
        "/v1/agent/members?filter=Name+matches+y",
    ];
    for path in lists_of_all.into_iter().chain(others) {
        late.push(face.begin(path));
    }
    face.must("/v1/agent/check/pass/service:web", "").await;
    assert!(late.iter().all(|late| !late.is_finished()), "large responses have no permit yet");
    drop(shut);
    for ended in lists.into_iter().chain(late) {
        assert_eq!(ended.await.expect("no panic").status, 200);
    }
}

const INSTANCES: i64 = 1000;

/// Instances of one service with more than 256 KiB in JSON.
fn many_instances(face: &TestServer) {
    let commands = (0..INSTANCES).flat_map(|n| {
        let node = format!("node-{n:04}");
        let put =
            Node { name: node.as_str().into(), address: "10.0.0.1".into(), ..Node::default() };
        [Command::PutNode(put), put_web(&node, n)]
    });
    face.catalog.write(commands.collect());
}

fn put_web(node: &str, port: i64) -> Command {
    let id = "web".into();
    let service = "web".into();
    let web = Instance { node: node.into(), id, service, port, ..Instance::default() };
    Command::PutInstance(Box::new(web))
}

/// The sum of the samples with this prefix.
async fn counted(face: &TestServer, name: &str) -> u64 {
    let metrics = face.ask("GET", "/metrics", TOKEN, "").await.body;
    let samples = metrics.lines().filter(|line| line.starts_with(name));
    samples.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum()
}

/// The number of rows that were looked up in the cache to render responses.
async fn rows_rendered(face: &TestServer) -> u64 {
    counted(face, r#"http_kept_looked_total{kind="row""#).await
}

const TOKEN: &str = "X-Consul-Token: secret\r\n";
const WEB: &str = "/v1/health/service/web";

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_large_response_is_made_once_for_clients_with_equal_permissions() {
    made_once(Settings::default().cache_bytes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_response_too_large_for_the_cache_is_made_once() {
    made_once(512 << 10).await;
}

async fn made_once(cache_bytes: usize) {
    const WAITERS: usize = 40;
    let face = start_with(Acl::DENY, |context| {
        context.settings.cache_bytes = cache_bytes;
        with_metrics(context);
    });
    face.catalog.add_token("secret", &catalog::acl::templates::built_in_policies()[0].rules);
    many_instances(&face);
    let before = rows_rendered(&face).await;
    let first = face.ask("GET", WEB, TOKEN, "").await;
    let once = rows_rendered(&face).await - before;
    assert!(
        once >= INSTANCES as u64 && first.body.len() > 256 << 10,
        "{once} rows, {}",
        first.body.len()
    );
    let at = face.address();
    let wait = |token: &'static str| {
        let query = format!("{WEB}?index={}&wait=60s", first.index());
        tokio::spawn(async move { ask(at, "GET", &query, token, "").await })
    };
    let waiting: Vec<_> = (0..WAITERS).map(|_| wait(TOKEN)).collect();
    let denied: Vec<_> = (0..WAITERS).map(|_| wait("")).collect();
    // Each waits for its rows and for the permissions of its token.
    until("all wait", || face.catalog.waiters().waiting() == 4 * WAITERS).await;
    let before = rows_rendered(&face).await;
    face.catalog.write(vec![put_web("node-0007", 9999)]);
    for waiting in waiting {
        let reply = waiting.await.expect("no panic");
        assert!(reply.status == 200 && reply.body.contains("9999"), "{}", reply.status);
        assert_eq!(reply.body.len(), first.body.len() + 3, "a port of one digit had four");
    }
    assert_eq!(rows_rendered(&face).await - before, once, "rendered once for {WAITERS}");
    assert!(denied.iter().all(|denied| !denied.is_finished()), "they see no difference");
    denied.iter().for_each(JoinHandle::abort);
    for (token, sees) in [(TOKEN, true), ("", false), (TOKEN, true), ("", false)] {
        let body = face.ask("GET", WEB, token, "").await.body;
        assert_eq!((body.contains("9999"), body == "[]"), (sees, !sees));
    }
}
