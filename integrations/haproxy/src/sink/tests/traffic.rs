//! The keys for connections and trust, as a client and an instance see them.

use super::*;

/// `ops:example`, encrypted by `openssl passwd -5`.
const AUTH: &str = "AUTH=admin:ops:$5$rutter$TGhqHXjMGerWElyeAlVd/Klr2mwHTAFL4xs23nPEa9A";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn connections_to_an_instance_are_reused_unless_the_key_is_false() {
    for is_reused in [false, true] {
        let keys = if is_reused { "" } else { "reuse_connections = false" };
        let mut router = Router::with(&format!("bind_http_https = false {keys}"));
        let origin = Origin::start().await;
        let port = testkit::reserve_port();
        router.apply(&view_of(&[&member("web", &origin, port, &[])])).await;

        let load = Load::start(port, 1);
        load.wait_for(50).await;
        let (requests, failures) = load.end().await;

        assert_eq!(failures, [""; 0]);
        assert_eq!(origin.connections(), if is_reused { 1 } else { requests });
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn forwarding_headers_pass_only_from_trusted_proxies() {
    let headers =
        ["X-Forwarded-For", "X-Forwarded-Proto", "X_Forwarded_Host", "Forwarded", "X-Real-IP"];
    let forged = headers.map(|name| format!("-H{name}: forged"));
    let arguments: Vec<&str> = forged.iter().map(String::as_str).chain(["-HHost: a"]).collect();

    for (trusted, passed) in
        [(r#""*""#, 5), (r#""127.0.0.0/8""#, 5), (r#""10.0.0.0/8""#, 0), ("", 0)]
    {
        let [http, https, port] = [(); 3].map(|()| testkit::reserve_port());
        let binds = format!(r#"http_bind = "127.0.0.1:{http}" https_bind = "127.0.0.1:{https}""#);
        let mut router = Router::with(&format!("{binds} trusted_proxies = [{trusted}]"));
        let origin = Origin::start().await;
        router.apply(&view_of(&[&member("web", &origin, port, &["VHOST=a"])])).await;

        for port in [port, http] {
            assert_eq!(status_of(&url(port), &arguments).await, 200);

            let request = origin.last_request();
            assert_eq!(request.matches("forged").count(), passed, "[{trusted}]: {request}");
            assert!(request.contains("x-forwarded-for: 127.0.0.1"), "{request}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_password_protects_every_way_to_its_app() {
    for keys in ["", "haproxy_map = true"] {
        let mut router = Router::with(&format!("bind_http_https = false {keys}"));
        let origin = Origin::start().await;
        let [port, open_port] = [(); 2].map(|()| testkit::reserve_port());
        let admin = member("admin", &origin, port, &[AUTH]);
        router.apply(&view_of(&[&admin, &member("open", &origin, open_port, &[])])).await;

        let app_id = format!("http://{}/", router.block.settings.text(&settings::APPID_BIND));
        let header = "-HX-Marathon-App-Id: Admin";
        assert_eq!(status_of(&app_id, &[header]).await, 401, "{keys}");
        assert_eq!(status_of(&app_id, &[header, "-uops:example"]).await, 200, "{keys}");
        assert_eq!(status_of(&app_id, &["-HX-Marathon-App-Id: open"]).await, 200, "{keys}");
        assert_eq!(status_of(&url(port), &[]).await, 401, "{keys}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn only_a_trusted_service_can_write_haproxys_syntax() {
    let mut router = Router::with(r#"bind_http_https = false trusted_services = ["Ours"]"#);
    let origin = Origin::start().await;
    let [ours, theirs] = [(); 2].map(|()| testkit::reserve_port());
    let label = ["BACKEND_HTTP_OPTIONS=http-request return status 418"];

    let view = view_of(&[
        &member("ours", &origin, ours, &label),
        &member("theirs", &origin, theirs, &label),
    ]);
    let [finding] = &router.apply(&view).await.diagnostics[..] else { panic!("not one finding") };

    assert_eq!(status_of(&url(ours), &[]).await, 418);
    assert_eq!(status_of(&url(theirs), &[]).await, 0);
    assert_eq!(router.obstacles("theirs", &origin), ["not published"]);
    assert_eq!(finding.subject.service, "theirs");
    assert!(finding.detail.contains("`trusted_services`"), "{finding:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_dual_stack_port_shows_each_client_with_its_own_address() {
    if !testkit::has_ipv6() {
        testkit::skip("this machine has no IPv6");
    }

    let mut router = Router::with("bind_http_https = false");
    let origin = Origin::start().await;
    let port = testkit::reserve_port();
    router.apply(&view_of(&[&member("web", &origin, port, &[])])).await;

    for (host, client) in [("127.0.0.1", "127.0.0.1"), ("[::1]", "::1")] {
        assert_eq!(status_of(&format!("http://{host}:{port}/"), &[]).await, 200);
        assert!(origin.last_request().contains(&format!("x-forwarded-for: {client}\r\n")));
    }
}
