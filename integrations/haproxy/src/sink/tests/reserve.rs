//! Ordinary changes need no reload, and a reload cuts nothing.

use super::routes::Site;
use super::switches::{connect, is_answered};
use super::*;
use crate::process::excess::MAX_OLD_WORKERS;
use crate::runtime::testing::read_head;
use catalog::steering::{Change, Selector, Steer, WeightRule};
use model::route::Options as RouteOptions;
use std::collections::BTreeMap;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const SERVICES: [&str; 3] = ["web", "api", "blog"];
const TAGS: [&str; 3] = ["blue", "green", "red"];

/// Both ends of a WebSocket through the load balancer.
struct WebSocket {
    client: TcpStream,
    server: TcpStream,
}

impl WebSocket {
    /// Routes the host `chat` to a new instance, and connects to it. The sink must not check its instances.
    async fn open(site: &mut Site) -> WebSocket {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        site.register("chat", listener.local_addr().unwrap().port(), &[]);
        site.set("chat", "chat");
        site.apply().await;

        let upgrade = "Connection: upgrade\r\nUpgrade: websocket\r\n\r\n";
        let mut client = connect(site.http).await;
        // HAProxy checks the key and its answer. These are the example of RFC 6455.
        let key = "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==";
        let answer = "Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=";
        let request = format!("GET / HTTP/1.1\r\nHost: chat\r\n{key}\r\n{upgrade}");
        client.write_all(request.as_bytes()).await.unwrap();

        // The sink's own connection, by which it has tried the instance, ends without a request.
        let mut server = loop {
            let (mut server, _) =
                tokio::time::timeout(LIMIT, listener.accept()).await.unwrap().unwrap();
            if read_head(&mut server).await.is_ok_and(|head| !head.is_empty()) {
                break server;
            }
        };
        server
            .write_all(format!("HTTP/1.1 101 Switching\r\n{answer}\r\n{upgrade}").as_bytes())
            .await
            .unwrap();
        assert!(read_head(&mut client).await.unwrap().starts_with(b"HTTP/1.1 101"));

        WebSocket { client, server }
    }

    async fn is_open(&mut self) -> bool {
        let _ = self.server.write_all(b"x").await;

        tokio::time::timeout(LIMIT, self.client.read_u8()).await.unwrap().is_ok()
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_websocket_survives_random_changes_and_none_of_them_reloads() {
    let mut random = fastrand::Rng::with_seed(1);
    let mut site = Site::new("checks = false");
    let mut origins = BTreeMap::new();
    for (service, tag) in SERVICES.iter().flat_map(|service| TAGS.map(|tag| (*service, tag))) {
        let origin = Origin::start().await;
        site.register(service, origin.port(), &[tag]);
        origins.insert((service, tag), origin);
    }
    let mut socket = WebSocket::open(&mut site).await;

    for step in 0..testkit::scheduled::size(80, 500) {
        let service = random.choice(SERVICES).unwrap();
        let tag = random.choice(TAGS).unwrap();
        let host = format!("h{}", random.u8(..12));

        // An instance that moves to another port replaces its predecessor.
        if random.u8(..4) == 0 {
            let origin = Origin::start().await;
            site.register(service, origin.port(), &[tag]);
            let old = origins.insert((service, tag), origin).unwrap();
            let id = format!("{service}-{}", old.port());
            site.commands.push(Command::RemoveInstance("n".into(), id.as_str().into()));
        }

        let path = random.choice(["", "/a", "/a/b"]).unwrap();
        let options = RouteOptions {
            strips_prefix: !path.is_empty() && random.bool(),
            is_sticky: random.bool(),
            timeout: random.bool().then_some(Duration::from_secs(90)),
            closes_connections: random.u8(..8) == 0,
            ..RouteOptions::default()
        };
        let expected = if options.strips_prefix { "/x".to_owned() } else { format!("{path}/x") };
        site.set_with(&format!("{host}{path}"), &format!("{service}@{tag}"), options);
        site.apply().await;

        let origin = &origins[&(service, tag)];
        site.expect(&format!("{host}{path}/x"), Some(origin)).await;
        assert!(origin.last_request().starts_with(&format!("get {expected} ")), "step {step}");

        if random.u8(..3) == 0 {
            site.remove(&format!("{host}{path}"));
        }
    }

    assert!(socket.is_open().await);
    assert_eq!(site.router.status("reloads").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn the_reserve_grows_by_a_reload_and_stays_after_the_last_route() {
    let mut site = Site::new("checks = false");
    let origin = Origin::start().await;
    let tags = Vec::from_iter((0..70).map(|number| format!("t{number}")));
    site.register("web", origin.port(), &Vec::from_iter(tags.iter().map(String::as_str)));
    let mut socket = WebSocket::open(&mut site).await;

    tags.iter().for_each(|tag| site.set(tag, &format!("web@{tag}")));
    site.apply().await;
    site.expect("t69", Some(&origin)).await;
    assert_eq!(site.router.status("reloads").await, 1);

    tags.iter().map(String::as_str).chain(["chat"]).for_each(|host| site.remove(host));
    site.apply().await;
    site.router.restart();
    site.set("again", "web");
    site.apply().await;

    site.expect("again", Some(&origin)).await;
    assert_eq!(site.router.status("reloads").await, 1);
    assert!(socket.is_open().await);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_weight_needs_no_reload_and_an_added_server_keeps_its_connection() {
    let mut site = Site::new("");
    let origins = [Origin::start().await, Origin::start().await];
    site.set("a", "web");
    site.apply().await;
    origins.iter().for_each(|origin| site.register("web", origin.port(), &[]));
    site.apply().await;

    let id = model::Folded::new(&format!("web-{}", origins[0].port()));
    let rule = WeightRule {
        selector: Selector { id, ..Selector::default() },
        weight: 9.try_into().unwrap(),
    };
    let steer = Steer { service: "web".into(), change: Change::SetWeight(rule) };
    site.commands.push(Command::Steer(Box::new(steer)));
    site.apply().await;
    let mut client = connect(site.http).await;
    for _ in 0..100 {
        assert!(is_answered(&mut client).await);
    }

    assert!(origins[0].requests() > 80, "{}", origins[0].requests());
    assert!(origins[0].connections() < 10, "{}", origins[0].connections());
    assert_eq!(site.router.status("reloads").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn beyond_the_limit_only_the_oldest_worker_ends_and_no_reload_waits() {
    let mut site = Site::new("");
    let origin = Origin::start().await;
    let port = testkit::reserve_port();
    site.register("db", origin.port(), &[]);
    site.set(&format!(":{port}"), "db");
    site.apply().await;

    let mut clients = Vec::new();
    for _ in 0..=MAX_OLD_WORKERS {
        let mut client = connect(port).await;
        assert!(is_answered(&mut client).await);
        clients.push(client);

        site.router.sink.access().page("usr1").await;
        let reloads = clients.len() as u64;
        site.router.apply_until(&site.view(), |it| it.process.status().reloads == reloads).await;
        site.apply().await;
    }

    site.router.reports(&site.view(), "the oldest was ended").await;
    for (number, client) in clients.iter_mut().enumerate() {
        assert_eq!(is_answered(client).await, number > 0, "client {number}");
    }
}
