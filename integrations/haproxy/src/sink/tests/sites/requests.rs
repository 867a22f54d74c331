//! What becomes of requests: challenges, redirects and HTTP/2.

use super::*;
use crate::runtime::testing::CRASH;
use model::route::{Exceptions, Options as RouteOptions};
use model::site::Challenge;
use pki::Algorithm;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

impl Shop {
    /// The body of the response at port 80, or its status and target if it is a redirect.
    pub(super) async fn plain(&self, request: &str, arguments: &[&str]) -> String {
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
async fn a_route_redirects_as_soon_as_its_host_has_had_a_certificate() {
    let keys = r#"trusted_proxies = ["127.0.0.2"]"#;
    let hosts = ["shop.test", "none.test", "old.test", "far.test", "*.wild.test"];
    let mut shop = Shop::new(keys, &hosts).await;
    shop.servers.change(|delivery| delivery.withheld = vec!["far.test".parse().unwrap()]);
    let exceptions = Exceptions { has_own_https: true, ..Exceptions::default() };
    shop.site.keep_names();
    shop.site.set_with(
        "shop.test/open",
        "web",
        RouteOptions { exceptions, ..RouteOptions::default() },
    );
    shop.site.set("shop.test/shared", "web");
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
        ("shop.test/open/../a", vec!["--path-as-is"], to("shop.test", "/a")),
        ("shop.test/shared", vec![], to("shop.test", "/shared")),
        ("shop.test/.well-known/acme-challenge/own", vec![], ok()),
        (
            "shop.test/.well-known/acme-challenge/../../a",
            vec!["--path-as-is"],
            to("shop.test", "/a"),
        ),
        ("a.wild.test", vec![], to("a.wild.test", "/")),
        ("plain.wild.test", vec![], ok()),
        ("none.test", vec![], ok()),
        ("old.test", vec![], to("old.test", "/")),
        ("far.test", vec![], to("far.test", "/")),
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
    assert!(shop.plain("shop.test", &[]).await.starts_with("308"));
    assert_eq!(shop.reloads().await, reloads);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn http2_is_offered_where_it_is_safe_and_reaches_the_route_of_its_authority() {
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
    let is_safe = Version::of_program("haproxy").unwrap() >= Version::new(3, 0);
    assert_eq!(
        curl(&[&arguments[..], &["--http2", "-w", " %{http_version}"]].concat()).await,
        if is_safe { "ok 2" } else { "ok 1.1" }
    );

    let request = api.last_request();
    for part in ["/users?a http/1.1", &format!("host: {authority}"), "x-forwarded-proto: https"] {
        assert!(request.contains(&format!("{part}\r\n")), "{request}");
    }
    assert!(!request.contains("forged"), "{request}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_post_that_breaks_its_instance_runs_once() {
    for keys in ["", "reuse_connections = false"] {
        check_post(keys).await;
    }
}

async fn check_post(keys: &str) {
    let mut shop = Shop::new(keys, &["shop.test"]).await;
    let certificate = issue("shop.test");
    shop.servers.deliver(&[&certificate]);
    shop.serves("shop.test", &certificate).await;

    // The pages leave connections to the instance, which the POST could reuse.
    let authority = format!("shop.test:{}", shop.site.https);
    let resolved = format!("{authority}:127.0.0.1");
    let url = format!("https://{authority}{CRASH}");
    for _ in 0..4 {
        assert_eq!(curl(&[&format!("https://{authority}/"), "--resolve", &resolved]).await, "ok");
    }
    let before = shop.origin.requests();

    let arguments = [&url, "--resolve", &resolved, "--http2", "-X", "POST", "-o", "/dev/null"];
    let status = curl(&[&arguments[..], &["-w", "%{http_code}"]].concat()).await;

    assert_eq!((status.as_str(), shop.origin.requests() - before), ("502", 1), "{keys}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_request_from_a_cdn_keeps_its_one_protocol_and_its_long_cookie() {
    let mut shop = Shop::new(r#"trusted_proxies = ["127.0.0.1"]"#, &["shop.test"]).await;
    let certificate = issue("shop.test");
    shop.servers.deliver(&[&certificate]);
    shop.serves("shop.test", &certificate).await;

    let authority = format!("shop.test:{}", shop.site.https);
    let cookie = format!("Cookie: a={}", "x".repeat(17_000));
    let url = format!("https://{authority}/");
    let resolved = format!("{authority}:127.0.0.1");
    let headers = ["-H", "X-Forwarded-Proto: https", "-H", &cookie];
    assert_eq!(curl(&[&[&url, "--resolve", &resolved][..], &headers].concat()).await, "ok");

    assert_eq!(shop.origin.last_request().matches("x-forwarded-proto").count(), 1);
}
