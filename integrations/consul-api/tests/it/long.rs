//! Lists that are rendered in chunks have the same content as those that are rendered at once.

use crate::support::{Reply, TestServer, ask_bytes, start, start_with, until, with_metrics};
use catalog::{Acl, Command, KvCondition, KvWrite};
use doubles::rig::plain_instance;
use flate2::read::GzDecoder;
use model::{Check, Instance, KvKey, Node, Session, Status};
use rutter_http::Settings;
use std::io::Read;
use std::sync::Arc;
use uuid::Uuid;

const ROWS: usize = 60;

/// Each is longer than a chunk of the servers below.
const LISTS: &[&str] = &[
    "/v1/kv/p/?recurse",
    "/v1/kv/?keys",
    "/v1/kv/?keys&separator=/",
    "/v1/kv/p/?keys&separator=-",
    "/v1/health/service/web",
    "/v1/health/service/web?passing",
    "/v1/health/state/any",
    "/v1/health/node/n1",
    "/v1/health/checks/web",
    "/v1/catalog/nodes",
    "/v1/catalog/service/web",
    "/v1/catalog/node/n1",
    "/v1/catalog/node-services/n1",
    "/v1/internal/ui/nodes",
    "/v1/session/list",
    "/v1/agent/services",
    "/v1/agent/checks",
];

fn rows(n: usize) -> Vec<Command> {
    let node = format!("node-{n:04}");
    let id = format!("web-{n:04}");
    let instance = |node: &str| {
        Command::PutInstance(Box::new(Instance { port: 80, ..plain_instance(node, &id, "web") }))
    };
    let check = Check {
        node: node.as_str().into(),
        id: "up".into(),
        instance: id.as_str().into(),
        service: "web".into(),
        status: if n.is_multiple_of(3) { Status::Critical } else { Status::Passing },
        output: "\"{[,:]}\" ".repeat(n % 5).as_str().into(),
        ..Check::default()
    };
    let on_one = Check { node: "n1".into(), id: id.as_str().into(), ..Check::default() };
    let put = |key: String| {
        Command::KvPut(KvWrite {
            key: KvKey::new(key.as_bytes()),
            value: Arc::from(vec![b'x'; n % 300]),
            flags: 0,
            condition: KvCondition::Always,
        })
    };
    vec![
        Command::PutNode(Node {
            name: node.as_str().into(),
            address: "10.0.0.1".into(),
            ..Node::default()
        }),
        instance(&node),
        instance("n1"),
        Command::PutCheck(Box::new(check)),
        Command::PutCheck(Box::new(on_one)),
        put(format!("p/{}/{n:04}-{}", n / 4, "y".repeat(200))),
        put(format!("q{n:04}{}/x", "z".repeat(200))),
        Command::CreateSession(Box::new(Session {
            id: Uuid::from_u128(n as u128 + 1),
            node: "n1".into(),
            ..Session::default()
        })),
    ]
}

/// Renders lists of more than 500 bytes in chunks.
fn in_chunks(settings: &mut Settings) {
    settings.whole_bytes = 0;
    settings.chunk_bytes = 500;
}

fn face() -> TestServer {
    start_with(Acl::Off, |context| {
        in_chunks(&mut context.settings);
        with_metrics(context);
    })
}

/// The rendered bytes of long lists.
async fn rendered(face: &TestServer) -> usize {
    let metrics = face.get("/metrics").await.body;
    let name = "http_lists_rendered_bytes_total ";
    let count = metrics.lines().find_map(|line| line.strip_prefix(name));
    count.expect("a count").parse().expect("a number")
}

fn fill(face: &TestServer) {
    let n1 = Node { name: "n1".into(), address: "10.0.0.1".into(), ..Node::default() };
    face.catalog.write(vec![Command::PutNode(n1)]);
    face.catalog.write((0..ROWS).flat_map(rows).collect());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_list_in_chunks_has_the_same_content_in_every_encoding() {
    let whole = start();
    fill(&whole);
    for n in 0..ROWS {
        let name = format!("of-this-agent-{n:04}");
        let check = r#""Check":{"TTL":"60s","Status":"passing"}"#;
        let body = format!(r#"{{"Name":"{name}","Tags":["{}"],{check}}}"#, "t".repeat(100));
        whole.must("/v1/agent/service/register", &body).await;
    }
    let long = start_with(Acl::Off, |context| {
        in_chunks(&mut context.settings);
        context.datacenters = whole.catalog.datacenters();
        context.registrar = Arc::<doubles::FakeAgent>::clone(&whole.agent);
    });
    for path in LISTS {
        let expected = whole.get(path).await;
        let actual = long.get(path).await;
        assert_eq!(actual.header("Transfer-Encoding"), Some("chunked"), "{path}");
        assert!(actual.body == expected.body, "{path}: {}", actual.body.len());
        let named = |reply: &Reply| {
            let mut names: Vec<_> = reply.headers.iter().map(|(name, _)| name.clone()).collect();
            names.retain(|name| name != "Transfer-Encoding" && name != "Content-Length");
            names.sort();
            names
        };
        assert_eq!(named(&actual), named(&expected), "{path}");
        let pretty = format!("{path}{}pretty", if path.contains('?') { "&" } else { "?" });
        let expected = whole.get(&pretty).await.body;
        assert!(long.get(&pretty).await.body == expected, "{pretty}");
        let gzip = "Accept-Encoding: gzip\r\n";
        let (reply, body) = ask_bytes(long.address(), "GET", &pretty, gzip, "").await;
        assert_eq!(reply.header("Content-Encoding"), Some("gzip"), "{pretty}");
        let mut text = String::new();
        GzDecoder::new(&body[..]).read_to_string(&mut text).expect("one stream of gzip");
        assert!(text == expected, "{pretty} compressed");
    }
}

/// Whatever the encoding and consistency that the clients request.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_long_list_is_rendered_once_for_all_waiting_clients() {
    const WAITERS: usize = 30;
    let face = face();
    fill(&face);
    for (path, new) in [("/v1/health/service/web?x", ROWS), ("/v1/kv/p/?recurse", ROWS + 1)] {
        let first = face.get(path).await;
        let at = face.address();
        let wait = |form: &'static str| {
            let path = format!("{path}&index={}&wait=60s{form}", first.index());
            let gzip = if form.is_empty() { "Accept-Encoding: gzip\r\n" } else { "" };
            tokio::spawn(async move { ask_bytes(at, "GET", &path, gzip, "").await.1.len() })
        };
        let forms = ["", "&pretty", "&stale"].into_iter().cycle();
        let waiting: Vec<_> = forms.take(WAITERS).map(wait).collect();
        until("all wait", || face.catalog.waiters().waiting() == WAITERS).await;
        let before = rendered(&face).await;
        face.catalog.write(rows(new));
        for waiting in waiting {
            assert!(waiting.await.expect("no panic") > 1000);
        }
        let rendered = rendered(&face).await - before;
        let length = face.get(path).await.body.len();
        assert!(rendered <= length, "{path}: {rendered} for {length}");
        assert!(rendered >= length / 2, "{path}: {rendered} for {length}");
    }
}

/// The previous content is not kept in memory, only its fingerprint.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_blocking_query_for_a_long_list_returns_only_changes() {
    let face = face();
    fill(&face);
    let path = "/v1/kv/?keys&separator=/";
    let first = face.get(path).await;
    let at = face.address();
    let query = format!("{path}&index={}&wait=60s", first.index());
    let waiting = tokio::spawn(async move { ask_bytes(at, "GET", &query, "", "").await });
    until("it waits", || face.catalog.waiters().waiting() == 1).await;
    let looked = face.catalog.waiters().woken();
    face.must(&format!("/v1/kv/q0000{}/x", "z".repeat(200)), "another value").await;
    until("it was woken", || face.catalog.waiters().woken() > looked).await;
    face.must("/v1/kv/new/x", "").await;
    let (reply, body) = waiting.await.expect("no panic");
    assert!(reply.index() > first.index() + 1);
    assert!(String::from_utf8_lossy(&body).contains(r#""new/""#));
}
