//! What becomes of requests: challenges, redirects and HTTP/2.

use super::*;
use model::site::Challenge;
use pki::Algorithm;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

impl Shop {
    /// The body of the response at port 80, or its status and target if it is a redirect.
    async fn plain(&self, request: &str, arguments: &[&str]) -> String {
        let (host, path) = request.split_once('/').unwrap_or((request, ""));
        let url = format!("http://127.0.0.1:{}/{path}", self.site.http);
        let own = [&url, "-H", &format!("Host: {host}"), "-w", "\n%{http_code} %{redirect_url}"];

        let output = curl(&[&own[..], arguments].concat()).await;
        let (body, status) = output.rsplit_once('\n').unwrap();
        if status.starts_with("200") { body.to_owned() } else { status.to_owned() }
    }

    async fn token(&self, host: &str, token: &str) -> String {
        self.plain(&format!("{host}{}{token}", Challenge::PATH), &[]).await
    }

    async fn answers(&mut self, tokens: &[&str]) {
        self.servers.challenge("shop.test", tokens);

        self.until("shop.test", |it| it.challenges.as_ref().is_some_and(|own| own == tokens)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn exactly_the_pending_challenges_are_answered_also_by_an_old_worker() {
    let keys = r#"templates = "PLACE/files" timeout_keep_alive = "10m""#;
    let mut shop = Shop::new(keys, &["shop.test", "blog.test"]).await;
    let head = format!(
        "frontend front\n  bind 127.0.0.1:{}\n  mode http\n  http-request auth if {{ hdr(x-locked) -m found }}\n",
        shop.site.http
    );
    std::fs::write(shop.site.router.file("HAPROXY_HTTP_FRONTEND_HEAD"), head).unwrap();
    let reloads = shop.reloads().await;

    shop.answers(&["A-1", "b_2"]).await;
    for (host, token, expected) in [
        ("shop.test", "A-1", "A-1.thumb"),
        ("SHOP.test:80", "b_2", "b_2.thumb"),
        ("shop.test", "a-1", "ok"),
        ("shop.test", "A-1/more", "ok"),
        ("blog.test", "A-1", "ok"),
    ] {
        assert_eq!(shop.token(host, token).await, expected, "{host} {token}");
    }
    let path = format!("shop.test{}A-1", Challenge::PATH);
    assert_eq!(shop.plain(&path, &["-H", "X-Locked: 1"]).await, "A-1.thumb");
    assert_eq!(shop.plain("shop.test", &["-H", "X-Locked: 1"]).await, "401 ");

    shop.answers(&["b_2"]).await;
    assert_eq!(shop.token("shop.test", "A-1").await, "ok");
    assert_eq!(shop.reloads().await, reloads);

    // This connection stays with the old worker, as that of a CDN would.
    let mut kept = TcpStream::connect(("127.0.0.1", shop.site.http)).await.unwrap();
    expect_response(&mut kept, "b_2").await;

    shop.reload().await;
    assert_eq!(shop.token("shop.test", "b_2").await, "b_2.thumb");

    shop.answers(&["c"]).await;
    expect_response(&mut kept, "c").await;
}

async fn expect_response(connection: &mut TcpStream, token: &str) {
    let request = format!("GET {}{token} HTTP/1.1\r\nHost: shop.test\r\n\r\n", Challenge::PATH);
    connection.write_all(request.as_bytes()).await.unwrap();

    // An old worker closes the connection after any other response.
    let mut response = String::new();
    while !response.ends_with(&format!("{token}.thumb")) {
        response.push(connection.read_u8().await.expect(&response).into());
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_route_redirects_only_while_its_host_has_a_valid_certificate() {
    let keys = r#"trusted_proxies = ["127.0.0.2"]"#;
    let mut shop = Shop::new(keys, &["shop.test", "none.test", "old.test", "*.wild.test"]).await;
    shop.site.set("shop.test/open", "web");
    shop.site.set("plain.wild.test", "web");
    shop.site.apply().await;
    assert_eq!(shop.plain("shop.test", &[]).await, "ok");

    let certificate = issue("*.wild.test shop.test");
    shop.servers.deliver(&[&certificate, &issue_with("old.test", Algorithm::P256, -9..-1)]);
    shop.serves("shop.test", &certificate).await;

    let to = |host: &str, path: &str| format!("308 https://{host}:{}{path}", shop.site.https);
    let secure = ["-H", "X-Forwarded-Proto: https"];
    let ok = || "ok".to_owned();
    for (request, arguments, expected) in [
        ("shop.test:80/a/b?c=d%20e", vec!["--data", "x"], to("shop.test", "/a/b?c=d%20e")),
        ("shop.test/opened", vec![], to("shop.test", "/opened")),
        ("shop.test/open/a", vec![], ok()),
        ("shop.test/.well-known/acme-challenge/own", vec![], ok()),
        ("a.wild.test", vec![], to("a.wild.test", "/")),
        ("plain.wild.test", vec![], ok()),
        ("none.test", vec![], ok()),
        ("old.test", vec![], ok()),
        ("shop.test", secure.to_vec(), to("shop.test", "/")),
        ("shop.test", [secure, ["--interface", "127.0.0.2"]].concat(), ok()),
        ("shop.test", vec!["-H", "Forwarded: for=a;proto=https", "--interface", "127.0.0.2"], ok()),
        ("shop.test", vec!["--interface", "127.0.0.2"], to("shop.test", "/")),
    ] {
        assert_eq!(shop.plain(request, &arguments).await, expected, "{request} {arguments:?}");
    }

    let reloads = shop.reloads().await;
    for is_https in [false, true] {
        shop.site.set_with(
            "shop.test",
            "web",
            RouteOptions { is_https, ..RouteOptions::default() },
        );
        shop.site.apply().await;
        assert_eq!(shop.plain("shop.test", &[]).await.starts_with("308"), is_https);
    }

    shop.servers.deliver(&[]);
    shop.until("shop.test", |it| it.https == HttpsState::Missing).await;
    assert_eq!(shop.plain("shop.test", &[]).await, "ok");
    assert_eq!(shop.reloads().await, reloads);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn http2_reaches_the_route_of_its_authority() {
    let mut shop = Shop::new("", &["shop.test"]).await;
    let api = Origin::start().await;
    shop.site.register("api", api.port(), &[]);
    shop.site.set_with(
        "shop.test/api",
        "api",
        RouteOptions { strips_prefix: true, ..RouteOptions::default() },
    );

    let certificate = issue("shop.test");
    shop.servers.deliver(&[&certificate]);
    shop.serves("shop.test", &certificate).await;

    let authority = format!("shop.test:{}", shop.site.https);
    let url = format!("https://{authority}/api/users?a");
    let resolved = format!("{authority}:127.0.0.1");
    let arguments = [&url, "--resolve", &resolved, "-H", "X-Forwarded-Proto: forged"];
    assert_eq!(
        curl(&[&arguments[..], &["--http2", "-w", " %{http_version}"]].concat()).await,
        "ok 2"
    );

    let request = api.last_request();
    for part in ["/users?a http/1.1", &format!("host: {authority}"), "x-forwarded-proto: https"] {
        assert!(request.contains(&format!("{part}\r\n")), "{request}");
    }
    assert!(!request.contains("forged"), "{request}");
}
