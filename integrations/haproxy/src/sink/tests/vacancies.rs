//! A service loses its last instance and gets another.

use super::*;

/// Crashes `/api` of a shared host again and again, beside the service that has the other paths.
async fn check(keys: &str, label: &str) {
    let [http, https, site_port, api_port] = [(); 4].map(|()| testkit::reserve_port());
    let binds = format!(r#"http_bind = "127.0.0.1:{http}" https_bind = "127.0.0.1:{https}""#);
    let mut router = Router::with(&format!("{binds} {keys}"));

    let site_origin = Origin::start().await;
    let site = member("site", &site_origin, site_port, &["VHOST=a"]);
    let api_url = format!("{}api", url(http));

    for round in 0..3 {
        let origin = Origin::start().await;
        let api = member("api", &origin, api_port, &["VHOST=a", "PATH=/api /v2", label]);
        router.apply(&view_of(&[&site, &api])).await;
        assert_eq!(status_of(&url(api_port), &[]).await, 200);
        assert_eq!(status_of(&api_url, &["-H", "Host: a"]).await, 200);
        assert_eq!(origin.requests(), 2, "round {round}");
        assert_eq!(router.obstacles("api", &origin), [""; 0]);

        let without_api = view_of(&[&site]);
        let applied = router.apply(&without_api).await;
        assert_eq!(applied.diagnostics, []);
        assert_eq!(status_of(&url(api_port), &[]).await, 0, "the port refuses connections");
        assert_eq!(status_of(&api_url, &["-H", "Host: a"]).await, 200);
        assert_eq!(site_origin.requests(), round + 1, "the site gets the path meanwhile");

        // The next agent must know what this one has closed.
        router.saves(&without_api, "HAPROXY_0_PATH").await;
        router.restart();
        router.apply(&without_api).await;
    }

    assert_eq!(router.status("reloads").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_crash_costs_no_reload_and_looks_as_if_the_service_were_gone() {
    for (keys, label) in [
        ("", "BALANCE=leastconn"),
        ("", "BALANCE=source"),
        ("haproxy_map = true", "STICKY=true"),
        (r#"runtime = "slots" dual_stack = true"#, "STICKY=true"),
    ] {
        check(keys, label).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_vacant_port_stays_closed_after_a_reload_and_is_free_for_another_service() {
    let mut router = Router::new();
    let origin = Origin::start().await;
    let [port, other_port] = [(); 2].map(|()| testkit::reserve_port());
    router.apply(&view_of(&[&member("gone", &origin, port, &[])])).await;

    router.apply(&view_of(&[&member("other", &origin, other_port, &[])])).await;
    assert_eq!(status_of(&url(other_port), &[]).await, 200);
    assert_eq!(status_of(&url(port), &[]).await, 0);

    router.apply(&view_of(&[&member("heir", &origin, port, &[])])).await;
    assert_eq!(status_of(&url(port), &[]).await, 200);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn the_finding_about_a_closed_port_ends_with_its_service() {
    let mut router = Router::new();
    let origin = Origin::start().await;
    let squatter = std::net::TcpListener::bind(("0.0.0.0", testkit::reserve_port())).unwrap();
    let web = member("web", &origin, squatter.local_addr().unwrap().port(), &[]);
    router.reports(&view_of(&[&web]), "app web: port").await;

    assert_eq!(router.apply(&view_of(&[])).await.diagnostics, []);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: other programs"]
async fn a_service_that_is_hidden_during_a_reload_leaves_no_trace() {
    let mut router = Router::new();
    let origin = Origin::start().await;
    let shop = member("shop", &origin, testkit::reserve_port(), &[]);
    let books = member("books", &origin, testkit::reserve_port(), &[]);

    // The sink learns the result of this deploy only with the next view.
    router.sink.apply(&view_of(&[&shop])).await;
    let config = router.place.path().join("haproxy.cfg");
    testkit::wait::soon("the file", || config.exists()).await;

    router.sink.permissions_changed();
    router.apply(&view_of(&[&books])).await;

    let text = std::fs::read_to_string(config).unwrap();
    assert!(text.contains("books") && !text.contains("shop"), "{text}");
}
