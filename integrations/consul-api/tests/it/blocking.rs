//! Blocking queries return when their own result has changed, and only then. The exceptions are empty lists of
//! keys, and the reads whose index is a signal.

use crate::support::{Reply, TestServer, start, until};
use catalog::{Command, KvRowKey, View};
use doubles::rig::{plain_instance, put_key};
use model::{Check, Instance, KvKey, Node, Session, Status, Tenant};
use proptest::prelude::*;
use rutter_core::CatalogReader;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;
use uuid::Uuid;

/// Reads that watch one key each, and all different ones, so that their number shows when all of them wait.
/// For empty lists of keys, see [`empty_list`].
const READERS: [&str; 11] = [
    "/v1/kv/a?x",
    "/v1/kv/b?x",
    "/v1/kv/p/?recurse",
    "/v1/kv/q/?keys&separator=/",
    "/v1/health/service/web?passing",
    "/v1/catalog/service/db?x",
    "/v1/catalog/nodes?x",
    "/v1/catalog/node/n2?x",
    "/v1/catalog/services?x",
    "/v1/session/list?x",
    "/v1/health/state/critical?x",
];

/// The same with filters.
const FILTERED: [&str; 6] = [
    "/v1/health/service/web?filter=Checks.Status==passing+or+Service.Port==1",
    "/v1/catalog/service/db?filter=ServicePort==1",
    "/v1/catalog/nodes?filter=Address+matches+%220$%22",
    "/v1/catalog/node/n2?filter=Port==1",
    "/v1/catalog/services?filter=Address+matches+%220$%22+and+ServicePort!=1",
    "/v1/health/state/any?filter=Status!=passing+and+ServiceName!=%22%22+or+Status==warning",
];

struct Waiting {
    path: &'static str,
    result: String,
    index: u64,
    task: JoinHandle<Reply>,
}

async fn wait(face: &TestServer, path: &'static str) -> Waiting {
    let now = face.get(path).await;
    let task = face.begin(&format!("{path}&index={}&wait=60s", now.index()));
    Waiting { path, result: format!("{} {}", now.status, now.body), index: now.index(), task }
}

async fn run(readers: &[&'static str], writes: Vec<Command>) {
    let face = start();
    let mut waiting = Vec::new();
    for path in readers.iter().copied() {
        waiting.push(wait(&face, path).await);
    }
    for write in writes {
        let before = face.catalog.view();
        let lists = readers.iter().filter_map(|path| empty_list(&before, path));
        let all = lists.clone().count();
        let lists = lists.collect::<BTreeSet<_>>();
        let watched = readers.len() - all + lists.len();
        let all_wait = || face.catalog.waiters().watched() == watched;
        until("all readers wait", all_wait).await;
        let command = format!("{write:?}");
        face.catalog.write(vec![write]);
        let after = face.catalog.view();
        let mut next = Vec::new();
        for reader in waiting {
            let now = face.get(reader.path).await;
            let result = format!("{} {}", now.status, now.body);
            let is_signal = reader.path.contains("/services?") || reader.path.contains("?keys");
            if is_signal && result == reader.result && now.index() != reader.index {
                // It returns only after a second, which a test of its own waits for.
                reader.task.abort();
                next.push(wait(&face, reader.path).await);
                continue;
            }
            if result == reader.result && !watched_key_changed(&before, &after, reader.path) {
                assert!(!reader.task.is_finished(), "{} answered by {command}", reader.path);
                next.push(reader);
                continue;
            }
            let answered = tokio::time::timeout(Duration::from_secs(10), reader.task).await;
            let reply =
                answered.unwrap_or_else(|_| panic!("{} slept through {command}", reader.path));
            let reply = reply.expect("no panic");
            assert_eq!(format!("{} {}", reply.status, reply.body), result, "{}", reader.path);
            next.push(wait(&face, reader.path).await);
        }
        waiting = next;
    }
    waiting.iter().for_each(|reader| reader.task.abort());
}

/// The key that a read of a list of keys watches if the list is empty.
fn empty_list(view: &View, path: &str) -> Option<KvRowKey> {
    let list = path.strip_prefix("/v1/kv/").and_then(|rest| rest.split_once('?'));
    let (prefix, "recurse" | "keys&separator=/") = list? else { return None };
    let prefix = KvRowKey::new(Tenant::DEFAULT, prefix.as_bytes());
    let is_empty = view.kv_list(&prefix).expect("held").value.is_empty();
    is_empty.then(|| view.kv_nearest(&prefix).expect("held"))
}

/// Whether a read is one of an empty list, and a key that it watches changed.
fn watched_key_changed(before: &View, after: &View, path: &str) -> bool {
    let Some(watched) = empty_list(before, path) else { return false };
    let list = |view: &View| format!("{:?}", view.kv_list(&watched).expect("held").value);
    list(before) != list(after)
}

fn write() -> impl Strategy<Value = Command> {
    let key = || prop::sample::select(vec!["a", "b", "p/1", "p/2", "q/x/1", "q/x/2", "r"]);
    let node = || prop::sample::select(vec!["n1", "n2"]);
    let service = || prop::sample::select(vec!["web", "db"]);
    let status = prop::sample::select(vec![Status::Passing, Status::Warning, Status::Critical]);
    let instance = |node: &str, service: &str, port: u8| Instance {
        port: port.into(),
        ..plain_instance(node, service, service)
    };
    prop_oneof![
        (key(), 0u8..3).prop_map(|(key, value)| put_key(key, [value])),
        key().prop_map(|key| Command::KvDelete(KvKey::new(key.as_bytes()), None)),
        prop::sample::select(vec!["p", "q/", ""])
            .prop_map(|prefix| Command::KvDeleteTree(KvKey::new(prefix.as_bytes()))),
        (node(), 0u8..3).prop_map(|(node, last)| Command::PutNode(Node {
            name: node.into(),
            address: format!("10.0.0.{last}").as_str().into(),
            ..Node::default()
        })),
        (node(), service(), 0u8..2)
            .prop_map(move |(n, s, port)| Command::PutInstance(Box::new(instance(n, s, port)))),
        (node(), service(), status, any::<bool>()).prop_map(|(node, service, status, own)| {
            Command::PutCheck(Box::new(Check {
                node: node.into(),
                id: if own { service } else { "node" }.into(),
                status,
                instance: if own { service } else { "" }.into(),
                ..Check::default()
            }))
        }),
        (node(), service())
            .prop_map(|(node, service)| Command::RemoveInstance(node.into(), service.into())),
        node().prop_map(|node| Command::RemoveNode(node.into())),
        (1u128..4, node()).prop_map(|(id, node)| Command::CreateSession(Box::new(Session {
            id: Uuid::from_u128(id),
            node: node.into(),
            ..Session::default()
        }))),
        (1u128..4).prop_map(|id| Command::DestroySession(Uuid::from_u128(id))),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 12, ..ProptestConfig::default() })]

    #[test]
    fn blocking_queries_return_exactly_when_their_result_changed(
        writes in prop::collection::vec(write(), 1..25)
    ) {
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        let runtime = runtime.worker_threads(2).enable_all().build().expect("a runtime");
        runtime.block_on(run(&READERS, writes.clone()));
        runtime.block_on(run(&FILTERED, writes));
    }
}

#[tokio::test]
async fn without_a_change_a_query_returns_the_same_result_and_index() {
    let face = start();
    face.must("/v1/kv/a", "1").await;
    let now = face.get("/v1/kv/a").await;
    let began = Instant::now();
    let again = face.get(&format!("/v1/kv/a?index={}&wait=100ms", now.index())).await;
    assert!(began.elapsed() >= Duration::from_millis(100), "{:?}", began.elapsed());
    assert_eq!((again.index(), &again.body), (now.index(), &now.body));
    let from_the_future = face.get("/v1/kv/a?index=99999&wait=50ms").await;
    assert_eq!(from_the_future.index(), now.index());
}

#[tokio::test]
async fn a_query_for_names_returns_when_only_their_index_has_moved() {
    let face = start();
    face.must("/v1/kv/k/a", "1").await;
    let now = face.get("/v1/kv/k/?keys").await;
    let reader = face.begin(&format!("/v1/kv/k/?keys&index={}&wait=10m", now.index()));
    until("it waits", || face.catalog.waiters().watched() == 1).await;
    face.must("/v1/kv/k/a", "2").await;
    face.must("/v1/kv/elsewhere", "3").await;
    let reply = tokio::time::timeout(Duration::from_secs(30), reader).await.unwrap().unwrap();
    assert_eq!((reply.index(), &reply.body), (now.index() + 1, &now.body));
}

#[tokio::test]
async fn a_timeout_needs_a_leader_unless_the_query_is_stale() {
    let face = start();
    face.must("/v1/kv/a", "1").await;
    let index = face.get("/v1/kv/a").await.index();
    let readers = ["", "&consistent", "&stale"]
        .map(|query| face.begin(&format!("/v1/kv/a?index={index}&wait=2s{query}")));
    until("all wait", || face.catalog.waiters().waiting() == 3).await;
    face.catalog.set_leadership(rutter_core::Leadership::default());
    let mut statuses = Vec::new();
    for reader in readers {
        statuses.push(reader.await.unwrap().status);
    }
    assert_eq!(statuses, [500, 500, 200]);
}

#[tokio::test]
async fn an_older_index_and_zero_do_not_wait() {
    let face = start();
    face.must("/v1/kv/a", "1").await;
    for query in ["index=1&wait=60s", "index=0&wait=60s", "wait=60s", "index="] {
        assert_eq!(face.get(&format!("/v1/kv/a?{query}")).await.status, 200, "{query}");
    }
}

#[tokio::test]
async fn losing_the_leader_fails_a_query_at_its_next_wakeup_unless_it_is_stale() {
    let face = start();
    face.must("/v1/kv/a", "1").await;
    let index = face.get("/v1/kv/a").await.index();
    let task = |query: &str| face.begin(&format!("/v1/kv/a?index={index}&wait=60s{query}"));
    let fresh = task("");
    let stale = task("&stale");
    let both = || face.catalog.waiters().waiting() == 2;
    until("both wait", both).await;
    face.catalog.set_leadership(rutter_core::Leadership::default());
    face.catalog.write(vec![put_key("a", [9])]);
    let fresh = fresh.await.unwrap();
    assert_eq!(fresh.said(), (500, "No cluster leader"));
    let stale = stale.await.unwrap();
    assert_eq!((stale.status, stale.header("X-Consul-KnownLeader")), (200, Some("false")));
}

#[tokio::test]
async fn shutdown_ends_blocking_queries_and_disconnected_clients_leave_none() {
    let face = start();
    let gone = face.begin("/v1/kv/a?index=1&wait=60s");
    until("it waits", || face.catalog.waiters().watched() == 1).await;
    gone.abort();
    until("its interest is gone", || face.catalog.waiters().watched() == 0).await;
    let task = face.begin("/v1/kv/a?index=1&wait=600s");
    until("it waits", || face.catalog.waiters().watched() == 1).await;
    face.server.shutdown().await;
    let answered = tokio::time::timeout(Duration::from_secs(300), task).await;
    let reply = answered.expect("before its time is over").unwrap();
    assert_eq!(reply.said(), (500, "shutting down"));
}
