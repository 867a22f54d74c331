//! Tokens share responses and chunks, and no token gets a row that it may not read.

use crate::support::{Reply, TestServer, ask_bytes, start_with, with_metrics};
use catalog::acl::Change;
use catalog::{Acl, Command};
use doubles::rig::{plain_instance, put_key};
use flate2::read::GzDecoder;
use model::acl::{Links, Object, Policy, Secret, Token};
use model::{Check, Instance, Node, Status};
use proptest::prelude::*;
use std::io::Read;
use uuid::Uuid;

const NODES: [&str; 3] = ["n1", "n2", "other"];
const SERVICES: [&str; 3] = ["web", "Web-2", "db"];
const KEYS: [&str; 5] = ["a/1", "a/b/1", "a/b/2", "a/c/1", "b"];

const PATHS: [&str; 15] = [
    "/v1/catalog/nodes",
    "/v1/catalog/services",
    "/v1/catalog/service/web",
    "/v1/catalog/service/WEB-2",
    "/v1/health/service/web",
    "/v1/health/service/web-2?passing",
    "/v1/health/service/db",
    "/v1/health/node/n1",
    "/v1/health/checks/web",
    "/v1/health/state/any",
    "/v1/kv/?recurse",
    "/v1/kv/a/?recurse",
    "/v1/kv/a/b/?keys",
    "/v1/kv/a/?keys&separator=/",
    "/v1/kv/?keys&separator=/",
];

fn instance(node: &str, service: &str, id: &str, port: i64) -> [Command; 2] {
    let instance = Instance { port, ..plain_instance(node, id, service) };
    let check = Check {
        node: node.into(),
        id: id.into(),
        instance: id.into(),
        status: Status::Passing,
        ..Check::default()
    };
    [Command::PutInstance(Box::new(instance)), Command::PutCheck(Box::new(check))]
}

fn fill(server: &TestServer) {
    for node in NODES {
        let row = Node { name: node.into(), address: "10.0.0.1".into(), ..Node::default() };
        server.catalog.write(vec![Command::PutNode(row)]);
        for service in SERVICES {
            server.catalog.write(instance(node, service, service, 80).into());
        }
    }
    server.catalog.write(KEYS.map(|name| put_key(name, [0])).into());
}

/// Creates a token with its own policy, and returns its secret.
fn create_token(server: &TestServer, number: usize, rules: &str) -> String {
    let id = Uuid::from_u128(number as u128 + 100);
    let name = format!("policy-{number}").as_str().into();
    let policy = Policy { id, name, rules: rules.into(), ..Policy::default() };
    let links = Links { policies: vec![id], ..Links::default() };
    let token = Token { accessor: id, links, ..Token::default() };
    let secret = Uuid::from_u128(number as u128 + 1000).to_string();

    server.catalog.write(vec![
        Command::Acl(Box::new(Change::Create(Object::Policy(policy), None))),
        Command::Acl(Box::new(Change::Create(
            Object::Token(token),
            Some(Secret(secret.as_str().into())),
        ))),
    ]);
    secret
}

/// A response with its text, which was requested with gzip.
async fn read(server: &TestServer, path: &str, secret: &str) -> (Reply, String) {
    let headers = format!("X-Consul-Token: {secret}\r\nAccept-Encoding: gzip\r\n");
    let (reply, body) = ask_bytes(server.address(), "GET", path, &headers, "").await;

    let mut text = String::new();
    match reply.header("Content-Encoding") {
        Some(_) => GzDecoder::new(&body[..]).read_to_string(&mut text).expect("gzip"),
        None => (&body[..]).read_to_string(&mut text).expect("text"),
    };
    (reply, text)
}

/// Policies that mostly allow everything, with a few exceptions: those are the tokens that might share by mistake.
fn rules() -> impl Strategy<Value = String> {
    let of = |resource: &'static str, names: &'static [&'static str]| {
        let access = || prop::sample::select(&["read", "write", "deny"][..]);
        let all = prop::bool::weighted(0.8).prop_map(move |is_given| {
            if is_given {
                format!("{resource}_prefix \"\" {{ policy = \"read\" }}")
            } else {
                String::new()
            }
        });
        let exception =
            (prop::sample::select(&["", "_prefix"][..]), prop::sample::select(names), access())
                .prop_map(move |(kind, name, access)| {
                    format!("{resource}{kind} {name:?} {{ policy = {access:?} }}")
                });

        (all, prop::option::of(exception))
            .prop_map(|(all, exception)| format!("{all}\n{}", exception.unwrap_or_default()))
    };

    let nodes = of("node", &["n", "n1", "OTHER"]);
    let services = of("service", &["web", "web-2", "d"]);
    let keys = of("key", &["a/", "a/b", "a/b/2", "a/c/", "b"]);
    (nodes, services, keys)
        .prop_map(|(nodes, services, keys)| format!("{nodes}\n{services}\n{keys}"))
}

/// What a token may see of a response.
#[derive(Debug, PartialEq)]
struct Visible {
    status: u16,
    is_filtered: bool,
    text: String,
}

async fn read_visible(server: &TestServer, path: &str, secret: &str) -> Visible {
    let (reply, text) = read(server, path, secret).await;
    let is_filtered = reply.header("X-Consul-Results-Filtered-By-Acls").is_some();
    Visible { status: reply.status, is_filtered, text }
}

async fn compare_with_unshared(policies: Vec<String>, chunk_bytes: usize) {
    let sharing = start_with(Acl::DENY, |context| context.settings.chunk_bytes = chunk_bytes);
    fill(&sharing);
    let secrets: Vec<_> = policies
        .iter()
        .enumerate()
        .map(|(number, rules)| create_token(&sharing, number, rules))
        .collect();

    // Each token has a server of its own, which can share nothing with another token.
    let alone = |_| {
        start_with(Acl::DENY, |context| {
            context.datacenters = sharing.catalog.datacenters();
            context.settings.cache_bytes = 0;
        })
    };
    let unshared: Vec<_> = secrets.iter().map(alone).collect();

    for round in 1..=2 {
        for path in PATHS {
            for ((secret, unshared), rules) in secrets.iter().zip(&unshared).zip(&policies) {
                let found = read_visible(&sharing, path, secret).await;
                let expected = read_visible(unshared, path, secret).await;
                assert_eq!(found, expected, "{path} with:\n{rules}");
            }
        }

        sharing.catalog.write(instance("n2", "web", "web", round).into());
        sharing.catalog.write(vec![put_key("a/b/2", [1])]);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    #[ignore = "full tier: slow"]
    fn each_token_gets_what_it_would_get_alone(
        policies in prop::collection::vec(rules(), 6),
        chunk_bytes in prop::sample::select(&[64, 2000, 1 << 18][..]),
    ) {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
        runtime.expect("a runtime").block_on(compare_with_unshared(policies, chunk_bytes));
    }
}

async fn metric(server: &TestServer, secret: &str, name: &str) -> usize {
    let (_, metrics) = read(server, "/metrics", secret).await;
    let value = metrics.lines().find_map(|line| line.strip_prefix(name));
    value.expect("the metric").trim().parse().expect("a number")
}

const READS_ALL: &str = r#"node_prefix "" { policy = "read" } service_prefix "" { policy = "read" } agent_prefix "" { policy = "read" }"#;

/// A server with 1,000 instances of `web`, whose list has about a hundred chunks.
fn with_long_service(whole_bytes: usize) -> TestServer {
    let server = start_with(Acl::DENY, |context| {
        context.settings.chunk_bytes = 32 << 10;
        context.settings.whole_bytes = whole_bytes;
        with_metrics(context);
    });
    fill(&server);
    server
        .catalog
        .write((0..1000).flat_map(|n| instance("n1", "web", &format!("w{n}"), n)).collect());
    server
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_has_only_its_own_chunks_compressed_again() {
    const COMPRESSED: &str = "http_lists_compressed_bytes_total";

    // The second list is too long to be rendered at once.
    for whole_bytes in [4 << 20, 0] {
        let server = with_long_service(whole_bytes);
        let secret = create_token(&server, 0, READS_ALL);
        let (_, text) = read(&server, "/v1/health/service/web", &secret).await;
        let before = metric(&server, &secret, COMPRESSED).await;
        assert_eq!(before, text.len());

        // It sorts first, so all other rows move.
        server.catalog.write(instance("n1", "web", "a", 1).into());
        read(&server, "/v1/health/service/web", &secret).await;

        let again = metric(&server, &secret, COMPRESSED).await - before;
        assert!((1..text.len() / 5).contains(&again), "{again} of {} bytes", text.len());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_that_see_all_of_a_long_list_have_it_rendered_once() {
    const RENDERED: &str = "http_lists_rendered_bytes_total";
    let server = with_long_service(0);

    let mut length = 0;
    let mut secret = String::new();
    for number in 0..5 {
        let rules = format!("{READS_ALL} service \"app-{number}\" {{ policy = \"write\" }}");
        secret = create_token(&server, number, &rules);
        length = read(&server, "/v1/health/service/web", &secret).await.1.len();
    }

    let rendered = metric(&server, &secret, RENDERED).await;
    assert!((length / 2..=length).contains(&rendered), "{rendered} for {length} bytes");
}
