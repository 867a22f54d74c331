//! Private routes: who the client is behind a proxy, and what happens when HAProxy cannot protect them.

use super::*;
use catalog::routes::{Batch, Change, Step, fingerprint_of};
use model::route::{Route, SiteOptions, Users};
use rutter_core::RouteState;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// From `htpasswd -B`, for the password `secret`.
const ANN: &str = "ann:$2y$05$aZa8LvuXMqgvAA3N/9C4CeI8GmA56ukxlE7XNMnwocQhHFGaDI/3G";

const LOGIN: [&str; 2] = ["--user", "ann:secret"];

impl Shop {
    fn protect(&mut self, networks: &[&str], users: Option<&Users>) {
        let networks = networks.iter().map(|it| it.parse().unwrap()).collect();
        let mut route = Route::new("a".parse().unwrap(), "web".into());
        route.options.site =
            SiteOptions { networks, password: users.map(fingerprint_of), ..SiteOptions::default() };

        let batch = Batch {
            steps: vec![Step::Set(Box::new(route))],
            passwords: Vec::from_iter(users.cloned()),
            unchanged: self.site.view().tables().routes,
        };
        self.site.commands.push(Change::Batch(batch).by_operator());
    }

    fn deliver_password(&self, users: &Users) {
        self.servers.change(|it| {
            it.passwords = [(fingerprint_of(users), Some(Arc::new(users.clone())))].into()
        });
    }

    async fn status(&self, flags: &[&str]) -> u16 {
        status_of(
            &format!("http://127.0.0.1:{}/", self.site.http),
            &[&["-H", "Host: a"], flags].concat(),
        )
        .await
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn only_trusted_proxies_can_name_the_client() {
    let mut shop = Shop::new(r#"trusted_proxies = ["127.0.0.2", "192.0.2.0/24"]"#, &[]).await;
    shop.protect(&["10.0.0.0/8", "2001:db8::/32", "127.0.0.3"], None);
    shop.site.apply().await;

    for (source, forwarded_for, expected) in [
        ("127.0.0.3", "", 200),
        ("127.0.0.3", "203.0.113.1", 200),
        ("127.0.0.1", "10.0.0.1", 403),
        ("127.0.0.2", "", 403),
        ("127.0.0.2", "10.0.0.1", 200),
        ("127.0.0.2", "2001:db8::1", 200),
        ("127.0.0.2", "[2001:db8::1]:4711", 200),
        ("127.0.0.2", "203.0.113.1, 10.0.0.1, 192.0.2.1", 200),
        ("127.0.0.2", "10.0.0.1, 203.0.113.1", 403),
        ("127.0.0.2", "10.0.0.1, unknown", 403),
    ] {
        let header = format!("X-Forwarded-For: {forwarded_for}");
        assert_eq!(
            shop.status(&["--interface", source, "-H", &header]).await,
            expected,
            "{source} {header}"
        );
    }

    shop.reconfigure(r#"trusted_proxies = ["*"]"#);
    shop.site.apply().await;
    assert_eq!(shop.status(&["-H", "X-Forwarded-For: 10.0.0.1"]).await, 403);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_request_cannot_name_a_public_and_a_private_host_at_once() {
    let mut shop = Shop::new("", &[]).await;
    shop.site.set("public", "web");
    shop.protect(&["10.0.0.0/8"], None);
    shop.site.apply().await;

    let url = format!("http://127.0.0.1:{}/", shop.site.http);
    for (host, expected) in [
        ("public:80", 200),
        ("a", 403),
        ("a:443,public", 400),
        ("a, public", 400),
        ("public:x@a", 400),
    ] {
        assert_eq!(status_of(&url, &["-H", &format!("Host: {host}")]).await, expected, "{host}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn only_trusted_proxies_speak_the_proxy_protocol() {
    let mut shop = Shop::new(r#"trusted_proxies = ["127.0.0.2"] proxy_protocol = true"#, &[]).await;
    shop.protect(&["10.0.0.0/8", "127.0.0.3"], None);
    assert_eq!(shop.site.apply().await.diagnostics, []);

    for (source, client, expected) in [
        ("127.0.0.2", "10.0.0.1", "200"),
        ("127.0.0.2", "203.0.113.1", "403"),
        ("127.0.0.1", "10.0.0.1", "400"),
    ] {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(format!("{source}:0").parse().unwrap()).unwrap();
        let mut connection = socket.connect(([127, 0, 0, 1], shop.site.http).into()).await.unwrap();

        let request = "GET / HTTP/1.1\r\nHost: a\r\nX-Forwarded-For: 10.9.9.9\r\n\r\n";
        connection
            .write_all(format!("PROXY TCP4 {client} 127.0.0.1 1 80\r\n{request}").as_bytes())
            .await
            .unwrap();
        let mut status = [0; 12];
        connection.read_exact(&mut status).await.unwrap();
        assert_eq!(
            String::from_utf8_lossy(&status),
            format!("HTTP/1.1 {expected}"),
            "{source} for {client}"
        );
    }

    let request = shop.origin.last_request();
    assert!(
        request.contains("x-forwarded-for: 10.0.0.1\r\n") && !request.contains("10.9.9.9"),
        "{request}"
    );
    assert_eq!(shop.status(&["--interface", "127.0.0.3"]).await, 200, "others need no such line");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_route_is_refused_until_its_passwords_arrive_and_keeps_them_without_the_servers() {
    let mut shop = Shop::new("", &[]).await;
    shop.site.set("a", "web");
    shop.site.apply().await;

    let users = ANN.parse().unwrap();
    shop.protect(&[], Some(&users));
    let diagnostics = shop.site.apply().await.diagnostics;
    assert!(diagnostics[0].detail.contains("has not received the passwords"), "{diagnostics:?}");
    assert_eq!(shop.status(&LOGIN).await, 503);

    shop.deliver_password(&users);
    let view = shop.site.view();
    let is_served =
        |router: &Router| router.sink.access().routes(None)[0].state == RouteState::Serving(1);
    shop.site.router.apply_until(&view, is_served).await;

    shop.servers.go_down();
    shop.site.router.restart();
    assert_eq!(shop.site.apply().await.diagnostics, []);
    assert_eq!((shop.status(&[]).await, shop.status(&LOGIN).await), (401, 200));

    let request = shop.origin.last_request();
    assert!(
        request.contains("x-forwarded-user: ann\r\n") && !request.contains("authorization"),
        "{request}"
    );

    for name in ["_haproxy_getconfig", "_haproxy_getrender"] {
        let page = format!("{:?}", shop.site.router.sink.access().page(name).await);
        assert!(page.contains("userlist") && !page.contains("$2y$"), "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_route_does_not_stay_open_while_reloads_fail() {
    let mut shop = Shop::new("", &[]).await;
    shop.site.set("a", "web");
    shop.site.set("b", "web");
    shop.site.apply().await;

    // No file can replace a directory.
    let config = shop.site.router.place.path().join("haproxy.cfg");
    std::fs::remove_file(&config).unwrap();
    std::fs::create_dir(&config).unwrap();

    shop.protect(&["127.0.0.3"], None);
    let view = shop.site.view();
    shop.site.router.apply_while(&view, |applied| applied.diagnostics.is_empty()).await;
    while shop.status(&[]).await == 200 {
        tokio::time::timeout(LIMIT, shop.site.router.sink.changed()).await.unwrap();
        shop.site.router.sink.apply(&view).await;
    }
    assert_eq!(shop.status(&[]).await, 503);
    shop.site.expect("b", Some(&shop.origin)).await;

    std::fs::remove_dir(&config).unwrap();
    shop.site.apply().await;
    assert_eq!(
        (shop.status(&[]).await, shop.status(&["--interface", "127.0.0.3"]).await),
        (403, 200)
    );
}
